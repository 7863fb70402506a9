//! Makes segments roll, expire and be compacted, and finds out from a broker's files whether they did.

use std::path::Path;

use super::cluster::Topic;
use super::schedule::Schedule;
use super::{PARTITIONS, RECORDS};
use crate::error::{Context, Result};

/// Base offset and size of the segments of a partition, in their order.
type Segments = Vec<(u64, u64)>;

/// The number of partitions in which each thing happened.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Upkeep {
    pub(super) rolled: usize,
    pub(super) expired: usize,
    pub(super) compacted: usize,
}

/// The configs of the topic `index`.
pub(super) fn configs(index: usize, schedule: Schedule) -> Vec<(&'static str, String)> {
    let age = schedule.segment_age().as_millis();
    let mut configs = vec![
        ("segment.ms", age.to_string()),
        ("segment.jitter.ms", (age / 2).to_string()),
        ("file.delete.delay.ms", "5000".into()),
    ];
    match index {
        // The lag lets the consumers see every record.
        0 => configs.extend([
            ("cleanup.policy", "compact".into()),
            ("min.compaction.lag.ms", age.to_string()),
        ]),
        _ => configs.push(("retention.ms", age.to_string())),
    }
    configs
}

/// The segments of all partitions in the data directory `data`.
pub(super) fn list(data: &Path, topics: &[Topic]) -> Result<Vec<Segments>> {
    let dirs = topics.iter().flat_map(|topic| {
        (0..PARTITIONS).map(|index| data.join(format!("{}-{index}", topic.name)))
    });
    dirs.map(|dir| {
        let files = std::fs::read_dir(&dir).context(format!("listing {}", dir.display()))?;
        let mut segments = Segments::from_iter(files.flatten().filter_map(|file| {
            let base = file
                .file_name()
                .to_str()?
                .strip_suffix(".log")?
                .parse()
                .ok()?;
            Some((base, file.metadata().ok()?.len()))
        }));
        segments.sort_unstable();
        Ok(segments)
    })
    .collect()
}

impl Upkeep {
    /// What happened between two lists, if each batch has `batch_len` bytes.
    pub(super) fn between(before: &[Segments], after: &[Segments], batch_len: u64) -> Self {
        let active = |segments: &Segments| segments.last().map_or(0, |last| last.0);
        let removed = |segments: &Segments| {
            let closed: u64 = segments.iter().rev().skip(1).map(|segment| segment.1).sum();
            (active(segments) / RECORDS as u64 * batch_len).saturating_sub(closed)
        };
        let mut upkeep = Self::default();
        for (index, (before, after)) in before.iter().zip(after).enumerate() {
            upkeep.rolled += usize::from(active(after) > active(before));
            let shrunk = if index < PARTITIONS {
                &mut upkeep.compacted
            } else {
                &mut upkeep.expired
            };
            *shrunk += usize::from(removed(after) > removed(before));
        }
        upkeep
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_removed_bytes_count_as_compacted_or_expired() {
        let before = vec![vec![(0, 100)]; PARTITIONS + 2];
        let mut after = before.clone();
        after[0] = vec![(0, 100), (30, 100)];
        after[1] = vec![(0, 300), (30, 100)];
        after[PARTITIONS] = vec![(30, 100)];
        assert_eq!(
            Upkeep::between(&before, &after, 100),
            Upkeep {
                rolled: 3,
                expired: 1,
                compacted: 1
            }
        );
    }
}
