//! The data directories of this broker's replicas, and those that the metadata name for them (KIP-858).
//!
//! The broker decides where a replica is, and reports it to the controller. It reports a replica that it cannot write as
//! lost, so that another one leads (`write_health.rs`).

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_metadata::record::{DIRECTORY_LOST, MetadataVersion};
use ottla_protocol::ids::{Offset, PartitionIndex, TopicId, TopicPartition};
use ottla_storage::error::OpenError;
use ottla_storage::lock::lock;
use ottla_telemetry::log::Repeats;
use tokio::sync::Notify;
use uuid::Uuid;

use super::{PartitionManager, added_replicas};
use crate::topic::Topic;
use crate::write_health::{DirectoryReport, WriteHealth, awaits_election};

/// On a full disk, partitions hand over their leadership one after the other.
static GIVING_WAY: Repeats = Repeats::new(10_000);

/// A replica of this broker, and the id of the data directory that it is in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaDirectory {
    /// Id of the topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
    /// `directory.id` of the data directory, or `DirectoryId.LOST`.
    pub directory: Uuid,
}

/// Topics for which the metadata may name other directories than those that have the logs.
#[derive(Debug, Default)]
pub(super) struct UncheckedTopics {
    /// With the offset of the metadata that they have to be compared with, or of later ones.
    ids: Mutex<BTreeMap<TopicId, Offset>>,
    added: Notify,
}

impl PartitionManager {
    /// Have the directories of these topics compared with those in the metadata.
    pub fn check_directories(&self, topics: impl IntoIterator<Item = TopicId>) {
        self.check_directories_at(Offset(i64::MIN), topics);
    }

    fn check_directories_at(&self, offset: Offset, topics: impl IntoIterator<Item = TopicId>) {
        let mut unchecked = lock(&self.unchecked.ids);
        for id in topics {
            let known = unchecked.entry(id).or_insert(offset);
            *known = offset.max(*known);
        }
        self.unchecked.added.notify_one();
    }

    /// Resolves when [`Self::misplaced_replicas`] may find something in metadata that reach the returned offset.
    pub async fn directories_unchecked(&self) -> Offset {
        self.unchecked.added.notified().await;
        let unchecked = lock(&self.unchecked.ids);
        unchecked
            .values()
            .copied()
            .max()
            .unwrap_or(Offset(i64::MIN))
    }

    /// The replicas that are not where the metadata say, in the topics that were not compared yet. Nothing is compared before
    /// all logs are open, and while the metadata are too old to have directories.
    pub fn misplaced_replicas(&self, image: &MetadataImage) -> Vec<ReplicaDirectory> {
        if !self.is_loaded() || !has_directories(image) {
            return Vec::new();
        }
        let reached = image.provenance.last_contained_offset;
        let ready = |_: &TopicId, offset: &mut Offset| *offset <= reached;
        let unchecked: Vec<_> = lock(&self.unchecked.ids).extract_if(.., ready).collect();
        let topics = (unchecked.into_iter())
            .filter_map(|(id, _)| Some((self.topic_by_id(id)?, image.topics.get(id)?)));
        let mut misplaced = Vec::new();
        for (topic, registered) in topics {
            let replicas = self.misplaced_in(&topic, registered, image);
            for replica in (replicas.iter()).filter(|one| one.directory == DIRECTORY_LOST) {
                self.note_lost_replica(&topic, registered, replica.partition);
            }
            misplaced.extend(replicas);
        }
        misplaced
    }

    /// A replica is about to be reported as lost.
    fn note_lost_replica(&self, topic: &Topic, registered: &TopicImage, index: PartitionIndex) {
        let registration = registered.partition(index);
        let id = (&*topic.name, index);
        if registration.is_some_and(|known| self.must_not_lead(id, known, &topic.rules())) {
            return;
        }
        if registration.is_some_and(|known| known.is_directory_lost(self.config.node_id())) {
            if let Ok(partition) = topic.replica(index) {
                partition
                    .replication
                    .refusals
                    .note_leaving(partition.context().now());
            }
        } else if let Some(suppressed) = GIVING_WAY.pass(self.now()) {
            let partition = format!("{}-{index}", topic.name);
            let replica = topic.replica(index).ok().zip(registration);
            match replica.map(|(replica, known)| replica.write_health(known)) {
                Some(WriteHealth::Slow) => {
                    ottla_runtime::info!(%partition, suppressed, "handing over the leadership, because a disk is slow")
                }
                Some(WriteHealth::Damaged) => {
                    ottla_runtime::warn!(%partition, suppressed, "the replica is damaged: other replicas lead until it is repaired")
                }
                _ => {
                    ottla_runtime::warn!(%partition, suppressed, "cannot write the replica: it leaves the ISR, and other replicas lead until it can be written again")
                }
            }
        }
    }

    /// Check the topics that the metadata have changed, or all if the metadata had no directories before.
    pub(super) fn check_changed(&self, changed: &[TopicId], delta: &MetadataDelta) {
        let image = delta.image();
        let offset = image.provenance.last_contained_offset;
        if !has_directories(image) {
            return;
        }
        if !has_directories(delta.previous()) {
            self.check_directories_at(offset, self.topics().iter().map(|topic| topic.id));
            return;
        }
        let is_misplaced = |id: &&TopicId| {
            let topic = self.topic_by_id(**id).zip(image.topics.get(**id));
            topic.is_some_and(|(topic, registered)| {
                !self.misplaced_in(&topic, registered, image).is_empty()
            })
        };
        let unchecked: Vec<TopicId> = match self.is_loaded() {
            true => changed.iter().filter(is_misplaced).copied().collect(),
            false => changed.to_vec(),
        };
        if !unchecked.is_empty() {
            self.check_directories_at(offset, unchecked);
        }
    }

    fn misplaced_in(
        &self,
        topic: &Topic,
        registered: &TopicImage,
        image: &MetadataImage,
    ) -> Vec<ReplicaDirectory> {
        let directories: Vec<Option<Uuid>> = self.directory_ids().collect();
        let (broker, cluster) = (self.config.node_id(), &image.cluster);
        let misplaced = registered.partitions().filter_map(|(index, registration)| {
            let named = registration.directory(broker)?;
            let partition = topic.replica(index).ok();
            let health = match partition {
                Some(partition) => partition.write_health(registration),
                None if topic.slot(index)?.is_offline() => WriteHealth::Closed,
                // The log is being opened, or its directory has failed, which the heartbeats report.
                None => return None,
            };
            let report = if self.must_not_lead((&topic.name, index), registration, &topic.rules()) {
                added_replicas::directory_report(registration, broker)
            } else {
                health.directory_report(broker, registration, cluster)
            };
            let directory = match report {
                DirectoryReport::Unchanged => return None,
                DirectoryReport::Lost => DIRECTORY_LOST,
                DirectoryReport::Own => {
                    // A move reports the new directory before the log is there.
                    let log = Some(partition?.log()).filter(|log| !log.is_moving())?;
                    let is_due =
                        |id: &Uuid| *id != named || awaits_election(registration, broker, cluster);
                    directories[log.dir_index()].filter(is_due)?
                }
            };
            Some(ReplicaDirectory {
                topic_id: topic.id,
                partition: index,
                directory,
            })
        });
        misplaced.collect()
    }

    /// The ids of the data directories that could be opened, in their order.
    pub(super) fn directory_ids(&self) -> impl Iterator<Item = Option<Uuid>> {
        self.logs.dirs().map(|dir| dir.meta()?.directory_id)
    }

    /// Use the copy of a log that was being moved, if the log itself is lost. While a data directory is missing, the log may be
    /// there, and the copy must be complete. False if there is no such copy.
    pub(super) fn use_copy(
        &self,
        id: &TopicPartition,
        topic_id: TopicId,
        named: Option<Uuid>,
    ) -> Result<bool, OpenError> {
        if self.dirs.any_lost() && !self.has_complete_copy(id, named) {
            return Ok(false);
        }
        self.logs.recover_abandoned(id, topic_id)
    }

    /// Whether a move has copied all of a log to the directory that the metadata name.
    pub(super) fn has_complete_copy(&self, id: &TopicPartition, named: Option<Uuid>) -> bool {
        let copy = self.logs.future_log(id).filter(|copy| copy.is_shown());
        copy.is_some_and(|copy| self.directory_ids().nth(copy.dir_index()) == Some(named))
    }

    /// Keep one log of each partition that has several.
    pub(super) fn resolve_duplicates(&self, image: &MetadataImage) -> io::Result<()> {
        let is_replaced = |id: &TopicPartition, dir, other| {
            let topic = image.topics.by_name(&id.topic);
            let known = topic.and_then(|topic| topic.partition(id.partition));
            let named = known.and_then(|known| known.directory(self.config.node_id()));
            self.missing.history.is_replaced(dir, other, named)
        };
        let decide = |log: &TopicPartition, id| self.disposition(log, id);
        self.logs.resolve_duplicates(&decide, &is_replaced)
    }
}

/// Whether the metadata can name the directories of replicas.
fn has_directories(image: &MetadataImage) -> bool {
    image.features.metadata_version() >= MetadataVersion::IBP_3_7_IV2
}
