//! Restores a whole backup: checks that it fits the configuration and is intact, and replaces the data directories.

use std::path::{Path, PathBuf};

use ottla_config::topic_name::CLUSTER_METADATA;
use ottla_controller::offline;
use ottla_metadata::random_id::new_id;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::backup::{Backup, DOWNLOAD, DataDirs, replace};
use ottla_storage::inspect::verify::Severity;
use ottla_storage::inspect::verify::dir::verify_dir;
use ottla_storage::log_dir::in_use;
use ottla_storage::{MetaProperties, OsFs, meta_properties};
use ottla_telemetry::log::rfc3339;
use ottla_text::size;
use serde_json::json;

use super::{Failure, RestoreArgs, damaged, remote_segments, unreadable};
use crate::backup::backup_name;
use crate::exit::Exit;
use crate::log::{finding_text, with_progress};
use crate::progress::Progress;
use crate::{data_owner, load, print};

/// Number of logs that are checked in parallel.
const THREADS: usize = 4;
/// Number of errors that are shown.
const SHOWN: usize = 10;

/// `path` is how the user knows the backup.
pub(super) fn run(backup: &Backup, path: &str, args: &RestoreArgs) -> Result<Exit, Failure> {
    let loaded = load::from_args(&args.config);
    let config = loaded.and_then(|loaded| loaded.config.map_err(|error| error.to_string()));
    let config = config.map_err(|error| (Exit::Config, error))?;
    let meta = (backup.meta(&OsFs)).map_err(|error| damaged(backup, &error))?;
    let (mut dirs, node) = (config.log_dirs(), config.node_id());
    let count = backup.dirs.len();
    if dirs.len() != count {
        let what = format!(
            "the backup has {count} data directories, but log.dirs names {}",
            dirs.len()
        );
        return Err((Exit::Config, what));
    }
    if node != meta.node_id {
        let what = format!(
            "the backup is of node {}, but node.id is {node}",
            meta.node_id
        );
        return Err((Exit::Config, what));
    }
    let metadata_dir = config.metadata_log_dir();
    let of_metadata = dirs.iter().position(|dir| real(dir) == real(&metadata_dir));
    dirs.extend(of_metadata.is_none().then_some(metadata_dir));
    for dir in &dirs {
        check_target(backup, dir)?;
    }
    let checked = verify(backup)?;
    if !args.allow_partial {
        remote_segments::check(backup, &config)?;
    }
    let own = MetaProperties {
        directory_id: Some(new_id()),
        ..meta
    };
    let to = DataDirs {
        dirs,
        of_metadata: of_metadata.unwrap_or(count),
        separate: Some(checked.of_voter.unwrap_or(own)),
    };
    let (mut progress, mut done) = (Progress::new(true), 0);
    let time = backup_name(&rfc3339(SystemClock.now()));
    let replaced = replace(&OsFs, backup, &to, &time, &mut |bytes| {
        done += bytes;
        progress.show(0, done, Some((done, checked.bytes)));
    });
    progress.clear();
    let old = shown(&replaced.map_err(unreadable)?);
    let dirs = shown(&to.dirs);
    let (partitions, bytes) = (checked.partitions, checked.bytes);
    if args.common.json {
        let object = json!({"backup": path, "dirs": dirs, "partitions": partitions, "bytes": bytes, "old": old});
        return Ok(print(&format!("{object}\n")));
    }
    let mut text = format!(
        "restored {path} to {}: {partitions} partitions, {}\n",
        dirs.join(","),
        size(bytes as f64)
    );
    for old in old {
        text += &format!(
            "the former content is in {old}: remove it when you no longer need the records since the backup\n"
        );
    }
    Ok(print(&text))
}

fn shown(paths: &[PathBuf]) -> Vec<String> {
    paths
        .iter()
        .map(|path| path.display().to_string())
        .collect()
}

/// The absolute path without links, also if its end does not exist yet.
fn real(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = path.ancestors().find_map(|known| {
        Some(
            known
                .canonicalize()
                .ok()?
                .join(path.strip_prefix(known).ok()?),
        )
    });
    resolved.unwrap_or(path)
}

fn check_target(backup: &Backup, dir: &Path) -> Result<(), Failure> {
    let (from, to) = (real(&backup.path), real(dir));
    // What an earlier restore has moved aside stays where it is, so it can be restored, too.
    let is_former = from.parent() == Some(to.as_path()) && ottla_storage::backup::is_former(&from);
    let is_download = from.starts_with(to.join(DOWNLOAD));
    if (from.starts_with(&to) && !is_former && !is_download) || to.starts_with(&from) {
        return Err((
            Exit::Config,
            format!(
                "the backup {} and the data directory {} must be outside of each other",
                from.display(),
                dir.display()
            ),
        ));
    }
    // Otherwise the broker could not open the files. The backup was written by its user.
    let is_new = matches!(dir.try_exists(), Ok(false));
    data_owner::check(if is_new { backup.path.as_path() } else { dir })?;
    match in_use(dir).map_err(unreadable)? {
        Some(holder) => Err((
            Exit::Locked,
            format!(
                "{holder}: stop the broker to replace all its data, or name one topic with --topic"
            ),
        )),
        None => Ok(()),
    }
}

/// What a backup contains.
#[derive(Default)]
struct Checked {
    partitions: usize,
    bytes: u64,
    /// `meta.properties` of the directory in which the metadata log was, if that was none of the backup.
    of_voter: Option<MetaProperties>,
}

/// Reads the whole backup, as `ottla log verify` does.
fn verify(backup: &Backup) -> Result<Checked, Failure> {
    let (mut checked, mut errors) = (Checked::default(), Vec::new());
    let read = with_progress(&backup.dirs, true, |fs| -> std::io::Result<()> {
        backup.check_complete(fs, None)?;
        let metadata_log = backup.metadata_log(fs)?;
        for dir in &backup.dirs {
            let mut report = verify_dir(fs, dir, THREADS)?;
            let of_files = report.findings.len();
            if metadata_log.parent() == Some(dir.as_path()) {
                checked.of_voter = offline::check_metadata(fs, dir, &mut report)?;
            }
            // The voters are others if the broker is one of a cluster, or has a metadata directory of its own.
            let mut of_metadata = report.findings.split_off(of_files);
            of_metadata.retain(|finding| !finding.path.ends_with(meta_properties::FILE_NAME));
            for finding in report.all_findings().chain(&of_metadata) {
                if finding.severity == Severity::Error && errors.len() < SHOWN {
                    errors.push(finding_text(finding));
                }
            }
            for (partition, log) in &report.logs {
                if errors.is_empty() && !log.is_sound() {
                    errors.push(format!("{partition} has too many findings"));
                }
                checked.partitions += usize::from(partition.topic != CLUSTER_METADATA);
                checked.bytes += log.bytes;
            }
        }
        Ok(())
    });
    read.map_err(|error| damaged(backup, &error))?;
    match errors.is_empty() {
        true => Ok(checked),
        false => Err(damaged(backup, &errors.join("\n"))),
    }
}
