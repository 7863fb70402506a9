//! Closes the active segment without a change that clients could see.
//!
//! A backup can only link a closed segment, and a repair can only replace one. After a roll, retention and compaction would
//! take its records earlier than Apache Kafka does. So they *split* the segment instead: the log goes on in new files, but
//! retention, compaction, the next roll and the remote tier take the parts as one segment.
//!
//! The file `ottla.splits` has a line `BASE FIRST_BASE BYTES FIRST_TIMESTAMP MAX_TIMESTAMP` for each part but the first. It
//! is not synced, because without it the parts are ordinary segments. That is also what they are to Apache Kafka.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};

use super::Log;
use crate::error::AppendError;
use crate::fs::{OpenMode, read_small, temporary, write_all_at};
use crate::lock::lock;
use crate::own_files::SPLITS;
use crate::segment::Segment;
use crate::segment::segment_set::SegmentSet;

/// Enough for 100,000 parts.
pub(super) const MAX_FILE: usize = 8 << 20;

/// What a segment held when it was split. It still counts after DeleteRecords has removed the earlier parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Split {
    first_base: Offset,
    pub(super) bytes: u32,
    pub(super) first_timestamp: Timestamp,
    max_timestamp: Timestamp,
}

impl Split {
    /// Whether compaction could still merge the parts with this offset. Indexes have 31 bits for it.
    pub(super) fn can_hold(&self, offset: Offset) -> bool {
        offset.0.saturating_sub(self.first_base.0) <= i32::MAX.into()
    }
}

/// The splits of a log, each by the base offset of the part that follows it.
pub(super) type Splits = BTreeMap<Offset, Split>;

/// A segment with all its parts. Most have only one.
pub(crate) struct WholeSegment<'a> {
    pub(crate) parts: &'a [Arc<Segment>],
    /// The split before the first of `parts`, if the earlier ones are gone.
    pub(super) earlier: Option<Split>,
}

impl WholeSegment<'_> {
    pub(crate) fn base(&self) -> Offset {
        self.parts[0].base()
    }

    pub(crate) fn size(&self) -> u64 {
        self.parts.iter().map(|part| u64::from(part.size())).sum()
    }

    /// `LogSegment.largestTimestamp`: without timestamps or without records, it is the time of the last file.
    pub(crate) fn largest_timestamp(&self) -> io::Result<Timestamp> {
        let mut largest = self.earlier.map_or(Timestamp::NONE, |it| it.max_timestamp);
        for part in self.parts.iter().filter(|part| part.size() > 0) {
            largest = largest.max(part.max_timestamp()?.timestamp);
        }
        match largest.0 {
            0.. => Ok(largest),
            _ => self.modified(),
        }
    }

    /// As [`Self::largest_timestamp`], but a segment that has never had a record has none.
    pub(super) fn newest_timestamp(&self) -> io::Result<Timestamp> {
        if self.size() == 0 && self.earlier.is_none() {
            return Ok(Timestamp::NONE);
        }
        self.largest_timestamp()
    }

    /// When its last file was changed.
    pub(super) fn modified(&self) -> io::Result<Timestamp> {
        self.parts[self.parts.len() - 1].log.modified()
    }
}

/// The segments of `set` as they would be without splits.
pub(super) fn whole_segments<'a>(splits: &Splits, set: &'a SegmentSet) -> Vec<WholeSegment<'a>> {
    let split_before = |part: &Segment| splits.get(&part.base()).copied();
    // A split no longer counts once compaction has merged the parts before it with an earlier segment.
    let belong_together = |part: &Arc<Segment>, next: &Arc<Segment>| {
        split_before(next).is_some_and(|split| split.first_base <= part.base())
    };
    let whole = |parts: &'a [Arc<Segment>]| WholeSegment {
        parts,
        earlier: split_before(&parts[0]).filter(|_| Arc::ptr_eq(&parts[0], set.first())),
    };
    set.all().chunk_by(belong_together).map(whole).collect()
}

impl Log {
    /// Let the active segment go on in new files, unless it is empty.
    pub(crate) fn split(&mut self, now: Timestamp) -> Result<(), AppendError> {
        self.check_online()?;
        if self.active.size() == 0 {
            return Ok(());
        }
        let split = self.next_split().map_err(|error| self.io_error(error))?;
        let before = self.roll;
        // Retention and compaction do not lock the log, and must never see the new part without its split.
        lock(&self.reader.splits).insert(self.end, split);
        let rolled = self.roll(now);
        self.roll.created = before.created;
        self.roll.jitter_ms = before.jitter_ms;
        self.drop_unused_splits();
        self.save_splits();
        rolled
    }

    /// Keep appends out of a file that a backup shares. It becomes the active one again if the segment after it is lost.
    pub(super) fn split_if_shared(&mut self, now: Timestamp) {
        if self.active.size() > 0
            && matches!(self.fs.has_hard_links(&self.active.log.path()), Ok(true))
            && let Err(error) = self.split(now)
        {
            tracing::warn!(segment = %self.active.log.path().display(), %error, "cannot close a segment that a backup shares: new records may damage that backup");
        }
    }

    fn next_split(&mut self) -> io::Result<Split> {
        let earlier = self.roll.split.unwrap_or(Split {
            first_base: self.active.base(),
            bytes: 0,
            first_timestamp: self.first_active_timestamp()?,
            max_timestamp: Timestamp::NONE,
        });
        Ok(Split {
            bytes: earlier.bytes.saturating_add(self.active.size()),
            max_timestamp: (earlier.max_timestamp).max(self.active.max_timestamp()?.timestamp),
            ..earlier
        })
    }

    /// A roll is due while the active part is still empty, so that becomes a segment of its own.
    pub(super) fn turn_split_into_roll(&mut self, now: Timestamp) {
        let split = lock(&self.reader.splits).remove(&self.active.base());
        if split.is_some() {
            self.roll = self.fresh_roll_state(now);
            self.save_splits();
        }
    }

    /// The split after which the active segment began, if there was one.
    pub(super) fn active_split(&self) -> Option<Split> {
        lock(&self.reader.splits).get(&self.active.base()).copied()
    }

    /// Forget the splits that a truncation has removed, because the log may roll at their offsets later.
    pub(super) fn truncate_splits(&self) {
        let removed = lock(&self.reader.splits).split_off(&self.end);
        if !removed.is_empty() {
            self.save_splits();
        }
    }

    /// Forget the splits at which no part begins any more.
    fn drop_unused_splits(&self) {
        let set = self.reader.segment_set();
        lock(&self.reader.splits).retain(|base, _| set.from(*base)[0].base() == *base);
    }

    /// Read the file. Lines that cannot be read are skipped.
    pub(super) fn load_splits(&mut self) {
        let bytes = read_small(&*self.fs, &self.dir.join(SPLITS), MAX_FILE).unwrap_or_default();
        let bytes = bytes.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        *lock(&self.reader.splits) = text.lines().filter_map(parse).collect();
        self.drop_unused_splits();
        self.roll.split = self.active_split();
    }

    /// Replace the file. It is never written in place, because backups share it.
    fn save_splits(&self) {
        let text: String = lock(&self.reader.splits).iter().map(format).collect();
        let path = self.dir.join(SPLITS);
        let new = temporary(&path);
        let saved = (self.fs.open(&new, OpenMode::Truncate))
            .and_then(|file| write_all_at(&*file, &[text.as_bytes()], 0))
            .and_then(|()| self.fs.rename(&new, &path));
        if let Err(error) = saved {
            tracing::warn!(path = %path.display(), %error, "cannot note where segments were split: after a restart, their parts may expire separately");
        }
    }
}

fn format((base, split): (&Offset, &Split)) -> String {
    format!(
        "{base} {} {} {} {}\n",
        split.first_base, split.bytes, split.first_timestamp.0, split.max_timestamp.0
    )
}

fn parse(line: &str) -> Option<(Offset, Split)> {
    let mut words = line.split(' ');
    let mut next = || words.next()?.parse::<i64>().ok();
    let base = Offset(next()?);
    let split = Split {
        first_base: Offset(next()?),
        bytes: next()?.try_into().ok()?,
        first_timestamp: Timestamp(next()?),
        max_timestamp: Timestamp(next()?),
    };
    Some((base, split))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use ottla_protocol::ids::LeaderEpoch;
    use ottla_protocol::record::BatchBuilder;
    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use crate::fs::crash::CrashFs;
    use crate::retention::Retention;
    use crate::{AppendOrigin, Fs, LogConfig, Opening};

    const NOW: Timestamp = Timestamp(1000);

    fn open(fs: Arc<dyn Fs>, log_start_offset: Offset) -> Log {
        let config = LogConfig {
            segment_bytes: 2000,
            segment_ms: 500,
            ..LogConfig::default()
        };
        let opening = Opening {
            log_start_offset,
            ..Opening::UNKNOWN
        };
        let opened = Log::open(fs, Path::new("/t-0"), None, config, opening, NOW);
        opened.unwrap().0
    }

    fn step(log: &mut Log, mut random: Random) {
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        match random.below(12) {
            0 => {
                let offset = end.plus(-(random.below(6) as i64));
                log.advance_start(offset.max(start)).unwrap();
            }
            1 | 2 => {
                let limits = Retention {
                    ms: random.below(400) as i64,
                    bytes: 1 + random.below(8000) as i64,
                };
                let expiry = log.reader.expired_segments(&limits, end, NOW).unwrap();
                log.expire(&expiry, NOW).unwrap();
            }
            3 => *log = open(log.fs(), start),
            _ => {
                let mut batch = BatchBuilder::new();
                let value = vec![0; random.index(500)];
                batch.append(Timestamp(random.below(1000) as i64), None, Some(&value));
                let batch = batch.build().unwrap();
                (log.append(batch, LeaderEpoch(0), AppendOrigin::Client, NOW)).unwrap();
            }
        }
    }

    /// The first offset that can be read of each segment.
    fn starts(log: &Log) -> BTreeSet<Offset> {
        let set = log.reader.segment_set();
        let wholes = log.reader.whole_segments(&set);
        BTreeSet::from_iter((wholes.iter()).map(|it| it.base().max(log.log_start_offset())))
    }

    #[test]
    fn a_log_that_is_split_rolls_and_expires_as_one_that_is_not() {
        for seed in seeds(100) {
            let mut random = Random(seed);
            let [mut plain, mut split] =
                [(); 2].map(|()| open(Arc::new(CrashFs::default()), Offset(0)));
            for number in 0..120 {
                let choice = random.bits();
                step(&mut plain, Random(choice));
                step(&mut split, Random(choice));
                if random.below(3) == 0 {
                    split.split(NOW).unwrap();
                    assert_eq!(split.active.size(), 0);
                }
                assert_eq!(starts(&split), starts(&plain), "seed {seed}, step {number}");
            }
        }
    }
}
