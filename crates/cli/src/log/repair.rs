//! `ottla log repair`: lists the repairs for a directory and, with `--yes`, carries them out. Refuses if a broker has
//! the directory open.

use std::io::{self, Write, stdout};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_storage::checkpoint::lost_records;
use ottla_storage::fs::{Fs, LockError, LockGuard, OsFs};
use ottla_storage::inspect::journal;
use ottla_storage::inspect::repair::{Step, plan};
use ottla_storage::inspect::verify::dir::DirReport;
use ottla_storage::inspect::verify::{Finding, Remedy, Severity};
use ottla_storage::log_dir::LOCK_FILE;
use ottla_storage::meta_properties;
use serde_json::{Value, json};

use super::super::exit::{Exit, fail};
use super::verify::{check, excuse_missing_logs, finding_json, finding_text};
use super::{Target, warn_in_use};

/// Number of logs to check in parallel.
const THREADS: usize = 4;

/// Plans and, with `yes`, carries out the repairs of one directory after the other.
pub(super) fn run(dirs: &[PathBuf], yes: bool, json: bool) -> io::Result<Exit> {
    let mut exit = Exit::Success;
    for dir in dirs {
        let target = Target::from_path(dir)?;
        let _lock = match target.data_dir().filter(|_| yes) {
            Some(data) => match lock(data) {
                Ok(lock) => Some(lock),
                Err((exit, reason)) => return Ok(fail(exit, &reason)),
            },
            None => {
                warn_in_use(target.data_dir());
                None
            }
        };
        let mut lines = Vec::from_iter(replay_journal(&target, yes)?);
        let (mut report, meta) = check(&target, THREADS)?;
        if let Target::Data(dir) = &target {
            // There is nothing to repair: the next start reports the loss, and begins an empty log.
            excuse_missing_logs(dir, &mut report, |_| true);
        }
        let mut steps = plan(report.all_findings(), &OsFs, target.data_dir())?;
        if let (Target::Data(dir), Some(meta)) = (&target, meta) {
            let path = dir.join(meta_properties::FILE_NAME);
            let text = meta.format();
            steps.push(Step::Write { path, text });
        }
        lines.extend(steps.iter().map(Step::to_string));
        let text = match json {
            true => format!("{}\n", plan_json(dir, &report, &lines, yes)),
            false => plan_text(dir, &report, &lines, yes),
        };
        stdout().lock().write_all(text.as_bytes())?;
        if yes {
            if let Some(data) = target.data_dir().filter(|_| removes_records(&report)) {
                lost_records::note(
                    &OsFs,
                    data,
                    "`ottla log repair` has removed damaged batches",
                )?;
            }
            for step in &steps {
                step.perform(&OsFs)?;
            }
        }
        if unrepairable(&report).next().is_some()
            || is_partial(&report)
            || (!yes && !lines.is_empty())
        {
            exit = Exit::Failure;
        }
    }
    Ok(exit)
}

/// With `yes`, replays the journal: what looks like damage may only be missing from a segment, and no later replay must
/// undo a repair. Returns the description of this step, if it restores anything.
fn replay_journal(target: &Target, yes: bool) -> io::Result<Option<String>> {
    let Some(data) = target.data_dir() else {
        return Ok(None);
    };
    let findings = journal::verify(&OsFs, data, None);
    if yes {
        journal::replay(&(Arc::new(OsFs) as _), data)?;
    }
    let path = data.join(journal::FILE_NAME);
    if findings.iter().any(|it| it.remedy.is_some()) {
        return Ok(Some(format!(
            "{}: it is damaged; the batches that can be read are written to their segments, and it is kept as a .removed file",
            path.display()
        )));
    }
    let is_needed = findings.iter().any(|it| it.severity == Severity::Warning);
    let what = match findings.iter().any(|it| it.severity == Severity::Error) {
        true => {
            "the batches whose segment is missing are kept in a .removed file, and the others are written to their segments"
        }
        false => {
            "its batches are written to their segments, which may make other repairs unnecessary"
        }
    };
    Ok(is_needed.then(|| format!("{}: {what}", path.display())))
}

fn lock(data: &Path) -> Result<Box<dyn LockGuard>, (Exit, String)> {
    OsFs.lock(&data.join(LOCK_FILE))
        .map_err(|error| match error {
            LockError::Held(pid) => {
                let holder =
                    pid.map_or("another process".to_owned(), |pid| format!("process {pid}"));
                let what = format!(
                    "{} is in use by {holder}: stop that process first",
                    data.display()
                );
                (Exit::Locked, what)
            }
            LockError::Io(error) => (Exit::Io, format!("{}: {error}", data.display())),
        })
}

/// Whether the repair removes batches that were on disk, as opposed to a torn tail.
fn removes_records(report: &DirReport) -> bool {
    removals(report).any(|finding| finding.severity == Severity::Error)
}

/// The findings whose repair removes bytes from a segment.
fn removals(report: &DirReport) -> impl Iterator<Item = &Finding> {
    let findings = report.all_findings();
    findings.filter(|it| matches!(it.remedy, Some(Remedy::Truncate | Remedy::RemoveBatch(_))))
}

/// Whether a log has more findings than its report can hold.
fn is_partial(report: &DirReport) -> bool {
    report.logs.values().any(|log| log.more_findings > 0)
}

/// Errors without a known repair.
fn unrepairable(report: &DirReport) -> impl Iterator<Item = &Finding> {
    let findings = report.all_findings();
    findings.filter(|finding| finding.severity == Severity::Error && finding.remedy.is_none())
}

fn plan_text(dir: &Path, report: &DirReport, steps: &[String], yes: bool) -> String {
    let mut text = String::new();
    for finding in report.all_findings() {
        text += &format!("{}\n", finding_text(finding));
    }
    let begin = match (steps.is_empty(), yes) {
        (true, _) => format!("{}: nothing to do\n", dir.display()),
        (false, true) => format!("{}: repairing\n", dir.display()),
        (false, false) => format!(
            "{}: dry run, --yes carries out these repairs\n",
            dir.display()
        ),
    };
    text += &begin;
    for step in steps {
        text += &format!("  {step}\n");
    }
    if removals(report).next().is_some() {
        text += "any records in the removed bytes are lost, unless another replica or a backup has them\n";
    }
    if is_partial(report) {
        text += "there is more damage than one run repairs: run the command again afterwards\n";
    }
    for finding in unrepairable(report) {
        text += &format!("no known repair for: {}\n", finding_text(finding));
    }
    text
}

fn plan_json(dir: &Path, report: &DirReport, steps: &[String], yes: bool) -> Value {
    json!({
        "dir": dir.display().to_string(),
        "done": yes,
        "steps": steps,
        "unmended": unrepairable(report).map(finding_json).collect::<Vec<_>>(),
    })
}
