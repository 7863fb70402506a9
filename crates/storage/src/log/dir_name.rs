//! Names of the directories in a data directory: logs of partitions, deleted logs and strays.

use ottla_protocol::ids::{PartitionIndex, TopicPartition};
use uuid::Uuid;

/// Suffix of a partition directory renamed for deletion.
pub(crate) const DELETE_SUFFIX: &str = "-delete";
/// Suffix of a stray partition directory, whose topic does not exist or was deleted.
pub(crate) const STRAY_SUFFIX: &str = "-stray";
/// Suffix of the copy of a log that is being moved to another data directory.
pub(crate) const FUTURE_SUFFIX: &str = "-future";
/// Suffix of such a copy that Apache Kafka must not use: it deletes the directory when it starts.
pub(crate) const HIDDEN_FUTURE_SUFFIX: &str = "-future-delete";
/// Maximum length of a directory name on common file systems.
const MAX_NAME: usize = 255;

/// Type of a directory, derived from its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirName {
    /// The log of a partition.
    Log(TopicPartition),
    /// A log renamed for deletion.
    Deleted,
    /// Anything else, such as strays and future replicas.
    Other,
}

impl DirName {
    /// Parse a directory name (`UnifiedLog.parseTopicPartitionName`).
    pub fn parse(name: &str) -> Self {
        if name.ends_with(DELETE_SUFFIX) && name.contains('.') {
            return Self::Deleted;
        }
        let Some((topic, partition)) = name.rsplit_once('-') else {
            return Self::Other;
        };
        let canonical = |index: &i32| *index >= 0 && index.to_string() == partition;
        let partition = partition.parse().ok().filter(canonical);
        match partition.filter(|_| is_topic_name(topic)) {
            Some(index) => Self::Log(TopicPartition {
                topic: topic.to_owned(),
                partition: PartitionIndex(index),
            }),
            None => Self::Other,
        }
    }

    /// A unique name for a log that is deleted (`-delete`) or a stray (`-stray`). If it would be too long, the topic name
    /// is truncated (`UnifiedLog.logDirNameWithSuffixCappedLength`): Apache Kafka does not start if the partition index is
    /// missing.
    pub(crate) fn with_suffix(of: &TopicPartition, unique: Uuid, suffix: &str) -> String {
        let end = format!("-{}.{}{suffix}", of.partition, unique.simple());
        let mut name = of.topic.clone();
        name.truncate(MAX_NAME - end.len());
        name + &end
    }
}

/// The possibly truncated topic name, the partition index and the unique id in the name of a deleted log's directory.
pub(crate) fn parse_deleted(name: &str) -> Option<(TopicPartition, Uuid)> {
    let (log, unique) = name.strip_suffix(DELETE_SUFFIX)?.rsplit_once('.')?;
    let (topic, partition) = log.rsplit_once('-')?;
    let of = TopicPartition {
        topic: topic.to_owned(),
        partition: PartitionIndex(partition.parse().ok()?),
    };
    Some((of, Uuid::try_parse(unique).ok()?))
}

/// Whether this is the name of a log that was renamed as a stray. The directories of a restore only end like one.
pub(crate) fn is_stray(name: &str) -> bool {
    let parts = name
        .strip_suffix(STRAY_SUFFIX)
        .and_then(|it| it.rsplit_once('.'));
    parts.is_some_and(|(_, unique)| Uuid::try_parse(unique).is_ok())
}

/// The partition index in the name of a stray.
pub(crate) fn index_of_stray(name: &str) -> Option<PartitionIndex> {
    let (log, _) = name.strip_suffix(STRAY_SUFFIX)?.rsplit_once('.')?;
    log.rsplit_once('-')?.1.parse().ok().map(PartitionIndex)
}

/// The partition in the name of the directory of a future log. `None` if the topic name may be truncated.
pub(crate) fn parse_future(name: &str) -> Option<TopicPartition> {
    let shown = match name.strip_suffix(DELETE_SUFFIX) {
        Some(_) if name.len() == MAX_NAME => return None,
        Some(shown) => shown,
        None => name,
    };
    let (log, _) = shown.strip_suffix(FUTURE_SUFFIX)?.rsplit_once('.')?;
    match DirName::parse(log) {
        DirName::Log(partition) => Some(partition),
        DirName::Deleted | DirName::Other => None,
    }
}

fn is_topic_name(name: &str) -> bool {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=249).contains(&name.len()) && name.bytes().all(legal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_directories() {
        let log = |topic: &str, index| {
            DirName::Log(TopicPartition {
                topic: topic.to_owned(),
                partition: PartitionIndex(index),
            })
        };
        let table = [
            ("a-0", log("a", 0)),
            ("a-b.c_d-12", log("a-b.c_d", 12)),
            ("a--1", log("a-", 1)),
            ("-1", DirName::Other),
            ("a-01", DirName::Other),
            ("a-", DirName::Other),
            ("a", DirName::Other),
            ("lost+found", DirName::Other),
            (
                "a-0.0123456789abcdef0123456789abcdef-delete",
                DirName::Deleted,
            ),
            ("a-0.0123456789abcdef0123456789abcdef-stray", DirName::Other),
            (
                "a-0.0123456789abcdef0123456789abcdef-future",
                DirName::Other,
            ),
        ];
        for (name, expected) in table {
            assert_eq!(DirName::parse(name), expected, "{name}");
        }
        let tp = TopicPartition {
            topic: "t".repeat(249),
            partition: PartitionIndex(1),
        };
        let name = DirName::with_suffix(&tp, Uuid::from_u128(1), DELETE_SUFFIX);
        assert_eq!((name.len(), DirName::parse(&name)), (255, DirName::Deleted));
        let (of, unique) = parse_deleted(&name).unwrap();
        assert_eq!((of.partition, unique), (tp.partition, Uuid::from_u128(1)));
        assert!(tp.topic.starts_with(&of.topic) && of.topic.len() == 213);
        assert_eq!(parse_deleted("a-0.x-delete"), None);
        let future = DirName::with_suffix(&of, unique, FUTURE_SUFFIX);
        assert_eq!(parse_future(&future), Some(of.clone()));
        let hidden = DirName::with_suffix(&of, unique, HIDDEN_FUTURE_SUFFIX);
        assert_eq!((hidden.len(), parse_future(&hidden)), (255, None));
        let short = TopicPartition {
            topic: "a.b".to_owned(),
            ..of
        };
        let hidden = DirName::with_suffix(&short, unique, HIDDEN_FUTURE_SUFFIX);
        assert_eq!(DirName::parse(&hidden), DirName::Deleted);
        assert_eq!(parse_deleted(&hidden), None);
        assert_eq!(parse_future(&hidden), Some(short));
        assert_eq!(parse_future("a-b.0-future"), None);
    }
}
