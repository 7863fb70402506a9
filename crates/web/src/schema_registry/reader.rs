//! Reads the committed records of `_schemas` into this broker's state: once a second, and whenever a request asks for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ottla_client::schema_decoder::SchemaSource;
use ottla_client::{Brokers, Lane};
use ottla_coordinator::internal_topic;
use ottla_coordinator::topic_client::{TopicClient, read_own};
use ottla_metadata::image::PartitionRegistration;
use ottla_metadata::schema_topic;
use ottla_node::broker::Broker;
use ottla_node::broker::known_schemas::KnownSchemas;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use ottla_protocol::record::stored::split_stored;
use ottla_protocol::record::{RecordError, StoredRecords, ValidBatch};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_runtime::computation::spawn;
use ottla_schema::wire::SchemaId;
use ottla_schema::{Error, Schema, State, Subject, TOPIC, api};
use ottla_telemetry::log::Repeats;
use ottla_telemetry::problem::Problems;
use ottla_telemetry::{Collect, LimitUsage, Name, Page};
use ottla_tiering::host::Fetched;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::id_checkpoint;

const INTERVAL: Duration = Duration::from_secs(1);
/// The time for one read, or for the creation of the topic.
const READ_LIMIT: Duration = Duration::from_secs(5);
/// A start or an election takes less time than this, and is no reason for a warning.
const QUIET_TIME: Duration = Duration::from_secs(10);
/// Bytes of a decompressed batch.
const MAX_CONTENT: usize = 64 << 20;

/// The state up to an offset.
#[derive(Clone, Default)]
pub(super) struct Snapshot {
    pub(super) state: State,
    pub(super) next: Offset,
    /// The log that was read. `None` until all of one has been.
    origin: Option<(TopicId, LeaderEpoch)>,
}

impl Snapshot {
    pub(super) fn is_loaded(&self) -> bool {
        self.origin.is_some()
    }

    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        (self.origin, self.next) == (other.origin, other.next)
    }

    /// What the API answers to a GET of a client that may read everything.
    pub(super) fn get(&self, target: &str) -> Result<serde_json::Value, Error> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let request = api::Request {
            method: "GET".to_owned(),
            path: path.to_owned(),
            query: query.to_owned(),
            body: Vec::new(),
        };
        let host = api::Host {
            allows: &|_| true,
            denial: &|_| String::new(),
            is_late: &|| false,
            cluster_id: "",
            first_id: 0,
            max_bytes: 0,
        };
        let answer = api::handle(&self.state, &request, &host)?;
        Ok(serde_json::from_str(&answer.body).unwrap_or_default())
    }
}

#[derive(Default)]
struct Progress {
    snapshot: Snapshot,
    /// The number of the last request that had asked when the last pass began.
    served: u64,
    /// Why that pass has failed.
    fault: Option<String>,
    /// Whether passes have failed for long.
    is_stuck: bool,
}

/// The reader as others see it. It does not keep the broker alive.
pub(super) struct SchemaLog {
    progress: watch::Sender<Progress>,
    asked: AtomicU64,
    wake: Notify,
    pub(super) max_bytes: usize,
}

pub(super) fn topic_client<'a>(
    broker: &'a Broker,
    brokers: Option<&'a Brokers>,
) -> TopicClient<'a> {
    TopicClient {
        topic: TOPIC,
        partitions: broker.partitions(),
        metadata: broker.metadata(),
        brokers,
        lane: |_| Lane::Schemas,
    }
}

impl SchemaLog {
    pub(super) fn start(broker: &Arc<Broker>, others: Option<Arc<Brokers>>) -> Arc<Self> {
        let mut progress = Progress::default();
        progress.snapshot.state = id_checkpoint::load(broker);
        let log = Arc::new(Self {
            progress: watch::Sender::new(progress),
            asked: AtomicU64::new(0),
            wake: Notify::new(),
            max_bytes: usize::try_from(broker.config.ottla.ottla_schema_registry_max_bytes)
                .unwrap_or(usize::MAX),
        });
        broker.telemetry.add(Arc::clone(&log) as _);
        let progress = log.progress.subscribe();
        broker
            .telemetry
            .health
            .add_warning("schema-registry", move || {
                let progress = progress.borrow();
                let fault = progress.fault.as_ref().filter(|_| progress.is_stuck);
                fault.map_or(Ok(()), |fault| {
                    Err(format!("the schema registry takes no new schemas: {fault}"))
                })
            });
        let (reader, published) = (
            Reader {
                broker: Arc::clone(broker),
                others,
            },
            Arc::clone(&log),
        );
        spawn::task(async move {
            tokio::select! {
                () = reader.broker.shutdown.requested() => {}
                () = reader.run(&published) => {}
            }
        });
        log
    }

    pub(super) fn known(&self) -> Snapshot {
        self.progress.borrow().snapshot.clone()
    }

    /// A state with everything that was committed before this call.
    pub(super) async fn current(&self) -> Result<Snapshot, String> {
        let (number, mut progress) = (
            self.asked.fetch_add(1, Ordering::SeqCst) + 1,
            self.progress.subscribe(),
        );
        self.wake.notify_one();
        let progress = progress
            .wait_for(|it| it.served >= number)
            .await
            .map_err(|error| error.to_string())?;
        progress
            .fault
            .clone()
            .map_or_else(|| Ok(progress.snapshot.clone()), Err)
    }
}

impl SchemaSource for SchemaLog {
    fn schema(&self, id: SchemaId, subject: &Subject) -> Result<Schema, Error> {
        self.known().state.schema(id, subject)
    }

    fn look_up(&self, path: &str) -> Result<serde_json::Value, Error> {
        self.known().get(path)
    }
}

impl KnownSchemas for SchemaLog {
    fn known(&self) -> State {
        self.progress.borrow().snapshot.state.clone()
    }

    fn current(&self) -> BoxFuture<'_, Result<State, String>> {
        Box::pin(async { Ok(Self::current(self).await?.state) })
    }
}

impl Collect for SchemaLog {
    fn collect(&self, page: &mut Page) {
        let progress = self.progress.borrow();
        let state = &progress.snapshot.state;
        page.flag(
            Name::SchemaRegistryCurrent,
            &[],
            progress.fault.is_none() && progress.snapshot.is_loaded(),
        );
        if progress.snapshot.is_loaded() {
            page.integer(
                Name::SchemaRegistryVersions,
                &[],
                state.version_count() as u64,
            );
            LimitUsage {
                used: state.footprint(),
                capacity: self.max_bytes,
            }
            .write("schemas_bytes", page);
        }
    }

    fn find_problems(&self, found: &mut Problems) {
        found.add_limits(|page| self.collect(page));
    }
}

struct Reader {
    broker: Arc<Broker>,
    others: Option<Arc<Brokers>>,
}

impl Reader {
    async fn run(&self, log: &SchemaLog) {
        let mut succeeded_at = self.broker.clock.monotonic();
        loop {
            let served = log.asked.load(Ordering::SeqCst);
            let (outcome, now) = (self.pass(log.known()).await, self.broker.clock.monotonic());
            log.progress.send_modify(|progress| {
                progress.fault = outcome
                    .map(|snapshot| (progress.snapshot, succeeded_at) = (snapshot, now))
                    .err();
                let is_stuck = now > succeeded_at + QUIET_TIME;
                match &progress.fault {
                    Some(fault) if is_stuck && !progress.is_stuck => {
                        ottla_runtime::warn!("the schema registry takes no new schemas: {fault}")
                    }
                    None if progress.is_stuck => {
                        ottla_runtime::info!("the schema registry takes new schemas again")
                    }
                    _ => {}
                }
                (progress.served, progress.is_stuck) = (served, is_stuck);
            });
            let _or_due = timeout(INTERVAL, log.wake.notified()).await;
        }
    }

    /// Read up to the high watermark. Another leader may have another log, so that is read from its start.
    async fn pass(&self, known: Snapshot) -> Result<Snapshot, String> {
        let (topic, partition) = self.partition().await?;
        let origin = Some((topic, partition.leader_epoch));
        let mut snapshot = if known.origin == origin {
            known.clone()
        } else {
            Snapshot::default()
        };
        let mut end = None;
        while end.is_none_or(|end| snapshot.next < end) {
            let fetched = timeout(READ_LIMIT, self.read(snapshot.next)).await;
            let fetched = fetched.unwrap_or_else(|_| Err("its leader does not answer".to_owned()));
            let fetched =
                fetched.map_err(|reason| format!("The topic {TOPIC} cannot be read: {reason}"))?;
            end = end.min(Some(fetched.end)).or(Some(fetched.end));
            if fetched.end < snapshot.next {
                snapshot = Snapshot::default();
            } else if snapshot.next < fetched.end {
                let applied =
                    spawn::blocking(move || snapshot.extended(fetched.batches.into())).await;
                let applied = applied.map_err(|error| error.to_string())?;
                snapshot = applied.map_err(|at| damaged(at, partition.leader))?;
            }
        }
        if !snapshot.is_loaded() && snapshot.state.keep_ids_of(&known.state) {
            ottla_runtime::error!(
                "the topic {TOPIC} has lost schemas. This broker does not give their ids to others"
            );
        }
        if partition.replicas.len() == 1 && !snapshot.state.has_ids_of(&known.state) {
            id_checkpoint::save(&self.broker, &snapshot.state).await;
        }
        Ok(Snapshot { origin, ..snapshot })
    }

    /// The topic is created if it does not exist.
    async fn partition(&self) -> Result<(TopicId, PartitionRegistration), String> {
        let metadata = self.broker.metadata();
        let new = || schema_topic::creatable(&metadata.config);
        let running = || {
            metadata
                .image()
                .cluster
                .brokers()
                .filter(|it| it.is_active())
                .count()
        };
        if metadata.image().topics.by_name(TOPIC).is_none()
            && running() >= new().replication_factor as usize
        {
            let _or_later = timeout(
                READ_LIMIT,
                internal_topic::create(metadata, self.broker.now(), new()),
            )
            .await;
        }
        let image = metadata.image();
        let found = image.topics.by_name(TOPIC).and_then(|it| {
            Some((
                it.id(),
                image.topics.partition(it.id(), PartitionIndex(0))?.clone(),
            ))
        });
        let found = found.ok_or_else(|| {
            let replicas = new().replication_factor;
            format!("The topic {TOPIC} does not exist yet. It needs a controller and {replicas} running brokers (offsets.topic.replication.factor)")
        })?;
        schema_topic::check(&image).map(|()| found)
    }

    async fn read(&self, from: Offset) -> Result<Fetched, String> {
        let (broker, client) = (
            &self.broker,
            topic_client(&self.broker, self.others.as_deref()),
        );
        let read = match client.own(0) {
            None => client.fetch(0, from).await,
            Some(own)
                if own.may_be_deposed(
                    broker.metadata.broker_epoch.lease(),
                    broker.clock.monotonic(),
                ) =>
            {
                return Err("this broker is cut off, so another one may lead it".to_owned());
            }
            Some(own) => spawn::blocking(move || read_own(&own, from))
                .await
                .map_err(|error| error.to_string())?,
        };
        read.map_err(|error| error.to_string())
    }
}

fn damaged(at: Offset, leader: BrokerId) -> String {
    format!(
        "The topic {TOPIC} is damaged at offset {at} on its leader, broker {leader}. `ottla cluster status` tells \
         whether it can be repaired"
    )
}

impl Snapshot {
    /// With the records of these batches. A damaged batch may hold ids that were given out, so it stops the reader.
    /// The error is its offset.
    fn extended(mut self, mut batches: Bytes) -> Result<Self, Offset> {
        let from = self.next;
        while let Some((header, bytes, _)) = split_stored(&batches) {
            let bytes = batches.split_to(bytes.len());
            // Compaction has been here since the last read, and may have removed a tombstone.
            if self.is_loaded()
                && !header.is_legacy()
                && self.next.plus(header.records_count().into()) < header.next_offset()
            {
                return Ok(Self::default());
            }
            let batch = ValidBatch::from_stored(header, &bytes)
                .ok()
                .filter(|_| header.matches_crc(&bytes));
            batch.and_then(|it| self.apply(&it).ok()).ok_or(self.next)?;
            self.next = self.next.max(header.next_offset());
        }
        Some(self).filter(|it| it.next > from).ok_or(from)
    }

    fn apply(&mut self, batch: &ValidBatch) -> Result<(), RecordError> {
        static WARNINGS: Repeats = Repeats::new(10_000);
        let mut records = StoredRecords::new(batch.header(), batch.body(), MAX_CONTENT)?;
        while let Some((offset, record)) = records.next()? {
            if offset >= self.next
                && !batch.header().is_control()
                && let Err(reason) =
                    self.state
                        .apply(offset.0, record.key.unwrap_or_default(), record.value)
                && let Some(suppressed) = WARNINGS.pass(SystemClock.now())
            {
                ottla_runtime::warn!(%offset, suppressed, "the schema registry skips a record of {TOPIC}: {reason}");
            }
        }
        Ok(())
    }
}
