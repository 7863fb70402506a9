//! A running voter: what its task ([`driver`]) and its callers ([`calls`]) share.

mod calls;
mod copies;
mod driver;
mod duplicates;
mod former_quorum;
mod leader_watch;

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ottla_storage::Fs;
use ottla_storage::lock::lock;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

use self::duplicates::Duplicates;
use crate::engine::Engine;
use crate::engine::peers::Peers;
use crate::formation::assessment::assess;
use crate::formation::report::{Answer, Joined, Report, Standing};
use crate::formation::view::View;
use crate::member::{MemberId, Peer};
use crate::problem::Problem;
use crate::quorum::Quorum;
use crate::settings::{Elections, Settings};
use crate::state_machine::{KafkaLog, Origin, StateMachine};
use crate::status::{LeadershipToken, Phase, State};
use crate::store::{Identity, Store, StoreError};
use crate::transport::Transport;

/// Number of greetings that wait for the leader. More are dropped, and their senders repeat them.
const MAX_GREETINGS: usize = 16;

/// Why a voter does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error("{0}")]
    Settings(String),
    /// The Raft files cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// [`StateMachine::origin`] has failed.
    #[error("the metadata cannot be read: {0}")]
    StateMachine(io::Error),
    /// The Raft files do not belong to the data around them.
    #[error(
        "the Raft files belong to cluster {expected}, but the data directory {}",
        found.as_ref().map_or("is not formatted".to_owned(), |id| format!("to cluster {id}"))
    )]
    OtherCluster {
        /// The cluster id in the Raft files.
        expected: String,
        /// That of the state machine.
        found: Option<String>,
    },
}

/// Open or create the Raft files, and start a voter on `runtime`. This waits for the disk, but not for other nodes:
/// [`Quorum::watch`] tells how the voter gets on.
///
/// The voter uses the timers and the blocking threads of the runtime. If these are busy for long, it loses elections.
#[inline(never)]
pub fn start(
    settings: Settings,
    elections: Elections,
    fs: Arc<dyn Fs>,
    mut machine: Box<dyn StateMachine>,
    transport: Arc<dyn Transport>,
    runtime: &Handle,
) -> Result<Arc<dyn Quorum>, StartError> {
    let settings = Arc::new(settings.checked().map_err(StartError::Settings)?);
    let (store, origin) = open(&settings, &fs, &mut *machine)?;
    let (greetings, greeted) = mpsc::channel(MAX_GREETINGS);
    let voter = Arc::new(Voter {
        id: store.identity().id,
        peers: Arc::new(Peers::new(Arc::clone(&settings), transport)),
        settings,
        elections,
        local: Mutex::new((store.identity().clone(), origin)),
        kafka_log: machine.kafka_log(),
        engine: Mutex::default(),
        answers: Mutex::default(),
        state: watch::Sender::default(),
        greetings,
        duplicates: Mutex::default(),
        changing: tokio::sync::Mutex::default(),
        abdicated_term: AtomicU64::new(0),
        wants_snapshot: AtomicBool::new(false),
        was_called: AtomicBool::new(false),
        former_cluster: watch::Sender::new(None),
        is_stopping: watch::Sender::new(false),
    });
    let machine = Arc::new(Mutex::new(machine));
    runtime.spawn(driver::run(Arc::clone(&voter), fs, store, machine, greeted));
    Ok(voter)
}

/// Open the store, and check that it belongs to the state machine.
fn open(
    settings: &Settings,
    fs: &Arc<dyn Fs>,
    machine: &mut dyn StateMachine,
) -> Result<(Store, Origin), StartError> {
    let origin = machine.origin().map_err(StartError::StateMachine)?;
    let store = Store::open(Arc::clone(fs), &settings.dir, settings.node_id)?;
    match &store.identity().group {
        Some(group) if origin.cluster_id() != Some(&group.cluster_id) => {
            Err(StartError::OtherCluster {
                expected: group.cluster_id.clone(),
                found: origin.cluster_id().map(str::to_owned),
            })
        }
        _ => Ok((store, origin)),
    }
}

struct Voter {
    id: MemberId,
    settings: Arc<Settings>,
    elections: Elections,
    peers: Arc<Peers>,
    /// What is on disk, for those who must not wait for it.
    local: Mutex<(Identity, Origin)>,
    kafka_log: Option<KafkaLog>,
    /// Set while the node has a group and has not failed.
    engine: Mutex<Option<Arc<Engine>>>,
    /// The answers to the last greeting, while there is no leader.
    answers: Mutex<Vec<Answer>>,
    state: watch::Sender<State>,
    /// Greetings from nodes of this group, for the leader.
    greetings: mpsc::Sender<Report>,
    duplicates: Mutex<Duplicates>,
    /// Held from the decision on a change of the members to its end.
    changing: tokio::sync::Mutex<()>,
    /// The last term in which this node has given its leadership away.
    abdicated_term: AtomicU64,
    wants_snapshot: AtomicBool,
    /// Whether any request has reached this process.
    was_called: AtomicBool,
    /// The cluster whose quorum expects a member here, although this node is a quorum by itself.
    former_cluster: watch::Sender<Option<String>>,
    is_stopping: watch::Sender<bool>,
}

impl Voter {
    fn engine(&self) -> Option<Arc<Engine>> {
        lock(&self.engine).clone()
    }

    /// The view of the engine; an empty one without it.
    fn view(&self) -> View {
        self.engine().map(|it| it.view()).unwrap_or_default()
    }

    fn report(&self, view: &View) -> Report {
        let (identity, origin) = lock(&self.local).clone();
        let standing = match identity.group {
            None => (self.kafka_log.clone()).map_or(Standing::Alone(origin), Standing::AfterKafka),
            Some(group) => Standing::Joined(Joined {
                group,
                was_voter: identity.was_voter,
                leader: view.leader.and_then(|leader| view.peer(&leader)),
                members: (view.is_leading).then(|| view.member_records.keys().copied().collect()),
            }),
        };
        Report {
            id: self.id,
            contact: self.settings.contact.clone(),
            listed: self.settings.voters.clone(),
            standing,
        }
    }

    /// Greet the other nodes among `peers`, all at once.
    async fn greet(&self, own: &Report, peers: impl IntoIterator<Item = Peer>) -> Vec<Answer> {
        let others = peers.into_iter().filter(|it| it.node_id != self.id.node_id);
        let greetings: Vec<_> = others.map(|peer| self.peers.greet(peer, own)).collect();
        futures_util::future::join_all(greetings).await
    }

    /// Publish the state that follows from the view of the engine, if that runs.
    fn publish(&self) {
        // The view is taken under the lock of the state, so that an older one cannot overwrite a newer one.
        self.state.send_if_modified(|state| {
            let Some(engine) = self.engine() else {
                return false;
            };
            let view = engine.view();
            let (phase, problem) = assess(&self.report(&view), &view, &lock(&self.answers));
            let has_abdicated = self.abdicated_term.load(Ordering::SeqCst) == view.term;
            let may_claim = view.is_leading && phase == Phase::Voter && !has_abdicated;
            let contact = |id: &MemberId| (*id, view.member_records[id].contact.clone());
            let new = State {
                phase,
                problem,
                leader: view.leader.map(|leader| leader.node_id),
                leadership_token: may_claim.then_some(LeadershipToken(view.term)),
                voters: view.voters.iter().map(contact).collect(),
            };
            replace(state, new)
        });
    }

    /// Publish the state of a node whose engine does not run.
    fn publish_idle(&self, phase: Phase, problem: Option<Problem>) {
        let new = State {
            phase,
            problem,
            ..State::default()
        };
        self.state.send_if_modified(|state| replace(state, new));
    }
}

/// Replace `state`, and log what has changed. Returns whether anything has.
fn replace(state: &mut State, new: State) -> bool {
    if *state == new {
        return false;
    }
    match &new.problem {
        Some(problem) if state.problem.as_ref() == Some(problem) => {}
        Some(problem @ (Problem::Failed(_) | Problem::DiskFull(_) | Problem::Copy(_))) => {
            tracing::error!("{problem}")
        }
        Some(
            problem @ (Problem::NoAnswer(_)
            | Problem::OtherFounder(_)
            | Problem::Founding(_)
            | Problem::NotReached(_)),
        ) => tracing::info!("{problem}"),
        // All answer, so an election is under way.
        Some(problem @ Problem::NoLeader(silent)) if silent.is_empty() => {
            tracing::info!("{problem}")
        }
        Some(problem) => tracing::warn!("{problem}"),
        None => {}
    }
    if let Some(leader) = new.leader.filter(|_| state.leader != new.leader) {
        tracing::info!("node {leader} leads the quorum");
    }
    if state.voters != new.voters && !new.voters.is_empty() {
        let voters: Vec<_> = new.voters.iter().map(|(id, _)| id.to_string()).collect();
        tracing::info!("the voters are {}", voters.join(", "));
    }
    *state = new;
    true
}
