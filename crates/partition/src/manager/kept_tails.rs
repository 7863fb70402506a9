//! Truncates the logs of followers, and knows which of them have kept records in files (`kept_tail.rs`).

use ottla_metadata::features::controllers_derive_elr;
use ottla_protocol::ids::{LeaderEpoch, Offset, TopicPartition};
use ottla_storage::TailKind;
use ottla_storage::error::AppendError;

use super::PartitionManager;
use crate::Partition;
use crate::kept_tail::Divergence;

impl PartitionManager {
    /// Remove the records of a follower from offset `from` on, for the leader of `leader_epoch`.
    pub(crate) fn truncate_tail(
        &self,
        partition: &Partition,
        leader_epoch: LeaderEpoch,
        from: Offset,
    ) -> Result<(), AppendError> {
        let (log, reader) = (partition.log(), partition.reader());
        let end = reader.log_end_offset();
        let divergence = Divergence {
            // Records below the start of the log were deleted on purpose.
            from: from.max(reader.log_start_offset()),
            end,
            high_watermark: partition.offsets().high_watermark,
            last_epoch: reader.epoch_at(end.plus(-1)),
            leader_epoch,
            allows_unclean: partition.rules().allows_unclean_election,
            // A leader from the ELR is alone in the ISR, and only a higher minimum lets a stale entry outlast an ISR.
            may_be_stale: partition.min_isr() > 1
                && (self.registration(&partition.id)).is_some_and(|it| it.isr.len() == 1)
                && !self.config.is_single_node()
                && !controllers_derive_elr(&self.replicas.cluster()),
        };
        let Some(kind) = divergence.tail_kind() else {
            return self.logs.truncate_to(log, from, self.now());
        };
        let files = self.logs.truncate_and_keep(log, from, kind, self.now())?;
        let partition = &partition.id;
        match kind {
            TailKind::Committed => {
                ottla_runtime::warn!(%partition, %from, %end, ?files, "removed committed records, because the leader does not have them after an unclean election or a lost disk; they are kept in files");
            }
            TailKind::Doubtful => {
                ottla_runtime::warn!(%partition, %from, %end, ?files, "removed records that the leader does not have; they are kept in files, because they may have been committed");
            }
        }
        self.kept_tails.look_at(&self.logs, partition);
        Ok(())
    }

    /// The replicas that have kept truncated records in files, by name.
    pub fn kept_tails(&self) -> Vec<(TopicPartition, TailKind)> {
        self.kept_tails.list()
    }

    /// The replicas that have removed committed records, in one line; `None` if there are none.
    pub fn truncation_summary(&self) -> Option<String> {
        let mut kept = self.kept_tails();
        kept.retain(|(_, kind)| *kind == TailKind::Committed);
        let (first, suffix) = (&kept.first()?.0, TailKind::Committed.suffix());
        Some(format!(
            "{} replicas have removed committed records that their leaders lack, such as {first}; the records are in the files *{suffix}",
            kept.len()
        ))
    }
}
