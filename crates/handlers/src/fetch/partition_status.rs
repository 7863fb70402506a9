//! What a fetch finds out about a partition, apart from its records.
//!
//! The response's `PartitionData` is much larger and has maps to drop, so one is only made for a partition
//! that gets into the response.

use ottla_partition::PartitionOffsets;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerId};
use ottla_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};

/// The fields of a partition in the response.
pub(super) struct PartitionStatus {
    index: i32,
    pub(super) error_code: i16,
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    pub(super) log_start_offset: i64,
    pub(super) preferred_read_replica: Option<BrokerId>,
    /// The last epoch that both logs have, and its end.
    pub(super) diverging_epoch: Option<(LeaderEpoch, Offset)>,
    /// Producer and first offset of each aborted transaction.
    pub(super) aborted: Option<Vec<(ProducerId, Offset)>>,
}

impl PartitionStatus {
    pub(super) fn new(index: i32, offsets: PartitionOffsets) -> Self {
        Self {
            high_watermark: offsets.high_watermark.0,
            last_stable_offset: offsets.last_stable.0,
            log_start_offset: offsets.log_start.0,
            ..Self::without_offsets(index, 0)
        }
    }

    pub(super) fn failed(index: i32, error: ResponseError) -> Self {
        Self::without_offsets(index, error.code())
    }

    fn without_offsets(index: i32, error_code: i16) -> Self {
        Self {
            index,
            error_code,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            preferred_read_replica: None,
            diverging_epoch: None,
            aborted: None,
        }
    }

    /// Whether the client must be told at once.
    pub(super) fn is_urgent(&self) -> bool {
        self.error_code != 0
            || self.diverging_epoch.is_some_and(|(epoch, _)| epoch.0 >= 0)
            || self.preferred_read_replica.is_some()
    }

    /// Fill in a `PartitionData` that has its defaults. Its setters would copy it each time.
    pub(super) fn write_to(&self, data: &mut PartitionData) {
        data.partition_index = self.index;
        data.error_code = self.error_code;
        data.high_watermark = self.high_watermark;
        data.last_stable_offset = self.last_stable_offset;
        data.log_start_offset = self.log_start_offset;
        if let Some(replica) = self.preferred_read_replica {
            data.preferred_read_replica = replica.0.into();
        }
        if let Some((epoch, end)) = self.diverging_epoch {
            data.diverging_epoch.epoch = epoch.0;
            data.diverging_epoch.end_offset = end.0;
        }
        data.aborted_transactions = self.aborted.as_deref().map(aborted_transactions);
    }
}

fn aborted_transactions(aborted: &[(ProducerId, Offset)]) -> Vec<AbortedTransaction> {
    let aborted = aborted.iter().map(|(producer_id, first_offset)| {
        AbortedTransaction::default()
            .with_producer_id(producer_id.0.into())
            .with_first_offset(first_offset.0)
    });
    aborted.collect()
}
