//! The requests to one broker of a source, in a fetch session, and the handling of their responses. It has no socket.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{OffsetSpec, topic_name};
use ottla_partition::follower::LogPosition;
use ottla_partition::pending_commits::PendingCommits;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{
    BrokerId, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, TopicName,
};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::in_order::InOrder;
use uuid::Uuid;

use super::cursor::{Cursor, Intake};
use super::progress::LedPartition;
use crate::replica::fetch_session_handler::{FetchPosition, FetchSessionHandler, PartitionKey};

/// How long the source waits for records, and how often all partitions are looked at.
pub(super) const PERIOD: Duration = Duration::from_millis(250);
/// The last version of Fetch with the names of topics. The next one has their ids.
const BY_NAME: i16 = 12;
/// Bytes of one partition in a response, unless a single batch is larger.
const PARTITION_BYTES: i32 = 2 << 20;

/// A partition, and what the source's metadata says about it.
#[derive(Clone, Debug)]
pub(super) struct Assigned {
    pub(super) led: Arc<LedPartition>,
    /// Nil if the source has no topic ids.
    pub(super) source_id: Uuid,
    pub(super) source_epoch: LeaderEpoch,
}

impl PartialEq for Assigned {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.led, &other.led)
            && (self.source_id, self.source_epoch) == (other.source_id, other.source_epoch)
    }
}

/// The outcome of a Fetch response.
#[derive(Default)]
pub(super) struct Handled {
    pub(super) bytes: usize,
    pub(super) commits: PendingCommits<()>,
    /// The source's metadata may have changed.
    pub(super) has_errors: bool,
}

/// The names and ids that the source has for the local topics, and the other way round.
#[derive(Default)]
struct Topics {
    at_source: HashMap<TopicId, (TopicName, Uuid)>,
    by_name: HashMap<TopicName, TopicId>,
    by_source_id: HashMap<Uuid, TopicId>,
}

pub(super) struct Fetcher {
    clock: Arc<dyn Clock>,
    follows_log_start: bool,
    cursors: BTreeMap<PartitionKey, Cursor>,
    topics: Topics,
    session: FetchSessionHandler,
    /// The partitions whose fetch offset may have changed since the last request.
    changed: BTreeSet<PartitionKey>,
    out_of_range: BTreeSet<PartitionKey>,
    /// The last partition with records. Without a session the next request begins after it, so that each gets its turn.
    last_served: Option<PartitionKey>,
    asked_at: Timestamp,
    /// When the last request was sent that the source has fully answered.
    answered: Option<Timestamp>,
    next_sweep: Duration,
    buffer: Vec<u8>,
}

impl Fetcher {
    pub(super) fn new(clock: Arc<dyn Clock>, follows_log_start: bool) -> Self {
        Self {
            asked_at: clock.now(),
            clock,
            follows_log_start,
            cursors: BTreeMap::new(),
            topics: Topics::default(),
            session: FetchSessionHandler::new(),
            changed: BTreeSet::new(),
            out_of_range: BTreeSet::new(),
            last_served: None,
            answered: None,
            next_sweep: Duration::ZERO,
            buffer: Vec::new(),
        }
    }

    /// Replaces the partitions. Those that have not changed go on where they are.
    pub(super) fn assign(&mut self, partitions: &[Assigned]) {
        let mut old = std::mem::take(&mut self.cursors);
        let old_topics = std::mem::take(&mut self.topics);
        for Assigned {
            led,
            source_id,
            source_epoch,
        } in partitions
        {
            let (id, name) = (led.partition.topic_id, &led.partition.id);
            self.topics.at_source.entry(id).or_insert_with(|| {
                self.topics.by_name.insert(topic_name(&name.topic), id);
                self.topics.by_source_id.insert(*source_id, id);
                (topic_name(&name.topic), *source_id)
            });
            let is_same = |old: &Cursor| {
                Arc::ptr_eq(&old.led, led)
                    && old.source_epoch == *source_epoch
                    && old_topics.at_source[&id].1 == *source_id
            };
            let cursor = old.remove(&(id, name.partition)).filter(is_same);
            self.cursors.insert(
                (id, name.partition),
                cursor.unwrap_or_else(|| Cursor::new(Arc::clone(led), *source_epoch)),
            );
        }
        self.out_of_range
            .retain(|key| self.cursors.get(key).is_some_and(Cursor::is_out_of_range));
        self.session.begin_again();
    }

    /// The next request goes over a new connection, so every partition is compared again.
    pub(super) fn reconnect(&mut self) {
        self.cursors.values_mut().for_each(Cursor::begin);
        self.out_of_range.clear();
        self.session.begin_again();
    }

    pub(super) fn wait(&self, reason: &str) {
        self.cursors
            .values()
            .for_each(|cursor| cursor.led.wait(reason));
    }

    pub(super) fn compacted(&self) -> Vec<Arc<LedPartition>> {
        self.cursors
            .values()
            .filter(|it| it.led.partition.rules().compact)
            .map(|it| Arc::clone(&it.led))
            .collect()
    }

    /// The newest version of Fetch to use. With topic ids, the source itself refuses a topic that was created anew.
    pub(super) fn version(&self) -> i16 {
        BY_NAME + i16::from(!self.topics.by_source_id.contains_key(&Uuid::nil()))
    }

    /// Ends pauses, and notes that the partitions without news are up to date.
    fn sweep(&mut self) {
        let now = self.clock.monotonic();
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + PERIOD;
        let answered = self.answered.take();
        for (key, cursor) in &mut self.cursors {
            // The source reports on a partition that is new in the session even if nothing has changed.
            if cursor.is_due(now) && self.session.wanted(key).is_none() {
                cursor.begin();
                self.changed.insert(*key);
            }
            if let Some(asked_at) = answered {
                cursor.confirm(asked_at);
            }
        }
    }

    /// `None` if no partition wants anything.
    pub(super) fn next_request(&mut self, max_bytes: i32) -> Option<FetchRequest> {
        self.sweep();
        let mut keys = Vec::from_iter(std::mem::take(&mut self.changed));
        if self.session.is_new() {
            keys = self.cursors.keys().copied().collect();
            let served = keys.partition_point(|key| Some(*key) <= self.last_served);
            keys.rotate_left(served);
        }
        let changes = self.session.next(
            keys.into_iter()
                .map(|key| (key, self.cursors.get(&key).and_then(position))),
        )?;
        let topics = changes
            .wanted
            .chunk_by(|(one, _), (other, _)| one.0 == other.0)
            .map(|run| {
                let (name, id) = &self.topics.at_source[&run[0].0.0];
                let partitions = run.iter().map(|((_, index), wanted)| {
                    FetchPartition::default()
                        .with_partition(index.0)
                        .with_current_leader_epoch(wanted.leader_epoch.0)
                        .with_fetch_offset(wanted.position.end.0)
                        .with_partition_max_bytes(PARTITION_BYTES)
                });
                FetchTopic::default()
                    .with_topic(name.clone())
                    .with_topic_id(*id)
                    .with_partitions(partitions.collect())
            });
        let forgotten = changes
            .forgotten
            .iter()
            .map(|(topic, index)| (*topic, index.0))
            .grouped();
        let forgotten = forgotten.into_iter().map(|(topic, partitions)| {
            let (name, id) = &self.topics.at_source[&topic];
            ForgottenTopic::default()
                .with_topic(name.clone())
                .with_topic_id(*id)
                .with_partitions(partitions)
        });
        self.asked_at = self.clock.now();
        // The default isolation level, read_uncommitted, is needed: a marker can lie beyond the last stable offset.
        Some(
            FetchRequest::default()
                .with_max_wait_ms(PERIOD.as_millis() as i32)
                .with_min_bytes(1)
                .with_max_bytes(max_bytes)
                .with_session_id(changes.id)
                .with_session_epoch(changes.epoch)
                .with_topics(topics.collect())
                .with_forgotten_topics_data(forgotten.collect()),
        )
    }

    /// Handles the response to the last request. May wait for the disk.
    pub(super) fn handle(&mut self, response: &FetchResponse) -> Result<Handled, ResponseError> {
        let error = ResponseError::try_from_code(response.error_code);
        let was_in_session = !self.session.is_new();
        self.session
            .answered(error.map_or(Ok(response.session_id), Err));
        if let Some(error) = error {
            // The source may have given the session's place to another client.
            return if was_in_session {
                Ok(Handled::default())
            } else {
                Err(error)
            };
        }
        let mut intake = Intake {
            now: self.clock.now(),
            monotonic: self.clock.monotonic(),
            asked_at: self.asked_at,
            follows_log_start: self.follows_log_start,
            bytes: 0,
            buffer: &mut self.buffer,
            commits: PendingCommits::default(),
        };
        let mut has_errors = false;
        for topic in &response.responses {
            let id = match topic.topic_id.is_nil() {
                true => self.topics.by_name.get(&topic.topic),
                false => self.topics.by_source_id.get(&topic.topic_id),
            };
            for data in &topic.partitions {
                let key = (
                    id.copied().unwrap_or(TopicId::ZERO),
                    PartitionIndex(data.partition_index),
                );
                // A second answer for a partition would not belong to its new fetch offset.
                let Some(cursor) = self
                    .cursors
                    .get_mut(&key)
                    .filter(|_| self.changed.insert(key))
                else {
                    continue;
                };
                cursor.take(data, &mut intake);
                if cursor.is_out_of_range() {
                    self.out_of_range.insert(key);
                }
                if let Some(records) = data.records.as_ref().filter(|records| !records.is_empty()) {
                    intake.bytes += records.len();
                    self.last_served = Some(key);
                }
                has_errors |= data.error_code != 0;
            }
        }
        // A throttled response is empty, whatever the source has.
        if response.throttle_time_ms <= 0 || !response.responses.is_empty() {
            self.answered = Some(self.asked_at);
        }
        let Intake { bytes, commits, .. } = intake;
        if bytes == 0 {
            self.buffer = Vec::new();
        }
        Ok(Handled {
            bytes,
            commits,
            has_errors,
        })
    }

    /// The requests for the log starts and the ends of the partitions whose fetch offsets were out of range.
    pub(super) fn range_requests(&self) -> Option<[ListOffsetsRequest; 2]> {
        let request = |spec: OffsetSpec| {
            let partitions = self.out_of_range.iter().map(|key| {
                let partition = ListOffsetsPartition::default()
                    .with_partition_index(key.1.0)
                    .with_current_leader_epoch(self.cursors[key].source_epoch.0);
                (key.0, partition.with_timestamp(spec.code()))
            });
            let topics = partitions.grouped().into_iter().map(|(id, partitions)| {
                ListOffsetsTopic::default()
                    .with_name(self.topics.at_source[&id].0.clone())
                    .with_partitions(partitions)
            });
            ListOffsetsRequest::default()
                .with_replica_id(BrokerId(-1))
                .with_topics(topics.collect())
        };
        (!self.out_of_range.is_empty())
            .then(|| [OffsetSpec::Earliest, OffsetSpec::Latest].map(request))
    }

    pub(super) fn handle_ranges(&mut self, responses: [ListOffsetsResponse; 2]) {
        let offsets = responses.map(|response| {
            let mut offsets = HashMap::new();
            for topic in &response.topics {
                let id = self
                    .topics
                    .by_name
                    .get(&topic.name)
                    .copied()
                    .unwrap_or(TopicId::ZERO);
                for it in topic
                    .partitions
                    .iter()
                    .filter(|it| it.error_code != 0 || (0..i64::MAX / 2).contains(&it.offset))
                {
                    let offset = ResponseError::try_from_code(it.error_code)
                        .map_or(Ok(Offset(it.offset)), Err);
                    offsets.insert((id, PartitionIndex(it.partition_index)), offset);
                }
            }
            offsets
        });
        for key in std::mem::take(&mut self.out_of_range) {
            let [start, end] = offsets.each_ref().map(|it| {
                it.get(&key)
                    .copied()
                    .unwrap_or(Err(ResponseError::OffsetNotAvailable))
            });
            if let Some(cursor) = self.cursors.get_mut(&key) {
                cursor.take_range(
                    start.and_then(|start| Ok(start..end?)),
                    self.clock.monotonic(),
                );
            }
        }
        // The source has already told the session these offsets, and would not report an empty partition again.
        self.session.begin_again();
    }
}

fn position(cursor: &Cursor) -> Option<FetchPosition> {
    let position = LogPosition {
        start: Offset(-1),
        end: cursor.fetch_offset()?,
        latest_epoch: LeaderEpoch::NONE,
    };
    Some(FetchPosition {
        leader_epoch: cursor.source_epoch,
        position,
        progress: Default::default(),
    })
}
