//! Stores a snapshot that is copied from the leader of the quorum in pieces.
//!
//! The pieces are written to a `.part` file. Once all have arrived, the snapshot is verified, synced and renamed, like
//! one that is written here.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_storage::fs::{File, Fs, OpenMode, write_all_at};

use super::{ReadSnapshotError, SnapshotId, SnapshotReader, WriteSnapshotError};

/// A snapshot that is being copied. If it is dropped before [`Self::finish`], it leaves a `.part` file, which is deleted
/// at the next start or replaced by the next attempt.
pub struct SnapshotDownload {
    fs: Arc<dyn Fs>,
    id: SnapshotId,
    path: PathBuf,
    part: PathBuf,
    file: Arc<dyn File>,
    position: u64,
}

/// Why a copied snapshot cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    /// It cannot be written.
    #[error(transparent)]
    Write(#[from] WriteSnapshotError),
    /// It is incomplete or corrupt.
    #[error(transparent)]
    Read(#[from] ReadSnapshotError),
}

impl SnapshotDownload {
    /// Start to copy the snapshot `id` to the directory `dir` of the metadata log.
    pub fn create(fs: Arc<dyn Fs>, dir: &Path, id: SnapshotId) -> Result<Self, WriteSnapshotError> {
        let path = dir.join(id.file_name());
        let mut part = path.clone().into_os_string();
        part.push(".part");
        let part = PathBuf::from(part);
        let opened = fs.open(&part, OpenMode::Truncate);
        let file = opened.map_err(|source| WriteSnapshotError::Io {
            path: part.clone(),
            source,
        })?;
        Ok(Self {
            fs,
            id,
            path,
            part,
            file,
            position: 0,
        })
    }

    /// Id of the snapshot.
    pub fn id(&self) -> SnapshotId {
        self.id
    }

    /// Number of bytes that have arrived, which is the position of the next piece.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Write the next piece.
    pub fn append(&mut self, piece: &[u8]) -> Result<(), WriteSnapshotError> {
        let written = write_all_at(&*self.file, &[piece], self.position);
        written.map_err(|source| self.failed(source))?;
        self.position += piece.len() as u64;
        Ok(())
    }

    /// Verify the whole snapshot and give it its name. It is durable when this returns.
    ///
    /// # Errors
    /// The snapshot is corrupt, or cannot be synced.
    pub fn finish(self) -> Result<SnapshotId, DownloadError> {
        let (content, _) = SnapshotReader::open(&*self.fs, &self.part)?;
        for batch in content {
            batch?;
        }
        let dir = self.path.parent().unwrap_or(Path::new(""));
        let renamed = (self.file.sync_data())
            .and_then(|()| self.fs.rename(&self.part, &self.path))
            .and_then(|()| self.fs.sync_dir(dir));
        renamed.map_err(|source| self.failed(source))?;
        Ok(self.id)
    }

    fn failed(&self, source: std::io::Error) -> WriteSnapshotError {
        WriteSnapshotError::Io {
            path: self.part.clone(),
            source,
        }
    }
}
