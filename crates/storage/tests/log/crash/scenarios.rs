//! Power failures that once lost records, written out step by step. Nothing here is random.

use super::*;

/// Segments below the log start offset must be flushed until that offset is checkpointed. Otherwise recovery would
/// truncate the log at the gap.
#[test]
fn a_flush_includes_segments_below_an_uncheckpointed_log_start_offset() {
    let prepare = |work: &Workload<'_>| {
        work.append(record(0));
        work.flush();
        work.append(record(1));
        work.roll();
        work.append(record(2));
        work.advance_start(Offset(2));
    };
    fail_during(prepare, |work| work.flush());
}

/// Truncating the log to its start keeps the segments below it until the new segment is on disk.
#[test]
fn a_log_truncated_to_an_uncheckpointed_start_does_not_restart_at_zero() {
    let prepare = |work: &Workload<'_>| {
        work.append(record(0));
        work.roll();
        work.append(record(1));
        work.flush();
        work.advance_start(Offset(1));
    };
    fail_during(prepare, |work| work.cut(1));
}

/// Segments below a checkpointed log start offset are kept until the directory entry of the next one is on disk.
#[test]
fn a_log_does_not_start_with_a_gap() {
    let prepare = |work: &Workload<'_>| {
        work.append(record(0));
        work.flush();
        work.roll();
        work.append(record(1));
        work.roll();
        work.append(record(2));
        work.advance_start(Offset(1));
    };
    fail_during(prepare, |work| {
        let logs = [Arc::clone(&work.log)];
        work.manager.checkpoint_log_starts(&logs).unwrap();
    });
}

/// A batch with one record.
fn record(sequence: i32) -> ValidBatch {
    let mut builder =
        BatchBuilder::new().producer(ProducerId(0), ProducerEpoch(0), Sequence(sequence));
    builder.append(Timestamp(0), None, Some(b"record"));
    builder.build().unwrap()
}

/// Lets the power fail before each change that `step` makes to the files, and after the last one.
fn fail_during(prepare: fn(&Workload<'_>), step: fn(&Workload<'_>)) {
    let (disk, model) = (CrashFs::default(), Model::empty());
    let fs: Arc<dyn Fs> = Arc::new(disk.clone());
    let work = Workload::start(&fs, &model);
    prepare(&work);
    let seen = Arc::clone(&model);
    disk.observe(Box::new(move |disk| {
        check_outcomes(disk, &seen.lock().unwrap());
    }));
    step(&work);
    check_outcomes(&disk, &model.lock().unwrap());
}

/// Checks the log with none and with all of the unsynced changes, with each one alone, and with all but one.
fn check_outcomes(disk: &CrashFs, model: &Model) {
    for others in [false, true] {
        let mut changes = 0;
        let image = disk.crash_keeping(&mut || {
            changes += 1;
            others
        });
        check(&image, model);
        for exception in 1..=changes {
            let mut change = 0;
            let image = disk.crash_keeping(&mut || {
                change += 1;
                others != (change == exception)
            });
            check(&image, model);
        }
    }
}
