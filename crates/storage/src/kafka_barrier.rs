//! Keeps Apache Kafka from starting on files that lack something which only Ottla's own files have.
//!
//! A barrier is an empty file or directory whose name Kafka fails to parse, before it has changed any log. Kafka's error
//! shows the name, so the name says what to do. Start scripts delete `quorum-state` and `.lock`, but nothing like this.

use std::io;
use std::path::{Path, PathBuf};

use crate::fs::{Fs, OpenMode};
use crate::own_files::{JOURNAL_BARRIER, VOTER_BARRIER};

/// What Kafka would miss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KafkaBarrier {
    /// Records in the journal. Kafka takes this directory in a data directory for a log without a partition index.
    Journal,
    /// Entries in a voter's Raft files. Kafka takes this file in the metadata log for an index without a base offset.
    Voter,
}

impl KafkaBarrier {
    /// Its path in `dir`.
    pub fn path(self, dir: &Path) -> PathBuf {
        dir.join(match self {
            Self::Journal => JOURNAL_BARRIER,
            Self::Voter => VOTER_BARRIER,
        })
    }

    /// Whether `dir` has it.
    pub fn is_in(self, fs: &dyn Fs, dir: &Path) -> io::Result<bool> {
        Ok(fs.stat(&self.path(dir))?.is_some())
    }

    /// Create it, unless it exists. It is durable after the next sync of `dir`.
    pub fn create(self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        match self {
            Self::Journal => fs.create_dir(&self.path(dir)),
            Self::Voter => fs.open(&self.path(dir), OpenMode::Create).map(drop),
        }
    }

    /// Remove it durably, if it exists.
    pub fn remove(self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        let path = self.path(dir);
        match fs.stat(&path)? {
            None => return Ok(()),
            Some(stat) if stat.is_dir => fs.remove_dir(&path)?,
            Some(_) => fs.remove_file(&path)?,
        }
        fs.sync_dir(dir)
    }
}
