//! Reads the partitions of a fetch.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::poll_immediate;
use ottla_node::client_usage::note::Note;
use ottla_node::client_usage::{advice, handles};
use ottla_node::faults;
use ottla_partition::consumer_positions::FetchOutcome;
use ottla_partition::delayed_fetch::{FetchParams, FetchedRecords, Found};
use ottla_partition::delivery_delay::Visible;
use ottla_partition::fetch_session::{Marked, MarkedPartitions, MarkedTopic, TOPIC_IDS_FROM};
use ottla_partition::topic::Topic;
use ottla_partition::waiters::Wakeup;
use ottla_partition::{Partition, error_code};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::replica_fields::FollowerProgress;
use ottla_runtime::computation::relay;
use ottla_storage::error::ReadError;

use super::Fetch;
use super::fetcher::Fetcher;
use super::look_ahead::{LookAhead, Lookup};
use super::partition_status::PartitionStatus;

/// The partitions to read.
pub(super) struct RequestedPartitions {
    pub(super) topics: Vec<AskedTopic>,
    /// For a session, one per partition in `topics`.
    pub(super) marked: Vec<Marked>,
    /// Number of partitions of the request or its session, also if they need not be read.
    total: usize,
    /// The most bytes that all these partitions return together.
    max_bytes: u64,
}

/// A topic of a request, which has been looked up.
pub(super) struct AskedTopic {
    pub(super) wanted: FetchTopic,
    pub(super) found: Result<Arc<Topic>, ResponseError>,
    /// Number of record bytes returned.
    pub(super) bytes: u64,
    /// Number of partitions with an error.
    pub(super) failures: u64,
}

impl AskedTopic {
    /// The partition, if this broker has an open log for it.
    pub(super) fn partition(&self, wanted: &FetchPartition) -> Option<&Arc<Partition>> {
        let topic = self.found.as_ref().ok()?;
        topic.replica(PartitionIndex(wanted.partition)).ok()
    }

    /// The name of the topic if it was found by its id.
    pub(super) fn name_by_id(&self) -> Option<&Arc<str>> {
        let found = self.found.as_ref().ok()?;
        (found.id.0 == self.wanted.topic_id).then_some(&found.name)
    }
}

impl RequestedPartitions {
    /// All partitions of a request.
    pub(super) fn new(fetch: &Fetch<'_>, topics: Vec<FetchTopic>) -> Self {
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let limits = partitions.map(|wanted| {
            u64::try_from(wanted.partition_max_bytes)
                .unwrap_or(0)
                .max(1)
        });
        let (total, max_bytes) =
            limits.fold((0, 0), |(total, sum), limit| (total + 1, sum + limit));
        let find = |wanted| fetch.find_topic(wanted, None);
        Self {
            topics: topics.into_iter().map(find).collect(),
            marked: Vec::new(),
            total,
            max_bytes,
        }
    }

    /// The marked partitions of a session.
    pub(super) fn marked(fetch: &Fetch<'_>, marked: MarkedPartitions) -> Self {
        let topics = marked.topics.into_iter();
        let find = |MarkedTopic { wanted, name }| fetch.find_topic(wanted, name.as_deref());
        Self {
            topics: topics.map(find).collect(),
            marked: marked.partitions,
            total: marked.total,
            max_bytes: marked.max_bytes,
        }
    }

    /// The partitions with their requests. `None` for those that this broker does not have.
    pub(super) fn partitions(&self) -> impl Iterator<Item = Option<&Arc<Partition>>> {
        self.topics.iter().flat_map(|topic| {
            let wanted = topic.wanted.partitions.iter();
            wanted.map(|wanted| topic.partition(wanted))
        })
    }

    /// Register a wakeup with all partitions, each under its position.
    pub(super) fn watch(&self) -> Arc<Wakeup> {
        let wakeup = Arc::new(Wakeup::default());
        for (position, partition) in (0..).zip(self.partitions()) {
            if let Some(partition) = partition {
                partition.waiters().register_as(position, &wakeup);
            }
        }
        wakeup
    }
}

/// The result of reading one partition.
pub(super) struct PartitionRead {
    pub(super) status: PartitionStatus,
    pub(super) records: FetchedRecords,
    /// When the next batch comes due, in a topic with a delay, or the remote tier is asked again.
    next_due: Option<Timestamp>,
    /// The offset is in the remote tier. More waiting would not add to its records.
    is_remote: bool,
    /// The topic or partition does not exist, or the client may not read it.
    pub(super) is_refused: bool,
    /// There is nothing to return until the partition changes.
    pub(super) is_idle: bool,
    /// The quota for throttled replicas allows no records now.
    pub(super) is_held_back: bool,
    /// The records count against the quota for throttled replicas.
    pub(super) is_throttled: bool,
    /// The partition in the session, if there is one.
    pub(super) marked: Option<Marked>,
}

impl PartitionRead {
    /// What a consumer gets for `wanted`.
    pub(super) const fn outcome(&self, wanted: &FetchPartition) -> FetchOutcome {
        if self.records.len > 0 {
            FetchOutcome::Records
        } else if self.status.error_code != 0 || self.next_due.is_some() || self.is_remote {
            FetchOutcome::Unknown
        } else if wanted.fetch_offset < self.status.last_stable_offset {
            FetchOutcome::NoRoom
        } else {
            FetchOutcome::Empty
        }
    }
}

/// The result of reading all partitions of a request.
pub(super) struct Read {
    pub(super) partitions: Vec<PartitionRead>,
    bytes: u64,
    /// The response must not wait for `min_bytes`.
    is_urgent: bool,
    /// When the next batch of any partition comes due.
    next_due: Option<Timestamp>,
    pub(super) min_bytes: u64,
    /// How long to wait for the remote tier, if a partition is read from there.
    download_wait: Duration,
    /// Set once a partition has waited for the disk.
    pub(super) look_ahead: Option<LookAhead>,
}

impl Read {
    /// How many bytes the next partition may add to a response of at most `max_bytes`.
    fn room(&self, max_bytes: u32) -> u64 {
        let room = u64::from(max_bytes).saturating_sub(self.bytes);
        // Usually no batch fits into the last bytes, and finding that out would read the disk for each cold partition.
        let is_full = self.look_ahead.as_ref().is_some_and(|ahead| {
            ahead.has_stopped_before(self.partitions.len())
                && room < u64::from(max_bytes / 8)
                && self.bytes >= self.min_bytes
        });
        if is_full { 0 } else { room }
    }
}

/// The result of reading the marked partitions of a session.
pub(super) struct MarkedRead {
    pub(super) asked: RequestedPartitions,
    pub(super) read: Read,
}

impl MarkedRead {
    /// The partitions that can be watched. New records of those that are held back change nothing.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&Marked, &Arc<Partition>)> {
        let marked = self.asked.marked.iter().zip(self.asked.partitions());
        let read = marked.zip(&self.read.partitions);
        let watched = read.filter(|(_, read)| !read.is_held_back);
        watched.filter_map(|((marked, partition), _)| Some((marked, partition?)))
    }
}

impl Found for Read {
    fn is_enough(&self) -> bool {
        self.is_urgent || self.bytes >= self.min_bytes
    }

    fn is_something(&self) -> bool {
        self.bytes > 0
    }

    fn next_due(&self) -> Option<Timestamp> {
        self.next_due
    }

    fn min_wait(&self) -> Duration {
        self.download_wait
    }
}

impl Found for MarkedRead {
    fn is_enough(&self) -> bool {
        self.read.is_enough()
    }

    /// Only another read finds out which partitions have to be watched again.
    fn is_something(&self) -> bool {
        false
    }

    fn next_due(&self) -> Option<Timestamp> {
        self.read.next_due()
    }

    fn min_wait(&self) -> Duration {
        self.read.min_wait()
    }
}

impl Fetch<'_> {
    /// Look up a topic. Where the client may not read it, the error does not reveal whether it exists. `name` is the one
    /// that the session knows, if the topic has an id.
    fn find_topic(&self, wanted: FetchTopic, name: Option<&str>) -> AskedTopic {
        let found = match self.version {
            TOPIC_IDS_FROM.. => self.topic_by_id(TopicId(wanted.topic_id), name),
            _ => self.topic_by_name(&wanted.topic),
        };
        AskedTopic {
            wanted,
            found,
            bytes: 0,
            failures: 0,
        }
    }

    fn topic_by_name(&self, name: &str) -> Result<Arc<Topic>, ResponseError> {
        if !self.may_read(name) {
            return Err(ResponseError::TopicAuthorizationFailed);
        }
        let topic = self.broker.partitions().topic(name);
        topic.ok_or(ResponseError::UnknownTopicOrPartition)
    }

    /// The topic with this id. If it was deleted during the session, this is the new topic with its name, if any.
    fn topic_by_id(&self, id: TopicId, name: Option<&str>) -> Result<Arc<Topic>, ResponseError> {
        if let Some(topic) = self.broker.partitions().topic_by_id(id) {
            let is_allowed = self.may_read(&topic.name);
            return (is_allowed.then_some(topic)).ok_or(ResponseError::TopicAuthorizationFailed);
        }
        self.topic_by_name(name.ok_or(ResponseError::UnknownTopicId)?)
    }

    /// Read all partitions.
    pub(super) async fn read(&self, asked: &RequestedPartitions) -> Read {
        let sizes = (asked.topics.iter()).map(|topic| topic.wanted.partitions.len());
        let count = sizes.sum();
        if count > relay::MAX_INLINE_PARTITIONS {
            relay::return_to_runtime().await;
        }
        let mut read = Read {
            partitions: Vec::with_capacity(count),
            bytes: 0,
            is_urgent: false,
            next_due: None,
            download_wait: Duration::ZERO,
            look_ahead: None,
            // Waiting for more than the partitions can return at once is pointless.
            min_bytes: (self.min_bytes)
                .min(asked.max_bytes)
                .min(u64::from(self.max_bytes).max(1)),
        };
        let mut refused = 0;
        for topic in &asked.topics {
            for wanted in &topic.wanted.partitions {
                let room = read.room(self.max_bytes);
                let (result, has_waited) = {
                    let mut reading =
                        pin!(self.read_partition(topic, wanted, room as u32, read.bytes == 0));
                    match poll_immediate(&mut reading).await {
                        Some(result) => (result, false),
                        None => (reading.await, true),
                    }
                };
                let mut partition = result.unwrap_or_else(|error| refuse(wanted.partition, error));
                partition.marked = asked.marked.get(read.partitions.len()).copied();
                read.bytes += u64::from(partition.records.len);
                refused += usize::from(partition.is_refused);
                read.is_urgent |= partition.status.is_urgent() && !partition.is_refused;
                if partition.is_remote && room > 0 {
                    read.is_urgent |= partition.records.len > 0;
                    let found = topic.found.as_ref().ok();
                    let remote = found.and_then(|topic| topic.rules().remote.clone());
                    read.download_wait = remote.map_or(Duration::ZERO, |remote| remote.fetch_wait);
                }
                read.next_due = (read.next_due.into_iter()).chain(partition.next_due).min();
                let is_cold = has_waited && !partition.is_remote;
                read.partitions.push(partition);
                if is_cold && read.look_ahead.is_none() {
                    read.look_ahead = Box::pin(self.look_ahead(asked, &read)).await;
                }
            }
        }
        // Partitions that do not exist make a request only urgent if there are no others.
        read.is_urgent |= refused == asked.total;
        read
    }

    /// Look up the partitions that `read` does not have yet. `None` if it is not known that waiting means a cold read: on
    /// some file systems, all lookups wait for another thread.
    async fn look_ahead(&self, asked: &RequestedPartitions, read: &Read) -> Option<LookAhead> {
        let mut found = read.partitions.iter().rev();
        let last = found.find_map(|partition| partition.records.ranges.last())?;
        if last.file.fd().is_none() || !last.file.tells_cached() {
            return None;
        }
        let lookups = self.lookups(asked, read.partitions.len());
        Some(LookAhead::run(last, lookups, read.room(self.max_bytes)).await)
    }

    fn lookups(&self, asked: &RequestedPartitions, skipped: usize) -> Vec<Lookup> {
        let wanted = (asked.topics.iter()).flat_map(|topic| &topic.wanted.partitions);
        let all = asked.partitions().zip(wanted).enumerate();
        let lookups = all
            .skip(skipped)
            .filter_map(|(position, (partition, wanted))| {
                Lookup::new(position, partition?, wanted, self.isolation, self.max_bytes)
            });
        lookups.collect()
    }

    /// Replace a consumer's records by an error where a fault refuses them.
    pub(super) async fn meet_faults(&self, asked: &RequestedPartitions, read: &mut Read) {
        let mut partitions = read.partitions.iter_mut();
        for topic in &asked.topics {
            for (wanted, read) in topic.wanted.partitions.iter().zip(&mut partitions) {
                let (index, from) = (wanted.partition, Offset(wanted.fetch_offset));
                if let (Fetcher::Consumer, Ok(found), 1..) =
                    (self.fetcher, &topic.found, read.records.len)
                    && let Err(error) = faults::fetch(&found.name, index, from).await
                {
                    *read = PartitionRead {
                        marked: read.marked,
                        ..refuse(index, error)
                    };
                }
            }
        }
    }

    pub(super) async fn read_partition(
        &self,
        topic: &AskedTopic,
        wanted: &FetchPartition,
        room: u32,
        is_response_empty: bool,
    ) -> Result<PartitionRead, ResponseError> {
        #[cfg(test)]
        super::tests::PARTITION_READS.with(|reads| reads.update(|count| count + 1));
        let found = topic.found.as_ref().map_err(|error| *error)?;
        let index = PartitionIndex(wanted.partition);
        if self.version >= TOPIC_IDS_FROM && found.id.0 != topic.wanted.topic_id {
            let exists = found.assignment(index).is_some();
            return Err(match exists {
                true => ResponseError::InconsistentTopicId,
                false => ResponseError::UnknownTopicOrPartition,
            });
        }
        // As in Kafka, any negative epoch means "none" (`FetchRequest.optionalEpoch`).
        let epoch = LeaderEpoch(wanted.current_leader_epoch.max(-1));
        let find = || {
            if self.may_read_from_followers() {
                found.replica_in(epoch, index)
            } else {
                found.partition_in(epoch, index)
            }
        };
        let partition = find()?;
        let limit = room.min(u32::try_from(wanted.partition_max_bytes).unwrap_or(0));
        if let Fetcher::Follower(follower) = self.fetcher {
            let query = follower.query(wanted, limit, is_response_empty);
            let progress = FollowerProgress::from_partition(wanted);
            let read = PartitionRead::for_follower(partition, wanted.partition, query, progress);
            return match read.await {
                // A follower of Apache Kafka takes its new log start offset from this answer.
                Err(moved @ ResponseError::OffsetMovedToTieredStorage) => {
                    let mut status = PartitionStatus::new(wanted.partition, partition.offsets());
                    status.error_code = moved.code();
                    Ok(PartitionRead::new(status, FetchedRecords::default()))
                }
                read => read,
            };
        }
        let visible = partition.visible(self.broker.clock().as_ref()).await;
        let failed = |error| {
            let code = partition.report_read_failure(Offset(wanted.fetch_offset), &error);
            explain_read(partition, code, &error)
        };
        let Visible { offsets, next_due } = visible.map_err(failed)?;
        let status = || PartitionStatus::new(wanted.partition, offsets);
        if let Some(preferred) = self.preferred_read_replica(partition, wanted) {
            let mut status = status();
            status.preferred_read_replica = Some(preferred);
            return Ok(PartitionRead::new(status, FetchedRecords::default()));
        }
        if let Some(diverging) = diverging_epoch(partition, wanted)? {
            let mut status = status();
            status.diverging_epoch = Some(diverging);
            return Ok(PartitionRead::new(status, FetchedRecords::default()));
        }
        let below = offsets.end_for(self.isolation);
        let params = FetchParams {
            from: Offset(wanted.fetch_offset),
            below,
            isolation: self.isolation,
            max_bytes: limit,
            whole_first_batch: is_response_empty,
        };
        let mut records = match partition.fetch(params).await {
            Ok(records) => records,
            Err(_) if partition.is_remote(params.from) => {
                let read = Box::pin(self.read_remote(partition, params, status())).await;
                return read.map_err(|error| find().err().unwrap_or(error));
            }
            // Committed records are the same in any epoch. But a consumer must not reset its position because this broker
            // has lost the leadership while it waited for the disk, and has truncated its log.
            Err(error) => return Err(find().err().unwrap_or_else(|| failed(error))),
        };
        let mut status = status();
        status.aborted = records.aborted.take();
        Ok(PartitionRead {
            next_due,
            is_idle: wanted.fetch_offset >= below.0 && next_due.is_none(),
            ..PartitionRead::new(status, records)
        })
    }

    /// Read from the remote tier. While its records are being downloaded, the partition has none.
    async fn read_remote(
        &self,
        partition: &Arc<Partition>,
        params: FetchParams,
        mut status: PartitionStatus,
    ) -> Result<PartitionRead, ResponseError> {
        let fetched = partition.fetch_remote(params).await;
        let (mut records, retry) = fetched
            .map_err(|error| explain_read(partition, error_code::for_read_error(&error), &error))?;
        status.aborted = records.aborted.take();
        let due = |retry: Duration| Timestamp(self.broker.now().0 + retry.as_millis() as i64 + 1);
        Ok(PartitionRead {
            next_due: retry.map(due),
            is_remote: true,
            ..PartitionRead::new(status, records)
        })
    }
}

impl PartitionRead {
    /// Whether only the size of its records decides when the response is sent.
    pub(super) fn is_plain(&self) -> bool {
        !self.status.is_urgent() && !self.is_remote && self.next_due.is_none()
    }

    pub(super) fn new(status: PartitionStatus, records: FetchedRecords) -> Self {
        Self {
            status,
            records,
            next_due: None,
            is_remote: false,
            is_refused: false,
            is_idle: false,
            is_held_back: false,
            is_throttled: false,
            marked: None,
        }
    }
}

fn refuse(index: i32, error: ResponseError) -> PartitionRead {
    let is_refused = matches!(
        error,
        ResponseError::UnknownTopicId
            | ResponseError::UnknownTopicOrPartition
            | ResponseError::TopicAuthorizationFailed
    );
    let mut status = PartitionStatus::failed(index, error);
    // These partitions have an empty list, other errors a null one (`FetchResponse.partitionResponse`).
    status.aborted = is_refused.then(Vec::new);
    PartitionRead {
        is_refused,
        ..PartitionRead::new(status, FetchedRecords::default())
    }
}

/// The offset to which the client must truncate its log, if it followed a leader whose records this log does not have
/// (KIP-595).
fn diverging_epoch(
    partition: &Partition,
    wanted: &FetchPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, ResponseError> {
    let last_fetched = LeaderEpoch(wanted.last_fetched_epoch);
    if last_fetched < LeaderEpoch(0) {
        return Ok(None);
    }
    let known = partition.end_offset_for_epoch(last_fetched);
    let (epoch, end) = known.ok_or(ResponseError::OffsetOutOfRange)?;
    let diverges = epoch < last_fetched || end < Offset(wanted.fetch_offset);
    Ok(diverges.then_some((epoch, end)))
}

/// Give the reason of a read that has failed with `code`, and return that.
#[cold]
fn explain_read(partition: &Partition, code: ResponseError, error: &ReadError) -> ResponseError {
    let id = &partition.id;
    let note =
        Note::new(code, format_args!("in {id}, {error}")).advising(advice::read_advice(error));
    handles::explain(note.on(id.topic.as_str(), Some(id.partition.0)));
    code
}
