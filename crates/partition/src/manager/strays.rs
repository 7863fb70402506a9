//! The directories of logs that no partition uses. One is deleted if its topic was deleted while this broker was down, and
//! the broker has replayed that deletion. All others are kept, and listed as a problem.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::sync::Mutex;

use ottla_metadata::image::MetadataImage;
use ottla_protocol::ids::{Timestamp, TopicId};
use ottla_storage::LogManager;
use ottla_storage::fs::Fs;
use ottla_storage::lock::lock;
use ottla_storage::log_manager::Stray;
use ottla_telemetry::events::words::counted;
use ottla_telemetry::problem::{Kind, Problem, Subject};
use ottla_text::{first_of, size};

/// Number of strays that are named for each data directory.
const LISTED: usize = 10;

#[derive(Debug, Default)]
pub(super) struct Strays {
    /// The topics whose deletion the start has replayed.
    deleted_topics: HashSet<TopicId>,
    kept: Mutex<Vec<Stray>>,
}

impl Strays {
    /// Take the evidence of deletions from the metadata of the start.
    ///
    /// The log of a single node is none, because it may have lost the record that has brought a topic back. And a topic may
    /// have been deleted only because its disk was away, so nothing is deleted after a change of the directories.
    pub(super) fn find_deleted_topics(
        &mut self,
        image: &MetadataImage,
        is_single_node: bool,
        have_dirs_changed: bool,
    ) {
        if !is_single_node && !have_dirs_changed {
            let removed = image.topics.removed.all_ids();
            let gone = removed.filter(|id| image.topics.get(*id).is_none());
            self.deleted_topics = gone.collect();
        }
    }

    /// Delete those of the strays with these names whose topics were deleted. Older strays stay, because they may be the
    /// only copy of records that somebody wants to rescue.
    pub(super) fn delete(&self, logs: &LogManager, renamed: &[String], now: Timestamp) {
        let deleted = &self.deleted_topics;
        if renamed.is_empty() || deleted.is_empty() {
            return;
        }
        let renamed: HashSet<&str> = renamed.iter().map(String::as_str).collect();
        for stray in logs.strays() {
            if renamed.contains(name_of(&stray))
                && stray.topic_id.is_some_and(|id| deleted.contains(&id))
            {
                ottla_runtime::info!(dir = %stray.path.display(), bytes = stray.bytes, "deleting a stray, because its topic was deleted while the broker was down");
                logs.delete_stray(stray, now);
            }
        }
    }

    /// Read the data directories again, after logs have been renamed as strays.
    pub(super) fn find(&self, logs: &LogManager) {
        let found = logs.strays();
        *lock(&self.kept) = found;
    }

    /// The strays that are known. This needs no disk.
    pub(super) fn list(&self) -> Vec<Stray> {
        lock(&self.kept).clone()
    }

    /// Forget the strays that somebody has deleted.
    pub(super) fn check(&self, logs: &LogManager, fs: &dyn Fs) {
        let kept = lock(&self.kept).clone();
        let is_gone = |stray: &Stray| matches!(fs.stat(&stray.path), Ok(None));
        if kept.iter().any(is_gone) {
            self.find(logs);
        }
    }

    /// One for each data directory with strays. This needs no disk.
    pub(super) fn problems(&self) -> Vec<Problem> {
        let kept = lock(&self.kept);
        let mut by_dir = BTreeMap::<_, Vec<&Stray>>::new();
        for stray in kept.iter() {
            let dir = stray.path.parent().unwrap_or(Path::new(""));
            by_dir.entry(dir).or_default().push(stray);
        }
        by_dir.into_iter().map(problem).collect()
    }
}

fn name_of(stray: &Stray) -> &str {
    let name = stray.path.file_name().and_then(|name| name.to_str());
    name.unwrap_or_default()
}

fn problem((dir, mut strays): (&Path, Vec<&Stray>)) -> Problem {
    strays.sort_by_key(|stray| std::cmp::Reverse(stray.bytes));
    let in_words = |stray: &&Stray| format!("{} ({})", name_of(stray), size(stray.bytes as f64));
    let names = Vec::from_iter(strays.iter().map(in_words));
    let bytes: u64 = strays.iter().map(|stray| stray.bytes).sum();
    let dir = dir.display().to_string();
    let text = format!(
        "{dir} keeps {} in {} that no partition uses",
        size(bytes as f64),
        counted(strays.len(), "folder")
    );
    let problem = Problem::new(Kind::StrayLogs, Subject::Directory(dir), text);
    problem.with_detail(first_of(&names, LISTED))
}
