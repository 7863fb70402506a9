//! Reads batches below the local start offset for consumers (`RemoteLogManager.read`).
//!
//! A read never waits for the store. It finds whole batches in the chunk cache, or has what is missing
//! downloaded and is repeated afterwards, so it delays no other partition of a fetch. Only an offset below the log start
//! offset is out of range. Whatever else goes wrong is an I/O error, after which consumers ask for the same offset again.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;

use ottla_protocol::ids::Offset;
use ottla_storage::fs::Source;
use ottla_storage::{AbortedTransaction, FileRange, LeaderEpochs, LogReader, LogSlice, ReadError};

use crate::catalog::{RemoteSegments, Span};
use crate::chunk_cache::{Blocked, Chunk, Need, RETRY_AFTER};
use crate::object_key::ObjectKind;
use crate::open_segments::OpenSegment;
use crate::segment::PartitionId;
use crate::segment_objects::Missing;
use crate::tier::Tier;

mod aborted;
mod direct;

/// The search for the end of a read looks at this many bytes after it.
const SCAN_MARGIN: u64 = 8 << 10;

/// Which batches to read, as in [`LogReader::read`].
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    /// The partition.
    pub partition: PartitionId,
    /// First offset.
    pub from: Offset,
    /// All batches end below this offset.
    pub below: Offset,
    /// Maximum number of bytes.
    pub max_bytes: u32,
    /// Return the first batch even if it is larger.
    pub whole_first_batch: bool,
    /// Also find the aborted transactions among the batches.
    pub is_read_committed: bool,
}

/// The result of a read.
pub enum RemoteRead {
    /// At least one batch.
    Found(RemoteSlice),
    /// No batch fits.
    Nothing,
    /// The next batches are on the local disk, from this offset on.
    Local(Offset),
    /// Read again when the waker is woken, or after this time.
    Pending(Option<Duration>),
}

/// Batches in the cache.
pub struct RemoteSlice {
    /// The batches. Its range is one of the whole segment, which has no descriptor: see [`Chunks::resolve`].
    pub slice: LogSlice,
    /// The aborted transactions that overlap them.
    pub aborted: Vec<AbortedTransaction>,
    /// The files that have them.
    pub chunks: Chunks,
}

/// Files of the cache that follow each other in a segment. They are not evicted while this exists.
pub struct Chunks(Vec<Chunk>);

impl Chunks {
    /// The ranges of these files for ranges of the segment. A batch may continue in the next one.
    pub fn resolve(&self, ranges: &[FileRange]) -> Vec<FileRange> {
        let mut resolved = Vec::new();
        for range in ranges {
            for chunk in &self.0 {
                let from = range.position.max(chunk.range.start);
                let to = (range.position + u64::from(range.len)).min(chunk.range.end);
                if from < to {
                    resolved.push(FileRange {
                        file: Arc::clone(&chunk.file),
                        position: from - chunk.file_start,
                        len: (to - from) as u32,
                        recently_written: true,
                        is_newest: false,
                        has_cached_header: false,
                    });
                }
            }
        }
        resolved
    }

    fn end(&self) -> Option<u64> {
        self.0.last().map(|chunk| chunk.range.end)
    }
}

/// Why a read ends without batches.
enum Interrupt {
    Blocked(Blocked),
    Error(ReadError),
}

impl From<Blocked> for Interrupt {
    fn from(blocked: Blocked) -> Self {
        Self::Blocked(blocked)
    }
}

impl From<ReadError> for Interrupt {
    fn from(error: ReadError) -> Self {
        Self::Error(error)
    }
}

/// One attempt to read.
struct Attempt<'a> {
    tier: &'a Tier,
    log: &'a LogReader,
    history: Arc<LeaderEpochs>,
    request: &'a ReadRequest,
    source: Source,
    waker: &'a Waker,
}

impl Tier {
    /// Find batches of the partition with this local `log`. Files of the cache are read from `source` only.
    pub fn read(
        &self,
        log: &LogReader,
        request: &ReadRequest,
        source: Source,
        waker: &Waker,
    ) -> Result<RemoteRead, ReadError> {
        let attempt = Attempt {
            tier: self,
            log,
            history: log.leader_epochs(),
            request,
            source,
            waker,
        };
        match attempt.read() {
            Ok(read) => Ok(read),
            Err(Interrupt::Blocked(Blocked::Downloading)) => Ok(RemoteRead::Pending(None)),
            Err(Interrupt::Blocked(Blocked::RetryAfter(wait))) => {
                Ok(RemoteRead::Pending(Some(wait)))
            }
            Err(Interrupt::Blocked(Blocked::Failed(error))) => Err(io::Error::from(error).into()),
            Err(Interrupt::Error(error)) => Err(error),
        }
    }

    /// Look at the segments of a partition. `None` while they are being loaded.
    fn look<T>(
        &self,
        partition: PartitionId,
        at: impl FnOnce(&RemoteSegments) -> T,
    ) -> Result<Option<T>, ReadError> {
        let known = self.known();
        match (known.for_partition(partition), &known.error) {
            (None, Some(error)) => Err(io::Error::other(error.clone()).into()),
            (segments, _) => Ok(segments.map(at)),
        }
    }

    /// The error for an offset that no remote segment has.
    fn not_in_tier(&self, log: &LogReader, partition: PartitionId, offset: Offset) -> ReadError {
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        if offset < start {
            return ReadError::OffsetOutOfRange { offset, start, end };
        }
        let PartitionId { topic, index } = partition;
        let error = io::Error::other(format!(
            "the metadata has no remote segment for offset {offset} of partition {index} of the topic with id {topic}"
        ));
        self.wants_metadata.store(true, Ordering::Relaxed);
        self.counters.fail_read(&error, self.clock.monotonic());
        error.into()
    }
}

impl Attempt<'_> {
    fn read(&self) -> Result<RemoteRead, Interrupt> {
        let (tier, log, request) = (self.tier, self.log, self.request);
        let mut from = request.from;
        while from < log.local_start_offset() {
            let not_in_tier = || tier.not_in_tier(log, request.partition, from);
            if from < log.log_start_offset() {
                return Err(not_in_tier().into());
            }
            if from >= request.below || request.max_bytes == 0 && !request.whole_first_batch {
                return Ok(RemoteRead::Nothing);
            }
            let span = self.look(|segments| segments.span_at(&self.history, from))?;
            let span = span.ok_or_else(not_in_tier)?;
            let open = tier.open.get(&span.segment, Some(self.waker))?;
            match self.read_span(&open, &span)? {
                Some(read) => return Ok(read),
                // Compaction has removed the last records before the topic was tiered.
                None => from = span.until,
            }
        }
        Ok(RemoteRead::Local(from))
    }

    fn look<T>(&self, at: impl FnOnce(&RemoteSegments) -> T) -> Result<T, Interrupt> {
        let seen = self.tier.look(self.request.partition, at)?;
        Ok(seen.ok_or(Blocked::RetryAfter(RETRY_AFTER))?)
    }

    /// `None` if the span has no batch.
    fn read_span(&self, open: &OpenSegment, span: &Span) -> Result<Option<RemoteRead>, Interrupt> {
        let (cache, request, object) = (&self.tier.cache, self.request, &open.objects.log);
        let below = request.below.min(span.until);
        let read = |max_bytes, whole_first_batch| {
            (open.segment).read_via(self.source, span.from, below, max_bytes, whole_first_batch)
        };
        let mut slice = read(0, true).map_err(|error| self.download(error, false))?;
        let Some(first) = range_of(&slice) else {
            return Ok((below < span.until).then_some(RemoteRead::Nothing));
        };
        if slice.len > request.max_bytes && !request.whole_first_batch {
            return Ok(Some(RemoteRead::Nothing));
        }
        let limit = first.start + u64::from(request.max_bytes.max(slice.len));
        let chunks = Chunks(cache.chunks(object, first.start..limit + SCAN_MARGIN));
        let cached = chunks.end().unwrap_or(first.start);
        if cached < first.end {
            let rest = cached..first.end;
            return Err((cache.request(object, rest, Need::RestOfBatch, self.waker)).into());
        }
        let usable = match cached == object.size {
            true => cached,
            false => cached.saturating_sub(SCAN_MARGIN),
        };
        if usable.min(limit) > first.end {
            let room = (usable.min(limit) - first.start) as u32;
            slice = read(room, true).map_err(|error| self.download(error, true))?;
        }
        let aborted = match request.is_read_committed {
            true => self.aborted(open, span.from, &slice)?,
            false => Vec::new(),
        };
        let sent = range_of(&slice).unwrap_or(first);
        cache.release(&open.objects.indexes);
        self.read_ahead(open, span, sent.end, cache.served(object, sent));
        Ok(Some(RemoteRead::Found(RemoteSlice {
            slice,
            aborted,
            chunks,
        })))
    }

    /// If `error` says that bytes are missing, have them downloaded.
    fn download(&self, error: ReadError, has_batches: bool) -> Interrupt {
        let missing = match &error {
            ReadError::Io(error) => error.get_ref().and_then(|inner| inner.downcast_ref()),
            _ => None,
        };
        let Some(Missing { object, position }) = missing else {
            return error.into();
        };
        let need = match object.id.1 {
            _ if has_batches => Need::Completion,
            ObjectKind::Log => Need::FirstBatch,
            _ => Need::Index,
        };
        let cache = &self.tier.cache;
        (cache.request(object, *position..position + 1, need, self.waker)).into()
    }

    /// Have `count` chunks after `position` downloaded, also those of the next segments.
    fn read_ahead(&self, open: &OpenSegment, span: &Span, position: u64, count: u8) {
        let cache = &self.tier.cache;
        let mut left = cache.read_ahead(&open.objects.log, position, count, count);
        let mut next = span.until;
        while left > 0
            && next < self.log.local_start_offset()
            && let Ok(Some(span)) = self.look(|segments| segments.span_at(&self.history, next))
        {
            left = match self.tier.open.get(&span.segment, None) {
                // A segment that begins earlier is not read from its start.
                Ok(open) if span.segment.start == next => {
                    cache.read_ahead(&open.objects.indexes, 0, 1, 0);
                    (cache.read_ahead(&open.objects.log, 0, left, count)).min(left - 1)
                }
                _ => left - 1,
            };
            next = span.until;
        }
    }
}

/// Where the batches of a detached segment's slice are.
fn range_of(slice: &LogSlice) -> Option<Range<u64>> {
    let range = slice.ranges.first()?;
    Some(range.position..range.position + u64::from(range.len))
}
