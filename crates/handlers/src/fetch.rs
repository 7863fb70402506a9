//! Fetch, versions 4-18: sends stored batches to consumers, from the segment files to the socket.
//!
//! *Behaviour*: the response is a header frame interleaved with ranges of segment files; records pass through the
//! broker's memory only for TLS that the kernel does not encrypt.
//! Batches are always sent whole. The first non-empty partition returns at least one batch
//! regardless of limits; after that, `max_bytes`, `fetch.max.bytes` and each partition's own limit apply, in request
//! order (KIP-74). A request that finds fewer than `min_bytes` waits for an append to one of its partitions, for the next
//! batch that comes due in a topic with a delay, or for `max_wait_ms`. A client that exceeds its quota receives no
//! records, only a throttle time.
//!
//! *Sessions*: a request can begin a fetch session or continue one, and then has only changes
//! (`partition/fetch_session.rs`). Only marked partitions are read for it.
//!
//! *Replicas*: a consumer may read from any replica, up to its high watermark. If `replica.selector.class` is set, a leader
//! sends consumers of other racks to a follower in theirs (`partition/replica_selector.rs`). Followers read from leaders only,
//! and within a quota if they are throttled (`partition/throttling.rs`).
//!
//! *Versions*: v5 log start offset; v7 sessions (KIP-227); v9 leader epochs (KIP-320); v11 preferred replica
//! (KIP-392); v12 diverging epochs (KIP-595), flexible; v13 topic ids (KIP-516); v15 replica state (KIP-903); v16
//! node endpoints (KIP-951); v17 directory ids (KIP-853); v18 high watermark (KIP-1166). As in Apache Kafka 4, all
//! versions get batches with zstd, although only v10 says that the client can read them (KIP-110).

use std::sync::Arc;
use std::time::Duration;

use ottla_node::broker::Broker;
use ottla_node::client_usage::is_of_ottla;
use ottla_node::faults;
use ottla_node::request::RequestContext;
use ottla_partition::Isolation;
use ottla_partition::consumer_positions::{ConsumerFetch, FetchOutcome};
use ottla_partition::delayed_fetch::DelayedFetch;
use ottla_partition::fetch_session::FetchSession;
use ottla_partition::waiters::Wakeup;
use ottla_protocol::api::EncodeError;
use ottla_protocol::fetch_request;
use ottla_protocol::ids::TopicId;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::fetch_request::FetchTopic;
use ottla_protocol::messages::{ApiKey, FetchRequest, FetchResponse};
use ottla_replication::replica::repair::READING_BROKER;
use ottla_telemetry::request::FetchedBy;

use super::current_leader::CurrentLeaders;
use super::outcomes::{About, NO_MESSAGE, Outcomes, either};
use super::{Api, Reply, ResponseFuture};
use fetch_context::{FetchContext, SessionUpdate};
use fetched::Fetched;
use fetcher::{Fetcher, rack_of_consumer};
use min_bytes::{ByteTally, Changes};
use read::{MarkedRead, Read, RequestedPartitions};

mod fetch_context;
mod fetched;
mod fetcher;
mod follower;
mod lease;
mod look_ahead;
mod max_bytes;
mod min_bytes;
mod partition_status;
mod read;
#[cfg(test)]
mod tests;

pub(super) use max_bytes::response_limit as max_response_bytes;

/// First version whose responses name the current leader.
const CURRENT_LEADER_FROM: i16 = 16;

/// The entry in [`super::APIS`].
pub(super) const API: Api = Api {
    key: ApiKey::Fetch as i16,
    name: "Fetch",
    announced_min: 4,
    min: 4,
    max: 18,
    is_exempt: false,
    #[cfg(test)]
    list_errors: |version, bytes, errors| {
        super::testing::list_errors::<FetchRequest>(version, bytes, errors, list_errors)
    },
    run: |broker, context, version, mut body| -> ResponseFuture<'_> {
        Box::pin(async move {
            let mut request = fetch_request::decode(&mut body, version)?;
            let fetched = fetch(broker, context, version, &mut request).await?;
            // Commands such as `ottla group describe` fetch without a wait to count records. They are no consumers.
            let is_consumer = request.max_wait_ms > 0 || !is_of_ottla(context.connection);
            fetched.count_traffic(broker, context, is_consumer);
            let mut errors =
                Outcomes::for_request(broker, context, (API.key, API.name), About::default());
            list_errors(&fetched.response, &mut errors);
            Ok(Reply::Parts(
                fetched.into_parts(context.correlation_id, version)?,
            ))
        })
    },
};

fn list_errors(response: &FetchResponse, errors: &mut Outcomes<'_>) {
    errors.add(response.error_code);
    for topic in &response.responses {
        for it in &topic.partitions {
            errors.partition(
                either(&topic.topic, topic.topic_id),
                it.partition_index,
                it.error_code,
                NO_MESSAGE,
            );
        }
    }
}

async fn fetch(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
    request: &mut FetchRequest,
) -> Result<Fetched, EncodeError> {
    let fetch = Fetch::new(broker, context, version, request);
    if !broker.config().is_single_node() {
        context.fetched_by.get_or_init(|| match fetch.fetcher {
            Fetcher::Consumer => FetchedBy::Consumer,
            Fetcher::Follower(_) => FetchedBy::Follower,
        });
        fetch.renew_lease();
    }
    let mut fetched = match FetchContext::new(&fetch, request) {
        Ok(FetchContext::Full(update)) => {
            let topics = std::mem::take(&mut request.topics);
            fetch.full(topics, update).await
        }
        Ok(FetchContext::Incremental(session, epoch)) => fetch.incremental(session, epoch).await,
        Err(error) => Fetched::refuse(error),
    };
    match fetch.fetcher {
        Fetcher::Consumer => fetched.apply_quotas(broker, context, version)?,
        Fetcher::Follower(_) => {
            fetched.replicated(broker);
            fetch.note_answer();
        }
    }
    fetched.update_session(broker);
    if version >= CURRENT_LEADER_FROM {
        fetched.name_leaders(CurrentLeaders::new(broker.metadata(), context.connection));
    }
    Ok(fetched)
}

/// What a request says about all its partitions.
struct Fetch<'a> {
    broker: &'a Broker,
    context: &'a RequestContext<'a>,
    version: i16,
    fetcher: Fetcher,
    /// It claims to come from a broker that repairs its replica.
    is_repair: bool,
    isolation: Isolation,
    /// The consumer's rack, if followers there are preferred.
    rack: Option<StrBytes>,
    max_bytes: u32,
    min_bytes: u64,
    max_wait: Duration,
}

impl<'a> Fetch<'a> {
    fn new(
        broker: &'a Broker,
        context: &'a RequestContext<'a>,
        version: i16,
        request: &FetchRequest,
    ) -> Self {
        let fetcher = Fetcher::from_request(version, request);
        Self {
            broker,
            context,
            version,
            fetcher,
            is_repair: request.replica_id.0 == READING_BROKER,
            isolation: Isolation::from_wire(request.isolation_level),
            rack: match fetcher {
                Fetcher::Consumer => rack_of_consumer(broker, version, request),
                Fetcher::Follower(_) => None,
            },
            max_bytes: match fetcher {
                Fetcher::Consumer => max_response_bytes(broker, context, request.max_bytes),
                Fetcher::Follower(_) => max_bytes::follower_limit(broker, request.max_bytes),
            },
            min_bytes: u64::try_from(request.min_bytes).unwrap_or(0),
            max_wait: context.max_wait(request.max_wait_ms),
        }
    }

    /// Fetch from the partitions that the request lists.
    async fn full(&self, topics: Vec<FetchTopic>, update: SessionUpdate) -> Fetched {
        let asked = RequestedPartitions::new(self, topics);
        let delayed = self.delayed();
        let tally = |read: &Read, wakeup: &Arc<Wakeup>| {
            ByteTally::new(self, read, || Changes::for_request(&asked, wakeup))
        };
        let reading = delayed.run(|| self.read(&asked), |_| asked.watch(), tally);
        let (mut read, time) = reading.await;
        self.context.waited.add(time);
        if faults::are_on() {
            Box::pin(self.meet_faults(&asked, &mut read)).await;
        }
        self.note_offsets(&asked, &read);
        Fetched::new(asked, read, update)
    }

    /// Fetch from the marked partitions of a session, also if they are marked while the request waits. `epoch` is that of
    /// the next request.
    async fn incremental(&self, session: Arc<FetchSession>, epoch: i32) -> Fetched {
        let delayed = self.delayed();
        let read = || self.read_marked(&session, epoch);
        let watch = |found: &MarkedRead| session.watch(found.partitions());
        let tally = |found: &MarkedRead, _: &Arc<Wakeup>| {
            ByteTally::new(self, &found.read, || Changes::Session(&session, epoch))
        };
        let (mut found, time) = delayed.run(read, watch, tally).await;
        self.context.waited.add(time);
        if faults::are_on() {
            Box::pin(self.meet_faults(&found.asked, &mut found.read)).await;
        }
        self.note_offsets(&found.asked, &found.read);
        Fetched::new(found.asked, found.read, SessionUpdate::next(session, epoch))
    }

    /// Record the offsets that a consumer has asked for. Our commands only look at records.
    fn note_offsets(&self, asked: &RequestedPartitions, read: &Read) {
        let connection = self.context.connection;
        if !matches!(self.fetcher, Fetcher::Consumer) || is_of_ottla(connection) {
            return;
        }
        let client = self.broker.usage.hash(self.context.client());
        let time = self.broker.clock().monotonic();
        let mut reads = read.partitions.iter();
        for topic in &asked.topics {
            for (wanted, read) in topic.wanted.partitions.iter().zip(&mut reads) {
                if let Some(partition) = topic.partition(wanted) {
                    partition.consumer_positions.record(ConsumerFetch {
                        client,
                        port: connection.peer_addr.port(),
                        offset: wanted.fetch_offset,
                        outcome: match self.rack {
                            Some(_) => FetchOutcome::Unknown,
                            None => read.outcome(wanted),
                        },
                        time,
                    });
                }
            }
        }
    }

    async fn read_marked(&self, session: &FetchSession, epoch: i32) -> MarkedRead {
        let asked = RequestedPartitions::marked(self, session.marked(epoch, |id| self.name_of(id)));
        MarkedRead {
            read: self.read(&asked).await,
            asked,
        }
    }

    fn name_of(&self, id: TopicId) -> Option<Arc<str>> {
        let topic = self.broker.partitions().topic_by_id(id)?;
        Some(Arc::clone(&topic.name))
    }

    fn delayed(&self) -> DelayedFetch<'_> {
        DelayedFetch {
            max_wait: self.max_wait,
            shutdown: self.broker.shutdown(),
            telemetry: self.broker.telemetry(),
            clock: self.broker.clock().as_ref(),
        }
    }
}
