//! The remote segments of all partitions, as the records of the metadata topic describe them (`RemoteLogMetadataCache`).

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_storage::LeaderEpochs;
use uuid::Uuid;

use crate::record::{MetadataRecord, RemoteLogSegmentMetadataUpdateRecord, SegmentState};
use crate::segment::{PartitionId, RemoteSegment};

/// Segments by end offset.
type ByEnd = BTreeMap<(Offset, Uuid), Arc<RemoteSegment>>;

/// The remote segments of all partitions.
#[derive(Debug, Default)]
pub struct Catalog {
    partitions: HashMap<PartitionId, RemoteSegments>,
    /// For partitions without any.
    none: RemoteSegments,
}

/// The remote segments of one partition.
#[derive(Debug, Default)]
pub struct RemoteSegments {
    all: HashMap<Uuid, Entry>,
    /// Those that can be read.
    copied: ByEnd,
    /// Those of `copied` that may have abort markers.
    with_aborts: ByEnd,
    /// Those that are being copied or deleted.
    unfinished: HashSet<Uuid>,
    /// No segment has more offsets, so a search by end offset knows where to stop.
    max_span: i64,
    /// Size of `copied`.
    bytes: u64,
    /// The highest end offset of a segment that was copied and then given up.
    deleted_below: Offset,
}

/// A segment with its state.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The segment.
    pub segment: Arc<RemoteSegment>,
    /// Its state.
    pub state: SegmentState,
    /// When it got that state.
    pub since: Timestamp,
    /// Its copy was finished.
    pub was_copied: bool,
}

/// The part of a segment that belongs to a log.
#[derive(Clone, Debug)]
pub struct Span {
    /// The segment.
    pub segment: Arc<RemoteSegment>,
    /// First offset.
    pub from: Offset,
    /// The offset after the last one.
    pub until: Offset,
}

impl Catalog {
    /// The segments of a partition.
    pub fn for_partition(&self, partition: PartitionId) -> &RemoteSegments {
        self.partitions.get(&partition).unwrap_or(&self.none)
    }

    /// The partitions that have had segments.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &RemoteSegments)> {
        self.partitions.iter().map(|(id, segments)| (*id, segments))
    }

    /// Whether any segment can be read.
    pub fn has_copies(&self) -> bool {
        (self.partitions.values()).any(|segments| !segments.copied.is_empty())
    }

    /// Whether there is any segment, in any state.
    pub(crate) fn has_segments(&self) -> bool {
        (self.partitions.values()).any(|segments| !segments.is_empty())
    }

    /// Forget a partition if it has no segments.
    pub(crate) fn forget_if_empty(&mut self, partition: PartitionId) {
        if self.for_partition(partition).is_empty() {
            self.partitions.remove(&partition);
        }
    }

    /// Apply a record. False if it makes no sense. As in Apache Kafka, one that repeats a state or comes too late changes
    /// nothing.
    pub fn apply(&mut self, record: MetadataRecord) -> bool {
        match record {
            MetadataRecord::Segment(record) => {
                let (state, since) = (record.remote_log_segment_state, record.event_timestamp_ms);
                let segment = RemoteSegment::from_record(record);
                let Some(segment) = segment.filter(|_| state == SegmentState::CopyStarted as i8)
                else {
                    return false;
                };
                let segments = self.partitions.entry(segment.partition).or_default();
                segments.add(segment, since);
                true
            }
            MetadataRecord::Update(record) => {
                let Some(state) = SegmentState::from_id(record.remote_log_segment_state) else {
                    return false;
                };
                let partition = &record.remote_log_segment_id.topic_id_partition;
                let (topic, index) = (partition.id, partition.partition);
                if let Some(segments) = self.partitions.get_mut(&PartitionId { topic, index }) {
                    segments.update(record, state);
                }
                true
            }
        }
    }

    /// Note that a segment has turned out to have no transaction index.
    pub fn has_no_aborts(&mut self, segment: &RemoteSegment) {
        if let Some(segments) = self.partitions.get_mut(&segment.partition) {
            segments.with_aborts.remove(&(segment.end, segment.id));
        }
    }
}

impl RemoteSegments {
    fn add(&mut self, mut segment: RemoteSegment, since: Timestamp) {
        if self.all.contains_key(&segment.id) {
            return;
        }
        let other = self.copied.values().next();
        if let Some(other) = other.filter(|other| other.topic == segment.topic) {
            segment.topic = Arc::clone(&other.topic);
        }
        self.unfinished.insert(segment.id);
        let entry = Entry {
            segment: Arc::new(segment),
            state: SegmentState::CopyStarted,
            since,
            was_copied: false,
        };
        self.all.insert(entry.segment.id, entry);
    }

    fn update(&mut self, record: RemoteLogSegmentMetadataUpdateRecord, state: SegmentState) {
        let id = record.remote_log_segment_id.id;
        let entry = self.all.get_mut(&id);
        let Some(entry) = entry.filter(|entry| entry.state.may_become(state)) else {
            return;
        };
        (entry.state, entry.since) = (state, record.event_timestamp_ms);
        if let Some(custom) = record.custom_metadata {
            Arc::make_mut(&mut entry.segment).custom_metadata = Some(custom.0);
        }
        let segment = Arc::clone(&entry.segment);
        let key = (segment.end, id);
        match state {
            SegmentState::CopyStarted => {}
            SegmentState::CopyFinished => {
                entry.was_copied = true;
                self.unfinished.remove(&id);
                self.max_span = self.max_span.max(segment.end.0 - segment.start.0);
                self.bytes += u64::from(segment.size);
                if !segment.has_no_aborts {
                    self.with_aborts.insert(key, Arc::clone(&segment));
                }
                self.copied.insert(key, segment);
            }
            SegmentState::DeleteStarted => {
                self.unfinished.insert(id);
                self.with_aborts.remove(&key);
                if self.copied.remove(&key).is_some() {
                    self.bytes -= u64::from(segment.size);
                    self.deleted_below = self.deleted_below.max(segment.end);
                }
            }
            SegmentState::DeleteFinished => {
                self.unfinished.remove(&id);
                self.all.remove(&id);
            }
        }
    }

    /// Whether there is no segment in any state.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The segment with this id.
    pub fn get(&self, id: Uuid) -> Option<&Entry> {
        self.all.get(&id)
    }

    /// The segments that can be read, by end offset.
    pub fn copied(&self) -> impl ExactSizeIterator<Item = &Arc<RemoteSegment>> {
        self.copied.values()
    }

    /// The segments that are being copied or deleted.
    pub fn unfinished(&self) -> impl Iterator<Item = &Entry> {
        self.unfinished.iter().filter_map(|id| self.all.get(id))
    }

    /// Size of the segments that can be read. Overlaps count twice.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The highest end offset of a segment that was copied and then given up.
    pub fn deleted_below(&self) -> Offset {
        self.deleted_below
    }

    /// The first records from offset `from` on that are in the tier and belong to the log with this history. They begin
    /// later if no segment has that offset.
    pub(crate) fn span_from(&self, history: &LeaderEpochs, from: Offset) -> Option<Span> {
        self.first_span(&self.copied, history, from)
    }

    /// As [`Self::span_from`], among the segments that may have abort markers.
    pub(crate) fn aborts_from(&self, history: &LeaderEpochs, from: Offset) -> Option<Span> {
        self.first_span(&self.with_aborts, history, from)
    }

    /// As [`Self::span_from`], if it begins at `offset`.
    pub(crate) fn span_at(&self, history: &LeaderEpochs, offset: Offset) -> Option<Span> {
        (self.span_from(history, offset)).filter(|span| span.from == offset)
    }

    /// The spans from offset `from` on, one after the other. Each offset is in one at most.
    pub fn spans<'a>(
        &'a self,
        history: &'a LeaderEpochs,
        from: Offset,
    ) -> impl Iterator<Item = Span> + 'a {
        let first = self.span_from(history, from);
        std::iter::successors(first, |before| self.span_from(history, before.until))
    }

    /// The first offset from `from` on that is not in the tier.
    pub fn copied_until(&self, history: &LeaderEpochs, mut from: Offset) -> Offset {
        while let Some(span) = self.span_at(history, from) {
            from = span.until;
        }
        from
    }

    /// The lowest offset from `from` on that any segment has, whatever its epochs.
    pub(crate) fn first_offset_from(&self, from: Offset) -> Option<Offset> {
        let unknown = LeaderEpochs::default();
        self.span_from(&unknown, from).map(|span| span.from)
    }

    /// The segment that ends first among those whose record at `offset` has this epoch.
    pub(crate) fn with_record(
        &self,
        offset: Offset,
        epoch: LeaderEpoch,
    ) -> Option<&Arc<RemoteSegment>> {
        let near = |segment: &&Arc<RemoteSegment>| segment.end.0 - self.max_span <= offset.0;
        (ending_after(&self.copied, offset).take_while(near))
            .find(|segment| segment.start <= offset && segment.epoch_at(offset) == Some(epoch))
    }

    fn first_span(&self, among: &ByEnd, history: &LeaderEpochs, from: Offset) -> Option<Span> {
        let mut best: Option<Span> = None;
        for segment in ending_after(among, from) {
            let earliest = from.max(Offset(segment.end.0 - self.max_span));
            if best.as_ref().is_some_and(|best| best.from <= earliest) {
                break;
            }
            // The epochs of a first segment begin at the log start offset.
            let first_epoch = segment.epochs.first().map_or(from, |e| e.start_offset);
            let from = from.max(segment.start).max(first_epoch);
            let until = segment.agrees_until(history, from);
            if until > from && best.as_ref().is_none_or(|best| from < best.from) {
                let segment = Arc::clone(segment);
                best = Some(Span {
                    segment,
                    from,
                    until,
                });
            }
        }
        best
    }
}

fn ending_after(segments: &ByEnd, offset: Offset) -> impl Iterator<Item = &Arc<RemoteSegment>> {
    let first = (offset.plus(1), Uuid::nil());
    segments.range(first..).map(|(_, segment)| segment)
}
