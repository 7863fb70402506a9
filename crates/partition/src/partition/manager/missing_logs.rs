//! Reports lost records if the log of a partition's only replica is missing at the start. The partition then begins again
//! with an empty log, as in Apache Kafka. Replicas of other partitions are copied from their leaders (`returned_replicas.rs`).

use ottla_protocol::ids::Offset;

use super::PartitionManager;
use crate::metadata::image::{MetadataImage, PartitionRegistration};
use crate::metadata::record::is_directory_id;
use crate::partition::Partition;

impl PartitionManager {
    /// Report the logs that only the checkpoints still know. This has to come before any log is created.
    pub(super) fn note_missing_logs(&self, image: &MetadataImage) {
        // The logs may be in a data directory that has failed.
        if self.dirs.any_lost() {
            return;
        }
        let missing = self.logs.missing_logs().inspect_err(|error| {
            ottla_runtime::warn!(%error, "cannot check whether logs are missing");
        });
        for log in missing.unwrap_or_default() {
            let (partition, durable) = (log.partition, log.durable);
            let topic = image.topics.by_name(&partition.topic);
            let registration = topic.and_then(|topic| topic.partition(partition.partition));
            if registration.is_some_and(|it| self.is_only_replica(it)) {
                ottla_runtime::error!(%partition, %durable, "the directory of the log is missing, although it had records on disk: acknowledged records are lost");
                let reason =
                    format!("{partition} was on disk up to offset {durable}, but has no directory");
                self.report_loss(log.dir, &reason);
            }
        }
    }

    /// Report a log that was just created, if the metadata have it in a data directory that this broker no longer has.
    pub(super) fn note_missing_dir(&self, new: &Partition, registration: &PartitionRegistration) {
        let is_gone = |id| is_directory_id(id) && self.directory_ids().all(|own| own != Some(id));
        let directory = registration.directory(self.config.node_id());
        // A log that was taken back from the trash has its records.
        let is_empty = new.reader().log_end_offset() == Offset(0);
        if is_empty && self.is_only_replica(registration) && directory.is_some_and(is_gone) {
            let partition = &new.id;
            ottla_runtime::error!(%partition, "the data directory of the log was removed or replaced: acknowledged records may be lost");
            let reason =
                format!("{partition} was in a data directory that was removed or replaced");
            self.report_loss(new.log().dir_index(), &reason);
        }
    }

    fn is_only_replica(&self, registration: &PartitionRegistration) -> bool {
        registration.replicas == [self.config.node_id()]
    }

    fn report_loss(&self, dir: usize, reason: &str) {
        // In a cluster, a note would make all other replicas of this broker count as incomplete.
        if !self.config.is_single_node() {
            return self.logs.show_loss_in(dir);
        }
        if let Err(error) = self.logs.note_lost_records(dir, reason) {
            ottla_runtime::warn!(%error, "cannot save that records are lost");
        }
    }
}
