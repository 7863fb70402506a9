//! Keeps the state of the mode `grace` over a restart, and notices data directories that Apache Kafka has used last.
//!
//! Each data directory has the entries of all partitions in this mode, so a partition can move between them. A broker without
//! such partitions writes no file. The file concerns only records that have expired, so a failure to read or write it is just
//! logged.

use std::sync::{Arc, Mutex};

use ottla_storage::checkpoint::retention_checkpoint::{RetentionCheckpoint, RetentionEntry};
use ottla_storage::fs::Fs;
use ottla_storage::log_dir::LogDir;

use super::state::WHOLE_LOG;
use crate::config::BrokerConfig;
use crate::lock::lock;
use crate::metadata::image::MetadataImage;
use crate::partition::Partition;
use crate::partition::manager::PartitionManager;
use crate::partition::retention_rules::RetentionMode;

/// The checkpoint files of a broker.
pub(in crate::partition) struct GraceFiles {
    fs: Arc<dyn Fs>,
    /// Their content. It is not locked during a write, so that a new partition does not wait for the disk.
    saved: Mutex<RetentionCheckpoint>,
    writing: Mutex<()>,
}

impl GraceFiles {
    /// This has to come before anything in the directories is changed.
    pub(in crate::partition) fn open(
        fs: Arc<dyn Fs>,
        dirs: &[LogDir],
        image: &MetadataImage,
        config: &BrokerConfig,
    ) -> Self {
        Self {
            saved: Mutex::new(read_or_take_over(&*fs, dirs, image, config)),
            writing: Mutex::default(),
            fs,
        }
    }

    /// Give a partition whose log was just opened its state from before.
    pub(in crate::partition) fn restore(&self, partition: &Partition) {
        let key = (partition.topic_id, partition.id.partition);
        let entry = lock(&self.saved).entries.get(&key).copied();
        if let Some(entry) = entry.filter(|_| partition.has_grace()) {
            partition.restore_retention(&entry);
        }
    }

    /// Write the checkpoint if it has changed.
    pub(in crate::partition) fn save(&self, manager: &PartitionManager, broker_epoch: i64) {
        let _one_writer = lock(&self.writing);
        let mut checkpoint = lock(&self.saved).clone();
        let had_entries = !checkpoint.entries.is_empty();
        checkpoint.broker_epoch = broker_epoch;
        // The entries of logs that are not open stay as they are.
        (checkpoint.entries).retain(|(topic, index), _| match manager.topic_by_id(*topic) {
            Some(topic) => {
                topic.rules().retention.mode == RetentionMode::Grace
                    && topic.slot(*index).is_some_and(|slot| slot.has_replica())
            }
            None => manager.has_in_trash(*topic),
        });
        for topic in manager.topics() {
            let entries = (topic.partitions().filter(|it| it.has_grace()))
                .map(|it| ((topic.id, it.id.partition), it.retention_entry()));
            checkpoint.entries.extend(entries);
        }
        if !had_entries && checkpoint.entries.is_empty() || checkpoint == *lock(&self.saved) {
            return;
        }
        let mut is_written = true;
        for (dir, failure) in manager.logs().dirs().zip(manager.logs().dir_failures()) {
            is_written &= failure.error().is_some() || write(&checkpoint, &*self.fs, dir);
        }
        if is_written {
            *lock(&self.saved) = checkpoint;
        }
    }
}

/// Read the checkpoint. If the directories come from Apache Kafka, write one that says so.
fn read_or_take_over(
    fs: &dyn Fs,
    dirs: &[LogDir],
    image: &MetadataImage,
    config: &BrokerConfig,
) -> RetentionCheckpoint {
    let mut is_damaged = false;
    let found = dirs.iter().filter_map(|dir| {
        RetentionCheckpoint::read(fs, dir.path()).unwrap_or_else(|error| {
            ottla_runtime::warn!(%error, "cannot read the retention checkpoint: expired records may be kept for longer");
            is_damaged = true;
            None
        })
    });
    let found = found.max_by_key(|checkpoint| checkpoint.broker_epoch);
    let is_ours = match &found {
        // We write the file before each clean shutdown, so a later shutdown was that of another program.
        Some(found) => dirs
            .iter()
            .all(|dir| dir.clean_shutdown() <= Some(found.broker_epoch)),
        None => !is_damaged && !dirs.iter().any(LogDir::looks_like_kafkas),
    };
    if is_ours || !dirs.iter().any(|dir| dir.has_logs().unwrap_or(true)) {
        return found.unwrap_or_default();
    }
    let node = config.node_id();
    let mut inherited = RetentionEntry::default();
    inherited.inherited_below = WHOLE_LOG;
    let mut checkpoint = RetentionCheckpoint::default();
    checkpoint.broker_epoch = image.cluster.broker(node).map_or(-1, |own| own.epoch());
    let has_grace = |topic: &str| {
        let layers = image.configs.layers(config, image.configs.topic(topic));
        RetentionMode::of(&layers) == RetentionMode::Grace
    };
    for topic in image.topics.iter().filter(|topic| has_grace(topic.name())) {
        let own = topic
            .partitions()
            .filter(|(_, it)| it.replicas.contains(&node));
        (checkpoint.entries).extend(own.map(|(index, _)| ((topic.id(), index), inherited)));
    }
    for dir in dirs.iter().filter(|_| !checkpoint.entries.is_empty()) {
        write(&checkpoint, fs, dir);
    }
    checkpoint
}

/// True if the file was written.
fn write(checkpoint: &RetentionCheckpoint, fs: &dyn Fs, dir: &LogDir) -> bool {
    let written = checkpoint.write(fs, dir.path());
    if let Err(error) = &written {
        ottla_runtime::warn!(dir = %dir.path().display(), %error, "cannot write the retention checkpoint");
    }
    written.is_ok()
}
