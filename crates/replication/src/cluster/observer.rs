//! Observes the metadata log of the quorum: fetches it, keeps a copy on disk, and publishes what is committed.
//!
//! It runs on a thread of its own, because publishers open and delete logs. On this thread everything happens in turn: ask
//! the leader for records, append them, apply those that are committed, publish the new image.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{ClientConfig, ClientError, Connection};
use ottla_config::{BrokerConfig, Endpoint};
use ottla_controller::raft_log::{FollowedLog, MetadataLogError};
use ottla_metadata::cache::{MetadataCache, ObservedQuorum};
use ottla_metadata::error::MetadataError;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::loader::MetadataLoader;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::snapshot::SnapshotId;
use ottla_metadata::snapshot::download::SnapshotDownload;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::Offset;
use ottla_protocol::messages::{BrokerRegistrationRequest, FetchRequest};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::AppendError;
use ottla_storage::backup::MetadataLogFiles;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::fetch::{
    FETCH, FETCH_SNAPSHOT, Fetched, Piece, Position, Reader, read_fetch, read_snapshot,
};
use super::leader::{Leader, LeaderFinder, Named, Verdict};
use super::reader::MetadataReader;
use super::status::MemberStatus;

/// The pause after the first failed attempt; it doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// The longest time that a controller gets to accept a connection.
const MAX_CONNECT_LIMIT: Duration = Duration::from_secs(30);

/// What the observer needs.
pub(super) struct Dependencies {
    pub(super) log: FollowedLog,
    pub(super) config: Arc<BrokerConfig>,
    pub(super) client: Arc<ClientConfig>,
    pub(super) reader: Reader,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) status: Arc<MemberStatus>,
    /// Receives the leader of the quorum.
    pub(super) leader: watch::Sender<Option<Leader>>,
    /// Receives the last offset that was applied.
    pub(super) applied: watch::Sender<Offset>,
    /// Ends the observer.
    pub(super) stop: Shutdown,
}

/// A replica of the metadata log that does not vote.
pub(super) struct Observer {
    with: Dependencies,
    runtime: Handle,
    loader: MetadataLoader,
    cache: Arc<MetadataCache>,
    finder: LeaderFinder,
    connection: Option<Connection>,
    /// How long a controller gets to accept a connection: as for an answer at first, so that one that hangs does not hold up the
    /// search for the next leader, and twice as long after each failure, for a network that is slow.
    connect_limit: Duration,
    /// The snapshot that is being copied.
    download: Option<SnapshotDownload>,
    /// Ends [`MetadataReader::catch_up`], and the request that it waits for.
    until: Option<Shutdown>,
    publishers: Vec<Arc<dyn MetadataPublisher>>,
    /// Number of voters in the configuration.
    static_voters: usize,
    pause: Duration,
    /// The leader when the controllers stopped to answer; `None` if they answer.
    silent_since: Option<Option<Leader>>,
    /// The latest refusal in the log.
    logged: Option<String>,
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer")
            .field("finder", &self.finder)
            .finish_non_exhaustive()
    }
}

impl Observer {
    /// An observer that has read nothing yet. Call this within the runtime that its connections use.
    pub(super) fn new(with: Dependencies) -> Self {
        let (_, epoch) = with.log.saved_leader();
        let mut finder = LeaderFinder::new(with.client.bootstrap.clone(), epoch);
        let static_voters = with.config.static_voters();
        let count = static_voters.len();
        let connect_limit = request_limit(&with.config);
        for (id, endpoint) in static_voters {
            finder.know_voter(id, endpoint);
        }
        Self {
            static_voters: count,
            runtime: Handle::current(),
            loader: MetadataLoader::new(Arc::new(MetadataImage::new(&with.config))),
            cache: Arc::new(MetadataCache::new(Arc::default())),
            finder,
            connection: None,
            connect_limit,
            download: None,
            until: None,
            publishers: Vec::new(),
            pause: FIRST_PAUSE,
            silent_since: None,
            logged: None,
            with,
        }
    }
}

impl MetadataReader for Observer {
    fn image(&self) -> &MetadataImage {
        self.loader.latest()
    }

    fn cache(&self) -> &Arc<MetadataCache> {
        &self.cache
    }

    fn files(&self) -> MetadataLogFiles {
        self.with.log.files()
    }

    fn catch_up(&mut self, done: &Shutdown) -> Result<(), MetadataError> {
        self.until = Some(done.clone());
        // Parts of the broker that start now must not see half of a metadata transaction.
        let is_complete = |loader: &MetadataLoader| loader.open_transaction().is_none();
        while !self.with.stop.is_requested() {
            if done.is_requested() {
                self.until = None;
                if is_complete(&self.loader) {
                    break;
                }
            }
            self.step()?;
        }
        Ok(())
    }

    fn run(mut self: Box<Self>) -> Result<(), MetadataError> {
        while !self.with.stop.is_requested() {
            self.step()?;
        }
        self.with.log.close().map_err(log_error)
    }

    fn publish_first(&mut self, publishers: Vec<Arc<dyn MetadataPublisher>>) {
        self.publishers = publishers;
        // Only publishers that start parts of the broker read it before that.
        self.cache.store(Arc::new(self.image().clone()));
        self.publish();
    }
}

impl Observer {
    /// Ask a controller once, and apply what has been committed.
    fn step(&mut self) -> Result<(), MetadataError> {
        let asked = match self.download {
            None => self.fetch(),
            Some(_) => self.fetch_snapshot(),
        };
        match asked {
            Ok(()) => {
                self.pause = FIRST_PAUSE;
                self.with.status.set_observer_fault(None);
                self.logged = None;
                if let Some(before) = self.silent_since.take()
                    && before.as_ref() == self.finder.leader()
                {
                    ottla_runtime::info!("the active controller answers again");
                }
            }
            Err(Fault::Fatal(error)) => return Err(error),
            Err(Fault::AskAgain) => {
                if self.pause == MAX_PAUSE && self.finder.leader().is_none() {
                    self.note(
                        "the quorum has no leader: is the majority of the controllers running?"
                            .to_owned(),
                    );
                }
                self.wait();
            }
            Err(Fault::Passing(reason)) => {
                self.note(reason);
                self.wait();
            }
            Err(Fault::Silence(reason)) => {
                if self.silent_since.is_none() {
                    let advice = match self.finder.leader() {
                        None => super::leader::advice_for(&self.with.client.bootstrap),
                        Some(_) => "",
                    };
                    ottla_runtime::warn!(
                        "a controller does not answer, asking all in turn: {reason}{advice}"
                    );
                    self.silent_since = Some(self.finder.leader().cloned());
                }
                // One that has refused says more than another that is down.
                let refusal = self.logged.clone();
                let fault = refusal.unwrap_or_else(|| format!("no controller answers: {reason}"));
                self.with.status.set_observer_fault(Some(fault));
                self.wait();
            }
        }
        self.report();
        Ok(())
    }

    /// Log a fault once, not at each attempt.
    fn note(&mut self, fault: String) {
        if self.logged.as_ref() != Some(&fault) {
            ottla_runtime::warn!("cannot read the cluster metadata, retrying: {fault}");
            self.logged = Some(fault.clone());
        }
        self.with.status.set_observer_fault(Some(fault));
    }

    /// Fetch from the log.
    fn fetch(&mut self) -> Result<(), Fault> {
        let (end, last_epoch) = self.with.log.end();
        let at = Position {
            epoch: self.finder.epoch(),
            end,
            last_epoch,
            high_watermark: self.with.log.high_watermark(),
        };
        let reader = self.with.reader.clone();
        let (from, response) = self.ask(async |connection, limit| {
            let version = connection.version::<FetchRequest>(FETCH)?;
            let request = reader.fetch(at, version);
            connection.send(&request, version, limit)?.await
        })?;
        let (named, fetched) = read_fetch(response);
        self.note_leader(&from, named, refusal(&fetched))?;
        let now = self.with.clock.now();
        match fetched {
            Fetched::Records(records, high_watermark) => {
                if !records.is_empty() {
                    let appended = self.with.log.append(&records, now);
                    appended.map_err(|error| match error {
                        // What was damaged on the way arrives intact when it is fetched again.
                        MetadataLogError::Batch { .. } => Fault::Passing(error.to_string()),
                        error => fault(error),
                    })?;
                }
                if let Some(high_watermark) = high_watermark {
                    self.with.log.commit(high_watermark);
                    self.apply()?;
                }
                Ok(())
            }
            Fetched::Diverging(epoch, end_offset) => {
                let log = &mut self.with.log;
                let end = log.truncate(epoch, end_offset, now).map_err(fault)?;
                ottla_runtime::info!(%end, "removed metadata records that the new leader of the quorum does not have");
                Ok(())
            }
            Fetched::Snapshot(id) => {
                ottla_runtime::info!(end_offset = %id.end_offset, epoch = %id.epoch, "fetching a metadata snapshot");
                self.download = Some(self.with.log.download(id).map_err(passing)?);
                Ok(())
            }
            Fetched::Refused(error) => Err(self.refused(error)),
        }
    }

    /// Fetch the next piece of a snapshot.
    fn fetch_snapshot(&mut self) -> Result<(), Fault> {
        let Some(mut download) = self.download.take() else {
            return Ok(());
        };
        let (epoch, id) = (self.finder.epoch(), download.id());
        let request = (self.with.reader).fetch_snapshot(epoch, id, download.position());
        let (from, response) = self.ask(async |connection, limit| {
            connection.send(&request, FETCH_SNAPSHOT, limit)?.await
        })?;
        let (named, piece) = read_snapshot(response);
        // Another leader may have another snapshot: a Fetch will tell.
        let refusal = match &piece {
            Piece::Refused(error) => Some(*error),
            Piece::Bytes(..) | Piece::Gone => None,
        };
        self.note_leader(&from, named, refusal)?;
        match piece {
            Piece::Bytes(bytes, size) => {
                download.append(&bytes).map_err(passing)?;
                if download.position() < size && !bytes.is_empty() {
                    self.download = Some(download);
                    return Ok(());
                }
                self.install(download)
            }
            Piece::Gone => Ok(()),
            Piece::Refused(error) => Err(self.refused(error)),
        }
    }

    fn install(&mut self, download: SnapshotDownload) -> Result<(), Fault> {
        let id: SnapshotId = download.id();
        let installed = self.with.log.install(download, self.with.clock.now());
        match installed {
            // The leader sends it again.
            Err(MetadataLogError::Download(error)) => {
                return Err(Fault::Passing(error.to_string()));
            }
            installed => installed.map_err(fault)?,
        }
        self.loader.restart(MetadataImage::new(&self.with.config));
        self.apply()?;
        ottla_runtime::info!(end_offset = %id.end_offset, "loaded a metadata snapshot");
        Ok(())
    }

    /// Apply and publish the committed records that were not applied yet.
    fn apply(&mut self) -> Result<(), Fault> {
        let mut last = None;
        for replayed in self.with.log.by_ref() {
            let replayed = replayed.map_err(fault)?;
            self.loader.apply(&replayed).map_err(Fault::Fatal)?;
            last = Some((replayed.offset, replayed.epoch));
        }
        let Some(last) = last else { return Ok(()) };
        self.publish();
        let now = self.with.clock.now();
        if self.with.log.should_snapshot(now) && self.loader.open_transaction().is_none() {
            let records = self.loader.latest().to_records();
            if let Err(error) = self.with.log.snapshot(last, records, now) {
                // The log still has all records.
                ottla_runtime::warn!(%error, "failed to write a metadata snapshot");
            }
        }
        Ok(())
    }

    /// Publish the changes, if the parts of the broker exist. Before that, the image alone counts.
    fn publish(&mut self) {
        let features = Arc::new(self.image().features.clone());
        self.with.status.features.store(features);
        if !self.publishers.is_empty()
            && let Some((delta, image)) = self.loader.publish()
        {
            (self.publishers.iter()).for_each(|publisher| publisher.publish(&delta, &image));
            self.cache.store(image);
        }
        let applied = match self.publishers.is_empty() {
            true => self.image().provenance,
            false => self.cache.load().provenance,
        };
        self.with
            .applied
            .send_replace(applied.last_contained_offset);
    }

    /// Ask the controller that the finder names, and return its address with the answer.
    fn ask<T>(
        &mut self,
        ask: impl AsyncFnOnce(&Connection, Duration) -> Result<T, ClientError>,
    ) -> Result<(Endpoint, T), Fault> {
        let Some(endpoint) = self.finder.next().cloned() else {
            return Err(Fault::Passing("no controller is known".to_owned()));
        };
        let limit = request_limit(&self.with.config);
        let open = self.connection.take();
        let open = open.filter(|known| *known.endpoint() == endpoint && !known.is_closed());
        let (stop, client) = (self.with.stop.clone(), Arc::clone(&self.with.client));
        let until = self.until.clone().unwrap_or_default();
        let connect_limit = &mut self.connect_limit;
        let answered = spawn::block_on(&self.runtime.clone(), async {
            let work = async {
                let connection = match open {
                    Some(open) => open,
                    None => {
                        let connected = timeout(*connect_limit, connect(&endpoint, &client)).await;
                        let Ok(connected) = connected else {
                            let seconds = connect_limit.as_secs();
                            *connect_limit = (2 * *connect_limit).min(MAX_CONNECT_LIMIT);
                            let endpoint = endpoint.clone();
                            return Err(ClientError::Timeout { endpoint, seconds });
                        };
                        *connect_limit = limit;
                        connected?
                    }
                };
                let answer = ask(&connection, limit).await?;
                Ok::<_, ClientError>((connection, answer))
            };
            tokio::select! {
                answered = work => Some(answered),
                () = stop.requested() => None,
                () = until.requested() => None,
            }
        });
        match answered {
            Some(Ok((connection, answer))) => {
                self.connection = Some(connection);
                Ok((endpoint, answer))
            }
            Some(Err(error)) => {
                self.finder.record_silence();
                Err(Fault::Silence(error.for_log()))
            }
            None => Err(Fault::AskAgain),
        }
    }

    /// Take note of the leader that a controller names.
    fn note_leader(
        &mut self,
        from: &Endpoint,
        named: Option<Named>,
        refusal: Option<ResponseError>,
    ) -> Result<(), Fault> {
        let Some(named) = named else {
            let error = refusal.unwrap_or(ResponseError::UnknownServerError);
            self.finder.record_silence();
            return Err(self.refused(error));
        };
        let before = self.finder.leader().cloned();
        let verdict = self.finder.answered(from, named);
        let leader = self.finder.leader();
        if leader != before.as_ref() {
            if let Some(Leader {
                id,
                epoch,
                endpoint,
            }) = leader
            {
                ottla_runtime::info!(leader = %id, %epoch, %endpoint, "found the active controller");
                self.pause = FIRST_PAUSE;
            }
            let id = leader.map(|leader| leader.id);
            if let Err(error) = self.with.log.save_leader(id, self.finder.epoch()) {
                // An observer does not vote, so it is only a hint for the next start.
                ottla_runtime::warn!(%error, "cannot save the leader of the quorum");
            }
            let leader = leader.cloned();
            self.with.leader.send_replace(leader);
        }
        match verdict {
            Verdict::Valid => Ok(()),
            Verdict::AskAgain => Err(Fault::AskAgain),
        }
    }

    fn refused(&self, error: ResponseError) -> Fault {
        Fault::Passing(match error {
            ResponseError::InconsistentClusterId => format!(
                "the controllers belong to another cluster than this broker's data directories, whose cluster.id is {}: \
                 correct controller.quorum.bootstrap.servers. If the controllers have lost their data, keep these directories",
                &*self.with.reader.cluster_id
            ),
            ResponseError::ClusterAuthorizationFailed => {
                "the controllers do not let this broker read the metadata: allow its principal ClusterAction on the \
                 cluster, or add it to super.users of the controllers"
                    .to_owned()
            }
            ResponseError::BrokerNotAvailable => "the controller is shutting down".to_owned(),
            error => format!("the controller refuses to send the metadata: {error}"),
        })
    }

    /// Wait before the next attempt, each time longer.
    fn wait(&mut self) {
        let (pause, stop) = (self.pause, self.with.stop.clone());
        self.pause = (2 * pause).min(MAX_PAUSE);
        spawn::block_on(&self.runtime, async {
            tokio::select! {
                () = sleep(pause) => {}
                () = stop.requested() => {}
            }
        });
    }

    /// Report the state of the quorum for metrics and ApiVersions.
    fn report(&self) {
        let log = &self.with.log;
        let leader = self.finder.leader();
        let connection = self.connection.as_ref();
        let is_leader = |connection: &&Connection| {
            leader.is_some_and(|leader| leader.endpoint == *connection.endpoint())
        };
        let known = self.cache.observed();
        let api_versions = match connection.filter(is_leader) {
            Some(connection) => Arc::new(connection.api_versions().clone()),
            None => known.map_or_else(
                || Arc::new(BTreeMap::new()),
                |known| Arc::clone(&known.api_versions),
            ),
        };
        self.cache.observe(ObservedQuorum {
            leader: leader.map(|leader| leader.id),
            is_answering: leader.is_some() && !self.with.status.has_observer_fault(),
            epoch: self.finder.epoch(),
            high_watermark: log.high_watermark(),
            log_end_offset: log.end().0,
            voters: log.voters().len().max(self.static_voters),
            kraft_version: log.kraft_version(),
            api_versions,
        });
    }
}

/// Why an attempt to read the metadata has failed.
enum Fault {
    /// The controller has named another one, or the observer is stopped.
    AskAgain,
    /// The controller does not answer.
    Silence(String),
    /// It may succeed later.
    Passing(String),
    /// The broker has to stop.
    Fatal(MetadataError),
}

fn refusal(fetched: &Fetched) -> Option<ResponseError> {
    match fetched {
        Fetched::Refused(error) => Some(*error),
        _ => None,
    }
}

/// A full disk can be helped; anything else that goes wrong with the log cannot.
fn fault(error: MetadataLogError) -> Fault {
    match error {
        MetadataLogError::Append(AppendError::NoSpace(_)) => Fault::Passing(error.to_string()),
        error => Fault::Fatal(log_error(error)),
    }
}

/// For what does not touch the log itself, and can succeed once there is space.
fn passing(error: impl ToString) -> Fault {
    Fault::Passing(error.to_string())
}

fn log_error(error: MetadataLogError) -> MetadataError {
    MetadataError::Log(Box::new(error))
}

/// How long a controller may take for an answer.
fn request_limit(config: &BrokerConfig) -> Duration {
    let ms = config.quorum.controller_quorum_request_timeout_ms;
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// Connect to a controller, and check that it is one.
async fn connect(endpoint: &Endpoint, client: &ClientConfig) -> Result<Connection, ClientError> {
    let connection = Connection::open(endpoint, client).await?;
    match connection.version::<BrokerRegistrationRequest>(i16::MAX) {
        Ok(_) => Ok(connection),
        Err(_) => Err(ClientError::NotAvailable(format!(
            "{endpoint} is no listener of a controller: see controller.quorum.bootstrap.servers"
        ))),
    }
}
