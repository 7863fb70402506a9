//! Decides which replicas the active controller moves by itself: those of a dead broker (`dead_broker`), and some of a disk
//! that is nearly full (`full_disk`). No I/O.
//!
//! Each look begins with the metadata and the brokers' latest reports. Its moves are ordinary reassignments, so an old replica
//! stays until the new one is in sync. It changes a running one only to replace a dead broker in its target. Only
//! clocks are kept from one look to the next. A new controller starts them again, which can only delay a move.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_config::healing::{HealingSettings, PAUSED};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::declared::ottla_disks::OttlaDisksRequest;
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_telemetry::events::words::counted;
use ottla_telemetry::events::{Action, NewEvent};
use ottla_telemetry::problem::{Kind, Problem, Subject};
use ottla_text::size;
use uuid::Uuid;

use self::dead_broker::DeadBroker;
use self::full_disk::FullDisks;
use self::history::History;
use self::survey::Survey;

mod dead_broker;
mod full_disk;
mod hindrance;
mod history;
mod survey;

/// After a longer gap between two looks, this node has not been watching.
const MAX_GAP: Duration = Duration::from_secs(15);
/// Moves that get no closer to their end for this long are stalled.
const STALL: Duration = Duration::from_secs(120);

type PartitionId = (TopicId, PartitionIndex);

/// What the active controller knows.
pub(crate) struct View<'a> {
    pub image: &'a MetadataImage,
    pub config: &'a BrokerConfig,
    /// The recent reports of running brokers.
    pub(crate) reports: &'a BTreeMap<BrokerId, Arc<OttlaDisksRequest>>,
    /// The nodes that have just been heard from, as brokers or as voters.
    pub(crate) heard: &'a [BrokerId],
    /// The voters that have not.
    pub(crate) silent_voters: &'a [BrokerId],
    /// A reading of the monotonic clock.
    pub now: Duration,
}

/// The move of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replacement {
    pub partition: PartitionId,
    /// The move is only made if the partition still has this epoch.
    pub(crate) partition_epoch: i32,
    pub from: BrokerId,
    /// Whether `from` is fenced. That must still be so, too.
    pub(crate) is_fenced: bool,
    pub to: BrokerId,
    pub directory: Uuid,
}

/// The result of a look.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) moves: Vec<Replacement>,
    /// Why these moves are made.
    pub reason: String,
    pub(crate) problems: Vec<Problem>,
    pub events: Vec<NewEvent>,
}

#[derive(Debug, Default)]
pub(crate) struct Healer {
    /// The caller keeps it up to date.
    pub(crate) history: History,
    clocks: Clocks,
    /// The texts of the last look's problems. Each new one is an event.
    told: Vec<String>,
}

#[derive(Debug, Default)]
struct Clocks {
    looked_at: Duration,
    dead: DeadBroker,
    full: FullDisks,
    /// The running moves and the bytes that they lacked when they last got closer to their end, and that time.
    progress: Option<((usize, u64), Duration)>,
}

impl Healer {
    /// This node is not the active controller, or has become it anew.
    pub(crate) fn reset(&mut self) {
        self.clocks = Clocks::default();
        self.told.clear();
    }

    pub(crate) fn look(&mut self, view: &View<'_>, settings: HealingSettings) -> Outcome {
        if settings.is_paused || view.now > self.clocks.looked_at + MAX_GAP {
            self.clocks = Clocks::default();
        }
        self.clocks.looked_at = view.now;
        let mut outcome = Outcome::default();
        if settings.is_paused {
            let advice = format!("`ottla cluster config --delete {PAUSED}` resumes it.");
            let paused = Problem::new(Kind::Healing, Subject::Cluster, "healing is paused");
            outcome.problems.push(paused.with_advice(advice));
        } else {
            let Clocks { dead, full, .. } = &mut self.clocks;
            dead.look(view, settings, &self.history, &mut outcome);
            full.look(view, settings, &self.history, &mut outcome);
            let stall = self.stall(view, &outcome);
            outcome.problems.extend(stall);
        }
        let new = (outcome.problems.iter()).filter(|it| !self.told.contains(&it.text));
        let events = new.map(|problem| match problem.kind {
            Kind::HealingBlocked => NewEvent::new(Action::HealingBlocked, &problem.line()),
            _ => NewEvent::new(Action::Healing, &problem.line()),
        });
        outcome.events = events.collect();
        self.told = outcome.problems.iter().map(|it| it.text.clone()).collect();
        outcome
    }

    /// The problem of moves that do not end, while there is something to heal.
    fn stall(&mut self, view: &View<'_>, outcome: &Outcome) -> Option<Problem> {
        let before = self.clocks.progress.take();
        if outcome.problems.is_empty() {
            return None;
        }
        let (moves, lacking) = Survey::from_view(view, 100).running_moves()?;
        let unimproved = before
            .filter(|(best, _)| best.0 == moves && best.1 <= lacking && outcome.moves.is_empty());
        let (_, since) =
            *(self.clocks.progress).insert(unimproved.unwrap_or(((moves, lacking), view.now)));
        (view.now >= since + STALL).then(|| {
            let text = "healing waits for moves that get no closer to their end";
            let detail = format!("{} still lack {}", counted(moves, "partition"), size(lacking as f64));
            Problem::new(Kind::HealingBlocked, Subject::Cluster, text)
                .with_detail(detail)
                .with_advice(
                    "A move must be faster than the producers of its partition. Raise ottla.heal.bytes.per.second or \
                     the throttle, and look at the brokers that get the replicas.",
                )
        })
    }
}
