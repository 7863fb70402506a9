//! The context of a request: its client and connection, and what is measured while it is handled, such as its waiting
//! time and its throttle time.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_partition::quota::{ClientQuotas, Limit, QuotaClient, QuotaKind, Throttle};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::record::Validation;
use ottla_security::{Principal, Subject};
use ottla_telemetry::client_software::NamedConnection;
use ottla_telemetry::log::Repeats;
use ottla_telemetry::request::FetchedBy;

use repeats_by_peer::RepeatsByPeer;
use thread_time::ThreadTime;

pub mod forwarded;
pub mod repeats_by_peer;
pub mod response;
pub mod thread_time;

/// Rate-limits log lines about rejected requests.
static REFUSALS: RepeatsByPeer = RepeatsByPeer::new();

/// Data shared by all requests of one connection.
#[derive(Debug)]
pub struct ConnectionContext {
    /// Counts the connection under its client software, once the client has sent that.
    pub counted_as: OnceLock<NamedConnection>,
    /// Name of the listener that accepted the connection, as in `listeners` (`PLAINTEXT`).
    pub listener: Arc<str>,
    /// The local address, at which this client can reach this broker.
    pub local_addr: SocketAddr,
    /// The client's address.
    pub peer_addr: SocketAddr,
    /// Who the client is.
    pub principal: Principal,
    /// What is checked of the batches of producers.
    pub produce_validation: Validation,
    /// Name and version of the client software, from ApiVersions (KIP-511).
    pub software: OnceLock<String>,
    /// Limits log lines about rejected requests to one per second for the client's address.
    pub refusals: &'static Repeats,
    /// The number of the connection among those with share sessions, which end with it.
    pub share_sessions: OnceLock<u64>,
    /// When the last fetch of a follower was answered, in ms of the monotonic clock; 0 before the first one.
    pub follower_answered_ms: AtomicU64,
}

impl ConnectionContext {
    /// The context of a connection from `peer_addr` that `listener` accepted at `local_addr`.
    pub fn new(listener: Arc<str>, local_addr: SocketAddr, peer_addr: SocketAddr) -> Self {
        Self {
            counted_as: OnceLock::new(),
            listener,
            local_addr,
            peer_addr,
            principal: Principal::anonymous(),
            produce_validation: Validation::Records,
            software: OnceLock::new(),
            refusals: REFUSALS.for_peer(peer_addr.ip()),
            share_sessions: OnceLock::new(),
            follower_answered_ms: AtomicU64::new(0),
        }
    }

    /// The client as the authorizer sees it.
    pub fn subject(&self) -> Subject<'_> {
        Subject {
            principal: &self.principal,
            host: self.peer_addr.ip(),
        }
    }

    /// The user name of the client's principal.
    pub fn user(&self) -> &str {
        self.principal.name()
    }
}

/// The context of one request.
#[derive(Debug)]
pub struct RequestContext<'a> {
    /// The connection that the request arrived on.
    pub connection: &'a ConnectionContext,
    /// Name of the API.
    pub api: &'static str,
    /// `client.id` of the request header.
    pub client_id: Option<StrBytes>,
    /// Correlation id, which matches the response to the request.
    pub correlation_id: i32,
    /// Size of header and body in bytes.
    pub size: usize,
    /// Time the request spent waiting.
    pub waited: Waited,
    /// Time the request kept threads busy; measured only when a request quota is set.
    pub thread_time: ThreadTime,
    /// The throttle time of the client.
    pub throttle: Throttle,
    /// Who sent the request, if it is a Fetch to a broker of a cluster.
    pub fetched_by: OnceLock<FetchedBy>,
}

/// Time a request spent waiting, for the request metrics.
#[derive(Debug, Default)]
pub struct Waited(AtomicU64);

impl Waited {
    /// Add `time` to the total.
    pub fn add(&self, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.0.fetch_add(micros, Ordering::Relaxed);
    }

    /// Total waiting time.
    pub fn total(&self) -> Duration {
        Duration::from_micros(self.0.load(Ordering::Relaxed))
    }
}

impl RequestContext<'_> {
    /// How long a fetch with this `max_wait_ms` waits for records. A request above 64 KiB holds memory meanwhile, which the
    /// fetches of followers may need.
    pub fn max_wait(&self, max_wait_ms: i32) -> Duration {
        const OF_LONG_REQUEST: Duration = Duration::from_secs(5);
        let asked = Duration::from_millis(u64::try_from(max_wait_ms).unwrap_or(0));
        match self.size > 64 << 10 {
            true => asked.min(OF_LONG_REQUEST),
            false => asked,
        }
    }

    /// The client id for log lines, or `-` if there is none.
    pub fn client(&self) -> &str {
        self.client_id.as_deref().unwrap_or("-")
    }

    /// The client as identified by quotas.
    pub fn client_of_quotas(&self) -> QuotaClient<'_> {
        QuotaClient {
            user: self.connection.user(),
            client_id: self.client_id.as_deref().unwrap_or_default(),
        }
    }

    /// The client's quota of this kind, if one applies to the request.
    pub fn limit(&self, quotas: &ClientQuotas, kind: QuotaKind) -> Option<Limit> {
        (quotas.limit(kind, &self.client_of_quotas())).filter(|_| !self.throttle.is_of_node())
    }

    /// Record the request's thread time against the client's request quota. Call this when only the response is left to
    /// send. Returns the `throttle_time_ms` that results from all quotas.
    pub fn throttle_time_ms(&self, quotas: &ClientQuotas) -> i32 {
        if quotas.is_set(QuotaKind::Request) && !self.throttle.is_of_node() {
            let time = self.thread_time.total();
            quotas.record_request(&self.client_of_quotas(), time, &self.throttle);
        }
        self.throttle.ms()
    }
}
