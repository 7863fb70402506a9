//! Removes old backups from a directory after a new one was written. [`keep`](super::keep) decides which.

use std::io;
use std::path::{Path, PathBuf};

use super::destination::{Destination, UNFINISHED};
use super::finished::Backup;
use super::incarnation::Incarnation;
use super::invalid;
use super::keep::{Candidate, outdated};
use crate::fs::Fs;

/// A backup in the directory.
struct InDirectory<'a>(&'a dyn Fs, Backup);

impl Candidate for InDirectory<'_> {
    fn name(&self) -> &str {
        let name = self.1.path.file_name().and_then(|name| name.to_str());
        name.unwrap_or_default()
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.1.incarnation(self.0).ok()
    }

    fn is_complete(&self) -> bool {
        self.1.check_complete(self.0, None).is_ok()
    }

    fn is_pinned(&self) -> io::Result<bool> {
        Ok(self.0.read_link(&self.1.path)?.is_some() || self.1.in_use()?.is_some())
    }
}

impl Destination {
    /// Remove the backups that are [`outdated`] by `new`, so that `keep` remain. Returns their paths.
    ///
    /// # Errors
    /// `new` is damaged, in which case nothing is removed, or a backup cannot be removed.
    pub fn prune(&self, new: &Path, keep: usize) -> io::Result<Vec<PathBuf>> {
        let fs = &*self.fs;
        let gone = || invalid(format!("{} is gone", new.display()));
        let new = InDirectory(fs, Backup::at(fs, new)?.ok_or_else(gone)?);
        new.1.meta(fs)?;
        let all = Backup::list(fs, &self.dir)?.into_iter();
        let all: Vec<_> = all.map(|backup| InDirectory(fs, backup)).collect();
        let old = outdated(&new, &all, keep)?;
        if let Some(InDirectory(_, oldest)) = old.first() {
            let checked = new.1.check_complete(fs, None);
            checked
                .and_then(|()| new.1.check_since(fs, oldest))
                .map_err(|error| invalid(format!("the new backup is damaged: {error}")))?;
        }
        let mut removed = Vec::new();
        for InDirectory(_, backup) in old {
            // What a crash leaves of it must not look like a backup.
            fs.rename(&backup.path, &self.dir.join(UNFINISHED))?;
            fs.sync_dir(&self.dir)?;
            self.discard()?;
            removed.push(backup.path.clone());
        }
        Ok(removed)
    }
}
