//! Replays what a crash has left in the journal, before the logs are opened.
//!
//! If that fails for a log, only this log stays closed. Its entries are kept, and tried again when it is opened and at each
//! checkpoint.

use std::io;
use std::path::Path;

use ottla_protocol::ids::{Offset, TopicPartition};

use super::Journal;
use crate::error::OpenError;
use crate::journal::replay::Replay;
use crate::lock::lock;
use crate::log_dir::LogDir;

impl Journal {
    /// Replay what a crash has left, with `threads` logs at a time. A log for which this fails is not opened until
    /// [`Self::replay_for`] succeeds. Returns whether the journal is damaged.
    pub(in crate::log_dir::log_manager) fn recover(
        &self,
        dir: &LogDir,
        threads: usize,
    ) -> io::Result<bool> {
        // Whoever has stopped cleanly had synced all logs, or deleted their marks.
        if dir.clean_shutdown().is_some() {
            return Ok(false);
        }
        let replay = Replay::read(&*self.fs, dir.path())?;
        let is_damaged = (replay.as_ref()).is_some_and(|it| it.damage().next().is_some());
        *lock(&self.unreplayed) = replay;
        let _reported_with_its_log = self.replay(None, threads);
        Ok(is_damaged)
    }

    /// The offset below which the journal has shown a log to be durable, for the one time that the log is opened.
    pub(in crate::log_dir::log_manager) fn take_durable_end(
        &self,
        partition: &TopicPartition,
    ) -> Option<Offset> {
        lock(&self.durable_ends).remove(partition)
    }

    /// Replay the entries of a partition if that has failed so far, before its log in `dir` is opened.
    pub(in crate::log_dir::log_manager) fn replay_for(
        &self,
        partition: &TopicPartition,
        dir: &Path,
    ) -> Result<(), OpenError> {
        let replayed = self.replay(Some(partition), 1);
        replayed.map_err(|error| OpenError::Io {
            dir: dir.to_owned(),
            error,
        })
    }

    pub(super) fn replay(&self, only: Option<&TopicPartition>, threads: usize) -> io::Result<()> {
        let mut unreplayed = lock(&self.unreplayed);
        let Some(replay) = unreplayed.as_mut() else {
            return Ok(());
        };
        let outcome = replay.run(&self.fs, only, threads);
        for (partition, end) in replay.take_durable_ends() {
            let mut ends = lock(&self.durable_ends);
            let known = ends.entry(partition).or_insert(end);
            *known = end.max(*known);
        }
        if replay.is_done() {
            match replay.finish(&*self.fs) {
                Ok(()) => *unreplayed = None,
                // The next checkpoint tries again, and the next start replays it again.
                Err(error) => {
                    let error = self.failure.report_error(error);
                    tracing::warn!(path = %self.path.display(), %error, "cannot empty the journal");
                }
            }
        } else if only.is_none()
            && replay.needs_ring()
            && let Err(error) = replay.leave_ring(&*self.fs)
        {
            tracing::error!(path = %self.path.display(), %error, "cannot move entries that could not be replayed out of the journal: the other logs are flushed instead, which is slower");
        }
        outcome
    }

    pub(super) fn has_unreplayed_entries(&self) -> bool {
        lock(&self.unreplayed)
            .as_ref()
            .is_some_and(Replay::needs_ring)
    }
}
