//! Examines the suspect segments of this broker's replicas, and repairs them from the other replicas.
//!
//! The copies are fetched as a consumer would fetch them, which leaders and followers of Ottla and of Apache Kafka all
//! answer. So they are below the high watermark, and two damaged replicas can repair each other.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client::{Brokers, Lane};
use ottla_metadata::cache::MetadataCache;
use ottla_partition::Partition;
use ottla_partition::damage::{Outlook, offsets_of};
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::record::BatchHeader;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::CleanError;
use ottla_storage::scrub::{
    Damage, DamageKind, Examined, Fetched, Mended, Replicas, examine, mend, with_missing_files,
};
use ottla_telemetry::events::{Action, EventLog, NewEvent};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

/// The first version of Fetch with topic ids.
const FETCH_VERSION: i16 = 13;
/// The replica id of a broker that reads as a consumer does (`FetchRequest.DEBUGGING_CONSUMER_ID`).
pub const READING_BROKER: i32 = -2;
const FETCH_BYTES: i32 = 1 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which a fetch is repeated while a quota holds it back.
const THROTTLED_TIMEOUT: Duration = Duration::from_secs(60);
/// One partition gets at most this many examinations in a row.
const STEPS: usize = 64;

pub struct Repair {
    pub partitions: Arc<PartitionManager>,
    pub metadata: Arc<MetadataCache>,
    pub own_id: BrokerId,
    pub fetch: Fetch,
    pub events: Arc<EventLog>,
    pub shutdown: Shutdown,
}

/// Sends a fetch of one partition to another broker, and blocks. `None` if there is no answer.
pub type Fetch = Box<dyn Fn(BrokerId, &FetchRequest) -> Option<PartitionData> + Send + Sync>;

/// Fetches over the connections to `brokers`, which a single node does not have. Call this within the runtime.
pub fn fetch_from(brokers: Option<Arc<Brokers>>, shutdown: Shutdown) -> Fetch {
    let runtime = Handle::current();
    Box::new(move |broker, request| {
        let brokers = brokers.as_ref()?;
        let answer = async {
            loop {
                let answer = brokers.call(broker, Lane::Status, request, FETCH_VERSION);
                let response = timeout(FETCH_TIMEOUT, answer).await.ok()?.ok()?;
                // Apache Kafka and older releases apply client quotas, and then send no records.
                match u64::try_from(response.throttle_time_ms) {
                    Ok(ms @ 1..) if response.responses.is_empty() => {
                        sleep(Duration::from_millis(ms).min(FETCH_TIMEOUT)).await;
                    }
                    _ => return Some(response),
                }
            }
        };
        let response = spawn::block_on(&runtime, async {
            tokio::select! {
                answer = timeout(THROTTLED_TIMEOUT, answer) => answer.ok()?,
                () = shutdown.requested() => None,
            }
        });
        response?.responses.pop()?.partitions.pop()
    })
}

impl Repair {
    /// Do what is due. This blocks.
    pub fn run(&self) {
        let context = self.partitions.replica_context();
        for id in context.suspects() {
            let partition = self.partitions.replica(&id);
            let partition = partition.filter(|it| it.log().failure().is_none());
            if let Some(partition) = &partition {
                self.repair(partition);
            }
            context.clear_suspect(&id, || partition.as_ref().is_some_and(|it| it.is_suspect()));
            // It may have to step down, or may lead again.
            self.partitions
                .check_directories(partition.map(|it| it.topic_id));
        }
    }

    fn repair(&self, partition: &Arc<Partition>) {
        let image = self.metadata.image();
        let topic = image.topics.get(partition.topic_id);
        let Some(registration) = topic.and_then(|it| it.partition(partition.id.partition)) else {
            return;
        };
        let mut others = registration.replicas.clone();
        others.retain(|broker| *broker != self.own_id);
        others.sort_by_key(|broker| !registration.isr.contains(broker));
        let others = OtherReplicas {
            repair: self,
            partition,
            isr: &registration.isr,
            brokers: others,
        };
        for step in (0..STEPS).take_while(|_| !self.shutdown.is_requested()) {
            let Some(offset) = partition.next_suspect(&registration.isr) else {
                return;
            };
            if step == 0 {
                // The read that has failed may have needed the files of later segments.
                let missing = with_missing_files(partition.log()).unwrap_or_default();
                missing.into_iter().for_each(|base| partition.suspect(base));
            }
            let examined = examine(self.partitions.logs(), partition.log(), offset);
            partition.log().lock().close_idle_files();
            let Ok(examined) = examined else {
                // The log has changed, or there are no file descriptors at the moment.
                return partition.suspect(offset);
            };
            self.record(partition, offset, &examined);
            if !examined.damage.is_empty() {
                self.mend(partition, &examined, &others);
            }
        }
    }

    fn record(&self, partition: &Partition, offset: Offset, examined: &Examined) {
        let before = partition.damage();
        partition.record_damage(offset, examined);
        let is_new = |damage| before.iter().all(|(known, _)| known != damage);
        for damage in examined
            .damage
            .iter()
            .filter(|it| it.kind != DamageKind::Gap && is_new(*it))
        {
            ottla_runtime::error!(partition = %partition.id, segment = %examined.from, "the replica is damaged: {damage}");
        }
        self.partitions.check_directories([partition.topic_id]);
    }

    fn mend(&self, partition: &Arc<Partition>, examined: &Examined, others: &OtherReplicas<'_>) {
        let pace = |bytes| {
            if bytes == 0 {
                partition.set_outlook(examined, Outlook::Mending);
                self.partitions.check_directories([partition.topic_id]);
            }
            // The reserve of the disk is not for this.
            !self.shutdown.is_requested() && partition.has_space_for(bytes)
        };
        let (log, now) = (
            partition.log(),
            self.partitions.cluster_clock().deletion_time(),
        );
        let (mends, first) = (log.mends(), examined.damage[0]);
        let is_lost = log.lost_ranges().iter().any(|it| it.contains(&first.from));
        // After a copy, the rest of a range is usually an ordinary gap.
        let is_whole_loss = is_lost && partition.damage().iter().all(|it| it.1 != Outlook::Mending);
        let has_only_gaps = examined.damage.iter().all(|it| it.kind == DamageKind::Gap);
        let all_lack = || examined.damage.iter().all(|gap| others.all_lack(gap));
        let outlook = match mend(
            self.partitions.logs(),
            log,
            examined.from,
            others,
            now,
            &pace,
        ) {
            Ok(Mended::Changed) => {
                if log.mends() > mends {
                    (self.partitions.replica_context().mended_segments)
                        .fetch_add(1, Ordering::Relaxed);
                    let what = format!(
                        "repaired a segment at offset {}, which was damaged: {first}",
                        examined.from
                    );
                    self.announce(Action::ReplicaMended, partition, &what);
                }
                return;
            }
            Ok(Mended::NoCopyYet) if has_only_gaps && all_lack() => Outlook::NoCopy,
            Ok(Mended::NoCopyYet) => Outlook::Waiting,
            Ok(Mended::NoCopy) => Outlook::NoCopy,
            Err(error) => {
                let cause = match error {
                    CleanError::GivenUp => "the disk is full, or the log has changed".to_owned(),
                    error => error.to_string(),
                };
                ottla_runtime::warn!(partition = %partition.id, segment = %examined.from, cause, "cannot repair the segment now, will retry");
                return partition.postpone_mend(offsets_of(examined));
            }
        };
        if is_whole_loss && has_only_gaps && outlook == Outlook::NoCopy {
            let what = format!("{first}, and no replica has them. Consumers skip them");
            self.partitions.note_unrepairable_gap(&partition.id, &first);
            self.announce(Action::RecordsLost, partition, &what);
        }
        partition.set_outlook(examined, outlook);
        partition.postpone_mend(offsets_of(examined));
    }

    fn announce(&self, action: Action, partition: &Partition, what: &str) {
        let text = format!("{} on broker {}: {what}", partition.id, self.own_id);
        (self.events).record(NewEvent::new(action, &text).topic(&partition.id.topic));
    }
}

/// The replicas of a partition on other brokers, those in the ISR first.
struct OtherReplicas<'a> {
    repair: &'a Repair,
    partition: &'a Partition,
    brokers: Vec<BrokerId>,
    isr: &'a [BrokerId],
}

impl OtherReplicas<'_> {
    /// Whether each of them shows that it has none of the records in a gap.
    fn all_lack(&self, gap: &Damage) -> bool {
        // The error may also mean that a log is shorter.
        let is_committed = gap.below <= self.partition.offsets().high_watermark;
        self.brokers.iter().all(|&broker| {
            let fails = |offset, error: ResponseError| {
                let answer = || self.ask(broker, offset);
                self.isr.contains(&broker) && answer().is_some_and(|it| it.error_code == error.code())
            };
            let records = self.ask(broker, gap.from).and_then(|it| it.records);
            let first = records.and_then(|records| BatchHeader::read(&records));
            first.is_some_and(|it| !it.is_legacy() && it.base_offset() >= gap.below)
                || is_committed && fails(gap.below.plus(-1), ResponseError::OffsetOutOfRange)
                // A compacted replica that has lost them too withholds the gap.
                || self.partition.rules().compact && fails(gap.from, ResponseError::KafkaStorageError)
        })
    }

    fn ask(&self, broker: BrokerId, from: Offset) -> Option<PartitionData> {
        let wanted = FetchPartition::default()
            .with_partition(self.partition.id.partition.0)
            .with_fetch_offset(from.0)
            .with_partition_max_bytes(FETCH_BYTES);
        let topic = FetchTopic::default()
            .with_topic_id(self.partition.topic_id.0)
            .with_partitions(vec![wanted]);
        let request = FetchRequest::default()
            .with_replica_id(READING_BROKER.into())
            .with_max_bytes(FETCH_BYTES)
            .with_topics(vec![topic]);
        (self.repair.fetch)(broker, &request)
    }
}

impl Replicas for OtherReplicas<'_> {
    fn count(&self) -> usize {
        self.brokers.len()
    }

    fn fetch(&self, replica: usize, from: Offset) -> Fetched {
        match self.ask(self.brokers[replica], from) {
            Some(data) if data.error_code == 0 => Fetched::Batches {
                records: data.records.unwrap_or_default().into(),
                aborted: Vec::new(),
            },
            Some(data) if data.error_code == ResponseError::KafkaStorageError.code() => {
                Fetched::Damaged
            }
            _ => Fetched::Unavailable,
        }
    }
}
