//! Creates `__ottla_events`, and writes the events that wait. An event may be written twice, but keeps its id.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::{Brokers, ClientError, Lane};
use ottla_config::topic_name::EVENTS_TOPIC;
use ottla_coordinator::internal_topic;
use ottla_coordinator::topic_client::TopicClient;
use ottla_metadata::events_topic;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_trail::{OttlaTrailRequest, OttlaTrailResponse};
use ottla_telemetry::events::WriteError;
use ottla_telemetry::events::outbox::{Outbox, PARTITIONS};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::stored;
use crate::broker::Broker;

/// The time after each write, in which further events gather unless a request waits for one. It doubles while writes fail.
const PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(5);
const WRITE_LIMIT: Duration = Duration::from_secs(15);
/// An election or a restart takes less time than this, and is no reason for a warning.
const QUIET_TIME: Duration = Duration::from_secs(60);
/// A stop waits this long for writes, unless this many have failed.
const FLUSH_LIMIT: Duration = Duration::from_secs(3);
const FLUSH_FAILURES: usize = 8;

fn failed(reason: impl ToString) -> WriteError {
    WriteError::Failed(reason.to_string())
}

pub(super) struct Writer {
    pub(super) broker: Arc<Broker>,
    others: Option<Arc<Brokers>>,
    /// Held during a write to a partition, so that a flush does not repeat it.
    writing: [Mutex<()>; PARTITIONS],
    creating: Mutex<()>,
    has_given_up: AtomicBool,
}

impl Writer {
    pub(super) fn new(broker: Arc<Broker>, others: Option<Arc<Brokers>>) -> Self {
        Self {
            broker,
            others,
            writing: Default::default(),
            creating: Mutex::default(),
            has_given_up: AtomicBool::new(false),
        }
    }

    /// Send a request to the leader of its partition, which may be this broker.
    pub(super) async fn ask_leader(
        &self,
        request: OttlaTrailRequest,
    ) -> Result<OttlaTrailResponse, String> {
        let client = TopicClient {
            topic: EVENTS_TOPIC,
            partitions: self.broker.partitions(),
            metadata: self.broker.metadata(),
            brokers: self.others.as_deref(),
            lane: |_| Lane::Events,
        };
        let response = match client.own(request.partition as usize) {
            Some(_) => stored::serve(&self.broker, request).await,
            None => {
                let called = client.call(request.partition, &request, 0).await;
                called.map_err(|error| error.to_string())?
            }
        };
        ResponseError::try_from_code(response.error_code)
            .map_or(Ok(response), |error| Err(error.to_string()))
    }

    fn has_work(&self, outbox: &Outbox, partition: usize) -> bool {
        self.broker.config.ottla.ottla_events_topic_enable
            && outbox.count(partition..partition + 1) > 0
            && (outbox.has_seen_clients || self.broker.has_topic(EVENTS_TOPIC))
    }

    /// Never ends.
    pub(super) async fn run(&self) {
        join_all((0..PARTITIONS).map(|partition| self.keep_writing(partition))).await;
    }

    async fn keep_writing(&self, partition: usize) {
        let events = &self.broker.telemetry.events;
        let mut pause = PAUSE;
        let mut failing_since: Option<Instant> = None;
        loop {
            // Another broker may create the topic meanwhile.
            let waited = events.until(|outbox| self.has_work(outbox, partition));
            if timeout(MAX_PAUSE, waited).await.is_err() {
                continue;
            }
            let written = timeout(WRITE_LIMIT, self.write(partition)).await;
            match written.unwrap_or_else(|_| Err(failed("the write has timed out"))) {
                Ok(()) => {
                    pause = PAUSE;
                    failing_since = None;
                    events.set_write_error(partition, None);
                    let awaited = events.until(|outbox| outbox.is_awaited(partition));
                    let _paused = timeout(pause, awaited).await;
                }
                Err(error) => {
                    pause = MAX_PAUSE.min(2 * pause);
                    let is_fault = matches!(error, WriteError::Failed(_));
                    failing_since = is_fault.then(|| failing_since.unwrap_or_else(Instant::now));
                    let is_shown = failing_since.is_none_or(|it| it.elapsed() > QUIET_TIME);
                    events.set_write_error(partition, is_shown.then_some(error));
                    sleep(pause).await;
                }
            }
        }
    }

    /// Write one batch.
    async fn write(&self, partition: usize) -> Result<(), WriteError> {
        let _alone = self.writing[partition].lock().await;
        let events = &self.broker.telemetry.events;
        let batch = events.with_outbox(|outbox| outbox.batch(partition..partition + 1));
        if batch.events.is_empty() {
            return Ok(());
        }
        self.create_if_missing().await?;
        let request = OttlaTrailRequest {
            partition: partition as i32,
            append: batch.events,
            cursor: None,
        };
        self.ask_leader(request).await.map_err(failed)?;
        events.mark_stored(partition..partition + 1, batch.next);
        Ok(())
    }

    /// Apache Kafka and Ottla 0.4.0 would list the topic, and let clients read and write it like any other. So it is
    /// created only when none of them runs.
    async fn create_if_missing(&self) -> Result<(), WriteError> {
        let _alone = self.creating.lock().await;
        if self.broker.has_topic(EVENTS_TOPIC) {
            return Ok(());
        }
        let metadata = self.broker.metadata();
        let image = metadata.cache.image();
        let topic =
            events_topic::creatable(&metadata.config, &image).map_err(WriteError::NotReady)?;
        if let Some(others) = &self.others {
            let running = image.cluster.brokers().filter(|it| !it.record().fenced);
            let mut running = Vec::from_iter(running.map(|it| it.id()));
            running.retain(|id| *id != metadata.node_id());
            let probe = OttlaTrailRequest::default();
            for id in running {
                match others.call(id, Lane::Events, &probe, 0).await {
                    Ok(_) => {}
                    Err(ClientError::Unsupported { .. }) => {
                        let reason = format!("broker {id} runs Apache Kafka or an older Ottla");
                        return Err(WriteError::NotReady(reason));
                    }
                    Err(error) => return Err(failed(error.for_log())),
                }
            }
        }
        let created = internal_topic::create(metadata, self.broker.now(), topic).await;
        created.map_err(|_| failed("the controller does not create it"))
    }

    pub(super) async fn flush(&self) {
        if self.has_given_up.load(Ordering::Relaxed) {
            return;
        }
        let all = join_all((0..PARTITIONS).map(|partition| self.flush_partition(partition)));
        let flushed = timeout(FLUSH_LIMIT, all).await;
        if !flushed.is_ok_and(|all| all.iter().all(Result::is_ok)) {
            self.has_given_up.store(true, Ordering::Relaxed);
            let count = (self.broker.telemetry.events).with_outbox(|it| it.count(0..PARTITIONS));
            ottla_runtime::info!(count, "the last events are not stored in {EVENTS_TOPIC}");
        }
    }

    async fn flush_partition(&self, partition: usize) -> Result<(), WriteError> {
        let events = &self.broker.telemetry.events;
        let mut failures = 0;
        while events.with_outbox(|outbox| self.has_work(outbox, partition)) {
            match self.write(partition).await {
                Ok(()) => {}
                Err(WriteError::Failed(_)) if failures < FLUSH_FAILURES => {
                    failures += 1;
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
