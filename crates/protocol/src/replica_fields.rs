//! Tagged fields of a partition in Fetch, which only Ottla's brokers send to each other, and only to those whose
//! registration shows that they know them.
//!
//! Besides the [`synced_offset`], there is tag 20082, an offset in eight bytes: the follower is still appending the records
//! below it, and wants the next ones. Tag 20081 must not be reused, because Ottla 0.4.0 sends it.

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::FetchPartition;

use crate::ids::Offset;
use crate::synced_offset;

const READ_FROM_TAG: i32 = 20_082;

/// What a follower reports besides its fetch offset, below which it has appended all records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerProgress {
    /// Set if only the records below this offset are on its disk.
    pub synced: Option<Offset>,
    /// Set if it has received the records below this offset, but not appended them yet.
    pub read_from: Option<Offset>,
}

impl FollowerProgress {
    /// What the fields of a request say.
    pub fn from_partition(partition: &FetchPartition) -> Self {
        let fields = &partition.unknown_tagged_fields;
        if fields.is_empty() {
            return Self::default();
        }
        Self {
            synced: synced_offset::from_partition(partition),
            read_from: fields.get(&READ_FROM_TAG).and_then(decode),
        }
    }

    /// The partition with these fields.
    pub fn add_to(self, partition: FetchPartition) -> FetchPartition {
        let mut partition = synced_offset::with(partition, self.synced);
        let fields = &mut partition.unknown_tagged_fields;
        if let Some(offset) = self.read_from {
            fields.insert(READ_FROM_TAG, encode(offset));
        }
        partition
    }
}

fn encode(offset: Offset) -> Bytes {
    Bytes::copy_from_slice(&offset.0.to_be_bytes())
}

fn decode(value: &Bytes) -> Option<Offset> {
    Some(Offset(i64::from_be_bytes(value[..].try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::FetchRequest;
    use kafka_protocol::messages::fetch_request::FetchTopic;
    use kafka_protocol::protocol::Encodable;

    use super::*;

    #[test]
    fn the_fields_of_a_request_arrive_as_they_were_sent() {
        let all = FollowerProgress {
            synced: Some(Offset(3)),
            read_from: Some(Offset(1 << 40)),
        };
        for progress in [FollowerProgress::default(), all] {
            let partition = progress.add_to(FetchPartition::default());
            let topic = FetchTopic::default().with_partitions(vec![partition]);
            let mut body = Vec::new();
            let request = FetchRequest::default().with_topics(vec![topic]);
            request.encode(&mut body, 17).unwrap();
            let received = crate::fetch_request::decode(&mut body.into(), 17).unwrap();
            let received = FollowerProgress::from_partition(&received.topics[0].partitions[0]);
            assert_eq!(received, progress);
        }
    }
}
