//! The floor's journal: direct, synchronous writes that go round in a file that was written before.

use std::fs::File;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::mpsc::Sender;

use nix::fcntl::OFlag;

use crate::error::{Context, Result};

/// Alignment of direct writes.
pub(super) const BLOCK: usize = 4096;
/// The default of `ottla.journal.bytes`.
const LEN: usize = 128 << 20;
/// The logs are synced after this number of bytes.
const SYNC_AFTER: usize = LEN / 8 * 3;

pub(super) struct Ring {
    file: File,
    head: usize,
    unsynced: usize,
    writes: u64,
    sync_is_due: Sender<()>,
}

impl Ring {
    pub(super) fn create(path: &Path, sync_is_due: Sender<()>) -> Result<Self> {
        const PIECE: usize = 1 << 20;
        let flags = (OFlag::O_DSYNC | OFlag::O_DIRECT).bits();
        let file = File::options()
            .write(true)
            .create_new(true)
            .custom_flags(flags)
            .open(path);
        let file = file.context("opening the journal for direct I/O")?;
        let memory = vec![0; PIECE + BLOCK];
        let zeros = &memory[memory.as_ptr().align_offset(BLOCK)..][..PIECE];
        for at in (0..LEN as u64).step_by(PIECE) {
            file.write_all_at(zeros, at)
                .context("filling the journal")?;
        }
        Ok(Self {
            file,
            head: 0,
            unsynced: 0,
            writes: 0,
            sync_is_due,
        })
    }

    /// Returns when the aligned `blocks` are on disk.
    pub(super) fn write(&mut self, blocks: &[u8]) -> Result<()> {
        if self.head + blocks.len() > LEN {
            self.head = 0;
        }
        self.file
            .write_all_at(blocks, self.head as u64)
            .context("writing the journal")?;
        self.head += blocks.len();
        self.unsynced += blocks.len();
        self.writes += 1;
        if self.unsynced > SYNC_AFTER {
            self.unsynced = 0;
            self.sync_is_due.send(()).ok();
        }
        Ok(())
    }

    pub(super) fn writes(&self) -> u64 {
        self.writes
    }
}
