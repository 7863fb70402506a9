//! Keeps the list of the replicas that may be ahead of their disks (`ahead_of_disk.rs`), in `ottla.late-replicas`.
//!
//! A disk that stalls cannot note that it is late. So a replica is listed beforehand, for as long as commits can do without
//! one of the partition's disks. It leaves the list only once its disk has all that it has acknowledged. A start therefore
//! knows that the listed replicas may lack committed records, and that the others do not (`losses.rs`).

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_metadata::features::controllers_have_majority_commits;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::ids::TopicPartition;
use ottla_storage::lock::lock;
use ottla_telemetry::log::Repeats;

use super::PartitionManager;
use crate::Partition;
use crate::flushed_offset::CommitWait;
use crate::flusher::Pools;

/// The list is written again every second until that works.
static FAILED_SAVES: Repeats = Repeats::new(60_000);

#[derive(Debug, Default)]
pub(super) struct LateReplicas {
    /// Held while the list is brought up to date.
    list: Mutex<List>,
    /// The list may be out of date.
    is_due: AtomicBool,
}

#[derive(Debug, Default)]
struct List {
    /// The replicas that any data directory may list.
    replicas: BTreeSet<TopicPartition>,
    /// All data directories list just these.
    is_saved: bool,
    /// The broker stops, so nothing is added any more.
    is_closed: bool,
}

impl LateReplicas {
    /// Have the next update look at all replicas. Call this after the change that it has to see.
    pub(super) fn request_update(&self) {
        self.is_due.store(true, Ordering::Release);
    }

    /// The start has found this replica in the list, or could not read the list.
    pub(super) fn keep(&self, id: &TopicPartition) {
        lock(&self.list).replicas.insert(id.clone());
    }
}

impl PartitionManager {
    /// Apply `ottla.commit.disks`. Other controllers would elect a replica although it may lack records.
    pub(super) fn allow_majority_commits(&self, image: &MetadataImage) {
        let are_allowed = controllers_have_majority_commits(&image.cluster)
            && self.config.ottla.ottla_commit_disks == "majority";
        if self.replicas.set_majority_commits(are_allowed) {
            self.late.request_update();
        }
    }

    /// Let the replicas be ahead of their disks whose partitions can do without one, and no others. To be called every
    /// second. It waits for the disks, and does nothing while nothing changes.
    pub fn update_late_replicas(&self) {
        if self.late.is_due.swap(false, Ordering::AcqRel) {
            self.update_list(&mut lock(&self.late.list));
        }
    }

    /// Empty the list for a clean stop, as far as that is true.
    pub fn close_late_replicas(&self) {
        let mut list = lock(&self.late.list);
        list.is_closed = true;
        self.update_list(&mut list);
    }

    fn update_list(&self, list: &mut List) {
        let mut wanted = Vec::new();
        for partition in self.with_other_replicas() {
            if partition.confirm_fewer_replicas() {
                self.late.request_update();
            }
            if !list.is_closed && self.can_spare_a_disk(&partition) {
                wanted.push(partition);
            }
        }
        let mut next: BTreeSet<_> = wanted.iter().map(|it| it.id.clone()).collect();
        let mut kept = self.not_on_disk(list.replicas.difference(&next));
        next.append(&mut kept);
        // A node that has never listed a replica writes nothing.
        if next != list.replicas || !list.is_saved && !next.is_empty() {
            if let Err(error) = self.logs.save_late_replicas(&next) {
                if let Some(suppressed) = FAILED_SAVES.pass(self.now()) {
                    ottla_runtime::warn!(%error, suppressed, "cannot save which replicas may be ahead of their disks");
                }
                list.replicas.append(&mut next);
                list.is_saved = false;
                return self.late.request_update();
            }
            list.replicas = next;
            list.is_saved = true;
        }
        for partition in wanted.iter().filter(|it| !it.may_be_ahead()) {
            // The metadata may have changed meanwhile. With the lock, a later change takes the permission away again.
            let _guard = self.lock_updates();
            if self.can_spare_a_disk(partition) {
                partition.replication.ahead.permit();
            }
        }
    }

    fn can_spare_a_disk(&self, partition: &Partition) -> bool {
        let known = self.registration(&partition.id);
        known.is_some_and(|known| partition.can_spare_a_disk(&known))
    }

    /// Flush these replicas, which must not be ahead of their disks any more. Returns those that have to stay listed.
    fn not_on_disk<'a>(
        &self,
        replicas: impl Iterator<Item = &'a TopicPartition>,
    ) -> BTreeSet<TopicPartition> {
        let wait = CommitWait::default();
        let mut kept = BTreeSet::new();
        let mut flushing = Vec::new();
        for id in replicas {
            match self.replica(id).filter(|_| !self.was_interrupted(id)) {
                Some(partition) => flushing.push((partition.return_to_disk(&wait), partition)),
                None if self.registration(id).is_some() => _ = kept.insert(id.clone()),
                None => {}
            }
        }
        if wait.is_unfinished() {
            self.flusher.help(Pools::ALL, &wait);
            wait.block();
        }
        for (end, partition) in flushing {
            if !partition.is_flushed(end) {
                kept.insert(partition.id.clone());
                // A log that has failed stays as it is until the next start.
                if partition.log().failure().is_none() {
                    self.late.request_update();
                }
            }
        }
        kept
    }
}
