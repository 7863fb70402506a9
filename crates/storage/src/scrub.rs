//! Finds damage in the segments of an open log, and repairs it with the batches of other replicas.
//!
//! | Function | Reads | Does |
//! |---|---|---|
//! | [`gaps_at_start`] | the list of segments, and the last batches of those that it lacks | finds missing segments, and batches that `log repair` has removed |
//! | [`scrub`] | the next part of the log | finds the first segment that is not whole |
//! | [`examine`] | one whole segment | lists its damage |
//! | [`mend`] | one whole segment, and other replicas | writes the segment anew, and swaps it in as compaction does |
//!
//! All of them read past the page cache, because the disk is what has to be checked. None holds the log's lock meanwhile.
//! A finding counts only if the log still has the segment afterwards, and was not truncated.

mod copies;
mod damage;
pub mod mend;
mod walk;
mod window;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::batch::HEADER_LEN;

pub use copies::{Fetched, Replicas};
pub use damage::{Damage, DamageKind};
pub use mend::{Mended, mend};

use crate::checkpoint::{CLEANER_FILE, Offsets};
use crate::error::ReadError;
use crate::fs::{File, OpenMode};
use crate::lock::lock;
use crate::log_dir::log_manager::{LogManager, PartitionLog};
use crate::segment::batch_scan::parse_marker;
use crate::segment::{LOG_SUFFIX, file_name, segment_of_error};
use walk::{Part, Walk};

/// The file in a data directory that lists the logs that the current pass has not finished, each with the offset at which
/// it goes on. It has the format of Kafka's checkpoints, and Apache Kafka ignores it.
const CHECKPOINT_FILE: &str = crate::own_files::SCRUB;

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
    let mut transactional = Vec::new();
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
        if header.is_transactional() {
            let body = bytes.get(HEADER_LEN..).filter(|_| header.is_control());
            transactional.push((header, body.and_then(|body| parse_marker(&header, body))));
        }
        if scrubbed.bytes >= max_bytes && (from..walk.end).contains(&header.last_offset()) {
            scrubbed.next = Some(header.next_offset());
            break;
        }
    }
    let set = log.reader().segment_set();
    if scrubbed.suspect.is_none() && walk.is_current() {
        let offsets = from..scrubbed.next.unwrap_or(walk.end);
        let checked = log.reader().check_markers(&set, offsets, &transactional);
        scrubbed.suspect = checked.err().as_ref().and_then(segment_in);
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
pub fn examine(_logs: &LogManager, log: &PartitionLog, offset: Offset) -> io::Result<Examined> {
    let mut walk = Walk::new(log, offset)?;
    let damage = damage_in(&mut walk)?;
    if damage.is_empty() {
        log.forget_lost(walk.segment.base()..walk.end);
    }
    Ok(Examined {
        from: walk.segment.base(),
        below: (!walk.is_active).then_some(walk.end),
        damage,
    })
}

/// The damage that `walk` comes across.
fn damage_in(walk: &mut Walk<'_>) -> io::Result<Vec<Damage>> {
    let (base, mut found) = (walk.segment.base(), Vec::new());
    if walk.lacks_an_index {
        found.push(Damage::new(DamageKind::MissingIndex, base..base, 0));
    }
    while let Some(part) = walk.next() {
        match part {
            Part::Batch(..) => {}
            // It covers the whole segment.
            Part::Damage(damage) if damage.kind == DamageKind::MissingFile => found = vec![damage],
            Part::Damage(damage) => found.push(damage),
        }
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

/// The gaps in a log that was just opened that have held records, or may have.
pub fn gaps_at_start(log: &PartitionLog) -> Vec<Damage> {
    log.find_lost_ranges();
    let gaps = log.gaps_to_fill().into_iter();
    gaps.map(|it| Damage::new(DamageKind::Gap, it, 0)).collect()
}

/// The base offsets of the segments with [`gaps_at_start`].
///
/// # Errors
/// None.
pub fn suspects_at_start(log: &PartitionLog) -> io::Result<BTreeSet<Offset>> {
    let set = log.reader().segment_set();
    let gaps = gaps_at_start(log).into_iter();
    Ok(gaps.map(|gap| set.from(gap.from)[0].base()).collect())
}

/// The base offsets of the segments whose batches have no file any more, or whose transaction index is wrong.
///
/// # Errors
/// The directory cannot be listed.
pub fn with_missing_files(log: &PartitionLog) -> io::Result<Vec<Offset>> {
    let ((fs, dir), set) = (log.files(), log.reader().segment_set());
    let names: BTreeSet<_> = fs.list(&dir)?.into_iter().map(|it| it.name).collect();
    let missing = set.all().iter().filter(|segment| {
        !names.contains(&file_name(segment.base(), LOG_SUFFIX)) || segment.has_wrong_txn_index()
    });
    Ok(missing.map(|segment| segment.base()).collect())
}

/// The base offset of the segment that `error` names, if it names one. A read can go through several segments.
pub fn segment_in(error: &ReadError) -> Option<Offset> {
    segment_of_error(error)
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

    /// Make the checkpoints look as if they were written at `written`, because a start takes that for the end of a pass.
    ///
    /// # Errors
    /// A file cannot be changed.
    pub fn backdate_scrub_checkpoint(&self, written: Timestamp) -> io::Result<()> {
        for (dir, failure) in self.dirs().zip(self.dir_failures()) {
            if failure.error().is_none() {
                let path = dir.path().join(CHECKPOINT_FILE);
                self.fs()
                    .open(&path, OpenMode::Write)?
                    .set_modified(written)?;
            }
        }
        Ok(())
    }
}
