//! A tagged field of a partition in a Fetch request, which only Ottla's brokers send to each other.
//!
//! A follower whose disk is late says with it how much of its log is on disk. Without the field, all below the fetch offset
//! is. The value is an offset in eight bytes.

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::FetchPartition;

use crate::ids::Offset;

/// Far above the tags that Apache Kafka assigns.
const TAG: i32 = 20_080;

/// The offset in the field, if there is one. A malformed field vouches for nothing.
pub(crate) fn from_partition(partition: &FetchPartition) -> Option<Offset> {
    let value = partition.unknown_tagged_fields.get(&TAG)?;
    Some(Offset(value[..].try_into().map_or(-1, i64::from_be_bytes)))
}

/// The partition with the field, if there is an offset for it.
pub(crate) fn with(mut partition: FetchPartition, synced: Option<Offset>) -> FetchPartition {
    if let Some(synced) = synced {
        let value = Bytes::copy_from_slice(&synced.0.to_be_bytes());
        partition.unknown_tagged_fields.insert(TAG, value);
    }
    partition
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::FetchRequest;
    use kafka_protocol::messages::fetch_request::FetchTopic;
    use kafka_protocol::protocol::Encodable;

    use super::*;

    #[test]
    fn the_field_arrives_as_it_was_sent() {
        for synced in [None, Some(Offset(0)), Some(Offset(1 << 40))] {
            let partition = with(FetchPartition::default(), synced);
            let topic = FetchTopic::default().with_partitions(vec![partition]);
            let mut body = Vec::new();
            let request = FetchRequest::default().with_topics(vec![topic]);
            request.encode(&mut body, 17).unwrap();
            let received = crate::fetch_request::decode(&mut body.into(), 17).unwrap();
            assert_eq!(from_partition(&received.topics[0].partitions[0]), synced);
        }
        let malformed = FetchPartition::default().with_unknown_tagged_field(TAG, Bytes::new());
        assert_eq!(from_partition(&malformed), Some(Offset(-1)));
    }
}
