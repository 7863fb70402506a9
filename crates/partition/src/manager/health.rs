//! What is wrong with the replicas, the disks and the clock of this broker, for its list of problems and its metrics.

use std::fmt::Display;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_config::key_name;
use ottla_protocol::ids::{Timestamp, TopicPartition};
use ottla_storage::lock::lock;
use ottla_storage::scrub::Damage;
use ottla_telemetry::disk::Space;
use ottla_telemetry::events::words::rough_span;
use ottla_telemetry::problem::log_dirs::kept_tail_problems;
use ottla_telemetry::problem::{Kind, Problem, Problems, Subject};
use ottla_text::first_of;

use super::PartitionManager;
use crate::Partition;
use crate::cluster_clock::ClusterClock;
use crate::damage::Outlook;
use crate::disk_health::{Ailment, DiskHealth};
use crate::log_dirs::LogDirState;
use crate::replica_context::ReplicaContext;
use crate::topic::Topic;

/// A shorter `retention.ms` is probably in the wrong unit, or left over from emptying a topic.
const SHORT_RETENTION: Duration = Duration::from_secs(60);
/// A timestamp may be this far ahead, ms. It is the default of `message.timestamp.after.max.ms`.
const TOLERATED_AHEAD_MS: i64 = 3_600_000;
/// How long records that no replica has are listed as lost.
const LOSS_LISTED_FOR: Duration = Duration::from_secs(24 * 3600);

/// Number of replicas that are named.
pub(super) const LISTED: usize = 10;

/// The state of this broker's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaHealth {
    /// For version 0 of OttlaHealth. Each begins in lower case, and has no full stop.
    pub problems: Vec<String>,
    pub damaged: usize,
    pub mended_segments: u64,
    pub clock_error_ms: Option<i64>,
}

impl PartitionManager {
    /// This broker's clock, checked against the others.
    pub fn cluster_clock(&self) -> &Arc<ClusterClock> {
        &self.cluster_clock
    }

    /// The speed of this broker's disks, which is only measured in a cluster.
    pub fn disk_health(&self) -> &Arc<Mutex<DiskHealth>> {
        &self.disk_health
    }

    /// What the partitions share.
    pub fn replica_context(&self) -> &ReplicaContext {
        &self.replicas
    }

    /// The replicas that are damaged, or may be.
    pub(crate) fn suspect_replicas(&self) -> Vec<Arc<Partition>> {
        let suspects = self.replicas.suspects();
        suspects.iter().filter_map(|id| self.replica(id)).collect()
    }

    /// This needs no disk.
    pub fn replica_health(&self) -> ReplicaHealth {
        let mut damaged = self.damaged_replicas();
        let count = damaged.len();
        damaged.truncate(LISTED);
        let mut problems: Vec<_> = damaged.iter().map(Problem::line).collect();
        if count > LISTED {
            problems.push(format!("{} more replicas are damaged", count - LISTED));
        }
        problems.extend(self.disk_and_clock().map(|problem| problem.line()));
        ReplicaHealth {
            problems,
            damaged: count,
            mended_segments: self.replicas.mended_segments.load(Ordering::Relaxed),
            clock_error_ms: self.cluster_clock.error_ms(),
        }
    }

    /// Add what is wrong with the data directories, the replicas and the clock.
    pub fn find_problems(&self, found: &mut Problems) {
        if !self.is_loaded() {
            let text = "the broker is still opening its logs";
            found.add(Problem::new(Kind::Loading, Subject::Node, text));
        }
        for (dir, state) in self.dirs().states() {
            let path = dir.display().to_string();
            match state {
                LogDirState::Available => {}
                LogDirState::Failed => found.add(self.covered.failed_dir_problem(dir)),
                LogDirState::Full => {
                    let text = format!("the disk of {path} is full");
                    let space = Space::for_path(dir)
                        .map(Space::in_words)
                        .unwrap_or_default();
                    let problem = Problem::new(Kind::DiskFull, Subject::Directory(path), text);
                    found.add(problem.with_detail(space));
                }
            }
        }
        for dir in self.dirs().with_lost_records() {
            let path = dir.display().to_string();
            let text =
                format!("the data directory {path} was damaged, and may lack acknowledged records");
            found.add(Problem::new(
                Kind::RecordsLost,
                Subject::Directory(path),
                text,
            ));
        }
        found.extend(self.missing.problem(self.config.node_id()));
        found.extend(self.waiting_for_witnesses());
        found.extend(self.blocked_by_reassignments());
        found.extend(self.throttled_replicas());
        found.extend(self.strays.problems());
        found.extend(self.removed.problems());
        found.extend(kept_tail_problems(&self.kept_tails()));
        found.extend(self.damaged_replicas());
        found.extend(self.unwritable_replicas());
        found.extend(self.disk_and_clock());
    }

    /// List a failure until the next retention check has had its turn.
    pub(crate) fn note_failed_retention(&self, subject: Subject, error: &dyn Display) {
        let text = match &subject {
            Subject::Partition(name) => format!("expired records of {name} are not deleted"),
            _ => "expired records are not deleted".to_owned(),
        };
        let problem = Problem::new(Kind::RetentionFailing, subject, text);
        self.note_until_next_check(problem.with_detail(error.to_string()));
    }

    /// List a partition whose oldest segment has a timestamp in the future. That also keeps all later segments.
    pub(super) fn check_future_timestamp(&self, partition: &Partition, now: Timestamp) {
        let reader = partition.reader();
        let (first, active) = reader.first_and_active_base();
        let rules = partition.rules();
        if first == active
            || !rules.log.delete
            || rules.log.retention_ms < 0
            || !partition.assignment().is_leader()
        {
            return;
        }
        let ahead = reader
            .segment_times(first)
            .map(|(newest, _)| newest.0.saturating_sub(now.0));
        if let Ok(ahead_ms @ TOLERATED_AHEAD_MS..) = ahead {
            let text = format!(
                "a timestamp in the future blocks the retention of {}",
                partition.id
            );
            let problem = Problem::new(Kind::RetentionFailing, Subject::Partition(partition.id.to_string()), text)
                .with_detail(format!("the segment at offset {first} has a record that is {} ahead", rough_span(ahead_ms)))
                .with_advice("Set retention.bytes or delete that segment's records, and lower the topic's message.timestamp.after.max.ms.");
            self.note_until_next_check(problem);
        }
    }

    /// A retention check has deleted all records of a partition, among them some that were written since the last check.
    pub(super) fn note_immediate_retention(&self, topic: &Topic) {
        let retention_ms = topic.rules().log.retention_ms;
        let cause = match u64::try_from(retention_ms).map(Duration::from_millis) {
            Ok(retention) if retention < SHORT_RETENTION => {
                format!("its retention.ms was {retention_ms}")
            }
            // It is meant to be that short.
            Ok(retention) if retention / 2 <= self.retention_check_interval() => return,
            _ => format!(
                "their timestamps were already older than its retention.ms of {retention_ms}, or they exceeded its retention.bytes"
            ),
        };
        let text = format!(
            "retention has deleted records of topic {} right after they were written",
            topic.name
        );
        let subject = Subject::Topic(topic.name.to_string());
        let problem = Problem::new(Kind::RetentionImmediate, subject, text);
        self.note_until_next_check(problem.with_detail(cause));
    }

    /// No replica has the records of `gap`, so the log no longer counts as damaged.
    pub fn note_unrepairable_gap(&self, partition: &TopicPartition, gap: &Damage) {
        let text = format!("{partition} has lost records");
        let subject = Subject::Partition(partition.to_string());
        let advice = "Consumers skip them. If you have a backup, restore them with `ottla restore --topic`. Find out what \
            has removed them from all replicas, such as a job that cleans up the data directory.";
        let problem = Problem::new(Kind::RecordsLost, subject, text)
            .with_detail(format!("{gap}, and no replica has them"))
            .with_advice(advice);
        self.telemetry
            .recent_problems
            .note(problem, LOSS_LISTED_FOR);
    }

    fn note_until_next_check(&self, problem: Problem) {
        let lasts = (self.retention_check_interval()).saturating_add(Duration::from_secs(60));
        self.telemetry.recent_problems.note(problem, lasts);
    }

    fn retention_check_interval(&self) -> Duration {
        let interval = self
            .config
            .get(key_name!("log.retention.check.interval.ms"));
        Duration::from_millis(interval.and_then(|it| it.parse().ok()).unwrap_or(0))
    }

    fn damaged_replicas(&self) -> Vec<Problem> {
        let suspects = self.suspect_replicas().into_iter();
        let damaged = suspects.filter_map(|partition| {
            let damage = Some(partition.damage()).filter(|it| !it.is_empty())?;
            let subject = Subject::Partition(partition.id.to_string());
            Some(Problem::new(
                Kind::ReplicaDamaged,
                subject,
                describe(&partition.id, &damage),
            ))
        });
        damaged.collect()
    }

    fn unwritable_replicas(&self) -> Option<Problem> {
        let mut names = Vec::new();
        for topic in self.topics() {
            let refusing = topic.partitions().filter(|it| it.is_unwritable());
            names.extend(refusing.map(|partition| partition.id.to_string()));
        }
        names.sort();
        let problem = Problem::new(
            Kind::ReplicaUnwritable,
            Subject::Node,
            "replicas cannot be written",
        );
        (!names.is_empty()).then(|| problem.with_detail(first_of(&names, LISTED)))
    }

    fn disk_and_clock(&self) -> impl Iterator<Item = Problem> + use<> {
        let health = lock(&self.disk_health);
        let sick = (health.ailments()).find_map(|(path, ailment)| Some((path, ailment?)));
        let disk = sick.zip(health.problem()).map(|((path, ailment), text)| {
            let kind = if ailment == Ailment::Hung {
                Kind::DiskHung
            } else {
                Kind::DiskSlow
            };
            Problem::new(kind, Subject::Directory(path.display().to_string()), text)
        });
        let clock = self.cluster_clock.error_ms().map(describe_clock);
        let clock = clock.map(|text| Problem::new(Kind::ClockWrong, Subject::Node, text));
        disk.into_iter().chain(clock)
    }
}

fn describe(partition: &TopicPartition, damage: &[(Damage, Outlook)]) -> String {
    let (first, outlook) = damage[0];
    let more = match damage.len() - 1 {
        0 => String::new(),
        more => format!(" (and {more} more)"),
    };
    let ways_out = "you can read these records from a backup with `ottla restore --topic`, or give them up with `ottla log repair` on the stopped broker";
    let outlook = match outlook {
        Outlook::Unknown | Outlook::Mending => "It is being repaired".to_owned(),
        Outlook::Waiting => format!(
            "No replica that answers has a good copy. Check that all its brokers run and can reach each other. Only if none has a good copy, {ways_out}"
        ),
        Outlook::NoCopy => {
            format!("No replica has a good copy, so nothing was changed; {ways_out}")
        }
    };
    format!("the replica of {partition} is damaged: {first}{more}. {outlook}")
}

/// The problem of a clock that is ahead by `error_ms`.
pub fn describe_clock(error_ms: i64) -> String {
    let seconds = error_ms.unsigned_abs() / 1000;
    match error_ms > 0 {
        true => format!(
            "its clock is {seconds} s ahead of the other brokers, so it deletes nothing by its own time"
        ),
        false => format!("its clock is {seconds} s behind the other brokers"),
    }
}
