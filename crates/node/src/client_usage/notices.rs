//! What a client has done once and successfully, but probably by mistake. It is reported for a while, unless it is undone.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_metadata::image::MetadataImage;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::streak::ISOLATED_FOR;
use ottla_telemetry::problem::{Kind, Problem, Severity};

use super::ClientUsage;

/// Number of notices of each kind that are kept.
const MAX_OF_KIND: usize = 1000;
/// How long a warning is reported.
const WARNED_FOR: Duration = Duration::from_secs(1800);

/// Returns the entry for the status, unless there is no longer a reason for it.
type Check = dyn Fn(&MetadataImage) -> Option<Problem> + Send;

/// The latest comes first.
pub(super) type Notices = VecDeque<Notice>;

pub(super) struct Notice {
    kind: Kind,
    /// What it is about. A notice replaces an earlier one with the same kind and key.
    key: String,
    at: Duration,
    check: Box<Check>,
}

impl std::fmt::Debug for Notice {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        (self.kind, &self.key).fmt(formatter)
    }
}

impl ClientUsage {
    /// Report what `check` returns, from now on.
    pub fn notice(
        &self,
        kind: Kind,
        key: &str,
        check: impl Fn(&MetadataImage) -> Option<Problem> + Send + 'static,
    ) {
        let mut notices = lock(&self.notices);
        let mut of_kind = 0;
        notices.retain(|it| {
            of_kind += usize::from(it.kind == kind);
            it.kind != kind || (it.key != key && of_kind < MAX_OF_KIND)
        });
        notices.push_front(Notice {
            kind,
            key: key.to_owned(),
            at: self.clock.monotonic(),
            check: Box::new(check),
        });
    }

    /// The entries of the notices that still apply.
    pub fn notices(&self, image: &MetadataImage) -> Vec<Problem> {
        let now = self.clock.monotonic();
        let mut problems = Vec::new();
        lock(&self.notices).retain(|notice| {
            let Some(problem) = (notice.check)(image) else {
                return false;
            };
            let is_note = problem.severity == Severity::Note;
            let is_recent = now < notice.at + if is_note { ISOLATED_FOR } else { WARNED_FOR };
            problems.extend(is_recent.then_some(problem));
            is_recent
        });
        problems
    }
}
