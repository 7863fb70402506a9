//! Finds damage in the segments of an open log, and mends it with the batches of other replicas.
//!
//! | Function | Reads | Does |
//! |---|---|---|
//! | [`suspects_at_start`] | the last batches of each segment | finds missing segments, and batches that `log repair` has removed |
//! | [`scrub`] | the next part of the log | finds the first segment that is not whole |
//! | [`examine`] | one whole segment | lists its damage |
//! | [`mend`] | one whole segment, and other replicas | writes the segment anew, and swaps it in as compaction does |
//!
//! All of them read past the page cache, because the disk is what has to be checked. None holds the log's lock meanwhile.
//! A finding counts only if the log still has the segment afterwards, and was not truncated.

mod copies;
mod damage;
mod mend;
mod walk;
mod window;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};

pub use copies::{Fetched, Replicas};
pub use damage::{Damage, DamageKind};
pub use mend::{Mended, mend};

use crate::checkpoint::{CLEANER_FILE, Offsets};
use crate::error::ReadError;
use crate::fs::{File, Source};
use crate::lock::lock;
use crate::log::recovery::files::is_removed;
use crate::log_dir::log_manager::{LogManager, PartitionLog};
use crate::segment::{LOG_SUFFIX, Segment, TXN_INDEX_SUFFIX, file_name, parse_offset};
use walk::{Part, Walk};

/// The file in a data directory that lists the logs that the current pass has not finished, each with the offset at which
/// it goes on. It has the format of Kafka's checkpoints, and Apache Kafka ignores it.
const CHECKPOINT_FILE: &str = "ottla.scrub-checkpoint";
/// A segment with more gaps than this was compacted earlier, perhaps on another broker.
const MAX_GAPS: usize = 16;
/// Number of segments after which [`suspects_at_start`] closes their files.
const OPEN_SEGMENTS: usize = 16;

/// How far [`scrub`] has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scrubbed {
    /// The offset at which to go on; `None` at the end of the log.
    pub next: Option<Offset>,
    /// Number of bytes read.
    pub bytes: u64,
    /// An offset in a segment that needs [`examine`].
    pub suspect: Option<Offset>,
}

/// Check the batches from offset `from` to the end of their segment, or until `max_bytes` were read.
///
/// # Errors
/// A file cannot be opened for a reason that is no damage.
pub fn scrub(log: &PartitionLog, from: Offset, max_bytes: u64) -> io::Result<Scrubbed> {
    let mut walk = Walk::new(log, from)?;
    walk.skip_to(from);
    let mut scrubbed = Scrubbed {
        next: (!walk.is_active).then_some(walk.end),
        bytes: 0,
        suspect: walk.lacks_an_index.then_some(walk.segment.base()),
    };
    while scrubbed.suspect.is_none()
        && let Some(part) = walk.next()
    {
        let Part::Batch(header, bytes) = part else {
            // This is what the examination will read.
            scrubbed.bytes += u64::from(walk.segment.size());
            scrubbed.suspect = Some(walk.segment.base());
            break;
        };
        scrubbed.bytes += bytes.len() as u64;
        if scrubbed.bytes >= max_bytes && (from..walk.end).contains(&header.last_offset()) {
            scrubbed.next = Some(header.next_offset());
            break;
        }
    }
    Ok(scrubbed)
}

/// The result of [`examine`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Examined {
    /// Base offset of the segment.
    pub from: Offset,
    /// Base offset of the next segment; `None` for the active one.
    pub below: Option<Offset>,
    /// What is wrong with it, in the order of the offsets.
    pub damage: Vec<Damage>,
}

/// List the damage in the segment that has `offset`.
///
/// # Errors
/// The log has changed meanwhile, or a file cannot be opened for a reason that is no damage.
pub fn examine(logs: &LogManager, log: &PartitionLog, offset: Offset) -> io::Result<Examined> {
    let mut walk = Walk::new(log, offset)?;
    let damage = damage_in(&mut walk, compacted_below(logs, log))?;
    if damage.is_empty() {
        log.forget_lost(walk.segment.base()..walk.end);
    }
    Ok(Examined {
        from: walk.segment.base(),
        below: (!walk.is_active).then_some(walk.end),
        damage,
    })
}

/// The damage that `walk` comes across. In a log that was compacted earlier, gaps below `compacted_below` are none.
fn damage_in(walk: &mut Walk<'_>, compacted_below: Offset) -> io::Result<Vec<Damage>> {
    let (base, mut found) = (walk.segment.base(), Vec::new());
    if walk.lacks_an_index {
        found.push(Damage::new(DamageKind::MissingIndex, base..base, 0));
    }
    let mut gaps = 0;
    while let Some(part) = walk.next() {
        match part {
            Part::Batch(..) => {}
            Part::Damage(damage) if damage.kind == DamageKind::Gap => {
                gaps += 1;
                if gaps <= MAX_GAPS && (walk.is_compacted || damage.from >= compacted_below) {
                    found.push(damage);
                }
            }
            // It covers the whole segment.
            Part::Damage(damage) if damage.kind == DamageKind::MissingFile => found = vec![damage],
            Part::Damage(damage) => found.push(damage),
        }
    }
    if gaps > MAX_GAPS {
        found.retain(|damage| damage.kind != DamageKind::Gap);
    }
    match walk.is_current() {
        true => Ok(found),
        false => Err(io::Error::other("the log has changed while it was read")),
    }
}

/// The offset up to which this broker has compacted a log. The topic may have another policy by now.
fn compacted_below(logs: &LogManager, log: &PartitionLog) -> Offset {
    if let Some(unsaved) = *lock(&log.unsaved_compaction) {
        return unsaved;
    }
    let dir = logs.dirs().nth(log.dir_index());
    let offsets = dir.and_then(|dir| dir.read_checkpoint(CLEANER_FILE).ok());
    let offset = offsets.and_then(|offsets| offsets.get(log.topic_partition()).copied());
    offset.unwrap_or(Offset(0))
}

/// The gaps in a log that was just opened, as far as they can be found quickly: the first segments of any log, and all that
/// a compacted one has lost.
pub fn gaps_at_start(log: &PartitionLog) -> Vec<Damage> {
    let gap = |offsets| Damage::new(DamageKind::Gap, offsets, 0);
    if log.lock().config().compact {
        log.find_lost_ranges();
        return log.lost_ranges().into_iter().map(gap).collect();
    }
    let set = log.reader().segment_set();
    let [first, next, ..] = set.all() else {
        return Vec::new();
    };
    let offsets = log.reader().local_start_offset()..next.base();
    let is_gap = first.size() == 0 && !offsets.is_empty();
    Vec::from_iter(is_gap.then(|| gap(offsets)))
}

/// The base offsets of the segments that may have lost records while the log was closed.
///
/// # Errors
/// The directory cannot be listed.
pub fn suspects_at_start(log: &PartitionLog) -> io::Result<BTreeSet<Offset>> {
    let (fs, dir, is_compacted) = {
        let locked = log.lock();
        (locked.fs(), locked.dir(), locked.config().compact)
    };
    if is_compacted {
        return Ok(BTreeSet::new());
    }
    let names = fs.list(&dir)?.into_iter().map(|entry| entry.name);
    let repaired = names.filter(|name| is_removed(name));
    let repaired = repaired.filter_map(|name| parse_offset(name.split_once(".log.at-")?.0));
    let mut suspects: BTreeSet<Offset> = repaired.collect();
    let set = log.reader().segment_set();
    suspects.retain(|base| *base >= set.first().base());
    let pairs: Vec<_> = set.all().windows(2).collect();
    for pairs in pairs.chunks(OPEN_SEGMENTS) {
        for pair in pairs {
            if !(pair[0].end(Source::Disk)).is_ok_and(|(_, end)| end == pair[1].base()) {
                suspects.insert(pair[0].base());
            }
        }
        log.lock().close_idle_files();
    }
    Ok(suspects)
}

/// The base offsets of the segments whose batches or aborted transactions have no file any more.
///
/// # Errors
/// The directory cannot be listed.
pub fn with_missing_files(log: &PartitionLog) -> io::Result<Vec<Offset>> {
    let (fs, dir) = {
        let locked = log.lock();
        (locked.fs(), locked.dir())
    };
    let set = log.reader().segment_set();
    let names: BTreeSet<_> = fs.list(&dir)?.into_iter().map(|it| it.name).collect();
    let lacks = |segment: &Segment, suffix| !names.contains(&file_name(segment.base(), suffix));
    let missing = set.all().iter().filter(|segment| {
        lacks(segment, LOG_SUFFIX)
            || lacks(segment, TXN_INDEX_SUFFIX) && segment.txn_index.is_empty().is_ok_and(|it| !it)
    });
    Ok(missing.map(|segment| segment.base()).collect())
}

/// The base offset of the segment that `error` names, if it names one. A read can go through several segments.
pub fn segment_in(error: &ReadError) -> Option<Offset> {
    let ReadError::Corrupt { path, .. } = error else {
        return None;
    };
    parse_offset(path.file_stem()?.to_str()?)
}

/// The base offset of the segment whose batches a reader has got in `file`, if it is one of this log.
pub fn segment_with(log: &PartitionLog, file: &Arc<dyn File>) -> Option<Offset> {
    let set = log.reader().segment_set();
    let found = set.all().iter().find(|segment| segment.log.is(file));
    found.map(|segment| segment.base())
}

/// The number of bytes in the segments from the one with offset `from` on.
pub fn bytes_from(log: &PartitionLog, from: Offset) -> u64 {
    let set = log.reader().segment_set();
    let sizes = set.from(from).iter().map(|it| u64::from(it.size()));
    sizes.sum()
}

/// What the scrubber remembers over a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubCheckpoint {
    /// The offsets at which it goes on.
    pub next: Offsets,
    /// When it was written; `None` if the scrubber has never run here.
    pub written: Option<Timestamp>,
}

impl LogManager {
    /// Read the scrubber's checkpoints. One that cannot be read counts as missing.
    pub fn scrub_checkpoint(&self) -> ScrubCheckpoint {
        let mut checkpoint = ScrubCheckpoint::default();
        for dir in self.dirs() {
            if let Ok(Some(stat)) = self.fs().stat(&dir.path().join(CHECKPOINT_FILE))
                && let Ok(offsets) = dir.read_checkpoint(CHECKPOINT_FILE)
            {
                checkpoint.next.extend(offsets);
                checkpoint.written = checkpoint.written.max(Some(stat.modified));
            }
        }
        checkpoint
    }

    /// Write each of these offsets to the data directory of its log.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write_scrub_checkpoint(&self, next: &Offsets) -> io::Result<()> {
        for (index, (dir, failure)) in self.dirs().zip(self.dir_failures()).enumerate() {
            let mut here = next.clone();
            here.retain(|id, _| self.get(id).is_some_and(|log| log.dir_index() == index));
            if failure.error().is_none() {
                dir.write_checkpoint(CHECKPOINT_FILE, &here)?;
            }
        }
        Ok(())
    }
}
