//! Finds the records of a page in the logs of several partitions, towards older or newer offsets.
//!
//! A log can only be read forwards. To go back, a [`Cursor`] guesses how many offsets fit into a chunk, reads these, and takes
//! their batches in reverse. The cursors are merged by the timestamps of their records, but each keeps the order of its
//! offsets, so that the next page continues at one offset per partition whatever the producers' clocks were. A log
//! is on this broker's disk, or is fetched from the leader.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::ops::Range;
use std::time::Duration;

use ottla_client::filter::Filter;
use ottla_client::schema_decoder::{Decoded, Side, is_of_record};
use ottla_protocol::ids::{Offset, ProducerId};
use ottla_protocol::record::batch::HEADER_LEN;
use ottla_protocol::record::{BatchHeader, Record};
use ottla_storage::ReadError;
use ottla_storage::fs::read_up_to;
use ottla_storage::read::{AbortedTransaction, LogReader, LogSlice};

use super::batch;
use super::batch::MAX_BATCH;
use super::excerpt::Contents;

/// A page begins no further batch after so many bytes of records, or after this time.
pub(super) const MAX_WORK: usize = 1_000_000_000;
pub(super) const MAX_TIME: Duration = Duration::from_secs(3);
/// Bytes that are read at once, unless one batch has more.
const CHUNK: u32 = 1 << 20;
/// Bytes of the first fetch from a leader. Most pages need only a few records of each partition.
const FIRST_FETCH: u32 = 32 << 10;
/// Maximum number of entries in all cursors that wait for their turn.
const MAX_WAITING: usize = 1000;

/// Towards which offsets a log is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Older,
    Newer,
}

/// What to look for.
pub(super) struct Search<'a> {
    pub(super) direction: Direction,
    pub(super) filter: &'a Filter,
    /// Decodes keys and values that have a schema.
    pub(super) decode: &'a dyn Fn(&Record<'_>) -> Decoded,
    /// Number of entries.
    pub(super) wanted: usize,
    /// Whether records are to be shown in full.
    pub(super) is_whole: bool,
    /// Whether the time is up.
    pub(super) is_late: &'a dyn Fn() -> bool,
}

/// A record, or records that cannot be read.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) partition: i32,
    /// The offset of the record, or the last one that cannot be read.
    pub(super) offset: i64,
    /// -1 if there is none.
    pub(super) timestamp: i64,
    /// Whether it belongs to an aborted transaction.
    pub(super) is_aborted: bool,
    /// Whether it is in an open transaction or after the beginning of one.
    pub(super) is_unstable: bool,
    /// The error has the first offset that cannot be read, and the reason.
    pub(super) contents: Result<Contents, (i64, String)>,
}

/// Where the batches of a partition come from.
#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    Disk(&'a LogReader),
    Leader(Fetch<'a>),
}

/// Fetches from the leader of a partition: from an offset on, only committed records or all, and about so many bytes.
pub(super) type Fetch<'a> = &'a dyn Fn(i32, i64, bool, u32) -> Result<Fetched, ReadError>;

/// The answer to a fetch.
pub(super) struct Fetched {
    /// At least one whole batch if there is any. The last one may be cut off.
    pub(super) bytes: Vec<u8>,
    /// Producer id and first offset of the aborted transactions among them, if only committed records were asked for.
    pub(super) aborted: Vec<(i64, i64)>,
}

/// Batches next to a cursor.
#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    aborted: Vec<AbortedTransaction>,
    /// An offset up to which the log has no others.
    limit: i64,
}

/// A position in the log of a partition.
pub(super) struct Cursor<'a> {
    pub(super) partition: i32,
    origin: Origin<'a>,
    /// The first offset that can be shown.
    pub(super) start: i64,
    /// The offset after the last one.
    pub(super) end: i64,
    /// Last stable offset.
    stable: i64,
    /// The offsets below it are on one side, the others on the other: read or not yet.
    read_to: i64,
    /// How many offsets to try for the next chunk.
    span: i64,
    /// Bytes of the next fetch from the leader.
    room: u32,
    /// The timestamp of the batch that was read last.
    time: Option<i64>,
    /// Entries that are not on the page yet, the next one first.
    found: VecDeque<Entry>,
    /// Why the log is not read any further.
    pub(super) error: Option<String>,
}

/// The next entries in the direction of the search. There are fewer than wanted if the logs end, or the work has reached its
/// limit. At least one batch is read, so that a series of searches comes to an end.
pub(super) fn scan(cursors: &mut [Cursor<'_>], search: &Search<'_>) -> Vec<Entry> {
    let keep = (MAX_WAITING / cursors.len().max(1))
        .min(search.wanted)
        .max(1);
    let (mut entries, mut work, mut may_read) = (Vec::new(), 0, true);
    while entries.len() < search.wanted {
        let candidates = cursors.iter_mut().filter(|cursor| {
            !cursor.found.is_empty() || (may_read && cursor.has_more(search.direction))
        });
        let Some(cursor) = candidates.max_by_key(|cursor| cursor.rank(search.direction)) else {
            break;
        };
        if let Some(entry) = cursor.found.pop_front() {
            entries.push(entry);
            continue;
        }
        match cursor.advance(search, keep, &mut work) {
            Ok(()) => {}
            // Retention was faster.
            Err(ReadError::OffsetOutOfRange { start, .. }) if start.0 > cursor.start => {
                cursor.start = start.0.min(cursor.end);
                cursor.read_to = cursor.read_to.max(cursor.start);
            }
            Err(error) => cursor.error = Some(error.to_string()),
        }
        may_read = !search.is_over(work);
    }
    entries
}

/// The offset that is `count` records before a cursor. Transaction markers and the gaps of compaction do not count. If the
/// time is up before, the offsets that were not read are taken for records, and the second result is false.
pub(super) fn back(cursor: Cursor<'_>, count: i64, is_late: &dyn Fn() -> bool) -> (i64, bool) {
    let (mut cursors, mut missing) = ([cursor], count);
    loop {
        let search = Search {
            direction: Direction::Older,
            filter: &Filter::default(),
            decode: &|_| Decoded::default(),
            wanted: usize::try_from(missing).map_or(MAX_WAITING, |count| count.min(MAX_WAITING)),
            is_whole: false,
            is_late,
        };
        missing -= scan(&mut cursors, &search).len() as i64;
        let [cursor] = &cursors;
        let at = cursor.position(Direction::Older);
        if missing == 0 || at <= cursor.start {
            return (at, true);
        }
        if is_late() || cursor.error.is_some() {
            return (at.saturating_sub(missing), false);
        }
    }
}

impl Search<'_> {
    fn is_over(&self, work: usize) -> bool {
        // A gap that compaction has left is crossed in any case, in steps that double.
        work >= MAX_WORK || (work > 0 && (self.is_late)())
    }
}

impl<'a> Cursor<'a> {
    /// A cursor before offset `at`, which shows `offsets`.
    pub(super) fn new(
        partition: i32,
        origin: Origin<'a>,
        offsets: Range<i64>,
        stable: i64,
        at: i64,
    ) -> Self {
        Self {
            partition,
            origin,
            start: offsets.start,
            end: offsets.end,
            stable,
            read_to: at,
            span: 32,
            room: FIRST_FETCH,
            time: None,
            found: VecDeque::new(),
            error: None,
        }
    }

    /// Where the next page continues.
    pub(super) fn position(&self, direction: Direction) -> i64 {
        match (self.found.front(), direction) {
            (None, _) => self.read_to,
            (Some(next), Direction::Older) => next.offset + 1,
            (Some(next), Direction::Newer) => next.offset,
        }
    }

    /// Whether there are offsets to read.
    pub(super) fn has_more(&self, direction: Direction) -> bool {
        self.error.is_none() && !self.unread(direction).is_empty()
    }

    fn unread(&self, direction: Direction) -> Range<i64> {
        match direction {
            Direction::Older => self.start..self.read_to,
            Direction::Newer => self.read_to..self.end,
        }
    }

    /// The cursor with the highest rank may have the next entry.
    fn rank(&self, direction: Direction) -> i64 {
        let time = self.found.front().map(|next| next.timestamp).or(self.time);
        match (time, direction) {
            (None, _) => i64::MAX,
            (Some(time), Direction::Older) => time,
            (Some(time), Direction::Newer) => time.saturating_neg(),
        }
    }

    /// Note that everything up to `offset` is read.
    fn pass(&mut self, direction: Direction, offset: i64) {
        self.read_to = match direction {
            Direction::Older => self.read_to.min(offset).max(self.start),
            Direction::Newer => self.read_to.max(offset).min(self.end),
        };
    }

    /// Read one chunk, or until there are `keep` entries or the search is over.
    fn advance(
        &mut self,
        search: &Search<'_>,
        keep: usize,
        work: &mut usize,
    ) -> Result<(), ReadError> {
        let Chunk {
            bytes,
            aborted,
            limit,
        } = match self.origin {
            Origin::Disk(log) => self.read_chunk(log, search.direction)?,
            Origin::Leader(fetch) => self.fetch_chunk(fetch, search.direction)?,
        };
        let mut batches = split(&bytes)?;
        if search.direction == Direction::Older {
            batches.reverse();
        }
        let mut size = 0;
        for (header, bytes) in batches {
            if let Some(done) = self.visit(&header, bytes, &aborted, search, keep) {
                (*work, size) = (*work + done, size + bytes.len());
            }
            if self.found.len() >= keep || (size > 0 && search.is_over(*work)) {
                return Ok(());
            }
        }
        if size < CHUNK as usize / 2 {
            self.span = self.span.saturating_mul(2);
        }
        self.pass(search.direction, limit);
        Ok(())
    }

    fn read_chunk(&mut self, log: &LogReader, direction: Direction) -> Result<Chunk, ReadError> {
        let (slices, limit) = self.next_slices(log, direction)?;
        let mut chunk = Chunk {
            limit,
            ..Chunk::default()
        };
        for slice in &slices {
            load(slice, &mut chunk.bytes)?;
            chunk.aborted.extend(log.aborted_transactions(slice)?);
        }
        Ok(chunk)
    }

    fn fetch_chunk(&mut self, fetch: Fetch<'_>, direction: Direction) -> Result<Chunk, ReadError> {
        loop {
            let from = match direction {
                Direction::Older => self.read_to.saturating_sub(self.span).max(self.start),
                Direction::Newer => self.read_to,
            };
            // Only a fetch of committed records tells which are aborted, and it ends at the last stable offset.
            let is_committed = from < self.stable;
            let fetched = fetch(self.partition, from, is_committed, self.room)?;
            self.room = self.room.saturating_mul(2).min(CHUNK);
            let (chunk, next) = fetched.into_chunk()?;
            let nothing_before = if is_committed { self.stable } else { self.end };
            let reached = next.unwrap_or(nothing_before).max(from + 1);
            let limit = match direction {
                Direction::Newer => reached,
                Direction::Older if reached >= self.read_to => from,
                Direction::Older => {
                    self.narrow(from, reached);
                    continue;
                }
            };
            return Ok(Chunk { limit, ..chunk });
        }
    }

    /// The chunk that begins at `from` has ended at `reached`, before the cursor. The next one begins nearer.
    fn narrow(&mut self, from: i64, reached: i64) {
        self.span = (self.read_to - reached)
            .min((self.read_to - from) / 2)
            .max(1);
    }

    /// The batches next to the cursor, and an offset up to which the log has no others.
    fn next_slices(
        &mut self,
        log: &LogReader,
        direction: Direction,
    ) -> Result<(Vec<LogSlice>, i64), ReadError> {
        if direction == Direction::Newer {
            let below = self.read_to.saturating_add(self.span).min(self.end);
            let (slices, _) = self.find(log, self.read_to, below)?;
            let limit = if slices.is_empty() {
                self.end
            } else {
                self.read_to
            };
            return Ok((slices, limit));
        }
        loop {
            let from = self.read_to.saturating_sub(self.span).max(self.start);
            let (mut slices, reached) = self.find(log, from, self.read_to)?;
            if reached == self.read_to {
                slices.extend(self.wrapper_at(log, reached)?);
            }
            if reached >= self.read_to {
                return Ok((slices, from));
            }
            self.narrow(from, reached);
        }
    }

    /// The batch at `offset`, if it is a compressed message of an old format. The log knows it only by its last offset, but
    /// it has records before that.
    fn wrapper_at(&self, log: &LogReader, offset: i64) -> Result<Option<LogSlice>, ReadError> {
        let slice = log.read(Offset(offset), Offset(self.end), 0, true)?;
        let mut head = [0; HEADER_LEN];
        let Some(range) = slice.ranges.first() else {
            return Ok(None);
        };
        let len = read_up_to(&*range.file, &mut head, range.position)?;
        let header = BatchHeader::read_stored(&head[..len]);
        Ok(header
            .is_some_and(|header| header.is_wrapper())
            .then_some(slice))
    }

    /// The batches with the offsets from `from` to `below`, as far as they fit into a chunk, and the offset after them. No
    /// records are read yet.
    fn find(
        &self,
        log: &LogReader,
        from: i64,
        below: i64,
    ) -> Result<(Vec<LogSlice>, i64), ReadError> {
        let (mut slices, mut at, mut room) = (Vec::new(), from, CHUNK);
        while at < below {
            let is_first = slices.is_empty();
            let mut slice = log.read(Offset(at), Offset(below), room, is_first)?;
            if slice.is_empty() {
                // The next batch does not fit, or ends after `below`.
                slice = log.read(Offset(at), Offset(self.end), 0, true)?;
            }
            if slice.is_empty() {
                return Ok((slices, below));
            }
            if !is_first && slice.len > room {
                break;
            }
            (at, room) = (
                slice.next_offset.0.max(at + 1),
                room.saturating_sub(slice.len),
            );
            slices.push(slice);
        }
        Ok((slices, at))
    }

    /// Take the entries of a batch, up to `keep` in all, and move past them. Returns the work, unless the batch is
    /// behind the cursor.
    fn visit(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        aborted: &[AbortedTransaction],
        search: &Search<'_>,
        keep: usize,
    ) -> Option<usize> {
        let (direction, last) = (search.direction, header.last_offset().0);
        let (unread, room) = (self.unread(direction), keep - self.found.len());
        let is_aborted = header.is_transactional()
            && aborted.iter().any(|one| {
                one.producer_id == header.producer_id()
                    && (one.first_offset.0..=one.last_offset.0).contains(&last)
            });
        let (partition, stable) = (self.partition, self.stable);
        let entry = |offset, timestamp, contents| Entry {
            partition,
            offset,
            timestamp,
            is_aborted,
            is_unstable: offset >= stable,
            contents,
        };
        let mut taken = VecDeque::new();
        let (mut first, mut work) = (header.base_offset().0, 0);
        // The markers of transactions are no records. A compressed message of an old format may begin before its offset.
        if !header.is_control() && (header.is_wrapper() || first < unread.end) {
            let mut each = |offset: i64, timestamp: i64, record: &Record<'_>| {
                let is_full = taken.len() == room;
                if (is_full && direction == Direction::Newer) || !unread.contains(&offset) {
                    return;
                }
                let decoded = (search.decode)(record);
                // A record that could not be searched is shown with the reason.
                let is_unknown = || {
                    Side::BOTH
                        .into_iter()
                        .any(|it| decoded.error(it).is_some_and(|it| !is_of_record(it)))
                };
                if !decoded.matches(search.filter, record) && !is_unknown() {
                    return;
                }
                if is_full {
                    taken.pop_front();
                }
                let contents =
                    Contents::from_record(record, &decoded, search.filter, search.is_whole);
                taken.push_back(entry(offset, timestamp, Ok(contents)));
            };
            let decoded = batch::decode(header, bytes, &mut each);
            (first, work) = (decoded.first, decoded.work);
            if let Some(reason) = decoded.error
                && decoded.next <= last
                && unread.contains(&last)
            {
                let time = header.max_timestamp().0;
                taken.push_back(entry(last, time, Err((decoded.next, reason))));
            }
        }
        if direction == Direction::Older && first >= unread.end {
            return None;
        }
        let mut passed = match direction {
            Direction::Older => first,
            Direction::Newer => header.next_offset().0,
        };
        while let Some(entry) = match direction {
            Direction::Older => taken.pop_back(),
            Direction::Newer => taken.pop_front(),
        } {
            let offset = entry.offset;
            self.found.push_back(entry);
            if self.found.len() == keep {
                passed = offset + i64::from(direction == Direction::Newer);
                break;
            }
        }
        self.pass(direction, passed);
        self.time = Some(header.max_timestamp().0);
        Some(work.max(bytes.len()))
    }
}

impl Fetched {
    /// The whole batches, and the offset after them if there are any.
    fn into_chunk(self) -> io::Result<(Chunk, Option<i64>)> {
        let mut bytes = self.bytes;
        let mut whole = 0;
        while let Some(size) =
            BatchHeader::read_stored(&bytes[whole..]).and_then(|it| it.stored_size())
            && size <= bytes.len() - whole
        {
            whole += size;
        }
        if whole == 0 && !bytes.is_empty() {
            return Err(io::Error::other("a batch has a damaged header"));
        }
        bytes.truncate(whole);
        let batches = split(&bytes)?;
        // The first marker of its producer ends a transaction.
        let mut markers = HashMap::<i64, Vec<Offset>>::new();
        for (header, _) in batches.iter().filter(|(header, _)| header.is_control()) {
            (markers.entry(header.producer_id().0).or_default()).push(header.base_offset());
        }
        let aborted = self.aborted.into_iter().map(|(producer, first)| {
            let markers = markers.get(&producer).map_or(&[][..], Vec::as_slice);
            let marker = markers.get(markers.partition_point(|at| at.0 < first));
            AbortedTransaction {
                producer_id: ProducerId(producer),
                first_offset: Offset(first),
                last_offset: marker.copied().unwrap_or(Offset(i64::MAX)),
            }
        });
        let aborted = aborted.collect();
        let next = batches.last().map(|(header, _)| header.next_offset().0);
        let chunk = Chunk {
            bytes,
            aborted,
            limit: 0,
        };
        Ok((chunk, next))
    }
}

/// Append the batches of `slice` to `bytes`; of one that is too large only the header.
fn load(slice: &LogSlice, bytes: &mut Vec<u8>) -> io::Result<()> {
    for range in &slice.ranges {
        let len = match range.len as usize {
            len if len > MAX_BATCH => HEADER_LEN,
            len => len,
        };
        // This crate is optimised for size, so `Vec::resize` would write byte by byte.
        let mut read = vec![0; len];
        if read_up_to(&*range.file, &mut read, range.position)? < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if bytes.is_empty() {
            *bytes = read;
        } else {
            bytes.append(&mut read);
        }
    }
    Ok(())
}

/// The batches in `bytes`, each with its header.
fn split(mut bytes: &[u8]) -> io::Result<Vec<(BatchHeader, &[u8])>> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        let header = BatchHeader::read_stored(bytes);
        let sized = header.and_then(|header| Some((header, header.stored_size()?)));
        let (header, size) =
            sized.ok_or_else(|| io::Error::other("a batch has a damaged header"))?;
        let (batch, rest) = bytes.split_at(size.min(bytes.len()));
        batches.push((header, batch));
        bytes = rest;
    }
    Ok(batches)
}

#[cfg(test)]
mod tests;
