//! Sends the registration and the heartbeats, on a channel of their own.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::ClientError;
use ottla_metadata::broker_epoch::BrokerEpoch;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_protocol::ids::Offset;
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use uuid::Uuid;

use super::{Event, Lifecycle, Message, Phase, Status};
use crate::cluster::controller_channel::ControllerChannel;
use crate::cluster::liveness::{Sending, registration_for};
use crate::cluster::registration::explain;
use crate::cluster::status::MemberStatus;

/// The newest version of BrokerRegistration, with features whose lowest level is 0.
const REGISTRATION: i16 = 4;
/// The newest version of BrokerHeartbeat, with cordoned directories.
const HEARTBEAT: i16 = 2;
/// How long a stop waits for the controller to move the leaderships away.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(60);

/// What the directories of this broker are good for, by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectoryStates {
    /// Those that have failed.
    pub offline: Vec<Uuid>,
    /// Those that get no new partitions.
    pub cordoned: Vec<Uuid>,
}

/// Reads the states of the directories for each heartbeat.
pub type ReadDirectories = Arc<dyn Fn() -> DirectoryStates + Send + Sync>;

/// A request of another part of the broker.
enum Command {
    Ready(ReadDirectories),
    RegisterAgain,
    ReportDirectories,
    StepAside(bool),
    ShutDown,
}

/// Where a broker stands, and how to move it on. Cheap to clone.
#[derive(Clone)]
pub(in crate::cluster) struct LifecycleManager {
    commands: mpsc::UnboundedSender<Command>,
    phase: watch::Receiver<Phase>,
}

/// What the manager needs.
pub(in crate::cluster) struct Dependencies {
    pub(in crate::cluster) channel: ControllerChannel,
    pub(in crate::cluster) registration: BrokerRegistrationRequest,
    /// The features that only Ottla's controllers are told.
    pub(in crate::cluster) own_features: Vec<(String, i16)>,
    /// The signs of life end with the heartbeats.
    pub(in crate::cluster) _liveness: Sending,
    pub(in crate::cluster) epoch: BrokerEpoch,
    /// The last metadata offset that all parts of this broker have applied.
    pub(in crate::cluster) applied: watch::Receiver<Offset>,
    pub(in crate::cluster) status: Arc<MemberStatus>,
    pub(in crate::cluster) clock: Arc<dyn Clock>,
    pub(in crate::cluster) interval: Duration,
    pub(in crate::cluster) session: Duration,
}

impl LifecycleManager {
    /// Start to register. It ends when the last clone is dropped.
    pub(in crate::cluster) fn start(with: Dependencies) -> Self {
        let (commands, received) = mpsc::unbounded_channel();
        let (phase, reported) = watch::channel(Phase::Starting);
        let session = Session {
            lifecycle: Lifecycle::new(with.interval, with.session),
            phase,
            directories: None,
            is_silence_logged: false,
            with,
        };
        spawn::task(session.run(received));
        Self {
            commands,
            phase: reported,
        }
    }

    /// Resolves when the broker has caught up with the metadata.
    pub(in crate::cluster) async fn caught_up(&self) {
        self.reached(|phase| phase != Phase::Starting).await;
    }

    /// All parts of the broker work: ask to be unfenced. Resolves when it is.
    pub(in crate::cluster) async fn unfence(&self, directories: ReadDirectories) {
        let _ = self.commands.send(Command::Ready(directories));
        self.reached(|phase| !matches!(phase, Phase::Starting | Phase::Recovery))
            .await;
    }

    /// Register again, because the registration lacks something.
    pub(in crate::cluster) fn register_again(&self) {
        let _ = self.commands.send(Command::RegisterAgain);
    }

    /// Send the states of the directories now, and not only with the next regular heartbeat.
    pub(in crate::cluster) fn report_directories(&self) {
        let _ = self.commands.send(Command::ReportDirectories);
    }

    /// Ask to be fenced, or to be unfenced again.
    pub(in crate::cluster) fn step_aside(&self, steps_aside: bool) {
        let _ = self.commands.send(Command::StepAside(steps_aside));
    }

    /// Move the leaderships away from this broker. Resolves when the controller allows it to end, or does not answer.
    pub(in crate::cluster) async fn shut_down(&self) {
        let _ = self.commands.send(Command::ShutDown);
        let ended = self.reached(|phase| phase == Phase::ShuttingDown);
        if tokio::time::timeout(SHUTDOWN_LIMIT, ended).await.is_err() {
            ottla_runtime::warn!(
                "the controller did not complete the controlled shutdown, stopping without"
            );
        }
    }

    async fn reached(&self, is_reached: impl Fn(Phase) -> bool) {
        let mut phase = self.phase.clone();
        let _ = phase.wait_for(|phase| is_reached(*phase)).await;
    }
}

struct Session {
    lifecycle: Lifecycle,
    phase: watch::Sender<Phase>,
    directories: Option<ReadDirectories>,
    is_silence_logged: bool,
    with: Dependencies,
}

impl Session {
    async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        while self.lifecycle.phase() != Phase::ShuttingDown {
            let pause = self.lifecycle.due().saturating_sub(self.now());
            tokio::select! {
                biased;
                command = commands.recv() => match command {
                    Some(command) => self.handle_command(command),
                    None => return,
                },
                () = sleep(pause) => self.send_next().await,
            }
            self.report();
        }
    }

    fn handle_command(&mut self, command: Command) {
        let now = self.now();
        match command {
            Command::Ready(directories) => {
                self.directories = Some(directories);
                self.lifecycle.set_ready(now);
            }
            Command::RegisterAgain => self.lifecycle.register_again(now),
            Command::ReportDirectories => self.lifecycle.send_at_once(now),
            Command::StepAside(steps_aside) => self.lifecycle.step_aside(steps_aside, now),
            Command::ShutDown => {
                self.lifecycle.begin_shutdown(now);
            }
        }
    }

    async fn send_next(&mut self) {
        match self.lifecycle.message() {
            Message::Register => self.register().await,
            Message::Heartbeat {
                want_fence,
                want_shut_down,
            } => self.send_heartbeat(want_fence, want_shut_down).await,
        }
    }

    async fn register(&mut self) {
        let request = self.with.registration.clone();
        let limit = self.with.session / 2;
        let own_features = &self.with.own_features;
        let response = self.with.channel.call(
            REGISTRATION,
            limit,
            |connection| Ok(registration_for(connection, &request, own_features)),
            |response| response.error_code == ResponseError::NotController.code(),
        );
        let response = match response.await {
            Ok(response) => response,
            Err(error) => return self.unanswered(&error),
        };
        let now = self.now();
        match ResponseError::try_from_code(response.error_code) {
            None => {
                let epoch = response.broker_epoch;
                self.with.epoch.set(epoch);
                self.answered();
                self.lifecycle.registered(now);
                ottla_runtime::info!(epoch, "registered with the controllers");
            }
            Some(error) => {
                self.lifecycle.failed(now);
                self.note(explain(error, &request, &self.with.status.features.load()));
            }
        }
    }

    async fn send_heartbeat(&mut self, want_fence: bool, want_shut_down: bool) {
        let directories = self.directories.as_ref().map(|read| read());
        let DirectoryStates { offline, cordoned } = directories.clone().unwrap_or_default();
        let request = BrokerHeartbeatRequest {
            broker_id: self.with.registration.broker_id.0,
            broker_epoch: self.with.epoch.get(),
            current_metadata_offset: self.with.applied.borrow().0,
            want_fence,
            want_shut_down,
            offline_log_dirs: offline,
            cordoned_log_dirs: directories.map(|_| cordoned),
        };
        // A heartbeat that takes longer than this is of no use, and a new one may reach the next controller.
        let (limit, sent) = (self.with.session / 2, self.now());
        let response = self.with.channel.call(
            HEARTBEAT,
            limit,
            |connection| {
                let mut request = request.clone();
                if connection.version::<BrokerHeartbeatRequest>(HEARTBEAT)? < HEARTBEAT {
                    request.cordoned_log_dirs = None;
                }
                Ok(request)
            },
            |response: &BrokerHeartbeatResponse| {
                response.error_code == ResponseError::NotController.code()
            },
        );
        let response = match response.await {
            Ok(response) => response,
            Err(error) => return self.unanswered(&error),
        };
        let now = self.now();
        let event = match ResponseError::try_from_code(response.error_code) {
            None => {
                self.answered();
                if self.with.status.has_observer_fault() {
                    self.with.epoch.lease().note_missed_metadata(now);
                }
                if !response.is_fenced {
                    (self.with.epoch.lease()).renew_by_heartbeat(sent, self.with.interval);
                }
                let status = Status {
                    is_caught_up: response.is_caught_up,
                    is_fenced: response.is_fenced,
                    should_shut_down: response.should_shut_down,
                };
                self.lifecycle.answered(now, status)
            }
            Some(error) => {
                let event = self.lifecycle.refused(now, error);
                let refusal = format!("the controller refuses the heartbeat: {error}");
                match event {
                    // It has a message of its own.
                    Some(_) => {
                        self.with.status.set_controller_fault(Some(refusal));
                    }
                    None => self.note(refusal),
                }
                event
            }
        };
        if let Some(event) = event {
            log(event);
        }
    }

    fn answered(&mut self) {
        self.is_silence_logged = false;
        self.with.status.set_controller_fault(None);
    }

    /// No controller has answered. The observer usually has said so already.
    fn unanswered(&mut self, error: &ClientError) {
        self.lifecycle.failed(self.now());
        let (reason, status) = (error.for_log(), &self.with.status);
        if !self.is_silence_logged && !status.has_observer_fault() {
            ottla_runtime::warn!(
                "the active controller does not answer this broker, retrying: {reason}"
            );
            self.is_silence_logged = true;
        }
        status.set_controller_fault(Some(reason));
    }

    /// Log a refusal once, not at each attempt.
    fn note(&self, refusal: String) {
        if self.with.status.set_controller_fault(Some(refusal.clone())) {
            ottla_runtime::warn!("the controllers do not let this broker in, retrying: {refusal}");
        }
    }

    fn report(&self) {
        let (phase, is_fenced) = (self.lifecycle.phase(), self.lifecycle.is_fenced());
        self.with.status.set_phase(phase, is_fenced);
        self.phase
            .send_if_modified(|known| std::mem::replace(known, phase) != phase);
    }

    fn now(&self) -> Duration {
        self.with.clock.monotonic()
    }
}

fn log(event: Event) {
    match event {
        Event::CaughtUp => ottla_runtime::info!("caught up with the cluster metadata"),
        Event::Unfenced => ottla_runtime::info!("unfenced: the broker takes part in the cluster"),
        Event::Fenced => ottla_runtime::warn!(
            "fenced by the controller, which has not heard of this broker for too long; waiting to be unfenced"
        ),
        Event::Unregistered => ottla_runtime::warn!(
            "the controller does not know this registration any more, registering again: was the broker unregistered, or is there another one with its node.id?"
        ),
        Event::ShutDown => ottla_runtime::info!("the controller has moved all leaderships away"),
    }
}
