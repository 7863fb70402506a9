//! The first start on a restored backup, before any client is served.
//!
//! Clients that outlive a restore remember what the backup does not have. Producer ids and leader epochs therefore jump
//! ahead (`metadata/restore.rs`), every transactional producer is fenced (`transactions`), and every group
//! loses its members (`groups`). All of it is written as ordinary records, which Apache Kafka reads as well. Each step can be
//! repeated, and the directories stay marked as a backup until all are on disk.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_config::topic_name::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_coordinator::loader;
use ottla_coordinator::record::CoordinatorRecord;
use ottla_coordinator::shard::{RecordOrigin, Shard};
use ottla_metadata::restore;
use ottla_partition::Partition;
use ottla_partition::decompressed_limit::DecompressedLimit;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::{PartitionIndex, ProducerId, Timestamp, TopicPartition};
use ottla_protocol::record::builder::BatchBuilder;
use ottla_storage::append::AppendOrigin;
use ottla_storage::backup::{read_only_tier, restored};

use super::StartError;
use super::data_dirs::DataDirs;
use super::metadata_source::MetadataSource;
use super::opening::Opening;

mod groups;
mod transactions;

/// What this start does about a restore.
pub(super) struct Restore<'a> {
    opening: &'a Opening<'a>,
    /// The data directories if they are a backup, otherwise empty.
    dirs: Vec<PathBuf>,
}

impl<'a> Restore<'a> {
    /// Find out whether `dirs` are a backup. The metadata log must not have been written yet.
    pub(super) fn recognize(opening: &'a Opening<'a>, dirs: &DataDirs) -> io::Result<Self> {
        let dirs = dirs.log_dirs();
        let dirs = match restored::recognize(&**opening.fs, dirs)? {
            true => dirs.iter().map(|dir| dir.path().to_owned()).collect(),
            false => Vec::new(),
        };
        Ok(Self { opening, dirs })
    }

    pub(super) fn is_from_backup(&self) -> bool {
        !self.dirs.is_empty()
    }

    /// Move producer ids and leader epochs ahead, after the broker has registered. The controllers of a cluster are not
    /// part of a backup, so theirs were not set back.
    pub(super) async fn continue_metadata(
        &self,
        metadata: &mut MetadataSource,
    ) -> Result<(), StartError> {
        let MetadataSource::Own(controller) = metadata else {
            return Ok(());
        };
        let Opening { config, clock, .. } = *self.opening;
        if !self.dirs.is_empty() {
            let records = restore::records(controller.image(), config.node_id(), clock.now());
            controller.append(&records)?;
        }
        let wait = restore::leader_epoch_wait(controller.image(), clock.now());
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        Ok(())
    }

    /// Make the remote tier read-only, fence producers and remove members, before the coordinators start.
    pub(super) fn complete(
        self,
        metadata: &mut MetadataSource,
        partitions: &PartitionManager,
    ) -> Result<(), StartError> {
        let Opening { fs, config, .. } = *self.opening;
        if partitions.tier().is_some() || partitions.topic(ottla_tiering::record::TOPIC).is_some() {
            (self.dirs.iter()).try_for_each(|dir| read_only_tier::mark(&**fs, dir))?;
        }
        if let MetadataSource::Own(controller) = metadata
            && !self.dirs.is_empty()
        {
            let reserve = |count: i64| {
                let image = controller.image();
                let first = image.producer_ids.next_producer_id();
                let next = ProducerId(first.0.saturating_add(count));
                let record = restore::next_producer_id(image, config.node_id(), next);
                controller.append(&[record]).map_err(io::Error::other)?;
                Ok(first)
            };
            if !self.reset_coordinators(partitions, reserve) {
                return Ok(());
            }
            tracing::info!(
                "restored from a backup: transactional producers are fenced, and members of groups join again"
            );
        }
        for dir in &self.dirs {
            restored::complete(&**fs, dir)?;
        }
        Ok(())
    }

    /// False if a partition of a coordinator could not be changed.
    fn reset_coordinators(
        &self,
        partitions: &PartitionManager,
        mut reserve: impl FnMut(i64) -> io::Result<ProducerId>,
    ) -> bool {
        let config = self.opening.config;
        let fenced = self.for_each(partitions, TRANSACTIONS_TOPIC, |log| {
            transactions::fence(log, config, &mut reserve)
        });
        let emptied = self.for_each(partitions, OFFSETS_TOPIC, groups::remove_members);
        fenced && emptied
    }

    /// Change and flush each partition of a coordinator's topic. False if one has failed.
    fn for_each(
        &self,
        partitions: &PartitionManager,
        name: &str,
        mut change: impl FnMut(&ShardLog<'_>) -> io::Result<()>,
    ) -> bool {
        let Some(topic) = partitions.topic(name) else {
            return true;
        };
        let mut is_complete = true;
        for index in (0..).map(PartitionIndex).take(topic.partition_count()) {
            let id = TopicPartition {
                topic: name.to_owned(),
                partition: index,
            };
            let partition = topic.partition(index).map_err(io::Error::other);
            let changed = partition.and_then(|partition| {
                change(&ShardLog {
                    partition,
                    max_content: DecompressedLimit::new(&self.opening.config.ottla).for_stored(),
                    now: self.opening.clock.now(),
                })?;
                let log = partitions.logs().get(&id).ok_or(io::ErrorKind::NotFound)?;
                log.flush().map_err(io::Error::other)
            });
            if let Err(error) = changed {
                tracing::error!(partition = %id, %error, "the restore is not complete: clients of this coordinator keep their state from before it. Repair the partition; the next start tries again");
                is_complete = false;
            }
        }
        is_complete
    }
}

/// The partition of a shard that is not running.
struct ShardLog<'a> {
    partition: &'a Arc<Partition>,
    max_content: usize,
    now: Timestamp,
}

impl ShardLog<'_> {
    fn load(&self, shard: &mut impl Shard) -> io::Result<()> {
        let loaded = loader::load(shard, self.partition, self.max_content);
        loaded.map(drop).map_err(io::Error::other)
    }

    /// Append `records` as one batch, and replay them.
    fn append<S: Shard>(&self, shard: &mut S, records: Vec<S::Record>) -> io::Result<()> {
        let mut builder = BatchBuilder::new();
        for record in &records {
            let encoded = record.encode().map_err(io::Error::other)?;
            builder.append(self.now, Some(&encoded.key), encoded.value.as_deref());
        }
        let batch = builder.build().map_err(io::Error::other)?;
        let epoch = self.partition.leader_epoch();
        let appended = (self.partition).append(batch, AppendOrigin::Coordinator, epoch, self.now);
        let first = appended.map_err(io::Error::other)?.base_offset;
        for (at, record) in (0..).zip(records) {
            shard.replay(RecordOrigin::at(first.plus(at)), record);
        }
        Ok(())
    }
}
