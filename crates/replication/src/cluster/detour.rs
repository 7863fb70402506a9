//! Reads the metadata from the active controller while the voter of this node gets none.
//!
//! A voter gets no entries when its disk is full, or when the leader cannot connect to it. The others then fence its
//! broker and go on. That broker must still tell its clients the present leaders, and delete the replicas of deleted
//! topics, which may be what frees the disk. So it fetches the metadata as an observer would, but keeps it only in memory:
//! the files belong to the voter. Our controllers serve only committed records, so the voter later applies the same ones.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{ClientConfig, ClientError, Connection};
use ottla_config::{BrokerConfig, Endpoint};
use ottla_controller::voter::applied::Applied;
use ottla_metadata::image::{MetadataImage, MetadataProvenance};
use ottla_metadata::loader::MetadataLoader;
use ottla_metadata::raft_batch;
use ottla_metadata::raft_batch::Content;
use ottla_metadata::record::control::ControlRecord;
use ottla_metadata::snapshot::SnapshotId;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::record::batch::BatchHeader;
use tokio::time::{sleep, timeout};

use super::fetch::{
    FETCH, FETCH_SNAPSHOT, Fetched, Piece, Position, Reader, read_fetch, read_snapshot,
};
use super::leader::{LeaderFinder, Named, Verdict};

/// The pause after an attempt that has brought nothing.
const PAUSE: Duration = Duration::from_millis(250);
/// How long a controller may take to accept a connection, and for an answer.
const LIMIT: Duration = Duration::from_secs(3);

/// How a broker reaches the controllers.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) config: Arc<BrokerConfig>,
    pub(super) client: Arc<ClientConfig>,
    pub(super) reader: Reader,
}

/// Follows the metadata log of the active controller in memory.
pub(super) struct Detour {
    route: Route,
    finder: LeaderFinder,
    connection: Option<Connection>,
    log: LogInMemory,
}

/// The result of all batches up to an offset.
struct LogInMemory {
    loader: MetadataLoader,
    end: Offset,
    last_epoch: LeaderEpoch,
}

/// Why an attempt has brought nothing.
enum Miss {
    /// The controller does not answer or does not lead, so the next one is asked.
    AskAgain,
    /// What the leader has sent cannot be applied.
    Invalid(String),
}

impl Detour {
    /// Continue after what the voter has applied.
    pub(super) fn new(route: Route, applied: &Applied) -> Self {
        let listener = route.config.controller_listener().map(|it| it.name);
        let endpoints = applied.voters.iter().flat_map(|voter| &voter.endpoints);
        let announced = endpoints.filter(|at| listener.as_ref() == Ok(&at.name));
        let announced = announced.map(|at| Endpoint {
            host: at.host.clone(),
            port: at.port,
        });
        let mut controllers = route.client.bootstrap.clone();
        let unlisted: Vec<_> = announced.filter(|at| !controllers.contains(at)).collect();
        controllers.extend(unlisted);
        Self {
            finder: LeaderFinder::new(controllers, applied.end.epoch),
            connection: None,
            log: LogInMemory {
                loader: MetadataLoader::new(Arc::clone(&applied.image)),
                end: applied.end.offset,
                last_epoch: applied.end.epoch,
            },
            route,
        }
    }

    /// Wait for the next image, which takes as long as no active controller answers. The future may be dropped.
    ///
    /// # Errors
    /// The metadata cannot be applied, and the detour must not be used any more.
    pub(super) async fn next_image(&mut self) -> Result<Arc<MetadataImage>, String> {
        loop {
            match self.fetch().await {
                Ok(()) => {
                    if let Some((_, image)) = self.log.loader.publish() {
                        return Ok(image);
                    }
                }
                Err(Miss::AskAgain) => sleep(PAUSE).await,
                Err(Miss::Invalid(reason)) => return Err(reason),
            }
        }
    }

    async fn fetch(&mut self) -> Result<(), Miss> {
        let endpoint = self.finder.next().cloned().ok_or(Miss::AskAgain)?;
        let Ok((connection, (named, fetched))) = self.ask(&endpoint).await else {
            self.finder.record_silence();
            return Err(Miss::AskAgain);
        };
        match named.map(|named| self.finder.answered(&endpoint, named)) {
            Some(Verdict::Valid) => {}
            Some(Verdict::AskAgain) => {
                self.connection = Some(connection);
                return Err(Miss::AskAgain);
            }
            None => {
                self.finder.record_silence();
                return Err(Miss::AskAgain);
            }
        }
        let applied = match fetched {
            Fetched::Records(batches, _) => self.log.append(batches),
            Fetched::Snapshot(id) => {
                let batches = self.download(&connection, id).await;
                let batches = batches.ok_or(Miss::AskAgain)?;
                let empty = MetadataImage::new(&self.route.config);
                self.log.replace(empty, id, batches)
            }
            Fetched::Diverging(..) => Err("the leader lacks records that this node has".to_owned()),
            Fetched::Refused(_) => return Err(Miss::AskAgain),
        };
        self.connection = Some(connection);
        applied.map_err(Miss::Invalid)
    }

    async fn ask(
        &mut self,
        endpoint: &Endpoint,
    ) -> Result<(Connection, (Option<Named>, Fetched)), ClientError> {
        let open = self.connection.take();
        let connection = match open.filter(|it| it.endpoint() == endpoint && !it.is_closed()) {
            Some(open) => open,
            None => {
                let opened = timeout(LIMIT, Connection::open(endpoint, &self.route.client)).await;
                opened.map_err(|_| ClientError::Timeout {
                    endpoint: endpoint.clone(),
                    seconds: LIMIT.as_secs(),
                })??
            }
        };
        let at = Position {
            epoch: self.finder.epoch(),
            end: self.log.end,
            last_epoch: self.log.last_epoch,
            high_watermark: self.log.end,
        };
        let version = connection.version::<FetchRequest>(FETCH)?;
        let request = self.route.reader.fetch(at, version);
        let response = connection.send(&request, version, LIMIT)?.await?;
        Ok((connection, read_fetch(response)))
    }

    /// All batches of a snapshot; `None` if the leader does not send them.
    async fn download(&self, connection: &Connection, id: SnapshotId) -> Option<Bytes> {
        let mut content = Vec::new();
        loop {
            let (epoch, position) = (self.finder.epoch(), content.len() as u64);
            let request = self.route.reader.fetch_snapshot(epoch, id, position);
            let response = connection.send(&request, FETCH_SNAPSHOT, LIMIT).ok()?.await;
            let (_, Piece::Bytes(bytes, size)) = read_snapshot(response.ok()?) else {
                return None;
            };
            content.extend_from_slice(&bytes);
            if content.len() as u64 >= size {
                return Some(content.into());
            }
            if bytes.is_empty() {
                return None;
            }
        }
    }
}

impl LogInMemory {
    /// Apply batches that continue the log.
    fn append(&mut self, mut batches: Bytes) -> Result<(), String> {
        while let Some((header, content)) = next_batch(&mut batches)? {
            let base = header.base_offset();
            if base != self.end {
                return Err(format!("a batch begins at {base}, not at {}", self.end));
            }
            if let Content::Metadata(records) = content {
                let applied = self.loader.apply_batch(&header, records);
                applied.map_err(|error| error.to_string())?;
            }
            (self.end, self.last_epoch) = (header.next_offset(), header.leader_epoch());
        }
        Ok(())
    }

    /// Start again with the batches of the snapshot `id`.
    fn replace(
        &mut self,
        empty: MetadataImage,
        id: SnapshotId,
        mut batches: Bytes,
    ) -> Result<(), String> {
        self.loader.restart(empty);
        let mut time = Timestamp::NONE;
        while let Some((_, content)) = next_batch(&mut batches)? {
            match content {
                Content::Control(records) => {
                    if let Some(ControlRecord::SnapshotHeader(header)) = records.first() {
                        time = Timestamp(header.last_contained_log_timestamp);
                    }
                }
                Content::Metadata(records) => {
                    for record in &records {
                        let replayed = self.loader.replay_snapshot(record);
                        replayed.map_err(|error| error.to_string())?;
                    }
                }
            }
        }
        if !batches.is_empty() {
            return Err("the snapshot ends within a batch".to_owned());
        }
        self.loader.end_snapshot(MetadataProvenance {
            last_contained_offset: id.end_offset.plus(-1),
            last_contained_epoch: id.epoch,
            last_contained_log_time: time,
        });
        (self.end, self.last_epoch) = (id.end_offset, id.epoch);
        Ok(())
    }
}

/// Take the first batch from `batches`, unless they end before it does.
fn next_batch(batches: &mut Bytes) -> Result<Option<(BatchHeader, Content)>, String> {
    let taken = raft_batch::take_first(batches);
    let Some((header, body)) = taken.map_err(|error| error.to_string())? else {
        return Ok(None);
    };
    let content = raft_batch::decode(&header, &body);
    Ok(Some((header, content.map_err(|error| error.to_string())?)))
}
