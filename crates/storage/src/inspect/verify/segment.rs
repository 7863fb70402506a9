//! Checks a segment in one pass: the checksum of every batch, and the index entries for it.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerId, Timestamp};

use super::{Finding, LogCheck, Remedy, Severity};
use crate::fs::File;
use crate::inspect::entries::{self, Entries};
use crate::inspect::{Batch, BatchWalk};
use crate::log::leader_epoch;
use crate::log_dir::METADATA_TOPIC;
use crate::segment::offset_index::OffsetPosition;
use crate::segment::time_index::TimestampOffset;
use crate::segment::transaction_index::AbortedTxn;
use crate::segment::{INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, file_name};

/// Check the segment with base offset `base`, and advance the end offset in the report.
pub(super) fn check(log: &mut LogCheck<'_>, base: Offset, active: bool) -> io::Result<()> {
    let Some(file) = log.open(&file_name(base, LOG_SUFFIX))? else {
        return Ok(());
    };
    let index = log.open(&file_name(base, INDEX_SUFFIX))?;
    let times = log.open(&file_name(base, TIME_INDEX_SUFFIX))?;
    let aborted = log.open(&file_name(base, TXN_INDEX_SUFFIX))?;
    log.report.bytes += file.len()?;
    for (missing, suffix) in [
        (index.is_none(), INDEX_SUFFIX),
        (times.is_none(), TIME_INDEX_SUFFIX),
    ] {
        if missing {
            let path = log.dir.join(file_name(base, suffix));
            let what = "is missing; the next start rebuilds it".to_owned();
            log.report.add_finding(Severity::Warning, path, what, None);
        }
    }
    let mut positions = index
        .as_deref()
        .map(|file| IndexCheck::new(log, base, file));
    let mut times = times.as_deref().map(|file| TimeCheck::new(log, base, file));
    let mut aborted = TxnCheck::new(log, base, aborted.as_deref());
    let end = check_batches(
        log,
        base,
        &*file,
        &mut positions,
        &mut times,
        &mut aborted,
        active,
    )?;
    // The indexes may be right about batches that this release cannot read.
    let Some(end) = end else {
        return Ok(());
    };
    if let Some(check) = positions {
        check.finish(log)?;
    }
    if let Some(check) = times {
        check.finish(log, end, active)?;
    }
    aborted.finish(log)
}

/// Check the batches of a segment. Returns their end offset, or `None` if one has an unknown format.
fn check_batches(
    log: &mut LogCheck<'_>,
    base: Offset,
    file: &dyn File,
    positions: &mut Option<IndexCheck<'_>>,
    times: &mut Option<TimeCheck<'_>>,
    aborted: &mut TxnCheck<'_>,
    active: bool,
) -> io::Result<Option<Offset>> {
    let path = log.dir.join(file_name(base, LOG_SUFFIX));
    let mut walk = BatchWalk::new(file, base)?;
    let mut end = base;
    let mut epoch_fault = None;
    let mut has_cleared_epochs = false;
    let mut index = positions
        .as_ref()
        .map(|it| entries::offset_index(it.file, base));
    while let Some(batch) = next_batch(log, &path, &mut walk, index.as_mut(), aborted, active)? {
        let header = &batch.header;
        log.report.batches += 1;
        log.report.records += u64::try_from(header.records_count()).unwrap_or(0);
        if !walk.has_valid_crc(&batch)? {
            log.report.add(Finding {
                severity: log.severity_at(header.base_offset()),
                path: path.clone(),
                position: Some(batch.position),
                what: format!(
                    "the batch with offsets {} to {} has an invalid CRC",
                    header.base_offset(),
                    header.last_offset()
                ),
                remedy: Some(Remedy::RemoveBatch(batch.size)),
            });
        }
        // A message of format v0 or v1 clears the epochs, so the checkpoint need not have those before it. It may have
        // become a batch without an epoch since.
        if header.leader_epoch() == LeaderEpoch::NONE {
            epoch_fault = None;
            if !std::mem::replace(&mut has_cleared_epochs, true) && log.epochs.is_some() {
                let findings = &mut log.report.findings;
                findings.retain(|finding| !finding.path.ends_with(leader_epoch::FILE_NAME));
            }
        }
        epoch_fault = epoch_fault.or_else(|| check_epoch(log, &batch));
        if let Some(check) = positions {
            check.batch(log, &batch)?;
        }
        if let Some(check) = times {
            check.batch(log, &batch)?;
        }
        let marker = walk.marker(&batch)?;
        aborted.batch(log, &batch, marker.is_some_and(|marker| !marker.committed))?;
        end = header.next_offset();
    }
    log.report.end = log.report.end.max(end);
    let is_damage = !walk.is_at_later_format()?;
    if let Some(what) = walk.fault()? {
        let is_repaired_by_recovery =
            is_damage && active && log.severity_at(end) == Severity::Warning;
        log.report.add(Finding {
            severity: if is_repaired_by_recovery {
                Severity::Warning
            } else {
                Severity::Error
            },
            path,
            position: Some(walk.position()),
            what: format!(
                "{what}; {} bytes from there to the end, with any records of this segment from offset {end} on",
                walk.file_len() - walk.position()
            ),
            remedy: is_damage.then_some(Remedy::Truncate),
        });
    }
    log.report.findings.extend(epoch_fault);
    Ok(is_damage.then_some(end))
}

/// The next batch of the walk. If a header is damaged and the log can do without that part, the damage is reported, and
/// the walk goes on after it.
fn next_batch(
    log: &mut LogCheck<'_>,
    path: &Path,
    walk: &mut BatchWalk<'_>,
    index: Option<&mut Entries<'_, OffsetPosition>>,
    aborted: &mut TxnCheck<'_>,
    active: bool,
) -> io::Result<Option<Batch>> {
    if let Some(batch) = walk.next_batch()? {
        return Ok(Some(batch));
    }
    let (position, from) = (walk.position(), walk.next_offset);
    let (Some(what), Some(index)) = (walk.fault()?, index) else {
        return Ok(None);
    };
    if !may_have_gap(log, from) || walk.is_at_later_format()? {
        return Ok(None);
    }
    // Without an abort marker, the producer's next commit would count for the aborted records. A truncation prevents
    // that only in the last segment.
    let next_abort = match aborted.peek(log)? {
        Some(txn) => Some(txn.last_offset),
        None => aborted.done.then_some(from),
    };
    let Some(batch) = walk.skip_damage(index, next_abort.filter(|_| active))? else {
        return Ok(None);
    };
    let (len, until) = (batch.position - position, batch.header.base_offset());
    log.report.add(Finding {
        severity: Severity::Error,
        path: path.to_owned(),
        position: Some(position),
        what: format!(
            "{what}; {len} bytes from there, with the offsets {from} to {}",
            until.plus(-1)
        ),
        remedy: Some(Remedy::RemoveBatch(len)),
    });
    Ok(Some(batch))
}

/// Whether a repair may keep the batches after damage that begins at `offset`.
fn may_have_gap(log: &LogCheck<'_>, offset: Offset) -> bool {
    // After a hole that a power cut has left, nothing was acknowledged.
    let may_be_torn = log.severity_at(offset) == Severity::Warning;
    // Its records build on each other.
    let is_metadata = log.dir.ends_with(format!("{METADATA_TOPIC}-0"));
    !(may_be_torn || is_metadata)
}

/// Compare the leader epoch of a batch with the leader epoch checkpoint.
fn check_epoch(log: &LogCheck<'_>, batch: &Batch) -> Option<Finding> {
    let (epoch, base) = (batch.header.leader_epoch(), batch.header.base_offset());
    let checkpointed = log.epochs.as_ref()?.epoch_at(base);
    let visible = base >= log.opening.log_start_offset;
    (epoch != LeaderEpoch::NONE && checkpointed != Some(epoch) && visible).then(|| Finding {
        severity: log.severity_at(base),
        path: log.dir.join(leader_epoch::FILE_NAME),
        position: None,
        what: format!(
            "leader epoch {} at offset {base}, but the batch has {epoch}",
            checkpointed.map_or("none".to_owned(), |checkpointed| checkpointed.to_string())
        ),
        remedy: Some(Remedy::Rebuild),
    })
}

/// Checks the offset index against the batches. Only the first fault is reported, since the whole index is then
/// rebuilt.
struct IndexCheck<'a> {
    file: &'a dyn File,
    entries: Entries<'a, OffsetPosition>,
    path: PathBuf,
    next: Option<OffsetPosition>,
    last: Option<OffsetPosition>,
    done: bool,
}

impl<'a> IndexCheck<'a> {
    fn new(log: &LogCheck<'_>, base: Offset, file: &'a dyn File) -> Self {
        Self {
            file,
            entries: entries::offset_index(file, base),
            path: log.dir.join(file_name(base, INDEX_SUFFIX)),
            next: None,
            last: None,
            done: false,
        }
    }

    fn batch(&mut self, log: &mut LogCheck<'_>, batch: &Batch) -> io::Result<()> {
        while let Some(entry) = self.peek()? {
            if u64::from(entry.position) > batch.position {
                return Ok(());
            }
            let what = if u64::from(entry.position) < batch.position {
                "where no batch starts".to_owned()
            } else if entry.offset < batch.header.base_offset() {
                format!(
                    "where a batch with base offset {} starts",
                    batch.header.base_offset()
                )
            } else {
                self.next = None;
                self.last = Some(entry);
                continue;
            };
            return self.add_fault(log, entry, &what);
        }
        Ok(())
    }

    fn finish(mut self, log: &mut LogCheck<'_>) -> io::Result<()> {
        match self.peek()? {
            Some(entry) => self.add_fault(log, entry, "after the last batch"),
            None if self.done => Ok(()),
            None => check_surplus(log, &self.path, self.entries.surplus()?),
        }
    }

    /// The next entry, if there is one.
    fn peek(&mut self) -> io::Result<Option<OffsetPosition>> {
        if self.next.is_none() && !self.done {
            self.next = self.entries.next_entry()?;
        }
        Ok(self.next)
    }

    fn add_fault(
        &mut self,
        log: &mut LogCheck<'_>,
        entry: OffsetPosition,
        what: &str,
    ) -> io::Result<()> {
        (self.next, self.done) = (None, true);
        let ascending = self
            .last
            .is_none_or(|last| entry.offset > last.offset && entry.position > last.position);
        let order = if ascending { "" } else { ", out of order" };
        let what = format!(
            "the entry for offset {} has position {}, {what}{order}",
            entry.offset, entry.position
        );
        let severity = log.severity_at(entry.offset);
        log.report
            .add_finding(severity, self.path.clone(), what, Some(Remedy::Rebuild));
        Ok(())
    }
}

/// Checks the time index against the batches. No record up to the offset of an entry may have a larger timestamp than
/// the entry, because lookups by timestamp would skip it.
struct TimeCheck<'a> {
    entries: Entries<'a, TimestampOffset>,
    path: PathBuf,
    next: Option<TimestampOffset>,
    last: Option<TimestampOffset>,
    /// Largest timestamp of the batches so far.
    max: Timestamp,
    done: bool,
}

impl<'a> TimeCheck<'a> {
    fn new(log: &LogCheck<'_>, base: Offset, file: &'a dyn File) -> Self {
        Self {
            entries: entries::time_index(file, base),
            path: log.dir.join(file_name(base, TIME_INDEX_SUFFIX)),
            next: None,
            last: None,
            max: Timestamp::NONE,
            done: false,
        }
    }

    fn batch(&mut self, log: &mut LogCheck<'_>, batch: &Batch) -> io::Result<()> {
        let header = &batch.header;
        let before = self.max;
        self.max = self.max.max(header.max_timestamp());
        while let Some(entry) = self.peek()? {
            if entry.offset > header.last_offset() {
                return Ok(());
            }
            let ascending = self
                .last
                .is_none_or(|last| entry.timestamp > last.timestamp);
            // An entry can refer to a record in the middle of the batch. It then does not cover the later records.
            let expected_min = match entry.offset < header.last_offset() {
                true => before,
                false => self.max,
            };
            let what = if !ascending {
                "out of order".to_owned()
            } else if entry.timestamp < expected_min {
                format!("but an earlier batch has {expected_min}")
            } else if entry.timestamp > self.max {
                format!("but the max timestamp up to there is {}", self.max)
            } else {
                self.next = None;
                self.last = Some(entry);
                continue;
            };
            return self.add_fault(log, entry, &what);
        }
        Ok(())
    }

    fn finish(mut self, log: &mut LogCheck<'_>, end: Offset, active: bool) -> io::Result<()> {
        let indexed = self.last.map_or(Timestamp(0), |last| last.timestamp);
        match self.peek()? {
            Some(entry) => self.add_fault(log, entry, &format!("but the segment ends at {end}")),
            None if self.done => Ok(()),
            // Retention and searches by time take the last entry for the largest timestamp.
            None if !active && indexed < self.max => {
                let what = format!("lacks an entry for the largest timestamp, {}", self.max);
                let severity = log.severity_at(end);
                log.report
                    .add_finding(severity, self.path, what, Some(Remedy::Rebuild));
                Ok(())
            }
            None => check_surplus(log, &self.path, self.entries.surplus()?),
        }
    }

    fn peek(&mut self) -> io::Result<Option<TimestampOffset>> {
        if self.next.is_none() && !self.done {
            self.next = self.entries.next_entry()?;
        }
        Ok(self.next)
    }

    fn add_fault(
        &mut self,
        log: &mut LogCheck<'_>,
        entry: TimestampOffset,
        what: &str,
    ) -> io::Result<()> {
        (self.next, self.done) = (None, true);
        let what = format!(
            "the entry for timestamp {} has offset {}, {what}",
            entry.timestamp, entry.offset
        );
        let severity = log.severity_at(entry.offset);
        log.report
            .add_finding(severity, self.path.clone(), what, Some(Remedy::Rebuild));
        Ok(())
    }
}

/// Checks the transaction index against the transaction markers.
struct TxnCheck<'a> {
    /// `None` if the segment has no such file.
    entries: Option<Entries<'a, Option<AbortedTxn>>>,
    path: PathBuf,
    next: Option<AbortedTxn>,
    last: Option<Offset>,
    done: bool,
}

impl<'a> TxnCheck<'a> {
    fn new(log: &LogCheck<'_>, base: Offset, file: Option<&'a dyn File>) -> Self {
        Self {
            entries: file.map(entries::transaction_index),
            path: log.dir.join(file_name(base, TXN_INDEX_SUFFIX)),
            next: None,
            last: None,
            done: false,
        }
    }

    fn batch(&mut self, log: &mut LogCheck<'_>, batch: &Batch, aborts: bool) -> io::Result<()> {
        let header = &batch.header;
        let had_records = header.is_control() && log.in_transaction.remove(&header.producer_id());
        if header.is_transactional() && !header.is_control() && header.records_count() > 0 {
            log.in_transaction.insert(header.producer_id());
        }
        while let Some(txn) = self.peek(log)? {
            if txn.last_offset > header.last_offset() {
                break;
            }
            let ascending = self.last.is_none_or(|last| txn.last_offset > last);
            let is_marker = aborts && txn.last_offset == header.last_offset();
            if !ascending || !is_marker || txn.producer_id != header.producer_id() {
                return self.add_fault(log, &txn, "where it has no abort marker");
            }
            self.last = Some(txn.last_offset);
            self.next = None;
        }
        if aborts && had_records && !self.done && self.last != Some(header.last_offset()) {
            (self.next, self.done) = (None, true);
            let (ProducerId(id), offset) = (header.producer_id(), header.last_offset());
            let what = format!(
                "lacks the transaction that producer {id} has aborted at offset {offset}, so its records count as committed"
            );
            let severity = log.severity_at(offset);
            log.report
                .add_finding(severity, self.path.clone(), what, Some(Remedy::Rebuild));
        }
        Ok(())
    }

    fn finish(mut self, log: &mut LogCheck<'_>) -> io::Result<()> {
        match self.peek(log)? {
            Some(txn) => self.add_fault(log, &txn, "after the end of the segment"),
            None => match self.entries.filter(|_| !self.done) {
                Some(entries) => check_surplus(log, &self.path, entries.surplus()?),
                None => Ok(()),
            },
        }
    }

    fn peek(&mut self, log: &mut LogCheck<'_>) -> io::Result<Option<AbortedTxn>> {
        if let Some(entries) = &mut self.entries
            && self.next.is_none()
            && !self.done
        {
            self.next = match entries.next_entry()? {
                Some(Some(txn)) if !txn.is_possible() => {
                    self.done = true;
                    let what = "has an entry that describes no transaction, such as the zeros that a power cut leaves; the next start rebuilds the file".to_owned();
                    let severity = match log.opening.clean {
                        true => Severity::Error,
                        false => Severity::Warning,
                    };
                    let remedy = Some(Remedy::Rebuild);
                    log.report
                        .add_finding(severity, self.path.clone(), what, remedy);
                    None
                }
                Some(None) => {
                    self.done = true;
                    let what = "has an entry with an unknown version".to_owned();
                    let remedy = Some(Remedy::Rebuild);
                    log.report
                        .add_finding(Severity::Error, self.path.clone(), what, remedy);
                    None
                }
                entry => entry.flatten(),
            };
        }
        Ok(self.next)
    }

    fn add_fault(
        &mut self,
        log: &mut LogCheck<'_>,
        txn: &AbortedTxn,
        what: &str,
    ) -> io::Result<()> {
        (self.next, self.done) = (None, true);
        let ProducerId(id) = txn.producer_id;
        let what = format!(
            "the entry for an aborted transaction of producer {id} ends at offset {}, {what}; if the marker is lost, its records from offset {} on can count as committed",
            txn.last_offset, txn.first_offset
        );
        let severity = log.severity_at(txn.last_offset);
        log.report
            .add_finding(severity, self.path.clone(), what, Some(Remedy::Rebuild));
        Ok(())
    }
}

/// Report bytes after the last whole entry of an index. They are harmless.
fn check_surplus(log: &mut LogCheck<'_>, path: &Path, bytes: u64) -> io::Result<()> {
    if bytes > 0 {
        let what = format!("{bytes} extra bytes after the last complete entry");
        log.report.add_finding(
            Severity::Warning,
            path.to_owned(),
            what,
            Some(Remedy::Rebuild),
        );
    }
    Ok(())
}
