//! The controller's decisions: functions from a request and the latest image to records and a response, without I/O.
//!
//! A decision takes effect once the caller (`publisher.rs`) has appended and replayed its records. Rules and messages
//! are those of Apache Kafka's controller (`ControllerApis`, `ReplicationControlManager`,
//! `ConfigurationControlManager`, `ClusterControlManager`); each file names its source.

mod acls;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition;
mod alter_partition_reassignments;
mod alter_user_scram_credentials;
mod assign_replicas_to_dirs;
mod broker_heartbeat;
mod cordons;
mod create_partitions;
mod create_topics;
mod delegation_tokens;
mod delete_topics;
mod demotions;
mod directories;
mod elect_by_logs;
mod elect_leaders;
mod error_text;
mod fencing;
mod heartbeat_manager;
mod log_comparison;
mod node_limits;
mod partition_change;
mod periodic_elections;
mod placement;
mod presence;
mod producer_ids;
mod quorum;
mod reconcile_partitions;
mod register_controller;
mod registration;
mod replacements;
mod replication_defaults;
pub mod restore;
mod schema_validation;
mod striped_replica_placer;
mod undelete_topic;
mod unregister_broker;
mod unregister_controller;
mod update_features;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, Offset, Timestamp};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::image::MetadataImage;
use super::record::MetadataRecord;
use crate::config::BrokerConfig;
use crate::config::dynamic::{Layers, Overrides};

pub use acls::{failed_creations, failed_deletions};
pub use alter_client_quotas::failed_alterations;
pub use alter_configs::{RequestedConfig, config_fault};
#[doc(hidden)]
pub use alter_configs::{broker_fault, form_fault};
pub use alter_user_scram_credentials::failed_credentials;
pub use error_text::error_text;
pub use heartbeat_manager::BrokerHeartbeatManager;
pub use presence::{CLEAR_ELR_FEATURE, controllers_clear_elr};
#[doc(hidden)]
pub use presence::{
    FLUSH_FEATURE, MAJORITY_FEATURE, PRESENCE_FEATURE, PRESENCE_INTERVAL, REASSIGNMENT_FEATURE,
    controllers_derive_elr, controllers_have_majority_commits, has_majority_commits, keeps_min_isr,
    uncounted_replicas,
};
pub(crate) use presence::{FORMER_VOTER_FEATURE, SILENCE_LIMIT, controllers_have, has_feature};
#[doc(hidden)]
pub use presence::{REPLICA_FIELDS_FEATURE, knows_replica_fields};
pub use registration::{SHARE_VERSION, STREAMS_VERSION, supported_features};
#[doc(hidden)]
pub use schema_validation::SCHEMAS_FEATURE;
pub use undelete_topic::Undeleted;
pub(crate) use update_features::ELR_MIN_METADATA_VERSION;
pub use update_features::KRAFT_VERSION_FEATURE;

/// Maximum number of records per request (`QuorumController.MAX_RECORDS_PER_USER_OP`).
const MAX_RECORDS_PER_REQUEST: usize = 10_000;

/// Maximum length of a name or value in a record, in bytes.
const MAX_TEXT_LEN: usize = super::record::MAX_STRING_LEN;

/// The result of a request: records to append, and the response to send once they are committed.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// The records; empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The response.
    pub response: R,
}

impl<R> Decision<R> {
    /// A decision without records.
    pub fn without_records(response: R) -> Self {
        Self {
            records: Vec::new(),
            response,
        }
    }

    /// Convert the response.
    pub(super) fn map<T>(self, convert: impl FnOnce(R) -> T) -> Decision<T> {
        Decision {
            records: self.records,
            response: convert(self.response),
        }
    }
}

/// An error of one topic or resource of a request (`ApiError`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The error.
    pub error: ResponseError,
    /// Details beyond the error code, if any.
    pub message: Option<String>,
}

impl ApiError {
    #[doc(hidden)]
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self {
            error,
            message: Some(message.into()),
        }
    }

    /// Use the default message of the error code.
    pub fn with_default_message(error: ResponseError) -> Self {
        Self {
            error,
            message: Some(error_text(error)),
        }
    }

    /// Without a message, as in Kafka where an exception has none.
    fn without_message(error: ResponseError) -> Self {
        Self {
            error,
            message: None,
        }
    }

    /// The message as responses have it.
    pub fn text(&self) -> Option<StrBytes> {
        self.message.clone().map(StrBytes::from_string)
    }
}

/// What the controller bases its decisions on.
#[derive(Clone, Copy)]
pub struct Controller<'a> {
    /// The latest image, including records that are decided but not yet published.
    pub image: &'a MetadataImage,
    /// Configuration of this broker.
    pub config: &'a BrokerConfig,
    /// The time of the decision.
    pub now: Timestamp,
    /// Offset of the next record, which becomes the epoch of a broker that registers now.
    pub next_offset: Offset,
    /// Level of `kraft.version`, which is not in the metadata records.
    pub kraft_version: i16,
    /// Generates new random ids.
    pub new_id: &'a dyn Fn() -> Uuid,
    /// Whether the client's quota allows this number of partition creations or deletions; called once per change.
    pub partition_change_allowed: &'a dyn Fn(usize) -> bool,
}

impl Controller<'_> {
    /// The configuration layers for a topic with the given topic configs.
    fn layers<'b>(&'b self, topic: &'b dyn Overrides) -> Layers<'b> {
        self.image.configs.layers(self.config, topic)
    }

    /// Refuse a record that would keep the cluster from rolling back to the release of Kafka of its `metadata.version`.
    fn check_metadata_version(&self, record: &MetadataRecord) -> Result<(), ApiError> {
        match record.unknown_at(self.image.features.metadata_version()) {
            Some((what, since)) => Err(ApiError::new(
                ResponseError::UnsupportedVersion,
                format!("{what} require metadata version {since} or higher."),
            )),
            None => Ok(()),
        }
    }

    /// The image with `records` applied, for a decision in steps.
    fn image_after(&self, records: &[MetadataRecord]) -> MetadataImage {
        let mut image = self.image.clone();
        for record in records {
            // The caller of the decision replays them as well, and stops at an invalid one.
            let _ = image.replay(record);
        }
        image
    }

    /// The offset that the last of `records` gets.
    fn last_offset_of(&self, records: &[MetadataRecord]) -> Offset {
        self.next_offset.plus(records.len() as i64 - 1)
    }

    fn check_quota(&self, partitions: usize) -> Result<(), ApiError> {
        match (self.partition_change_allowed)(partitions) {
            true => Ok(()),
            false => Err(ApiError::with_default_message(
                ResponseError::ThrottlingQuotaExceeded,
            )),
        }
    }

    fn active_replicas(&self, replicas: &[BrokerId]) -> Vec<BrokerId> {
        replicas
            .iter()
            .copied()
            .filter(|broker| self.image.cluster.is_active(*broker))
            .collect()
    }
}

/// Reject a request that needs too many records.
fn check_record_count(count: usize) -> Result<(), ApiError> {
    if count <= MAX_RECORDS_PER_REQUEST {
        return Ok(());
    }
    Err(ApiError::new(
        ResponseError::PolicyViolation,
        "Unable to perform excessively large batch operation.",
    ))
}

fn ids(brokers: &[ottla_protocol::messages::BrokerId]) -> Vec<BrokerId> {
    brokers.iter().map(|broker| BrokerId(broker.0)).collect()
}

#[cfg(test)]
mod tests;
