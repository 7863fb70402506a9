//! Writes a damaged segment anew, from its own good batches and the copies of other replicas.
//!
//! The new segment takes the place of the old one in the same steps as after a compaction, so the damaged bytes stay until
//! the good ones are on disk. Nothing is written unless each damaged batch of the segment has a copy. Only batches are
//! copied: all indexes are derived from them.
//!
//! Each replica compacts by itself. A copy may lack a tombstone whose records this log still has, or have records whose
//! tombstone is gone here. Then the segments that may have these are replaced by copies as well.

use std::ops::Range;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::BatchHeader;

use super::copies::{Copies, Replicas};
use super::damage::{Damage, DamageKind};
use super::walk::{Part, Walk};
use super::{compacted_below, damage_in};
use crate::cleaner::output::{Output, remove_leftovers};
use crate::cleaner::swap::{ReplacedSegments, replace_segments};
use crate::cleaner::{CleanError, flush, mark_as_dirty};
use crate::log::log_config::LogConfig;
use crate::log::producer_state::ProducerState;
use crate::log::recovery::{Indexer, aborted_in, readable_entries};
use crate::log_dir::log_manager::{LogManager, PartitionLog};
use crate::segment::Segment;

/// Number of bytes written at once.
const CHUNK: usize = 256 << 10;

/// What [`mend`] has achieved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mended {
    /// The log has changed, and has to be examined again. One call fills at most one segment.
    Changed,
    /// The replicas that answer have no copy, but others may.
    NoCopyYet,
    /// No other replica has a copy that fits.
    NoCopy,
}

/// Repair the segment that has `offset`. `pace` is called with the number of bytes written, and returns false to cancel. It
/// is first called when the copies are known to exist.
///
/// # Errors
/// As for a compaction. The segment is then unchanged.
pub fn mend(
    logs: &LogManager,
    log: &Arc<PartitionLog>,
    offset: Offset,
    replicas: &dyn Replicas,
    now: Timestamp,
    pace: &dyn Fn(u64) -> bool,
) -> Result<Mended, CleanError> {
    let _no_compaction = log.hold_rewrites();
    if log.is_moving() {
        return Err(CleanError::GivenUp);
    }
    let mut walk = Walk::new(log, offset)?;
    let epochs = log.reader().leader_epochs();
    let (start, config) = (
        log.reader().local_start_offset(),
        log.lock().config().clone(),
    );
    let base = log.reader().segment_set().from(start)[0].base();
    let compacted_below = compacted_below(logs, log);
    let mending = Mending {
        log,
        copies: Copies {
            replicas,
            epochs: &epochs,
            is_compacted: config.compact || walk.segment.base() < compacted_below,
            deleted: base..start.max(base),
        },
        config,
        compacted_below,
        now,
    };
    let (mut plan, mut outcome) = (Vec::new(), Mended::NoCopy);
    for damage in damage_in(&mut walk)? {
        match mending.find_copy(&damage)? {
            Ok((first, fit)) => plan.push((damage, first, fit)),
            Err(lack) if damage.kind != DamageKind::Gap => return Ok(lack),
            Err(Mended::NoCopyYet) => outcome = Mended::NoCopyYet,
            Err(_) => {}
        }
    }
    let Some((first, ..)) = plan.first().copied() else {
        return Ok(outcome);
    };
    if !pace(0) {
        return Err(CleanError::GivenUp);
    }
    if walk.is_active {
        log.lock().split(now)?;
        return Ok(Mended::Changed);
    }
    // The journal names positions in the old segment, and recovery must not take a gap for the end of the log.
    flush(logs, log)?;
    // Missing segments get files of their own, because together they may be larger than a segment can be.
    let is_after_segment = |it: &Damage| it.kind == DamageKind::Gap && it.below == walk.end;
    if walk.segment.size() > 0 {
        plan.retain(|(damage, ..)| !is_after_segment(damage));
    }
    match plan.is_empty() {
        true => {
            let _names = log.hold_names();
            (log.lock()).insert_empty(&walk.segment, first.from, walk.generation)?;
        }
        false if plan.iter().any(|(.., fit)| *fit == Fit::WithOtherSegments) => {
            mending.replace_around(walk.segment.base(), pace)?;
        }
        false => mending.rewrite(&mut walk, &plan, pace)?,
    }
    Ok(Mended::Changed)
}

/// Whether a copy can stand in for damaged batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fit {
    Alone,
    /// It may be compacted further than the rest of this log, or less far.
    WithOtherSegments,
}

/// The batches that have come back for one damaged place.
struct Copied {
    offsets: Range<Offset>,
    /// No replica has further batches below this offset.
    settled: Offset,
}

struct Mending<'a> {
    log: &'a PartitionLog,
    config: LogConfig,
    compacted_below: Offset,
    copies: Copies<'a>,
    now: Timestamp,
}

impl Mending<'_> {
    /// The replica to ask first for a copy of `damage`, or why there is none.
    fn find_copy(&self, damage: &Damage) -> Result<Result<(usize, Fit), Mended>, CleanError> {
        if damage.kind == DamageKind::MissingIndex {
            return Ok(Ok((0, Fit::Alone)));
        }
        let mut best = Err(Mended::NoCopy);
        for first in 0..self.copies.replicas.count() {
            let mut received = 0;
            let is_certain = self.copies.fetch(first, damage, |_, bytes| {
                received += bytes.len() as u64;
                Ok(damage.kind != DamageKind::Gap)
            })?;
            match self.fit(damage, received, is_certain) {
                Some(Fit::Alone) => return Ok(Ok((first, Fit::Alone))),
                Some(fit) => best = Ok((first, fit)),
                None if !is_certain => best = best.or(Err(Mended::NoCopyYet)),
                None => {}
            }
        }
        Ok(best)
    }

    /// How `received` bytes of other replicas can stand in for the damaged ones.
    fn fit(&self, damage: &Damage, received: u64, is_certain: bool) -> Option<Fit> {
        let is_gap = damage.kind == DamageKind::Gap;
        if damage.bytes > 0 && received == damage.bytes {
            return Some(Fit::Alone);
        }
        if !self.copies.is_compacted {
            let fits = damage.bytes == 0 && received > 0 && (is_gap || is_certain);
            return fits.then_some(Fit::Alone);
        }
        // A smaller copy does no harm if the records before its tombstones and markers are gone here too, or if it is too
        // early for their removal.
        let horizon = self.now.0.saturating_sub(self.config.delete_retention_ms);
        let may_be_smaller = damage.below <= self.compacted_below
            || damage.after.is_none_or(|after| after.0 > horizon);
        let may_have_more = match damage.bytes {
            0 => received > 0 && damage.from < self.compacted_below,
            bytes => received > bytes,
        };
        match may_be_smaller && !may_have_more {
            true if is_gap => (received > 0).then_some(Fit::Alone),
            true => is_certain.then_some(Fit::Alone),
            false => is_certain.then_some(Fit::WithOtherSegments),
        }
    }

    /// Replace the segment at `damaged`, all earlier ones and all that were compacted by the batches of the other replicas.
    /// In this order no record outlasts its tombstone if it is interrupted, and the damage is there until the end.
    fn replace_around(
        &self,
        damaged: Offset,
        pace: &dyn Fn(u64) -> bool,
    ) -> Result<(), CleanError> {
        mark_as_dirty(self.log)?;
        let set = self.log.reader().segment_set();
        let closed = set.from(self.log.reader().local_start_offset()).windows(2);
        let bases = closed.map(|pair| pair[0].base());
        let later = (bases.clone()).filter(|base| damaged < *base && *base < self.compacted_below);
        let order = Vec::from_iter(later.rev().chain(bases.filter(|base| *base <= damaged)));
        // It would keep the files of all replaced segments open.
        drop(set);
        for base in order {
            let mut walk = Walk::new(self.log, base)?;
            walk.discard();
            if let Some(Part::Damage(damage)) = walk.next() {
                self.rewrite(&mut walk, &[(damage, 0, Fit::WithOtherSegments)], pace)?;
            }
            self.log.forget_lost(base..walk.end);
        }
        Ok(())
    }

    /// Replace the segment. `plan` has the damage to repair, each with the replica to ask first.
    fn rewrite(
        &self,
        walk: &mut Walk<'_>,
        plan: &[(Damage, usize, Fit)],
        pace: &dyn Fn(u64) -> bool,
    ) -> Result<(), CleanError> {
        let (fs, dir) = {
            let locked = self.log.lock();
            (locked.fs(), locked.log_path())
        };
        let pace = |bytes| pace(bytes).then_some(()).ok_or(CleanError::GivenUp);
        let (old, base) = (Arc::clone(&walk.segment), walk.segment.base());
        let written = Output::create(&fs, &dir, base, CHUNK, &pace)
            .and_then(|output| self.write(walk, plan, output));
        let (new, producers, copied) = written.inspect_err(|_| {
            // Files that cannot be deleted now are deleted by the next attempt or the next start.
            let _ = remove_leftovers(&*fs, &dir.get(), base);
        })?;
        let old = ReplacedSegments {
            segments: vec![old],
            generation: walk.generation,
            are_damaged: true,
        };
        replace_segments(self.log, &fs, &dir, new, &old)?;
        self.log.count_mend();
        let mut lost = self.log.lost_ranges();
        lost.retain(|it| {
            copied
                .iter()
                .all(|copy| it.start < copy.offsets.start || copy.settled < it.end)
        });
        (copied.into_iter()).for_each(|copy| self.log.forget_lost(copy.offsets));
        Ok(self
            .log
            .lock()
            .correct_after(base, producers, &lost, self.now)?)
    }

    /// Returns the new segment, the producers after it, and what was copied.
    fn write(
        &self,
        walk: &mut Walk<'_>,
        plan: &[(Damage, usize, Fit)],
        mut output: Output<'_>,
    ) -> Result<(Segment, ProducerState, Vec<Copied>), CleanError> {
        let mut indexer = Indexer::new(self.config.index_interval_bytes, 0);
        let mut push = |header: &BatchHeader, bytes: &[u8]| -> Result<(), CleanError> {
            let written = output.push(header, &[bytes])?;
            Ok(indexer.add(output.segment(), &written)?)
        };
        // Only a new segment can grow beyond its old size by much.
        let limit = match walk.segment.size() {
            0 => u64::from(self.config.segment_bytes),
            _ => u64::MAX,
        };
        let mut copied = Vec::new();
        walk.rewind();
        while let Some(part) = walk.next() {
            let damage = match part {
                Part::Batch(header, bytes) => {
                    push(&header, bytes)?;
                    continue;
                }
                Part::Damage(damage) => damage,
            };
            let Some((_, first, fit)) = plan.iter().find(|(planned, ..)| *planned == damage) else {
                match damage.kind {
                    DamageKind::Gap => continue,
                    _ => return Err(CleanError::GivenUp),
                }
            };
            let (mut received, mut next, mut settled) = (0, damage.from, damage.below);
            let is_certain = self.copies.fetch(*first, &damage, |header, bytes| {
                let size = received + bytes.len() as u64;
                if received > 0 && size > limit && *fit == Fit::Alone {
                    settled = next;
                    return Ok(false);
                }
                (received, next) = (size, header.next_offset());
                push(header, bytes).map(|()| true)
            })?;
            let fits = match fit {
                Fit::Alone => self.fit(&damage, received, is_certain) == Some(Fit::Alone),
                Fit::WithOtherSegments => is_certain,
            };
            if !fits {
                return Err(CleanError::GivenUp);
            }
            copied.push(Copied {
                offsets: damage.from..next,
                settled: if is_certain { settled } else { next },
            });
        }
        indexer.finish(output.segment())?;
        output.write_out()?;
        let mut segments = self.log.lock().closed_segments();
        let mut producers = segments.producers_before(walk.segment.base(), self.now)?;
        let aborted = aborted_in(
            output.segment(),
            &readable_entries(&walk.segment)?,
            &mut producers,
        )?;
        Ok((output.finish(&aborted)?, producers, copied))
    }
}
