//! The subdirectory `kafka` of a voter's metadata log, with the files that a controller of Apache Kafka gets back.
//!
//! From the beginning of a take-over until a controller is active, it has the files that Kafka had left. During a rollback
//! it has those that were written for Kafka. While they move, its name is `kafka.moving`. The voter's mark in
//! `quorum-state` is written before the first file moves, and removed after the last one, so Kafka never starts on a part.

use std::io;
use std::path::{Path, PathBuf};

use ottla_controller::voter::replica::{has_records, set_aside};
use ottla_controller::voter::voter_state::VoterState;
use ottla_metadata::quorum_state::QuorumState;
use ottla_protocol::ids::Timestamp;
use ottla_storage::fs::{EntryKind, Fs, read_small, write_atomically};
use ottla_storage::kafka_barrier::KafkaBarrier;
use ottla_storage::own_files::KAFKA_METADATA;

/// Largest `quorum-state`, bytes.
const MAX_STATE_LEN: usize = 64 << 10;

/// The files for Kafka in the directory of a metadata log.
pub(super) struct KafkaFiles<'a> {
    fs: &'a dyn Fs,
    dir: &'a Path,
    whole: PathBuf,
    moving: PathBuf,
}

impl<'a> KafkaFiles<'a> {
    pub(super) fn new(fs: &'a dyn Fs, dir: &'a Path) -> Self {
        let whole = dir.join(KAFKA_METADATA);
        Self {
            fs,
            dir,
            moving: whole.with_extension("moving"),
            whole,
        }
    }

    pub(super) fn exist(&self) -> io::Result<bool> {
        Ok(self.has(&self.whole)? || self.has(&self.moving)?)
    }

    /// Mark the directory as a voter's, and move Kafka's files away.
    pub(super) fn keep(&self, now: Timestamp) -> io::Result<()> {
        self.retire(now)?;
        self.fs.create_dir(&self.moving)?;
        if let Some(state) = read_small(self.fs, &QuorumState::path(self.dir), MAX_STATE_LEN)? {
            write_atomically(self.fs, &QuorumState::path(&self.moving), &state)?;
        }
        self.fs.sync_dir(self.dir)?;
        VoterState::default().write(self.fs, self.dir)?;
        self.move_files(self.dir, &self.moving)?;
        self.rename(&self.moving, &self.whole)
    }

    /// Let the complete metadata log in `new` be what Kafka gets.
    pub(super) fn replace_by(&self, new: &Path, now: Timestamp) -> io::Result<()> {
        self.retire(now)?;
        self.rename(new, &self.whole)
    }

    /// Put the files in place, if the directory is still marked as a voter's. That voter's own are set aside.
    pub(super) fn restore(&self, now: Timestamp) -> io::Result<()> {
        if VoterState::read(self.fs, self.dir)?.is_none() {
            return Ok(());
        }
        if self.has(&self.whole)? {
            set_aside(self.fs, self.dir, now)?;
            self.rename(&self.whole, &self.moving)?;
        }
        if !self.has(&self.moving)? {
            return Ok(());
        }
        self.move_files(&self.moving, self.dir)?;
        let kept = QuorumState::path(&self.moving);
        if self.has(&kept)? {
            KafkaBarrier::Voter.remove(self.fs, self.dir)?;
            self.rename(&kept, &QuorumState::path(self.dir))?;
        } else {
            QuorumState::remove(self.fs, self.dir)?;
        }
        self.fs.remove_dir(&self.moving)
    }

    /// The files are outdated. They stay under another name, where nothing takes them.
    pub(super) fn retire(&self, now: Timestamp) -> io::Result<()> {
        for path in [&self.whole, &self.moving] {
            if has_records(self.fs, path)? {
                let name = format!("replaced-{}-{KAFKA_METADATA}", now.0);
                self.rename(path, &self.dir.join(name))?;
            } else if self.has(path)? {
                self.fs.remove_dir(path)?;
            }
        }
        Ok(())
    }

    fn has(&self, path: &Path) -> io::Result<bool> {
        Ok(self.fs.stat(path)?.is_some())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.fs.rename(from, to)?;
        self.fs.sync_dir(self.dir)
    }

    /// All but `quorum-state` and its barrier.
    fn move_files(&self, from: &Path, to: &Path) -> io::Result<()> {
        for entry in self.fs.list(from)? {
            let path = from.join(&entry.name);
            if entry.kind == EntryKind::File && !QuorumState::is_mark(from, &path) {
                self.fs.rename(&path, &to.join(&entry.name))?;
            }
        }
        self.fs.sync_dir(to)?;
        self.fs.sync_dir(from)
    }
}
