//! `min.insync.replicas`: records with acks=all are refused while the ISR is smaller.
//!
//! Before the append the error is NOT_ENOUGH_REPLICAS, and nothing is written. If the ISR shrinks while the producer
//! waits, it is NOT_ENOUGH_REPLICAS_AFTER_APPEND. Records with acks=0 and acks=1 are appended in any case.

use ottla_metadata::features::uncounted_replicas;
use ottla_metadata::image::{ClusterImage, PartitionRegistration};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::Offset;

use super::LeaderState;
use crate::NotAppended;

impl LeaderState {
    /// Take over which replicas a reassignment adds.
    pub(crate) fn note_adding_replicas(
        &mut self,
        registration: &PartitionRegistration,
        cluster: &ClusterImage,
    ) {
        self.uncounted = uncounted_replicas(registration, cluster).to_vec();
    }

    /// `min.insync.replicas`, but not more than there are replicas (`Partition.effectiveMinIsr`). Apache Kafka also counts
    /// those that are being added, so moving a sole replica stops its writes there.
    fn effective_min_isr(&self, min_isr: usize) -> usize {
        min_isr.min(self.followers.len().saturating_sub(self.uncounted.len()) + 1)
    }

    /// Whether the committed ISR has `min.insync.replicas` members, so that records with acks=all can be appended.
    pub(crate) fn has_min_isr(&self, min_isr: usize) -> bool {
        self.isr.committed().len() >= self.effective_min_isr(min_isr)
    }

    /// Check that records with acks=all can be appended.
    pub(crate) fn check_min_isr(&self, min_isr: usize) -> Result<(), NotAppended> {
        match self.has_min_isr(min_isr) {
            true => Ok(()),
            false => Err(NotAppended::NotEnoughReplicas),
        }
    }

    /// Check that everything below `upto` is committed and can be acknowledged.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT if a replica is missing records, NOT_ENOUGH_REPLICAS_AFTER_APPEND if the ISR is too small.
    pub(crate) fn check_committed(
        &self,
        upto: Offset,
        min_isr: usize,
    ) -> Result<(), ResponseError> {
        if self.high_watermark < upto {
            return Err(ResponseError::RequestTimedOut);
        }
        match self.isr.maximal() >= self.effective_min_isr(min_isr) {
            true => Ok(()),
            false => Err(ResponseError::NotEnoughReplicasAfterAppend),
        }
    }
}
