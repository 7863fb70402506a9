//! Watches the disk with a loop of small syncs, to find the runs in which it has stalled by itself.
//!
//! A sync that waits behind the load's own writes is no stall. So a slow sync counts only if the disk has moved few bytes
//! meanwhile. A run with a stall is repeated, by the same rule on every side.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::fs::{major, minor};

use crate::clock::now;
use crate::error::{Context, Result};
use crate::sample::Sample;

/// The pause between two syncs.
const PAUSE: Duration = Duration::from_millis(25);
/// The shortest stall.
const STALL: Duration = Duration::from_millis(100);
/// A disk that moves more bytes a second than this is busy, and has not stalled.
const BUSY_RATE: f64 = 30e6;
/// How often a run is repeated at most.
const MAX_REPEATS: u32 = 3;
/// The unit of the kernel's statistics.
const SECTOR: u64 = 512;

/// Measures `work`, and notes in its sample whether the disk of `dir` has stalled meanwhile.
pub(crate) fn during(dir: &Path, work: &dyn Fn() -> Result<Sample>) -> Result<Sample> {
    let file = tempfile::tempfile_in(dir).context("creating a file to watch the disk")?;
    // The first write allocates the block, which takes longer.
    sync(&file).context("watching the disk")?;
    thread::scope(|scope| {
        let (running, ended) = mpsc::channel();
        let watcher = scope.spawn(move || watch(&file, &ended));
        let sample = work();
        drop(running);
        let watched = (watcher.join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok(Sample {
            has_stalled: watched.context("watching the disk")?,
            ..sample?
        })
    })
}

/// Whether the disk stalls before the sender of `ended` is dropped.
fn watch(file: &File, ended: &Receiver<()>) -> io::Result<bool> {
    let device = file.metadata()?.dev();
    while ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
        let before = bytes_moved(device);
        let start = now();
        sync(file)?;
        if is_stall(now() - start, bytes_moved(device).saturating_sub(before)) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn sync(file: &File) -> io::Result<()> {
    file.write_all_at(&[1; 4096], 0)?;
    file.sync_data()
}

/// What `device` has read and written so far; 0 if it is not a block device.
fn bytes_moved(device: u64) -> u64 {
    let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let sectors = |column| text.split_whitespace().nth(column)?.parse::<u64>().ok();
    SECTOR * (sectors(2).unwrap_or(0) + sectors(6).unwrap_or(0))
}

fn is_stall(took: Duration, bytes_moved: u64) -> bool {
    took >= STALL && (bytes_moved as f64) < BUSY_RATE * took.as_secs_f64()
}

/// The first sample of `measure` without a stall, or else the last one that is allowed.
pub(crate) fn repeat_stalled(measure: &mut dyn FnMut() -> Result<Sample>) -> Result<Sample> {
    let mut repeats = 0;
    loop {
        let sample = measure()?;
        if !sample.has_stalled || repeats == MAX_REPEATS {
            return Ok(Sample { repeats, ..sample });
        }
        repeats += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_behind_other_writes_is_no_stall() {
        let quarter = Duration::from_millis(250);
        assert!(is_stall(quarter, 200_000));
        assert!(!is_stall(quarter, 30_000_000));
        assert!(!is_stall(Duration::from_millis(20), 0));
    }
}
