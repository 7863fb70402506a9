//! Finds the batches that were appended up to some time, for topics that deliver their records with a delay.
//!
//! Only batches with a log append time (`LogAppendTime`) have one. The others, whose timestamps are the producer's, count
//! as appended long ago.
//!
//! The search continues where the last one has ended. It skips whole segments by their largest timestamp, then uses the
//! time index, and reads the batch headers after the index entry.

use ottla_protocol::ids::{Offset, Timestamp};

use super::LogReader;
use crate::error::ReadError;
use crate::fs::Source;
use crate::segment::Segment;
use crate::segment::batch_scan::BatchScan;
use crate::segment::segment_set::SegmentSet;

/// Maximum number of headers that are read on a thread that must not block. Usually the index leads to fewer.
const MAX_HEADERS: usize = 256;

/// The end of the batches that were appended up to some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendedUntil {
    /// Base offset of the first later batch, or the end of the search.
    pub end: Offset,
    /// Log append time of the first later batch.
    pub next: Option<Timestamp>,
}

/// Limits of a search.
#[derive(Clone, Copy)]
struct Search {
    from: Offset,
    below: Offset,
    at: Timestamp,
    source: Source,
}

impl LogReader {
    /// Find the first batch that was appended after `at`, from offset `from` on and below offset `below`. Both offsets
    /// are boundaries of batches.
    ///
    /// # Errors
    /// The log cannot be read, or not from `source` only; see [`ReadError::needs_disk`].
    pub fn appended_until(
        &self,
        at: Timestamp,
        from: Offset,
        below: Offset,
        source: Source,
    ) -> Result<AppendedUntil, ReadError> {
        self.retry_if_replaced(|set| {
            let from = from.max(self.log_start_offset());
            first_after(
                set,
                Search {
                    from,
                    below,
                    at,
                    source,
                },
            )
        })
    }
}

fn first_after(set: &SegmentSet, search: Search) -> Result<AppendedUntil, ReadError> {
    for segment in set.from(search.from) {
        if segment.base() >= search.below {
            break;
        }
        // The size is read first, because batches may be appended in the meantime.
        let size = segment.size();
        let is_old = segment.max_timestamp_via(search.source)?.timestamp <= search.at;
        if size > 0
            && !is_old
            && let Some(found) = first_in_segment(segment, size, search)?
        {
            return Ok(found);
        }
    }
    Ok(AppendedUntil {
        end: search.below.max(search.from),
        next: None,
    })
}

fn first_in_segment(
    segment: &Segment,
    size: u32,
    search: Search,
) -> Result<Option<AppendedUntil>, ReadError> {
    let Search {
        from,
        below,
        at,
        source,
    } = search;
    let from = from.max(segment.end_at(at, source)?);
    let Some(first) = segment.find(from, size, source)? else {
        return Ok(None);
    };
    let file = segment.log.get_via(source)?;
    let mut batches = BatchScan::headers(&*file, first.position, size.into()).reading_via(source);
    let mut headers = 0;
    while let Some(batch) = batches.next()? {
        let header = &batch.header;
        if header.base_offset() >= below {
            return Ok(None);
        }
        if header.is_log_append_time() && header.max_timestamp() > at {
            let base_offset = batch.exact(&*file, source)?.header.base_offset();
            return Ok(Some(AppendedUntil {
                end: base_offset.max(from),
                next: Some(header.max_timestamp()),
            }));
        }
        headers += 1;
        if headers == MAX_HEADERS {
            source.needs_disk()?;
        }
    }
    match batches.position() == u64::from(size) {
        true => Ok(None),
        false => Err(segment.corrupt(batches.position(), "no valid batch where one is expected")),
    }
}
