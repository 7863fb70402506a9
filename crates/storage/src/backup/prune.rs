//! Removes old backups after a new one was written.
//!
//! Only backups of the same broker are removed: an empty broker on a new disk is another cluster, and its backups must not
//! push out those of the lost one.

use std::io;
use std::path::{Path, PathBuf};

use super::destination::{Destination, UNFINISHED};
use super::finished::{Backup, split_name};
use super::invalid;

impl Destination {
    /// Remove all backups of the broker except `new` and the newest complete ones, `keep` in all. Returns their paths.
    /// Backups that were renamed, are symbolic links or have a broker running on them stay, and do not count.
    ///
    /// # Errors
    /// `new` is damaged, in which case nothing is removed, or a backup cannot be removed.
    pub fn prune(&self, new: &Path, keep: usize) -> io::Result<Vec<PathBuf>> {
        let fs = &*self.fs;
        let gone = || invalid(format!("{} is gone", new.display()));
        let new = Backup::at(fs, new)?.ok_or_else(gone)?;
        let meta = new.meta(fs)?;
        let (mut kept, mut old) = (1, Vec::new());
        for backup in Backup::list(fs, &self.dir)?.into_iter().rev() {
            let name = backup.path.file_name().unwrap_or_default();
            let is_own = is_own_name(&name.to_string_lossy())
                && fs.read_link(&backup.path)?.is_none()
                && backup.meta(fs).is_ok_and(|other| {
                    other.cluster_id == meta.cluster_id && other.node_id == meta.node_id
                });
            if !is_own || backup == new || backup.in_use()?.is_some() {
                continue;
            }
            if kept >= keep {
                old.push(backup);
            } else if backup.check_complete(fs, None).is_ok() {
                kept += 1;
            }
        }
        if let Some(oldest) = old.last() {
            let checked = new.check_complete(fs, None);
            checked
                .and_then(|()| new.check_since(fs, oldest))
                .map_err(|error| invalid(format!("the new backup is damaged: {error}")))?;
        }
        let mut removed = Vec::new();
        while let Some(backup) = old.pop() {
            // What a crash leaves of it must not look like a backup.
            fs.rename(&backup.path, &self.dir.join(UNFINISHED))?;
            fs.sync_dir(&self.dir)?;
            self.discard()?;
            removed.push(backup.path);
        }
        Ok(removed)
    }
}

/// Whether a backup still has the name that it was given: its time, and perhaps a number within that second.
fn is_own_name(name: &str) -> bool {
    let (_, rest) = split_name(name);
    let number = rest
        .strip_prefix('-')
        .and_then(|text| text.parse::<u8>().ok());
    rest.is_empty() || number.is_some()
}
