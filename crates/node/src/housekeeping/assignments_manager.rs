//! Tells the controller in which data directories the replicas of this broker are (`AssignmentsManager`, KIP-858).
//!
//! With a single data directory it knows that already. One task sends all requests, one after the other: a move reports the
//! new directory before it changes the log, and must not be overtaken by an older report.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::service::MetadataService;
use ottla_partition::manager::{PartitionManager, ReplicaDirectory};
use ottla_protocol::ResponseError;
use ottla_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use ottla_protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerId as WireId,
};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_telemetry::log::Repeats;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::broker::Broker;

/// Maximum number of replicas in a request (`AssignReplicasToDirsRequest.MAX_ASSIGNMENTS_PER_REQUEST`).
const MAX_ASSIGNMENTS: usize = 2250;
/// Time from a refused report to the next one.
const RETRY: Duration = Duration::from_secs(1);

/// Rate-limits the log line, because the reports are repeated.
static REFUSALS: Repeats = Repeats::new(60_000);

/// Reports of moves.
#[derive(Clone, Debug)]
pub(super) struct Assignments(mpsc::Sender<Report>);

/// A report, and where to tell whether the controller has recorded it.
#[derive(Debug)]
struct Report {
    replica: ReplicaDirectory,
    done: oneshot::Sender<io::Result<()>>,
}

impl Assignments {
    /// Have the controller record the directory of a replica.
    pub(super) async fn assign(&self, replica: ReplicaDirectory) -> io::Result<()> {
        let (done, answer) = oneshot::channel();
        let sent = self.0.send(Report { replica, done }).await;
        sent.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }
}

fn stopped() -> io::Error {
    io::Error::other("the broker stops")
}

/// Start the task, which ends with the last [`Assignments`].
pub(super) fn start(broker: &Arc<Broker>) -> Assignments {
    let (sender, reports) = mpsc::channel(1);
    let manager = AssignmentsManager {
        partitions: Arc::clone(broker.partitions()),
        metadata: broker.metadata().clone(),
        clock: Arc::clone(broker.clock()),
        shutdown: broker.shutdown().clone(),
    };
    let busy = broker.shutdown().busy();
    spawn::task(async move {
        manager.run(reports).await;
        drop(manager);
        drop(busy);
    });
    Assignments(sender)
}

struct AssignmentsManager {
    partitions: Arc<PartitionManager>,
    metadata: MetadataService,
    clock: Arc<dyn Clock>,
    shutdown: Shutdown,
}

impl AssignmentsManager {
    async fn run(&self, mut reports: mpsc::Receiver<Report>) {
        let mut retry_at = None;
        loop {
            let unchecked = async move {
                match retry_at {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => {
                        // The partitions learn of new metadata before they are published.
                        let offset = self.partitions.directories_unchecked().await;
                        let mut published = self.metadata.cache.subscribe();
                        // Fails only if there is no cache any more.
                        let _ = published.wait_for(|reached| *reached >= offset).await;
                    }
                }
            };
            tokio::select! {
                report = reports.recv() => {
                    let Some(Report { replica, done }) = report else {
                        return;
                    };
                    let replica = [replica];
                    let assigned = tokio::select! {
                        assigned = self.assign(&replica) => assigned,
                        // The next start reports it.
                        () = self.shutdown.requested() => Err(stopped()),
                    };
                    // The move may have been ended.
                    let _ = done.send(assigned);
                    // The topics that `unchecked` was waiting for still are.
                    self.partitions.check_directories([]);
                }
                () = unchecked => {
                    let reported = self.report_misplaced().await;
                    retry_at = reported.err().map(|_| Instant::now() + RETRY);
                }
            }
        }
    }

    /// Report all replicas that are not where the metadata say.
    async fn report_misplaced(&self) -> io::Result<()> {
        if self.shutdown.is_requested() {
            return Ok(());
        }
        let (partitions, image) = (Arc::clone(&self.partitions), self.metadata.cache.image());
        // There may be many.
        let work = spawn::blocking(move || partitions.misplaced_replicas(&image));
        let misplaced = work.await.map_err(io::Error::other)?;
        for batch in misplaced.chunks(MAX_ASSIGNMENTS) {
            let assigned = tokio::select! {
                assigned = self.assign(batch) => assigned,
                // The next start reports them.
                () = self.shutdown.requested() => return Ok(()),
            };
            if let Err(error) = assigned {
                let topics = misplaced.iter().map(|replica| replica.topic_id);
                self.partitions.check_directories(topics);
                if let Some(suppressed) = REFUSALS.pass(self.clock.now()) {
                    ottla_runtime::warn!(replicas = misplaced.len(), %error, suppressed, "the controller does not record in which data directories replicas are, will retry");
                }
                return Err(error);
            }
        }
        Ok(())
    }

    async fn assign(&self, replicas: &[ReplicaDirectory]) -> io::Result<()> {
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(WireId(self.metadata.node_id().0))
            .with_broker_epoch(self.metadata.broker_epoch.get())
            .with_directories(by_directory(replicas));
        let answer = self.metadata.controller.assign_replicas_to_dirs(request);
        match refusal(&answer.await.map_err(io::Error::other)?) {
            None => Ok(()),
            Some(error) => Err(io::Error::other(error)),
        }
    }
}

/// The replicas, which are sorted by topic, in the structure of the request.
fn by_directory(replicas: &[ReplicaDirectory]) -> Vec<DirectoryData> {
    let mut directories: Vec<DirectoryData> = Vec::new();
    for replica in replicas {
        let partition = PartitionData::default().with_partition_index(replica.partition.0);
        let known = (directories.iter_mut()).find(|known| known.id == replica.directory);
        let directory = match known {
            Some(known) => known,
            None => {
                directories.push(DirectoryData::default().with_id(replica.directory));
                directories
                    .last_mut()
                    .expect("invariant: it was just added")
            }
        };
        match directory.topics.last_mut() {
            Some(topic) if topic.topic_id == replica.topic_id.0 => topic.partitions.push(partition),
            _ => directory.topics.push(
                TopicData::default()
                    .with_topic_id(replica.topic_id.0)
                    .with_partitions(vec![partition]),
            ),
        }
    }
    directories
}

/// Why the controller has not recorded the directories. A partition that does not exist any more needs none, nor do the
/// metadata of Apache Kafka 3.6 and older.
fn refusal(answer: &AssignReplicasToDirsResponse) -> Option<ResponseError> {
    use ResponseError as E;
    let topics = answer.directories.iter().flat_map(|one| &one.topics);
    let partitions = topics.flat_map(|topic| &topic.partitions);
    let codes = partitions.map(|partition| partition.error_code);
    let mut errors = std::iter::once(answer.error_code)
        .chain(codes)
        .filter_map(ResponseError::try_from_code);
    errors.find(|error| {
        !matches!(
            error,
            E::UnsupportedVersion
                | E::UnknownTopicId
                | E::UnknownTopicOrPartition
                | E::NotLeaderOrFollower
        )
    })
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_request_has_each_directory_and_topic_once() {
        let replica = |(topic, partition, directory): (u128, i32, u128)| ReplicaDirectory {
            topic_id: TopicId(Uuid::from_u128(topic)),
            partition: PartitionIndex(partition),
            directory: Uuid::from_u128(directory),
        };
        let replicas = [(1, 0, 900), (1, 1, 901), (1, 2, 900), (2, 0, 900)].map(replica);
        let directories = by_directory(&replicas).into_iter().map(|directory| {
            let topics = directory.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|one| one.partition_index);
                (topic.topic_id.as_u128(), partitions.collect::<Vec<_>>())
            });
            (directory.id.as_u128(), topics.collect::<Vec<_>>())
        });
        let expected = [
            (900, vec![(1, vec![0, 2]), (2, vec![0])]),
            (901, vec![(1, vec![1])]),
        ];
        assert_eq!(directories.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_partition_without_need_of_a_directory_is_no_refusal() {
        let answer = |whole: i16, partition: ResponseError| {
            use ottla_protocol::messages::assign_replicas_to_dirs_response as response;
            let partition = response::PartitionData::default().with_error_code(partition.code());
            let topic = response::TopicData::default().with_partitions(vec![partition]);
            let directory = response::DirectoryData::default().with_topics(vec![topic]);
            AssignReplicasToDirsResponse::default()
                .with_error_code(whole)
                .with_directories(vec![directory])
        };
        let gone = ResponseError::UnknownTopicId;
        assert_eq!(refusal(&answer(0, gone)), None);
        let stale = ResponseError::StaleBrokerEpoch;
        assert_eq!(refusal(&answer(stale.code(), gone)), Some(stale));
        assert_eq!(refusal(&answer(0, stale)), Some(stale));
        assert_eq!(refusal(&AssignReplicasToDirsResponse::default()), None);
    }
}
