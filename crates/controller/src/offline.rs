//! Checks the metadata in a data directory that no broker is using: whether a broker can start with it, and whether it
//! matches the logs in the directory. Nothing is written.

use std::io;
use std::path::Path;

use ottla_config::topic_name::CLUSTER_METADATA;
use ottla_metadata::format::{BOOTSTRAP_FILE, METADATA_DIR, read_bootstrap};
use ottla_metadata::image::MetadataImage;
use ottla_metadata::quorum::{Identity, is_led_by};
use ottla_metadata::quorum_state::QuorumState;
use ottla_metadata::random_id::new_id;
use ottla_metadata::record::is_directory_id;
use ottla_protocol::ids::{PartitionIndex, TopicId, TopicPartition};
use ottla_storage::fs::Fs;
use ottla_storage::inspect::verify::dir::DirReport;
use ottla_storage::inspect::verify::{Finding, LogReport, Remedy, Severity};
use ottla_storage::meta_properties::MetaProperties;
use ottla_storage::{meta_properties, partition_metadata};

use super::voter::voter_state::VoterState;
use log::OfflineLog;

mod log;

/// Check the metadata in the data directory `dir`, if it has any. Adds everything to `report` that would prevent a
/// start, and logs that belong to no topic. Returns a new `meta.properties` based on the metadata log if the file is
/// damaged or contradicts the log.
///
/// # Errors
/// The directory cannot be read. An unreadable file is a finding.
pub fn check_metadata(
    fs: &dyn Fs,
    dir: &Path,
    report: &mut DirReport,
) -> io::Result<Option<MetaProperties>> {
    let metadata_dir = dir.join(METADATA_DIR);
    let has_bootstrap = fs.stat(&dir.join(BOOTSTRAP_FILE))?.is_some();
    let metadata_partition = TopicPartition {
        topic: CLUSTER_METADATA.to_owned(),
        partition: PartitionIndex(0),
    };
    let Some(log) = report.logs.get(&metadata_partition) else {
        if has_bootstrap && !report.logs.is_empty() {
            let what =
                "is missing, but there are logs, whose topics would be unknown after a start";
            report.add(error(&metadata_dir, what.to_owned(), None));
        }
        return Ok(None);
    };
    let (topic_id, mut found) = (log.topic_id, OfflineLog::read(fs, &metadata_dir, log));
    report.findings.append(&mut found.findings);
    if let Some(other) = topic_id.filter(|id| *id != TopicId::METADATA) {
        let path = metadata_dir.join(partition_metadata::FILE_NAME);
        let what = format!("the topic id is {other}, not that of the metadata");
        report.add(error(&path, what, Some(Remedy::RemoveFile)));
    }
    check_bootstrap(fs, dir, found.is_empty(), report);
    if found.is_empty() && report.logs.len() > 1 {
        let what =
            "has no records, but there are logs, whose topics would be unknown after a start";
        report.add(error(&metadata_dir, what.to_owned(), None));
    } else if let Some(image) = found.image() {
        check_topics(fs, dir, image, report)?;
    }
    // The log of a voter names the others, too, and says nothing about whose directory this is.
    if matches!(VoterState::read(fs, &metadata_dir), Ok(Some(_))) {
        return Ok(None);
    }
    Ok(check_identity(fs, dir, &found, report))
}

/// The metadata in the metadata log at `dir`. `log` is the report from checking its files.
///
/// # Errors
/// The log is damaged.
pub fn read_image(fs: &dyn Fs, dir: &Path, log: &LogReport) -> io::Result<MetadataImage> {
    let found = OfflineLog::read(fs, dir, log);
    let mut findings = log.findings.iter().chain(&found.findings);
    let what = match findings.find(|finding| finding.severity == Severity::Error) {
        Some(finding) => format!("{}: {}", finding.path.display(), finding.what),
        None => match found.image() {
            Some(image) => return Ok(image.clone()),
            None => format!("{} cannot be read", dir.display()),
        },
    };
    Err(io::Error::new(io::ErrorKind::InvalidData, what))
}

fn error(path: &Path, what: String, remedy: Option<Remedy>) -> Finding {
    Finding {
        severity: Severity::Error,
        path: path.to_owned(),
        position: None,
        what,
        remedy,
    }
}

/// This broker reads `bootstrap.checkpoint` only if the metadata log is empty. Apache Kafka reads it at every start.
fn check_bootstrap(fs: &dyn Fs, dir: &Path, is_needed: bool, report: &mut DirReport) {
    let Err(fault) = read_bootstrap(fs, dir) else {
        return;
    };
    let (severity, consequence) = match is_needed {
        true => (Severity::Error, "the broker does not start without it"),
        false => (
            Severity::Warning,
            "this broker ignores it, but Apache Kafka does not start",
        ),
    };
    report.add(Finding {
        severity,
        path: fault.path,
        position: Some(fault.position),
        what: format!("{}: {consequence}", fault.reason),
        remedy: Some(Remedy::RemoveFile),
    });
}

/// Check that this node is the only voter, or only a broker. If not, and `meta.properties` is the cause, returns
/// corrected content for it.
fn check_identity(
    fs: &dyn Fs,
    dir: &Path,
    found: &OfflineLog<'_>,
    report: &mut DirReport,
) -> Option<MetaProperties> {
    let path = dir.join(meta_properties::FILE_NAME);
    let meta = report.meta.clone();
    if let Some(meta) = &meta {
        let identity = Identity {
            node_id: meta.node_id,
            directory_id: meta.directory_id.unwrap_or_default(),
            endpoints: Vec::new(),
        };
        let state = found.state.as_ref();
        let cluster = found.image().map(|image| &image.cluster);
        let is_broker = cluster.is_some_and(|it| it.broker(meta.node_id).is_some());
        let is_observer = QuorumState::is_of_observer(fs, &dir.join(METADATA_DIR), meta.node_id);
        if matches!(is_observer, Ok(true))
            || (is_broker && !is_led_by(&found.quorum, state, &identity))
        {
            return None;
        }
        let voters = found.quorum.check_sole_voter(state, &identity);
        report.add(error(&path, voters.err()?.to_string(), None));
    }
    let in_log = found
        .quorum
        .voters
        .as_ref()
        .map(|record| &record.voters[..]);
    let in_state = (found.state.as_ref()).and_then(|state| state.voters.as_deref());
    let (node_id, directory_id) = match (in_log, in_state) {
        (Some([voter]), _) => (voter.voter_id, voter.voter_directory_id),
        (None, Some([voter])) => (*voter, new_id()),
        _ => return None,
    };
    // Do not take over another node's directory. If the file is a symbolic link, its target should be restored instead.
    let is_foreign = meta.as_ref().is_some_and(|meta| meta.node_id != node_id);
    if is_foreign || matches!(fs.read_link(&path), Ok(Some(_))) {
        return None;
    }
    let of_file = |finding: &&mut Finding| finding.path == path && finding.remedy.is_none();
    let findings = report.findings.iter_mut().filter(of_file);
    findings.for_each(|finding| finding.remedy = Some(Remedy::Rebuild));
    Some(MetaProperties {
        cluster_id: meta.map_or_else(|| TopicId(new_id()).to_string(), |meta| meta.cluster_id),
        node_id,
        directory_id: Some(directory_id),
    })
}

/// Compare the log directories with the topics in the metadata.
fn check_topics(
    fs: &dyn Fs,
    dir: &Path,
    image: &MetadataImage,
    report: &mut DirReport,
) -> io::Result<()> {
    // A log without a topic usually belongs to a deleted topic. If the metadata log is damaged, its records of the
    // topic may be lost instead.
    let needs_truncation = |finding: &Finding| {
        finding.remedy == Some(Remedy::Truncate) && finding.path.starts_with(dir.join(METADATA_DIR))
    };
    let severity = match report.all_findings().any(needs_truncation) {
        true => Severity::Error,
        false => Severity::Warning,
    };
    let mut findings = Vec::new();
    for (partition, log) in &report.logs {
        if partition.topic == CLUSTER_METADATA {
            continue;
        }
        let topic = image.topics.by_name(&partition.topic);
        let registration = topic.and_then(|topic| topic.partition(partition.partition));
        let what = match (topic, log.topic_id) {
            (Some(topic), Some(id)) if !ottla_storage::partition_metadata::belongs_to(id, topic.id()) => format!(
                "belongs to topic id {id}, but the topic of that name has {}: it will be renamed as a stray at the next start",
                topic.id()
            ),
            _ if registration.is_none() => {
                "the metadata has no such partition: it will be renamed as a stray at the next start".to_owned()
            }
            _ => continue,
        };
        findings.push((dir.join(partition.to_string()), what));
    }
    let findings = findings.into_iter().map(|finding| (severity, finding));
    let missing = missing(fs, dir, image, report.meta.as_ref())?.into_iter();
    let missing = missing.map(|finding| (Severity::Warning, finding));
    for (severity, (path, what)) in findings.chain(missing).collect::<Vec<_>>() {
        report.add(Finding {
            severity,
            path,
            position: None,
            what,
            remedy: None,
        });
    }
    Ok(())
}

/// Partitions of this broker without a log in this data directory. Those that the metadata assigns to another
/// directory are left out.
fn missing(
    fs: &dyn Fs,
    dir: &Path,
    image: &MetadataImage,
    meta: Option<&MetaProperties>,
) -> io::Result<Vec<(std::path::PathBuf, String)>> {
    let mut missing = Vec::new();
    let Some(meta) = meta else {
        return Ok(missing);
    };
    for topic in image.topics.iter() {
        for (index, partition) in topic.partitions() {
            let path = dir.join(format!("{}-{index}", topic.name()));
            let is_elsewhere = partition
                .directory(meta.node_id)
                .is_some_and(|id| is_directory_id(id) && Some(id) != meta.directory_id);
            if partition.is_replica(meta.node_id) && !is_elsewhere && fs.stat(&path)?.is_none() {
                let what = "the partition is in the metadata, but has no directory here";
                missing.push((path, what.to_owned()));
            }
        }
    }
    Ok(missing)
}
