//! Checks the transaction indexes when a log is opened, and rebuilds those that are damaged.
//!
//! A wrong entry hides committed records from consumers and lets compaction remove them. So all of these files are read at
//! each start, as Apache Kafka does, also below the recovery point and after a clean shutdown: older releases kept the zeros
//! that a power cut had left in them. They are small, and most segments have none.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::ids::{Offset, Timestamp};

use super::{Loading, Rebuild, unless_damaged};
use crate::error::ReadError;
use crate::fs::{Source, is_no_space};
use crate::segment::Segment;
use crate::segment::batch_scan::BatchScan;
use crate::segment::transaction_index::{AbortedTxn, ENTRY_SIZE};

impl Loading<'_> {
    /// Rebuild the damaged transaction indexes of a log that ends at `end`.
    pub(super) fn mend_transaction_indexes(
        &self,
        snapshots: &mut BTreeSet<Offset>,
        end: Offset,
        now: Timestamp,
    ) -> Result<(), ReadError> {
        let ends = self.segments.iter().skip(1).map(|next| next.base());
        for (segment, end) in self.segments.iter().zip(ends.chain([end])) {
            let index = &segment.txn_index;
            if !index.may_exist() {
                continue;
            }
            let (entries, is_whole) = plausible_entries(segment, end)?;
            if !is_whole {
                let path = index.file().path();
                tracing::warn!(path = %path.display(), "damaged transaction index, rebuilding it from the batches");
                let rebuilt = self.aborted_in(segment, entries, snapshots, now);
                match rebuilt.and_then(|entries| Ok(index.replace(&entries)?)) {
                    Err(ReadError::Io(error)) if !is_no_space(&error) => return Err(error.into()),
                    Err(error) => {
                        tracing::warn!(path = %path.display(), %error, "cannot rebuild the transaction index: its invalid entries are skipped, and the next start tries again");
                    }
                    Ok(()) => {}
                }
            }
            // A log may have thousands of segments.
            segment.close_files();
        }
        Ok(())
    }

    /// The aborted transactions whose markers are in `segment`. One of the `old` entries is kept if the batches cannot tell
    /// more: its transaction began in deleted segments, or its marker is after a damaged batch.
    fn aborted_in(
        &self,
        segment: &Segment,
        old: Vec<AbortedTxn>,
        snapshots: &mut BTreeSet<Offset>,
        now: Timestamp,
    ) -> Result<Vec<AbortedTxn>, ReadError> {
        let base = segment.base();
        let rebuild = Rebuild {
            fs: self.fs,
            dir: &self.dir.get(),
            segments: &self.segments,
            config: self.config,
            reindex_from: None,
        };
        let (mut state, _) = rebuild.run(snapshots, |at| at <= base, base, now)?;
        let mut old: BTreeMap<Offset, AbortedTxn> =
            old.into_iter().map(|txn| (txn.last_offset, txn)).collect();
        let file = segment.log.get()?;
        let mut scan = BatchScan::headers(&*file, 0, segment.size().into()).not_below(base);
        let mut entries = Vec::new();
        while let Some(batch) = scan.next()? {
            let (header, marker) = (&batch.header, scan.marker(&batch)?);
            let rebuilt = state.apply(header, marker).and_then(|it| it.index_entry());
            let known = old.remove(&header.base_offset()).filter(|txn| {
                txn.producer_id == header.producer_id() && marker.is_some_and(|it| !it.committed)
            });
            entries.extend(rebuilt.or(known));
        }
        entries.extend(old.split_off(&state.end()).into_values());
        Ok(entries)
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
    let may_be_torn = |txn: &&AbortedTxn| {
        [
            txn.producer_id.0,
            txn.first_offset.0,
            txn.last_stable_offset.0,
        ]
        .contains(&0)
    };
    let mut doubtful = entries.iter().filter(may_be_torn);
    // If the markers cannot be read, the index is all that is known of them.
    while is_whole
        && let Some(txn) = doubtful.next()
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
