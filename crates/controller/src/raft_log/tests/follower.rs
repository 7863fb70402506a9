//! The log of an observer beside a model of the quorum's leader, with elections, lost tails, restarts and snapshots.

use bytes::Bytes;
use ottla_metadata::record::control::{ControlRecord, VotersRecord};
use ottla_protocol::testing::{Random, seeds};

use super::*;

/// The log of the quorum: every record with its epoch, and how many are committed.
struct Leader {
    dir: TempDir,
    epoch: i32,
    records: Vec<(i32, MetadataRecord)>,
    committed: usize,
    count: u32,
}

impl Leader {
    fn append(&mut self, count: usize) {
        for _ in 0..count {
            self.count += 1;
            self.records
                .push((self.epoch, topic(format!("t{}", self.count))));
        }
    }

    /// Another leader is elected, which may not have the uncommitted end.
    fn elect(&mut self, kept: usize) {
        self.records.truncate(self.committed + kept);
        self.epoch += 1;
        self.append(1);
    }

    /// The end offset of the largest epoch that is not above `epoch`, as `LeaderEpochs::end_offset`.
    fn end_of_epoch(&self, epoch: i32) -> (i32, usize) {
        let end = self.records.partition_point(|(of, _)| *of <= epoch);
        let found = end.checked_sub(1).map_or(0, |last| self.records[last].0);
        (found, end)
    }

    /// The batches from `start` on, with at most `count` records.
    fn batches(&self, start: usize, count: usize) -> Bytes {
        let mut bytes = Vec::new();
        let end = self.records.len().min(start + count);
        for (offset, (epoch, record)) in (start..end).zip(&self.records[start..end]) {
            let encoded = raft_batch::encode(
                std::slice::from_ref(record),
                &mut LogState::default(),
                MAX_BATCH_LEN,
                NOW,
            );
            let mut batch = encoded.unwrap().remove(0);
            let header = batch.header_mut();
            header.set_base_offset(Offset(offset as i64));
            header.set_leader_epoch(LeaderEpoch(*epoch));
            bytes.extend_from_slice(&batch.to_bytes());
        }
        bytes.into()
    }

    /// The file of a snapshot of everything that is committed. Its records are not compacted, so they can be compared.
    fn snapshot(&self) -> (SnapshotId, Vec<u8>) {
        let id = SnapshotId {
            epoch: LeaderEpoch(self.records[self.committed - 1].0),
            end_offset: Offset(self.committed as i64),
        };
        let path = self.dir.path().join(id.file_name());
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        let mut writer = SnapshotWriter::create(fs, path.clone(), id.epoch, NOW, &[], NOW).unwrap();
        writer.append(&self.committed(), NOW).unwrap();
        writer.freeze(NOW).unwrap();
        (id, read(path).unwrap())
    }

    fn committed(&self) -> Vec<MetadataRecord> {
        let committed = self.records[..self.committed].iter();
        committed.map(|(_, record)| record.clone()).collect()
    }
}

/// The observer, with the records that it has returned since its start.
struct Follower {
    dir: TempDir,
    log: FollowedLog,
    read: Vec<MetadataRecord>,
}

fn follow(dir: &Path) -> Result<FollowedLog, MetadataLogError> {
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    let config = MetadataLogConfig {
        segment_bytes: 2_000,
        snapshot_bytes: 3_000,
        retention_bytes: 4_000,
        ..MetadataLogConfig::default()
    };
    LogReplay::open(fs, dir, identity(), config, NOW)?.follow()
}

impl Follower {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            log: follow(dir.path()).unwrap(),
            dir,
            read: Vec::new(),
        }
    }

    /// Fetch once, as the leader answers it.
    fn fetch(&mut self, leader: &Leader, count: usize) {
        let (end, epoch) = self.log.end();
        let end = usize::try_from(end.0).unwrap();
        let (found, found_end) = leader.end_of_epoch(epoch.0);
        if end > 0 && (found, found_end) != (epoch.0, found_end.max(end)) {
            let to = Offset(found_end as i64);
            self.log.truncate(LeaderEpoch(found), to, NOW).unwrap();
            return;
        }
        let bytes = leader.batches(end, count);
        // The end of a response can be cut.
        let whole = self
            .log
            .append(&bytes.slice(..bytes.len() / 2), NOW)
            .unwrap();
        let rest = leader.batches(end + usize::try_from(whole).unwrap(), count);
        self.log.append(&rest, NOW).unwrap();
        self.log.commit(Offset(leader.committed as i64));
        self.read();
    }

    fn read(&mut self) {
        let mut last = None;
        for replayed in self.log.by_ref() {
            let replayed = replayed.unwrap();
            last = Some((replayed.offset, replayed.epoch));
            self.read.push(replayed.record);
        }
        if let Some(last) = last.filter(|_| self.log.should_snapshot(NOW)) {
            self.log.snapshot(last, self.read.clone(), NOW).unwrap();
        }
    }

    fn install(&mut self, leader: &Leader) {
        let (id, bytes) = leader.snapshot();
        let mut download = self.log.download(id).unwrap();
        for piece in bytes.chunks(100) {
            download.append(piece).unwrap();
        }
        self.log.install(download, NOW).unwrap();
        self.read.clear();
        self.read();
    }

    fn restart(&mut self, is_clean: bool) {
        let closed = std::mem::replace(&mut self.log, Follower::new().log);
        if is_clean {
            closed.close().unwrap();
        } else {
            drop(closed);
        }
        self.log = follow(self.dir.path()).unwrap();
        self.read.clear();
        self.read();
    }
}

#[test]
fn an_observer_reads_exactly_what_is_committed() {
    for seed in seeds(60) {
        let mut random = Random(seed);
        let mut pick = |limit| random.index(limit);
        let mut leader = Leader {
            dir: tempfile::tempdir().unwrap(),
            epoch: 1,
            records: Vec::new(),
            committed: 0,
            count: 0,
        };
        leader.append(1);
        let mut follower = Follower::new();
        for _ in 0..80 {
            match pick(12) {
                0..3 => leader.append(pick(12)),
                3..5 => {
                    let uncommitted = leader.records.len() - leader.committed;
                    leader.committed += pick(uncommitted + 1);
                }
                5 => leader.elect(pick(4)),
                6 => follower.restart(pick(2) == 0),
                7 if leader.committed > 0 => {
                    let (end, _) = follower.log.end();
                    // Only an observer that is behind gets a snapshot.
                    if end < Offset(leader.committed as i64) {
                        follower.install(&leader);
                    }
                }
                _ => follower.fetch(&leader, 1 + pick(10)),
            }
            let committed = leader.committed();
            let read = &follower.read[..];
            assert!(
                committed.starts_with(read),
                "seed {seed}: {} records",
                read.len()
            );
        }
        let rounds = (0..200).find(|_| {
            follower.fetch(&leader, 10);
            follower.read.len() == leader.committed
        });
        assert!(
            rounds.is_some(),
            "seed {seed}: the observer does not catch up"
        );
        assert_eq!(follower.read, leader.committed(), "seed {seed}");
        assert!(follower.log.high_watermark() == Offset(leader.committed as i64));
    }
}

#[test]
fn committed_records_are_never_removed() {
    let mut follower = Follower::new();
    let mut leader = Leader {
        dir: tempfile::tempdir().unwrap(),
        epoch: 3,
        records: Vec::new(),
        committed: 4,
        count: 0,
    };
    leader.append(6);
    follower.fetch(&leader, 10);
    let removed = follower.log.truncate(LeaderEpoch(2), Offset(2), NOW);
    assert!(matches!(
        removed,
        Err(MetadataLogError::CommittedRemoved { .. })
    ));
    assert_eq!(follower.log.end(), (Offset(6), LeaderEpoch(3)));
    let removed = follower.log.truncate(LeaderEpoch(3), Offset(4), NOW);
    assert_eq!(removed.unwrap(), Offset(4));
}

#[test]
fn what_does_not_continue_the_log_is_refused() {
    let mut follower = Follower::new();
    let mut leader = Leader {
        dir: tempfile::tempdir().unwrap(),
        epoch: 1,
        records: Vec::new(),
        committed: 0,
        count: 0,
    };
    leader.append(5);
    let gap = follower.log.append(&leader.batches(1, 2), NOW);
    assert!(matches!(gap, Err(MetadataLogError::Batch { .. })));
    let mut damaged = leader.batches(0, 1).to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let damaged = follower.log.append(&damaged.into(), NOW);
    assert!(matches!(damaged, Err(MetadataLogError::Batch { .. })));
    assert_eq!(follower.log.end().0, Offset(0));
}

#[test]
fn a_damaged_snapshot_of_the_leader_is_not_installed() {
    let mut leader = Leader {
        dir: tempfile::tempdir().unwrap(),
        epoch: 1,
        records: Vec::new(),
        committed: 5,
        count: 0,
    };
    leader.append(5);
    let (id, mut bytes) = leader.snapshot();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    for piece in [&bytes[..], &bytes[..middle]] {
        let mut follower = Follower::new();
        let mut download = follower.log.download(id).unwrap();
        download.append(piece).unwrap();
        let installed = follower.log.install(download, NOW);
        assert!(matches!(installed, Err(MetadataLogError::Download(_))));
        assert_eq!(follower.log.end().0, Offset(0));
        // The next start finds a log without a snapshot.
        follower.restart(true);
    }
}

#[test]
fn the_log_of_a_single_node_is_not_followed() {
    let (_dir, node) = node();
    let (log, _) = node.start();
    log.close().unwrap();
    let followed = node.replay().unwrap().follow();
    assert!(matches!(
        followed,
        Err(MetadataLogError::OwnQuorum(BrokerId(1)))
    ));
}

#[test]
fn epoch_and_leader_are_kept_as_observers_of_apache_kafka_do() {
    let mut follower = Follower::new();
    let leader = Some(BrokerId(3));
    follower.log.save_leader(leader, LeaderEpoch(7)).unwrap();
    follower.restart(true);
    assert_eq!(follower.log.saved_leader(), (leader, LeaderEpoch(7)));
    let state = QuorumState::read(&OsFs, follower.dir.path()).unwrap();
    assert_eq!(state.unwrap().voters, Some(Vec::new()));
}

fn voters(ids: &[i32]) -> ControlRecord {
    let voter = |id: &i32| Voter {
        voter_id: BrokerId(*id),
        ..identity().voters().voters.remove(0)
    };
    ControlRecord::Voters(VotersRecord {
        version: 0,
        voters: ids.iter().map(voter).collect(),
    })
}

impl Follower {
    /// A new observer that has installed a snapshot with these voters.
    fn with_voters(ids: &[i32]) -> Self {
        let mut follower = Self::new();
        let id = SnapshotId {
            epoch: LeaderEpoch(1),
            end_offset: Offset(5),
        };
        let of_leader = tempfile::tempdir().unwrap();
        let path = of_leader.path().join(id.file_name());
        let head = [ControlRecord::kraft_version(1), voters(ids)];
        let writer =
            SnapshotWriter::create(Arc::new(OsFs), path.clone(), id.epoch, NOW, &head, NOW);
        writer.unwrap().freeze(NOW).unwrap();
        let mut download = follower.log.download(id).unwrap();
        download.append(&read(path).unwrap()).unwrap();
        follower.log.install(download, NOW).unwrap();
        follower
    }

    fn append_voters(&mut self, ids: &[i32]) {
        let mut batch = raft_batch::encode_control(&[voters(ids)], NOW).unwrap();
        batch.header_mut().set_base_offset(self.log.end().0);
        batch.header_mut().set_leader_epoch(LeaderEpoch(1));
        let bytes = Bytes::copy_from_slice(&batch.to_bytes());
        assert_eq!(self.log.append(&bytes, NOW).unwrap(), 1);
    }
}

#[test]
fn a_former_voter_restarts_wherever_its_copy_ends() {
    let mut follower = Follower::with_voters(&[1, 2, 3]);
    follower.restart(false);
    for (epoch, ids) in (2..).zip([&[2, 3][..], &[1, 2, 3], &[2, 3]]) {
        follower.append_voters(ids);
        follower.restart(false);
        let leader = Some(BrokerId(2));
        follower
            .log
            .save_leader(leader, LeaderEpoch(epoch))
            .unwrap();
        follower.restart(true);
    }
    assert_eq!(follower.log.end().0, Offset(8));
}

/// The files of Apache Kafka, of our voters and of 0.3.0.
#[test]
fn without_the_mark_of_an_observer_the_last_voters_decide() {
    let dynamic = r#"{"leaderId":2,"leaderEpoch":1,"data_version":1}"#;
    let no_voters = r#"{"leaderId":2,"leaderEpoch":1,"currentVoters":[],"data_version":0}"#;
    let of_voter = r#"{"leaderId":2,"data_version":1000}"#;
    let of_other = r#"{"leaderId":2,"leaderEpoch":1,"observerId":4,"data_version":1}"#;
    let with = &[1, 2, 3][..];
    let without = &[2, 3][..];
    for (in_snapshot, in_log, state, has_left, is_followed) in [
        (with, Some(without), dynamic, false, true),
        (with, Some(without), no_voters, false, true),
        (with, None, no_voters, true, true),
        (with, None, no_voters, false, false),
        (without, Some(with), no_voters, false, false),
        (without, Some(with), dynamic, false, false),
        (with, None, dynamic, true, false),
        (with, None, of_voter, true, false),
        (with, None, of_other, false, false),
    ] {
        let mut follower = Follower::with_voters(in_snapshot);
        if let Some(ids) = in_log {
            follower.append_voters(ids);
        }
        follower.log.close().unwrap();
        let dir = follower.dir.path();
        write(QuorumState::path(dir), state).unwrap();
        if has_left {
            std::fs::create_dir(dir.join("replaced-1")).unwrap();
        }
        let case = format!("{in_snapshot:?}, {in_log:?}, {state}, {has_left}");
        match follow(dir) {
            Ok(_) => assert!(is_followed, "{case}"),
            Err(MetadataLogError::OwnQuorum(_)) => assert!(!is_followed, "{case}"),
            Err(error) => panic!("{case}: {error}"),
        }
    }
}
