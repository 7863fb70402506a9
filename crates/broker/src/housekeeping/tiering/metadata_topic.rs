//! Reads and writes `__remote_log_metadata`: in the log where this broker leads a partition, otherwise as a client of its
//! leader.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, Offset, PartitionIndex, TopicId};
use ottla_protocol::kafka_protocol::protocol::{Request, StrBytes};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest, TopicName};
use ottla_protocol::record::{BatchBuilder, ValidBatch};
use ottla_tiering::MetadataTopic;
use ottla_tiering::host::Fetched;
use ottla_tiering::record::TOPIC;

use super::BrokerHost;
use crate::client::Lane;
use crate::computation::spawn;
use crate::coordinator::internal_topic;
use crate::coordinator::loader::read_range;
use crate::metadata::tier_metadata::creatable;
use crate::partition::Partition;
use crate::partition::pending_commits::PendingCommits;

/// Limit for one read or write.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes that are read at once.
const READ_BYTES: u32 = 1 << 20;
/// The last version of Produce and Fetch that names topics.
pub(crate) const BY_NAME: i16 = 12;
const LIST_OFFSETS_VERSION: i16 = 7;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

impl MetadataTopic for BrokerHost {
    fn describe(&self) -> Option<(TopicId, usize)> {
        let topic = self.partitions.topic(TOPIC)?;
        Some((topic.id, topic.partition_count()))
    }

    fn create(&self) -> io::Result<()> {
        let remote = self.metadata.config.remote_storage();
        let settings = remote.ok_or(io::ErrorKind::Unsupported)?.metadata_topic;
        let topic = creatable(settings, self.brokers.is_some());
        let mut published = self.metadata.cache.subscribe();
        self.wait(pin!(async {
            let created = internal_topic::create(&self.metadata, self.clock.now(), topic).await;
            created.map_err(|_| io::Error::other(format!("cannot create {TOPIC}")))?;
            while self.describe().is_none() && published.changed().await.is_ok() {}
            Ok(())
        }))
    }

    fn leads(&self, partition: usize) -> bool {
        self.own(partition).is_some()
    }

    fn append(&self, partition: usize, values: &[Vec<u8>]) -> io::Result<()> {
        let (now, mut builder) = (self.clock.now(), BatchBuilder::new());
        for value in values {
            builder.append(now, None, Some(value));
        }
        let batch = builder.build().map_err(io::Error::other)?;
        let Some(own) = self.own(partition) else {
            return self.wait(pin!(self.produce(partition as i32, &batch)));
        };
        let produced = own.append_remote_metadata(batch, now);
        let records = produced.map_err(io::Error::other)?.commit_upto;
        self.wait(pin!(async {
            let mut commits = PendingCommits::default();
            records.inspect(|records| commits.add((), &own, *records));
            commits.wait().done().await;
            (commits.into_results()).try_for_each(|((), outcome)| outcome.map_err(io::Error::other))
        }))
    }

    fn read(&self, partition: usize, from: Offset) -> io::Result<Fetched> {
        let mut fetched = Fetched::default();
        let Some(own) = self.own(partition) else {
            self.wait(pin!(self.fetch(partition as i32, from, &mut fetched)))?;
            return Ok(fetched);
        };
        if own.is_behind_previous_leader() {
            return Err(io::Error::other(ResponseError::OffsetNotAvailable));
        }
        let offsets = own.offsets();
        fetched.end = offsets.high_watermark;
        if from >= fetched.end {
            return Ok(fetched);
        }
        let slice = (own.reader()).read(from.max(offsets.log_start), fetched.end, READ_BYTES, true);
        for range in &slice.map_err(io::Error::other)?.ranges {
            fetched.batches.extend_from_slice(&read_range(range)?);
        }
        Ok(fetched)
    }
}

impl BrokerHost {
    /// A partition of the topic, if this broker leads it.
    fn own(&self, partition: usize) -> Option<Arc<Partition>> {
        let topic = self.partitions.topic(TOPIC)?;
        let own = topic.partition(PartitionIndex(partition as i32));
        own.ok().cloned()
    }

    /// Wait on a thread of the tier, until the timeout or the shutdown.
    fn wait(&self, work: Pin<&mut dyn Future<Output = io::Result<()>>>) -> io::Result<()> {
        spawn::block_on(&self.runtime, async {
            tokio::select! {
                biased;
                done = work => done,
                () = tokio::time::sleep(TIMEOUT) => Err(io::ErrorKind::TimedOut.into()),
                () = self.shutdown.requested() => Err(io::Error::other("the broker is stopping")),
            }
        })
    }

    async fn call<R>(&self, partition: i32, request: &R, newest: i16) -> io::Result<R::Response>
    where
        R: Request,
        R::Response: Send + 'static,
    {
        let leader = self.describe().and_then(|(id, _)| {
            let image = self.metadata.image();
            Some(
                image
                    .topics
                    .partition(id, PartitionIndex(partition))?
                    .leader,
            )
        });
        let is_other = |leader: &BrokerId| leader.0 >= 0 && *leader != self.metadata.node_id();
        let Some((brokers, leader)) = self.brokers.as_ref().zip(leader.filter(is_other)) else {
            return Err(io::Error::other(format!(
                "partition {partition} has no leader"
            )));
        };
        let answer = (brokers.call(leader, Lane::of_partition(partition), request, newest)).await;
        answer.map_err(|error| io::Error::other(error.for_log().to_string()))
    }

    async fn produce(&self, partition: i32, batch: &ValidBatch) -> io::Result<()> {
        let request = produce_request(partition, batch);
        let response = self.call(partition, &request, BY_NAME).await?;
        let answer =
            (response.responses.first()).and_then(|topic| topic.partition_responses.first());
        check(answer.ok_or_else(no_answer)?.error_code)
    }

    /// A new leader whose high watermark is still behind refuses to tell the end, so nothing that was committed is missed.
    async fn fetch(&self, partition: i32, mut from: Offset, into: &mut Fetched) -> io::Result<()> {
        into.end = self.list_offset(partition, LATEST).await?;
        if from == Offset(0) && from < into.end {
            from = self.list_offset(partition, EARLIEST).await?;
        }
        if from >= into.end {
            return Ok(());
        }
        let wanted = FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(from.0)
            .with_partition_max_bytes(READ_BYTES as i32);
        let topic = FetchTopic::default()
            .with_topic(name())
            .with_partitions(vec![wanted]);
        let request = FetchRequest::default().with_topics(vec![topic]);
        let response = self.call(partition, &request, BY_NAME).await?;
        let data = (response.responses.first()).and_then(|topic| topic.partitions.first());
        let data = data.ok_or_else(no_answer)?;
        check(data.error_code)?;
        let records = data.records.as_ref().filter(|records| !records.is_empty());
        into.batches = records.ok_or_else(no_answer)?.to_vec();
        Ok(())
    }

    async fn list_offset(&self, partition: i32, timestamp: i64) -> io::Result<Offset> {
        let wanted = ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(name())
            .with_partitions(vec![wanted]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]);
        let response = self.call(partition, &request, LIST_OFFSETS_VERSION).await?;
        let answer = (response.topics.first()).and_then(|topic| topic.partitions.first());
        let answer = answer.ok_or_else(no_answer)?;
        check(answer.error_code).map(|()| Offset(answer.offset))
    }
}

/// A request of version [`BY_NAME`] or an older one that appends `batch` with acks=all.
pub(crate) fn produce_request(partition: i32, batch: &ValidBatch) -> ProduceRequest {
    let data = PartitionProduceData::default()
        .with_index(partition)
        .with_records(Some(batch.to_bytes()));
    let topic = TopicProduceData::default()
        .with_name(name())
        .with_partition_data(vec![data]);
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(TIMEOUT.as_millis() as i32 / 2)
        .with_topic_data(vec![topic])
}

fn name() -> TopicName {
    StrBytes::from_static_str(TOPIC).into()
}

fn check(code: i16) -> io::Result<()> {
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(io::Error::other(error)))
}

fn no_answer() -> io::Error {
    io::Error::other("the answer of the leader is empty")
}
