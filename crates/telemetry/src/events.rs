//! Events: administrative changes, rebalances, what happens to nodes and replicas, and who has used which topic.
//!
//! The node that decides something records it once. That writes a line to its log, adds the event to the recent ones in
//! memory, and queues it for the topic `__ottla_events`. `node/trail.rs` writes that topic, and reads the events of the
//! other nodes from it.
//!
//! | Module | Content |
//! |---|---|
//! | `action` | the kinds of events |
//! | `words` | keeps the text of clients harmless |
//! | `accesses` | one event for the reads, writes or denials of an hour |
//! | `flood` | limits the log lines |
//! | `recent`, `outbox` | the bounded list, and the bounded queues |
//! | `json`, `search` | the format of the topic, and filters |

use std::fmt;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex};

pub use ottla_protocol::declared::ottla_events::{Event, EventClient};
use ottla_protocol::ids::BrokerId;
use ottla_runtime::clock::Clock;
use ottla_storage::lock::lock;
use tokio::sync::watch;
use uuid::Uuid;

use self::accesses::{Accesses, Verdict};
pub use self::action::{Action, Kind};
use self::flood::Flood;
pub use self::json::{data, from_json, to_json};
use self::outbox::{Outbox, PARTITIONS};
pub use self::recent::PER_GROUP;
use self::recent::Recent;
use crate::{Name, Page};

mod accesses;
mod action;
mod flood;
mod json;
pub mod outbox;
mod recent;
pub mod search;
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
    accesses: Mutex<Accesses>,
    outbox: watch::Sender<Outbox>,
}

#[derive(Default)]
struct State {
    recorded: i64,
    recent: Recent,
    flood: Flood,
    /// For each partition of the topic.
    write_errors: [Option<WriteError>; PARTITIONS],
}

/// Why events are not stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// No fault, because an upgrade or a migration can take weeks.
    #[error("the topic __ottla_events cannot be created yet, because {0}")]
    NotReady(String),
    #[error("the topic __ottla_events cannot be written: {0}")]
    Failed(String),
}

/// A read, a write or a denial.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    pub action: Action,
    /// The user name, the client id and the address. A reader of the status page has none.
    pub client: Option<(&'a str, Option<&'a str>, IpAddr)>,
    /// Tells this access from the others with the same action and user.
    pub what: &'a str,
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

    /// Details for programs. They are kept whole, and should be smaller than 100 KB.
    pub fn data(mut self, data: serde_json::Value) -> Self {
        self.event.data = Some(json::blob(&data));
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

/// Sorts events by time, and tells one from another.
fn order(event: &Event) -> (i64, i64, i64) {
    (event.time_ms, event.process, event.number)
}

impl EventLog {
    pub fn new(node: BrokerId, clock: Arc<dyn Clock>) -> Self {
        Self {
            node,
            process: Uuid::new_v4().as_u64_pair().1.cast_signed(),
            clock,
            state: Mutex::default(),
            accesses: Mutex::default(),
            outbox: watch::Sender::default(),
        }
    }

    /// Record an event that has happened just now. Never waits for a disk or another node.
    pub fn record(&self, NewEvent { action, mut event }: NewEvent) {
        self.sum_up();
        (event.node, event.process) = (self.node.0, self.process);
        event.time_ms = self.clock.now().0;
        let is_logged = {
            let mut state = lock(&self.state);
            state.recorded += 1;
            event.number = state.recorded;
            !action.may_flood() || state.flood.admits(&event, self.clock.monotonic())
        };
        if is_logged {
            log(&event);
        }
        self.adopt([event]);
    }

    /// Record the event that `describe` returns, if this is the first such access of the hour.
    pub fn accessed(&self, access: Access<'_>, describe: impl FnOnce() -> NewEvent) {
        let user = access.client.map_or("", |(user, ..)| user);
        let now = self.clock.now();
        let verdict = lock(&self.accesses).judge(access.action, user, access.what, now);
        let whose = match verdict {
            Verdict::Skip => return,
            Verdict::Record => None,
            Verdict::UserLimit => Some("of this principal"),
            Verdict::NodeLimit => Some("of all principals"),
        };
        let by = (access.client).map(|(user, id, address)| client(user, id, address));
        self.record(describe().by(by.clone()));
        if let Some(whose) = whose {
            let sort = if access.action == Action::Denied {
                "denials"
            } else {
                "reads and writes"
            };
            let node = self.node;
            let text = format!("node {node} records no more {sort} {whose} in this hour");
            self.record(NewEvent::new(Action::EventsDropped, &text).by(by));
        }
    }

    /// Record that a client has read or written a topic.
    pub fn used_topic(
        &self,
        action: Action,
        topic: &str,
        client: Option<(&str, Option<&str>, IpAddr)>,
    ) {
        let access = Access {
            action,
            client,
            what: topic,
        };
        self.accessed(access, || {
            let verb = if action == Action::TopicRead {
                "read"
            } else {
                "wrote to"
            };
            let place = client.map_or(" on the status page", |_| "");
            NewEvent::new(action, &format!("{verb} topic {topic}{place}")).topic(topic)
        });
    }

    /// Log how many lines were left out, if their minute is over.
    pub fn sum_up(&self) {
        let summaries = lock(&self.state).flood.summaries(self.clock.monotonic());
        summaries.iter().for_each(log);
    }

    /// The recent events of the cluster for which `is_wanted`, the newest first. Accesses are not among them.
    pub fn list(&self, is_wanted: &dyn Fn(&Event) -> bool) -> Vec<Event> {
        lock(&self.state).recent.list(is_wanted)
    }

    /// Add events that are stored already to the recent ones.
    pub fn remember(&self, events: Vec<Event>) {
        let recent = &mut lock(&self.state).recent;
        events.into_iter().for_each(|event| recent.add(event));
    }

    /// Add events to the recent ones, and queue them for the topic.
    pub fn adopt(&self, events: impl IntoIterator<Item = Event>) {
        for event in events {
            if Kind::from_event(&event) != Kind::Access {
                lock(&self.state).recent.add(event.clone());
            }
            self.outbox.send_modify(|outbox| outbox.push(event));
        }
    }

    /// Stands for this process.
    pub fn process(&self) -> i64 {
        self.process
    }

    /// Look at the events that wait. No event can be recorded meanwhile.
    pub fn with_outbox<T>(&self, look: impl FnOnce(&Outbox) -> T) -> T {
        look(&self.outbox.borrow())
    }

    /// Resolves when the events that wait meet a condition.
    pub async fn until(&self, is_met: impl FnMut(&Outbox) -> bool) {
        let mut outbox = self.outbox.subscribe();
        drop(outbox.wait_for(is_met).await);
    }

    /// Have the events that wait for `partition` written without a pause, and resolve when they are stored.
    pub async fn until_stored(&self, partition: usize) {
        let mut end = 0;
        self.outbox.send_modify(|outbox| end = outbox.await_all());
        self.until(|it| !it.has_any_before(partition, end)).await;
    }

    /// Remove a [batch](Outbox::batch) from the queues. If they have lost events, an event says so.
    pub fn mark_stored(&self, partitions: Range<usize>, next: i64) {
        let mut lost = 0;
        self.outbox.send_modify(|outbox| {
            outbox.remove(partitions, next);
            lost = std::mem::take(&mut outbox.unreported);
        });
        if lost > 0 {
            let text = format!(
                "node {} has dropped {} that it could not store in time",
                self.node,
                words::counted(lost as usize, "event")
            );
            self.record(NewEvent::new(Action::EventsDropped, &text));
        }
    }

    pub fn set_write_error(&self, partition: usize, error: Option<WriteError>) {
        lock(&self.state).write_errors[partition] = error;
    }

    /// Why events are not stored at present.
    pub fn write_error(&self) -> Option<WriteError> {
        let state = lock(&self.state);
        state.write_errors.iter().flatten().next().cloned()
    }

    pub(super) fn collect(&self, page: &mut Page) {
        let outbox = self.outbox.borrow();
        page.integer(Name::EventsWaiting, &[], outbox.count(0..PARTITIONS) as u64);
        page.total(Name::EventsDropped, outbox.dropped);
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
                data = event.data.as_ref().and_then(|it| str::from_utf8(&it.0).ok()),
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
        Kind::Access => {}
    }
}
