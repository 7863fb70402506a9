//! The Produce request for a batch of an internal topic.

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::record::ValidBatch;

/// How long a leader may wait for its followers.
pub const PRODUCE_TIMEOUT_MS: i32 = 15_000;

/// The last version of Produce and Fetch that names topics.
pub const BY_NAME: i16 = 12;

/// A request of version [`BY_NAME`] or an older one that appends `batch` with acks=all.
pub fn produce_request(topic: &'static str, partition: i32, batch: &ValidBatch) -> ProduceRequest {
    let data = PartitionProduceData::default()
        .with_index(partition)
        .with_records(Some(batch.to_bytes()));
    let topic = TopicProduceData::default()
        .with_name(StrBytes::from_static_str(topic).into())
        .with_partition_data(vec![data]);
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(PRODUCE_TIMEOUT_MS)
        .with_topic_data(vec![topic])
}
