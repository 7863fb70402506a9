//! The file `ottla.retention-checkpoint` has what retention remembers over a restart. Apache Kafka ignores it.
//!
//! ```text
//! 0                                           version
//! 2                                           number of following lines
//! 57                                          epoch of the broker that has written the file
//! 3kQnVHbdRsOz0cRl6xZ1Sg 0 1042 0 604800000   topic id, partition, and the fields of `RetentionEntry`
//! ```

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp, TopicId};

use super::{MAX_FILE, format_checkpoint, parse_checkpoint, uuid_text};
use crate::fs::{Fs, read_small, write_atomically};

/// File name in the data directory.
pub(crate) const FILE_NAME: &str = crate::own_files::RETENTION;
/// Stands for a retention that is not known.
const UNKNOWN: &str = "-";

/// The line of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RetentionEntry {
    /// Where new readers begin.
    pub earliest: Offset,
    /// The records below this offset were taken over from Apache Kafka or from the source of a mirror.
    pub inherited_below: Offset,
    /// The `retention.ms` of the last check.
    pub retention_ms: Option<i64>,
    /// An offset at which a reader was told to begin, and when. Most lines end before it.
    pub answer: Option<(Offset, Timestamp)>,
}

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RetentionCheckpoint {
    /// The epoch of the broker that has written it.
    pub broker_epoch: i64,
    /// The partitions of that broker.
    pub entries: BTreeMap<(TopicId, PartitionIndex), RetentionEntry>,
}

impl RetentionCheckpoint {
    /// Read the file of the data directory `dir`, if it has one.
    pub fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Self>> {
        let path = dir.join(FILE_NAME);
        let invalid = || {
            let what = format!("{} is not a valid checkpoint", path.display());
            io::Error::new(io::ErrorKind::InvalidData, what)
        };
        let bytes = read_small(fs, &path, MAX_FILE)?;
        bytes
            .map(|bytes| Self::parse(&bytes).ok_or_else(invalid))
            .transpose()
    }

    /// Replace the file of the data directory `dir`.
    pub fn write(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        write_atomically(fs, &dir.join(FILE_NAME), &self.format())
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let lines = parse_checkpoint(bytes).ok()?;
        let (epoch, lines) = lines.split_first()?;
        let entries = lines.iter().map(|line| {
            let fields: Vec<_> = line.text.split_whitespace().collect();
            let [
                topic,
                index,
                earliest,
                inherited_below,
                retention_ms,
                ref answer @ ..,
            ] = fields[..]
            else {
                return None;
            };
            let entry = RetentionEntry {
                earliest: Offset(earliest.parse().ok()?),
                inherited_below: Offset(inherited_below.parse().ok()?),
                retention_ms: match retention_ms {
                    UNKNOWN => None,
                    ms => Some(ms.parse().ok()?),
                },
                answer: match answer {
                    [] => None,
                    [offset, time] => {
                        Some((Offset(offset.parse().ok()?), Timestamp(time.parse().ok()?)))
                    }
                    _ => return None,
                },
            };
            let topic = TopicId(uuid_text::parse(topic)?);
            Some(((topic, PartitionIndex(index.parse().ok()?)), entry))
        });
        Some(Self {
            broker_epoch: epoch.text.trim().parse().ok()?,
            entries: entries.collect::<Option<_>>()?,
        })
    }

    fn format(&self) -> Vec<u8> {
        let mut lines = vec![self.broker_epoch.to_string()];
        lines.extend(self.entries.iter().map(|((topic, index), entry)| {
            let ms = entry
                .retention_ms
                .map_or(UNKNOWN.to_owned(), |ms| ms.to_string());
            let answer = entry.answer.map_or(String::new(), |(offset, time)| {
                format!(" {offset} {}", time.0)
            });
            format!(
                "{topic} {index} {} {} {ms}{answer}",
                entry.earliest, entry.inherited_below
            )
        }));
        format_checkpoint(lines.into_iter())
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_checkpoint_is_read_as_it_was_written_and_not_without_a_line() {
        for seed in seeds(50) {
            let mut random = Random(seed);
            let mut checkpoint = RetentionCheckpoint {
                broker_epoch: random.below_i64(100) - 1,
                ..RetentionCheckpoint::default()
            };
            for index in 0..random.below_i64(5) as i32 {
                let entry = RetentionEntry {
                    earliest: Offset(random.below_i64(1000)),
                    inherited_below: Offset([0, 7, i64::MAX][random.index(3)]),
                    retention_ms: [None, Some(-1), Some(60_000)][random.index(3)],
                    answer: random.chance(50).then_some((Offset(3), Timestamp(5))),
                };
                let topic = TopicId(Uuid::from_u64_pair(seed, u64::MAX - seed));
                checkpoint
                    .entries
                    .insert((topic, PartitionIndex(index)), entry);
            }
            let bytes = checkpoint.format();
            assert_eq!(
                RetentionCheckpoint::parse(&bytes),
                Some(checkpoint),
                "seed {seed}"
            );
            let last_line = bytes[..bytes.len() - 1]
                .iter()
                .rposition(|byte| *byte == b'\n');
            let cut = &bytes[..random.index(last_line.unwrap())];
            assert_eq!(RetentionCheckpoint::parse(cut), None, "seed {seed}");
        }
    }
}
