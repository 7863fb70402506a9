//! Takes segments that are in the remote tier out of a backup that nothing else uses yet.

use std::io;

use ottla_protocol::ids::Offset;

use super::{Backup, BackupLog, manifest};
use crate::fs::{Fs, remove_if_exists};
use crate::log::producer_state::snapshot;
use crate::log::recovery::files::remove_segment;

impl Backup {
    /// Remove the segments of each log that end at or below its offset, as far as the next one has a producer snapshot.
    /// Returns their size.
    pub fn leave_out(&self, fs: &dyn Fs, ends: &[(BackupLog, Offset)]) -> io::Result<u64> {
        let mut bytes = 0;
        for (log, below) in ends {
            let mut first_kept = 0;
            for (index, (base, _)) in log.segments.iter().enumerate() {
                let path = log.dir.join(snapshot::file_name(*base));
                if base <= below && fs.stat(&path)?.is_some() {
                    first_kept = index;
                }
            }
            for (base, path) in &log.segments[..first_kept] {
                bytes += fs.stat(path)?.map_or(0, |stat| stat.len);
                remove_segment(fs, &log.dir, *base)?;
                remove_if_exists(fs, &log.dir.join(snapshot::file_name(*base)))?;
            }
        }
        self.dirs
            .iter()
            .try_for_each(|dir| manifest::write(fs, dir))?;
        Ok(bytes)
    }
}
