//! BrokerHeartbeat (`ReplicationControlManager.processBrokerHeartbeat`).
//!
//! ```text
//! Fenced      -> Unfenced            it asks for that, and has applied its own registration
//! Unfenced    -> Fenced              it asks for that, or it has failed (`fencing.rs`)
//! Unfenced    -> ControlledShutdown  it wants to shut down, and leads partitions
//! Unfenced    -> ShutdownNow         it wants to shut down, and leads none; so does a fenced one
//! ControlledShutdown -> ShutdownNow  all running brokers have applied the records that moved its leaderships
//! ```

use std::time::Duration;

use ottla_metadata::image::BrokerRegistration;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_protocol::ids::{BrokerId, Offset};

use super::heartbeat_manager::{BrokerHeartbeatManager, Session};
use super::{Controller, Decision};

/// The state of a broker as the controller sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerControlState {
    Fenced,
    Unfenced,
    /// Its leaderships are moved, but some brokers do not know that yet.
    ControlledShutdown,
    /// It is fenced, and may end.
    ShutdownNow,
}

impl BrokerControlState {
    fn from_registration(broker: &BrokerRegistration, session: &Session) -> Self {
        let record = broker.record();
        if record.fenced {
            Self::Fenced
        } else if record.in_controlled_shutdown && session.shutdown_offset.is_some() {
            Self::ControlledShutdown
        } else {
            Self::Unfenced
        }
    }
}

impl Controller<'_> {
    /// Handle a BrokerHeartbeat that reached this node at the time `arrived`.
    pub fn broker_heartbeat(
        &self,
        request: &BrokerHeartbeatRequest,
        heartbeats: &BrokerHeartbeatManager,
        arrived: Duration,
    ) -> Decision<BrokerHeartbeatResponse> {
        use BrokerControlState::{ControlledShutdown, Fenced, ShutdownNow, Unfenced};
        let id = BrokerId(request.broker_id);
        let broker = self.image.cluster.broker(id);
        let Some(broker) = broker.filter(|broker| broker.epoch() == request.broker_epoch) else {
            return Decision::without_records(BrokerHeartbeatResponse {
                error_code: ResponseError::StaleBrokerEpoch.code(),
                ..Default::default()
            });
        };
        let session = heartbeats.session(broker);
        let is_caught_up = request.current_metadata_offset >= session.registered_at.0;
        let current = BrokerControlState::from_registration(broker, &session);
        let next = match (current, request.want_fence, request.want_shut_down) {
            (Fenced, _, true) | (Unfenced, true, true) | (ShutdownNow, ..) => ShutdownNow,
            (Fenced, false, false) if is_caught_up => Unfenced,
            (Fenced, _, false) | (Unfenced, true, false) => Fenced,
            (Unfenced, false, true) if self.has_leaderships(id) => ControlledShutdown,
            (Unfenced, false, true) => ShutdownNow,
            (Unfenced, false, false) => Unfenced,
            (ControlledShutdown, ..) => {
                let is_known =
                    session.shutdown_offset <= Some(self.lowest_active_offset(heartbeats));
                match is_known && !self.has_leaderships(id) {
                    true => ShutdownNow,
                    false => ControlledShutdown,
                }
            }
        };

        // The directories come first, so that a broker is not elected in one that has failed.
        let mut records = self.fail_directories(broker, &request.offline_log_dirs);
        if next != current {
            let image = self.image_after(&records);
            let controller = Controller {
                image: &image,
                ..*self
            };
            records.extend(match next {
                Fenced | ShutdownNow => controller.fence_broker(id).records,
                Unfenced => controller.unfence_broker(id).records,
                ControlledShutdown => controller.begin_controlled_shutdown(broker),
            });
        }
        records.extend(self.cordon_directories(broker, request.cordoned_log_dirs.as_deref()));

        let last_offset = self.last_offset_of(&records);
        heartbeats.update(id, broker.epoch(), &|session| {
            session.metadata_offset = Offset(request.current_metadata_offset);
            session.last_heartbeat = session.last_heartbeat.max(Some(arrived));
            session.last_contact = match next {
                // Its next process can register at once. Apache Kafka lets it wait for the session timeout.
                ShutdownNow => None,
                _ => session.last_contact.max(Some(arrived)),
            };
            if next == ControlledShutdown && current != ControlledShutdown {
                session.shutdown_offset = Some(last_offset);
            }
        });
        let response = BrokerHeartbeatResponse {
            is_caught_up,
            is_fenced: matches!(next, Fenced | ShutdownNow),
            should_shut_down: next == ShutdownNow,
            ..Default::default()
        };
        Decision { records, response }
    }

    fn has_leaderships(&self, broker: BrokerId) -> bool {
        let topics = self.image.topics.iter();
        let mut partitions = topics.flat_map(|topic| topic.partitions());
        partitions.any(|(_, partition)| partition.leader == broker)
    }

    /// The last offset that all brokers have applied which run and go on running.
    fn lowest_active_offset(&self, heartbeats: &BrokerHeartbeatManager) -> Offset {
        let brokers = self.image.cluster.brokers();
        let active = brokers.filter(|broker| broker.is_active());
        let offsets = active.map(|broker| heartbeats.session(broker).metadata_offset);
        offsets.min().unwrap_or(Offset(i64::MAX))
    }
}
