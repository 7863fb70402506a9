//! Gives the healer (`healing.rs`) what the controller knows, and has its moves decided.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_config::healing::HealingSettings;
use ottla_protocol::declared::ottla_disks::{OttlaDisksRequest, OttlaDisksResponse};
use ottla_protocol::ids::{BrokerId, LeaderEpoch};
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::events::words::counted;
use ottla_telemetry::events::{Action, NewEvent};
use ottla_telemetry::problem::{Kind, Problem, Subject};

use super::ControllerServer;
use crate::healing::{Healer, Outcome, View};

/// A report or an answer of a voter counts for this long.
const FRESH: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Healing {
    /// The latest report of each broker, and when it has arrived.
    reports: Mutex<BTreeMap<BrokerId, (Arc<OttlaDisksRequest>, Duration)>>,
    /// The healer, and the epoch in which it has last looked as the active controller.
    healer: Mutex<(Healer, Option<LeaderEpoch>)>,
    problems: Mutex<Vec<Problem>>,
}

impl ControllerServer {
    /// Keep the report of a registered broker, and answer with the problems of healing.
    pub fn take_disk_report(&self, report: OttlaDisksRequest) -> OttlaDisksResponse {
        let image = self.replica.cache.image();
        if (image.cluster.broker(report.broker_id))
            .is_some_and(|it| it.epoch() == report.broker_epoch)
        {
            let mut reports = lock(&self.healing.reports);
            reports.insert(report.broker_id, (Arc::new(report), self.clock.monotonic()));
        }
        let problems = lock(&self.healing.problems).clone();
        OttlaDisksResponse {
            error_code: 0,
            problems: problems.into_iter().map(Into::into).collect(),
        }
    }

    /// Look for something to heal, and start its moves. Every voter calls this from time to time.
    pub async fn heal(self: &Arc<Self>) {
        let image = self.replica.cache.image();
        let settings = HealingSettings::from_layers(&image.configs.layers(&self.config, &()));
        if !settings.is_on() {
            *lock(&self.healing.healer) = Default::default();
            lock(&self.healing.reports).clear();
            return lock(&self.healing.problems).clear();
        }
        let server = Arc::clone(self);
        // With many partitions a look takes too long for the controller's own thread.
        let outcome = spawn::blocking(move || server.look(settings))
            .await
            .unwrap_or_default();
        *lock(&self.healing.problems) = outcome.problems;
        for event in outcome.events {
            self.event_log.record(event);
        }
        if outcome.moves.is_empty() {
            return;
        }
        if let Ok(started @ 1..) = self
            .decide(move |it| it.start_replacements(&outcome.moves))
            .await
        {
            let text = format!(
                "began to move {}, because {}",
                counted(started, "replica"),
                outcome.reason
            );
            self.event_log.record(NewEvent::new(Action::Healing, &text));
        }
    }

    fn look(&self, settings: HealingSettings) -> Outcome {
        let Some(applied) = self.replica.applied() else {
            return Outcome::default();
        };
        let image = &applied.image;
        let now = self.clock.monotonic();
        let leadership = self.leadership.borrow().clone();
        let controller_term = leadership.is_active.then_some(leadership.epoch);
        let (healer, looked_in) = &mut *lock(&self.healing.healer);
        if std::mem::replace(looked_in, controller_term) != controller_term {
            healer.reset();
        }
        let mut kept = lock(&self.healing.reports);
        kept.retain(|id, (report, at)| {
            let registered = image.cluster.broker(*id);
            now < *at + FRESH
                && registered
                    .is_some_and(|it| it.epoch() == report.broker_epoch && !it.record().fenced)
        });
        let reports = (kept.iter())
            .map(|(id, (report, _))| (*id, Arc::clone(report)))
            .collect();
        drop(kept);
        if controller_term.is_none() {
            return Outcome::default();
        }
        let date = self.clock.now();
        if let Err(error) = healer
            .history
            .read(&applied.log, applied.end.offset, date, now)
        {
            let text = "no replicas are moved, because the metadata log cannot be read";
            let problem = Problem::new(Kind::HealingBlocked, Subject::Cluster, text);
            return Outcome {
                problems: vec![problem.with_detail(error.to_string())],
                ..Outcome::default()
            };
        }
        let mut heard = self.heartbeats.running(now);
        let mut silent_voters = Vec::new();
        for member in self.quorum.status().members {
            let id = member.id.node_id;
            match member.last_heard {
                Some(age) if age < self.followed_within => heard.push(id),
                age if member.is_voter
                    && id != self.node_id
                    && age.is_none_or(|age| age > FRESH) =>
                {
                    silent_voters.push(id)
                }
                _ => {}
            }
        }
        let view = View {
            image,
            config: &self.config,
            reports: &reports,
            heard: &heard,
            silent_voters: &silent_voters,
            now,
        };
        healer.look(&view, settings)
    }
}
