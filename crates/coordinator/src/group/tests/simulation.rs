//! Simulation of classic consumers that randomly join, leave, pause and crash, over a network that delays and loses
//! messages.
//!
//! Each seed is one run on virtual time. It checks that within a generation every partition has one owner; that delayed
//! requests of older generations are rejected; that, once failures stop, all remaining consumers reach one generation
//! in which every partition has an owner, and again after one more crash; and that committed offsets never go back. The
//! harness compares live and reloaded state after every step.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::messages::JoinGroupResponse;
use ottla_protocol::testing::{Random, seeds};

use super::bad_input::code;
use super::harness::*;
use crate::group::config::GroupConfig;
use crate::group::kind::Group;
use crate::group::message::{GroupRequest, GroupResponse};

/// Partitions of topic `t`; the assignment holds one byte for each.
const PARTITIONS: u8 = 6;
/// Number of seeds by default.
const SEEDS: u64 = 25;

/// State of a consumer.
#[derive(Debug, PartialEq)]
enum Phase {
    /// It has no request in flight and will join.
    Unjoined,
    Joining(Ticket),
    Syncing(Ticket),
    /// It owns partitions.
    Joined,
}

/// A consumer that behaves like a client library.
#[derive(Debug)]
struct Consumer {
    instance: Option<String>,
    member_id: String,
    generation: i32,
    phase: Phase,
    owned: BTreeSet<u8>,
    /// Steps for which it stays paused, as in a long garbage collection.
    paused: u64,
    /// Steps until the response to its request arrives.
    delay: u64,
    version: i16,
    /// Whether another instance has taken over its instance id.
    fenced: bool,
}

struct Simulation {
    h: Harness,
    random: Random,
    consumers: Vec<Consumer>,
    /// The owner of each partition by generation.
    owners: BTreeMap<(i32, u8), String>,
    /// The next offset of partition 0 to consume.
    consumed: i64,
    consumers_created: u64,
    with_failures: bool,
    /// Requests to be delivered again, with their generations.
    delayed: Vec<(i32, GroupRequest)>,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let delays = [0, 100, 3_000];
        let config = GroupConfig {
            initial_rebalance_delay_ms: delays[random.below(3) as usize],
            ..GroupConfig::default()
        };
        Self {
            h: Harness::new(config),
            random,
            consumers: Vec::new(),
            owners: BTreeMap::new(),
            consumed: 0,
            consumers_created: 0,
            with_failures: true,
            delayed: Vec::new(),
        }
    }

    fn run(&mut self) {
        for _ in 0..120 {
            self.random_event();
            self.step();
        }
        self.with_failures = false;
        if self.consumers.is_empty() {
            self.add_consumer();
        }
        for consumer in &mut self.consumers {
            consumer.paused = 0;
        }
        self.converge();
        if self.consumers.len() > 1 {
            self.consumers.remove(0);
            self.converge();
        }
    }

    /// Run long enough for every session and rebalance timeout to expire.
    fn converge(&mut self) {
        for _ in 0..400 {
            self.step();
        }
        self.check_converged();
    }

    fn random_event(&mut self) {
        let count = self.consumers.len() as u64;
        match self.random.below(20) {
            0 | 1 if count < 6 => self.add_consumer(),
            2 if count > 0 => {
                let at = self.random.below(count) as usize;
                self.leave(at);
            }
            // A consumer crashes, and may be replaced by another instance with the same instance id.
            3 if count > 0 => {
                let at = self.random.below(count) as usize;
                let mut crashed = self.consumers.remove(at);
                let (instance, version) = (crashed.instance.clone(), crashed.version);
                if self.random.chance(70) {
                    self.consumers.push(Consumer::new(instance, version));
                    if crashed.instance.is_some() && self.random.chance(50) {
                        // The old instance was only paused.
                        crashed.paused = self.random.below(40);
                        self.consumers.push(crashed);
                    }
                }
            }
            4 if count > 0 => {
                let at = self.random.below(count) as usize;
                self.consumers[at].paused = self.random.below(40);
            }
            5 if self.random.chance(20) => {
                self.h.restart();
                // The restart closed the connections of parked requests.
                for consumer in &mut self.consumers {
                    if matches!(consumer.phase, Phase::Joining(_) | Phase::Syncing(_)) {
                        consumer.phase = Phase::Unjoined;
                    }
                }
            }
            _ => {}
        }
    }

    fn add_consumer(&mut self) {
        self.consumers_created += 1;
        let instance = self
            .random
            .chance(40)
            .then(|| format!("i{}", self.consumers_created));
        let version = [3, 5, 8, 9][self.random.below(4) as usize];
        self.consumers.push(Consumer::new(instance, version));
    }

    fn leave(&mut self, at: usize) {
        let removed = self.consumers.remove(at);
        if !removed.member_id.is_empty() {
            self.h
                .leave(&[(&removed.member_id, removed.instance.as_deref())]);
        }
    }

    /// Advance the clock by half a second, then let every consumer take its next step.
    fn step(&mut self) {
        self.h.sleep(500);
        for at in 0..self.consumers.len() {
            let mut consumer = std::mem::replace(&mut self.consumers[at], Consumer::new(None, 9));
            self.act(&mut consumer);
            self.consumers[at] = consumer;
        }
        for at in (0..self.consumers.len()).rev() {
            if !std::mem::take(&mut self.consumers[at].fenced) {
                continue;
            }
            // A fenced instance exits. If it was fenced by mistake, after a restart, it is replaced.
            let fenced = self.consumers.remove(at);
            let has_same_instance_id = |other: &Consumer| other.instance == fenced.instance;
            if !self.consumers.iter().any(has_same_instance_id) {
                let replacement = Consumer::new(fenced.instance, fenced.version);
                self.consumers.push(replacement);
            }
        }
        if self.with_failures && self.random.chance(30) {
            self.deliver_delayed();
        }
    }

    /// Capture some of the requests, to deliver them again much later.
    fn maybe_capture(&mut self, generation: i32, request: GroupRequest) {
        if self.with_failures && self.delayed.len() < 8 && self.random.chance(10) {
            self.delayed.push((generation, request));
        }
    }

    fn deliver_delayed(&mut self) {
        let Some(Group::Classic(group)) = self.h.shard.groups.get("g") else {
            return;
        };
        let current = group.generation();
        let old = (self.delayed.iter()).position(|(generation, _)| *generation < current);
        if let Some(at) = old {
            let (generation, request) = self.delayed.remove(at);
            let response = self.h.ask(request);
            assert_ne!(
                code(&response),
                0,
                "generation {generation} instead of {current}: {response:?}"
            );
        }
    }

    fn act(&mut self, consumer: &mut Consumer) {
        if consumer.paused > 0 {
            consumer.paused -= 1;
            return;
        }
        if consumer.delay > 0 {
            consumer.delay -= 1;
            return;
        }
        if self.with_failures && self.random.chance(20) {
            consumer.delay = self.random.below(6);
            return;
        }
        match consumer.phase {
            Phase::Unjoined => self.join(consumer),
            Phase::Joining(ticket) => self.handle_join(consumer, ticket),
            Phase::Syncing(ticket) => self.handle_sync(consumer, ticket),
            Phase::Joined => self.consume(consumer),
        }
    }

    fn join(&mut self, consumer: &mut Consumer) {
        let request = join_request(&consumer.member_id)
            .with_group_instance_id(consumer.instance.as_deref().map(text));
        let origin = origin_of(consumer.version);
        let ticket = self.h.send(GroupRequest::JoinGroup(origin, request));
        if self.with_failures && self.random.chance(5) {
            // The response is lost, and the client retries.
            return;
        }
        consumer.phase = Phase::Joining(ticket);
    }

    fn handle_join(&mut self, consumer: &mut Consumer, ticket: Ticket) {
        let Some(response) = self.h.take_response(ticket) else {
            return;
        };
        let GroupResponse::JoinGroup(response) = response else {
            panic!("{response:?}");
        };
        consumer.phase = Phase::Unjoined;
        match response.error_code {
            0 => self.sync(consumer, &response),
            79 => consumer.member_id = response.member_id.to_string(),
            25 => consumer.reset(),
            82 => consumer.fenced = true,
            27 => {}
            code => panic!("JoinGroup returned {code}"),
        }
    }

    /// Send SyncGroup; the leader assigns the partitions.
    fn sync(&mut self, consumer: &mut Consumer, joined: &JoinGroupResponse) {
        consumer.member_id = joined.member_id.to_string();
        consumer.generation = joined.generation_id;
        let mut assignments: BTreeMap<String, Vec<u8>> = BTreeMap::new();
        let is_leader = joined.leader == joined.member_id && !joined.skip_assignment;
        if is_leader {
            let members: BTreeSet<String> = (joined.members.iter())
                .map(|member| member.member_id.to_string())
                .collect();
            assert_eq!(members.len(), joined.members.len());
            let members: Vec<String> = members.into_iter().collect();
            for partition in 0..PARTITIONS {
                let owner = &members[usize::from(partition) % members.len()];
                assignments
                    .entry(owner.clone())
                    .or_default()
                    .push(partition);
            }
        }
        let assignments: Vec<(&str, &[u8])> = (assignments.iter())
            .map(|(member, partitions)| (&**member, &**partitions))
            .collect();
        let request = sync_request(&consumer.member_id, consumer.generation, &assignments)
            .with_group_instance_id(consumer.instance.as_deref().map(text));
        self.maybe_capture(
            consumer.generation,
            GroupRequest::SyncGroup(request.clone()),
        );
        let ticket = self.h.sync(request);
        consumer.phase = Phase::Syncing(ticket);
    }

    fn handle_sync(&mut self, consumer: &mut Consumer, ticket: Ticket) {
        let Some(response) = self.h.take_response(ticket) else {
            return;
        };
        let GroupResponse::SyncGroup(response) = response else {
            panic!("{response:?}");
        };
        consumer.phase = Phase::Unjoined;
        match response.error_code {
            0 => {
                consumer.phase = Phase::Joined;
                consumer.owned = response.assignment.iter().copied().collect();
                self.check_owners(consumer);
            }
            25 => consumer.reset(),
            82 => consumer.fenced = true,
            22 | 27 => {}
            code => panic!("SyncGroup returned {code}"),
        }
    }

    /// A partition has one owner per generation; an instance that replaces a static member counts as the same owner.
    fn check_owners(&mut self, consumer: &Consumer) {
        let name = consumer
            .instance
            .clone()
            .unwrap_or_else(|| consumer.member_id.clone());
        for partition in &consumer.owned {
            let owner = self.owners.entry((consumer.generation, *partition));
            let owner = owner.or_insert_with(|| name.clone());
            assert_eq!(
                *owner, name,
                "generation {}, partition {partition}",
                consumer.generation
            );
        }
    }

    fn consume(&mut self, consumer: &mut Consumer) {
        let request = heartbeat_request(&consumer.member_id, consumer.generation)
            .with_group_instance_id(consumer.instance.as_deref().map(text));
        self.maybe_capture(
            consumer.generation,
            GroupRequest::Heartbeat(request.clone()),
        );
        let GroupResponse::Heartbeat(response) = self.h.ask(GroupRequest::Heartbeat(request))
        else {
            panic!();
        };
        match response.error_code {
            0 => {}
            27 => consumer.phase = Phase::Unjoined,
            22 => consumer.phase = Phase::Unjoined,
            25 => consumer.reset(),
            82 => consumer.fenced = true,
            code => panic!("Heartbeat returned {code}"),
        }
        if consumer.owned.contains(&0) {
            self.commit(consumer);
        }
    }

    /// The owner of partition 0 consumes one record after the committed offset. A commit from an outdated generation is
    /// rejected.
    fn commit(&mut self, consumer: &mut Consumer) {
        let from = self.h.fetch_offset().0;
        assert!(
            from.max(0) >= self.consumed,
            "offset {from} after {}",
            self.consumed
        );
        let request = commit_request(&consumer.member_id, consumer.generation, from.max(0) + 1)
            .with_group_instance_id(consumer.instance.as_deref().map(text));
        let commit = GroupRequest::OffsetCommit(origin_of(7), request.clone());
        self.maybe_capture(consumer.generation, commit);
        match self.h.commit_offset(7, request) {
            0 => self.consumed = from.max(0) + 1,
            22 | 25 | 27 | 82 => {}
            code => panic!("OffsetCommit returned {code}"),
        }
        assert_eq!(self.h.fetch_offset().0.max(0), self.consumed);
    }

    fn check_converged(&mut self) {
        assert_eq!(self.h.state(), "Stable");
        let generation = self.consumers[0].generation;
        let mut owned = BTreeSet::new();
        for consumer in &self.consumers {
            assert_eq!(consumer.phase, Phase::Joined, "{consumer:?}");
            assert_eq!(consumer.generation, generation, "{consumer:?}");
            for partition in &consumer.owned {
                assert!(owned.insert(*partition), "{partition} has two owners");
            }
        }
        assert_eq!(owned.len(), usize::from(PARTITIONS));
    }
}

impl Consumer {
    fn new(instance: Option<String>, version: i16) -> Self {
        Self {
            instance,
            member_id: String::new(),
            generation: -1,
            phase: Phase::Unjoined,
            owned: BTreeSet::new(),
            paused: 0,
            delay: 0,
            version,
            fenced: false,
        }
    }

    /// Reset the consumer after it was removed from the group.
    fn reset(&mut self) {
        self.phase = Phase::Unjoined;
        self.member_id.clear();
        self.generation = -1;
        self.owned.clear();
    }
}

#[test]
fn consumers_converge_despite_random_failures() {
    for seed in seeds(SEEDS) {
        Simulation::new(seed).run();
    }
}
