//! Simulates a power failure before every change on disk. Acknowledged appends must survive, every append must be
//! atomic, and the node must continue in a higher epoch.

use std::io;
use std::sync::Mutex;

use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};

use super::*;

const ROOT: &str = "/data";
/// Percentage of unsynced data that survives a power failure.
const SURVIVING_PERCENT: [u64; 4] = [0, 30, 70, 100];

/// What a run knows: the acknowledged appends, the one in progress, and its epoch.
#[derive(Clone, Debug, Default)]
struct Progress {
    formatted: bool,
    acknowledged: Vec<MetadataRecord>,
    in_progress: Vec<MetadataRecord>,
    epoch: LeaderEpoch,
}

/// The disk after a power failure, and the progress of the run at that time.
struct PowerFailure {
    description: String,
    fs: CrashFs,
    progress: Progress,
}

/// A run on a disk, with its progress.
struct Run {
    fs: Arc<dyn Fs>,
    progress: Arc<Mutex<Progress>>,
}

impl Run {
    /// A run on `fs` that records a power failure before every change.
    fn observed(
        fs: &CrashFs,
        progress: Progress,
        description: &str,
    ) -> (Self, Arc<Mutex<Vec<PowerFailure>>>) {
        let (progress, failures) = (
            Arc::new(Mutex::new(progress)),
            Arc::new(Mutex::new(Vec::new())),
        );
        let (current, found, description) = (
            Arc::clone(&progress),
            Arc::clone(&failures),
            description.to_owned(),
        );
        fs.observe(Box::new(move |fs| {
            let mut found = found.lock().unwrap();
            let change = found.len() / SURVIVING_PERCENT.len();
            for percent in SURVIVING_PERCENT {
                let seed = change as u64 * 101 + percent;
                let description = format!(
                    "{description}power failure before change {change}, {percent}% of unsynced data kept, seed {seed}"
                );
                let progress = current.lock().unwrap().clone();
                found.push(PowerFailure {
                    description,
                    fs: fs.crash(seed, percent),
                    progress,
                });
            }
        }));
        (
            Self {
                fs: Arc::new(fs.clone()),
                progress,
            },
            failures,
        )
    }

    fn format(&self) {
        self.fs.create_dir(Path::new(ROOT)).unwrap();
        self.fs.sync_dir(Path::new("/")).unwrap();
        format(&self.fs, Path::new(ROOT), &identity(), &bootstrap(), NOW).unwrap();
        self.progress.lock().unwrap().formatted = true;
    }

    /// Two processes in a row: appends of several sizes, snapshots, small segments and a tight retention.
    fn run_twice(&self) {
        for process in 0..2 {
            let mut log = open(&self.fs).unwrap().lead(NOW).unwrap();
            self.progress.lock().unwrap().epoch = log.epoch();
            if process == 0 {
                self.append(&mut log, activation_records(bootstrap(), 1));
            }
            for n in 0..6 {
                let name = |i| topic(format!("{process}-{n}-{i}{}", "x".repeat(n * 150)));
                self.append(&mut log, (0..=n % 3).map(name).collect());
                if n % 2 == 1 {
                    let state = self.progress.lock().unwrap().acknowledged.clone();
                    log.snapshot(state, NOW).unwrap();
                }
            }
            log.close().unwrap();
        }
    }

    fn append(&self, log: &mut MetadataLog, records: Vec<MetadataRecord>) {
        self.progress.lock().unwrap().in_progress = records.clone();
        log.append(&records, NOW).unwrap();
        let mut progress = self.progress.lock().unwrap();
        progress.in_progress.clear();
        progress.acknowledged.extend(records);
    }
}

impl PowerFailure {
    /// Check that the disk holds the acknowledged records, with or without the whole append in progress, and that the
    /// node can continue.
    fn check(&self) {
        let Self {
            description,
            progress,
            ..
        } = self;
        let fs: Arc<dyn Fs> = Arc::new(self.fs.clone());
        if !progress.formatted {
            fs.create_dir(Path::new(ROOT)).unwrap();
            format(&fs, Path::new(ROOT), &identity(), &bootstrap(), NOW)
                .unwrap_or_else(|error| panic!("{description}: {error}"));
        }
        let (found, epoch) = self.reopen(&fs, &[topic("again")]);
        assert!(
            epoch > progress.epoch,
            "{description}: epoch {epoch} after {}",
            progress.epoch
        );
        let all = [&progress.acknowledged[..], &progress.in_progress].concat();
        assert!(
            found == progress.acknowledged || found == all,
            "{description}: {} of {} records",
            found.len(),
            all.len()
        );
        let (again, later) = self.reopen(&fs, &[]);
        assert_eq!(
            again,
            [found, vec![topic("again")]].concat(),
            "{description}"
        );
        assert!(later > epoch, "{description}");
    }

    fn reopen(
        &self,
        fs: &Arc<dyn Fs>,
        append: &[MetadataRecord],
    ) -> (Vec<MetadataRecord>, LeaderEpoch) {
        let description = &self.description;
        let mut replay = open(fs).unwrap_or_else(|error| panic!("{description}: {error}"));
        let found = replay
            .by_ref()
            .map(|replayed| replayed.unwrap_or_else(|error| panic!("{description}: {error}")));
        let found = found.map(|replayed| replayed.record).collect();
        let mut log = replay
            .lead(NOW)
            .unwrap_or_else(|error| panic!("{description}: {error}"));
        assert_eq!(
            log.quorum.voters,
            Some(identity().voters()),
            "{description}"
        );
        log.append(append, NOW)
            .unwrap_or_else(|error| panic!("{description}: {error}"));
        (found, log.epoch())
    }
}

fn open(fs: &Arc<dyn Fs>) -> Result<LogReplay, MetadataLogError> {
    let config = MetadataLogConfig {
        segment_bytes: 3_000,
        retention_bytes: 6_000,
        ..MetadataLogConfig::default()
    };
    LogReplay::open(
        Arc::clone(fs),
        &Path::new(ROOT).join(METADATA_DIR),
        identity(),
        config,
        NOW,
    )
}

/// A power failure before every change of the usual run.
fn power_failures() -> Vec<PowerFailure> {
    let (run, failures) = Run::observed(&CrashFs::default(), Progress::default(), "");
    run.format();
    run.run_twice();
    std::mem::take(&mut *failures.lock().unwrap())
}

#[test]
fn acknowledged_records_survive_a_power_failure_before_any_change() {
    let failures = power_failures();
    assert!(
        failures.len() > 150 * SURVIVING_PERCENT.len(),
        "the run only makes {} changes",
        failures.len() / SURVIVING_PERCENT.len()
    );
    failures.iter().for_each(PowerFailure::check);
}

/// A power failure during recovery from a previous one.
#[test]
fn acknowledged_records_survive_a_power_failure_during_recovery() {
    for failure in power_failures()
        .into_iter()
        .filter(|failure| failure.progress.formatted)
        .step_by(41)
    {
        let (run, failures) = Run::observed(
            &failure.fs,
            failure.progress.clone(),
            &format!("{}, then ", failure.description),
        );
        open(&run.fs).unwrap().lead(NOW).unwrap();
        let failures = std::mem::take(&mut *failures.lock().unwrap());
        failures.iter().for_each(PowerFailure::check);
    }
}

/// A formatted log with this node as leader, on a disk with the given fault.
fn leader_with_fault(fault: Fault) -> (FaultFs, MetadataLog) {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    fs.create_dir(Path::new(ROOT)).unwrap();
    format(&fs, Path::new(ROOT), &identity(), &bootstrap(), NOW).unwrap();
    let faulty = FaultFs::new(fs, fault);
    let disk: Arc<dyn Fs> = Arc::new(faulty.clone());
    (faulty, open(&disk).unwrap().lead(NOW).unwrap())
}

#[test]
fn log_cannot_be_used_after_a_failed_write_or_sync() {
    let broken = io::ErrorKind::Other;
    for (fault, call) in [
        (Fault::Error(broken), 0),
        (Fault::Error(broken), 1),
        (Fault::TornWrite(broken), 0),
    ] {
        let (fs, mut log) = leader_with_fault(fault);
        fs.fail_at(call, u64::MAX);
        let error = log.append(&bootstrap(), NOW).unwrap_err();
        assert!(
            matches!(error, MetadataLogError::Append(_)),
            "{fault:?} at {call}: {error}"
        );
        // The content on disk is unknown, even if the disk works again.
        fs.heal();
        assert!(!log.is_usable());
        assert!(matches!(
            log.append(&bootstrap(), NOW),
            Err(MetadataLogError::Failed)
        ));
        assert!(matches!(
            log.snapshot(bootstrap(), NOW),
            Err(MetadataLogError::Failed)
        ));
        assert!(matches!(log.close(), Err(MetadataLogError::Failed)));
    }
}

#[test]
fn log_stays_usable_after_the_disk_was_full() {
    let (fs, mut log) = leader_with_fault(Fault::Error(io::ErrorKind::StorageFull));
    let end = log.end_offset();
    fs.fail_at(0, 1);
    let error = log.append(&bootstrap(), NOW).unwrap_err();
    assert!(
        matches!(error, MetadataLogError::Append(AppendError::NoSpace(_))),
        "{error}"
    );
    assert!(log.is_usable());
    assert_eq!(
        (log.end_offset(), log.metadata_version()),
        (end, MetadataVersion::MINIMUM)
    );
    log.append(&bootstrap(), NOW).unwrap();

    fs.fail_at(2, 1);
    assert!(matches!(
        log.snapshot(bootstrap(), NOW),
        Err(MetadataLogError::WriteSnapshot(_))
    ));
    assert_eq!(log.latest_snapshot(), None);
    log.snapshot(bootstrap(), NOW).unwrap();
}
