//! The lifecycle of a broker as the controllers see it: what to send them next, and when (`BrokerLifecycleManager`).
//!
//! A broker registers and is fenced at first: it leads no partitions, and clients do not see it. Its heartbeats say how
//! much of the metadata it has applied. Once it has caught up and has opened its logs, it asks to be unfenced. A broker
//! whose heartbeats are missing for `broker.session.timeout.ms` is fenced again, until they return. One that is stopped asks
//! the controller to move its leaderships away, and ends when it is allowed to.
//!
//! [`manager`] sends the messages.

pub(super) mod manager;

use std::time::Duration;

use ottla_protocol::ResponseError;

/// The interval of heartbeats while the broker catches up or shuts down, which usually takes a moment.
const BRISK: Duration = Duration::from_millis(50);
/// The interval of heartbeats while the broker waits to be unfenced.
const FENCED: Duration = Duration::from_millis(500);
/// The pause after the first failure; it doubles with each further one, up to the session timeout.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// The longest pause before another attempt to register. After a kill the controllers refuse a broker until the session of
/// the killed process has expired, and it should be back right then.
const REGISTRATION_PAUSE: Duration = Duration::from_secs(1);

/// The states of a broker (`BrokerState`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// It has not caught up with the metadata.
    Starting,
    /// It opens its logs, or waits to be unfenced.
    Recovery,
    /// It has been unfenced.
    Running,
    /// It has asked to shut down.
    PendingControlledShutdown,
    /// It may end.
    ShuttingDown,
}

/// A message to the active controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Message {
    /// BrokerRegistration.
    Register,
    /// BrokerHeartbeat.
    Heartbeat {
        /// Stay fenced, or become so.
        want_fence: bool,
        /// Start or continue the controlled shutdown.
        want_shut_down: bool,
    },
}

/// The response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Status {
    /// The broker has applied the metadata up to its registration.
    pub(super) is_caught_up: bool,
    /// The broker is fenced.
    pub(super) is_fenced: bool,
    /// The broker may shut down.
    pub(super) should_shut_down: bool,
}

/// What has changed with a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The broker has caught up for the first time, and can start its parts.
    CaughtUp,
    /// The broker was unfenced.
    Unfenced,
    /// The controller has fenced a broker that was running, and had not asked for that.
    Fenced,
    /// The controller does not know this registration any more: another process has taken its id, or an administrator has
    /// removed it.
    Unregistered,
    /// The controlled shutdown is complete.
    ShutDown,
}

/// The state machine of a broker's registration, heartbeats and controlled shutdown.
#[derive(Clone, Debug)]
pub(super) struct Lifecycle {
    interval: Duration,
    max_pause: Duration,
    phase: Phase,
    is_registered: bool,
    is_fenced: bool,
    is_ready: bool,
    steps_aside: bool,
    failures: u32,
    /// When the next message is due.
    due: Duration,
}

impl Lifecycle {
    /// A broker that registers at once. `interval` is that of heartbeats.
    pub(super) fn new(interval: Duration, session: Duration) -> Self {
        Self {
            interval,
            max_pause: session,
            phase: Phase::Starting,
            is_registered: false,
            is_fenced: true,
            is_ready: false,
            steps_aside: false,
            failures: 0,
            due: Duration::ZERO,
        }
    }

    /// The current state.
    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    /// Whether the controller has this broker as fenced.
    pub(super) fn is_fenced(&self) -> bool {
        self.is_fenced
    }

    /// When to send the next message, by the monotonic clock.
    pub(super) fn due(&self) -> Duration {
        self.due
    }

    /// What to send then.
    pub(super) fn message(&self) -> Message {
        match self.is_registered {
            false => Message::Register,
            true => Message::Heartbeat {
                want_fence: !self.is_ready || self.steps_aside,
                want_shut_down: self.phase == Phase::PendingControlledShutdown,
            },
        }
    }

    /// All logs are open and all listeners accept connections: ask to be unfenced.
    pub(super) fn set_ready(&mut self, now: Duration) {
        self.is_ready = true;
        self.send_at_once(now);
    }

    /// Ask to be fenced for the time being, or to be unfenced again.
    pub(super) fn step_aside(&mut self, steps_aside: bool, now: Duration) {
        self.steps_aside = steps_aside;
        self.send_at_once(now);
    }

    /// Register again with the same epoch, because the registration lacks something that the cluster now needs.
    pub(super) fn register_again(&mut self, now: Duration) {
        self.is_registered = false;
        self.send_at_once(now);
    }

    /// Ask the controller to move the leaderships away. False if there is nothing to wait for, because it has never had
    /// this broker as running.
    pub(super) fn begin_shutdown(&mut self, now: Duration) -> bool {
        match self.phase {
            Phase::Running => {
                self.phase = Phase::PendingControlledShutdown;
                self.send_at_once(now);
            }
            Phase::PendingControlledShutdown => {}
            Phase::Starting | Phase::Recovery | Phase::ShuttingDown => {
                self.phase = Phase::ShuttingDown;
            }
        }
        self.phase == Phase::PendingControlledShutdown
    }

    /// The controller has registered the broker.
    pub(super) fn registered(&mut self, now: Duration) {
        self.is_registered = true;
        self.failures = 0;
        self.due = now;
    }

    /// A message was not answered, or refused.
    pub(super) fn failed(&mut self, now: Duration) {
        let doubled = FIRST_PAUSE.saturating_mul(1 << self.failures.min(16));
        self.failures = self.failures.saturating_add(1);
        let longest = match self.is_registered {
            // A new controller expects a heartbeat within the session timeout.
            true => self.max_pause.min(self.interval),
            false => self.max_pause.min(REGISTRATION_PAUSE),
        };
        self.due = now + doubled.min(longest);
    }

    /// A heartbeat was refused.
    pub(super) fn refused(&mut self, now: Duration, error: ResponseError) -> Option<Event> {
        use ResponseError::{BrokerIdNotRegistered, StaleBrokerEpoch};
        self.failed(now);
        if !matches!(error, BrokerIdNotRegistered | StaleBrokerEpoch) {
            return None;
        }
        self.is_registered = false;
        self.is_fenced = true;
        // There is nothing left that the controller could move away.
        if self.phase == Phase::PendingControlledShutdown {
            self.phase = Phase::ShuttingDown;
            return Some(Event::ShutDown);
        }
        Some(Event::Unregistered)
    }

    /// A heartbeat was answered.
    pub(super) fn answered(&mut self, now: Duration, status: Status) -> Option<Event> {
        self.failures = 0;
        let was_fenced = std::mem::replace(&mut self.is_fenced, status.is_fenced);
        let (event, next) = match self.phase {
            Phase::Starting if status.is_caught_up => {
                self.phase = Phase::Recovery;
                (Some(Event::CaughtUp), self.interval)
            }
            Phase::Starting => (None, BRISK),
            Phase::Recovery if !status.is_fenced => {
                self.phase = Phase::Running;
                (Some(Event::Unfenced), self.interval)
            }
            Phase::Recovery if self.is_ready => (None, FENCED),
            Phase::Recovery => (None, self.interval),
            Phase::Running => match (was_fenced, status.is_fenced) {
                (false, true) => ((!self.steps_aside).then_some(Event::Fenced), FENCED),
                (true, false) => (Some(Event::Unfenced), self.interval),
                (true, true) => (None, FENCED),
                (false, false) => (None, self.interval),
            },
            Phase::PendingControlledShutdown if status.should_shut_down => {
                self.phase = Phase::ShuttingDown;
                (Some(Event::ShutDown), self.interval)
            }
            Phase::PendingControlledShutdown => (None, BRISK),
            Phase::ShuttingDown => (None, self.interval),
        };
        self.due = now + next.min(self.interval);
        event
    }

    /// Send the next message at once, unless the controllers do not answer.
    fn send_at_once(&mut self, now: Duration) {
        if self.failures == 0 {
            self.due = now;
        }
    }
}

#[cfg(test)]
mod tests;
