//! Keeps the batches that a follower is about to truncate, if they may have been committed.
//!
//! They stay in the log's directory, like those that recovery removes (`log_manager/removed_files.rs`). The name of each
//! file says why it was kept: `<base offset>-at-<position>.log.committed.removed`, or `.log.doubtful.removed`.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::Offset;

use crate::error::{AppendError, ReadError};
use crate::fs::{Fs, OpenMode, Source, remove_if_exists};
use crate::log::Log;
use crate::log::recovery::files::{REMOVED_SUFFIX, unused_path_with};
use crate::log::recovery::removed::Tail;
use crate::segment::{LOG_SUFFIX, Segment, file_name};

/// Why truncated batches are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TailKind {
    /// The follower cannot tell whether they were committed.
    Doubtful,
    /// Some of them were committed.
    Committed,
}

impl TailKind {
    /// The end of the names of the files with such batches.
    pub fn suffix(self) -> String {
        let word = match self {
            Self::Doubtful => "doubtful",
            Self::Committed => "committed",
        };
        format!("{LOG_SUFFIX}.{word}{REMOVED_SUFFIX}")
    }

    /// The kind of the file with this name, if it has truncated batches.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        if !name.ends_with(REMOVED_SUFFIX) {
            return None;
        }
        let kinds = [Self::Doubtful, Self::Committed];
        kinds.into_iter().find(|it| name.ends_with(&it.suffix()))
    }
}

impl Log {
    /// Keep all batches that [`Self::truncate_to`] would remove, in one file for each segment. They are on disk when this
    /// returns. After an error no file is left.
    pub(crate) fn keep_tail(
        &mut self,
        from: Offset,
        kind: TailKind,
    ) -> Result<Vec<PathBuf>, AppendError> {
        self.check_online()?;
        let mut kept = Vec::new();
        let Err(error) = self.keep_segments(from, kind, &mut kept) else {
            return Ok(kept);
        };
        for path in &kept {
            // The batches are still in the log, so a file that stays only takes space.
            let _ = remove_if_exists(&*self.fs, path);
        }
        Err(self.io_error(error))
    }

    fn keep_segments(
        &self,
        from: Offset,
        kind: TailKind,
        kept: &mut Vec<PathBuf>,
    ) -> io::Result<()> {
        let set = self.reader.segment_set();
        let above = set.all().partition_point(|it| it.base() <= from);
        for segment in &set.all()[above.saturating_sub(1)..] {
            let position = match segment.find(from, segment.size(), Source::Disk) {
                Ok(Some(batch)) => batch.position,
                Ok(None) => continue,
                Err(ReadError::Io(error)) => return Err(error),
                // A damaged batch hides where the tail begins.
                Err(_) => 0,
            };
            segment.keep_tail(&*self.fs, &self.dir(), position, kind, kept)?;
        }
        self.fs.sync_dir(&self.dir())
    }
}

impl Segment {
    /// A whole segment gets a second name, which takes no space. The end of one is copied.
    fn keep_tail(
        &self,
        fs: &dyn Fs,
        dir: &Path,
        position: u64,
        kind: TailKind,
        kept: &mut Vec<PathBuf>,
    ) -> io::Result<()> {
        let path = unused_path_with(fs, dir, (self.base(), position), &kind.suffix())?;
        let source = dir.join(file_name(self.base(), LOG_SUFFIX));
        let file = fs.open(&source, OpenMode::Write)?;
        if position == 0 && fs.hard_link(&source, &path).is_ok() {
            kept.push(path);
            return file.sync_data();
        }
        Tail::whole(&*file, position, self.size().into()).copy_to(fs, &path)?;
        kept.push(path);
        Ok(())
    }
}
