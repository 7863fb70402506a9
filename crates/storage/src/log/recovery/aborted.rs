//! Derives a transaction index from the batches. A start does so if the index is damaged, or if another index of its
//! segment is missing. `log/read/abort_check.rs` finds those that look sound but are not.
//!
//! A wrong entry hides committed records from consumers and lets compaction remove them. So all of these files are read at
//! each start, as Apache Kafka does, also below the recovery point and after a clean shutdown: older releases kept the zeros
//! that a power cut had left in them. They are small, and most segments have none.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::ids::{Offset, Timestamp};

use super::files::Files;
use super::{Loading, Rebuild, unless_damaged};
use crate::error::ReadError;
use crate::fs::{Source, is_no_space, is_out_of_descriptors};
use crate::log::producer_state::ProducerState;
use crate::segment::Segment;
use crate::segment::batch_scan::BatchScan;
use crate::segment::transaction_index::{AbortedTxn, ENTRY_SIZE};

/// The smallest block that a disk writes as a whole.
const SECTOR: usize = 512;

impl Loading<'_> {
    /// Rebuild the transaction indexes that are damaged or may be missing, in a log that ends at `end`.
    pub(super) fn mend_transaction_indexes(
        &self,
        files: &Files,
        snapshots: &mut BTreeSet<Offset>,
        end: Offset,
        now: Timestamp,
    ) -> Result<(), ReadError> {
        let rebuild = Rebuild {
            fs: self.fs,
            dir: &self.dir.get(),
            segments: &self.segments,
            config: self.config,
            reindex_from: None,
        };
        // The producers after the previous segment, if that was read. There may be no snapshots to take them from.
        let mut carried = None;
        let ends = self.segments.iter().skip(1).map(|next| next.base());
        for (segment, end) in self.segments.iter().zip(ends.chain([end])) {
            let (index, base, before) = (&segment.txn_index, segment.base(), carried.take());
            let may_be_missing = segment.size() > 0 && !files.has_indexes(base);
            if !index.may_exist() && !may_be_missing {
                continue;
            }
            let (old, is_whole) = plausible_entries(segment, end)?;
            if !is_whole || may_be_missing {
                let path = index.file().path();
                let state = match before.filter(|_| !snapshots.contains(&base)) {
                    Some(state) => Ok(state),
                    None => (rebuild.run(snapshots, |at| at <= base, base, now)).map(|it| it.0),
                };
                let rebuilt = state.and_then(|state| {
                    let entries = aborted_in(segment, &old, carried.insert(state))?;
                    if !is_whole || entries != old {
                        tracing::warn!(path = %path.display(), "missing or damaged transaction index, rebuilding it from the batches");
                        index.replace(&entries)?;
                    }
                    Ok(())
                });
                match rebuilt {
                    Err(ReadError::Io(error)) if !is_no_space(&error) => return Err(error.into()),
                    Err(error) => {
                        tracing::warn!(path = %path.display(), %error, "cannot rebuild the transaction index now: it is checked when it is used");
                    }
                    Ok(()) => {}
                }
            }
            // A log may have thousands of segments.
            segment.close_files();
        }
        Ok(())
    }
}

/// The aborted transactions whose markers are in `segment`. `state` has the producers before it, and then those after
/// it. One of the `old` entries is kept if the batches cannot tell more: its transaction began in deleted segments, or
/// its marker is damaged or after a damaged batch.
pub(crate) fn aborted_in(
    segment: &Segment,
    old: &[AbortedTxn],
    state: &mut ProducerState,
) -> Result<Vec<AbortedTxn>, ReadError> {
    let mut old: BTreeMap<Offset, AbortedTxn> =
        old.iter().map(|txn| (txn.last_offset, *txn)).collect();
    let (file, size) = (segment.log.get()?, segment.size().into());
    let mut scan = BatchScan::headers(&*file, 0, size).not_below(segment.base());
    let mut entries = Vec::new();
    while let Some(batch) = scan.next()? {
        let (header, marker) = (&batch.header, scan.marker(&batch)?);
        let rebuilt = state.apply(header, marker).and_then(|it| it.index_entry());
        let known = old.remove(&header.base_offset());
        let known = known.filter(|txn| txn.producer_id == header.producer_id());
        if header.is_control() && !scan.has_valid_crc(&batch)? {
            entries.extend(known);
        } else {
            let is_abort = marker.is_some_and(|it| !it.committed);
            let unseen = known.filter(|txn| is_abort && txn.first_offset < state.restored_at());
            entries.extend(rebuilt.or(unseen));
        }
    }
    if scan.position() < size {
        entries.extend(old.split_off(&state.end()).into_values());
    }
    Ok(entries)
}

/// The entries of a transaction index, as far as its file can be read.
pub(crate) fn readable_entries(segment: &Segment) -> Result<Vec<AbortedTxn>, ReadError> {
    let mut entries = Vec::new();
    let read = segment.txn_index.for_each(Source::Disk, |txn| {
        entries.push(txn);
        true
    });
    match read {
        Err(error) if is_out_of_descriptors(&error) => Err(error.into()),
        _ => Ok(entries),
    }
}

/// The entries that the transaction index of a segment can have if the segment ends at `end`, and whether the file has
/// nothing else.
fn plausible_entries(segment: &Segment, end: Offset) -> Result<(Vec<AbortedTxn>, bool), ReadError> {
    let (mut entries, mut next) = (Vec::new(), segment.base());
    segment.txn_index.for_each(Source::Disk, |txn| {
        if (next..end).contains(&txn.last_offset) {
            next = txn.last_offset.plus(1);
            entries.push(txn);
        }
        true
    })?;
    let mut is_whole = segment.txn_index.file().len()? == (entries.len() * ENTRY_SIZE) as u64;
    // An entry that spans two blocks of the disk may have zeros at only one of its ends.
    let may_be_torn = |(slot, txn): &(usize, &AbortedTxn)| {
        let fields = [
            txn.producer_id.0,
            txn.first_offset.0,
            txn.last_stable_offset.0,
        ];
        slot * ENTRY_SIZE % SECTOR + ENTRY_SIZE > SECTOR && fields.contains(&0)
    };
    let mut doubtful = entries.iter().enumerate().filter(may_be_torn);
    // If the markers cannot be read, the index is all that is known of them.
    while is_whole
        && let Some((_, txn)) = doubtful.next()
        && let Some(is_there) = unless_damaged(segment, has_marker(segment, txn))?
    {
        is_whole = is_there;
    }
    Ok((entries, is_whole))
}

/// Whether the segment has a control batch of the transaction's producer where the entry says.
fn has_marker(segment: &Segment, txn: &AbortedTxn) -> Result<bool, ReadError> {
    match segment.find(txn.last_offset, segment.size(), Source::Disk) {
        Ok(batch) => Ok(batch.is_some_and(|batch| {
            batch.header.is_control()
                && batch.header.base_offset() == txn.last_offset
                && batch.header.producer_id() == txn.producer_id
        })),
        Err(ReadError::Io(error)) => Err(error.into()),
        Err(_) => Ok(false),
    }
}
