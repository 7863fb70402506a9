//! Asks the leaders of partitions for the lag at offsets, with one request for many offsets.
//!
//! Brokers of Ottla answer OttlaLag. Other leaders are asked with ListOffsets, which tells neither where transaction markers
//! are nor how old records are: the lag is then a number of offsets, and its age is unknown.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::{Brokers, ClientError, Lane, OffsetSpec, topic_name};
use ottla_metadata::image::MetadataImage;
use ottla_metadata::service::MetadataService;
use ottla_partition::manager::PartitionManager;
use ottla_partition::record_count::MarkerSearch;
use ottla_protocol::declared::ottla_lag::{
    MAX_OFFSETS, OttlaLagOffset, OttlaLagRequest, OttlaLagResult,
};
use ottla_protocol::ids::{BrokerId, Offset, PartitionIndex, TopicId};
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::{ResponseError, messages};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;

use super::PartitionLag;
use super::missed_offsets::MissedOffsets;
use super::remote_lags::RemoteLags;

/// How long a leader may take for one request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The last version of ListOffsets before those for tiered storage.
const LIST_OFFSETS_VERSION: i16 = 6;

/// An offset in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Position {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

/// The lag at a position, or why it is unknown.
pub(crate) type Answer = Result<PartitionLag, ResponseError>;

/// The leaders of all partitions of the cluster, this broker included.
pub struct Leaders {
    pub(super) metadata: MetadataService,
    pub(super) partitions: Arc<PartitionManager>,
    pub(super) clock: Arc<dyn Clock>,
    /// `None` on a single node.
    brokers: Option<Arc<Brokers>>,
    /// The brokers that lack OttlaLag, each with the epoch of its registration. An upgrade gives it another one.
    without_api: Mutex<HashMap<BrokerId, i64>>,
    pub(super) remote: RemoteLags,
    pub(super) missed: MissedOffsets,
}

impl Leaders {
    pub fn new(
        metadata: MetadataService,
        partitions: Arc<PartitionManager>,
        clock: Arc<dyn Clock>,
        brokers: Option<Arc<Brokers>>,
    ) -> Self {
        Self {
            metadata,
            partitions,
            clock,
            brokers,
            without_api: Mutex::default(),
            remote: RemoteLags::default(),
            missed: MissedOffsets::default(),
        }
    }

    /// The lag at each position, in their order. Waits for the leaders, which are all asked at once.
    pub async fn ask_all(self: &Arc<Self>, positions: &[Position]) -> Vec<Answer> {
        let image = self.metadata.cache.image();
        let mut answers = vec![Err(ResponseError::UnknownTopicOrPartition); positions.len()];
        let mut by_leader: HashMap<BrokerId, (Vec<usize>, Vec<Position>)> = HashMap::new();
        for (index, position) in positions.iter().enumerate() {
            match image.topics.partition(position.topic, position.partition) {
                Some(partition) if partition.has_leader() => {
                    let (indexes, positions) = by_leader.entry(partition.leader).or_default();
                    indexes.push(index);
                    positions.push(*position);
                }
                Some(_) => answers[index] = Err(ResponseError::LeaderNotAvailable),
                None => {}
            }
        }
        let asked = by_leader.iter();
        let asked = asked.map(|(leader, (_, positions))| self.ask(*leader, positions));
        let found = join_all(asked).await;
        for ((indexes, _), found) in by_leader.values().zip(found) {
            for (index, answer) in indexes.iter().zip(found) {
                answers[*index] = answer;
            }
        }
        answers
    }

    /// The lag at each position, in their order, according to `leader`.
    pub async fn ask(self: &Arc<Self>, leader: BrokerId, all: &[Position]) -> Vec<Answer> {
        let mut answers = Vec::with_capacity(all.len());
        for positions in all.chunks(MAX_OFFSETS) {
            let found = match &self.brokers {
                Some(brokers) if leader != self.metadata.node_id() => {
                    let asked = self.ask_other(brokers, leader, positions);
                    match tokio::time::timeout(TIMEOUT, asked).await {
                        Ok(found) => found.map_err(|error| error.to_string()),
                        Err(late) => Err(late.to_string()),
                    }
                }
                _ => self.ask_own(positions.to_vec()).await,
            };
            match found {
                Ok(found) => answers.extend(found),
                Err(error) => {
                    ottla_runtime::debug!(%leader, error, "cannot ask a leader for the lag of groups");
                    break;
                }
            }
        }
        answers.resize(all.len(), Err(ResponseError::LeaderNotAvailable));
        answers
    }

    async fn ask_own(self: &Arc<Self>, positions: Vec<Position>) -> Result<Vec<Answer>, String> {
        let this = Arc::clone(self);
        let read = spawn::blocking(move || {
            let (now, mut search) = (this.clock.now(), MarkerSearch::new(&*this.clock));
            let answers = positions.iter().map(|position| {
                let topic = this.partitions.topic_by_id(position.topic);
                let topic = topic.ok_or(ResponseError::UnknownTopicOrPartition)?;
                let partition = topic.partition(position.partition)?;
                let lag = PartitionLag::read(&this, partition, position.offset, now, &mut search)?;
                Ok(lag.with_age_at(now))
            });
            answers.collect()
        });
        read.await.map_err(|error| error.to_string())
    }

    /// Whether other brokers may have taken over a partition of this one without its knowledge.
    pub(super) fn may_be_deposed(&self, partition: &ottla_partition::Partition) -> bool {
        partition.may_be_deposed(self.metadata.broker_epoch.lease(), self.clock.monotonic())
    }

    async fn ask_other(
        &self,
        brokers: &Brokers,
        leader: BrokerId,
        positions: &[Position],
    ) -> Result<Vec<Answer>, ClientError> {
        let image = self.metadata.cache.image();
        let epoch = image.cluster.broker(leader).map_or(-1, |it| it.epoch());
        if lock(&self.without_api).get(&leader) != Some(&epoch) {
            match ask_ottla(brokers, leader, positions).await {
                Err(ClientError::Unsupported { .. }) => {
                    lock(&self.without_api).insert(leader, epoch);
                }
                answers => return answers,
            }
        }
        let list = |spec| list_offsets(brokers, leader, &image, positions, spec);
        let starts = list(OffsetSpec::Earliest).await?;
        let ends = list(OffsetSpec::Latest).await?;
        let answers = positions.iter().map(|position| {
            let offset_in = |offsets: &Listed| {
                let offset = offsets.get(&(position.topic, position.partition)).copied();
                offset.unwrap_or(Err(ResponseError::UnknownTopicOrPartition))
            };
            let (start, end) = (offset_in(&starts)?, offset_in(&ends)?);
            Ok(PartitionLag::reported(position.offset, start, end, None))
        });
        Ok(answers.collect())
    }
}

async fn ask_ottla(
    brokers: &Brokers,
    leader: BrokerId,
    positions: &[Position],
) -> Result<Vec<Answer>, ClientError> {
    let offsets = positions.iter().map(|position| OttlaLagOffset {
        topic_id: position.topic,
        partition: position.partition,
        offset: position.offset,
    });
    let request = OttlaLagRequest {
        offsets: offsets.collect(),
    };
    let response = brokers.call(leader, Lane::Lag, &request, 0).await?;
    let refusal = ResponseError::try_from_code(response.error_code);
    if refusal.is_some() || response.results.len() != positions.len() {
        let error = refusal.unwrap_or(ResponseError::UnknownServerError);
        return Ok(vec![Err(error); positions.len()]);
    }
    let results = positions.iter().zip(&response.results);
    Ok((results.map(|(position, result)| from_result(position, result))).collect())
}

fn from_result(position: &Position, result: &OttlaLagResult) -> Answer {
    if let Some(error) = ResponseError::try_from_code(result.error_code) {
        return Err(error);
    }
    let (start, end) = (result.start_offset, result.end_offset);
    let age_ms = (result.age_ms >= 0).then_some(result.age_ms);
    let mut reported = PartitionLag::reported(position.offset, start, end, age_ms);
    reported.lag = reported.lag.with_records(result.records);
    Ok(reported)
}

type Listed = HashMap<(TopicId, PartitionIndex), Result<Offset, ResponseError>>;

/// The offset that `spec` means in the partitions of the positions.
async fn list_offsets(
    brokers: &Brokers,
    leader: BrokerId,
    image: &MetadataImage,
    positions: &[Position],
    spec: OffsetSpec,
) -> Result<Listed, ClientError> {
    // A partition that is named twice is refused.
    let mut by_topic: HashMap<TopicId, HashSet<PartitionIndex>> = HashMap::new();
    for position in positions {
        (by_topic.entry(position.topic).or_default()).insert(position.partition);
    }
    let topics = by_topic.into_iter().filter_map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|index| {
            ListOffsetsPartition::default()
                .with_partition_index(index.0)
                .with_current_leader_epoch(-1)
                .with_timestamp(spec.code())
        });
        let name = topic_name(image.topics.get(topic)?.name());
        let topic = ListOffsetsTopic::default().with_name(name);
        Some(topic.with_partitions(partitions.collect()))
    });
    let request = ListOffsetsRequest::default()
        .with_replica_id(messages::BrokerId(-1))
        .with_topics(topics.collect());
    let response = brokers.call(leader, Lane::Lag, &request, LIST_OFFSETS_VERSION);
    let mut listed = Listed::new();
    for topic in response.await?.topics {
        let Some(id) = image.topics.by_name(&topic.name).map(|topic| topic.id()) else {
            continue;
        };
        for partition in topic.partitions {
            let offset = match ResponseError::try_from_code(partition.error_code) {
                None if partition.offset >= 0 => Ok(Offset(partition.offset)),
                error => Err(error.unwrap_or(ResponseError::OffsetNotAvailable)),
            };
            listed.insert((id, PartitionIndex(partition.partition_index)), offset);
        }
    }
    Ok(listed)
}
