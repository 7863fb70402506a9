//! The Kafka listeners: they accept connections, read frames, call the handlers and send the responses in order.
//!
//! # Connections
//!
//! A connection is one task, which handles one request at a time. Only a Produce response that waits for a commit is
//! kept as a `DeferredReply`, while further Produce requests are handled; `Connection::answer_parked` waits for it. It
//! holds none of its request's memory. Produce, Fetch and other requests have separate budgets (`request_memory.rs`),
//! so followers never wait for the producers that wait for them.
//!
//! `ARCHITECTURE.md` describes the three ways in which a connection runs, and what it may block on. A connection whose
//! next request is always ready gives way to the others after each 64 KiB of requests (`Connection::serve_requests`).
//!
//! A client that exceeds its quota receives its response immediately, with `throttle_time_ms`. The connection is muted
//! for that time (`Connection::stay_muted`), because not all clients respect it. Handlers record usage and raise
//! `RequestContext::throttle`; the longest throttle time of all quotas applies.
//!
//! # Sending records
//!
//! `send.rs` sends the encoded pieces of a Fetch response and its file ranges in turn, the ranges by `sendfile`. Ranges
//! that are not in the page cache are first read by a bounded thread pool (`cold_read.rs`), so that a fetch blocks no
//! worker. On TLS connections without kernel TLS, `send/encrypted.rs` reads the ranges into TLS records and encrypts
//! them in place.
//!
//! A fetch that misses the page cache starts the connection's read-ahead (`read_ahead.rs`). `drop_behind.rs` tracks the
//! pages that were loaded only for that connection, and `eviction.rs` decides whether to evict them. A warm fetch
//! starts none of this.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | What ends the connections of a removed user? | `revocations.rs`, when the credentials in the metadata change |
//! | How does a connection of the console get its user's principal? | `connection/on_behalf.rs` |
//! | Who finds the requests that succeed, but take long? | `connection/slow_responses.rs` |

use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_security::sasl::oauthbearer::SigningKeys;

use crate::cold_read::ColdReads;
use crate::connection_slots::ConnectionSlots;
use crate::handshakes::Handshakes;
use crate::request_memory::RequestMemory;

pub mod cold_read;
pub mod connection;
mod connection_rate;
pub mod connection_slots;
mod drop_behind;
mod eviction;
mod expected_bytes;
pub mod foreign_protocol;
mod frame_reader;
pub mod handshakes;
mod linger;
pub mod listener;
mod node_link;
mod read_ahead;
mod receive_rate;
mod request_memory;
mod revocations;
pub mod samples;
mod send;
mod socket_memory;
pub mod transport;

/// Resources shared by the connections of all listeners.
#[derive(Debug)]
pub struct NetworkResources {
    /// Limits that apply to connections.
    pub limits: NetworkLimits,
    /// Bounded access to the disk for cold reads.
    pub cold_reads: ColdReads,
    /// Counts connections and enforces their limits.
    pub slots: Arc<ConnectionSlots>,
    /// The connections that are authenticating.
    pub handshakes: Arc<Handshakes>,
    /// The keys that sign the tokens of OAUTHBEARER.
    pub signing_keys: SigningKeys,
}

/// Limits that apply to connections, from the configuration.
#[derive(Debug, Clone)]
pub struct NetworkLimits {
    /// Longest request (`socket.request.max.bytes`).
    pub max_request_bytes: usize,
    /// Memory shared by the large requests of all connections (`ottla.receive.memory.bytes`,
    /// `queued.max.request.bytes`).
    pub request_memory: RequestMemory,
    /// A connection whose request makes no progress for this long is closed (`ottla.receive.stall.ms`).
    pub receive_stall: Duration,
    /// A connection whose handshake takes longer is closed (`ottla.handshake.timeout.ms`).
    pub handshake: Duration,
    /// An idle connection is closed after this long (`connections.max.idle.ms`).
    pub max_idle: Duration,
    /// Fixed size of a socket's send buffer (`socket.send.buffer.bytes`); `None` leaves it to the kernel.
    pub send_buffer_bytes: Option<usize>,
    /// Fixed size of a socket's receive buffer (`socket.receive.buffer.bytes`); `None` leaves it to the kernel.
    pub receive_buffer_bytes: Option<usize>,
}

impl NetworkLimits {
    /// Read the limits from `config`.
    pub fn new(config: &BrokerConfig) -> Self {
        let (network, ottla) = (&config.network, &config.ottla);
        let count = |value: i32| usize::try_from(value).unwrap_or(0);
        let memory = match network.queued_max_request_bytes {
            queued @ 1.. => queued.min(ottla.ottla_receive_memory_bytes),
            _ => ottla.ottla_receive_memory_bytes,
        };
        let memory = usize::try_from(memory).unwrap_or(usize::MAX);
        Self {
            max_request_bytes: count(network.socket_request_max_bytes),
            request_memory: RequestMemory::new(memory.max(request_memory::LEAST)),
            receive_stall: limit(ottla.ottla_receive_stall_ms),
            handshake: limit(ottla.ottla_handshake_timeout_ms),
            max_idle: limit(network.connections_max_idle_ms),
            send_buffer_bytes: buffer_bytes(network.socket_send_buffer_bytes),
            receive_buffer_bytes: buffer_bytes(network.socket_receive_buffer_bytes),
        }
    }
}

/// Negative means "never", which is represented by a hundred years.
fn limit(ms: i64) -> Duration {
    const NEVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);
    u64::try_from(ms).map_or(NEVER, |ms| Duration::from_millis(ms).min(NEVER))
}

/// A small fixed buffer stalls on delayed acknowledgements, and the kernel's autotuning outperforms Kafka's default of
/// 100 KiB, so only sizes of 128 KiB and more are applied.
fn buffer_bytes(configured: i32) -> Option<usize> {
    const LEAST: usize = 128 * 1024;
    usize::try_from(configured)
        .ok()
        .filter(|bytes| *bytes >= LEAST)
}
