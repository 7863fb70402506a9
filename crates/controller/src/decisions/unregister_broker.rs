//! UnregisterBroker (`ReplicationControlManager.unregisterBroker`): removes a decommissioned broker from the cluster
//! and from the ISRs of its partitions.
//!
//! Running brokers are rejected. Apache Kafka unregisters them, and they are then unavailable until restarted.

use ottla_metadata::api_error::ApiError;
use ottla_metadata::record::{MetadataRecord, UnregisterBrokerRecord};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::BrokerId;
use ottla_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::partition_change::BrokerEvent;
use super::{Controller, Decision, check_record_count};

impl Controller<'_> {
    /// Handle UnregisterBroker.
    pub fn unregister_broker(
        &self,
        request: &UnregisterBrokerRequest,
    ) -> Decision<UnregisterBrokerResponse> {
        match self.unregistration_records(BrokerId(request.broker_id.0)) {
            Ok(records) => Decision {
                records,
                // As in Apache Kafka, the message is empty and not null if there is no error.
                response: UnregisterBrokerResponse::default().with_error_message(Some("".into())),
            },
            Err(error) => Decision::without_records(
                UnregisterBrokerResponse::default()
                    .with_error_code(error.error.code())
                    .with_error_message(error.text()),
            ),
        }
    }

    fn unregistration_records(&self, id: BrokerId) -> Result<Vec<MetadataRecord>, ApiError> {
        let broker = self.image.cluster.broker(id).ok_or_else(|| {
            let message = format!("Broker ID {id} is not currently registered");
            ApiError::new(ResponseError::BrokerIdNotRegistered, message)
        })?;
        // A node that is only a controller now may still be registered as the broker that it was.
        let is_own_broker = id == self.config.node_id() && self.config.is_broker();
        if !broker.record().fenced || is_own_broker {
            let message = format!("Broker ID {id} is still running and must be shut down first");
            return Err(ApiError::new(ResponseError::InvalidRequest, message));
        }
        let mut records =
            self.changes_where(BrokerEvent::CleanShutdown(id), None, &|partition, _| {
                partition.isr.contains(&id) || partition.eligible_leader_replicas.contains(&id)
            });
        records.push(
            UnregisterBrokerRecord {
                broker_id: id,
                broker_epoch: broker.epoch(),
            }
            .into(),
        );
        check_record_count(records.len())?;
        Ok(records)
    }
}
