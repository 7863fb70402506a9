//! Free space on the file systems of the data directories.

use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::statvfs;

use super::Collect;
use super::page::Page;
use super::sample::LogDirSample;

/// Queries the file systems at each scrape.
#[derive(Debug)]
pub struct DiskMetrics {
    dirs: Vec<PathBuf>,
}

impl DiskMetrics {
    /// Metrics for these data directories.
    pub fn new(dirs: Vec<PathBuf>) -> Self {
        Self { dirs }
    }
}

/// Space on a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Bytes available to an unprivileged process.
    pub free: u64,
    /// Total size, bytes.
    pub total: u64,
}

impl Space {
    /// The space on the file system that contains `path`.
    ///
    /// # Errors
    /// If the path does not exist or the file system cannot be queried.
    pub fn of(path: &Path) -> io::Result<Self> {
        let space = statvfs(path)?;
        Ok(Self {
            free: space.f_bavail.saturating_mul(space.f_frsize),
            total: space.f_blocks.saturating_mul(space.f_frsize),
        })
    }
}

/// Directories that do not exist (yet) have no series.
impl Collect for DiskMetrics {
    fn collect(&self, page: &mut Page) {
        for dir in &self.dirs {
            let Ok(space) = Space::of(dir) else { continue };
            let sample = LogDirSample {
                path: &dir.to_string_lossy(),
                free: space.free,
                total: space.total,
            };
            sample.write(page);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;
    use std::time::Duration;

    #[test]
    fn only_existing_directories_have_series() {
        let dir = tempfile::tempdir().unwrap();
        let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
        DiskMetrics::new(vec![dir.path().to_owned(), dir.path().join("missing")])
            .collect(&mut page);
        let text = page.finish();
        let label = format!(
            "ottla_log_dir_total_bytes{{path=\"{}\"}} ",
            dir.path().display()
        );
        let total = text
            .lines()
            .find_map(|line| line.strip_prefix(&label))
            .unwrap();
        assert!(total.parse::<f64>().unwrap() > 0.0);
        assert!(!text.contains("missing"));
    }
}
