//! Moves replicas from a disk that is nearly full to other brokers.
//!
//! It waits until the cluster is calm: no broker is missing, nothing is moving, and the files of replicas that have left
//! have had the time to be deleted. Otherwise it would move replicas for space that is about to be free.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use ottla_config::dynamic::broker_number;
use ottla_config::healing::HealingSettings;
use ottla_config::key_name;
use ottla_protocol::declared::ottla_disks::ReportedDisk;
use ottla_protocol::ids::BrokerId;
use ottla_telemetry::events::words::rough_span;
use ottla_telemetry::problem::{Kind, Problem, Subject};
use ottla_text::size;
use uuid::Uuid;

use super::dead_broker::missing_brokers;
use super::hindrance::{Hindered, Hindrance};
use super::history::History;
use super::survey::{Survey, bytes, usage};
use super::{Outcome, View};
use crate::planner::MAX_FILL;

/// A disk is relieved to this many percentage points below its threshold, and others are filled no further than that.
const MARGIN: u8 = 5;
/// The time that a broker takes to delete files that are due, and to report that.
const DELETION_TIME: Duration = Duration::from_secs(15);
/// The most moves for one disk at a time.
const MAX_MOVES: usize = 1000;

/// Since when each disk has been too full in a calm cluster.
#[derive(Debug, Default)]
pub(super) struct FullDisks(HashMap<(BrokerId, Uuid), Duration>);

/// A disk that is too full.
struct Full<'a> {
    broker: BrokerId,
    /// Its index in the report of its broker.
    index: usize,
    disk: &'a ReportedDisk,
    /// The percentage at which it is too full.
    threshold: u8,
}

impl FullDisks {
    pub(super) fn look(
        &mut self,
        view: &View<'_>,
        settings: HealingSettings,
        history: &History,
        outcome: &mut Outcome,
    ) {
        let known = std::mem::take(&mut self.0);
        let Some(threshold) = settings.full_at else {
            return;
        };
        let disks = view.reports.iter().flat_map(|(broker, report)| {
            let disks = report.disks.iter().enumerate();
            disks.map(|(index, disk)| Full {
                broker: *broker,
                index,
                disk,
                threshold,
            })
        });
        let full: Vec<_> = disks.filter(|it| it.beyond(threshold) > 0).collect();
        if full.is_empty() {
            return;
        }
        let mut partitions = view.image.topics.iter().flat_map(|it| it.partitions());
        let is_moving = partitions.any(|(_, it)| it.is_reassigning());
        let is_whole = missing_brokers(view).is_empty();
        let delay = deletion_delay(view);
        let mut survey = None;
        for disk in full {
            if !is_whole {
                let problem = disk.blocked("a broker is missing");
                (outcome.problems).push(problem.with_advice("Start that broker, or drain it."));
                continue;
            }
            // Two disks must not count on the same room, so one waits.
            if is_moving || !outcome.moves.is_empty() {
                outcome
                    .problems
                    .push(disk.note("it is looked at again when the running moves are done"));
                continue;
            }
            let key = (disk.broker, disk.disk.id);
            let since = *self
                .0
                .entry(key)
                .or_insert(known.get(&key).copied().unwrap_or(view.now));
            // A small move begins and ends between two looks.
            let left = (since.max(history.moved_at()) + delay).saturating_sub(view.now);
            if left.is_zero() {
                let survey = survey.get_or_insert_with(|| Survey::from_view(view, disk.aim()));
                let listed = outcome.problems.len();
                disk.relieve(survey, history, outcome);
                if let Some(hint) = disk.room_nearby(view, outcome) {
                    // The advice of the other obstacles is to add a broker.
                    outcome.problems.truncate(listed);
                    outcome.problems.push(hint);
                }
            } else {
                let left = rough_span(left.as_millis() as i64);
                outcome
                    .problems
                    .push(disk.note(&format!("replicas begin to move in {left}")));
            }
        }
    }
}

/// The longest time for which a replica that has left still takes its space.
fn deletion_delay(view: &View<'_>) -> Duration {
    let configs = &view.image.configs;
    let default = broker_number(
        key_name!("log.segment.delete.delay.ms"),
        &configs.layers(view.config, &()),
    );
    let of_topics = (view.image.topics.iter()).filter_map(|topic| {
        configs
            .topic(topic.name())
            .get(key_name!("file.delete.delay.ms"))?
            .parse()
            .ok()
    });
    Duration::from_millis(bytes(of_topics.fold(default, i64::max))) + DELETION_TIME
}

impl Full<'_> {
    /// The bytes by which it is fuller than `percent`.
    fn beyond(&self, percent: u8) -> u64 {
        let limit = bytes(self.disk.total) / 100 * u64::from(percent);
        usage(self.disk).0.saturating_sub(limit)
    }

    fn aim(&self) -> u8 {
        self.threshold.saturating_sub(MARGIN).min(MAX_FILL)
    }

    fn name(&self) -> String {
        format!("the disk of {} on broker {}", self.disk.path, self.broker)
    }

    fn note(&self, detail: &str) -> Problem {
        let text = format!(
            "{} is more than {} % full, and will be relieved",
            self.name(),
            self.threshold
        );
        Problem::new(Kind::Healing, Subject::Cluster, text).with_detail(detail)
    }

    fn blocked(&self, reason: &str) -> Problem {
        let text = format!("cannot relieve {}, because {reason}", self.name());
        Problem::new(Kind::HealingBlocked, Subject::Cluster, text)
    }

    /// If nothing moves, but another disk of the same broker has room: the problem that says how to use it.
    fn room_nearby(&self, view: &View<'_>, outcome: &Outcome) -> Option<Problem> {
        let has_room = |other: &&ReportedDisk| {
            let limit = bytes(other.total) / 100 * u64::from(self.aim());
            !other.is_cordoned && usage(other).0 + self.beyond(self.threshold) <= limit
        };
        let can_help =
            outcome.moves.is_empty() && usage(self.disk).1 >= self.beyond(self.threshold);
        let other = view.reports[&self.broker].disks.iter().find(has_room)?;
        can_help.then(|| {
            self.blocked("healing moves no replicas within a broker")
                .with_detail(format!("{} has room", other.path))
                .with_advice("`ottla cluster rebalance --execute` moves them there.")
        })
    }

    fn relieve(&self, survey: &Survey<'_>, history: &History, outcome: &mut Outcome) {
        let (used, own) = usage(self.disk);
        if own < self.beyond(self.threshold) {
            let detail = format!(
                "replicas take {} of the {} that are used",
                size(own as f64),
                size(used as f64)
            );
            let problem = self.blocked("other files fill it").with_detail(detail);
            return (outcome.problems)
                .push(problem.with_advice("Delete these files, or add space."));
        }
        let held = (0..survey.known.len())
            .filter(|at| survey.known[*at].registration.is_replica(self.broker));
        let sized =
            held.filter_map(|at| Some((survey.size_on_disk(at, self.broker, self.index)?, at)));
        let mut replicas: Vec<_> = sized.filter(|(size, _)| *size > 0).collect();
        replicas.sort_by_key(|(size, _)| Reverse(*size));
        let mut planner = survey.replacements();
        let mut hindered = Hindered::default();
        let mut excess = self.beyond(self.aim());
        let mut freed = 0;
        // If the replicas below the excess add up to it, the largest of them goes. Otherwise the next larger one does.
        while excess > 0 && !replicas.is_empty() && outcome.moves.len() < MAX_MOVES {
            let fitting = replicas.partition_point(|(size, _)| *size > excess);
            let is_enough = replicas[fitting..]
                .iter()
                .map(|(size, _)| size)
                .sum::<u64>()
                >= excess;
            let (size, at) = replicas.remove(if is_enough {
                fitting
            } else {
                fitting.saturating_sub(1)
            });
            let planned = if history.is_placed(survey.known[at].id, self.broker) {
                Err(Hindrance::RecentlyPlaced)
            } else {
                survey.replace(&mut planner, at, self.broker)
            };
            match planned {
                Ok(replacement) => {
                    outcome.moves.push(replacement);
                    excess = excess.saturating_sub(size);
                    freed += size;
                }
                Err(hindrance) => hindered.add(hindrance, survey.name(at)),
            }
        }
        if freed < self.beyond(self.threshold) {
            let what = format!("relieve {}", self.name());
            (outcome.problems).extend(hindered.problems(&Subject::Cluster, &what));
        }
        if freed > 0 {
            outcome.reason = format!("{} is more than {} % full", self.name(), self.threshold);
            (outcome.problems).push(self.note(&format!("{} begin to move", size(freed as f64))));
        }
    }
}
