//! A journal that the disk has damaged: what is whole is replayed, the file is kept, and the loss is reported.

use ottla_protocol::testing::{Random, seeds};
use ottla_storage::inspect::verify::Severity;

use super::*;

const BLOCK: u64 = 4096;
const KEPT: &str = "/data/ottla.journal.1.removed";

/// A broker whose journal has gone round `skipped` frames, and then got one frame for each of these logs. Also returns the
/// positions of these frames.
fn with_frames(disk: &CrashFs, skipped: usize, logs: &[usize]) -> (Broker, Vec<u64>) {
    let broker = warm(disk, 2);
    (0..skipped).for_each(|_| assert_eq!(broker.round(10), 2));
    broker.journal().maintain(&|_| true);
    for log in logs {
        produce(&broker.logs[*log], 100);
        assert_eq!(acknowledge(&broker.manager, &broker.logs[*log..=*log]), 1);
    }
    let position = |frame: usize| BLOCK + (skipped + frame) as u64 * BLOCK % (SIZE - BLOCK);
    (broker, (0..logs.len()).map(position).collect())
}

fn flip(disk: &CrashFs, path: impl AsRef<Path>, at: u64, bit: u64) {
    let byte = read(disk, &path).unwrap()[at as usize];
    overwrite(disk, path, at, &[byte ^ 1 << bit]);
}

#[test]
fn damage_in_any_frame_but_the_last_is_reported_and_spares_the_other_log() {
    for seed in seeds(60) {
        let mut random = Random(seed);
        let logs: Vec<usize> = (0..12).map(|_| random.index(2)).collect();
        let disk = CrashFs::default();
        let (broker, positions) = with_frames(&disk, 45 + random.index(25), &logs);
        let (left, victim) = (disk.crash(0, 0), random.index(logs.len() - 1));
        match random.chance(70) {
            true => flip(
                &left,
                path(),
                positions[victim] + random.below(200),
                random.below(8),
            ),
            false => overwrite(&left, path(), positions[victim], &[0; BLOCK as usize]),
        }
        let findings = journal::verify(&left, Path::new(DIR), None);
        let errors = findings.iter().filter(|it| it.severity == Severity::Error);
        assert_eq!(errors.count(), 1, "seed {seed}: {findings:?}");
        let damaged = read(&left, path());

        let after = restart(&left, 2);
        assert!(after.manager.may_have_lost_records(), "seed {seed}");
        assert!(read(&left, KEPT) == damaged, "seed {seed}");
        let (log, mut expected) = (logs[victim], broker.content());
        let later = logs[victim..].iter().filter(|it| **it == log).count();
        let whole = expected[log].len() - later;
        let behind_the_hole = expected[log].split_off(whole)[1..].concat();
        assert!(after.content() == expected, "seed {seed}");
        let dir = Path::new(DIR).join(format!("t-{log}"));
        let kept = names(&left, &dir)
            .into_iter()
            .find(|it| it.ends_with(".removed"));
        let kept = kept.and_then(|name| read(&left, dir.join(name)));
        assert!(kept.unwrap_or_default() == behind_the_hole, "seed {seed}");
    }
}

#[test]
fn a_last_write_that_was_cut_off_is_no_damage() {
    let disk = CrashFs::default();
    let (_broker, positions) = with_frames(&disk, 70, &[0, 1, 0]);
    let left = disk.crash(0, 0);
    overwrite(&left, path(), positions[2] + 100, &[0; 100]);
    assert!(!restart(&left, 2).manager.may_have_lost_records());
    assert_eq!(read(&left, KEPT), None);
}

#[test]
fn a_journal_that_has_lost_its_end_is_reported_at_any_size() {
    for size in [BLOCK, 64 << 10, (64 << 10) + 100, SIZE - (64 << 10)] {
        let disk = CrashFs::default();
        let _broker = with_frames(&disk, 10, &[0; 40]);
        let left = disk.crash(0, 0);
        let file = left.open(&path(), OpenMode::Write).unwrap();
        file.set_len(size).unwrap();
        let findings = journal::verify(&left, Path::new(DIR), None);
        assert_eq!(findings[0].severity, Severity::Error, "{size}");
        assert!(restart(&left, 2).manager.may_have_lost_records(), "{size}");
        assert_eq!(read(&left, KEPT).unwrap().len() as u64, size);
    }
}

#[test]
fn a_journal_of_an_earlier_release_does_not_state_its_size() {
    let (disk, batches) = after_power_failure();
    overwrite(&disk, path(), 36, &[0; 12]);
    let after = restart(&disk, 1);
    assert!(!after.manager.may_have_lost_records());
    assert_eq!(after.content(), [batches]);
}

#[test]
fn a_missing_last_segment_is_a_loss_and_its_entries_are_kept() {
    let (disk, batches) = after_power_failure();
    disk.remove_file(Path::new(SEGMENT)).unwrap();
    let findings = journal::verify(&disk, Path::new(DIR), None);
    let severities = Vec::from_iter(findings.iter().map(|it| it.severity));
    assert_eq!(severities, [Severity::Warning, Severity::Error]);
    assert!(restart(&disk, 1).manager.may_have_lost_records());
    let position = batches[..2].concat().len();
    let kept = format!("/data/t-0/00000000000000000000-at-{position}.log.removed");
    assert_eq!(read(&disk, kept), Some(batches[2..].concat()));
}

#[test]
fn a_loss_is_remembered_until_the_cluster_knows_of_it() {
    let disk = CrashFs::default();
    let (_broker, positions) = with_frames(&disk, 0, &[0, 1]);
    let left = disk.crash(0, 0);
    flip(&left, path(), positions[0] + 100, 0);
    left.open(&path(), OpenMode::Write)
        .unwrap()
        .sync_data()
        .unwrap();
    left.observe(Box::new(|disk| {
        assert!(
            restart(&disk.crash(0, 50), 2)
                .manager
                .may_have_lost_records()
        );
    }));
    restart(&left, 2).manager.close(-1).unwrap();
    left.observe(Box::new(|_| {}));
    for is_stopped in [false, true] {
        let disk = left.crash(0, 0);
        let manager = restart(&disk, 2).manager;
        assert!(manager.may_have_lost_records());
        match is_stopped {
            true => manager.close(5).unwrap(),
            false => manager.forget_lost_records().unwrap(),
        }
        assert!(!manager.may_have_lost_records() && manager.has_found_loss_in(0));
        assert!(
            !restart(&disk.crash(0, 0), 2)
                .manager
                .may_have_lost_records()
        );
    }
}

#[test]
fn a_log_that_ends_below_what_was_durable_is_a_loss() {
    let (disk, _) = after_power_failure();
    assert!(!restart(&disk.kill(), 1).manager.may_have_lost_records());
    // Only the journal shows how far this log was on disk.
    flip(&disk, SEGMENT, 100, 0);
    assert!(restart(&disk, 1).manager.may_have_lost_records());

    let disk = CrashFs::default();
    let broker = Broker::start(disk.clone(), Path::new(DIR), 1, 0);
    broker.round(100);
    broker.manager.checkpoint().unwrap();
    let left = disk.crash(0, 0);
    flip(&left, SEGMENT, 100, 0);
    assert!(restart(&left, 1).manager.may_have_lost_records());
}
