//! Adds partitions to a transaction, or verifies that they are part of it
//! (`TransactionCoordinator.handleAddPartitionsToTransaction`).

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_protocol::ResponseError;

use super::TransactionShard;
use super::message::{AfterAppend, Producer, TransactionResponse};
use super::state::{Partitions, TransactionState};
use crate::shard::ReplyTo;

impl TransactionShard {
    pub(super) fn add_partitions(
        &mut self,
        producer: &Producer,
        partitions: &Partitions,
        client_version: i16,
        reply_to: ReplyTo,
    ) {
        let now = self.now.wall;
        let id = &producer.transactional_id;
        let updated = self.check_producer(producer).and_then(|metadata| {
            let is_included =
                metadata.state == TransactionState::Ongoing && metadata.contains(partitions);
            if is_included {
                return Ok(None);
            }
            let updated = metadata.add_partitions(partitions, client_version, now);
            (self.memory).admit_partitions(id, &metadata.partitions, &updated.partitions)?;
            Ok(Some(updated))
        });
        match updated {
            Ok(Some(updated)) => {
                self.append(id, &updated, |id| AfterAppend::Added(id, reply_to));
            }
            Ok(None) => self.reply(reply_to, TransactionResponse::Done(Ok(()))),
            Err(error) => self.reply(reply_to, TransactionResponse::Done(Err(error))),
        }
    }

    /// The partitions that are not part of the producer's transaction.
    pub(super) fn verify_partitions(
        &self,
        producer: &Producer,
        partitions: &Partitions,
    ) -> Result<BTreeSet<(Arc<str>, i32)>, ResponseError> {
        let metadata = self.check_producer(producer)?;
        let missing = partitions.iter().flat_map(|(topic, indexes)| {
            let of_topic = metadata.partitions.get(topic);
            let is_missing = move |index: &&i32| of_topic.is_none_or(|of| !of.contains(*index));
            let missing = indexes.iter().filter(is_missing);
            missing.map(|index| (Arc::clone(topic), *index))
        });
        Ok(missing.collect::<BTreeSet<_>>())
    }
}
