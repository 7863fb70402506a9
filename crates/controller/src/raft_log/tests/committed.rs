//! The copy of a broker beside the real log of its leader, which restarts, writes snapshots and deletes old segments.

use ottla_protocol::testing::{Random, seeds};

use super::*;

/// The copy of a broker, with the topics that it has read.
struct Replica {
    log: FollowedLog,
    topics: Vec<MetadataRecord>,
    snapshots: usize,
}

impl Replica {
    fn new(dir: &Path) -> Self {
        let identity = Identity {
            node_id: BrokerId(2),
            ..identity()
        };
        let config = MetadataLogConfig::default();
        let replay = LogReplay::open(Arc::new(OsFs), &dir.join("copy"), identity, config, NOW);
        Self {
            log: replay.unwrap().follow().unwrap(),
            topics: Vec::new(),
            snapshots: 0,
        }
    }

    fn fetch(&mut self, leader: &CommittedLog, max_bytes: u32) {
        let (end, epoch) = self.log.end();
        match leader.continuation(end, epoch) {
            Continuation::Records => {
                let committed = leader.high_watermark();
                let records = leader.read(end, committed, max_bytes).unwrap();
                self.log.append(&records, NOW).unwrap();
                self.log.commit(committed);
            }
            Continuation::Snapshot(id) => {
                let mut download = self.log.download(id).unwrap();
                loop {
                    let piece = leader.read_snapshot(id, download.position(), max_bytes);
                    let (bytes, size) = piece.unwrap().unwrap();
                    download.append(&bytes).unwrap();
                    if download.position() == size {
                        break;
                    }
                }
                self.log.install(download, NOW).unwrap();
                self.topics.clear();
                self.snapshots += 1;
            }
            diverging => panic!("{diverging:?} at {end} of {epoch}"),
        }
        let read = self.log.by_ref().map(|replayed| replayed.unwrap().record);
        (self.topics).extend(read.filter(|record| matches!(record, MetadataRecord::Topic(_))));
    }
}

#[test]
fn a_copy_gets_every_record_once_from_the_log_or_a_snapshot() {
    let mut snapshots = 0;
    for seed in seeds(8) {
        let mut random = Random(seed);
        let (dir, mut node) = node();
        (node.config.segment_bytes, node.config.retention_bytes) = (1024, random.below_i64(4_000));
        let (mut log, _) = node.start();
        log.append(&bootstrap(), NOW).unwrap();
        let (mut replica, mut topics) = (Replica::new(dir.path()), Vec::new());
        for step in 0..40 {
            match random.below(10) {
                0..4 => {
                    topics.push(topic(format!("{step:0200}")));
                    log.append(&topics[topics.len() - 1..], NOW).unwrap();
                }
                4..6 => drop(
                    log.snapshot([bootstrap(), topics.clone()].concat(), NOW)
                        .unwrap(),
                ),
                6 => {
                    log.close().unwrap();
                    log = node.start().0;
                }
                _ => replica.fetch(&log.committed(), 100 + random.below(900) as u32),
            }
            assert!(topics.starts_with(&replica.topics));
        }
        for _ in 0..50 {
            replica.fetch(&log.committed(), 1_000);
        }
        assert_eq!(
            (replica.log.end().0, &replica.topics),
            (log.end_offset(), &topics)
        );
        snapshots += replica.snapshots;
    }
    assert!(snapshots > 0);
}

#[test]
fn a_copy_with_records_of_another_leader_learns_where_they_begin() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    let end_of_first = log.end_offset();
    log.close().unwrap();
    let log = node.start().0;
    let (leader, end) = (log.committed(), log.end_offset());
    let (first, second) = (LeaderEpoch(1), LeaderEpoch(2));
    let table = [
        (end_of_first, first, Continuation::Records),
        (end, first, Continuation::Diverging(first, end_of_first)),
        (end, second, Continuation::Records),
        (end.plus(1), second, Continuation::Diverging(second, end)),
        (end, LeaderEpoch(3), Continuation::Diverging(second, end)),
        (
            Offset(1),
            LeaderEpoch(0),
            Continuation::Diverging(LeaderEpoch(0), Offset(0)),
        ),
    ];
    for (end, epoch, expected) in table {
        assert_eq!(
            leader.continuation(end, epoch),
            expected,
            "{end} of {epoch}"
        );
    }
    assert!(
        leader
            .read_snapshot(SnapshotId::BOOTSTRAP, 0, 100)
            .unwrap()
            .is_none()
    );
}

#[test]
fn records_are_not_served_before_they_are_synced() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    let (leader, end) = (log.committed(), log.end_offset());
    let mut state = log.state;
    for batch in raft_batch::encode(&bootstrap(), &mut state, MAX_BATCH_LEN, NOW).unwrap() {
        log.log
            .append(batch, log.epoch, AppendOrigin::RaftLeader, NOW)
            .unwrap();
    }
    assert!(log.end_offset() > end);
    assert_eq!(leader.high_watermark(), end);
    assert!(
        leader
            .read(end, log.end_offset(), 1_000)
            .unwrap()
            .is_empty()
    );
}
