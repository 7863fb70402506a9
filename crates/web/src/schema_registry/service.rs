//! Answers a request on a state that is new enough for it, and writes the records of a change.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::Brokers;
use ottla_coordinator::topic_client::committed;
use ottla_metadata::restore;
use ottla_node::broker::Broker;
use ottla_partition::NotAppended;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::Offset;
use ottla_protocol::record::BatchBuilder;
use ottla_runtime::computation::spawn;
use ottla_schema::api::{Answer, Host, Request};
use ottla_schema::{Code, Error, Record, State, TOPIC, api};
use ottla_telemetry::events;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use uuid::Uuid;

use super::access::Caller;
use super::changes;
use super::reader::{SchemaLog, Snapshot, topic_client};

/// The time for a request. It outlasts the election of a new leader for the topic.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// The same for a change in the first minutes after a restore, when new ids wait for the clock. The commands wait 30 s.
const TIME_LIMIT_AFTER_RESTORE: Duration = Duration::from_secs(25);
const AFTER_RESTORE_MS: i64 = 600_000;
/// After this time without news of the topic, a request is answered from what is known, if that succeeds.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The longest pause before another attempt.
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// How often the broker checks that the topic keeps the highest ids.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);
/// Requests that parse and compare schemas at the same time.
const MAX_DECISIONS: usize = 4;

pub(super) struct Service {
    pub(super) broker: Arc<Broker>,
    others: Option<Arc<Brokers>>,
    log: Arc<SchemaLog>,
    decisions: Arc<Semaphore>,
    /// Held by the one request that writes. It has the time before which the next one must not begin.
    write_lock: Mutex<Instant>,
}

/// A request with what it is decided by.
struct Call {
    broker: Arc<Broker>,
    request: Request,
    caller: Caller,
    deadline: Instant,
    max_bytes: usize,
}

impl Call {
    fn decide(&self, state: &State) -> Result<Answer, Error> {
        let host = Host {
            allows: &|action| self.caller.may(&self.broker, action),
            denial: &|action| self.caller.denial(&self.broker, action),
            is_late: &|| Instant::now() > self.deadline,
            cluster_id: self.broker.cluster_id(),
            first_id: restore::first_schema_id(&self.broker.metadata.image()),
            max_bytes: self.max_bytes,
        };
        api::handle(state, &self.request, &host)
    }

    /// Record the events of an answer that was decided on `before`, and is written.
    fn record(&self, before: &Snapshot, answer: &Answer) {
        let Caller {
            principal,
            host,
            agent,
        } = &self.caller;
        let client = events::client(principal.name(), agent.as_deref(), *host);
        for record in &answer.records {
            if let Some(event) = changes::event(record, &|path| before.get(path).ok()) {
                (self.broker.telemetry().events).record(event.by(Some(client.clone())));
            }
        }
    }
}

impl Service {
    pub(super) fn new(
        broker: &Arc<Broker>,
        others: Option<Arc<Brokers>>,
        log: Arc<SchemaLog>,
    ) -> Self {
        Self {
            broker: Arc::clone(broker),
            others,
            log,
            decisions: Arc::new(Semaphore::new(MAX_DECISIONS)),
            write_lock: Mutex::new(Instant::now()),
        }
    }

    /// The body of the response.
    pub(super) async fn answer(&self, request: Request, caller: Caller) -> Result<String, Error> {
        let broker = Arc::clone(&self.broker);
        let may_wait_for_id = request.method != "GET"
            && restore::was_restored_within(
                &broker.metadata.image(),
                AFTER_RESTORE_MS,
                broker.now(),
            );
        let deadline = Instant::now()
            + if may_wait_for_id {
                TIME_LIMIT_AFTER_RESTORE
            } else {
                TIME_LIMIT
            };
        let call = Call {
            broker,
            request,
            caller,
            deadline,
            max_bytes: self.log.max_bytes,
        };
        if call.request.is_plain_lookup()
            && let Ok(answer) = call.decide(&self.log.known().state)
            && !answer.is_provisional
        {
            return Ok(answer.body);
        }
        let mut last_error = Code::Timeout.because(match may_wait_for_id {
            true => format!(
                "The registry is too busy: after a restore from a backup, it gives out {} new ids a second. A change may still take effect",
                restore::SCHEMA_IDS_PER_SECOND
            ),
            false => "The registry is too busy. A change may still take effect".to_owned(),
        });
        let answered = timeout_at(
            deadline,
            self.answer_in_full(&Arc::new(call), &mut last_error),
        )
        .await;
        answered
            .unwrap_or(Err(last_error))
            .map(|answer| answer.body)
    }

    /// Tries until it is dropped. `last_error` gets the reason of each failure.
    async fn answer_in_full(
        &self,
        call: &Arc<Call>,
        last_error: &mut Error,
    ) -> Result<Answer, Error> {
        let mut snapshot = match timeout(TIMEOUT, self.log.current()).await {
            Ok(Ok(snapshot)) => snapshot,
            _ => {
                // An error could come from a state that is out of date, so it is never answered from one.
                let known = self.log.known();
                if known.is_loaded()
                    && let Ok(answer) = self.decide(call, &known).await
                    && answer.records.is_empty()
                {
                    return Ok(answer);
                }
                self.current(last_error).await
            }
        };
        let mut answer = self.decide(call, &snapshot).await?;
        if answer.records.is_empty() {
            return Ok(answer);
        }
        let mut not_before = self.write_lock.lock().await;
        let mut pause = Duration::from_millis(1);
        if *not_before > Instant::now() {
            sleep_until(*not_before).await;
        }
        loop {
            let began = Instant::now();
            let current = self.current(last_error).await;
            if !current.is_same_as(&snapshot) {
                answer = self.decide(call, &current).await?;
                snapshot = current;
            }
            if answer.records.is_empty() {
                return Ok(answer);
            }
            match self.commit(&snapshot, &answer).await {
                Ok(true) => {
                    call.record(&snapshot, &answer);
                    // The leader of the partition would win every race, so each broker leaves time to the others.
                    if self.others.is_some() {
                        *not_before =
                            Instant::now() + at_random(MAX_PAUSE.min(2 * began.elapsed()));
                    }
                    let _or_later = timeout(TIMEOUT, self.log.current()).await;
                    return Ok(answer);
                }
                Ok(false) => {}
                Err(error) => match AfterFailure::from_error(&error, &call.request) {
                    AfterFailure::Retry(error) => *last_error = error,
                    AfterFailure::Fail(error) => return Err(error),
                },
            }
            sleep(at_random(pause)).await;
            pause = MAX_PAUSE.min(pause * 5 / 4);
        }
    }

    async fn current(&self, last_error: &mut Error) -> Snapshot {
        loop {
            match self.log.current().await {
                Ok(snapshot) => return snapshot,
                Err(reason) => *last_error = Code::Store.because(reason),
            }
            sleep(MAX_PAUSE).await;
        }
    }

    async fn decide(&self, call: &Arc<Call>, snapshot: &Snapshot) -> Result<Answer, Error> {
        let permit = Arc::clone(&self.decisions).acquire_owned().await;
        let call = Arc::clone(call);
        let state = snapshot.state.clone();
        let decided = spawn::blocking(move || {
            let _held_to_the_end = permit;
            call.decide(&state)
        });
        decided.await.unwrap_or_else(|_| {
            Err(Code::Store
                .because("The request has failed inside the registry. See the broker's log"))
        })
    }

    /// Write the records of an answer. False if the topic was empty: any broker accepts a batch for offset 0 without
    /// the condition, so the first record must be one that changes nothing.
    async fn commit(&self, snapshot: &Snapshot, answer: &Answer) -> io::Result<bool> {
        if snapshot.next == Offset(0) {
            return self
                .write(snapshot, &[snapshot.state.noop()])
                .await
                .map(|()| false);
        }
        let wait = answer
            .new_id
            .map(|id| restore::schema_id_wait(id, self.broker.now()));
        if let Some(wait) = wait.filter(|it| !it.is_zero()) {
            sleep(wait).await;
        }
        self.write(snapshot, &answer.records).await.map(|()| true)
    }

    /// Append records right after those of `snapshot`, and wait until they are committed.
    async fn write(&self, snapshot: &Snapshot, records: &[Record]) -> io::Result<()> {
        if self
            .broker
            .partitions()
            .topic(ottla_schema::TOPIC)
            .is_some_and(|it| it.rules().mirror.is_some())
        {
            return Err(io::Error::other(
                "it is a mirror, which takes no records before `ottla mirror promote`",
            ));
        }
        let now = self.broker.now();
        let mut builder = BatchBuilder::new().base_offset(snapshot.next);
        for Record { key, value } in records {
            builder.append(
                now,
                Some(key.as_bytes()),
                value.as_deref().map(str::as_bytes),
            );
        }
        let batch = builder.build().map_err(io::Error::other)?;
        let client = topic_client(&self.broker, self.others.as_deref());
        let Some(own) = client.own(0) else {
            return client.produce(0, &batch).await;
        };
        let produced = own
            .produce_at(snapshot.next, batch, now)
            .map_err(io::Error::other)?;
        committed(&own, produced).await
    }

    /// Record the highest ids if another registry has deleted their schemas, or the topic has lost them.
    pub(super) async fn keep_highest_ids(&self) {
        loop {
            let known = self.log.known();
            if known.is_loaded() && known.state.needs_noop() {
                let _or_next_time =
                    timeout(TIME_LIMIT, self.write(&known, &[known.state.noop()])).await;
            }
            sleep(if known.is_loaded() {
                UPKEEP_INTERVAL
            } else {
                TIMEOUT
            })
            .await;
        }
    }
}

/// What follows a failed write.
enum AfterFailure {
    /// The request is decided again. The client gets this error if its time runs out.
    Retry(Error),
    /// The client gets this error at once.
    Fail(Error),
}

impl AfterFailure {
    fn from_error(error: &io::Error, request: &Request) -> Self {
        let cause = error.get_ref();
        let code = cause.and_then(|it| {
            it.downcast_ref()
                .copied()
                .or(it.downcast_ref().map(NotAppended::code))
        });
        let failed = format!("The topic {TOPIC} cannot be written: {error}");
        match code {
            Some(ResponseError::InvalidRecord) => Self::Retry(Code::Store.because(format!(
                "The leader of the topic {TOPIC} has refused the change. Either other changes kept coming first, or that \
                 broker does not have ottla.schema.registry.listener, which all brokers with a replica of the topic need"
            ))),
            Some(ResponseError::MessageTooLarge) => {
                let reason = format!("The change exceeds max.message.bytes of the topic {TOPIC}");
                Self::Fail(Code::TooLarge.because(reason))
            }
            Some(ResponseError::NotEnoughReplicas) => Self::Retry(Code::Store.because(failed)),
            // A second attempt to delete the latest version could delete another one.
            _ if request.method == "DELETE" => {
                let reason = format!("{failed}. The deletion may still take effect");
                Self::Fail(Code::Store.because(reason))
            }
            _ => Self::Retry(Code::Store.because(failed)),
        }
    }
}

/// A time of up to `limit`.
fn at_random(limit: Duration) -> Duration {
    limit * u32::from(Uuid::new_v4().as_bytes()[0]) / 255
}
