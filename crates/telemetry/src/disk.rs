//! Free space on the file systems of the data directories, and what to do after one has failed.

use std::io;
use std::path::{Path, PathBuf};

use ottla_config::BrokerConfig;
use ottla_text::size;
use rustix::fs::statvfs;
use rustix::io::Errno;

use super::Collect;
use super::page::Page;
use super::problem::{Kind, Problem, Problems, Subject};
use super::sample::LogDirSample;

/// A disk with less free space than this share is almost full.
const LOW: f64 = 0.1;

/// What to do if the message `error` may be what a failed write has left behind. Until it is mounted again, ext4 refuses to
/// read what it could not write, or refuses all writes.
pub fn advice_after_failed_write(error: &str) -> Option<&'static str> {
    let advice = "After a failed write, the disk must be mounted again, and a restart of the broker is not enough. Stop the \
        broker, check the disk, unmount it and mount it again, or restart the machine.";
    let is_named = |code: Errno| error.contains(&io::Error::from(code).to_string());
    (is_named(Errno::IO) || is_named(Errno::ROFS)).then_some(advice)
}

/// Queries the file systems at each scrape.
#[derive(Debug)]
pub struct DiskMetrics {
    dirs: Vec<PathBuf>,
    /// The directory of the metadata log, if it is none of the others. It has no series, but can have a problem.
    metadata_dir: Option<PathBuf>,
}

impl DiskMetrics {
    /// Metrics for these data directories.
    pub fn new(dirs: Vec<PathBuf>) -> Self {
        Self {
            dirs,
            metadata_dir: None,
        }
    }

    pub(super) fn from_config(config: &BrokerConfig) -> Self {
        let dirs = config.log_dirs();
        let metadata_dir = Some(config.metadata_log_dir()).filter(|it| !dirs.contains(it));
        Self { dirs, metadata_dir }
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
    pub fn for_path(path: &Path) -> io::Result<Self> {
        let space = statvfs(path)?;
        Ok(Self {
            free: space.f_bavail.saturating_mul(space.f_frsize),
            total: space.f_blocks.saturating_mul(space.f_frsize),
        })
    }

    /// How much is used and free, in words.
    pub fn in_words(self) -> String {
        let [free, total] = [self.free, self.total].map(|bytes| bytes as f64);
        let used = 100.0 * (1.0 - free / total.max(1.0));
        format!(
            "{used:.0} % are used, and {} of {} are free",
            size(free),
            size(total)
        )
    }

    fn problem(self, dir: &Path) -> Option<Problem> {
        ((self.free as f64) < self.total as f64 * LOW).then(|| {
            let path = dir.display().to_string();
            let text = format!("the disk of {path} is almost full");
            Problem::new(Kind::DiskLow, Subject::Directory(path), text).with_detail(self.in_words())
        })
    }
}

/// Directories that do not exist (yet) have no series.
impl Collect for DiskMetrics {
    fn collect(&self, page: &mut Page) {
        for dir in &self.dirs {
            let Ok(space) = Space::for_path(dir) else {
                continue;
            };
            let sample = LogDirSample {
                path: &dir.to_string_lossy(),
                free: space.free,
                total: space.total,
            };
            sample.write(page);
        }
    }

    fn find_problems(&self, found: &mut Problems) {
        let dirs = self.dirs.iter().chain(&self.metadata_dir);
        found.extend(dirs.filter_map(|dir| Space::for_path(dir).ok()?.problem(dir)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;
    use std::time::Duration;

    #[test]
    fn a_disk_is_almost_full_above_nine_tenths() {
        let line = |free| Some(Space { free, total: 100 }.problem(Path::new("/a"))?.line());
        assert_eq!(line(10), None);
        assert_eq!(
            line(8).unwrap(),
            "the disk of /a is almost full: 92 % are used, and 8 B of 100 B are free"
        );
    }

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
