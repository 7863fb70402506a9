mod committed;
mod controller_migration;
mod crash;
mod damage;
mod follower;

use std::fs::{read, read_dir, write};

use ottla_metadata::format::{METADATA_DIR, activation_records, feature_records, format};
use ottla_metadata::loader::Replayed;
use ottla_metadata::quorum_state::QuorumState;
use ottla_metadata::record::control::VoterEndpoint;
use ottla_metadata::record::{
    AbortTransactionRecord, BeginTransactionRecord, ConfigRecord, EndTransactionRecord,
    RegisterBrokerRecord, TopicRecord,
};
use ottla_protocol::ids::{BrokerId, TopicId};
use ottla_storage::fs::OsFs;
use tempfile::TempDir;
use uuid::Uuid;

use super::*;

const NOW: Timestamp = Timestamp(1_700_000_000_000);

fn identity() -> Identity {
    Identity {
        node_id: BrokerId(1),
        directory_id: Uuid::from_u128(77),
        endpoints: vec![VoterEndpoint {
            name: "CONTROLLER".into(),
            host: "localhost".into(),
            port: 9093,
        }],
    }
}

fn topic(name: impl Into<String>) -> MetadataRecord {
    TopicRecord {
        name: name.into(),
        topic_id: TopicId(Uuid::from_u128(5)),
    }
    .into()
}

fn bootstrap() -> Vec<MetadataRecord> {
    feature_records(MetadataVersion::IBP_4_1_IV1)
}

/// A formatted data directory.
struct Node {
    fs: Arc<dyn Fs>,
    root: PathBuf,
    identity: Identity,
    config: MetadataLogConfig,
}

impl Node {
    fn formatted(root: &Path) -> Self {
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        format(&fs, root, &identity(), &bootstrap(), NOW).unwrap();
        Self {
            fs,
            root: root.to_owned(),
            identity: identity(),
            config: MetadataLogConfig::default(),
        }
    }

    fn dir(&self) -> PathBuf {
        self.root.join(METADATA_DIR)
    }

    fn replay(&self) -> Result<LogReplay, MetadataLogError> {
        LogReplay::open(
            Arc::clone(&self.fs),
            &self.dir(),
            self.identity.clone(),
            self.config,
            NOW,
        )
    }

    fn start(&self) -> (MetadataLog, Vec<Replayed>) {
        let mut replay = self.replay().unwrap();
        let records = replay.by_ref().map(Result::unwrap).collect();
        (replay.lead(NOW).unwrap(), records)
    }

    fn files(&self, suffix: &str) -> Vec<String> {
        let names = read_dir(self.dir())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.filter(|name| name.ends_with(suffix)).collect();
        names.sort();
        names
    }
}

fn node() -> (TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::formatted(dir.path());
    (dir, node)
}

fn records(replayed: Vec<Replayed>) -> Vec<MetadataRecord> {
    replayed
        .into_iter()
        .map(|replayed| replayed.record)
        .collect()
}

#[test]
fn first_start_begins_epoch_1_and_writes_the_voters() {
    let (_dir, node) = node();
    let (log, replayed) = node.start();
    assert_eq!(replayed, []);
    assert_eq!(
        (log.epoch(), log.end_offset(), log.high_watermark()),
        (LeaderEpoch(1), Offset(3), Offset(3))
    );
    assert_eq!(log.latest_snapshot(), None);
    let state = QuorumState {
        leader: Some(BrokerId(1)),
        epoch: LeaderEpoch(1),
        voters: None,
    };
    assert_eq!(QuorumState::read(&OsFs, &node.dir()).unwrap(), Some(state));
}

#[test]
fn restart_begins_the_next_epoch_and_replays_the_log() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    let first = activation_records(bootstrap(), 1);
    assert_eq!(log.append(&first, NOW).unwrap(), Offset(9));
    assert_eq!(
        log.append(&[topic("a"), topic("b")], NOW).unwrap(),
        Offset(11)
    );
    assert_eq!(log.metadata_version(), MetadataVersion::IBP_4_1_IV1);
    drop(log);

    let (log, replayed) = node.start();
    assert_eq!(
        (log.epoch(), log.end_offset()),
        (LeaderEpoch(2), Offset(13))
    );
    let offsets: Vec<_> = replayed
        .iter()
        .map(|replayed| (replayed.offset.0, replayed.epoch.0))
        .collect();
    assert_eq!(
        offsets,
        (3..12).map(|offset| (offset, 1)).collect::<Vec<_>>()
    );
    assert_eq!(
        records(replayed),
        [first, vec![topic("a"), topic("b")]].concat()
    );
    assert_eq!(log.metadata_version(), MetadataVersion::IBP_4_1_IV1);
}

#[test]
fn new_epoch_follows_the_highest_one_in_the_log_and_quorum_state() {
    let (_dir, node) = node();
    drop(node.start());
    QuorumState {
        leader: None,
        epoch: LeaderEpoch(8),
        voters: None,
    }
    .write(&OsFs, &node.dir())
    .unwrap();
    assert_eq!(node.start().0.epoch(), LeaderEpoch(9));
    std::fs::remove_file(node.dir().join("quorum-state")).unwrap();
    assert_eq!(node.start().0.epoch(), LeaderEpoch(10));
}

#[test]
fn start_fails_when_the_epochs_are_exhausted() {
    let (_dir, node) = node();
    drop(node.start());
    QuorumState {
        leader: None,
        epoch: LeaderEpoch(i32::MAX),
        voters: None,
    }
    .write(&OsFs, &node.dir())
    .unwrap();
    let error = node.replay().unwrap().lead(NOW).err();
    assert!(
        matches!(
            error,
            Some(MetadataLogError::EpochsExhausted(LeaderEpoch(i32::MAX)))
        ),
        "{error:?}"
    );
}

#[test]
fn restart_replays_the_snapshot_and_the_log_after_it() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    log.append(&[topic("a")], NOW).unwrap();
    let state = [bootstrap(), vec![topic("a")]].concat();
    let id = log.snapshot(state.clone(), NOW).unwrap();
    assert_eq!(
        id,
        SnapshotId {
            epoch: LeaderEpoch(1),
            end_offset: Offset(8)
        }
    );
    assert_eq!(log.latest_snapshot(), Some(id));
    log.append(&[topic("b")], NOW).unwrap();
    drop(log);

    let (log, replayed) = node.start();
    assert_eq!(log.latest_snapshot(), Some(id));
    assert!(
        replayed[..5]
            .iter()
            .all(|replayed| replayed.offset == Offset(7))
    );
    assert_eq!(replayed[5].offset, Offset(8));
    assert_eq!(records(replayed), [state, vec![topic("b")]].concat());
}

#[test]
fn snapshot_can_be_written_while_records_are_appended() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    let pending = log.begin_snapshot(NOW).unwrap();
    log.append(&[topic("later")], NOW).unwrap();
    let written = pending.write(bootstrap(), NOW).unwrap();
    log.complete_snapshot(written, NOW).unwrap();
    drop(log);
    assert_eq!(
        records(node.start().1),
        [bootstrap(), vec![topic("later")]].concat()
    );
}

#[test]
fn snapshot_is_due_by_size_or_age_but_not_inside_a_transaction() {
    let (_dir, mut node) = node();
    node.config.snapshot_bytes = 2_000;
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    assert!(!log.should_snapshot(NOW));
    assert!(log.should_snapshot(Timestamp(NOW.0 + 3_600_000)));
    log.append(&[topic("x".repeat(1_800))], NOW).unwrap();
    assert!(log.should_snapshot(NOW));
    log.append(&[BeginTransactionRecord::default().into()], NOW)
        .unwrap();
    assert!(!log.should_snapshot(NOW) && log.in_transaction());
    log.append(&[EndTransactionRecord {}.into()], NOW).unwrap();
    assert!(log.should_snapshot(NOW));

    log.snapshot(bootstrap(), NOW).unwrap();
    assert!(
        !log.should_snapshot(Timestamp(NOW.0 + 3_600_000)),
        "there are no new records"
    );
    log.append(&[topic("y")], NOW).unwrap();
    assert!(log.should_snapshot(Timestamp(NOW.0 + 3_600_000)));
    drop(log);
    // Records after the last snapshot also count after a restart.
    node.config.snapshot_bytes = 150;
    assert!(node.start().0.should_snapshot(NOW));
}

#[test]
fn expired_snapshots_and_the_log_before_them_are_deleted() {
    let (_dir, mut node) = node();
    node.config.segment_bytes = 4_096;
    node.config.retention_bytes = 10_000;
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    for n in 0..20 {
        log.append(&[topic(format!("{n}{}", "x".repeat(1_500)))], NOW)
            .unwrap();
        log.snapshot(bootstrap(), NOW).unwrap();
    }
    let latest = log.latest_snapshot().unwrap();
    assert!(log.start_offset() > Offset(10), "{}", log.start_offset());
    assert!(log.start_offset() <= latest.end_offset);
    let end = log.end_offset();
    drop(log);
    let snapshots = node.files(".checkpoint");
    assert!(snapshots.len() > 1 && snapshots.len() < 10, "{snapshots:?}");

    let (log, replayed) = node.start();
    assert_eq!(log.end_offset(), end.plus(1));
    assert_eq!(records(replayed), bootstrap());
}

#[test]
fn old_snapshot_is_deleted_once_there_is_a_newer_one() {
    let (_dir, mut node) = node();
    node.config.retention_ms = 1_000;
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    log.snapshot(bootstrap(), NOW).unwrap();
    assert_eq!(node.files(".checkpoint").len(), 2);
    let later = Timestamp(NOW.0 + 1_001);
    log.append(&[topic("a")], later).unwrap();
    let id = log.snapshot(bootstrap(), later).unwrap();
    assert_eq!(node.files(".checkpoint"), [id.file_name()]);
}

#[test]
fn records_that_cannot_be_encoded_leave_the_log_unchanged() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    let end = log.end_offset();
    // At metadata.version 3.3, the default until another level is finalized, registrations have no log directories.
    let broker = RegisterBrokerRecord {
        log_dirs: vec![Uuid::from_u128(1)],
        ..Default::default()
    };
    let error = log
        .append(&[topic("a"), broker.clone().into()], NOW)
        .unwrap_err();
    assert!(matches!(error, MetadataLogError::Encode(_)), "{error}");
    let text = "RegisterBrokerRecord cannot be encoded at metadata.version 3.3-IV3: field log_dirs is set, but version \
                1 of the record does not have it";
    assert_eq!(error.to_string(), text);
    assert_eq!(log.end_offset(), end);
    let batch = [bootstrap(), vec![broker.into()]].concat();
    log.append(&batch, NOW).unwrap();
}

#[test]
fn aborted_transaction_restores_the_metadata_version() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    let mut batch = vec![BeginTransactionRecord::default().into()];
    batch.extend(bootstrap());
    log.append(&batch, NOW).unwrap();
    assert_eq!(log.metadata_version(), MetadataVersion::IBP_4_1_IV1);
    drop(log);
    let (mut log, _) = node.start();
    assert!(log.in_transaction());
    log.append(&[AbortTransactionRecord::default().into()], NOW)
        .unwrap();
    assert_eq!(
        (log.metadata_version(), log.in_transaction()),
        (MetadataVersion::MINIMUM, false)
    );
}

#[test]
fn records_beyond_the_batch_size_are_split_into_batches() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    let value = Some("v".repeat(30_000));
    let config = |n: usize| ConfigRecord {
        resource_type: 2,
        resource_name: n.to_string(),
        name: "k".into(),
        value: value.clone(),
    };
    let many: Vec<MetadataRecord> = (0..300).map(|n| config(n).into()).collect();
    let first = log.end_offset();
    assert_eq!(log.append(&many, NOW).unwrap(), first.plus(299));
    drop(log);
    let sizes: Vec<_> = batch_sizes(&read(node.dir().join("00000000000000000000.log")).unwrap());
    assert_eq!(
        sizes.iter().filter(|size| **size > 100_000).count(),
        2,
        "{sizes:?}"
    );
    assert!(sizes.iter().all(|size| *size <= MAX_BATCH_LEN));
    assert_eq!(records(node.start().1), [bootstrap(), many].concat());
}

fn batch_sizes(mut bytes: &[u8]) -> Vec<usize> {
    let mut sizes = Vec::new();
    while let Some(header) = ottla_protocol::record::batch::BatchHeader::read(bytes) {
        let size = header.size().unwrap();
        sizes.push(size);
        bytes = &bytes[size..];
    }
    sizes
}

#[test]
fn truncated_tail_is_removed() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    let end = log.end_offset();
    log.append(&[topic("truncated")], NOW).unwrap();
    drop(log);
    let path = node.dir().join("00000000000000000000.log");
    let whole = read(&path).unwrap();
    write(&path, &whole[..whole.len() - 1]).unwrap();
    let (log, replayed) = node.start();
    assert_eq!(records(replayed), bootstrap());
    assert_eq!(log.end_offset(), end.plus(1));
}

#[test]
fn files_of_interrupted_snapshots_are_deleted() {
    let (_dir, node) = node();
    for name in [
        "00000000000000000008-0000000001-77.checkpoint.part",
        "00000000000000000002-0000000001.checkpoint.deleted",
    ] {
        write(node.dir().join(name), "x").unwrap();
    }
    drop(node.start());
    assert_eq!(node.files(".part").len() + node.files(".deleted").len(), 0);
}

#[test]
fn an_emptied_first_snapshot_is_not_needed() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    let written = activation_records(bootstrap(), 1);
    log.append(&written, NOW).unwrap();
    drop(log);
    let expected = records(node.start().1);
    write(node.dir().join(SnapshotId::BOOTSTRAP.file_name()), "").unwrap();
    assert_eq!(records(node.start().1), expected);
}

#[test]
fn log_with_other_voters_is_rejected() {
    let (_dir, node) = node();
    drop(node.start());
    let other_directory = Identity {
        directory_id: Uuid::from_u128(78),
        ..identity()
    };
    let other_node = Identity {
        node_id: BrokerId(2),
        ..identity()
    };
    for other in [other_directory, other_node] {
        let replay =
            LogReplay::open(Arc::clone(&node.fs), &node.dir(), other, node.config, NOW).unwrap();
        let error = replay.lead(NOW).err().unwrap();
        assert!(
            matches!(error, MetadataLogError::NotSoleVoter(_)),
            "{error}"
        );
    }
    assert_eq!(
        node.start().0.epoch(),
        LeaderEpoch(2),
        "the rejected nodes changed nothing"
    );
}

#[test]
fn changed_address_is_written_to_the_log_once() {
    let (_dir, mut node) = node();
    drop(node.start());
    node.identity.endpoints[0].port += 1;
    assert_eq!(
        node.start().0.end_offset(),
        Offset(6),
        "LeaderChange, KRaftVersion, Voters"
    );
    assert_eq!(node.start().0.end_offset(), Offset(7));
    node.identity.endpoints.clear();
    assert_eq!(
        node.start().0.end_offset(),
        Offset(8),
        "a missing address does not count as a change"
    );
}

/// With `kraft.version` 0 the voters are in `quorum-state`, as in older clusters.
#[test]
fn static_quorum_with_only_this_node_is_supported() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node {
        fs: Arc::new(OsFs),
        root: dir.path().to_owned(),
        identity: identity(),
        config: MetadataLogConfig::default(),
    };
    drop(node.start());
    let state = QuorumState::read(&OsFs, &node.dir()).unwrap().unwrap();
    assert_eq!(state.voters, Some(vec![BrokerId(1)]));
    let (mut log, _) = node.start();
    assert_eq!((log.epoch(), log.end_offset()), (LeaderEpoch(2), Offset(2)));
    log.append(&bootstrap(), NOW).unwrap();
    log.snapshot(bootstrap(), NOW).unwrap();
    drop(log);
    assert_eq!(records(node.start().1), bootstrap());

    QuorumState {
        voters: Some(vec![BrokerId(1), BrokerId(2)]),
        ..state
    }
    .write(&OsFs, &node.dir())
    .unwrap();
    let error = node.replay().unwrap().lead(NOW).err().unwrap();
    assert!(
        matches!(error, MetadataLogError::NotSoleVoter(_)),
        "{error}"
    );
}

#[test]
fn missing_snapshot_is_detected() {
    let (_dir, mut node) = node();
    node.config.segment_bytes = 4_096;
    node.config.retention_bytes = 4_096;
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    for n in 0..10 {
        log.append(&[topic(format!("{n}{}", "x".repeat(1_500)))], NOW)
            .unwrap();
        log.snapshot(bootstrap(), NOW).unwrap();
    }
    drop(log);
    for name in node.files(".checkpoint") {
        std::fs::remove_file(node.dir().join(name)).unwrap();
    }
    let error = node.replay().err().unwrap();
    assert!(
        matches!(
            error,
            MetadataLogError::Gap {
                snapshot_end: Offset(0),
                ..
            }
        ),
        "{error}"
    );
}

/// An export to another node creates a snapshot without a log.
#[test]
fn log_continues_after_a_snapshot_without_log_segments() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    let id = log.snapshot(bootstrap(), NOW).unwrap();
    drop(log);
    for name in read_dir(node.dir())
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        if name.file_name().unwrap() != id.file_name().as_str() {
            std::fs::remove_file(name).unwrap();
        }
    }
    let (log, replayed) = node.start();
    assert_eq!(records(replayed), bootstrap());
    assert_eq!(
        (log.epoch(), log.start_offset(), log.end_offset()),
        (LeaderEpoch(2), Offset(7), Offset(8))
    );
}
