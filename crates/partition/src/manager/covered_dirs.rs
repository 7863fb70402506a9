//! Data directories over which another disk is mounted while the broker runs, usually the one that they stood in for.
//!
//! Until the broker notices, it opens and creates files by their paths, and so in that disk. A log there then has segments
//! of two copies, with a gap between them. So the broker leaves a note on that disk, and the next start copies those of its
//! logs anew that the covered directory had too.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use ottla_protocol::ids::TopicPartition;
use ottla_storage::LogManager;
use ottla_storage::lock::lock;
use ottla_storage::log_dir::LogDir;
use ottla_telemetry::log::Repeats;
use ottla_telemetry::problem::Problem;
use ottla_telemetry::problem::log_dirs::offline_directory;

use super::PartitionManager;

/// A log that cannot be set aside is tried again every second.
static REFUSALS: Repeats = Repeats::new(60_000);

/// The paths of the covered directories.
#[derive(Default)]
pub(super) struct CoveredDirs(Mutex<BTreeSet<PathBuf>>);

fn is_covered(dir: &LogDir) -> bool {
    let both = dir.read_meta_again().ok().flatten().zip(dir.meta());
    // The disk of another node is none of this one's business.
    both.is_some_and(|(found, own)| {
        found.cluster_id == own.cluster_id
            && found.node_id == own.node_id
            && found.directory_id != own.directory_id
    })
}

impl CoveredDirs {
    /// Leave the note on each disk that covers a directory with logs.
    pub(super) fn note(&self, logs: &LogManager) {
        let dirs = logs.dirs().zip(logs.dir_failures()).enumerate();
        for (index, (dir, failure)) in dirs {
            let is_gone = |error: &std::io::Error| error.kind() == std::io::ErrorKind::NotFound;
            if failure.error().is_some_and(|error| is_gone(error))
                && is_covered(dir)
                && lock(&self.0).insert(dir.path().to_owned())
                && logs.list().iter().any(|log| log.dir_index() == index)
                && let Err(error) =
                    logs.note_lost_records(index, "it was mounted while the broker ran")
            {
                ottla_runtime::warn!(dir = %dir.path().display(), %error, "cannot note that the disk was mounted while the broker ran");
            }
        }
    }

    /// The problem of a directory that has failed.
    pub(super) fn failed_dir_problem(&self, dir: &Path) -> Problem {
        let problem = offline_directory(&dir.display().to_string());
        if !lock(&self.0).contains(dir) {
            return problem;
        }
        let problem = problem.with_detail("another disk was mounted over it");
        problem.with_advice("Restart the broker, so that it uses that disk.")
    }
}

impl PartitionManager {
    /// Whether the outdated log that the start has found for a replica may have files of the newer one.
    pub(super) fn may_be_mixed(&self, id: &TopicPartition) -> bool {
        let found = self.logs.found_in(id);
        found.is_some_and(|dir| self.logs.has_found_loss_in(dir))
    }

    /// Keep such a log as a stray, so that the replica is copied anew. False if that is not possible now.
    pub(super) fn set_aside_if_mixed(&self, id: &TopicPartition) -> bool {
        if !self.may_be_mixed(id) {
            return true;
        }
        let _guard = self.lock_updates();
        let Err(error) = self.logs.set_aside(id) else {
            return true;
        };
        if let Some(suppressed) = REFUSALS.pass(self.now()) {
            ottla_runtime::warn!(partition = %id, %error, suppressed, "cannot replace the log on a disk that was mounted while the broker ran");
        }
        false
    }
}
