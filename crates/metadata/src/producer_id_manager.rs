//! Allocates producer ids from blocks assigned by the controller (`RPCProducerIdManager`).
//!
//! Unused ids of a block are lost when the broker stops, so no id is ever used twice.

use std::ops::Range;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, ProducerId};
use ottla_protocol::kafka_protocol::error::ParseResponseErrorCode;
use ottla_protocol::messages;
use ottla_protocol::messages::AllocateProducerIdsRequest;
use tokio::sync::Mutex;

use super::broker_epoch::BrokerEpoch;
use super::controller_client::ControllerClient;

/// Allocates the producer ids of this broker.
#[derive(Debug)]
pub struct ProducerIdManager {
    broker: BrokerId,
    broker_epoch: BrokerEpoch,
    controller: ControllerClient,
    /// The unused ids of the current block. The lock is held while the next block is requested, because all callers
    /// need it.
    block: Mutex<Range<i64>>,
}

impl ProducerIdManager {
    /// Create a manager without a block; the first id requests one.
    pub fn new(broker: BrokerId, broker_epoch: BrokerEpoch, controller: ControllerClient) -> Self {
        Self {
            broker,
            broker_epoch,
            controller,
            block: Mutex::new(0..0),
        }
    }

    /// A producer id that was never used before.
    ///
    /// # Errors
    /// The controller does not assign a block; producers retry.
    pub async fn next_id(&self) -> Result<ProducerId, ResponseError> {
        let mut block = self.block.lock().await;
        if let Some(id) = block.next() {
            return Ok(ProducerId(id));
        }
        *block = self.allocate().await?;
        block
            .next()
            .map(ProducerId)
            .ok_or(ResponseError::UnknownServerError)
    }

    /// The ids of the current block that no producer has yet; none while an id is being given out.
    pub fn unused(&self) -> Range<i64> {
        self.block.try_lock().map_or(0..0, |block| block.clone())
    }

    async fn allocate(&self) -> Result<Range<i64>, ResponseError> {
        let request = AllocateProducerIdsRequest::default()
            .with_broker_id(messages::BrokerId(self.broker.0))
            .with_broker_epoch(self.broker_epoch.get());
        let response = self.controller.allocate_producer_ids(request).await;
        // Every failure is reported as a loading coordinator, which clients retry.
        let block = response.map_err(|_| ResponseError::CoordinatorLoadInProgress)?;
        match block.error_code.err() {
            None => Ok(block.producer_id_start.0
                ..block.producer_id_start.0 + i64::from(block.producer_id_len)),
            Some(ResponseError::UnknownServerError) => Err(ResponseError::UnknownServerError),
            Some(_) => Err(ResponseError::CoordinatorLoadInProgress),
        }
    }
}
