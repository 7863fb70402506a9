//! `ottla log verify`: checks data directories and partition directories.

use std::collections::HashMap;
use std::io::{Write, stdout};
use std::path::{Path, PathBuf};
use std::{io, slice};

use ottla_controller::offline;
use ottla_metadata::format::METADATA_DIR;
use ottla_protocol::ids::{TopicId, TopicPartition};
use ottla_storage::Opening;
use ottla_storage::fs::Fs;
use ottla_storage::inspect::journal;
use ottla_storage::inspect::verify::dir::{DirReport, opening_of, verify_dir};
use ottla_storage::inspect::verify::{Finding, LogReport, Severity, verify_log};
use ottla_storage::log_dir::DirName;
use ottla_storage::meta_properties::MetaProperties;
use serde_json::{Value, json};

use super::super::exit::Exit;
use super::{Target, warn_in_use, with_progress};

/// Checks one directory after the other and prints a report for each.
pub(super) fn run(dirs: &[PathBuf], threads: usize, json: bool) -> io::Result<Exit> {
    let mut sound = true;
    let mut seen = HashMap::new();
    for dir in dirs {
        let target = Target::from_path(dir)?;
        warn_in_use(target.data_dir());
        let (mut report, _) = check(&target, threads)?;
        if let Target::Data(dir) = &target {
            note_duplicates(dir, &mut report, &mut seen);
            let was_moved = |log: &str| dirs.iter().any(|other| other.join(log).is_dir());
            excuse_missing_logs(dir, &mut report, was_moved);
        }
        sound &= report.is_sound();
        let text = match json {
            true => format!("{}\n", report_json(dir, &report)),
            false => report_text(dir, &report),
        };
        stdout().lock().write_all(text.as_bytes())?;
    }
    Ok(if sound { Exit::Success } else { Exit::Failure })
}

/// Turn the errors about missing logs of `dir` into warnings, if `is_excused` returns true for the name of the log.
pub(super) fn excuse_missing_logs(
    dir: &Path,
    report: &mut DirReport,
    is_excused: impl Fn(&str) -> bool,
) {
    for finding in &mut report.findings {
        let name = finding.path.strip_prefix(dir).ok().and_then(Path::to_str);
        // Without its metadata log, a broker does not start.
        let log = name.filter(|name| {
            *name != METADATA_DIR && matches!(DirName::parse(name), DirName::Log(_))
        });
        if log.is_some_and(|log| !dir.join(log).exists() && is_excused(log)) {
            finding.severity = Severity::Warning;
        }
    }
}

/// A topic's partition may have one log in all data directories together. `seen` are those of the directories so far.
fn note_duplicates(
    dir: &Path,
    report: &mut DirReport,
    seen: &mut HashMap<(TopicPartition, TopicId), PathBuf>,
) {
    let mut findings = Vec::new();
    for (partition, log) in &report.logs {
        let Some(id) = log.topic_id.filter(|id| *id != TopicId::METADATA) else {
            continue;
        };
        let path = dir.join(partition.to_string());
        if let Some(other) = seen.insert((partition.clone(), id), path.clone()) {
            findings.push(Finding {
                severity: Severity::Error,
                path,
                position: None,
                what: format!(
                    "the partition is in {} as well: a broker does not start with both directories",
                    other.display()
                ),
                remedy: None,
            });
        }
    }
    report.findings.append(&mut findings);
}

/// Checks the target and shows the progress on a terminal. The report of a partition directory holds a single log. For a
/// data directory, also returns the `meta.properties` that a repair would write, if it is known.
pub(super) fn check(
    target: &Target,
    threads: usize,
) -> io::Result<(DirReport, Option<MetaProperties>)> {
    let (Target::Data(path) | Target::Log(path, _)) = target;
    with_progress(slice::from_ref(path), true, |fs| {
        check_with(fs, target, threads)
    })
}

fn check_with(
    fs: &dyn Fs,
    target: &Target,
    threads: usize,
) -> io::Result<(DirReport, Option<MetaProperties>)> {
    match target {
        Target::Data(dir) => {
            let mut report = verify_dir(fs, dir, threads)?;
            let meta = offline::check_metadata(fs, dir, &mut report)?;
            Ok((report, meta))
        }
        Target::Log(dir, data) => {
            let name = dir.file_name().and_then(|name| name.to_str());
            let partition = match name.map(DirName::parse) {
                Some(DirName::Log(partition)) => Some(partition),
                _ => None,
            };
            let opening = match (data, &partition) {
                (Some(data), Some(partition)) => opening_of(fs, data, partition)?,
                _ => Opening {
                    clean: true,
                    ..Opening::UNKNOWN
                },
            };
            let mut report = DirReport {
                clean: opening.clean,
                ..DirReport::default()
            };
            if let (Some(data), Some(partition)) = (data, &partition) {
                report.findings = journal::verify(fs, data, Some(partition));
            }
            let log = verify_log(fs, dir, &opening)?;
            report.logs.insert(partition.unwrap_or_else(unnamed), log);
            Ok((report, None))
        }
    }
}

/// The name to report for a log whose directory is not named like a partition.
fn unnamed() -> TopicPartition {
    TopicPartition {
        topic: "log".to_owned(),
        partition: Default::default(),
    }
}

fn report_text(dir: &Path, report: &DirReport) -> String {
    let mut text = format!("{}: {}\n", dir.display(), headline(report));
    for finding in report.all_findings() {
        text += &format!("{}\n", finding_text(finding));
    }
    let more: u64 = report.logs.values().map(|log| log.more_findings).sum();
    if more > 0 {
        text += &format!("... and {more} more\n");
    }
    let sum = Sum::from_report(report);
    text += &format!(
        "{} logs, {} segments, {} batches, {} records, {} bytes: {} errors, {} warnings\n",
        report.logs.len(),
        sum.segments,
        sum.batches,
        sum.records,
        sum.bytes,
        sum.errors,
        sum.warnings
    );
    text
}

fn headline(report: &DirReport) -> String {
    let stop = match report.clean {
        true => "stopped cleanly",
        false => "not stopped cleanly",
    };
    match &report.meta {
        Some(meta) => format!("node {}, cluster {}, {stop}", meta.node_id, meta.cluster_id),
        None => stop.to_owned(),
    }
}

/// A finding as text.
pub(crate) fn finding_text(finding: &Finding) -> String {
    let place = match finding.position {
        Some(position) => format!("{} at byte {position}", finding.path.display()),
        None => finding.path.display().to_string(),
    };
    format!("{}: {place}: {}", severity(finding), finding.what)
}

fn severity(finding: &Finding) -> &'static str {
    match finding.severity {
        Severity::Warning => "warning",
        Severity::Error => "error",
    }
}

#[derive(Default)]
struct Sum {
    segments: usize,
    batches: u64,
    records: u64,
    bytes: u64,
    errors: u64,
    warnings: u64,
}

impl Sum {
    fn from_report(report: &DirReport) -> Self {
        let mut sum = Self::default();
        for log in report.logs.values() {
            sum.segments += log.segments;
            sum.batches += log.batches;
            sum.records += log.records;
            sum.bytes += log.bytes;
            // Findings beyond the reported ones are counted as errors.
            sum.errors += log.more_findings;
        }
        for finding in report.all_findings() {
            match finding.severity {
                Severity::Warning => sum.warnings += 1,
                Severity::Error => sum.errors += 1,
            }
        }
        sum
    }
}

/// A finding as JSON.
pub(super) fn finding_json(finding: &Finding) -> Value {
    json!({
        "severity": severity(finding),
        "file": finding.path.display().to_string(),
        "position": finding.position,
        "what": finding.what,
    })
}

fn report_json(dir: &Path, report: &DirReport) -> Value {
    let logs = report.logs.iter().map(|(partition, log)| {
        let mut value = log_json(log);
        value["log"] = partition.to_string().into();
        value
    });
    let findings = report.all_findings().map(finding_json);
    json!({
        "dir": dir.display().to_string(),
        "sound": report.is_sound(),
        "clean": report.clean,
        "clusterId": report.meta.as_ref().map(|meta| &meta.cluster_id),
        "nodeId": report.meta.as_ref().map(|meta| meta.node_id.0),
        "logs": logs.collect::<Vec<_>>(),
        "findings": findings.collect::<Vec<_>>(),
    })
}

fn log_json(log: &LogReport) -> Value {
    json!({
        "segments": log.segments,
        "batches": log.batches,
        "records": log.records,
        "bytes": log.bytes,
        "start": log.start.0,
        "end": log.end.0,
        "topicId": log.topic_id.map(|id| id.to_string()),
        "moreFindings": log.more_findings,
    })
}
