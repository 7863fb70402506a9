//! ElectLeaders (`ReplicationControlManager.electLeaders`).

use ottla_metadata::api_error::ApiError;
use ottla_metadata::image::TopicImage;
use ottla_metadata::record::MetadataRecord;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::PartitionIndex;
use ottla_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use ottla_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};

use super::partition_change::{Election, ElectionRules};
use super::{BrokerHeartbeatManager, Controller, Decision};

impl Controller<'_> {
    /// Handle ElectLeaders. For a request for all partitions, the response leaves out those that need no election.
    /// An unclean election takes the longest of the logs that brokers have reported to `heartbeats`.
    pub(crate) fn elect_leaders(
        &self,
        request: &ElectLeadersRequest,
        heartbeats: Option<&BrokerHeartbeatManager>,
    ) -> Decision<ElectLeadersResponse> {
        if (request.topic_partitions.as_ref()).is_some_and(|requested| requested.is_empty()) {
            // Nothing to do; the election type is not validated.
            return Decision::without_records(ElectLeadersResponse::default());
        }
        let election = match request.election_type {
            0 => Election::Preferred,
            1 => Election::Unclean,
            unknown => return Decision::without_records(unknown_election(request, unknown)),
        };
        let mut records = Vec::new();
        let mut elect = |topic: &TopicImage, rules, index| {
            let elected = self.elect_leader(topic, rules, index, election, heartbeats);
            elected.map(|record| records.push(record)).err()
        };
        let results = match &request.topic_partitions {
            None => {
                let topics = self.image.topics.iter().map(|topic| {
                    let rules = self.rules(topic);
                    let results = topic
                        .partitions()
                        .map(|(index, _)| (index.0, elect(topic, rules, index)));
                    let not_needed = |error: &Option<ApiError>| {
                        error
                            .as_ref()
                            .is_some_and(|error| error.error == ResponseError::ElectionNotNeeded)
                    };
                    let results = results
                        .filter(|(_, error)| !not_needed(error))
                        .map(partition_result);
                    let name = TopicName(topic.name().to_string().into());
                    ReplicaElectionResult::default()
                        .with_topic(name)
                        .with_partition_result(results.collect())
                });
                topics.collect()
            }
            Some(requested) => {
                let topics = requested.iter().map(|requested| {
                    let name = requested.topic.as_str();
                    let topic = self
                        .image
                        .topics
                        .by_name(name)
                        .map(|topic| (topic, self.rules(topic)));
                    let results = requested.partitions.iter().map(|index| {
                        let error = match topic {
                            Some((topic, rules)) => elect(topic, rules, PartitionIndex(*index)),
                            None => {
                                let message = format!("No such topic as {name}");
                                Some(ApiError::new(
                                    ResponseError::UnknownTopicOrPartition,
                                    message,
                                ))
                            }
                        };
                        partition_result((*index, error))
                    });
                    ReplicaElectionResult::default()
                        .with_topic(requested.topic.clone())
                        .with_partition_result(results.collect())
                });
                topics.collect()
            }
        };
        Decision {
            records,
            response: ElectLeadersResponse::default().with_replica_election_results(results),
        }
    }

    fn elect_leader(
        &self,
        topic: &TopicImage,
        rules: ElectionRules,
        index: PartitionIndex,
        election: Election,
        heartbeats: Option<&BrokerHeartbeatManager>,
    ) -> Result<MetadataRecord, ApiError> {
        let partition = topic.partition(index).ok_or_else(|| {
            let message = format!("No such partition as {}-{index}", topic.name());
            ApiError::new(ResponseError::UnknownTopicOrPartition, message)
        })?;
        let is_not_needed = match election {
            Election::Preferred => partition.replicas.first() == Some(&partition.leader),
            Election::Unclean => partition.has_leader(),
        };
        if is_not_needed {
            return Err(ApiError::with_default_message(
                ResponseError::ElectionNotNeeded,
            ));
        }
        if election == Election::Preferred && self.prefers_demoted(partition) {
            let message = "The preferred leader is demoted. `ottla cluster demote BROKER --cancel` ends that.";
            return Err(ApiError::new(
                ResponseError::PreferredLeaderNotAvailable,
                message,
            ));
        }
        let heartbeats = heartbeats.filter(|_| election == Election::Unclean);
        let change = heartbeats
            .and_then(|it| self.elect_longest_log((topic.id(), index), partition, rules, it))
            .or_else(|| self.elected_change(topic.id(), index, partition, election, rules));
        change.map(MetadataRecord::from).ok_or_else(|| {
            ApiError::with_default_message(match election {
                Election::Preferred => ResponseError::PreferredLeaderNotAvailable,
                Election::Unclean => ResponseError::EligibleLeadersNotAvailable,
            })
        })
    }
}

/// An error response for all partitions of the request, and at the top level.
fn unknown_election(request: &ElectLeadersRequest, election: i8) -> ElectLeadersResponse {
    let error = ApiError::new(
        ResponseError::InvalidRequest,
        format!("Unknown election type {election}"),
    );
    let topics = request.topic_partitions.iter().flatten();
    let results = topics.map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|index| partition_result((*index, Some(error.clone()))));
        ReplicaElectionResult::default()
            .with_topic(topic.topic.clone())
            .with_partition_result(partitions.collect())
    });
    ElectLeadersResponse::default()
        .with_error_code(error.error.code())
        .with_replica_election_results(results.collect())
}

fn partition_result((index, error): (i32, Option<ApiError>)) -> PartitionResult {
    PartitionResult::default()
        .with_partition_id(index)
        .with_error_code(error.as_ref().map_or(0, |error| error.error.code()))
        .with_error_message(error.and_then(|error| error.text()))
}
