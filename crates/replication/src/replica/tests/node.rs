//! A broker of the simulation: its partitions on a disk that can fail, and what replicates them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_controller::testing::CLUSTER_ID;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_partition::Partition;
use ottla_partition::fetch_session::cache::FetchSessionCache;
use ottla_partition::fetch_session::{Answer, CachedPartitions, INITIAL_EPOCH, KnownOffsets};
use ottla_partition::follower_fetch::FollowerQuery;
use ottla_partition::manager::{PartitionManager, ReplicaDirectory};
use ottla_partition::replication::ReplicaEvent;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::replica_fields::FollowerProgress;
use ottla_runtime::clock::{Clock, ManualClock};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{Source, read_up_to};
use ottla_storage::read::FileRange;
use ottla_storage::{Fs, LogDir, MetaProperties};
use ottla_telemetry::Telemetry;
use tokio::sync::mpsc::UnboundedReceiver;
use uuid::Uuid;

use super::metadata::{Metadata, ONLY, TOPIC, directory_of};
use crate::replica::alter_partition_manager::{AlterPartitionManager, PendingAlterPartition};
use crate::replica::fetcher::{FetchSettings, Fetcher, LeaderLog};

pub(super) const FETCH_VERSION: i16 = 17;

static TELEMETRY: LazyLock<Arc<Telemetry>> = LazyLock::new(|| {
    let clock = Arc::new(ottla_runtime::clock::SystemClock);
    Arc::new(Telemetry::new(&BrokerConfig::default(), clock))
});

/// What is the same for all brokers of a simulation.
#[derive(Clone, Copy)]
pub(super) struct Setup {
    /// `ottla.flush.on.acks.all`
    pub(super) flushes: bool,
    /// Flushes happen only when the simulation runs them, so that a seed is the same history each time. A fetcher can then
    /// have one partition only.
    pub(super) holds_flushes: bool,
    /// There is a journal, of the smallest size.
    pub(super) has_journal: bool,
}

pub(super) struct Node {
    pub(super) id: BrokerId,
    pub(super) disk: CrashFs,
    pub(super) epoch: i64,
    pub(super) manager: Arc<PartitionManager>,
    events: UnboundedReceiver<ReplicaEvent>,
    clock: Arc<ManualClock>,
    /// By leader, with the id of the pending request. There is at most one.
    pub(super) fetchers: BTreeMap<BrokerId, (Fetcher, Option<u64>)>,
    /// Checkpoints of log start offsets that run beside the requests, until the next [`Self::sync`].
    slow_checkpoints: Vec<Box<dyn FnOnce() + Send>>,
    /// Its disk completes no flush.
    pub(super) is_stalled: bool,
    /// The flushes for which fetchers do not get an end during the stall, by leader.
    stalled_flushes: Vec<(BrokerId, Box<dyn FnOnce() + Send>)>,
    /// The sessions of followers.
    pub(super) sessions: FetchSessionCache,
    pub(super) isr_changes: AlterPartitionManager,
    pub(super) pending_isr_changes: Option<(u64, PendingAlterPartition)>,
    image: Arc<MetadataImage>,
    /// Number of metadata records that it knows.
    pub(super) applied: usize,
    /// It has truncated its log, and appended nothing since.
    pub(super) has_truncated: bool,
}

impl Drop for Node {
    fn drop(&mut self) {
        // A queued partition keeps the flush threads alive.
        self.run_flushes();
    }
}

impl Node {
    /// Start on `disk`, with all metadata records so far.
    pub(super) fn start(
        id: BrokerId,
        disk: CrashFs,
        epoch: i64,
        clock: Arc<ManualClock>,
        metadata: &Metadata,
        setup: Setup,
    ) -> Self {
        let (image, applied) = (Arc::new(metadata.image.clone()), metadata.records.len());
        let (node_id, flushes) = (id.to_string(), setup.flushes.to_string());
        let journal_bytes = if setup.has_journal { "65536" } else { "0" };
        let mut overrides = vec![
            ("ottla.journal.bytes", journal_bytes),
            ("node.id", &*node_id),
            ("ottla.flush.on.acks.all", &*flushes),
        ];
        if metadata.has_majority_commits {
            // Only a node of a cluster keeps track of what its replicas may have lost.
            overrides.extend([
                ("process.roles", "broker"),
                ("controller.quorum.voters", "100@localhost:9093"),
                ("controller.listener.names", "CONTROLLER"),
            ]);
        }
        let config = Arc::new(BrokerConfig::with_overrides(overrides).unwrap());
        let fs: Arc<dyn Fs> = Arc::new(disk.clone());
        let mut dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
        if dir.meta().is_none() {
            let meta = MetaProperties {
                cluster_id: CLUSTER_ID.to_owned(),
                node_id: id,
                directory_id: Some(directory_of(id)),
            };
            dir.format(meta).unwrap();
        }
        let (dirs, lost) = (vec![dir], Vec::new());
        let telemetry = Arc::clone(&TELEMETRY);
        let manager =
            PartitionManager::open(config, clock.clone(), telemetry, fs, dirs, lost, &image);
        let manager = Arc::new(manager.unwrap());
        // The settings are those of a single node, which would let a log start at its first segment.
        let (topic, partition) = (TOPIC.to_owned(), ONLY);
        (manager.logs()).set_replicated([TopicPartition { topic, partition }].into());
        manager.load();
        let mut node = Self {
            id,
            disk,
            epoch,
            events: manager.take_replica_events().unwrap(),
            manager,
            clock,
            fetchers: BTreeMap::new(),
            slow_checkpoints: Vec::new(),
            is_stalled: false,
            stalled_flushes: Vec::new(),
            sessions: FetchSessionCache::new(&BrokerConfig::default().network),
            isr_changes: AlterPartitionManager::default(),
            pending_isr_changes: None,
            image,
            applied,
            has_truncated: false,
        };
        if setup.holds_flushes {
            node.partition().unwrap().hold_flushes();
        }
        node.handle_events();
        node
    }

    pub(super) fn run_flushes(&self) {
        if let Some(partition) = self.partition() {
            partition.run_flushes();
        }
    }

    pub(super) fn begin_slow_checkpoints(&mut self) {
        let now = self.now();
        for (fetcher, _) in self.fetchers.values_mut() {
            if let Some(save) = fetcher.next_checkpoint(now) {
                self.slow_checkpoints.push(Box::new(save));
            }
        }
    }

    pub(super) fn set_stalled(&mut self, is_stalled: bool) {
        if std::mem::replace(&mut self.is_stalled, is_stalled) && !is_stalled {
            self.run_flushes();
            let now = self.now();
            for (leader, flush) in std::mem::take(&mut self.stalled_flushes) {
                flush();
                self.fetchers.get_mut(&leader).unwrap().0.end_flush(now);
            }
        }
    }

    /// Let the fetchers write to disk what they are going to report, or go ahead of a disk that stalls.
    pub(super) fn sync(&mut self) {
        if self.is_stalled {
            for (leader, (fetcher, _)) in &mut self.fetchers {
                if let Some(flush) = fetcher.begin_flush() {
                    self.stalled_flushes.push((*leader, Box::new(flush)));
                }
                fetcher.go_ahead();
            }
            return;
        }
        self.slow_checkpoints.drain(..).for_each(|save| save());
        let now = self.now();
        if (self.fetchers.values()).any(|(fetcher, _)| fetcher.needs_sync()) {
            // It would wait for a flush that is queued from when this broker was the leader.
            self.run_flushes();
            (self.fetchers.values_mut()).for_each(|(fetcher, _)| fetcher.sync(now));
        }
    }

    /// Run the periodic checks of disk and logs. Returns the reports for the controller.
    pub(super) fn check_disk(&mut self) -> Vec<ReplicaDirectory> {
        self.manager.check_dirs().unwrap();
        self.manager.assert_no_replica_is_missed();
        self.manager.check_replicas();
        self.manager.retry_offline();
        if !self.is_stalled {
            self.manager.update_late_replicas();
        }
        self.handle_events();
        self.manager.misplaced_replicas(&self.image)
    }

    /// The log end offset, if the log is open.
    pub(super) fn end(&self) -> Option<Offset> {
        Some(self.partition()?.reader().log_end_offset())
    }

    /// Apply the next `count` metadata records together.
    pub(super) fn apply_metadata(&mut self, metadata: &Metadata, count: usize) {
        let upto = (self.applied + count).min(metadata.records.len());
        let delta = metadata.delta(&self.image, self.applied..upto);
        self.image = Arc::new(delta.image().clone());
        self.manager.publish(&delta, &self.image);
        self.applied = upto;
        self.handle_events();
    }

    pub(super) fn handle_events(&mut self) {
        while let Ok(event) = self.events.try_recv() {
            match event {
                ReplicaEvent::Follow {
                    partition,
                    leader,
                    leader_epoch,
                } => {
                    self.stop_following(&partition);
                    let Some(leader) = leader else { continue };
                    let (id, manager) = (self.id, &self.manager);
                    let new = || {
                        let config = &BrokerConfig::default().replication;
                        let settings = FetchSettings::new(id, config);
                        (Fetcher::new(settings, Arc::clone(manager)), None)
                    };
                    let (fetcher, _) = self.fetchers.entry(leader).or_insert_with(new);
                    fetcher.follow(partition, leader_epoch);
                }
                ReplicaEvent::StopFollowing(partition) => self.stop_following(&partition),
                ReplicaEvent::AlterPartition(partition, proposal) => {
                    self.isr_changes.submit(partition, proposal);
                }
            }
        }
    }

    fn stop_following(&mut self, partition: &Partition) {
        let fetchers = self.fetchers.values_mut();
        fetchers.for_each(|(fetcher, _)| fetcher.stop_following(partition));
    }

    pub(super) fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    /// The partition, if its log is open.
    pub(super) fn partition(&self) -> Option<Arc<Partition>> {
        let topic = self.manager.topic(TOPIC)?;
        topic.partitions().next().cloned()
    }

    /// The partition, if this broker believes that it is the leader.
    pub(super) fn led(&self) -> Option<Arc<Partition>> {
        let topic = self.manager.topic(TOPIC)?;
        topic.partition(ONLY).ok().cloned()
    }

    /// Answer a follower. Like the real broker, this sends records from the files, which may have changed when they are
    /// sent.
    pub(super) fn answer(&mut self, request: &FetchRequest) -> FetchAnswer {
        let mut answer = FetchAnswer {
            response: FetchResponse::default(),
            records: Vec::new(),
        };
        let answered = match request.session_epoch {
            INITIAL_EPOCH => Ok(self.answer_all(request, &mut answer)),
            _ => self.answer_changed(request, &mut answer),
        };
        match answered {
            Ok(session) => answer.response.session_id = session,
            Err(error) => answer.response.error_code = error.code(),
        }
        self.handle_events();
        answer
    }

    /// Answer for all partitions, and begin a session.
    fn answer_all(&self, request: &FetchRequest, answer: &mut FetchAnswer) -> i32 {
        self.sessions.remove(request.session_id);
        let mut partitions = CachedPartitions::new(true);
        for wanted in &request.topics {
            for query in &wanted.partitions {
                let read = self.read_or_fail(wanted.topic_id, query, request);
                partitions.put(wanted, None, query, Some(known(&read.0)));
                answer.add(wanted.topic_id, read);
            }
        }
        self.sessions.begin(partitions, true, self.now())
    }

    /// Answer for the partitions of a session that have something new.
    fn answer_changed(
        &self,
        request: &FetchRequest,
        answer: &mut FetchAnswer,
    ) -> Result<i32, ResponseError> {
        let session = self.sessions.get(request.session_id);
        let session = session.ok_or(ResponseError::FetchSessionIdNotFound)?;
        let epoch = session.next(FETCH_VERSION, request, None, self.now())?;
        let marked = session.marked(epoch, |_| None);
        let topics = marked.topics.iter().flat_map(|topic| {
            let partitions = topic.wanted.partitions.iter();
            partitions.map(|query| (topic.wanted.topic_id, query))
        });
        let mut answers = Vec::new();
        for ((topic, query), marked) in topics.zip(marked.partitions) {
            let read = self.read_or_fail(topic, query, request);
            let (data, records) = &read;
            let (offsets, is_error) = (known(data), data.error_code != 0);
            let diverges = data.diverging_epoch.end_offset >= 0;
            let follower = BrokerId(request.replica_state.replica_id.0);
            let is_idle = |partition: &Arc<Partition>| {
                let end = partition.reader().log_end_offset().0;
                query.fetch_offset >= end
                    && data.high_watermark >= end
                    && partition.is_in_sync(follower)
            };
            answers.push(Answer {
                marked,
                offsets,
                is_error,
                has_records: !records.is_empty(),
                idle: (self.manager.topic_by_id(TopicId(topic)))
                    .and_then(|topic| topic.replica(PartitionIndex(query.partition)).ok().cloned())
                    .filter(|partition| !is_error && !diverges && is_idle(partition)),
            });
            if !records.is_empty() || offsets != marked.known || is_error || diverges {
                answer.add(topic, read);
            }
        }
        session.answer(epoch, answers)?;
        Ok(session.id())
    }

    fn read_or_fail(
        &self,
        topic: Uuid,
        query: &FetchPartition,
        request: &FetchRequest,
    ) -> (PartitionData, Vec<FileRange>) {
        let (data, ranges) = (self.read(TopicId(topic), query, request)).unwrap_or_else(|error| {
            let data = PartitionData::default().with_error_code(error.code());
            (data, Vec::new())
        });
        (data.with_partition_index(query.partition), ranges)
    }

    fn read(
        &self,
        topic: TopicId,
        query: &FetchPartition,
        request: &FetchRequest,
    ) -> Result<(PartitionData, Vec<FileRange>), ResponseError> {
        let topic = self.manager.topic_by_id(topic);
        let topic = topic.ok_or(ResponseError::UnknownTopicId)?;
        let epoch = LeaderEpoch(query.current_leader_epoch);
        let partition = topic.partition_in(epoch, PartitionIndex(query.partition))?;
        let progress = FollowerProgress::from_partition(query);
        let query = FollowerQuery {
            follower: BrokerId(request.replica_state.replica_id.0),
            broker_epoch: request.replica_state.replica_epoch,
            leader_epoch: epoch,
            offset: Offset(query.fetch_offset),
            last_epoch: LeaderEpoch(query.last_fetched_epoch),
            log_start: Offset(query.log_start_offset),
            max_bytes: 1500,
            whole_first_batch: true,
        };
        let from = progress.read_from.unwrap_or(query.offset);
        let read = (partition.read_for_follower(&query, from, Source::Disk)).unwrap()?;
        let mut data = PartitionData::default()
            .with_high_watermark(read.offsets.high_watermark.0)
            .with_log_start_offset(read.offsets.log_start.0);
        if let Some((epoch, end)) = read.diverging {
            data.diverging_epoch = EpochEndOffset::default()
                .with_epoch(epoch.0)
                .with_end_offset(end.0);
            return Ok((data, Vec::new()));
        }
        partition.follower_fetched(query.follower, &read.fetch, progress)?;
        let ranges = read.records.map_or_else(Vec::new, |slice| slice.ranges);
        Ok((data, ranges))
    }

    /// The offsets of a leader's log, for a follower that is outside of it.
    pub(super) fn leader_log(&self, epoch: LeaderEpoch) -> Result<LeaderLog, ResponseError> {
        let topic = self.manager.topic(TOPIC);
        let topic = topic.ok_or(ResponseError::UnknownTopicOrPartition)?;
        let reader = topic.partition_in(epoch, ONLY)?.shared_reader();
        Ok(LeaderLog {
            start: reader.log_start_offset(),
            end: reader.log_end_offset(),
        })
    }
}

/// A response whose records are still in the leader's files.
#[derive(Clone)]
pub(super) struct FetchAnswer {
    response: FetchResponse,
    /// For each partition, in order.
    records: Vec<Vec<FileRange>>,
}

fn known(data: &PartitionData) -> KnownOffsets {
    KnownOffsets {
        high_watermark: data.high_watermark,
        log_start: data.log_start_offset,
    }
}

impl FetchAnswer {
    fn add(&mut self, topic: Uuid, (data, ranges): (PartitionData, Vec<FileRange>)) {
        let topic = FetchableTopicResponse::default()
            .with_topic_id(topic)
            .with_partitions(vec![data]);
        self.response.responses.push(topic);
        self.records.push(ranges);
    }

    /// Answer all partitions with an error instead.
    pub(super) fn fail(&mut self, error: ResponseError) {
        let topics = self.response.responses.iter_mut();
        for data in topics.flat_map(|topic| &mut topic.partitions) {
            data.error_code = error.code();
        }
        self.records.iter_mut().for_each(Vec::clear);
    }

    /// Send the records. `None` if a file has become too short: the leader then closes the connection.
    pub(super) fn send(mut self) -> Option<FetchResponse> {
        let topics = self.response.responses.iter_mut();
        let partitions = topics.flat_map(|topic| &mut topic.partitions);
        for (data, ranges) in partitions.zip(self.records) {
            let mut records = Vec::new();
            for range in ranges {
                let mut bytes = vec![0; range.len as usize];
                let read = read_up_to(&*range.file, &mut bytes, range.position).unwrap();
                if read < bytes.len() {
                    return None;
                }
                records.extend(bytes);
            }
            data.records = Some(records.into());
        }
        Some(self.response)
    }
}
