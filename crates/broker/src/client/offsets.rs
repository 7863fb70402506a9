//! Leaders of partitions, and offsets that their logs have.

use std::collections::BTreeMap;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp, TopicPartition};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{BrokerId, ListOffsetsRequest};

use super::cluster::{Client, PATIENCE, topic_name};
use super::error::{ClientError, check};
use super::retry::Retry;
use crate::computation::sort::ColdCollect;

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
    const fn code(self) -> i64 {
        match self {
            Self::Earliest => -2,
            Self::Latest => -1,
            Self::Since(timestamp) => timestamp.0,
        }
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
        Retry::within(PATIENCE)
            .run(async || {
                let mut leaders = BTreeMap::new();
                for topic in self.metadata(Some(topics), false).await?.topics {
                    let name = topic.name.unwrap_or_default().0.to_string();
                    check(topic.error_code, None, format!("topic {name}"))?;
                    for partition in topic.partitions {
                        let key = TopicPartition {
                            topic: name.clone(),
                            partition: PartitionIndex(partition.partition_index),
                        };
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
        // Later versions have other places than those of `OffsetSpec`.
        const VERSION: i16 = 6;
        let by_leader = leaders.iter().map(|(partition, leader)| {
            let query = ListOffsetsPartition::default()
                .with_partition_index(partition.partition.0)
                .with_current_leader_epoch(-1)
                .with_timestamp(spec.code());
            (*leader, (partition.topic.as_str(), query))
        });
        let by_leader = by_leader.grouped();
        let mut offsets = BTreeMap::new();
        for (leader, topics) in by_leader {
            let topics = topics.into_iter().grouped();
            let topics = topics.into_iter().map(|(topic, partitions)| {
                ListOffsetsTopic::default()
                    .with_name(topic_name(topic))
                    .with_partitions(partitions)
            });
            let request = ListOffsetsRequest::default()
                .with_replica_id(BrokerId(-1))
                .with_isolation_level(committed.into())
                .with_topics(topics.collect());
            let response = self.broker(leader).await?.call(&request, VERSION).await?;
            for topic in response.topics {
                for partition in topic.partitions {
                    let key = TopicPartition {
                        topic: topic.name.0.to_string(),
                        partition: PartitionIndex(partition.partition_index),
                    };
                    check(partition.error_code, None, &key)?;
                    let offset = Some(Offset(partition.offset)).filter(|offset| offset.0 >= 0);
                    offsets.insert(key, offset);
                }
            }
        }
        Ok(offsets)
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
        Retry::within(PATIENCE)
            .run(async || {
                let leaders = self.leaders(topics).await?;
                self.list_offsets(&leaders, spec, committed).await
            })
            .await
    }

    /// Offsets of the partitions of `topics` that have a leader now, to show them beside the others. Topics that do not exist
    /// are left out. See [`Self::list_offsets`].
    ///
    /// # Errors
    /// Fails when a leader does not answer.
    pub async fn current_offsets(
        &self,
        topics: &[String],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        Retry::within(PATIENCE)
            .run(async || {
                let mut leaders = BTreeMap::new();
                for topic in self.metadata(Some(topics), false).await?.topics {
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
                let offsets = self.list_offsets(&leaders, spec, false).await?;
                let offsets = offsets.into_iter();
                Ok(offsets
                    .filter_map(|(partition, offset)| Some((partition, offset?)))
                    .collect_map())
            })
            .await
    }
}

/// Whether a topic or partition does not exist, or not any more.
pub fn is_unknown(code: i16) -> bool {
    code == ResponseError::UnknownTopicOrPartition.code()
}
