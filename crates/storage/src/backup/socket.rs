//! The socket through which `ottla backup` asks a running broker for an image. It is in the first of
//! the data directories.

use std::io;
use std::path::{Path, PathBuf};

use crate::platform::{self, ShortPath};

const FILE_NAME: &str = crate::own_files::BACKUP_SOCKET;
/// Maximum length of a socket's path on macOS. Linux allows four bytes more.
const MAX_PATH: usize = 103;

/// Path of the socket in a data directory. If the directory has a long path, this one takes a shorter way to it.
pub struct SocketPath {
    path: PathBuf,
    _dir: Option<ShortPath>,
}

impl SocketPath {
    /// The socket in `dir`.
    pub fn in_dir(dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        if path.as_os_str().len() <= MAX_PATH {
            return Ok(Self { path, _dir: None });
        }
        let dir = platform::current().short_path(dir)?;
        Ok(Self {
            path: dir.as_ref().join(FILE_NAME),
            _dir: Some(dir),
        })
    }
}

impl AsRef<Path> for SocketPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}
