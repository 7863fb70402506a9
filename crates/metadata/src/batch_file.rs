//! Reads the record batches of a log segment or snapshot file in order.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::record::batch::{BatchHeader, HEADER_LEN};
use ottla_storage::fs::{File, Fs, OpenMode, read_up_to};

/// Maximum size of a batch that is read, in bytes.
const MAX_BATCH_LEN: usize = 256 * 1024 * 1024;

/// An open file of batches, with the current read position.
pub struct BatchFile {
    path: PathBuf,
    file: Arc<dyn File>,
    len: u64,
    position: u64,
}

/// Why the next batch cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BatchFileError {
    /// The file cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The batch is truncated, or its length field is invalid.
    #[error("the batch is truncated or its length is invalid")]
    Truncated,
}

impl BatchFile {
    /// Open the file at `path`.
    pub fn open(fs: &dyn Fs, path: &Path) -> io::Result<Self> {
        let file = fs.open(path, OpenMode::Read)?;
        let len = file.len()?;
        Ok(Self {
            path: path.to_owned(),
            file,
            len,
            position: 0,
        })
    }

    /// Path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Length of the file when it was opened, in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the file is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Position of the next batch in the file.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Read the header and body of the next batch; `None` at the end of the file. The checksum is not verified.
    pub fn next_batch(&mut self) -> Result<Option<(BatchHeader, Vec<u8>)>, BatchFileError> {
        if self.position == self.len {
            return Ok(None);
        }
        let mut head = [0; HEADER_LEN];
        let read = read_up_to(&*self.file, &mut head, self.position)?;
        let header = BatchHeader::read(&head[..read]).ok_or(BatchFileError::Truncated)?;
        let size = header
            .size()
            .filter(|size| *size <= MAX_BATCH_LEN)
            .ok_or(BatchFileError::Truncated)?;
        if size as u64 > self.len - self.position {
            return Err(BatchFileError::Truncated);
        }
        let mut body = vec![0; size - HEADER_LEN];
        let read = read_up_to(&*self.file, &mut body, self.position + HEADER_LEN as u64)?;
        if read < body.len() {
            return Err(BatchFileError::Truncated);
        }
        self.position += size as u64;
        Ok(Some((header, body)))
    }
}
