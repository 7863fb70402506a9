//! Names the replication throttle that keeps a replica out of the ISR.

use std::collections::BTreeMap;

use ottla_protocol::ids::BrokerId;
use ottla_telemetry::problem::{Kind, Problem, Severity, Subject};
use ottla_text::first_of;

use super::PartitionManager;
use super::health::LISTED;
use crate::throttling::{FOLLOWER_RATE, LEADER_RATE};

impl PartitionManager {
    /// One problem for each follower that a throttle of this broker has just made wait. For the new replicas of a
    /// reassignment that is intended, so it is only a note.
    pub(super) fn throttled_replicas(&self) -> Vec<Problem> {
        let now = self.clock.monotonic();
        let quotas = self.replication_quotas();
        let as_leader = quotas.leader.binding_limit(now);
        let as_follower = quotas.follower.binding_limit(now);
        if as_leader.is_none() && as_follower.is_none() {
            return Vec::new();
        }
        let own = self.config.node_id();
        let cluster = self.replicas.cluster();
        let mut held = BTreeMap::<_, Vec<String>>::new();
        for topic in self.topics() {
            for partition in topic.with_other_replicas() {
                let slot = topic.slot(partition.id.partition);
                let Some(known) = slot
                    .and_then(|it| it.registration())
                    .filter(|it| it.has_leader())
                else {
                    continue;
                };
                let behind = known.replicas.iter().filter(|id| !known.isr.contains(id));
                for follower in behind.filter(|id| cluster.is_active(**id)) {
                    let throttle = if known.leader == own && partition.is_throttled_leader() {
                        as_leader.map(|rate| (LEADER_RATE, rate))
                    } else if *follower == own && partition.is_throttled_follower() {
                        as_follower.map(|rate| (FOLLOWER_RATE, rate))
                    } else {
                        None
                    };
                    if let Some(throttle) = throttle {
                        let key = (
                            *follower,
                            throttle,
                            known.adding_replicas.contains(follower),
                        );
                        held.entry(key).or_default().push(partition.id.to_string());
                    }
                }
            }
        }
        let problems = held
            .into_iter()
            .map(|((follower, throttle, is_moving), mut names)| {
                names.sort();
                problem(own, follower, throttle, is_moving).with_detail(first_of(&names, LISTED))
            });
        problems.collect()
    }
}

fn problem(
    own: BrokerId,
    follower: BrokerId,
    (key, rate): (&str, i64),
    is_moving: bool,
) -> Problem {
    let throttle = format!("the throttle {key}={rate} of broker {own}");
    let command = format!("ottla cluster config --broker {own}");
    let subject = Subject::Broker(follower.0);
    if is_moving {
        let text = format!("{throttle} limits the reassignment to broker {follower}");
        let mut note = Problem::new(Kind::ReplicationThrottled, subject, text);
        note.severity = Severity::Note;
        return note.with_advice(format!(
            "It completes only if the throttle is above the throughput of the producers. `{command} --set {key}=BYTES` raises it."
        ));
    }
    let text = format!("{throttle} keeps replicas on broker {follower} out of sync");
    Problem::new(Kind::ReplicationThrottled, subject, text).with_advice(format!(
        "These replicas are not being reassigned. If a reassignment has left the throttle behind, remove it with \
         `{command} --delete {key}`, and the throttles of the other brokers too. Otherwise raise it above the throughput \
         of the producers."
    ))
}
