//! Allocation of producer id blocks (`ProducerIdControlManager`).

use ottla_metadata::record::ProducerIdsRecord;
use ottla_protocol::ids::{BrokerId, ProducerId};
use ottla_protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};
use ottla_protocol::{ResponseError, messages};

use super::{Controller, Decision};

/// Number of ids in a block (`ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`).
const PRODUCER_ID_BLOCK_LEN: i32 = 1000;

impl Controller<'_> {
    /// Allocate the next block. Its end is stored before the response is sent, so no id is ever allocated twice, even
    /// if the broker crashes.
    pub fn allocate_producer_ids(
        &self,
        request: &AllocateProducerIdsRequest,
    ) -> Decision<AllocateProducerIdsResponse> {
        let reject = |error: ResponseError| {
            Decision::without_records(
                AllocateProducerIdsResponse::default().with_error_code(error.code()),
            )
        };
        let broker_id = BrokerId(request.broker_id.0);
        match self.image.cluster.broker(broker_id) {
            Some(broker) if broker.epoch() == request.broker_epoch => {}
            _ => return reject(ResponseError::StaleBrokerEpoch),
        }
        let first = self.image.producer_ids.next_producer_id();
        let Some(next) = first.0.checked_add(i64::from(PRODUCER_ID_BLOCK_LEN)) else {
            // In Kafka: "Exhausted all producerIds as the next block's end producerId has exceeded the int64 type
            // limit".
            return reject(ResponseError::UnknownServerError);
        };
        let record = ProducerIdsRecord {
            broker_id,
            broker_epoch: request.broker_epoch,
            next_producer_id: ProducerId(next),
        };
        let response = AllocateProducerIdsResponse::default()
            .with_producer_id_start(messages::ProducerId(first.0))
            .with_producer_id_len(PRODUCER_ID_BLOCK_LEN);
        Decision {
            records: vec![record.into()],
            response,
        }
    }
}
