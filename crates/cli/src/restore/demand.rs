//! What a topic must allow so that it takes all records of a backup, although its configs may have changed since.

use ottla_client::producer::ProducerRecord;
use ottla_protocol::compression::Compression;
use ottla_protocol::record::BatchBuilder;

/// More than a batch with one record needs besides its key, value and headers, also with the frame of a codec.
const BATCH_OVERHEAD: usize = 200;
/// The most that the two lengths of a header take.
const HEADER_OVERHEAD: usize = 10;

/// The needs of the records that have been added.
pub(super) struct Demand {
    /// The topic's `compression.type`, unless that is `producer`.
    topic_codec: Option<Compression>,
    /// The largest batch with a single record, or the limit of the topic if that is more. Other batches can be split.
    pub(super) batch_bytes: usize,
    /// At least the size of the largest record without compression.
    pub(super) record_bytes: usize,
    pub(super) lacks_keys: bool,
}

impl Demand {
    /// For a topic that takes batches of up to `limit` bytes, and has this `compression.type`.
    pub(super) fn new(limit: usize, compression_type: Option<&str>) -> Self {
        let topic_codec = match compression_type {
            Some("uncompressed") => Some(Compression::None),
            name => (1..)
                .map_while(Compression::from_id)
                .find(|it| Some(it.name()) == name),
        };
        Self {
            topic_codec,
            batch_bytes: limit,
            record_bytes: 0,
            lacks_keys: false,
        }
    }

    /// Add a record that will be sent with `codec`.
    pub(super) fn add(&mut self, record: &ProducerRecord<'_>, codec: Compression) {
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = record.headers.iter();
        let headers = headers.map(|(key, value)| key.len() + len(*value) + HEADER_OVERHEAD);
        let plain = len(record.key) + len(record.value) + headers.sum::<usize>() + BATCH_OVERHEAD;
        self.lacks_keys |= record.key.is_none();
        self.record_bytes = self.record_bytes.max(plain);
        // No codec makes bytes grow by more than this.
        let most = plain + plain / 4;
        if most <= self.batch_bytes {
            return;
        }
        // The size that a broker's own compression gives is unknown.
        let is_stored_as_sent = self.topic_codec.is_none_or(|it| it == codec);
        let size = is_stored_as_sent.then(|| batch_size(record, codec));
        self.batch_bytes = self.batch_bytes.max(size.flatten().unwrap_or(most));
    }
}

fn batch_size(record: &ProducerRecord<'_>, codec: Compression) -> Option<usize> {
    let mut builder = BatchBuilder::new().codec(codec);
    builder.append_with_headers(record.timestamp, record.key, record.value, record.headers);
    builder.build().ok().map(|batch| batch.size())
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Timestamp;
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn the_limit_is_raised_as_far_as_needed() {
        let codecs = Vec::from_iter((0..).map_while(Compression::from_id));
        for seed in seeds(200) {
            let mut random = Random(seed);
            let len = random.index(3000);
            let value = if random.chance(50) {
                random.bytes(len)
            } else {
                vec![7; len]
            };
            let headers = vec![(&b""[..], None); random.index(300)];
            let record = ProducerRecord {
                partition: None,
                timestamp: Timestamp(5),
                key: random.chance(50).then_some(&b""[..]),
                value: Some(&value),
                headers: &headers,
            };
            let limit = random.index(3000);
            let sent = random.one_of(&codecs);
            let stored = random.one_of(&codecs[1..]);
            let size = |codec| batch_size(&record, codec).unwrap();

            let mut demand = Demand::new(limit, Some("producer"));
            demand.add(&record, sent);
            assert_eq!(demand.batch_bytes, limit.max(size(sent)));
            assert_eq!(demand.lacks_keys, record.key.is_none());
            assert!(demand.record_bytes >= size(Compression::None));

            let mut demand = Demand::new(limit, Some(stored.name()));
            demand.add(&record, sent);
            assert!(demand.batch_bytes >= size(sent).max(size(stored)));
        }
    }
}
