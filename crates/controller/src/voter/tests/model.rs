//! A voter whose Raft is played by the simulation.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ottla_config::BrokerConfig;
use ottla_metadata::controller_client::ControllerClient;
use ottla_metadata::format::feature_records;
use ottla_metadata::record::MetadataVersion;
use ottla_metadata::snapshot::{SnapshotId, SnapshotWriter};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, Timestamp};
use ottla_quorum::{
    ChangeError, Group, LeadershipToken, NotLeader, Peer, ProposeError, Quorum, State,
    StateMachine, Status, TransferError,
};
use ottla_runtime::clock::ManualClock;
use ottla_storage::fs::Fs;
use ottla_storage::fs::crash::CrashFs;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::raft_log::MetadataLogConfig;
use crate::server::ControllerServer;
use crate::voter::replica::{DataDirectories, Dependencies, Replica};

const DIR: &str = "/data/__cluster_metadata-0";
const CLUSTER_ID: &str = "cluster";

/// A call of a controller that waits for the simulation.
pub(super) struct Call {
    pub(super) node: usize,
    pub(super) leadership_token: LeadershipToken,
    /// `None` to confirm the leadership.
    pub(super) entry: Option<Bytes>,
    pub(super) reply: oneshot::Sender<Result<Bytes, ProposeError>>,
}

struct ModelQuorum {
    node: usize,
    state: watch::Receiver<State>,
    calls: mpsc::UnboundedSender<Call>,
}

impl ModelQuorum {
    async fn call(
        &self,
        leadership_token: LeadershipToken,
        entry: Option<Bytes>,
    ) -> Result<Bytes, ProposeError> {
        let (reply, answer) = oneshot::channel();
        let call = Call {
            node: self.node,
            leadership_token,
            entry,
            reply,
        };
        drop(self.calls.send(call));
        answer.await.unwrap_or(Err(ProposeError::Unknown))
    }
}

impl Quorum for ModelQuorum {
    fn watch(&self) -> watch::Receiver<State> {
        self.state.clone()
    }

    fn status(&self) -> Status {
        let group = Group {
            cluster_id: CLUSTER_ID.to_owned(),
            group_id: Default::default(),
        };
        Status {
            id: super::member(self.node as i32, 0).0,
            group: Some(group),
            state: self.state.borrow().clone(),
            term: 0,
            last_index: None,
            committed_index: None,
            applied_index: None,
            snapshot_index: None,
            is_changing: false,
            members: Vec::new(),
        }
    }

    fn propose(
        &self,
        leadership_token: LeadershipToken,
        entry: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, ProposeError>> {
        Box::pin(self.call(leadership_token, Some(entry)))
    }

    fn confirm(&self, leadership_token: LeadershipToken) -> BoxFuture<'_, Result<(), NotLeader>> {
        Box::pin(async move {
            self.call(leadership_token, None)
                .await
                .map(drop)
                .map_err(|_| NotLeader)
        })
    }

    fn transfer_leadership(&self) -> BoxFuture<'_, Result<BrokerId, TransferError>> {
        unreachable!("the simulation moves the leadership")
    }

    fn add_voter(&self, _: Peer, _: Duration) -> BoxFuture<'_, Result<(), ChangeError>> {
        unreachable!("the simulation changes the voters")
    }

    fn remove_voter(&self, _: BrokerId, _: Duration) -> BoxFuture<'_, Result<(), ChangeError>> {
        unreachable!("the simulation changes the voters")
    }

    fn request_snapshot(&self) {
        unreachable!("the simulation takes the snapshots")
    }

    fn handle(&self, _: Bytes) -> BoxFuture<'_, Bytes> {
        unreachable!("the simulation sends no messages")
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        unreachable!("the simulation stops the voters")
    }
}

struct Directories(Arc<CrashFs>);

impl DataDirectories for Directories {
    fn cluster_id(&self) -> Option<String> {
        Some(CLUSTER_ID.to_owned())
    }

    fn found(&mut self) -> io::Result<(String, SnapshotId)> {
        let id = SnapshotId {
            epoch: LeaderEpoch(1),
            end_offset: Offset(10),
        };
        let (path, now) = (Path::new(DIR).join(id.file_name()), Timestamp(1));
        let mut writer =
            SnapshotWriter::create(self.0.clone(), path, id.epoch, now, &[], now).unwrap();
        writer
            .append(&feature_records(MetadataVersion::IBP_4_4_IV2), now)
            .unwrap();
        writer.freeze(now).unwrap();
        Ok((CLUSTER_ID.to_owned(), id))
    }

    fn join(&mut self, _: &str) -> io::Result<()> {
        Ok(())
    }
}

/// One process of a voter. It ends when this is dropped.
pub(super) struct Process {
    pub(super) fs: Arc<CrashFs>,
    pub(super) machine: Box<dyn StateMachine>,
    pub(super) server: Arc<ControllerServer>,
    pub(super) state: watch::Sender<State>,
    _client: ControllerClient,
    tasks: [JoinHandle<()>; 2],
}

impl Process {
    pub(super) fn start(node: usize, fs: CrashFs, calls: mpsc::UnboundedSender<Call>) -> Self {
        let (fs, id) = (Arc::new(fs), node.to_string());
        for dir in ["/data", DIR].map(Path::new) {
            if fs.stat(dir).unwrap().is_none() {
                fs.create_dir(dir).unwrap();
                fs.sync_dir(dir.parent().unwrap()).unwrap();
            }
        }
        let config = Arc::new(BrokerConfig::with_overrides([("node.id", &*id)]).unwrap());
        // No two voters agree on the time.
        let clock = Arc::new(ManualClock::new(Timestamp(1_000 * (node as i64 + 1))));
        let replica = Replica::new(Dependencies {
            fs: fs.clone(),
            dir: DIR.into(),
            limits: MetadataLogConfig {
                segment_bytes: 2_000,
                retention_bytes: 4_000,
                ..Default::default()
            },
            config: Arc::clone(&config),
            clock: clock.clone(),
            publishers: Vec::new(),
        });
        let mut machine = replica.machine(Box::new(Directories(Arc::clone(&fs))));
        machine.origin().unwrap();
        let (state, watched) = watch::channel(State::default());
        let quorum = Arc::new(ModelQuorum {
            node,
            state: watched,
            calls,
        });
        let (client, mailbox) = ControllerClient::new();
        let events = Arc::new(ottla_telemetry::events::EventLog::new(
            config.node_id(),
            clock.clone(),
        ));
        let (server, controller) =
            ControllerServer::new(quorum, replica, config, clock, mailbox, events);
        let follower = Arc::clone(&server);
        let follow = async move { follower.follow_leadership().await };
        Self {
            fs,
            machine,
            server,
            state,
            _client: client,
            tasks: [tokio::spawn(controller), tokio::spawn(follow)],
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}
