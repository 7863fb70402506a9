//! Reads and writes `__remote_log_metadata` as a client of a running cluster. Brokers read these records like their own.
//!
//! Each call connects anew, because a store cannot be used from within the runtime of a client.

use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;

use ottla_client::consumer::{Consumer, Position};
use ottla_client::internal_produce::{BY_NAME, produce_request};
use ottla_client::{
    Client, ClientError, OffsetSpec, Retry, TIMEOUT, check, is_unknown, topic_partition,
};
use ottla_config::remote_storage::MetadataTopicSettings;
use ottla_metadata::tier_metadata::creatable;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, TopicId};
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::record::BatchBuilder;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_tiering::PartitionId;
use ottla_tiering::catalog::Catalog;
use ottla_tiering::record::{MetadataRecord, TOPIC};

use crate::connect::{CommandError, ConnectArgs};
use crate::exit::Exit;
use crate::topic::TIMEOUT_MS;
use crate::{connect, visibility};

const CREATE_TOPICS_VERSION: i16 = 7;

/// The topic in the cluster that `args` name. Its methods print why they fail, and return the exit code.
pub(super) struct MetadataTopic<'a> {
    pub(super) args: &'a ConnectArgs,
    /// The id that the cluster must have.
    pub(super) cluster: String,
    pub(super) settings: MetadataTopicSettings,
    pub(super) is_cluster: bool,
}

impl MetadataTopic<'_> {
    fn ask<T>(
        &self,
        question: impl AsyncFnOnce(&Client) -> Result<T, CommandError>,
    ) -> Result<T, Exit> {
        let mut answer = None;
        let exit = connect::run(self.args, async |client| {
            let other = client.metadata(Some(&[]), false).await?.cluster_id;
            if other.as_deref() != Some(&*self.cluster) {
                let what =
                    "the broker at this address has other data directories: see --bootstrap-server";
                return Err(CommandError::Config(what.into()));
            }
            answer = Some(question(&client).await?);
            Ok(Exit::Success)
        });
        answer.ok_or(exit)
    }

    /// The partitions of all topics.
    pub(super) fn partitions(&self) -> Result<HashSet<PartitionId>, Exit> {
        self.ask(async |client| {
            visibility::require_all_topics(client).await?;
            let mut all = HashSet::new();
            for topic in client.metadata(None, false).await?.topics {
                all.extend(topic.partitions.iter().map(|one| PartitionId {
                    topic: TopicId(topic.topic_id),
                    index: PartitionIndex(one.partition_index),
                }));
            }
            Ok(all)
        })
    }

    /// The segments in all partitions of the topic. It fails if one of them has no leader.
    pub(super) fn read(&self) -> Result<Catalog, Exit> {
        self.ask(async |client| {
            let (mut catalog, names) = (Catalog::default(), [TOPIC.to_owned()]);
            let described = client.metadata(Some(&names), false).await?.topics;
            if described.iter().all(|topic| is_unknown(topic.error_code)) {
                return Ok(catalog);
            }
            let starts = client
                .offsets_of(&names, OffsetSpec::Earliest, false)
                .await?;
            let mut positions = BTreeMap::new();
            for (partition, end) in client.offsets_of(&names, OffsetSpec::Latest, false).await? {
                let next = starts
                    .get(&partition)
                    .copied()
                    .flatten()
                    .filter(|_| end.is_some());
                let next =
                    next.ok_or_else(|| failed(format_args!("{partition} has no offsets")))?;
                positions.insert(partition, Position { next, end });
            }
            let mut consumer = Consumer::new(client, positions, false);
            while let Some(all) = consumer.next().await? {
                for fetched in all {
                    let applied = fetched.records(|_, _, record| {
                        if let Some(Ok(Some(record))) = record.value.map(MetadataRecord::decode) {
                            catalog.apply(record);
                        }
                        ControlFlow::<()>::Continue(())
                    });
                    let _never_breaks = applied.map_err(failed)?;
                }
            }
            Ok(catalog)
        })
    }

    /// Append each group of records about a partition as one batch, in this order. The topic is created if necessary.
    pub(super) fn write(&self, groups: &[(PartitionId, Vec<MetadataRecord>)]) -> Result<(), Exit> {
        self.ask(async |client| {
            self.create(client).await?;
            let names = [TOPIC.to_owned()];
            // The broker that is asked may not know a new topic yet.
            let mut retry = Retry::within(TIMEOUT);
            let mut leaders = loop {
                match client.leaders(&names).await {
                    Err(error) if retry.wait_because(&error.to_string()).await => {}
                    found => break found?,
                }
            };
            let count = leaders.len().max(1);
            for (partition, records) in groups {
                let (now, mut batch) = (SystemClock.now(), BatchBuilder::new());
                for record in records {
                    batch.append(now, None, Some(&record.encode().map_err(failed)?));
                }
                let index = partition.metadata_partition(count) as i32;
                let request = produce_request(TOPIC, index, &batch.build().map_err(failed)?);
                let mut retry = Retry::within(TIMEOUT);
                loop {
                    let sent = async {
                        let leader = leaders.get(&topic_partition(TOPIC, index));
                        let none =
                            || ClientError::NotAvailable(format!("{TOPIC}-{index} has no leader"));
                        let broker = client.broker(*leader.ok_or_else(none)?).await?;
                        let topics = broker.call(&request, BY_NAME).await?.responses;
                        (topics.iter().flat_map(|topic| &topic.partition_responses)).try_for_each(
                            |answer| check(answer.error_code, None, format!("topic {TOPIC}")),
                        )
                    };
                    // A record that is written twice changes nothing.
                    let Err(error) = sent.await else { break };
                    retry.after(error).await?;
                    leaders = client.leaders(&names).await?;
                }
            }
            Ok(())
        })
    }

    /// Create the topic unless it exists.
    async fn create(&self, client: &Client) -> Result<(), CommandError> {
        let request = CreateTopicsRequest::default()
            .with_topics(vec![creatable(self.settings, self.is_cluster)])
            .with_timeout_ms(TIMEOUT_MS);
        for topic in client
            .to_controller(&request, CREATE_TOPICS_VERSION)
            .await?
            .topics
        {
            if topic.error_code != ResponseError::TopicAlreadyExists.code() {
                check(topic.error_code, None, format!("topic {TOPIC}"))?;
            }
        }
        Ok(())
    }
}

fn failed(error: impl std::fmt::Display) -> CommandError {
    CommandError::Failed(error.to_string())
}
