//! One client connection: reads a request, has its API handle it, sends the response, and repeats.
//!
//! Requests of a connection are handled one at a time, so responses leave in request order. The next requests of a client
//! that pipelines wait in the socket. A long poll therefore delays later requests on the same connection, as in Apache
//! Kafka.
//!
//! A client that exceeds a quota is muted: it receives its response immediately, and the broker reads no further request
//! from it for the response's throttle time (KIP-219).
//!
//! There is one exception to handling requests one at a time. A Produce request whose batches are appended but not yet
//! flushed is *parked*: the broker reads and appends further Produce requests meanwhile, up to a limit, so that the five
//! in-flight requests of an idempotent producer share one flush. Their responses also leave in order; any other request
//! waits until all of them have been sent.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ottla_handlers::Api;
use ottla_node::broker::Broker;
use ottla_node::client_usage::{Client, handles};
use ottla_node::connection_handle::{ConnectionHandle, LentSocket};
use ottla_node::request::ConnectionContext;
use ottla_node::request::response::{DeferredReply, Part, Reply, RequestError};
use ottla_node::request::thread_time::ThreadTime;
use ottla_partition::quota::{QuotaClient, QuotaKind};
use ottla_protocol::api;
use ottla_protocol::api::RequestPrefix;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::ApiKey;
use ottla_runtime::computation::relay;
use ottla_telemetry::request::FetchedBy;
use ottla_telemetry::{ListenerMetrics, RequestTimes};
use tokio::time::{Instant, Sleep};

use crate::drop_behind::DropBehind;
use crate::foreign_protocol::{ForeignProtocol, HTTP_RESPONSE};
use crate::frame_reader::{Frame, FrameError, FrameReader};
use crate::handshakes::Handshake;
use crate::read_ahead::ReadAhead;
use crate::request_memory::SharedCharge;
use crate::send::{Sender, Unreadable};
use crate::socket_memory::SendBuffer;
use crate::transport::Transport;
use crate::{NetworkResources, linger};
use authentication::OpenSession;
use closed::Closed;
use dispatch::Handled;
use slow_responses::SlowResponses;
use sole_producer::{FlushShare, MAX_SAMPLE_TIME};

mod authentication;
mod closed;
mod dispatch;
mod node_permission;
mod on_behalf;
mod own_thread;
mod slow_responses;
mod sole_producer;

/// Maximum number of parked requests per connection. The Java client and librdkafka have at most five requests in flight.
const MAX_PARKED: usize = 16;

/// A client that always has its next request ready yields to other connections after this many bytes of requests.
const TURN_BYTES: usize = 64 << 10;

/// A JoinGroup request up to this size is not charged while it waits for the rebalance.
const USUAL_JOIN_BYTES: usize = 1 << 20;

/// A client connection and its state.
#[derive(Debug)]
pub struct Connection {
    broker: Arc<Broker>,
    network: Arc<NetworkResources>,
    handle: Arc<ConnectionHandle>,
    /// Declared before `stream`, so that it is dropped first.
    lent: LentSocket,
    stream: Transport,
    context: ConnectionContext,
    /// The place that its listener has given it for the login.
    handshake: Option<Handshake>,
    /// Set when the client has authenticated with SASL.
    session: Option<OpenSession>,
    reader: FrameReader,
    send_buffer: SendBuffer,
    max_idle: Duration,
    metrics: Arc<ListenerMetrics>,
    parked: VecDeque<Parked>,
    flush_share: FlushShare,
    /// Its peer has said that it is a node of the cluster.
    claims_to_be_node: AtomicBool,
    /// Its last request had the permission of a node.
    is_permitted_as_node: AtomicBool,
    /// Its principal is that of a console user, who has logged in there.
    is_for_console_user: bool,
    has_own_thread: bool,
    /// No request is read before this time.
    muted_until: Option<Instant>,
    /// When a response was sent, if the connection has waited for nothing since. It saves reading the clock.
    just_answered: Option<Instant>,
    behind: Mutex<DropBehind>,
    read_ahead: ReadAhead,
    slow_responses: SlowResponses,
    /// Client id of a request that was refused without a response.
    refused_client: Option<String>,
    /// The API and the version of that request, if the broker supports them.
    refused_api: Option<(&'static str, i16)>,
}

/// A Produce request that waits for the flush. Its batches are in the logs, so a slow follower holds up no memory.
#[derive(Debug)]
struct Parked {
    pending: Box<dyn DeferredReply>,
    request: Request,
}

/// Data for the metrics of a request, recorded once it is answered.
#[derive(Debug)]
struct Request {
    size: usize,
    /// For batches that a log keeps until its next flush.
    _charge: Option<SharedCharge>,
    prefix: RequestPrefix,
    api: &'static Api,
    received: Instant,
    is_of_node: bool,
    fetched_by: Option<FetchedBy>,
    local: Duration,
    remote: Duration,
    throttle: Duration,
}

impl Connection {
    /// A connection for `stream`, which was accepted on `listener`. Other tasks can close it through `handle`.
    ///
    /// # Errors
    /// Fails when the socket is already closed.
    pub fn new(
        broker: Arc<Broker>,
        network: Arc<NetworkResources>,
        stream: Transport,
        listener: Arc<str>,
        peer_addr: SocketAddr,
        handle: Arc<ConnectionHandle>,
    ) -> std::io::Result<Self> {
        stream.set_nodelay(true)?;
        let mut context = ConnectionContext::new(listener, stream.local_addr()?, peer_addr);
        if let Some(principal) = stream.principal() {
            context.principal = principal.clone();
        }
        context.produce_validation = broker.config().produce_validation(&context.listener);
        let metrics = broker.telemetry().network.listener(&context.listener);
        metrics.connection_opened();
        let limits = &network.limits;
        let sockets = &network.slots.socket_memory;
        let (send_buffer, receive_buffer) = sockets.set_up(stream.as_fd(), limits)?;
        let mut reader = FrameReader::new(Arc::clone(&handle), limits);
        reader.receive_buffer = receive_buffer;
        Ok(Self {
            max_idle: limits.max_idle,
            metrics,
            broker,
            network,
            lent: LentSocket::new(&handle, &stream),
            handle,
            stream,
            context,
            handshake: None,
            session: None,
            reader,
            send_buffer,
            parked: VecDeque::new(),
            flush_share: FlushShare::default(),
            claims_to_be_node: AtomicBool::new(false),
            is_permitted_as_node: AtomicBool::new(false),
            is_for_console_user: false,
            has_own_thread: false,
            muted_until: None,
            just_answered: None,
            behind: Mutex::default(),
            read_ahead: ReadAhead::default(),
            slow_responses: SlowResponses::default(),
            refused_client: None,
            refused_api: None,
        })
    }

    pub(super) fn admitted(mut self, handshake: Option<Handshake>) -> Self {
        self.handshake = handshake;
        self
    }

    /// Serve requests until either side closes the connection. `self` is boxed, because a future has room for each argument
    /// twice.
    pub async fn run(self: Box<Self>) {
        let relay = self.network.slots.relay();
        let work = Box::pin(self.serve_and_close());
        match relay {
            Some(relay) => relay.run(work).await,
            None => work.await,
        }
    }

    async fn serve_and_close(mut self: Box<Self>) {
        let mut served = Box::pin(self.authenticate(None)).await.map(drop);
        let closed = loop {
            match served {
                Err(closed) => break self.finish(closed).await,
                Ok(()) if self.flush_share.is_sole => {
                    let Some(returned) = Box::pin(self.serve_on_own_thread()).await else {
                        return;
                    };
                    (self, served) = returned;
                    self.flush_share = FlushShare::default();
                }
                Ok(()) => {
                    let requests = std::pin::pin!(self.serve_requests());
                    served = handles::keep(requests).await;
                }
            }
        };
        if let Closed::Send(error) = &closed
            && let Some(file) = Unreadable::file_of(error)
            && self.broker.controller_server().is_none()
        {
            self.broker.partitions().suspect_file(file);
        }
        self.report(&closed);
        let last: &[u8] = match closed {
            Closed::Frame(FrameError::Foreign(ForeignProtocol::Http)) => HTTP_RESPONSE,
            Closed::Unauthenticated(_) | Closed::SteppedAside => &[],
            _ => return,
        };
        if let Transport::Tcp(socket) = &self.stream {
            linger::close(socket, last).await;
        }
    }

    async fn finish(&mut self, closed: Closed) -> Closed {
        // Appended batches are acknowledged, whatever ended the connection, unless sending failed.
        match closed {
            Closed::Send(_) => closed,
            _ => self.answer_all_parked().await.err().unwrap_or(closed),
        }
    }

    /// Its client, as far as its requests have named that.
    fn client(&self) -> Client {
        let id = self.handle.client().map_or("", |name| &name.id);
        Client::new(self.context.user(), id, self.context.peer_addr.ip())
    }

    /// How long the connection waits for a request where it is served now.
    fn idle_limit(&self) -> Duration {
        if self.has_own_thread {
            self.max_idle.min(MAX_SAMPLE_TIME)
        } else {
            self.max_idle
        }
    }

    /// Returns without an error when the connection is to move to a thread of its own, or back.
    async fn serve_requests(&mut self) -> Result<(), Closed> {
        let mut idle = std::pin::pin!(tokio::time::sleep(self.idle_limit()));
        let mut served = 0;
        while self.flush_share.is_sole == self.has_own_thread {
            if self.broker.shutdown().is_requested() {
                return Err(Closed::Shutdown);
            }
            if !self.reader.is_receiving() || self.has_own_thread {
                served = 0;
            } else if served >= TURN_BYTES {
                served = 0;
                tokio::task::yield_now().await;
            }
            let frame = match self.next_request(idle.as_mut()).await {
                Err(Closed::Idle) if self.idle_limit() < self.max_idle => break,
                frame => frame?,
            };
            served += frame.bytes.len();
            relay::return_to_runtime().await;
            if let Some(frame) = self.within_session(frame).await? {
                self.answer(frame).await?;
            }
        }
        Ok(())
    }

    /// Read the next request, and answer parked requests while waiting for it.
    async fn next_request(&mut self, mut idle: std::pin::Pin<&mut Sleep>) -> Result<Frame, Closed> {
        while let Some(oldest) = self.parked.front() {
            let flushed = oldest.pending.wait();
            if self.parked.len() < MAX_PARKED && self.muted_until.is_none() {
                tokio::select! {
                    biased;
                    () = flushed.done() => {}
                    frame = self.next_frame(idle.as_mut()) => return frame,
                }
            }
            self.answer_parked().await?;
        }
        if let Some(until) = self.muted_until.take() {
            self.just_answered = None;
            self.stay_muted(until).await?;
        }
        self.next_frame(idle).await
    }

    /// Read nothing until `until`. If the idle timeout expires first, the connection is closed as idle.
    async fn stay_muted(&self, until: Instant) -> Result<(), Closed> {
        let idle = Instant::now() + self.max_idle;
        tokio::select! {
            biased;
            () = self.broker.shutdown().requested() => Err(Closed::Shutdown),
            reason = self.handle.evicted() => Err(reason.into()),
            () = tokio::time::sleep_until(until.min(idle)) => match until <= idle {
                true => Ok(()),
                false => Err(Closed::Idle),
            },
        }
    }

    async fn next_frame(&mut self, mut idle: std::pin::Pin<&mut Sleep>) -> Result<Frame, Closed> {
        // The deadline is moved only when it fires, so that a busy connection never touches the timer wheel.
        let mut waiting_since = self.just_answered.take().unwrap_or_else(Instant::now);
        self.reader.resume(waiting_since);
        loop {
            tokio::select! {
                biased;
                frame = self.reader.next(&mut self.stream) => return frame?.ok_or(Closed::ByClient),
                reason = self.handle.evicted_or(self.broker.shutdown()) => {
                    return Err(reason.map_or(Closed::Shutdown, Closed::from));
                }
                () = idle.as_mut() => {
                    // A client in the middle of a request is not idle; the reader enforces the stall timeout.
                    if self.reader.is_receiving() {
                        waiting_since = Instant::now();
                    }
                    let deadline = waiting_since + self.idle_limit();
                    if deadline <= Instant::now() {
                        return Err(Closed::Idle);
                    }
                    idle.as_mut().reset(deadline);
                }
            }
        }
    }

    async fn answer(&mut self, mut frame: Frame) -> Result<(), Closed> {
        let received = Instant::now();
        self.handle.used(received);
        let prefix = RequestPrefix::read(&frame.bytes).ok_or(RequestError::NoHeader)?;
        let api = ottla_handlers::find(&self.broker, prefix).map_err(|error| {
            if super::foreign_protocol::is_of_zookeeper(&frame.bytes) {
                return Closed::ZooKeeper;
            }
            self.refused_client = api::client_id(&frame.bytes).map(str::to_owned);
            error.into()
        })?;
        // The client may learn where the other brokers are, and then has to leave.
        let is_last = self.broker.has_stepped_aside() && api.key != ApiKey::ApiVersions as i16;
        if is_last && api.key != ApiKey::Metadata as i16 {
            return Err(Closed::SteppedAside);
        }
        if api.key != ApiKey::Produce as i16 {
            self.answer_all_parked().await?;
            relay::return_to_runtime().await;
        }
        if api.key == ApiKey::ApiVersions as i16
            && let Some(reply) = self.take_console_user(prefix, &frame.bytes)?
        {
            return Box::pin(self.send(reply)).await.map_err(Closed::Send);
        }
        if api.key == ApiKey::JoinGroup as i16 && frame.bytes.len() <= USUAL_JOIN_BYTES {
            // It waits for the requests of the other members, which need memory too. Members have a limit of their own.
            frame.discharge();
        }
        self.just_answered = None;
        let handled = self.dispatch(api, prefix, &frame).await;
        let handled = handled.inspect_err(|_| {
            self.refused_client = api::client_id(&frame.bytes).map(str::to_owned);
            self.refused_api = Some((api.name, prefix.api_version));
        })?;
        // It may have waited for records that were written after the revocation. Other responses are sent, such as that
        // to a client which has changed its own password.
        if api.key == ApiKey::Fetch as i16 || api.key == ApiKey::ShareFetch as i16 {
            self.check_credential()?;
        }
        let Handled {
            reply,
            client_id,
            is_of_node,
            fetched_by,
            remote,
            throttle,
        } = handled;
        let mut handled = Instant::now();
        if !throttle.is_zero() {
            self.muted_until = Some(handled + throttle);
        }
        // A part of the frame would keep all of it in memory, while the client takes its time to read.
        let client_id = (client_id.filter(|_| self.broker.quotas().is_set(QuotaKind::Request)))
            .map(|id| StrBytes::from_string(id.to_string()));
        let request = Request {
            size: frame.bytes.len(),
            _charge: frame.into_charge(),
            prefix,
            api,
            received,
            is_of_node,
            fetched_by,
            local: (handled - received).saturating_sub(remote),
            remote,
            throttle,
        };
        match reply {
            Reply::Deferred(pending) => {
                self.broker.telemetry().waiting.produce_begun();
                let flushes = || self.broker.partitions().flusher().requests();
                self.flush_share.count(request.size, received, flushes);
                self.parked.push_back(Parked { pending, request });
            }
            Reply::None => self.count(&request, Duration::ZERO),
            reply => {
                if !self.parked.is_empty() {
                    self.answer_all_parked().await?;
                    handled = Instant::now();
                }

                self.send_buffer.fit(&self.stream, || size_of_reply(&reply));
                let is_exempt = api.is_exempt || is_of_node;
                self.send_within_quota(reply, is_exempt, client_id).await?;
                let sent = Instant::now();
                self.just_answered = Some(sent);
                self.count(&request, sent - handled);
            }
        }
        // A thread of its own is only for a connection that goes on producing.
        self.flush_share.is_sole &= self.muted_until.is_none() && !self.parked.is_empty();
        match is_last {
            true => Err(Closed::SteppedAside),
            false => Ok(()),
        }
    }

    async fn answer_all_parked(&mut self) -> Result<(), Closed> {
        while !self.parked.is_empty() {
            // Most requests have none, so they need no room for it.
            Box::pin(self.answer_parked()).await?;
        }
        Ok(())
    }

    /// Wait for the oldest parked request, then answer it together with all directly following ones that are also done.
    async fn answer_parked(&mut self) -> Result<(), Closed> {
        let Some(oldest) = self.parked.front() else {
            return Ok(());
        };
        oldest.pending.wait().done().await;
        let handled = Instant::now();
        let mut answers = Vec::new();
        let mut requests = Vec::new();
        while let Some(parked) = (self.parked).pop_front_if(|next| next.pending.wait().is_done()) {
            self.broker.telemetry().waiting.produces_ended(1);
            let bytes = parked.pending.finish(&self.context)?;
            let mut request = parked.request;
            request.remote = handled
                .saturating_duration_since(request.received)
                .saturating_sub(request.local);
            requests.push(request);
            answers.push(bytes);
        }
        let answers = match answers.len() {
            1 => answers.swap_remove(0),
            _ => answers.concat().into(),
        };
        self.send(Reply::Bytes(answers))
            .await
            .map_err(Closed::Send)?;
        let sent = Instant::now();
        for request in &requests {
            self.count(request, sent - handled);
        }
        self.just_answered = Some(sent);
        Ok(())
    }

    fn count(&mut self, request: &Request, response_send: Duration) {
        let Api { key, name, .. } = request.api;
        if (self.slow_responses).add(*key, name, request.local + request.remote) {
            self.note_slow_response(request);
        }

        let times = RequestTimes {
            local: request.local,
            remote: request.remote,
            throttle: request.throttle,
            response_send,
            ..RequestTimes::default()
        };
        let metrics = &self.broker.telemetry().requests;
        let (version, bytes) = (request.prefix.api_version, request.size);
        metrics.request_done(*key, name, version, bytes, &times);
        if let Some(fetcher) = request.fetched_by {
            metrics.fetch_done(fetcher, version, bytes, &times);
        }
    }

    /// Send the response. Under a request quota, the time spent sending counts towards it.
    async fn send_within_quota(
        &self,
        reply: Reply,
        is_exempt: bool,
        client_id: Option<StrBytes>,
    ) -> Result<(), Closed> {
        let quotas = self.broker.quotas();
        if !quotas.is_set(QuotaKind::Request) || is_exempt {
            return self.send(reply).await.map_err(Closed::Send);
        }
        let time = ThreadTime::default();
        let sent = Box::pin(time.measure(self.send(reply))).await;
        let client = QuotaClient {
            user: self.context.user(),
            client_id: client_id.as_deref().unwrap_or_default(),
        };
        quotas.record_send(&client, time.total());
        sent.map_err(Closed::Send)
    }

    async fn send(&self, reply: Reply) -> std::io::Result<()> {
        let mut sender = Sender::new(
            &self.stream,
            &self.network.cold_reads,
            &self.behind,
            &self.handle,
            self.max_idle,
        );
        sender.has_large_buffer = self.send_buffer.is_large();
        sender.read_ahead = Some(&self.read_ahead);
        match reply {
            Reply::None | Reply::Deferred(_) => Ok(()),
            Reply::Bytes(bytes) => sender.send_bytes(&bytes).await,
            Reply::Parts(parts) => {
                // A fetch without records needs no cork.
                if let [Part::Bytes(bytes)] = &parts[..] {
                    return sender.send_bytes(bytes).await;
                }
                if parts.iter().map(Part::size).sum::<u64>() > relay::MAX_INLINE_BYTES {
                    relay::return_to_runtime().await;
                }
                let sent = sender.send_parts(parts).await?;
                let network = &self.broker.telemetry().network;
                let is_tls = matches!(self.stream, Transport::KernelTls(_));
                network.bytes_sent_by_sendfile(is_tls, sent.by_sendfile);
                network.bytes_sent_by_copy(sent.by_copy);
                Ok(())
            }
        }
    }
}

fn size_of_reply(reply: &Reply) -> u64 {
    match reply {
        Reply::None | Reply::Deferred(_) => 0,
        Reply::Bytes(bytes) => bytes.len() as u64,
        Reply::Parts(parts) => parts.iter().map(Part::size).sum(),
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(connection) = self.context.share_sessions.get() {
            self.broker.share_partitions().disconnected(*connection);
        }
        if let Some(server) = self.broker.controller_server() {
            server.connection_closed(self.context.peer_addr);
        }
        let waiting = &self.broker.telemetry().waiting;
        waiting.produces_ended(self.parked.len());
        let behind = self
            .behind
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner);
        self.network.cold_reads.release(behind.finish().collect());
        self.metrics.connection_closed();
    }
}
