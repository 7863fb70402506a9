//! Checks and replays the journal of a data directory without a broker.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::TopicPartition;

use super::verify::{Finding, Remedy, Severity};
use crate::fs::Fs;
pub use crate::journal::FILE_NAME;
use crate::journal::replay::Replay;
use crate::kafka_barrier::KafkaBarrier;
use crate::log_dir::CLEAN_SHUTDOWN_FILE;

/// What is wrong with the journal of the data directory `dir`, and which of its batches the segments lack: those of
/// one partition, or of all. [`replay`] repairs the warnings, and the errors that have a remedy.
pub fn verify(fs: &dyn Fs, dir: &Path, only: Option<&TopicPartition>) -> Vec<Finding> {
    let finding = |severity, what| Finding {
        severity,
        path: dir.join(FILE_NAME),
        position: None,
        what,
        remedy: None,
    };
    let check = || {
        let mut findings = Vec::new();
        let Some(replay) = read(fs, dir)? else {
            return Ok(findings);
        };
        for (path, damage) in replay.damage() {
            let what = format!(
                "{damage}. Acknowledged records may be missing. A start or `ottla log repair --yes` replays what is whole, and keeps the file"
            );
            findings.push(Finding {
                path: path.to_owned(),
                remedy: Some(Remedy::RemoveFile),
                ..finding(Severity::Error, what)
            });
        }
        for missing in replay.missing(fs)? {
            let (partition, bytes) = (missing.partition, missing.bytes);
            if only.is_some_and(|only| *only != partition) {
                continue;
            }
            let what = format!(
                "has {bytes} bytes of acknowledged records that {partition} lacks: start Ottla once, or run `ottla log repair --yes`, before Apache Kafka or an older Ottla opens the directory"
            );
            findings.push(finding(Severity::Warning, what));
            if missing.is_segment_lost {
                let what = format!(
                    "has records for a segment of {partition} that is missing. They will be kept in a .removed file, but cannot be put back into the log"
                );
                findings.push(finding(Severity::Error, what));
            }
        }
        io::Result::Ok(findings)
    };
    check().unwrap_or_else(|error| {
        let what = format!("cannot be replayed: {error}");
        vec![finding(Severity::Error, what)]
    })
}

/// Write the batches in the journal of the data directory `dir` to their segments, as a start does, and empty it. This
/// has to come before any other repair. No other process may use the directory.
pub fn replay(fs: &Arc<dyn Fs>, dir: &Path) -> io::Result<()> {
    if let Some(mut replay) = read(&**fs, dir)? {
        replay.run(fs, None, 1)?;
        replay.finish(&**fs)?;
    }
    KafkaBarrier::Journal.remove(&**fs, dir)
}

/// The journal, unless a clean shutdown has made it useless.
fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Replay>> {
    let marker = fs.stat(&dir.join(CLEAN_SHUTDOWN_FILE))?;
    match marker.is_some_and(|marker| !marker.is_dir) {
        true => Ok(None),
        false => Replay::read(fs, dir),
    }
}
