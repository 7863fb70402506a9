//! Times the disks of a broker in a cluster, and has the broker step aside while one of them hangs.
//! `partition/disk_health.rs` decides.
//!
//! A broker with a hung disk cannot even apply the metadata that would take its leaderships away, because that needs the
//! locks of the logs. So it asks to be fenced, and closes the connections of its clients from outside. The threads here
//! share no lock with the logs, and need no worker of the runtime.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use std::{io, thread};

use ottla_config::dynamic::broker_number;
use ottla_config::key_name;
use ottla_network::NetworkResources;
use ottla_node::broker::Broker;
use ottla_partition::disk_health::{Ailment, DiskHealth, DiskLimits};
use ottla_replication::cluster::Membership;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::fs::{File, Fs, OpenMode, write_all_at};
use ottla_storage::lock::lock;
use ottla_telemetry::events::{Action, NewEvent};

/// The file has this name only for a moment.
const FILE_NAME: &str = ottla_storage::own_files::PROBE;
const BLOCK: [u8; 4096] = [0xA5; 4096];
/// The pause between two writes to a disk.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause between two decisions.
const TICK: Duration = Duration::from_millis(500);

/// What the thread of a disk has done since the last decision.
#[derive(Debug, Default)]
struct Progress {
    ended: Vec<Duration>,
    writing_since: Option<Duration>,
    /// The directory is offline, so the thread ends.
    has_failed: bool,
}

/// Starts the threads, which end after the shutdown of the broker is requested.
pub(super) fn start(
    broker: &Arc<Broker>,
    fs: &Arc<dyn Fs>,
    membership: Membership,
    network: &Arc<NetworkResources>,
) -> io::Result<()> {
    let (partitions, metadata_dir) = (broker.partitions(), broker.config.metadata_log_dir());
    let dirs = partitions.logs().dirs();
    let mut dirs: Vec<(PathBuf, bool)> = dirs.map(|dir| (dir.path().to_owned(), true)).collect();
    if dirs.iter().all(|(path, _)| *path != metadata_dir) {
        dirs.push((metadata_dir, false));
    }
    let mut disks = Vec::new();
    for (dir, has_partitions) in dirs {
        lock(partitions.disk_health()).add_disk(dir.clone(), has_partitions);
        let (progress, fs, shutdown) = (Arc::default(), Arc::clone(fs), broker.shutdown.clone());
        disks.push(Arc::clone(&progress));
        let thread = thread::Builder::new().name("ottla-probe".to_owned());
        thread.spawn(move || probe(&*fs, &dir, &progress, &shutdown))?;
    }
    let health = Arc::clone(partitions.disk_health());
    (broker.telemetry.health).add("disks", move || verdict(&lock(&health)));
    let watch = Watch {
        broker: Arc::downgrade(broker),
        network: Arc::downgrade(network),
        membership,
        disks,
    };
    let thread = thread::Builder::new().name("ottla-disks".to_owned());
    thread.spawn(move || watch.run()).map(drop)
}

/// A broker with a slow disk is ready, because it may be needed.
fn verdict(health: &DiskHealth) -> Result<(), String> {
    let is_hung = (health.ailments()).any(|(_, ailment)| ailment == Some(Ailment::Hung));
    health.problem().filter(|_| is_hung).map_or(Ok(()), Err)
}

fn probe(fs: &dyn Fs, dir: &Path, progress: &Mutex<Progress>, shutdown: &Shutdown) {
    let mut file = None;
    loop {
        thread::sleep(PAUSE);
        if shutdown.is_requested() || lock(progress).has_failed {
            return;
        }
        let began = SystemClock.monotonic();
        lock(progress).writing_since = Some(began);
        // A disk that fails is no case for this watch: the logs notice that themselves.
        file = write(fs, dir, file).ok();
        let mut progress = lock(progress);
        progress.ended.push(SystemClock.monotonic() - began);
        progress.writing_since = None;
    }
}

fn write(fs: &dyn Fs, dir: &Path, file: Option<Arc<dyn File>>) -> io::Result<Arc<dyn File>> {
    let file = match file {
        Some(file) => file,
        None => {
            let path = dir.join(FILE_NAME);
            let file = fs.open(&path, OpenMode::Create)?;
            fs.remove_file(&path)?;
            file
        }
    };
    write_all_at(&*file, &[&BLOCK], 0)?;
    file.sync_data()?;
    Ok(file)
}

/// Weak, so that a stop does not wait for the next decision.
struct Watch {
    broker: Weak<Broker>,
    network: Weak<NetworkResources>,
    membership: Membership,
    disks: Vec<Arc<Mutex<Progress>>>,
}

impl Watch {
    fn run(self) {
        let mut logged = None;
        loop {
            thread::sleep(TICK);
            let broker = self.broker.upgrade();
            let Some(broker) = broker.filter(|it| !it.shutdown.is_requested()) else {
                return;
            };
            let (steps_aside, ailment, problem) = self.judge(&broker);
            if steps_aside != broker.has_stepped_aside() {
                self.membership.step_aside(steps_aside);
                if let Some(network) = self.network.upgrade().filter(|_| steps_aside) {
                    network.slots.cut_all();
                }
            }
            // This comes last, because the log may be on the disk that hangs.
            let kind = ailment.as_ref().map(std::mem::discriminant);
            if std::mem::replace(&mut logged, kind) != kind {
                let action = match ailment {
                    None | Some(Ailment::OnProbation) => Action::DiskRecovered,
                    Some(_) => Action::DiskSick,
                };
                let what = problem
                    .as_deref()
                    .unwrap_or("the disks work normally again");
                let text = format!("broker {}: {what}", broker.config.node_id());
                (broker.telemetry.events).record(NewEvent::new(action, &text));
            }
        }
    }

    fn judge(&self, broker: &Broker) -> (bool, Option<Ailment>, Option<String>) {
        let (image, now) = (broker.metadata.image(), broker.clock().monotonic());
        let layers = image.configs.layers(&broker.config, &());
        let limit = |key| {
            let ms = u64::try_from(broker_number(key, &layers)).ok();
            ms.filter(|ms| *ms > 0).map(Duration::from_millis)
        };
        let limits = DiskLimits {
            slow: limit(key_name!("ottla.disk.slow.ms")),
            hang: limit(key_name!("ottla.disk.hang.ms")),
        };
        let own_id = broker.config.node_id();
        let has_others = (image.cluster.brokers()).any(|it| it.id() != own_id && it.is_active());
        let mut health = lock(broker.partitions().disk_health());
        let mut failures = broker.partitions().logs().dir_failures();
        for (disk, progress) in self.disks.iter().enumerate() {
            let mut progress = lock(progress);
            for took in progress.ended.drain(..) {
                health.wrote(disk, took, now);
            }
            // At most one tick counts, so that a pause of the whole process is not blamed on the disk.
            if let Some(since) = progress.writing_since {
                health.waited(disk, (SystemClock.monotonic() - since).min(TICK));
            }
            if failures.next().is_some_and(|it| it.error().is_some()) {
                progress.has_failed = true;
                health.failed(disk);
            }
        }
        health.judge(limits, has_others, now);
        let ailment = health.ailments().find_map(|(_, ailment)| ailment);
        (health.steps_aside(), ailment, health.problem())
    }
}
