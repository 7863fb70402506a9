//! Registrations of brokers and controllers.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::ids::BrokerId;
use uuid::Uuid;

use super::ReplayError;
use crate::features::FORMER_VOTER_FEATURE;
use crate::record::{
    BrokerEndpoint, BrokerRegistrationChangeRecord, DIRECTORY_LOST, DIRECTORY_MIGRATING,
    DIRECTORY_UNASSIGNED, FenceBrokerRecord, MetadataRecord, RegisterBrokerRecord,
    RegisterControllerRecord, UnfenceBrokerRecord, UnregisterBrokerRecord,
    UnregisterControllerRecord,
};

/// The registration of a broker with all later changes applied.
///
/// Stored as a record, because a snapshot needs all of its fields.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerRegistration(RegisterBrokerRecord);

impl BrokerRegistration {
    /// Id of the broker.
    pub fn id(&self) -> BrokerId {
        self.0.broker_id
    }

    /// Epoch of the registration.
    pub fn epoch(&self) -> i64 {
        self.0.broker_epoch
    }

    /// Whether the broker is neither fenced nor in controlled shutdown, so that it can be a leader and is returned to
    /// clients.
    pub fn is_active(&self) -> bool {
        !self.0.fenced && !self.0.in_controlled_shutdown
    }

    /// Whether a replica of this broker in `directory` can be used, as far as the metadata know
    /// (`DirectoryId.isOnline`).
    pub fn has_online_dir(&self, directory: Uuid) -> bool {
        let online = &self.0.log_dirs;
        let is_unknown =
            online.is_empty() || [DIRECTORY_UNASSIGNED, DIRECTORY_MIGRATING].contains(&directory);
        directory != DIRECTORY_LOST && (is_unknown || online.contains(&directory))
    }

    /// Whether the broker has a directory for new replicas.
    pub fn has_uncordoned_dirs(&self) -> bool {
        let (online, cordoned) = (&self.0.log_dirs, self.0.cordoned_log_dirs.as_deref());
        let cordoned = cordoned.unwrap_or_default();
        online.is_empty() || online.iter().any(|id| !cordoned.contains(id))
    }

    /// The advertised endpoint of the listener `name`.
    pub fn listener(&self, name: &str) -> Option<&BrokerEndpoint> {
        self.0
            .end_points
            .iter()
            .find(|endpoint| endpoint.name == name)
    }

    /// The registration as a record.
    pub fn record(&self) -> &RegisterBrokerRecord {
        &self.0
    }
}

/// Registrations of brokers and controllers. There are few of them, so a change copies the whole map.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterImage {
    brokers: Arc<BTreeMap<BrokerId, Arc<BrokerRegistration>>>,
    controllers: Arc<BTreeMap<i32, Arc<RegisterControllerRecord>>>,
}

impl ClusterImage {
    /// The registration of a broker.
    pub fn broker(&self, id: BrokerId) -> Option<&BrokerRegistration> {
        self.brokers.get(&id).map(Arc::as_ref)
    }

    /// Whether the broker is registered, not fenced and not in controlled shutdown.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(BrokerRegistration::is_active)
    }

    /// All registered brokers, ordered by id.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &BrokerRegistration> {
        self.brokers.values().map(Arc::as_ref)
    }

    pub fn register_broker(&mut self, record: &RegisterBrokerRecord) {
        let registration = Arc::new(BrokerRegistration(record.clone()));
        Arc::make_mut(&mut self.brokers).insert(record.broker_id, registration);
    }

    pub fn unregister_broker(
        &mut self,
        record: &UnregisterBrokerRecord,
    ) -> Result<(), ReplayError> {
        self.registered(record.broker_id, record.broker_epoch)?;
        Arc::make_mut(&mut self.brokers).remove(&record.broker_id);
        Ok(())
    }

    pub fn fence_broker(&mut self, record: &FenceBrokerRecord) -> Result<(), ReplayError> {
        self.registered(record.id, record.epoch)?.fenced = true;
        Ok(())
    }

    pub fn unfence_broker(&mut self, record: &UnfenceBrokerRecord) -> Result<(), ReplayError> {
        self.registered(record.id, record.epoch)?.fenced = false;
        Ok(())
    }

    pub(super) fn change_registration(
        &mut self,
        record: &BrokerRegistrationChangeRecord,
    ) -> Result<(), ReplayError> {
        let fenced = match record.fenced {
            -1 => Some(false),
            0 => None,
            1 => Some(true),
            other => {
                return Err(ReplayError::InvalidValue {
                    field: "fenced",
                    value: i64::from(other),
                });
            }
        };
        let in_controlled_shutdown = match record.in_controlled_shutdown {
            0 => None,
            1 => Some(true),
            other => {
                return Err(ReplayError::InvalidValue {
                    field: "inControlledShutdown",
                    value: i64::from(other),
                });
            }
        };
        let broker = self.registered(record.broker_id, record.broker_epoch)?;
        broker.fenced = fenced.unwrap_or(broker.fenced);
        broker.in_controlled_shutdown =
            in_controlled_shutdown.unwrap_or(broker.in_controlled_shutdown);
        if !record.log_dirs.is_empty() {
            broker.log_dirs.clone_from(&record.log_dirs);
        }
        if record.cordoned_log_dirs.is_some() {
            broker
                .cordoned_log_dirs
                .clone_from(&record.cordoned_log_dirs);
        }
        Ok(())
    }

    pub fn register_controller(&mut self, record: &RegisterControllerRecord) {
        Arc::make_mut(&mut self.controllers).insert(record.controller_id, Arc::new(record.clone()));
    }

    pub fn unregister_controller(&mut self, record: &UnregisterControllerRecord) {
        Arc::make_mut(&mut self.controllers).remove(&record.controller_id);
    }

    /// All registered controllers, ordered by id.
    pub fn controllers(&self) -> impl ExactSizeIterator<Item = &RegisterControllerRecord> {
        self.controllers.values().map(Arc::as_ref)
    }

    /// The registered controllers without the former voters. Only their features count.
    pub fn current_controllers(&self) -> impl Iterator<Item = &RegisterControllerRecord> {
        let controllers = self.controllers();
        controllers.filter(|it| it.features.iter().all(|it| it.name != FORMER_VOTER_FEATURE))
    }

    /// Whether a controller is registered.
    pub fn has_controller(&self, id: i32) -> bool {
        self.controllers.contains_key(&id)
    }

    pub fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.brokers().map(|broker| broker.0.clone().into()));
        records.extend(
            self.controllers
                .values()
                .map(|controller| RegisterControllerRecord::clone(controller).into()),
        );
    }

    /// The registration of a broker, for a record with the given broker epoch.
    fn registered(
        &mut self,
        broker: BrokerId,
        epoch: i64,
    ) -> Result<&mut RegisterBrokerRecord, ReplayError> {
        let registered = self
            .broker(broker)
            .ok_or(ReplayError::UnknownBroker(broker))?
            .epoch();
        if registered != epoch {
            return Err(ReplayError::StaleBrokerEpoch {
                broker,
                registered,
                found: epoch,
            });
        }
        let brokers = Arc::make_mut(&mut self.brokers);
        let registration = brokers
            .get_mut(&broker)
            .ok_or(ReplayError::UnknownBroker(broker))?;
        Ok(&mut Arc::make_mut(registration).0)
    }
}
