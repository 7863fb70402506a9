//! Reads the batches of transactions with their markers, for those who cannot rely on a transaction index.

use std::ops::Range;

use ottla_protocol::ids::Offset;
use ottla_protocol::record::{BatchHeader, EndTxnMarker};

use super::{LogReader, LogSlice};
use crate::error::ReadError;
use crate::fs::Source;
use crate::segment::batch_scan::{BatchScan, FoundBatch};

/// Gets each batch, with its marker if it has a sound one. Returns whether it wants the next batch.
pub type VisitBatch<'a> = &'a mut dyn FnMut(&BatchHeader, Option<EndTxnMarker>) -> bool;

/// One wrong bit turns a commit into an abort, so the checksum counts.
fn sound_marker(
    scan: &mut BatchScan<'_>,
    batch: &FoundBatch,
) -> Result<Option<EndTxnMarker>, ReadError> {
    match scan.marker(batch)? {
        Some(marker) if scan.has_valid_crc(batch)? => Ok(Some(marker)),
        _ => Ok(None),
    }
}

impl LogSlice {
    /// Visit its batches. Reads from `source` only; see [`ReadError::needs_disk`].
    pub fn visit_batches(&self, source: Source, visit: VisitBatch<'_>) -> Result<(), ReadError> {
        for range in &self.ranges {
            let end = range.position + u64::from(range.len);
            let mut scan =
                BatchScan::headers(&*range.file, range.position, end).reading_via(source);
            while let Some(batch) = scan.next()? {
                if !visit(&batch.header, sound_marker(&mut scan, &batch)?) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

impl LogReader {
    /// Visit the batches at these offsets, as [`LogSlice::visit_batches`]. False if they begin before the first segment.
    pub fn visit_batches(
        &self,
        source: Source,
        offsets: Range<Offset>,
        visit: VisitBatch<'_>,
    ) -> Result<bool, ReadError> {
        let set = self.segment_set();
        if offsets.start < set.first().base() {
            return Ok(false);
        }
        for segment in set.from(offsets.start) {
            let size = segment.size();
            let Some(first) = segment.find(offsets.start.max(segment.base()), size, source)? else {
                continue;
            };
            let file = segment.log.get_via(source)?;
            let mut scan =
                BatchScan::headers(&*file, first.position, size.into()).reading_via(source);
            while let Some(batch) = scan.next()? {
                if batch.header.base_offset() >= offsets.end
                    || !visit(&batch.header, sound_marker(&mut scan, &batch)?)
                {
                    return Ok(true);
                }
            }
            if scan.position() < u64::from(size) {
                return Err(
                    segment.corrupt(scan.position(), "no valid batch where one is expected")
                );
            }
        }
        Ok(true)
    }
}
