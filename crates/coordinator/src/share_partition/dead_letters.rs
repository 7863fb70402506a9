//! Dead letters: the records that tell what a share group could not process (KIP-1191).
//!
//! There is one for each record that was rejected or has used up its deliveries. Its headers say where the record came from;
//! key and value are copied if the group wants that.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::record::BatchBuilder;
use ottla_protocol::record::batch::HEADER_LEN;

/// Upper bound of the size of a record without key, value and headers.
const RECORD_OVERHEAD: usize = 40;
/// Upper bound of the size of a header without key and value.
const HEADER_OVERHEAD: usize = 10;

/// Why a group gives up a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A member has rejected it.
    Rejected,
    /// It was delivered as often as it may be.
    DeliveriesUsedUp,
}

impl Cause {
    /// The text in the header (`ShareGroupDLQManager`).
    fn message(self) -> &'static str {
        match self {
            Self::Rejected => "Offset rejected by client.",
            Self::DeliveriesUsedUp => "Offset delivery count exceeded the threshold.",
        }
    }
}

/// Consecutive records that the group has given up for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeadLetters {
    /// Offset of the first record.
    pub first: i64,
    /// Offset of the last record.
    pub last: i64,
    /// How often the records have been delivered.
    pub deliveries: i16,
    /// The reason.
    pub cause: Cause,
}

/// The partition that the records come from, and the group.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    pub(super) group: Arc<str>,
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
}

/// Key and value of a record.
pub(super) type Content = (Option<Bytes>, Option<Bytes>);

/// Keys and values by offset. Those of deleted and of corrupt records are missing.
#[derive(Clone, Debug)]
pub(super) struct Contents {
    pub(super) records: BTreeMap<i64, Content>,
    /// Offsets from here on have not been read yet.
    pub(super) end: i64,
}

impl Contents {
    /// The dead letters have headers only.
    pub(super) const NONE: Self = Self {
        records: BTreeMap::new(),
        end: i64::MAX,
    };

    /// Key and value of the record at `offset`.
    pub(super) fn key_and_value(&self, offset: i64) -> (Option<&[u8]>, Option<&[u8]>) {
        let record = self.records.get(&offset);
        record.map_or((None, None), |(key, value)| {
            (key.as_deref(), value.as_deref())
        })
    }
}

impl DeadLetters {
    /// The headers of the dead letter for the record at `offset`.
    fn headers(&self, origin: &Origin, offset: i64) -> [(&'static str, String); 6] {
        [
            ("__dlq.errors.topic", origin.topic.to_string()),
            ("__dlq.errors.partition", origin.partition.to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", origin.group.to_string()),
            ("__dlq.errors.delivery.count", self.deliveries.to_string()),
            ("__dlq.errors.message", self.cause.message().to_owned()),
        ]
    }
}

/// The next batch of dead letters, from the one for offset `from` on, and the offset from which the batch after it begins.
/// There is at least one in it; a record that is too large for the topic is not copied.
pub(super) fn next_batch(
    letters: &[DeadLetters],
    from: i64,
    origin: &Origin,
    contents: &Contents,
    max_bytes: usize,
    now: Timestamp,
) -> (BatchBuilder, i64) {
    let (mut batch, mut next) = (BatchBuilder::new(), from);
    let offsets = letters
        .iter()
        .flat_map(|of| (of.first.max(from)..=of.last).map(move |at| (at, of)));
    for (at, letters) in offsets {
        let headers = letters.headers(origin, at);
        let headers = headers
            .each_ref()
            .map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let of_headers = headers
            .iter()
            .map(|(key, value)| HEADER_OVERHEAD + key.len() + len(*value));
        let plain = RECORD_OVERHEAD + of_headers.sum::<usize>();
        let (mut key, mut value) = contents.key_and_value(at);
        if HEADER_LEN + plain + len(key) + len(value) > max_bytes {
            (key, value) = (None, None);
        }
        let is_full = batch.plain_size() + plain + len(key) + len(value) > max_bytes;
        if !batch.is_empty() && (is_full || contents.end <= at) {
            return (batch, at);
        }
        batch.append_with_headers(now, key, value, &headers);
        next = at + 1;
    }
    (batch, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin() -> Origin {
        Origin {
            group: "g".into(),
            topic: "orders".into(),
            partition: 3,
        }
    }

    const LETTERS: DeadLetters = DeadLetters {
        first: 10,
        last: 19,
        deliveries: 5,
        cause: Cause::DeliveriesUsedUp,
    };

    type Content = (Option<Vec<u8>>, Option<Vec<u8>>);

    /// Keys and values of a batch, and the headers of its last record.
    fn decode(batch: BatchBuilder) -> (Vec<Content>, Vec<(String, String)>) {
        let batch = batch.build().unwrap();
        let mut records = batch.records(usize::MAX).unwrap();
        let (mut contents, mut headers) = (Vec::new(), Vec::new());
        while let Some(record) = records.next().unwrap() {
            let copy = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
            contents.push((copy(record.key), copy(record.value)));
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            headers = record
                .headers
                .map(|(key, value)| (text(key), text(value.unwrap())))
                .collect();
        }
        (contents, headers)
    }

    #[test]
    fn headers_say_where_a_record_comes_from() {
        let rejected = DeadLetters {
            first: 30,
            last: 30,
            deliveries: 1,
            cause: Cause::Rejected,
        };
        let letters = [LETTERS, rejected];
        let batch = |from| {
            next_batch(
                &letters,
                from,
                &origin(),
                &Contents::NONE,
                10_000,
                Timestamp(1),
            )
        };
        let (both, next) = batch(18);
        assert_eq!(next, 31);
        let (contents, headers) = decode(both);
        assert_eq!(contents, [(None, None), (None, None), (None, None)]);
        let expected = [
            ("__dlq.errors.topic", "orders"),
            ("__dlq.errors.partition", "3"),
            ("__dlq.errors.offset", "30"),
            ("__dlq.errors.group", "g"),
            ("__dlq.errors.delivery.count", "1"),
            ("__dlq.errors.message", "Offset rejected by client."),
        ];
        let expected = expected.map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(headers, expected);
        let (_, headers) = decode(
            next_batch(
                &[LETTERS],
                19,
                &origin(),
                &Contents::NONE,
                10_000,
                Timestamp(1),
            )
            .0,
        );
        assert_eq!(headers[4].1, "5");
        assert_eq!(
            headers[5].1,
            "Offset delivery count exceeded the threshold."
        );
    }

    #[test]
    fn batches_have_the_contents_that_fit() {
        let content = |size| (None, Some(vec![7; size].into()));
        let records = [
            (10, content(300)),
            (11, content(9_000)),
            (13, content(300)),
            (15, content(300)),
        ];
        let contents = Contents {
            records: records.into(),
            end: 15,
        };
        let batch = |from, max_bytes| {
            next_batch(
                &[LETTERS],
                from,
                &origin(),
                &contents,
                max_bytes,
                Timestamp(1),
            )
        };
        let (mut at, mut sizes) = (10, Vec::new());
        while at < 15 {
            let (batch, next) = batch(at, 1_200);
            assert!(batch.plain_size() <= 1_200);
            let (contents, _) = decode(batch);
            assert_eq!(contents.len() as i64, next - at);
            let values = contents.into_iter().map(|(_, value)| value);
            sizes.extend(values.map(|value| value.map(|value| value.len())));
            at = next;
        }
        // The second one is too large, the third one was deleted.
        assert_eq!(sizes, [Some(300), None, None, Some(300), None]);
        assert_eq!(at, 15, "the rest has not been read yet");
        let (tiny, next) = batch(10, 1);
        assert_eq!((tiny.len(), next), (1, 11));
    }
}
