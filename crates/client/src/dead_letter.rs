//! The headers with which a dead letter names its origin and describes its failure.

use super::producer::RecordHeaders;

/// How the headers for the original topic and partition begin: those of Spring's two recoverers and of its Cloud Stream,
/// of Connect, of Streams, of share groups, and of Quarkus.
const ORIGINS: [&str; 7] = [
    "kafka_dlt-original-",
    "kafka_original-",
    "x-original-",
    "__connect.errors.",
    "__streams.errors.",
    "__dlq.errors.",
    "dead-letter-",
];
/// How the headers about a failure begin. Applications have their own with `x-original-` and `x-exception-`.
const FAILURES: [&str; 15] = [
    "kafka_dlt-",
    "kafka_original-",
    "kafka_exception-",
    "retry_topic-",
    "x-original-topic",
    "x-original-partition",
    "x-original-offset",
    "x-original-timestamp",
    "x-exception-fqcn",
    "x-exception-message",
    "x-exception-stacktrace",
    "__connect.errors.",
    "__streams.errors.",
    "__dlq.errors.",
    "dead-letter-",
];

/// Where a record was when its processing failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin<'a> {
    /// The topic.
    pub topic: &'a str,
    /// `None` if the headers do not name it.
    pub partition: Option<i32>,
}

/// The origins of a dead letter. One that has failed in several topics names the first of them first.
pub fn origins<'a>(headers: &[(&'a [u8], Option<&'a [u8]>)]) -> Vec<Origin<'a>> {
    let mut origins = Vec::new();
    // Each failure appends one header of each name, so the n-th partition belongs to the n-th topic.
    let mut partitions = ORIGINS.map(|prefix| {
        let all = headers.iter();
        all.filter(move |(name, _)| is_named(name, prefix, "partition"))
    });
    for (name, value) in headers {
        let Some(family) = ORIGINS.iter().position(|it| is_named(name, it, "topic")) else {
            continue;
        };
        let partition = partitions[family].next().and_then(|(_, it)| number((*it)?));
        if let Some(topic) = value.and_then(|it| str::from_utf8(it).ok()) {
            origins.push(Origin { topic, partition });
        }
    }
    origins
}

/// The partition of `topic` that a dead letter comes from.
pub fn partition_in(headers: RecordHeaders<'_>, topic: &str) -> Option<i32> {
    let mut origins = origins(headers).into_iter();
    origins.find_map(|it| it.partition.filter(|_| it.topic == topic))
}

/// Whether a dead letter has the header `name` because of its failure.
pub fn is_of_failure(name: &[u8]) -> bool {
    FAILURES.iter().any(|it| name.starts_with(it.as_bytes()))
}

fn is_named(name: &[u8], prefix: &str, suffix: &str) -> bool {
    name.strip_prefix(prefix.as_bytes()) == Some(suffix.as_bytes())
}

/// Spring writes four bytes, and the others write digits. Four digits would be far too large as a binary number.
fn number(bytes: &[u8]) -> Option<i32> {
    let decimal = str::from_utf8(bytes).ok().and_then(|it| it.parse().ok());
    let binary = || bytes.try_into().ok().map(i32::from_be_bytes);
    decimal.or_else(binary).filter(|it| *it >= 0)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn each_topic_has_the_partition_of_its_own_failure() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let mut headers = Vec::new();
            let mut expected = Vec::new();
            for topic in ["orders", "orders-retry-1", "orders-retry-2"] {
                let prefix = random.one_of(&ORIGINS);
                let limit = random.one_of(&[10, 300, 20_000]);
                let partition = random.below(limit) as i32;
                let bytes = if random.chance(50) {
                    partition.to_string().into_bytes()
                } else {
                    partition.to_be_bytes().to_vec()
                };
                let mut added = [
                    (format!("{prefix}topic"), topic.as_bytes().to_vec()),
                    (format!("{prefix}partition"), bytes),
                    (format!("{prefix}offset"), random.bytes(8)),
                    ("partition".to_owned(), b"7".to_vec()),
                ];
                random.shuffle(&mut added);
                headers.extend(added);
                expected.push((topic, partition));
            }
            let headers = headers.iter();
            let headers = Vec::from_iter(headers.map(|it| (it.0.as_bytes(), Some(&it.1[..]))));
            assert_eq!(origins(&headers)[0].topic, "orders");
            for (topic, partition) in expected {
                assert_eq!(partition_in(&headers, topic), Some(partition));
            }
            assert_eq!(partition_in(&headers, "other"), None);
            let own = headers.iter().filter(|(name, _)| !is_of_failure(name));
            assert_eq!(own.count(), 3);
        }
    }

    #[test]
    fn an_invalid_partition_is_none() {
        for invalid in [&b"-1"[..], b"\xff\xff\xff\xff", b"", b"one"] {
            let headers: RecordHeaders<'_> = &[
                (b"x-original-topic", Some(b"t")),
                (b"x-original-partition", Some(invalid)),
            ];
            let origin = Origin {
                topic: "t",
                partition: None,
            };
            assert_eq!(origins(headers), [origin]);
        }
    }
}
