//! Damage to the closed segments of all three replicas, each in another place, and kills while they are mended.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_metadata::cache::MetadataCache;
use ottla_partition::Partition;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::testing::seeds;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::fs::{Fs, OpenMode, read_up_to, write_all_at};
use ottla_telemetry::events::EventLog;

use super::{BROKERS, Simulation};
use crate::replica::repair::Repair;

/// Where the bytes begin that the checksum of a batch covers, and a length that each batch has.
const CHECKED: std::ops::Range<u64> = 21..61;

impl Simulation {
    /// The files of the closed segments with records.
    fn segments(&self, id: BrokerId) -> Vec<PathBuf> {
        let node = self.running(id).unwrap();
        let dir = node.partition().unwrap().log().lock().dir();
        let names = node.disk.list(&dir).unwrap().into_iter().map(|it| it.name);
        let mut files: Vec<_> = names.filter(|name| name.ends_with(".log")).collect();
        files.sort();
        files.pop();
        let is_filled = |path: &PathBuf| node.disk.stat(path).unwrap().unwrap().len > 0;
        let paths = files.into_iter().map(|name| dir.join(name));
        paths.filter(is_filled).collect()
    }

    /// Returns how many replicas it has damaged.
    fn damage(&mut self) -> usize {
        let segments = self.segments(BROKERS[0]);
        // A follower may have rolled at other places.
        let is_shared = |id| self.segments(id) == segments;
        let count = if BROKERS.into_iter().all(is_shared) {
            3
        } else {
            1
        };
        let first = self.random.below(segments.len().max(1) as u64) as usize;
        let hit = segments
            .iter()
            .cycle()
            .skip(first)
            .take(segments.len().min(count));
        for (id, path) in BROKERS.into_iter().zip(hit) {
            let (kind, bit) = (self.random.below(3), self.random.below(8));
            let at = CHECKED.start + self.random.below(CHECKED.end - CHECKED.start);
            let node = self.running(id).unwrap();
            node.manager.checkpoint();
            self.scrub(id);
            let (file, mut byte) = (node.disk.open(path, OpenMode::Write).unwrap(), [0]);
            read_up_to(&*file, &mut byte, at).unwrap();
            match kind {
                0 => write_all_at(&*file, &[&[byte[0] ^ 1 << bit]], at).unwrap(),
                1 => write_all_at(&*file, &[&[0; CHECKED.end as usize]], 0).unwrap(),
                _ => node.disk.remove_file(path).unwrap(),
            }
        }
        segments.len().min(count)
    }

    /// One pass over the log.
    fn scrub(&self, id: BrokerId) {
        if let Some(node) = self.running(id) {
            node.manager.start_scrub();
            while node.manager.scrub_progress().bytes_left.is_some() {
                node.manager.scrub(&self.metadata.image, &|| false);
            }
        }
    }

    /// Let a broker mend what it has found, from the brokers that run. It may be killed in the middle.
    fn repair(&mut self, id: BrokerId, is_killed: bool) {
        let last = self.random.below(30);
        let Some(node) = self.running(id) else { return };
        let (taken, changes) = (Arc::new(OnceLock::new()), AtomicU64::new(0));
        if is_killed {
            let snapshot = Arc::clone(&taken);
            node.disk.observe(Box::new(move |disk| {
                if changes.fetch_add(1, Ordering::Relaxed) == last {
                    snapshot.get_or_init(|| disk.kill());
                }
            }));
        }
        let replicas = BROKERS.map(|other| self.running(other).and_then(|it| it.partition()));
        let repair = Repair {
            partitions: Arc::clone(&node.manager),
            metadata: Arc::new(MetadataCache::new(Arc::new(self.metadata.image.clone()))),
            own_id: id,
            events: Arc::new(EventLog::new(id, self.clock.clone())),
            fetch: Box::new(move |broker, request| {
                Some(answer(replicas[broker.0 as usize - 1].as_ref()?, request))
            }),
            shutdown: Shutdown::new(),
        };
        repair.run();
        if is_killed {
            let disk = taken.get().cloned().unwrap_or_else(|| node.disk.kill());
            self.take_down(id, disk, None);
        }
    }

    fn is_whole(&self, id: BrokerId) -> bool {
        self.scrub(id);
        let partition = self.running(id).and_then(|node| node.partition());
        partition.is_some_and(|partition| !partition.is_suspect())
    }
}

/// The committed batches that a replica sends to one that is being mended.
fn answer(partition: &Partition, request: &FetchRequest) -> PartitionData {
    let from = Offset(request.topics[0].partitions[0].fetch_offset);
    let below = partition.offsets().high_watermark;
    let Ok(slice) = partition.reader().read(from, below, 1 << 20, true) else {
        return PartitionData::default().with_error_code(ResponseError::KafkaStorageError.code());
    };
    let mut records = Vec::new();
    for range in &slice.ranges {
        let mut bytes = vec![0; range.len as usize];
        read_up_to(&*range.file, &mut bytes, range.position).unwrap();
        records.extend(bytes);
    }
    PartitionData::default().with_records(Some(records.into()))
}

#[test]
fn damaged_replicas_mend_each_other_although_they_are_killed() {
    let mut faults = 0;
    for seed in seeds(15) {
        // These seeds flush what they acknowledge, so each kill is survived. A third of them have a compacted topic.
        let mut simulation = Simulation::new(seed * 4, None);
        (0..400).for_each(|_| simulation.step());
        for _ in 0..8 {
            simulation.heal();
            faults += simulation.damage();
            simulation.is_damaged = true;
            for round in 0.. {
                assert!(round < 200, "the replicas are not mended");
                if BROKERS.map(|id| simulation.is_whole(id)) == [true; 3] {
                    break;
                }
                let (any, is_killed) = (simulation.any(), simulation.random.chance(30));
                simulation.repair(any, is_killed && round < 5);
                simulation.produce(any);
                simulation.round();
                simulation.pass(Duration::from_secs(2));
                simulation.note("mending");
            }
            simulation.is_damaged = false;
        }
        simulation.heal();
    }
    assert!(faults > 0);
}
