//! Runs a [`Fetcher`] over a connection to its leader. One request is out at a time; the leader answers as soon as it has
//! records, or after `replica.fetch.wait.max.ms`.

use std::collections::{HashMap, HashSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_client::{Brokers, ClientError, Connection, Errand, Reply, check};
use ottla_metadata::features::knows_replica_fields;
use ottla_metadata::record::MetadataVersion;
use ottla_metadata::service::MetadataService;
use ottla_partition::Partition;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{BrokerId as WireId, FetchResponse, ListOffsetsRequest, TopicName};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::lock::lock;
use ottla_telemetry::log::Repeats;
use ottla_tiering::PartitionId;
use tokio::sync::mpsc;

use crate::replica::fetcher::{Accepted, Fetcher, LeaderLog, OutOfRange};
use crate::replica::sync_timeout::SyncTimeout;

/// `ListOffsetsRequest.LATEST_TIMESTAMP`
const LATEST: i64 = -1;
/// `ListOffsetsRequest.EARLIEST_TIMESTAMP`
pub(super) const EARLIEST: i64 = -2;

/// The partitions whose state is being downloaded from the remote tier.
pub(super) type Starting = Arc<Mutex<HashSet<PartitionId>>>;

/// An offset of each partition, with its leader epoch.
type ListedOffsets = HashMap<TopicPartition, Result<(Offset, LeaderEpoch), ResponseError>>;

/// Changes of the partitions that are fetched.
pub(super) enum Command {
    /// Fetch a partition, whose leader has this epoch.
    Follow(Arc<Partition>, LeaderEpoch),
    /// Do not fetch it any more.
    StopFollowing(Arc<Partition>),
    /// It has started from the remote tier. After a backoff, the leader might have deleted the next local segment as well.
    Resume(Arc<Partition>),
}

/// The task that sends a fetcher's requests to its leader.
pub(super) struct FetcherTask {
    pub(super) leader: BrokerId,
    pub(super) metadata: MetadataService,
    pub(super) brokers: Arc<Brokers>,
    /// Locked on blocking threads, because appends may wait for the disk. It is not held during a flush.
    pub(super) fetcher: Arc<Mutex<Fetcher>>,
    pub(super) commands: mpsc::UnboundedReceiver<Command>,
    /// For the work that this task starts in the background.
    pub(super) own_commands: mpsc::WeakUnboundedSender<Command>,
    pub(super) clock: Arc<dyn Clock>,
    /// `replica.socket.timeout.ms`
    pub(super) request_limit: Duration,
    pub(super) connection: Option<Connection>,
    pub(super) failures: Repeats,
    /// Since when every request has failed.
    pub(super) failing_since: Option<Duration>,
    pub(super) sync_timeout: SyncTimeout,
    pub(super) shutdown: Shutdown,
}

impl FetcherTask {
    /// Run until the sender of the commands is dropped, or the broker stops.
    pub(super) async fn run(mut self) {
        let starting = Starting::default();
        let mut read_ahead = None;
        while !self.shutdown.is_requested() {
            loop {
                match self.commands.try_recv() {
                    Ok(command) => self.apply(command),
                    Err(mpsc::error::TryRecvError::Empty) => break,
                    Err(mpsc::error::TryRecvError::Disconnected) => return,
                }
            }
            let out_of_range = lock(&self.fetcher).out_of_range();
            if !out_of_range.is_empty() {
                self.ask_offsets(out_of_range).await;
            }
            let moved = lock(&self.fetcher).take_moved();
            if !moved.is_empty() {
                Box::pin(self.start_from_tier(moved, &starting)).await;
            }
            if lock(&self.fetcher).needs_flush() {
                self.write(None).await;
            }
            self.checkpoint_starts();
            let version = fetch_version(self.metadata_version());
            let shutdown = self.shutdown.clone();
            let answered = if let Some(reply) = read_ahead.take() {
                unless_stopped(&shutdown, reply).await
            } else {
                let now = self.clock.monotonic();
                let epoch = self.metadata.broker_epoch.get();
                let next = lock(&self.fetcher).next_request(version, epoch, now);
                match next {
                    Some(request) => unless_stopped(&shutdown, self.call(&request, version)).await,
                    None if !self.wait(now).await => return,
                    None => None,
                }
            };
            match answered {
                Some(Ok(response)) => read_ahead = self.handle(response, version).await,
                Some(Err(error)) => self.fail(&error),
                None => {}
            }
        }
    }

    /// The level that the cluster has finalized.
    fn metadata_version(&self) -> MetadataVersion {
        self.metadata.image().features.metadata_version()
    }

    fn apply(&self, command: Command) {
        let mut fetcher = lock(&self.fetcher);
        match command {
            Command::Follow(partition, epoch) => fetcher.follow(partition, epoch),
            Command::StopFollowing(partition) => fetcher.stop_following(&partition),
            Command::Resume(partition) => fetcher.resume(&partition),
        }
    }

    /// Wait until there may be something to fetch. False if the task is over.
    async fn wait(&mut self, now: Duration) -> bool {
        let (retry, is_idle) = {
            let fetcher = lock(&self.fetcher);
            (fetcher.next_retry(now), fetcher.is_empty())
        };
        if is_idle {
            self.connection = None;
            self.note_outcome(None);
        }
        // Without a partition to retry, only a command changes anything.
        let pause = retry.map_or(Duration::MAX, |retry| retry.saturating_sub(now));
        match tokio::time::timeout(pause, self.commands.recv()).await {
            Ok(Some(command)) => self.apply(command),
            Ok(None) => return false,
            Err(_) => {}
        }
        true
    }

    /// Apply a response. Returns the reply to the next request, if that was sent first.
    async fn handle(
        &mut self,
        response: FetchResponse,
        version: i16,
    ) -> Option<Reply<FetchResponse>> {
        self.note_outcome(check(response.error_code, None, "Fetch").err().as_ref());
        let now = self.clock.monotonic();
        // Nothing to write, so no thread is needed that may wait for the disk.
        if is_quiet(&response) {
            lock(&self.fetcher).handle_response(&response, now);
            return None;
        }
        let accepted = lock(&self.fetcher).accept(&response, now);
        let reply = self.read_ahead(&response, &accepted, version);
        self.write(Some((response, accepted))).await;
        reply
    }

    fn read_ahead(
        &self,
        response: &FetchResponse,
        accepted: &Accepted,
        version: i16,
    ) -> Option<Reply<FetchResponse>> {
        let connection = self.connection.as_ref()?;
        let mut fetcher = lock(&self.fetcher);
        if !fetcher.shows_backlog(response)
            || !knows_replica_fields(&self.metadata.image().cluster, self.leader)
        {
            return None;
        }
        let now = self.clock.monotonic();
        let epoch = self.metadata.broker_epoch.get();
        let request = fetcher.read_ahead(response, accepted, version, epoch, now)?;
        let sent = connection.send(&request, version, self.request_limit);
        Some(sent.unwrap_or_else(|error| Box::pin(std::future::ready(Err(error)))))
    }

    fn fail(&mut self, error: &ClientError) {
        self.connection = None;
        self.note_outcome(Some(error));
        self.report(error);
        lock(&self.fetcher).handle_failure(self.clock.monotonic());
    }

    fn note_outcome(&self, error: Option<&ClientError>) {
        (self.brokers).note_outcome(self.leader, Errand::Replication(self.leader), error);
    }

    /// Have new log start offsets written in the background. A shutdown waits for that.
    fn checkpoint_starts(&self) {
        if let Some(save) = lock(&self.fetcher).next_checkpoint(self.clock.monotonic()) {
            let busy = self.shutdown.busy();
            spawn::blocking(move || {
                save();
                drop(busy);
            });
        }
    }

    /// Append the records of a response, and write to disk what the next request reports. If the disk is late, this returns
    /// before it is done.
    async fn write(&mut self, response: Option<(FetchResponse, Accepted)>) {
        let fetcher = Arc::clone(&self.fetcher);
        let clock = Arc::clone(&self.clock);
        let mut work = spawn::blocking(move || {
            let mut locked = lock(&fetcher);
            if let Some((response, accepted)) = response {
                locked.apply(&response, accepted, clock.monotonic());
            }
            let flush = locked.begin_flush()?;
            drop(locked);
            let started = clock.monotonic();
            // After a panic, the partitions that are not on disk are tried again.
            let _logged_by_the_hook = catch_unwind(AssertUnwindSafe(flush));
            let now = clock.monotonic();
            lock(&fetcher).end_flush(now);
            Some(now.saturating_sub(started))
        });
        let waited = loop {
            let limit = self.sync_timeout.limit();
            match tokio::time::timeout(limit, &mut work).await {
                Ok(waited) => break waited,
                // While the fetcher is locked, the records are still being appended.
                Err(_) if self.fetcher.try_lock().is_ok_and(|mut it| it.go_ahead()) => {
                    break Ok(Some(limit));
                }
                Err(_) => {}
            }
        };
        if let Ok(Some(time)) = waited {
            self.sync_timeout.waited(time);
        } else if let Err(error) = waited {
            ottla_runtime::error!(leader = %self.leader, %error, "cannot handle the records of the leader");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    pub(super) async fn call<R>(
        &mut self,
        request: &R,
        newest: i16,
    ) -> Result<R::Response, ClientError>
    where
        R: ottla_protocol::kafka_protocol::protocol::Request,
        R::Response: Send + 'static,
    {
        let known = self.connection.take().filter(|known| !known.is_closed());
        let connection = match known {
            Some(known) => known,
            None => self.brokers.open(self.leader).await?,
        };
        let answer = connection
            .send(request, newest, self.request_limit)?
            .await?;
        (self.connection, self.failing_since) = (Some(connection), None);
        Ok(answer)
    }

    /// A leader that stops or starts is gone for a moment, which is no reason for a warning.
    fn report(&mut self, error: &ClientError) {
        const MOMENT: Duration = Duration::from_secs(3);
        let now = self.clock.monotonic();
        let is_gone = matches!(
            error,
            ClientError::Connect { .. } | ClientError::Closed { .. } | ClientError::NotAvailable(_)
        );
        if now < *self.failing_since.get_or_insert(now) + MOMENT && is_gone {
            ottla_runtime::debug!(leader = %self.leader, "cannot fetch from the leader: {}", error.for_log());
        } else if let Some(suppressed) = self.failures.pass(self.clock.now()) {
            ottla_runtime::warn!(leader = %self.leader, suppressed, "cannot fetch from the leader: {}", error.for_log());
        }
    }

    /// Ask the leader for its offsets, for partitions whose logs are outside of the leader's.
    async fn ask_offsets(&mut self, partitions: Vec<OutOfRange>) {
        let latest = self.list_offsets(&partitions, LATEST).await;
        let earliest = self.list_offsets(&partitions, EARLIEST).await;
        let (fetcher, clock) = (Arc::clone(&self.fetcher), Arc::clone(&self.clock));
        let work = move || {
            for partition in partitions {
                let of = |known: &ListedOffsets| {
                    let offset = known.get(&partition.partition.id).copied();
                    let offset = offset.unwrap_or(Err(ResponseError::NetworkException));
                    offset.map(|(offset, _)| offset)
                };
                let leader =
                    of(&earliest).and_then(|start| of(&latest).map(|end| LeaderLog { start, end }));
                lock(&fetcher).handle_leader_log(&partition, leader, clock.monotonic());
            }
        };
        if let Err(error) = spawn::blocking(work).await {
            ottla_runtime::error!(leader = %self.leader, %error, "cannot truncate the logs that are outside of the leader's");
        }
    }

    pub(super) async fn list_offsets(
        &mut self,
        partitions: &[OutOfRange],
        timestamp: i64,
    ) -> ListedOffsets {
        let topics = partitions.iter().map(|asked| {
            let id = &asked.partition.id;
            let partition = ListOffsetsPartition::default()
                .with_partition_index(id.partition.0)
                .with_current_leader_epoch(asked.leader_epoch.0)
                .with_timestamp(timestamp);
            ListOffsetsTopic::default()
                .with_name(TopicName(id.topic.clone().into()))
                .with_partitions(vec![partition])
        });
        let request = ListOffsetsRequest::default()
            .with_replica_id(WireId(self.metadata.node_id().0))
            .with_topics(topics.collect());
        let version = list_offsets_version(self.metadata_version());
        let answered = self.call(&request, version).await;
        let answer = answered.unwrap_or_else(|error| {
            self.report(&error);
            Default::default()
        });
        let mut found = HashMap::new();
        for topic in answer.topics {
            for partition in topic.partitions {
                let id = TopicPartition {
                    topic: topic.name.to_string(),
                    partition: ottla_protocol::ids::PartitionIndex(partition.partition_index),
                };
                let offset = match ResponseError::try_from_code(partition.error_code) {
                    Some(error) => Err(error),
                    None => Ok((
                        Offset(partition.offset),
                        LeaderEpoch(partition.leader_epoch),
                    )),
                };
                found.insert(id, offset);
            }
        }
        found
    }
}

/// The result of `work`; `None` if the broker stops first.
async fn unless_stopped<T>(shutdown: &Shutdown, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        result = work => Some(result),
        () = shutdown.requested() => None,
    }
}

/// Whether a response changes nothing but offsets in memory.
fn is_quiet(response: &FetchResponse) -> bool {
    let mut partitions = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    partitions.all(|data| {
        let has_records = data
            .records
            .as_ref()
            .is_some_and(|records| !records.is_empty());
        !has_records && data.diverging_epoch.end_offset < 0
    })
}

/// The version of a follower's Fetch requests follows from the cluster's `metadata.version`, because a follower of Apache
/// Kafka does not ask its leader (`MetadataVersion.fetchRequestVersion`).
fn fetch_version(level: MetadataVersion) -> i16 {
    match level.0 {
        27.. => 18,
        21.. => 17,
        19.. => 16,
        10.. => 15,
        9 => 14,
        _ => 13,
    }
}

/// As [`fetch_version`], for ListOffsets (`MetadataVersion.listOffsetRequestVersion`).
fn list_offsets_version(level: MetadataVersion) -> i16 {
    match level.0 {
        29.. => 11,
        25.. => 10,
        21.. => 9,
        9.. => 8,
        _ => 7,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_follow_from_the_level_of_the_cluster() {
        let versions = |name| {
            let level = MetadataVersion::from_name(name).unwrap();
            (fetch_version(level), list_offsets_version(level))
        };
        let table = [
            ("3.3-IV3", (13, 7)),
            ("3.5-IV0", (14, 8)),
            ("3.5-IV1", (15, 8)),
            ("3.7-IV4", (16, 8)),
            ("3.9-IV0", (17, 9)),
            ("4.0-IV3", (17, 10)),
            ("4.1-IV1", (18, 10)),
            ("4.4-IV2", (18, 11)),
        ];
        for (name, expected) in table {
            assert_eq!(versions(name), expected, "{name}");
        }
    }
}
