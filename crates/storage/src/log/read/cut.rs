//! Finds the end of a read within one segment: after a whole batch, below an offset, and within a size limit.

use ottla_protocol::ids::Offset;

use super::LogReader;
use crate::error::ReadError;
use crate::fs::Source;
use crate::segment::Segment;
use crate::segment::batch_scan::BatchScan;

/// The end of a read in one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cut {
    /// End position (exclusive), which is the start of a batch or the end of the segment.
    pub(super) end: u32,
    /// Base offset of the batch at `end`, or the end offset of the segment.
    pub(super) next_offset: Offset,
    /// The read includes the rest of the segment and may continue in the next one.
    pub(super) whole_segment: bool,
    /// A batch header between the start and the end of the read, or at its end, was read from the file.
    pub(super) read_header: bool,
}

/// Limits of a read in one segment.
pub(super) struct ReadLimits {
    /// All batches must end below this offset.
    pub(super) below: Offset,
    /// Maximum number of bytes.
    pub(super) room: u32,
    /// The first batch may exceed the size limit.
    pub(super) whole_first: bool,
    /// Where batch headers may be read from.
    pub(super) source: Source,
}

/// Find the end of a read that starts with the batch at position `start`, whose base offset is `base_offset`.
pub(super) fn cut(
    reader: &LogReader,
    segment: &Segment,
    start: u32,
    base_offset: Offset,
    wanted: &ReadLimits,
) -> Result<Cut, ReadError> {
    let &ReadLimits {
        below,
        room,
        whole_first,
        source,
    } = wanted;
    // Size and end offset are read together, so that the size does not include batches beyond `next_offset`.
    let (size, next_offset) = segment.end(source)?;
    let limit = start.saturating_add(room);
    if size <= limit && next_offset <= below {
        return Ok(Cut {
            end: size,
            next_offset,
            whole_segment: true,
            read_header: false,
        });
    }
    let nothing = Cut {
        end: start,
        next_offset: base_offset,
        whole_segment: false,
        read_header: false,
    };
    if base_offset >= below || (room == 0 && !whole_first) {
        return Ok(nothing);
    }
    let bounds = Bounds {
        size,
        limit,
        below,
        end: next_offset,
        source,
    };
    let found = if next_offset > below {
        cut_below(reader, segment, start, nothing, &bounds)?
    } else {
        cut_limit(segment, nothing, &bounds)?
    };
    if found.end > start || !whole_first {
        return Ok(found);
    }
    let file = segment.log.get_via(source)?;
    let first = segment.header_at(&*file, start, size, source)?;
    if first.header.last_offset() >= below {
        return Ok(nothing);
    }
    after(
        segment,
        first.end() as u32,
        first.header.next_offset(),
        size,
        next_offset,
    )
}

/// Boundaries of a read in one segment.
struct Bounds {
    /// Size of the segment in bytes.
    size: u32,
    /// Maximum end position.
    limit: u32,
    /// All batches must end below this offset.
    below: Offset,
    /// End offset of the segment.
    end: Offset,
    source: Source,
}

/// A batch boundary at or shortly before the size limit.
fn cut_limit(segment: &Segment, start: Cut, bounds: &Bounds) -> Result<Cut, ReadError> {
    let source = bounds.source;
    let room = bounds.limit - start.end;
    let entry = segment
        .offset_index
        .lookup_position(bounds.limit, bounds.size, source)?;
    let near_enough = entry.position > start.end && bounds.limit - entry.position <= room / 8;
    if near_enough {
        let file = segment.log.get_via(source)?;
        match segment.header_at(&*file, entry.position, bounds.size, source) {
            Ok(batch) if batch.header.base_offset() > start.next_offset => {
                return Ok(Cut {
                    end: entry.position,
                    next_offset: batch.header.base_offset(),
                    whole_segment: false,
                    read_header: true,
                });
            }
            Err(ReadError::Io(error)) => return Err(error.into()),
            _ => return scan(segment, start.end, start, bounds),
        }
    }
    scan(segment, entry.position.max(start.end), start, bounds)
}

/// The boundary before the first batch that ends at offset `below` or above, or before the size limit if that is
/// earlier.
fn cut_below(
    reader: &LogReader,
    segment: &Segment,
    start: u32,
    nothing: Cut,
    bounds: &Bounds,
) -> Result<Cut, ReadError> {
    let known = reader.newest.find(bounds.below);
    if let Some(known) = known.filter(|known| known.segment_id == segment.id())
        && (start..=bounds.limit).contains(&known.position)
    {
        return Ok(Cut {
            end: known.position,
            next_offset: bounds.below,
            whole_segment: false,
            read_header: false,
        });
    }
    // The last index entry whose batch ends below `below`, unless the size limit is before it.
    let last_below = Offset(bounds.below.0 - 1);
    let entry = segment.offset_index.lookup(last_below, bounds.source)?;
    if entry.position > bounds.limit {
        return cut_limit(segment, nothing, bounds);
    }
    scan(segment, entry.position.max(start), nothing, bounds)
}

/// Scan the batch headers from position `from` to the last boundary within `bounds`. Indexes have no checksum: if there
/// is no batch at `from`, the scan restarts at `start`.
fn scan(segment: &Segment, from: u32, start: Cut, bounds: &Bounds) -> Result<Cut, ReadError> {
    let file = segment.log.get_via(bounds.source)?;
    let mut batches = BatchScan::headers(&*file, from.into(), bounds.size.into())
        .reading_via(bounds.source)
        .not_below(start.next_offset);
    let mut cut = start;
    while let Some(batch) = batches.next()? {
        let header = &batch.header;
        if batch.position <= u64::from(bounds.limit) && header.base_offset() <= bounds.below {
            cut.end = batch.position as u32;
            cut.next_offset = header.base_offset();
            cut.read_header = true;
        }
        if batch.end() > u64::from(bounds.limit) || header.last_offset() >= bounds.below {
            return Ok(cut);
        }
        cut = after(
            segment,
            batch.end() as u32,
            header.next_offset(),
            bounds.size,
            bounds.end,
        )?;
    }
    if batches.position() == u64::from(bounds.size) {
        return Ok(cut);
    }
    if batches.position() == u64::from(from) && from > start.end {
        return scan(segment, start.end, start, bounds);
    }
    Err(segment.corrupt(batches.position(), "no valid batch where one is expected"))
}

/// The cut after a batch that ends at position `end`.
fn after(
    segment: &Segment,
    end: u32,
    next_offset: Offset,
    size: u32,
    segment_end: Offset,
) -> Result<Cut, ReadError> {
    let whole_segment = end == size;
    let ends_early = segment.may_end_early && next_offset < segment_end;
    if whole_segment && next_offset != segment_end && !ends_early {
        return Err(segment.corrupt(
            end.into(),
            "the last batch does not end at the end offset of the segment",
        ));
    }
    Ok(Cut {
        end,
        next_offset,
        whole_segment,
        read_header: true,
    })
}
