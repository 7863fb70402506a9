//! Remembers, outside the data directories, that they have held a cluster.
//!
//! The mount point of a missing disk looks like a new directory. A node that began a cluster there would be empty and
//! healthy, and would acknowledge records that disappear when the disk returns.
//!
//! Each metadata directory has a file in [`BrokerConfig::state_dir`], with its cluster id and its path.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crc_fast::{CrcAlgorithm, checksum};
use ottla_config::BrokerConfig;
use ottla_storage::fs::{OsFs, write_atomically};

use super::data_dirs::{DataDirError, DataDirs};

/// Tests start nodes in ever new directories, so only the most recently started ones are remembered.
const MAX_FILES: usize = 1000;

/// Refuses to begin a cluster in new directories, if they have held one before.
pub(super) fn check(config: &BrokerConfig, dirs: &DataDirs) -> Result<(), DataDirError> {
    let text = file(config)
        .filter(|_| dirs.is_new())
        .and_then(|it| fs::read_to_string(it).ok());
    text.as_deref()
        .and_then(|it| it.lines().next())
        .map_or(Ok(()), |cluster_id| {
            Err(DataDirError::Emptied {
                dir: config.metadata_log_dir(),
                cluster_id: cluster_id.to_owned(),
            })
        })
}

/// Records the cluster of the data directories.
pub(super) fn remember(config: &BrokerConfig, cluster_id: &str) {
    let Some(path) = file(config) else { return };
    let text = format!("{cluster_id}\n{}\n", config.metadata_log_dir().display());
    if let Err(error) = write(&path, &text) {
        tracing::warn!(
            "cannot write {}: {error}. Set XDG_STATE_HOME to a writable directory, so that this node notices a missing disk",
            path.display()
        );
    }
}

fn file(config: &BrokerConfig) -> Option<PathBuf> {
    let dir = std::path::absolute(config.metadata_log_dir()).ok()?;
    let dir = PathBuf::from_iter(dir.components());
    let name = checksum(CrcAlgorithm::Crc64Nvme, dir.as_os_str().as_encoded_bytes());
    Some(config.state_dir()?.join(format!("{name:016x}")))
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    let dir = path.parent().unwrap_or(path);
    fs::create_dir_all(dir)?;
    write_atomically(&OsFs, path, text.as_bytes())?;
    let mut files = Vec::from_iter(fs::read_dir(dir)?.flatten());
    if files.len() > MAX_FILES {
        files.sort_by_cached_key(|it| Reverse(it.metadata().and_then(|it| it.modified()).ok()));
        for old in &files[MAX_FILES / 2..] {
            // Another node may be removing it, too.
            drop(fs::remove_file(old.path()));
        }
    }
    Ok(())
}
