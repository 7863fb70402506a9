//! A follower's log: it receives the batches of a leader in responses of any size, also after a change of the leader, and
//! must end up with the same bytes, leader epochs and producers.

use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use ottla_protocol::record::{BatchBuilder, EndTxnMarker};
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::error::AppendError;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::{AppendOrigin, LeaderEpochs, Log, LogConfig, leader_epoch};

use crate::manager::{id, start, tp};
use crate::support::{Opening, batch, bytes, open, read_on, small_config};

const NOW: Timestamp = Timestamp(0);

fn config(random: &mut Random) -> LogConfig {
    LogConfig {
        segment_bytes: 4000 + random.below(8000) as u32,
        index_interval_bytes: random.below(1000) as u32,
        ..small_config()
    }
}

/// What the leader sends from offset `from` on, cut at `max_bytes` if that is more than the first batch.
fn response(leader: &Log, from: Offset, max_bytes: usize) -> Vec<u8> {
    let slice = leader.reader().read(from, Offset(i64::MAX), 1 << 20, true);
    let mut records = bytes(&slice.unwrap());
    let first = ottla_protocol::record::BatchHeader::read(&records);
    let first = first.map_or(0, |header| header.size().unwrap());
    records.truncate(max_bytes.max(first));
    records
}

/// Fetch until the follower has everything.
fn catch_up(random: &mut Random, leader: &Log, follower: &mut Log, epoch: LeaderEpoch) {
    while follower.log_end_offset() < leader.log_end_offset() {
        let records = response(
            leader,
            follower.log_end_offset(),
            random.below(6000) as usize,
        );
        let appended = follower.append_as_follower(&records, epoch, NOW).unwrap();
        assert!(appended > 0 && appended <= records.len());
    }
}

/// Everything in both logs is committed.
fn check_equal(leader: &mut Log, follower: &mut Log) {
    let end = leader.log_end_offset();
    for log in [&mut *leader, &mut *follower] {
        log.on_high_watermark(end);
    }
    let (leader, follower) = (&*leader, &*follower);
    let all = |log: &Log| read_on(&log.reader(), log.log_start_offset(), 5000);
    assert_eq!(all(follower), all(leader));
    assert_eq!(follower.log_end_offset(), leader.log_end_offset());
    // The followers hear of an epoch with its first record.
    let epochs = |log: &Log| {
        let all = log.epochs().entries().iter();
        let with_records = all.filter(|known| known.start_offset < end);
        with_records.copied().collect::<Vec<_>>()
    };
    assert_eq!(epochs(follower), epochs(leader));
    let producers = |log: &Log| {
        let producers = log.producers().producers();
        let of = |entry: &ottla_storage::ProducerEntry| {
            let epochs = (entry.epoch, entry.coordinator_epoch);
            (epochs, entry.last_sequence(), entry.txn_first_offset)
        };
        let all = producers.map(|(id, entry)| (id, of(entry)));
        all.collect::<std::collections::BTreeMap<_, _>>()
    };
    assert_eq!(producers(follower), producers(leader));
    let first_unstable = |log: &Log| log.producers().first_unstable_offset();
    assert_eq!(first_unstable(follower), first_unstable(leader));
}

fn append(random: &mut Random, log: &mut Log, epoch: LeaderEpoch) {
    let (count, size) = (1 + random.below(5) as usize, random.below(300) as usize);
    let batch = batch(random, count, size, 7);
    log.append(batch, epoch, AppendOrigin::Client, NOW).unwrap();
}

/// Append a record of a transaction. False if the records with the last sequences were truncated.
fn produce(log: &mut Log, id: i64, sequence: i32, epoch: LeaderEpoch) -> bool {
    let producer = (ProducerId(id), ProducerEpoch(0), Sequence(sequence));
    let mut builder = BatchBuilder::new().producer(producer.0, producer.1, producer.2);
    builder.append(NOW, None, Some(b"v"));
    let batch = builder.transactional().build().unwrap();
    log.append(batch, epoch, AppendOrigin::Client, NOW).is_ok()
}

fn end_txn(log: &mut Log, id: i64, committed: bool, epoch: LeaderEpoch) {
    let marker = EndTxnMarker {
        committed,
        coordinator_epoch: 1,
    };
    let batch = marker.batch(ProducerId(id), ProducerEpoch(0), NOW).unwrap();
    log.append(batch, epoch, AppendOrigin::Coordinator, NOW)
        .unwrap();
}

/// Both logs are leaders in turn. The one that takes over has only part of the other's records, and the other one removes
/// what differs.
fn run(seed: u64) {
    let mut random = Random(seed);
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let configs = [config(&mut random), config(&mut random)];
    let [mut leader, mut follower] =
        [0, 1].map(|at| open(dirs[at].path(), configs[at].clone(), Opening::UNKNOWN));
    let mut sequences = [0; 3];
    for epoch in (0..8).map(LeaderEpoch) {
        leader.start_epoch(epoch);
        for _ in 0..random.below(40) {
            let producer = random.below(3) as usize;
            match random.below(5) {
                0..3 => append(&mut random, &mut leader, epoch),
                3 => {
                    if produce(&mut leader, producer as i64, sequences[producer], epoch) {
                        sequences[producer] += 1;
                    }
                }
                _ => end_txn(&mut leader, producer as i64, random.chance(50), epoch),
            }
        }
        catch_up(&mut random, &leader, &mut follower, epoch);
        check_equal(&mut leader, &mut follower);
        // Records that only one of them has.
        (0..random.below(10)).for_each(|_| append(&mut random, &mut leader, epoch));
        let common = follower.log_end_offset();
        std::mem::swap(&mut leader, &mut follower);
        follower.truncate_to(common, NOW).unwrap();
    }
    catch_up(&mut random, &leader, &mut follower, LeaderEpoch(9));
    for mut log in [leader, follower] {
        let expected = read_on(&log.reader(), Offset(0), 5000);
        log.close().unwrap();
        let dir = log.dir();
        drop(log);
        let again = open(&dir, small_config(), Opening::UNKNOWN);
        assert_eq!(read_on(&again.reader(), Offset(0), 5000), expected);
    }
}

#[test]
fn a_follower_has_the_bytes_of_its_leader() {
    seeds(40).for_each(run);
}

#[test]
fn batches_of_a_newer_leader_and_corrupt_ones_are_not_appended() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut leader = open(one.path(), small_config(), Opening::UNKNOWN);
    let mut follower = open(two.path(), small_config(), Opening::UNKNOWN);
    let mut random = Random(1);
    for epoch in [3, 3, 4, 4] {
        append(&mut random, &mut leader, LeaderEpoch(epoch));
    }
    let records = response(&leader, Offset(0), usize::MAX);
    let second = leader.epochs().latest().unwrap().start_offset;
    let last = records.len() - 1;
    let mut corrupt = records.clone();
    corrupt[last] ^= 1;
    let refused = follower.append_as_follower(&corrupt, LeaderEpoch(4), NOW);
    assert!(matches!(refused, Err(AppendError::CorruptBatch { .. })));
    assert_eq!(follower.log_end_offset(), Offset(0));

    let appended = follower.append_as_follower(&records, LeaderEpoch(3), NOW);
    assert!(appended.unwrap() < records.len());
    assert_eq!(follower.log_end_offset(), second);
    let again = follower.append_as_follower(&records, LeaderEpoch(4), NOW);
    assert!(matches!(again, Err(AppendError::OffsetsOutOfOrder { .. })));
    let rest = response(&leader, second, usize::MAX);
    let appended = follower.append_as_follower(&rest, LeaderEpoch(4), NOW);
    assert_eq!(appended.unwrap(), rest.len());
    check_equal(&mut leader, &mut follower);
}

/// A broker that was elected but has appended nothing knows a leader epoch that no other replica may know.
#[test]
fn an_epoch_without_records_is_removed_by_a_truncation_to_the_end() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), small_config(), Opening::UNKNOWN);
    append(&mut Random(1), &mut log, LeaderEpoch(3));
    log.start_epoch(LeaderEpoch(5));
    let end = log.log_end_offset();
    let latest = |log: &Log| log.epochs().latest().map(|entry| entry.epoch);
    assert_eq!(latest(&log), Some(LeaderEpoch(5)));
    log.truncate_to(end, NOW).unwrap();
    assert_eq!(latest(&log), Some(LeaderEpoch(3)));
    log.truncate_fully(Offset(1000), NOW).unwrap();
    assert_eq!(latest(&log), None);
}

/// The leader epochs in the file of a log.
fn saved_epochs(dir: &std::path::Path) -> LeaderEpochs {
    LeaderEpochs::parse(&std::fs::read(dir.join(leader_epoch::FILE_NAME)).unwrap()).unwrap()
}

#[test]
fn each_truncation_saves_the_leader_epochs() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), small_config(), Opening::UNKNOWN);
    let mut random = Random(1);
    append(&mut random, &mut log, LeaderEpoch(1));
    let second = log.log_end_offset();
    append(&mut random, &mut log, LeaderEpoch(3));
    log.start_epoch(LeaderEpoch(5));
    log.flush().unwrap();
    let latest = || saved_epochs(dir.path()).latest().map(|entry| entry.epoch.0);
    assert_eq!(latest(), Some(5));
    log.truncate_to(log.log_end_offset(), NOW).unwrap();
    assert_eq!(latest(), Some(3));
    log.truncate_to(second, NOW).unwrap();
    assert_eq!(latest(), Some(1));
    log.truncate_fully(Offset(1000), NOW).unwrap();
    assert_eq!(latest(), None);
}

/// The broker can be killed between a truncation and the saving of its epochs, and again before the next flush.
#[test]
fn recovery_drops_leader_epochs_that_the_batches_contradict() {
    for seed in seeds(30) {
        let mut random = Random(seed);
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), small_config(), Opening::UNKNOWN);
        let grow = |random: &mut Random, log: &mut Log| {
            let mut ends = Vec::new();
            for _ in 0..1 + random.below(12) {
                let latest = log.epochs().latest().map_or(0, |entry| entry.epoch.0);
                let step = random.below(6).saturating_sub(3) as i32;
                append(random, log, LeaderEpoch(latest + step));
                ends.push(log.log_end_offset());
            }
            ends
        };
        let ends = grow(&mut random, &mut log);
        log.flush().unwrap();
        let file = dir.path().join(leader_epoch::FILE_NAME);
        let stale = std::fs::read(&file).unwrap();
        let to = ends[random.below(ends.len() as u64) as usize];
        log.truncate_to(to, NOW).unwrap();
        grow(&mut random, &mut log);
        let expected = log.epochs().clone();
        drop(log);
        std::fs::write(&file, stale).unwrap();
        let opening = Opening {
            recovery_point: to,
            ..Opening::UNKNOWN
        };
        let mut log = open(dir.path(), small_config(), opening);
        assert_eq!(*log.epochs(), expected, "seed {seed}");
        log.flush().unwrap();
        assert_eq!(saved_epochs(dir.path()), expected, "seed {seed}");
    }
}

/// A replica fetches from the end of its log, so nothing would fill a hole before that.
#[test]
fn a_power_failure_leaves_no_hole_in_a_log_that_was_never_flushed() {
    let dir = std::path::Path::new("/t-0");
    for compact in [false, true] {
        let open = |disk: &CrashFs| {
            let config = LogConfig {
                compact,
                ..small_config()
            };
            let fs = std::sync::Arc::new(disk.clone());
            let opened = Log::open(fs, dir, None, config, Opening::UNKNOWN, NOW);
            opened.unwrap().0
        };
        let disk = CrashFs::default();
        let (mut log, mut random) = (open(&disk), Random(1));
        (0..30).for_each(|_| append(&mut random, &mut log, LeaderEpoch(0)));
        assert!(log.reader().segments() > 2);
        let all = read_on(&log.reader(), Offset(0), 5000);
        for seed in 0..100 {
            let log = open(&disk.crash(seed, 70));
            assert_eq!(log.log_start_offset(), Offset(0), "seed {seed}");
            let left = read_on(&log.reader(), Offset(0), 5000);
            assert!(all.starts_with(&left), "seed {seed}");
            let end = left
                .last()
                .map_or(Offset(0), |(last, _)| last.next_offset());
            assert_eq!(log.log_end_offset(), end, "seed {seed}");
        }
    }
}

#[test]
fn a_flush_after_a_kill_syncs_the_directory_that_the_killed_process_created() {
    let open = |disk: &CrashFs| {
        let (fs, dir) = (
            std::sync::Arc::new(disk.clone()),
            std::path::Path::new("/t-0"),
        );
        let opened = Log::open(fs, dir, Some(id(9)), small_config(), Opening::UNKNOWN, NOW);
        opened.unwrap().0
    };
    let disk = CrashFs::default();
    drop(open(&disk));
    let disk = disk.kill();
    let mut log = open(&disk);
    append(&mut Random(1), &mut log, LeaderEpoch(0));
    log.flush().unwrap();
    let again = open(&disk.crash(0, 0));
    assert_eq!(again.log_end_offset(), log.log_end_offset());
}

/// An unclean election can make a leader of a replica that ends below the log start offset of another one.
#[test]
fn a_log_can_be_truncated_below_its_start() {
    let dir = tempfile::tempdir().unwrap();
    let (logs, _) = start(&[dir.path()]);
    let log = logs
        .create(&tp("t", 0), Some(id(9)), small_config(), NOW)
        .unwrap();
    let mut random = Random(1);
    (0..9).for_each(|_| append(&mut random, &mut log.lock(), LeaderEpoch(0)));
    let end = log.reader().log_end_offset();
    log.lock().advance_start(end.plus(-1)).unwrap();
    logs.checkpoint().unwrap();
    logs.truncate_to(&log, Offset(2), NOW).unwrap();
    let offsets = |log: &ottla_storage::PartitionLog| {
        let reader = log.reader();
        (reader.log_start_offset(), reader.log_end_offset())
    };
    assert_eq!(offsets(&log), (Offset(2), Offset(2)));
    drop(logs);
    let (logs, _) = start(&[dir.path()]);
    assert_eq!(
        offsets(&logs.get(&tp("t", 0)).unwrap()),
        (Offset(2), Offset(2))
    );
}

#[test]
fn high_watermarks_survive_a_restart_but_not_a_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let (logs, _) = start(&[dir.path()]);
    let create = |logs: &ottla_storage::LogManager, index| {
        let created = logs.create(&tp("t", index), Some(id(9)), small_config(), NOW);
        let log = created.unwrap();
        (0..9).for_each(|_| append(&mut Random(1), &mut log.lock(), LeaderEpoch(0)));
        log
    };
    let (one, two) = (create(&logs, 0), create(&logs, 1));
    assert_eq!(logs.high_watermark(&one), Offset(0));
    logs.checkpoint_high_watermarks(&[(one, Offset(4)), (two, Offset(i64::MAX))])
        .unwrap();
    drop(logs);
    let text = std::fs::read_to_string(dir.path().join("replication-offset-checkpoint")).unwrap();
    let max = i64::MAX;
    assert_eq!(
        text,
        format!("0\n4\nt 0 4\nt 1 {max}\nt## 0 4\nt## 1 {max}\n")
    );
    let (logs, _) = start(&[dir.path()]);
    let log = |index| logs.get(&tp("t", index)).unwrap();
    assert_eq!(logs.high_watermark(&log(0)), Offset(4));
    let end = log(1).reader().log_end_offset();
    assert_eq!(logs.high_watermark(&log(1)), end, "not above the end");
    logs.delete(&tp("t", 0), NOW).unwrap();
    assert_eq!(logs.high_watermark(&create(&logs, 0)), Offset(0));
}

/// The leader's topic was compacted earlier, or it is the source of a mirror.
#[test]
fn copied_gaps_survive_a_kill_also_if_the_log_is_not_compacted_any_more() {
    for compact in [false, true] {
        let (dir, mut random) = (tempfile::tempdir().unwrap(), Random(1));
        let config = config(&mut random);
        let earlier = LogConfig {
            compact,
            ..config.clone()
        };
        let mut log = open(dir.path(), earlier, Opening::UNKNOWN);
        while log.reader().segments() < 3 {
            let mut batch = batch(&mut random, 2, 300, 7);
            batch
                .header_mut()
                .set_base_offset(log.log_end_offset().plus(5));
            batch.header_mut().set_leader_epoch(LeaderEpoch(0));
            log.append_as_follower(&batch.to_bytes(), LeaderEpoch(0), NOW)
                .unwrap();
        }
        let end = log.log_end_offset();
        drop(log);
        assert_eq!(
            open(dir.path(), config, Opening::UNKNOWN).log_end_offset(),
            end
        );
    }
}

/// The leader took it before `segment.bytes` was lowered (KAFKA-17375).
#[test]
fn a_follower_takes_a_batch_that_is_larger_than_its_segments() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut leader = open(dirs[0].path(), LogConfig::default(), Opening::UNKNOWN);
    let mut follower = open(dirs[1].path(), small_config(), Opening::UNKNOWN);
    for _ in 0..3 {
        let mut builder = BatchBuilder::new();
        builder.append(NOW, None, Some(&[0; 5000]));
        let batch = builder.build().unwrap();
        (leader.append(batch, LeaderEpoch(0), AppendOrigin::Client, NOW)).unwrap();
    }
    catch_up(&mut Random(1), &leader, &mut follower, LeaderEpoch(0));
    assert_eq!(follower.log_end_offset(), Offset(3));
}
