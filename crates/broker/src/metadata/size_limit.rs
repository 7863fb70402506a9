//! The limit on what clients add to the metadata of the embedded controller: topics, partitions, configs, quotas, ACLs,
//! users and delegation tokens. The controllers of Apache Kafka have no such limit.
//!
//! A request that would exceed it fails as a whole with POLICY_VIOLATION. Topics and partitions may take three quarters,
//! so that users and ACLs can still be managed when there is no room for them. The coordinators' topics are always created.

use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::CreateDelegationTokenResponse;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;

use super::controller::{ApiError, Decision};
use super::controller_client::ControllerResponse;
use super::image::{ClientQuotaEntity, ConfigResource, ConfigResourceType, MetadataImage};
use super::record::{ConfigRecord, MetadataRecord};
use super::topic_name::is_internal;
use crate::config::QuorumSettings;
use crate::memory_limit::{Claimant, LimitReached, MemoryLimit, Reservation};

/// A partition with its log, without the indexes of its segments and its producers, bytes.
const PARTITION: usize = 8 * 1024;
/// A topic with its metrics, bytes.
const TOPIC: usize = 4 * 1024;
/// Any other entry without its texts, bytes.
const ENTRY: usize = 1536;
/// The value of a config counts at least this much, so that usual ones can change when memory is short, bytes.
const USUAL_VALUE: usize = 32;

/// The memory that the metadata takes.
#[derive(Debug)]
pub(super) struct SizeLimit {
    memory: Reservation,
    /// Whether the image was measured at all. A start does not wait for that.
    is_measured: bool,
    /// Whether the image may have shrunk since.
    has_changed: bool,
}

impl SizeLimit {
    pub(super) fn new(settings: &QuorumSettings) -> Self {
        let (what, key) = (
            "topics, ACLs and other metadata",
            "ottla.metadata.memory.bytes",
        );
        Self {
            memory: MemoryLimit::new(what, key, settings.ottla_metadata_memory_bytes).reservation(),
            is_measured: false,
            has_changed: false,
        }
    }

    /// The decision if `image` has room for its records, and otherwise its refusal.
    pub(super) fn admit(
        &mut self,
        image: &MetadataImage,
        mut decision: Decision<ControllerResponse>,
    ) -> Decision<ControllerResponse> {
        let records = &decision.records;
        let more = |record| bytes(record).saturating_sub(replaced_bytes(image, record));
        let more: usize = records.iter().map(more).sum();
        let is_topic = |record: &MetadataRecord| matches!(record, MetadataRecord::Partition(_));
        let claimant = match records.iter().any(is_topic) {
            true => Claimant::New,
            false => Claimant::Existing,
        };
        let is_short = !self.memory.limit().has_room(more, claimant);
        if more > 0 && (!self.is_measured || is_short && self.has_changed) {
            self.memory.set(image.to_records().iter().map(bytes).sum());
            (self.is_measured, self.has_changed) = (true, false);
        }
        let mut topics = records.iter().filter_map(topic_name).peekable();
        let name = topics.peek().copied();
        let grown = match name.is_some() && topics.all(is_internal) {
            true => {
                self.memory.set(self.memory.bytes() + more);
                Ok(())
            }
            false => {
                let name = name.or(records.first().map(MetadataRecord::name));
                self.memory.grow(more, claimant, name.unwrap_or_default())
            }
        };
        if let Err(reached) = grown
            && refuse(&mut decision.response, reached)
        {
            decision.records.clear();
        }
        self.has_changed |= !decision.records.is_empty();
        decision
    }
}

fn topic_name(record: &MetadataRecord) -> Option<&str> {
    match record {
        MetadataRecord::Topic(topic) => Some(&topic.name),
        _ => None,
    }
}

/// The memory of what a record adds. Texts are kept in the image, and in what the broker derives from it.
fn bytes(record: &MetadataRecord) -> usize {
    let text = match record {
        MetadataRecord::Partition(_) => return PARTITION,
        MetadataRecord::Topic(topic) => return TOPIC + 4 * topic.name.len(),
        MetadataRecord::Config(config) => return config_bytes(config, config.value.as_deref()),
        MetadataRecord::ClientQuota(quota) if !quota.remove => {
            let names = quota.entity.iter().flat_map(|part| &part.entity_name);
            names.map(String::len).sum()
        }
        MetadataRecord::AccessControlEntry(acl) => {
            acl.resource_name.len() + acl.principal.len() + acl.host.len()
        }
        MetadataRecord::UserScramCredential(user) => user.name.len() + user.salt.0.len(),
        MetadataRecord::DelegationToken(token) => {
            let renewers = token.renewers.iter().map(|renewer| 32 + renewer.len());
            token.owner.len() + token.requester.len() + renewers.sum::<usize>()
        }
        _ => return 0,
    };
    ENTRY + 3 * text
}

fn config_bytes(config: &ConfigRecord, value: Option<&str>) -> usize {
    let names = config.resource_name.len() + config.name.len();
    value.map_or(0, |value| {
        ENTRY + 3 * (names + value.len().max(USUAL_VALUE))
    })
}

/// The memory of what a record takes the place of.
fn replaced_bytes(image: &MetadataImage, record: &MetadataRecord) -> usize {
    match record {
        MetadataRecord::Config(config) => {
            let resource = ConfigResource {
                resource_type: ConfigResourceType(config.resource_type),
                name: config.resource_name.clone(),
            };
            let old = image.configs.get(&resource).get(&config.name);
            config_bytes(config, old.map(String::as_str))
        }
        MetadataRecord::ClientQuota(quota) => {
            let parts = quota.entity.iter();
            let parts = parts.map(|part| (&*part.entity_type, part.entity_name.as_deref()));
            let old = image.client_quotas.get(&ClientQuotaEntity::new(parts));
            old.and_then(|old| old.get(&quota.key))
                .map_or(0, |_| bytes(record))
        }
        MetadataRecord::UserScramCredential(user) => {
            let old = image.scram.get(user.mechanism, &user.name);
            old.map_or(0, |old| bytes(&old.clone().into()))
        }
        MetadataRecord::DelegationToken(token) => {
            let old = image.delegation_tokens.get(&token.token_id);
            old.map_or(0, |_| bytes(record))
        }
        _ => 0,
    }
}

/// Turn the successes of a response into failures. False for requests that clients cannot repeat to add more.
fn refuse(response: &mut ControllerResponse, reached: LimitReached) -> bool {
    let error = ResponseError::PolicyViolation;
    let message = Some(StrBytes::from_string(reached.to_string()));
    macro_rules! fail {
        ($results:expr) => {
            for result in $results.iter_mut().filter(|result| result.error_code == 0) {
                (result.error_code, result.error_message) = (error.code(), message.clone());
            }
        };
    }
    match response {
        ControllerResponse::CreateTopics(response) => {
            for topic in response.topics.iter_mut().filter(|of| of.error_code == 0) {
                *topic = CreatableTopicResult::default().with_name(topic.name.clone());
            }
            fail!(response.topics);
        }
        ControllerResponse::CreatePartitions(response) => fail!(response.results),
        ControllerResponse::IncrementalAlterConfigs(response) => fail!(response.responses),
        ControllerResponse::AlterConfigs(response) => fail!(response.responses),
        ControllerResponse::AlterClientQuotas(response) => fail!(response.entries),
        ControllerResponse::AlterUserScramCredentials(response) => fail!(response.results),
        ControllerResponse::CreateAcls(response) => fail!(response.results),
        ControllerResponse::CreateDelegationToken(response) => {
            *response = CreateDelegationTokenResponse::default().with_error_code(error.code());
        }
        ControllerResponse::UndeleteTopic(response) => {
            let message = Some(reached.to_string());
            *response = Err(ApiError { error, message });
        }
        _ => return false,
    }
    true
}
