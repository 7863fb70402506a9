//! Events: administrative changes, rebalances, and what happens to nodes and replicas.
//!
//! The node that decides something records it once. That writes a line to its log, and adds the event to a bounded list in
//! memory. Brokers copy each other's lists (`web/status_page/event_exchange.rs`), so an event outlives its node. The status
//! page and the commands show the list.
//!
//! `action` has the kinds of events, `recent` the list, `flood` limits the log, and `words` keeps the text of clients
//! harmless.

use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

pub(crate) use ottla_protocol::declared::ottla_events::KnownEvents;
pub use ottla_protocol::declared::ottla_events::{Event, EventClient};
use ottla_protocol::ids::BrokerId;
use uuid::Uuid;

pub use self::action::{Action, Kind};
use self::flood::Flood;
pub use self::recent::PER_GROUP;
use self::recent::Recent;
use ottla_runtime::clock::Clock;
use ottla_storage::lock::lock;

mod action;
mod flood;
mod recent;
pub mod words;

/// The logger of administrative changes.
pub(super) const CHANGES: &str = "ottla.changes";
/// The logger of rebalances.
pub(super) const REBALANCES: &str = "ottla.rebalances";
/// The logger of what happens to nodes and replicas.
pub(super) const CLUSTER: &str = "ottla.cluster";

/// The events that this node knows.
pub struct EventLog {
    node: BrokerId,
    process: i64,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    recorded: i64,
    recent: Recent,
    flood: Flood,
}

/// An event that is not recorded yet.
#[derive(Debug)]
pub struct NewEvent {
    action: Action,
    event: Event,
}

impl NewEvent {
    /// Whatever a client has chosen must be [`words::quoted`] in `text`.
    pub fn new(action: Action, text: &str) -> Self {
        let event = Event {
            kind: action.kind().name().to_owned(),
            action: action.name().to_owned(),
            is_warning: action.is_warning(),
            is_private: action.is_private(),
            text: words::one_line(text),
            ..Event::default()
        };
        Self { action, event }
    }

    pub fn topic(mut self, name: &str) -> Self {
        self.event.topic = Some(words::shortened(name).into_owned());
        self
    }

    pub fn group(mut self, id: &str) -> Self {
        self.event.group = Some(words::shortened(id).into_owned());
        self
    }

    /// The one value that has changed. `None` stands for a value that is not set.
    pub fn values(mut self, before: Option<&str>, after: Option<&str>) -> Self {
        let kept = |value: &str| words::shortened(value).into_owned();
        (self.event.before, self.event.after) = (before.map(kept), after.map(kept));
        self
    }

    /// It is a warning if `is_unusual`, although most events with its action are not.
    pub fn warning_if(mut self, is_unusual: bool) -> Self {
        self.event.is_warning |= is_unusual;
        self
    }

    pub fn took(mut self, ms: u64) -> Self {
        self.event.duration_ms = i64::try_from(ms).unwrap_or(i64::MAX);
        self
    }

    /// Without a client, the cluster has done it by itself.
    pub fn by(mut self, client: Option<EventClient>) -> Self {
        self.event.client = client;
        self
    }

    /// The sentence that describes the event.
    pub fn text(&self) -> &str {
        &self.event.text
    }
}

/// The client with this user name.
pub fn client(user: &str, id: Option<&str>, address: IpAddr) -> EventClient {
    EventClient {
        principal: format!("User:{}", words::shortened(user)),
        id: words::shortened(id.unwrap_or_default()).into_owned(),
        address: address.to_canonical().to_string(),
    }
}

/// Whether an event is about the group with this id.
pub fn is_of_group(event: &Event, id: &str) -> bool {
    event.group.as_deref() == Some(&*words::shortened(id))
}

impl EventLog {
    pub fn new(node: BrokerId, clock: Arc<dyn Clock>) -> Self {
        Self {
            node,
            process: Uuid::new_v4().as_u64_pair().1.cast_signed(),
            clock,
            state: Mutex::default(),
        }
    }

    /// Log an event that has happened just now, and add it to the list.
    pub fn record(&self, NewEvent { action, mut event }: NewEvent) {
        self.sum_up();
        (event.node, event.process) = (self.node.0, self.process);
        event.time_ms = self.clock.now().0;
        let is_logged = {
            let mut state = lock(&self.state);
            state.recorded += 1;
            event.number = state.recorded;
            state.recent.add(event.clone());
            !action.may_flood() || state.flood.admits(&event, self.clock.monotonic())
        };
        if is_logged {
            log(&event);
        }
    }

    /// Log how many lines were left out, if their minute is over.
    pub fn sum_up(&self) {
        let summaries = lock(&self.state).flood.summaries(self.clock.monotonic());
        summaries.iter().for_each(log);
    }

    /// The events for which `is_wanted`, the newest first.
    pub fn list(&self, is_wanted: &dyn Fn(&Event) -> bool) -> Vec<Event> {
        lock(&self.state).recent.list(is_wanted)
    }

    /// How far this node has the events of each process.
    pub fn known(&self) -> Vec<KnownEvents> {
        lock(&self.state).recent.known()
    }

    /// Keep copies of the events that another node has sent.
    pub fn copy(&self, mut events: Vec<Event>) {
        events.sort_by_key(|event| event.number);
        let recent = &mut lock(&self.state).recent;
        events.into_iter().for_each(|event| recent.add(event));
    }
}

impl fmt::Debug for EventLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventLog").finish_non_exhaustive()
    }
}

/// Both formats of the log escape the values of fields.
fn log(event: &Event) {
    let client = event.client.as_ref();
    macro_rules! line {
        ($level:ident, $target:expr) => {
            tracing::$level!(
                target: $target,
                action = event.action.as_str(),
                topic = event.topic.as_deref(),
                group = event.group.as_deref(),
                before = event.before.as_deref(),
                after = event.after.as_deref(),
                duration_ms = (event.duration_ms >= 0).then_some(event.duration_ms),
                principal = client.map(|it| it.principal.as_str()),
                client_id = client.map(|it| it.id.as_str()),
                address = client.map(|it| it.address.as_str()),
                "{}",
                event.text
            )
        };
    }
    match Kind::from_event(event) {
        Kind::Change => line!(info, CHANGES),
        Kind::Rebalance => line!(info, REBALANCES),
        Kind::Cluster if event.is_warning => line!(warn, CLUSTER),
        Kind::Cluster => line!(info, CLUSTER),
    }
}
