//! Leaders of partitions, and offsets that their logs have.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_protocol::declared::ottla_lag::OttlaLagRequest;
use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp, TopicPartition};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{BrokerId, ListOffsetsRequest};
use ottla_protocol::{ResponseError, deletion_fields};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_runtime::computation::in_order::InOrder;

use super::cluster::{Client, TIMEOUT, topic_name};
use super::connection::Connection;
use super::error::{ClientError, check};
use super::retry::Retry;
use super::selection::Selection;

/// For offsets that are only shown: how long a leader may take to answer, and how long one that is down is tried again.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
const DOWN_LIMIT: Duration = Duration::from_secs(4);

/// What a leader says about each of its partitions.
type Answers = Vec<(TopicPartition, Result<Option<Offset>, ClientError>)>;

/// A place in a log (`OffsetSpec`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The first offset.
    Earliest,
    /// The offset after the last record; for committed records only, the last stable offset.
    Latest,
    /// The first record that is not older.
    Since(Timestamp),
}

impl OffsetSpec {
    /// The timestamp that stands for it in ListOffsets.
    pub const fn code(self) -> i64 {
        match self {
            Self::Earliest => -2,
            Self::Latest => -1,
            Self::Since(timestamp) => timestamp.0,
        }
    }
}

/// What ListOffsets asks about each partition.
#[derive(Clone, Copy, Debug)]
pub struct OffsetQuery {
    spec: OffsetSpec,
    committed: bool,
    with_expired: bool,
    is_for_deletion: bool,
}

impl OffsetQuery {
    /// Where new readers begin.
    pub const EARLIEST: Self = Self::new(OffsetSpec::Earliest, false);
    /// The first offset that can be read, although it may have expired.
    pub const LOG_START: Self = Self::EARLIEST.with_expired(true);

    /// Whether the expired records count that Ottla 0.4.0 hides from new readers in its retention mode `grace`.
    pub const fn with_expired(self, with_expired: bool) -> Self {
        Self {
            with_expired,
            ..self
        }
    }

    /// Whether the uncommitted records count that DeleteRecords can reach. Only Ottla has such records.
    pub const fn for_deletion(self, is_for_deletion: bool) -> Self {
        Self {
            is_for_deletion,
            ..self
        }
    }

    /// Asks for the offset that `spec` names. With `committed`, records of open transactions do not count.
    pub const fn new(spec: OffsetSpec, committed: bool) -> Self {
        Self {
            spec,
            committed,
            with_expired: false,
            is_for_deletion: false,
        }
    }

    /// The replica id for the request. Ottla tells the log start offset to the id for debugging, and other brokers to every
    /// consumer.
    pub fn replica_id(self, connection: &Connection) -> BrokerId {
        let is_ottla = connection.version::<OttlaLagRequest>(0).is_ok();
        BrokerId(if self.with_expired && is_ottla {
            -2
        } else {
            -1
        })
    }
}

impl Client {
    /// The leaders of all partitions of `topics`. Waits for those that are being elected.
    ///
    /// # Errors
    /// Fails when a topic does not exist or has a partition without a leader.
    pub async fn leaders(
        &self,
        topics: &[String],
    ) -> Result<BTreeMap<TopicPartition, BrokerId>, ClientError> {
        self.leaders_in(&Selection::from_topics(topics)).await
    }

    /// As [`Self::leaders`].
    pub async fn leaders_in(
        &self,
        selection: &Selection,
    ) -> Result<BTreeMap<TopicPartition, BrokerId>, ClientError> {
        Retry::within(TIMEOUT)
            .run(async || {
                let mut leaders = BTreeMap::new();
                for topic in self.metadata(Some(&selection.topics), false).await?.topics {
                    let name = topic.name.unwrap_or_default().0.to_string();
                    check(topic.error_code, None, format!("topic {name}"))?;
                    for partition in topic.partitions {
                        let key = TopicPartition {
                            topic: name.clone(),
                            partition: PartitionIndex(partition.partition_index),
                        };
                        if !selection.has(&key) {
                            continue;
                        }
                        if partition.leader_id.0 < 0 {
                            let text = format!("{key} has no leader: its brokers are not running");
                            return Err(ClientError::NotAvailable(text));
                        }
                        leaders.insert(key, partition.leader_id);
                    }
                }
                Ok(leaders)
            })
            .await
    }

    /// The offset that `spec` means in each partition; `None` if no record is as young. `committed` is for readers that
    /// wait for the end of transactions.
    ///
    /// # Errors
    /// Fails when a leader does not answer.
    pub async fn list_offsets(
        &self,
        leaders: &BTreeMap<TopicPartition, BrokerId>,
        spec: OffsetSpec,
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ClientError> {
        self.ask_leaders(leaders, OffsetQuery::new(spec, committed))
            .await
    }

    async fn ask_leaders(
        &self,
        leaders: &BTreeMap<TopicPartition, BrokerId>,
        query: OffsetQuery,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ClientError> {
        let mut offsets = BTreeMap::new();
        for (leader, partitions) in by_leader(leaders) {
            for (partition, offset) in self.ask_leader(leader, &partitions, query).await? {
                offsets.insert(partition, offset?);
            }
        }
        Ok(offsets)
    }

    async fn ask_leader(
        &self,
        leader: BrokerId,
        partitions: &[&TopicPartition],
        query: OffsetQuery,
    ) -> Result<Answers, ClientError> {
        // Later versions have other places than those of `OffsetSpec`.
        const VERSION: i16 = 6;
        let queries = partitions.iter().map(|partition| {
            let mut asked = ListOffsetsPartition::default()
                .with_partition_index(partition.partition.0)
                .with_current_leader_epoch(-1)
                .with_timestamp(query.spec.code());
            if query.is_for_deletion {
                deletion_fields::mark_for_deletion(&mut asked);
            }
            (partition.topic.as_str(), asked)
        });
        let topics = queries.grouped().into_iter().map(|(topic, partitions)| {
            ListOffsetsTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(partitions)
        });
        let connection = self.broker(leader).await?;
        let request = ListOffsetsRequest::default()
            .with_replica_id(query.replica_id(&connection))
            .with_isolation_level(query.committed.into())
            .with_topics(topics.collect());
        let response = connection.call(&request, VERSION).await?;
        let mut answers = Vec::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let key = TopicPartition {
                    topic: topic.name.0.to_string(),
                    partition: PartitionIndex(partition.partition_index),
                };
                let answer = match check(partition.error_code, None, &key) {
                    Ok(()) => Ok(Some(Offset(partition.offset)).filter(|offset| offset.0 >= 0)),
                    // The leader of a new partition may hear of it later than the broker that has named it.
                    Err(error) if is_unknown(partition.error_code) => {
                        Err(ClientError::NotAvailable(error.to_string()))
                    }
                    Err(error) => Err(error),
                };
                answers.push((key, answer));
            }
        }
        Ok(answers)
    }

    /// Leaders and offsets of `topics`; repeated while leaders move. See [`Self::list_offsets`].
    ///
    /// # Errors
    /// Fails when a topic does not exist or a leader does not answer.
    pub async fn offsets_of(
        &self,
        topics: &[String],
        spec: OffsetSpec,
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ClientError> {
        self.query_offsets(topics, OffsetQuery::new(spec, committed))
            .await
    }

    /// As [`Self::offsets_of`].
    pub async fn query_offsets(
        &self,
        topics: &[String],
        query: OffsetQuery,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ClientError> {
        self.offsets_in(&Selection::from_topics(topics), query)
            .await
    }

    /// As [`Self::offsets_of`].
    pub async fn offsets_in(
        &self,
        selection: &Selection,
        query: OffsetQuery,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ClientError> {
        Retry::within(TIMEOUT)
            .run(async || {
                let leaders = self.leaders_in(selection).await?;
                self.ask_leaders(&leaders, query).await
            })
            .await
    }

    /// Offsets of the partitions of `topics` whose leaders answer, to show them beside the others. Topics that do not exist
    /// are left out. See [`Self::list_offsets`].
    ///
    /// # Errors
    /// Fails when no broker answers, or a leader refuses.
    pub async fn current_offsets(
        &self,
        topics: &[String],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        self.query_current(topics, OffsetQuery::new(spec, false))
            .await
    }

    async fn query_current(
        &self,
        topics: &[String],
        query: OffsetQuery,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let (mut offsets, mut retry) = (BTreeMap::new(), Retry::within(TIMEOUT));
        let start = SystemClock.monotonic();
        loop {
            let mut leaders = self.current_leaders(topics).await?;
            leaders.retain(|partition, _| !offsets.contains_key(partition));
            let asked = by_leader(&leaders);
            let asked = asked.iter().map(|(leader, partitions)| {
                tokio::time::timeout(ANSWER_LIMIT, self.ask_leader(*leader, partitions, query))
            });
            let mut passing = None;
            for answers in join_all(asked).await.into_iter().flatten() {
                let answers = match answers {
                    Err(error) if error.is_retriable() => {
                        if SystemClock.monotonic() < start + DOWN_LIMIT {
                            passing = Some(error);
                        }
                        continue;
                    }
                    answers => answers?,
                };
                for (partition, answer) in answers {
                    match answer {
                        Err(error) if error.is_retriable() => passing = Some(error),
                        answer => offsets.extend(answer?.map(|offset| (partition, offset))),
                    }
                }
            }
            let Some(error) = passing else {
                return Ok(offsets);
            };
            if retry.after(error).await.is_err() {
                return Ok(offsets);
            }
        }
    }

    /// The leaders of those partitions of `topics` that have one now.
    pub async fn current_leaders(
        &self,
        topics: &[String],
    ) -> Result<BTreeMap<TopicPartition, BrokerId>, ClientError> {
        let ask = async || self.metadata(Some(topics), false).await;
        let mut leaders = BTreeMap::new();
        for topic in Retry::within(TIMEOUT).run(ask).await?.topics {
            let name = topic.name.unwrap_or_default().0.to_string();
            let led = topic.partitions.iter();
            leaders.extend(led.filter(|one| one.leader_id.0 >= 0).map(|one| {
                let key = TopicPartition {
                    topic: name.clone(),
                    partition: PartitionIndex(one.partition_index),
                };
                (key, one.leader_id)
            }));
        }
        Ok(leaders)
    }

    /// The offset `start` and the end of each partition for which [`Self::current_offsets`] finds both.
    pub async fn current_logs(
        &self,
        topics: &[String],
        start: OffsetQuery,
    ) -> Result<BTreeMap<TopicPartition, Range<Offset>>, ClientError> {
        let offsets = |query| Box::pin(self.query_current(topics, query));
        let end = OffsetQuery::new(OffsetSpec::Latest, false);
        let (starts, ends) = tokio::try_join!(offsets(start), offsets(end))?;
        let logs = ends.into_iter().filter_map(|(partition, end)| {
            let start = end.min(*starts.get(&partition)?);
            Some((partition, start..end))
        });
        Ok(logs.collect::<BTreeMap<_, _>>())
    }
}

fn by_leader(
    leaders: &BTreeMap<TopicPartition, BrokerId>,
) -> Vec<(BrokerId, Vec<&TopicPartition>)> {
    leaders
        .iter()
        .map(|(partition, leader)| (*leader, partition))
        .grouped()
}

/// Whether a topic or partition does not exist, or not any more.
pub fn is_unknown(code: i16) -> bool {
    code == ResponseError::UnknownTopicOrPartition.code()
}
