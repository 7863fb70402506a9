//! Many logs at once: their syncs do not grow with their number, and no power failure shows that they have saved any.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::record::BatchBuilder;
use ottla_protocol::record::batch::crc32c;
use ottla_protocol::testing::seeds;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::inspect::journal;
use ottla_storage::{AppendOrigin, Fs, LogConfig};

use super::{
    Broker, DIR, NOW, acknowledge_together, after_power_failure, is_mark, names, overwrite, path,
    produce, read, restart, warm,
};
use crate::support::stop_and_verify;

const SIZE: u64 = 1 << 20;
const MANY: i32 = 40;

impl Broker {
    fn wide(fs: impl Fs + 'static, partitions: i32) -> Self {
        Self::start(fs, Path::new(DIR), partitions, SIZE)
    }

    fn write(&self) {
        self.logs.iter().for_each(|log| produce(log, 10));
        acknowledge_together(&self.manager, &self.logs);
    }

    fn roll(&self) {
        (self.logs.iter()).for_each(|log| log.lock().roll(NOW).unwrap());
    }

    fn use_journal(&self) {
        self.journal().maintain(&|_| true);
    }
}

/// The syncs of each step in the life of so many logs. After each step a power failure must lose nothing.
fn syncs_of_steps(partitions: i32, compact: bool) -> Vec<(&'static str, u64)> {
    let (disk, mut counts) = (CrashFs::default(), Vec::new());
    let mut count = |disk: &CrashFs, broker: &Broker, name, step: &dyn Fn()| {
        let before = disk.syncs();
        step();
        counts.push((name, disk.syncs() - before));
        let left = Broker::wide(disk.crash(7, 20), partitions);
        assert!(left.content() == broker.content(), "after {name}");
    };
    let broker = Broker::wide(disk.clone(), partitions);
    for log in &broker.logs {
        log.lock().set_config(LogConfig {
            compact,
            ..LogConfig::default()
        });
    }
    let roll = || {
        broker.roll();
        broker.write();
    };
    count(&disk, &broker, "first write", &|| broker.write());
    broker.use_journal();
    count(&disk, &broker, "roll", &roll);
    count(&disk, &broker, "checkpoint", &|| {
        broker.manager.checkpoint().unwrap();
    });
    count(&disk, &broker, "retention", &|| {
        roll();
        (broker.logs.iter()).for_each(|log| log.lock().advance_start(Offset(2)).unwrap());
        broker.manager.release(&broker.logs).unwrap();
        broker.manager.housekeeping(NOW).unwrap();
    });
    counts
}

#[test]
fn ten_times_the_logs_take_the_same_number_of_syncs() {
    let expected = [
        ("first write", 1),
        // The write to the journal.
        ("roll", 1),
        // The file system twice, the header of the journal, and two files with their directory.
        ("checkpoint", 7),
        ("retention", 4),
    ];
    assert_eq!(syncs_of_steps(MANY, false), expected);
    assert_eq!(syncs_of_steps(10 * MANY, true), expected);
}

#[test]
fn ten_times_the_logs_return_from_a_kill_with_the_same_number_of_syncs() {
    let syncs = |partitions| {
        let disk = CrashFs::default();
        let broker = Broker::wide(disk.clone(), partitions);
        broker.write();
        broker.use_journal();
        broker.write();
        let killed = disk.kill();
        let returned = Broker::wide(killed.clone(), partitions);
        // As followers: what they report is durable. Then they lead for a while without a record, and follow again.
        acknowledge_together(&returned.manager, &returned.logs);
        for log in &returned.logs {
            log.lock().start_epoch(LeaderEpoch(2));
            returned.manager.truncate_to(log, Offset(2), NOW).unwrap();
        }
        assert!(Broker::wide(killed.crash(0, 0), partitions).content() == broker.content());
        killed.syncs()
    };
    assert_eq!(syncs(10 * MANY), syncs(MANY));
}

#[test]
fn logs_that_were_marked_in_the_background_need_only_the_journal_for_their_first_write() {
    let disk = CrashFs::default();
    let broker = Broker::wide(disk.clone(), MANY);
    broker.manager.mark_logs();
    assert!(!names(&disk, "/data/t-0").iter().any(|name| is_mark(name)));
    broker.use_journal();
    let before = disk.syncs();
    broker.manager.mark_logs();
    broker.manager.mark_logs();
    assert_eq!(disk.syncs() - before, 1);
    assert_eq!(broker.round(10), MANY as usize);
    let left = Broker::wide(disk.crash(0, 0), MANY);
    assert_eq!(left.content(), broker.content());
}

#[test]
fn a_second_power_failure_during_the_replay_of_many_rolls_loses_nothing() {
    let disk = CrashFs::default();
    let broker = Broker::wide(disk.clone(), MANY);
    broker.write();
    broker.use_journal();
    // The first batch of each log is in the old segment.
    broker.logs.iter().for_each(|log| produce(log, 20));
    broker.roll();
    broker.write();
    let expected = Arc::new(broker.content());
    for left in [disk.crash(1, 0), disk.crash(2, 50), disk.kill()] {
        let (wanted, point) = (Arc::clone(&expected), AtomicU64::new(0));
        left.observe(Box::new(move |disk| {
            let point = point.fetch_add(1, Ordering::Relaxed);
            if point.is_multiple_of(37) {
                let again = Broker::wide(disk.crash(point, point % 3 * 40), MANY);
                assert!(again.content() == *wanted, "at change {point}");
            }
        }));
        let returned = Broker::wide(left.clone(), MANY);
        left.observe(Box::new(|_| {}));
        assert!(Broker::wide(left.crash(0, 0), MANY).content() == *expected);
        assert!(returned.content() == *expected && !returned.manager.may_have_lost_records());
        stop_and_verify(&returned.manager, &left);
    }
}

#[test]
fn logs_on_another_disk_and_all_after_a_failed_sync_are_flushed_one_by_one() {
    let disk = CrashFs::default();
    disk.mount(Path::new("/data/t-3"));
    let broker = Broker::wide(disk.clone(), MANY);
    broker.logs.iter().for_each(|log| produce(log, 10));
    let done = broker.journal().commit_by_sync(&broker.logs);
    assert_eq!(done, Vec::from_iter((0..MANY).map(|index| index != 3)));
    broker.manager.checkpoint().unwrap();
    let left = Broker::wide(disk.crash(0, 0), MANY);
    assert_eq!(left.content(), broker.content());

    let disk = CrashFs::default();
    let fault = Fault::FailedSync(io::ErrorKind::Other);
    let faulty = FaultFs::new(Arc::new(disk.clone()), fault);
    let broker = Broker::wide(faulty.clone(), MANY);
    broker.logs.iter().for_each(|log| produce(log, 10));
    faulty.fail_syncs(1);
    // The second sync would succeed, and prove nothing.
    for _ in 0..2 {
        assert!(!(broker.journal().commit_by_sync(&broker.logs)).contains(&true));
        assert_eq!(broker.logs[0].lock().durable_offset(), Offset(0));
    }
    assert!(!names(&disk, "/data/t-0").iter().any(|name| is_mark(name)));
    broker.manager.checkpoint().unwrap();
    let left = Broker::wide(disk.crash(0, 0), MANY);
    assert_eq!(left.content(), broker.content());
}

#[test]
fn verify_names_a_segment_that_only_the_journal_has_as_one_that_a_start_restores() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 1);
    broker.roll();
    assert_eq!(broker.round(10), 1);
    let left = disk.crash(0, 0);
    assert_eq!(read(&left, format!("/data/t-0/{:020}.log", 2)), None);
    let findings = journal::verify(&left, Path::new(DIR), None);
    assert!(matches!(&findings[..], [one] if one.what.contains("start Ottla once")));
    assert_eq!(restart(&left, 1).content(), broker.content());
}

#[test]
fn a_log_that_rolls_at_each_write_is_flushed_before_it_has_many_open_files() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 1);
    let _asked_for_its_creation = broker.journal().take_due();
    let round = |_| {
        broker.roll();
        (broker.round(10), broker.journal().take_due())
    };
    let rounds = Vec::from_iter((0..17).map(round));
    assert_eq!(rounds.iter().position(|(_, is_due)| *is_due), Some(3));
    assert_eq!(rounds.iter().position(|(taken, _)| *taken == 0), Some(15));
    assert_eq!(restart(&disk.crash(0, 0), 1).content(), broker.content());
}

#[test]
fn a_batch_that_waits_while_retention_rolls_its_segment_needs_only_the_journal() {
    for rolls in 1..4 {
        let disk = CrashFs::default();
        let broker = warm(&disk, 1);
        for _ in 0..rolls {
            produce(&broker.logs[0], 10);
            broker.roll();
        }
        let before = disk.syncs();
        assert_eq!(broker.journal().commit(&broker.logs), [true]);
        assert_eq!(disk.syncs() - before, 1);
        let end = broker.logs[0].reader().log_end_offset();
        assert_eq!(broker.logs[0].lock().durable_offset(), end);
        let loses_nothing = || {
            for seed in seeds(12) {
                let left = restart(&disk.crash(seed, seed % 3 * 40), 1);
                assert_eq!(left.content(), broker.content(), "seed {seed}");
            }
        };
        loses_nothing();
        broker.use_journal();
        loses_nothing();
        assert_eq!(broker.round(10), 1);
        loses_nothing();
    }
}

#[test]
fn epochs_below_the_log_start_leave_their_file_at_the_next_checkpoint() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 1);
    let saved = || read(&disk, "/data/t-0/leader-epoch-checkpoint").unwrap();
    broker.roll();
    broker.write();
    broker.logs[0].lock().advance_start(Offset(2)).unwrap();
    broker.manager.release(&broker.logs).unwrap();
    assert_eq!(saved(), b"0\n1\n1 0\n");
    let left = restart(&disk.crash(0, 0), 1);
    assert_eq!(left.logs[0].lock().epochs(), broker.logs[0].lock().epochs());
    broker.manager.checkpoint().unwrap();
    assert_eq!(saved(), b"0\n1\n1 2\n");
}

#[test]
fn logs_that_have_grown_are_written_back_one_at_a_time_while_the_journal_is_in_use() {
    let broker = Broker::wide(CrashFs::default(), 3);
    let grow = |index: usize| (0..400).for_each(|_| produce(&broker.logs[index], 1_000));
    let are_flushed = || {
        let logs = broker.logs.iter().map(|log| log.lock());
        Vec::from_iter(logs.map(|log| log.recovery_point() == log.log_end_offset()))
    };
    grow(2);
    assert!(broker.journal().take_writeback().is_none());
    broker.use_journal();
    produce(&broker.logs[1], 1_000);
    grow(0);
    let writeback = broker.journal().take_writeback().unwrap();
    assert!(broker.journal().take_writeback().is_none());
    assert!(writeback.flush_next());
    assert_eq!(are_flushed(), [false, false, true]);
    assert!(writeback.flush_next() && !writeback.flush_next());
    assert_eq!(are_flushed(), [true, false, true]);
    drop(writeback);
    produce(&broker.logs[2], 400_000);
    assert!(broker.journal().take_writeback().is_some());
}

#[test]
fn no_thread_waits_for_one_that_maintains_the_journal() {
    let broker = Broker::wide(CrashFs::default(), MANY);
    broker.write();
    let journal = broker.journal();
    journal.maintain(&|_| {
        let (other, (ended, end)) = (Arc::clone(&broker.manager.journals()[0]), channel());
        std::thread::spawn(move || {
            other.maintain(&|_| true);
            ended.send(other.take_due())
        });
        assert_eq!(end.recv_timeout(Duration::from_secs(60)), Ok(false));
        false
    });
    assert!(!journal.is_ready() && journal.take_due());
}

#[test]
fn a_replay_creates_no_segment_that_has_left_for_the_remote_tier() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 1);
    let log = &broker.logs[0];
    log.lock().set_tiered(true);
    for _ in 0..3 {
        broker.roll();
        assert_eq!(broker.round(10), 1);
    }
    let all = broker.content().remove(0);
    let (expected, point) = (all.clone(), AtomicU64::new(0));
    disk.observe(Box::new(move |disk| {
        let point = point.fetch_add(1, Ordering::Relaxed);
        for percent in [0, 50, 100] {
            let left = restart(&disk.crash(point, percent), 1);
            let found = left.content().remove(0);
            assert!(!found.is_empty() && expected.ends_with(&found));
            assert!(!left.manager.may_have_lost_records());
        }
    }));
    let dropped = broker.manager.drop_local_segments(log, Offset(4), NOW);
    assert_eq!(dropped.unwrap(), 3);
    assert_eq!(restart(&disk.crash(0, 0), 1).content(), [&all[4..]]);
}

#[test]
fn a_roll_after_a_write_or_a_roll_that_was_taken_back_is_flushed() {
    let mut undone = [0, 0];
    for (rolls, skipped) in [0, 1]
        .into_iter()
        .flat_map(|it| (0..8).map(move |n| (it, n)))
    {
        let disk = CrashFs::default();
        let fault = Fault::TornWrite(io::ErrorKind::StorageFull);
        let faulty = FaultFs::new(Arc::new(disk.clone()), fault);
        let broker = Broker::warm(faulty.clone(), Path::new(DIR), 1, SIZE);
        let mut batch = BatchBuilder::new();
        batch.append(NOW, None, Some(&[7; 900]));
        let (batch, mut log) = (batch.build().unwrap(), broker.logs[0].lock());
        faulty.fail_at(skipped, 2 - rolls as u64);
        let outcome = match rolls {
            0 => (log.append(batch, LeaderEpoch(1), AppendOrigin::Client, NOW)).map(drop),
            _ => log.roll(NOW),
        };
        drop(log);
        faulty.heal();
        if outcome.is_ok() || broker.logs[0].failure().is_some() {
            continue;
        }
        assert_eq!(broker.round(10), 1);
        broker.roll();
        // A roll that fails before it has created a file has nothing to take back.
        undone[rolls] += 1 - broker.round(10);
        broker.roll();
        assert_eq!(broker.round(10), 1);
        for seed in 0..10 {
            let left = Broker::wide(disk.crash(seed, 50), 1);
            assert_eq!(left.content(), broker.content());
        }
    }
    assert!(!undone.contains(&0), "{undone:?}");
}

#[test]
fn nobody_waits_for_a_shared_sync_while_another_log_has_much_to_write() {
    let broker = Broker::wide(CrashFs::default(), MANY);
    broker.manager.share_syncs_up_to(20_000);
    let (busy, others) = broker.logs.split_first().unwrap();
    produce(busy, 20_000);
    others.iter().for_each(|log| produce(log, 10));
    assert!(!broker.journal().commit_by_sync(others).contains(&true));
    busy.flush().unwrap();
    assert!(!broker.journal().commit_by_sync(others).contains(&false));
}

fn version(disk: &CrashFs) -> u8 {
    read(disk, path()).unwrap()[15]
}

#[test]
fn earlier_releases_refuse_the_journal_only_while_it_is_in_use() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 1);
    let (unused, _) = (disk.crash(0, 0), broker.round(10));
    for left in [unused, disk.crash(0, 0)] {
        assert_eq!(version(&left), 2);
        restart(&left, 1);
        assert_eq!(version(&left.crash(0, 0)), 1);
    }
    broker.manager.close(1).unwrap();
    assert_eq!(version(&disk.crash(0, 0)), 1);
}

#[test]
fn the_journal_and_the_mark_of_an_earlier_release_are_replayed() {
    let (disk, batches) = after_power_failure();
    let mut header = read(&disk, path()).unwrap()[..36].to_vec();
    header[15] = 1;
    let crc = crc32c(&header[4..]);
    header[..4].copy_from_slice(&crc.to_be_bytes());
    overwrite(&disk, path(), 0, &header);
    let dir = Path::new("/data/t-0");
    let mark = names(&disk, dir).into_iter().find(|name| is_mark(name));
    let mark = mark.unwrap();
    let earlier = mark.replace(".0.journal", ".journal");
    assert_ne!(mark, earlier);
    disk.rename(&dir.join(mark), &dir.join(earlier)).unwrap();
    assert_eq!(restart(&disk, 1).content(), [batches]);
}
