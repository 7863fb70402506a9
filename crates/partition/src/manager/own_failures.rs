//! Records the partitions that this broker keeps failing to replicate, or to write its own records to.

use std::fmt::Display;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicPartition;
use ottla_telemetry::problem::streak::Pattern;
use ottla_telemetry::problem::{Kind, Problem, Subject, Text};

use super::PartitionManager;

const REPLICATION: &str = "replication";
const MARKERS: &str = "markers";
const DEAD_LETTERS: &str = "dead letters";

/// Why a follower gets no further in a partition, although its leader answers.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum ReplicationFailure<'a> {
    /// The leader returns this error.
    Leader(ResponseError),
    /// The follower's log cannot take the records, or cannot be truncated.
    Log(&'a dyn Display),
    /// The follower cannot start from the remote tier.
    Tier(&'a dyn Display),
    /// The next records are in the remote tier, and this broker has none.
    NoTier,
}

impl PartitionManager {
    /// A follower has made progress in a partition, or no longer follows it.
    #[inline]
    pub fn note_replicated(&self, id: &TopicPartition) {
        let failures = &self.telemetry.own_failures;
        if failures.has_streaks() {
            failures.succeeded(REPLICATION, &id.to_string());
        }
    }

    pub fn note_not_replicated(&self, id: &TopicPartition, failure: ReplicationFailure<'_>) {
        let (reason, advice) = match failure {
            ReplicationFailure::Leader(
                error @ (ResponseError::TopicAuthorizationFailed
                | ResponseError::ClusterAuthorizationFailed),
            ) => (
                format!("the leader returns {error}"),
                "Add the principal of this broker to super.users, or allow it ClusterAction on the cluster.",
            ),
            ReplicationFailure::Leader(error) => (
                format!("the leader returns {error}"),
                "Look at the problems and the log of the leader.",
            ),
            ReplicationFailure::Log(error) => (
                format!("its log fails: {error}"),
                "The log of this broker has the details. It keeps trying.",
            ),
            ReplicationFailure::Tier(error) => (
                format!("it cannot start from the remote tier: {error}"),
                "Check this broker's access to the remote tier. It keeps trying.",
            ),
            ReplicationFailure::NoTier => (
                "the next records are in the remote tier, and this broker has none".to_owned(),
                "Set up tiered storage on this broker, or move the replica to another one.",
            ),
        };
        // Without a tier, the follower retries seldom.
        let pattern = if matches!(failure, ReplicationFailure::NoTier) {
            Pattern::Refused
        } else {
            Pattern::Occasional
        };
        let text = format!("it cannot replicate topic {}", id.topic);
        let problem = Problem::new(
            Kind::ReplicationFailing,
            Subject::Topic(id.topic.clone()),
            text,
        )
        .with_detail(format!("in partition {}, {reason}", id.partition))
        .with_advice(advice);
        let now = self.clock.monotonic();
        (self.telemetry.own_failures).failed(REPLICATION, &id.to_string(), pattern, problem, now);
    }

    /// The transaction coordinator has tried to write a marker, here or on another broker.
    pub fn note_marker(&self, topic: &str, partition: i32, outcome: Result<(), ResponseError>) {
        let failures = &self.telemetry.own_failures;
        if outcome.is_ok() && !failures.has_streaks() {
            return;
        }
        let resource = format!("{topic}-{partition}");
        let Err(error) = outcome else {
            return failures.succeeded(MARKERS, &resource);
        };
        let text = format!("it cannot write transaction markers to topic {topic}");
        let problem = Problem::new(Kind::InternalWritesFailing, Subject::Topic(topic.to_owned()), text)
            .with_detail(format!("in partition {partition}, {error}"))
            .with_advice(
                "Transactions in that partition cannot end, so their producers and read_committed consumers wait. They \
                 continue once the partition takes writes again.",
            )
            .urgent(true);
        failures.failed(
            MARKERS,
            &resource,
            Pattern::Occasional,
            problem,
            self.clock.monotonic(),
        );
    }

    /// The dead letters of a share group have failed with `error`. `None` if they are written, or no longer needed.
    pub fn note_dead_letters(&self, group: &str, error: Option<&dyn Display>) {
        let failures = &self.telemetry.own_failures;
        let Some(error) = error else {
            return failures.succeeded(DEAD_LETTERS, group);
        };
        let text = "the dead letters of group " + Text::name(group) + " cannot be written";
        let problem = Problem::from_text(
            Kind::InternalWritesFailing,
            Subject::Group(group.to_owned()),
            text,
        )
        .with_detail(error.to_string())
        .with_advice("The group gets few further records until then. Check its dead letter topic.");
        failures.failed(
            DEAD_LETTERS,
            group,
            Pattern::Refused,
            problem,
            self.clock.monotonic(),
        );
    }
}
