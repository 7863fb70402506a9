//! The problems of a broker's data directories.

use std::fmt::Display;

use ottla_storage::TailKind;

use super::{Kind, Problem, Subject};
use ottla_text::first_of;

/// Number of partitions that a problem names.
const NAMED: usize = 10;

/// The problem of a data directory that has failed.
pub fn offline_directory(path: &str) -> Problem {
    let text = format!("directory {path} is offline");
    Problem::new(
        Kind::DirectoryOffline,
        Subject::Directory(path.to_owned()),
        text,
    )
}

/// The problems of a broker whose replicas of these partitions have kept truncated records in files. Their texts continue
/// the name of the broker.
pub fn kept_tail_problems(partitions: &[(impl Display, TailKind)]) -> Vec<Problem> {
    let kinds = [
        (
            TailKind::Committed,
            Kind::RecordsRemoved,
            "committed records",
        ),
        (
            TailKind::Doubtful,
            Kind::RecordsSetAside,
            "records that may have been committed",
        ),
    ];
    let problems = kinds.into_iter().filter_map(|(tail, kind, what)| {
        let names = Vec::from_iter(partitions.iter().filter(|it| it.1 == tail).map(|it| &it.0));
        let text = format!(
            "has removed {what} from {}, because the leader did not have them. They are in the \
             files *{} of these replicas; delete the files when you no longer need them",
            first_of(&names, NAMED),
            tail.suffix()
        );
        (!names.is_empty()).then(|| Problem::new(kind, Subject::Node, text))
    });
    problems.collect()
}
