//! Compacts one log (`Cleaner.doClean`).

use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::batch::HEADER_LEN;
use ottla_protocol::record::record::RecordReader;
use ottla_protocol::record::{BatchHeader, LegacyBatch, RecordError, StoredRecords};

use super::batches::Batches;
use super::cleanable::Cleanable;
use super::error::CleanError;
use super::filter::{Filter, FilterError, Kept, LegacyPlace, last_records, marker};
use super::grouping::{SegmentSizes, SizeLimits, group};
use super::offset_map::OffsetMap;
use super::output::{Output, remove_leftovers};
use super::swap::{ReplacedSegments, replace_segments};
use super::throttler::Pace;
use super::transactions::Transactions;
use crate::fs::{Fs, Source};
use crate::log::log_config::LogConfig;
use crate::log::recovery::Indexer;
use crate::log_dir::log_manager::PartitionLog;
use crate::platform::descriptor_limit;
use crate::segment::Segment;
use crate::segment::batch_scan::FoundBatch;
use crate::segment::lazy_file::LogPath;
use crate::segment::segment_set::SegmentSet;
use crate::segment::transaction_index::AbortedTxn;

/// Limits of a cleaning run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerLimits {
    /// Maximum size of the offset map in bytes (`log.cleaner.dedupe.buffer.size`).
    pub map_bytes: usize,
    /// Maximum load factor of the offset map (`log.cleaner.io.buffer.load.factor`).
    pub map_load_factor: f64,
    /// Number of bytes read and written at once (`log.cleaner.io.buffer.size`); more for a larger batch.
    pub io_buffer_bytes: usize,
    /// Maximum decompressed size of a batch.
    pub max_content: usize,
}

/// Statistics of a cleaning run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanStats {
    /// Size of the dirty batches whose keys were read, in bytes.
    pub mapped_bytes: u64,
    /// Number of keys in the offset map.
    pub keys: u64,
    /// Size of the offset map in bytes.
    pub map_bytes: u64,
    /// Size of the segments before compaction, in bytes.
    pub bytes_before: u64,
    /// Size of the segments after compaction, in bytes.
    pub bytes_after: u64,
    /// Number of segments before compaction.
    pub segments_before: u64,
    /// Number of segments after compaction.
    pub segments_after: u64,
    /// Number of batches copied unchanged.
    pub batches_copied: u64,
    /// Number of batches rebuilt, including those without records.
    pub batches_rebuilt: u64,
    /// Number of batches deleted.
    pub batches_removed: u64,
}

/// Result of a cleaning run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleaned {
    /// Start of the next dirty part.
    pub upto: Offset,
    /// Statistics.
    pub stats: CleanStats,
}

/// A cleaning run in progress.
struct Run<'a> {
    log: &'a PartitionLog,
    fs: Arc<dyn Fs>,
    dir: Arc<LogPath>,
    /// The segments from the start of the run that it has not replaced yet. A replaced segment keeps its files open
    /// until it is dropped.
    set: Arc<SegmentSet>,
    /// Base offset of the first segment at the start of the run.
    start: Offset,
    /// Changes when the log is truncated.
    generation: u64,
    config: LogConfig,
    target: Cleanable,
    limits: &'a CleanerLimits,
    now: Timestamp,
    pace: Pace<'a>,
    stats: CleanStats,
    /// See [`Filter::keeps_tombstones`].
    keeps_tombstones: bool,
}

/// Clean the `target` part of `log`, which must have been flushed.
pub(crate) fn clean(
    log: &PartitionLog,
    target: Cleanable,
    limits: &CleanerLimits,
    now: Timestamp,
    pace: Pace<'_>,
) -> Result<Cleaned, CleanError> {
    let mut run = {
        let locked = log.lock();
        locked.check_online()?;
        let set = locked.reader().segment_set();
        Run {
            log,
            fs: locked.fs(),
            dir: locked.log_path(),
            start: set.first().base(),
            set,
            generation: locked.reader().generation(),
            config: locked.config().clone(),
            target,
            limits,
            now,
            pace,
            stats: CleanStats::default(),
            keeps_tombstones: false,
        }
    };
    (log.reader()).check_aborted(&run.set, run.start..target.first_uncleanable)?;
    let map = run.map_keys()?;
    let upto = map.latest().plus(1);
    if upto <= target.first_dirty {
        let stats = run.stats;
        return Ok(Cleaned {
            upto: target.first_dirty,
            stats,
        });
    }
    run.copy(&map, upto)?;
    Ok(Cleaned {
        upto,
        stats: run.stats,
    })
}

impl Run<'_> {
    /// The inactive segments from offset `from` on that start below `below`, each with its end offset.
    fn segments(&self, from: Offset, below: Offset) -> Vec<(Arc<Segment>, Offset)> {
        let segments = self.set.from(from);
        let ends = segments.iter().skip(1).map(|next| next.base());
        let with_end = segments.iter().cloned().zip(ends);
        with_end
            .take_while(|(segment, _)| segment.base() < below)
            .collect()
    }

    /// The aborted transactions that overlap a range of offsets.
    fn aborted(&self, from: Offset, below: Offset) -> Result<Vec<AbortedTxn>, CleanError> {
        let mut found = Vec::new();
        (self.set).collect_aborted(Source::Disk, (from, below), &mut found)?;
        Ok(found)
    }

    /// Add the keys of the dirty part to an offset map, until it is full.
    fn map_keys(&mut self) -> Result<OffsetMap, CleanError> {
        let (from, below) = (self.target.first_dirty, self.target.first_uncleanable);
        let max_keys = u64::try_from(below.0 - from.0).unwrap_or(0);
        let mut map = OffsetMap::new(self.limits.map_bytes, self.limits.map_load_factor, max_keys);
        let mut transactions = Transactions::default();
        transactions.expect(self.aborted(from, below)?, from, true);
        for (segment, end) in self.segments(from, below) {
            let is_complete = self.map_segment(&segment, &mut map, &mut transactions)?;
            if !is_complete {
                break;
            }
            map.set_latest(end.plus(-1));
        }
        self.stats.keys = map.len() as u64;
        self.stats.map_bytes = map.bytes() as u64;
        Ok(map)
    }

    /// Add the keys of a segment to the map. False if the map is full.
    fn map_segment(
        &mut self,
        segment: &Segment,
        map: &mut OffsetMap,
        transactions: &mut Transactions,
    ) -> Result<bool, CleanError> {
        let from = self.target.first_dirty;
        let Some(first) = segment.find(from, segment.size(), Source::Disk)? else {
            return Ok(true);
        };
        let file = segment.log.get()?;
        let chunk = self.limits.io_buffer_bytes;
        let mut batches = Batches::new(segment, &*file, first.position, chunk, self.pace);
        while let Some((batch, bytes)) = batches.next()? {
            self.stats.mapped_bytes += batch.size;
            let dirty = Dirty {
                from,
                max_content: self.limits.max_content,
            };
            let is_complete = match batch.header.is_legacy() {
                true => LegacyBatch::parse(bytes)
                    .and_then(|message| message.up_convert())
                    .and_then(|new| map_batch(new.header(), new.body(), map, transactions, &dirty)),
                false => {
                    let (header, body) = (&batch.header, &bytes[HEADER_LEN..]);
                    // No key is added before all are known to be readable: they replace earlier records.
                    if !header.is_control()
                        && StoredRecords::check(header, body, dirty.max_content).is_err()
                    {
                        transactions.on_data(header);
                        map.set_latest(header.last_offset());
                        continue;
                    }
                    map_batch(header, body, map, transactions, &dirty)
                }
            };
            if !is_complete.map_err(|error| records_error(segment, &batch, error))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Copy all segments that start below offset `upto`, group by group.
    fn copy(&mut self, map: &OffsetMap, upto: Offset) -> Result<(), CleanError> {
        let (mut sizes, mut bases) = (Vec::new(), Vec::new());
        let all = self.log.reader().whole_segments(&self.set);
        for segment in all[..all.len() - 1].iter().filter(|it| it.base() < upto) {
            let mut size = SegmentSizes {
                base: segment.base(),
                log: segment.size(),
                offset_index: 0,
                time_index: 0,
            };
            for part in segment.parts {
                size.offset_index += part.offset_index.file().len()?;
                size.time_index += part.time_index.file().len()?;
            }
            sizes.push(size);
            bases.push(Vec::from_iter(segment.parts.iter().map(|part| part.base())));
        }
        let limits = SizeLimits {
            log: self.config.segment_bytes.into(),
            index: self.config.segment_index_bytes.into(),
        };
        let mut transactions = Transactions::default();
        for range in group(&sizes, &limits, self.target.first_uncleanable) {
            // All files of a group are open while it is replaced: up to four for each segment.
            for part in bases[range]
                .concat()
                .chunks((descriptor_limit() / 32).max(2))
            {
                let segments = self.segments(part[0], part[part.len() - 1].plus(1));
                self.copy_group(&segments, map, &mut transactions)?;
                self.set = Arc::new(self.set.without_first(part.len()));
            }
        }
        Ok(())
    }

    fn copy_group(
        &mut self,
        group: &[(Arc<Segment>, Offset)],
        map: &OffsetMap,
        transactions: &mut Transactions,
    ) -> Result<(), CleanError> {
        let base = group[0].0.base();
        let written = self.write_group(base, group, map, transactions);
        let new = written.inspect_err(|_| {
            // Files that cannot be deleted now are deleted by the next run or the next start.
            let _ = remove_leftovers(&*self.fs, &self.dir.get(), base);
        })?;
        let old = ReplacedSegments {
            segments: group
                .iter()
                .map(|(segment, _)| Arc::clone(segment))
                .collect(),
            generation: self.generation,
            are_damaged: false,
        };
        self.stats.segments_before += group.len() as u64;
        self.stats.segments_after += 1;
        self.stats.bytes_before += group.iter().map(|(s, _)| u64::from(s.size())).sum::<u64>();
        self.stats.bytes_after += u64::from(new.size());
        replace_segments(self.log, &self.fs, &self.dir, new, &old)
    }

    /// Write the remaining records of a group to a new segment and sync it.
    fn write_group(
        &mut self,
        base: Offset,
        group: &[(Arc<Segment>, Offset)],
        map: &OffsetMap,
        transactions: &mut Transactions,
    ) -> Result<Segment, CleanError> {
        let chunk = self.limits.io_buffer_bytes;
        let mut output = Output::create(&self.fs, &self.dir, base, chunk, self.pace)?;
        let mut filter = Filter {
            map,
            last_records: last_records(self.log.lock().producers()),
            run_end: self.target.first_uncleanable,
            delete_retention_ms: self.config.delete_retention_ms,
            now: self.now,
            max_content: self.limits.max_content,
            keeps_tombstones: self.keeps_tombstones,
        };
        let mut tally = Tally::new(self.config.index_interval_bytes);
        for (segment, end) in group {
            let from = segment.base();
            transactions.expect(self.aborted(from, *end)?, from, from == self.start);
            self.filter_segment(segment, &mut filter, transactions, &mut output, &mut tally)?;
        }
        self.keeps_tombstones = filter.keeps_tombstones;
        if let Some((offset, error)) = &tally.first_unreadable {
            tracing::warn!(partition = %self.log.topic_partition(), %offset, %error, batches = tally.unreadable,
                keeps_tombstones = self.keeps_tombstones, "batches whose records cannot be read are not compacted");
        }
        tally.indexer.finish(output.segment())?;
        self.stats.batches_copied += tally.copied;
        self.stats.batches_rebuilt += tally.rebuilt;
        self.stats.batches_removed += tally.removed;
        let new = output.finish(&transactions.take_kept())?;
        // Records without timestamps expire by the time of the file, so compaction must not renew it. It still has
        // to differ, because backups recognize a file by its size and time.
        if let Some((last, _)) = group.last()
            && new.size() > 0
            && new.max_timestamp()?.timestamp.0 < 0
        {
            let modified = Timestamp(last.log.modified()?.0.saturating_add(1));
            new.log.get()?.set_modified(modified)?;
        }
        Ok(new)
    }

    /// Whether tombstones of the formats v0 and v1 are kept in a segment. They are until the last segment that an
    /// earlier run has cleaned is `delete.retention.ms` newer than theirs (`legacyDeleteHorizonMs`).
    fn keeps_legacy_tombstones(&self, segment: &Segment) -> Result<bool, CleanError> {
        let first_dirty = self.target.first_dirty;
        let last_clean = self.set.all().iter().rfind(|it| it.base() < first_dirty);
        let Some(last_clean) = last_clean.filter(|last| segment.base() < last.base()) else {
            return Ok(true);
        };
        let cleaned = last_clean.log.modified()?.0;
        Ok(segment.log.modified()?.0 > cleaned.saturating_sub(self.config.delete_retention_ms))
    }

    fn filter_segment(
        &self,
        segment: &Segment,
        filter: &mut Filter<'_>,
        transactions: &mut Transactions,
        output: &mut Output<'_>,
        tally: &mut Tally,
    ) -> Result<(), CleanError> {
        let file = segment.log.get()?;
        let chunk = self.limits.io_buffer_bytes;
        let mut batches = Batches::new(segment, &*file, 0, chunk, self.pace);
        let mut retained = Vec::new();
        let mut keeps_tombstones = None;
        while let Some((batch, bytes)) = batches.next()? {
            let kept = if batch.header.is_legacy() {
                let place = LegacyPlace {
                    log_start: self.log.reader().log_start_offset(),
                    lowest: output.next_offset(),
                    keeps_tombstones: match keeps_tombstones {
                        Some(keeps) => keeps,
                        None => *keeps_tombstones.insert(self.keeps_legacy_tombstones(segment)?),
                    },
                };
                filter.filter_legacy(bytes, &place)
            } else {
                let body = &bytes[HEADER_LEN..];
                filter.filter(&batch.header, body, transactions, &mut retained)
            };
            let kept = kept.map_err(|error| match error {
                FilterError::Records(error) => records_error(segment, &batch, error),
                FilterError::Build(error) => error.into(),
            })?;
            let written = match kept {
                Kept::Nothing => {
                    tally.removed += 1;
                    continue;
                }
                Kept::Whole => {
                    tally.copied += 1;
                    output.push(&batch.header, &[bytes])?
                }
                Kept::Unreadable {
                    error,
                    may_have_records,
                } => {
                    filter.keeps_tombstones |= may_have_records;
                    let offset = batch.header.base_offset();
                    tally.first_unreadable.get_or_insert((offset, error));
                    tally.unreadable += 1;
                    tally.copied += 1;
                    output.push(&batch.header, &[bytes])?
                }
                Kept::Part(part) => {
                    tally.rebuilt += 1;
                    let pieces: [&[u8]; 2] = [part.header().as_bytes(), part.body()];
                    output.push(part.header(), &pieces)?
                }
            };
            tally.indexer.add(output.segment(), &written)?;
        }
        Ok(())
    }
}

/// Counts the batches of a group, and indexes the remaining ones.
struct Tally {
    indexer: Indexer,
    copied: u64,
    rebuilt: u64,
    removed: u64,
    unreadable: u64,
    first_unreadable: Option<(Offset, RecordError)>,
}

impl Tally {
    fn new(index_interval: u32) -> Self {
        Self {
            indexer: Indexer::new(index_interval, 0),
            copied: 0,
            rebuilt: 0,
            removed: 0,
            unreadable: 0,
            first_unreadable: None,
        }
    }
}

/// Settings for reading keys from a batch.
struct Dirty {
    /// Start of the dirty part. Earlier records are ignored.
    from: Offset,
    max_content: usize,
}

/// Add the keys of a batch to the map, unless its transaction was aborted. False if the map is full.
fn map_batch(
    header: &BatchHeader,
    body: &[u8],
    map: &mut OffsetMap,
    transactions: &mut Transactions,
    dirty: &Dirty,
) -> Result<bool, RecordError> {
    if header.is_control() {
        let marker = marker(header, body, dirty.max_content)?;
        transactions.on_control(header, marker, header.records_count() == 0);
    } else if !transactions.on_data(header) {
        let mut records = RecordReader::new(header, body, dirty.max_content)?;
        while let Some(record) = records.next()? {
            let offset = header.base_offset().plus(record.offset_delta.into());
            let Some(key) = record.key.filter(|_| offset >= dirty.from) else {
                continue;
            };
            if !map.put(key, offset) {
                return Ok(false);
            }
            map.set_latest(offset);
        }
    }
    map.set_latest(header.last_offset());
    Ok(true)
}

fn records_error(segment: &Segment, batch: &FoundBatch, error: RecordError) -> CleanError {
    CleanError::Records {
        path: segment.log.path(),
        position: batch.position,
        error,
    }
}
