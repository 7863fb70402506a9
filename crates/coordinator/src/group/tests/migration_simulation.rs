//! Simulation of a group with clients of both protocols that randomly join, leave, pause and crash, with lost responses
//! and requests that are delivered again much later. Each seed is one run on virtual time. The group changes its
//! protocol along with its members, any number of times.

use ottla_protocol::testing::{Random, seeds};

use super::consumer_client::*;
use super::delayed_requests::DelayedRequests;
use super::harness::*;
use super::mixed_client::*;
use crate::group::kind::Group;
use crate::group::message::GroupRequest;

const PARTITIONS: i32 = 6;
/// The members prefer different assignors, so their SyncGroup requests name different protocols.
const ASSIGNORS: [&[&str]; 2] = [&["range", "roundrobin"], &["roundrobin", "range"]];

#[test]
fn group_with_eager_members_converges_despite_random_failures() {
    run(false);
}

#[test]
fn group_with_cooperative_members_converges_despite_random_failures() {
    run(true);
}

fn run(is_cooperative: bool) {
    let (mut migrations, mut rejected) = (0, 0);
    for seed in seeds(15) {
        let mut simulation = Simulation::new(seed, is_cooperative);
        simulation.run();
        migrations += simulation.migrations;
        rejected += simulation.delayed.rejected;
    }
    assert!(migrations > 0, "no group changed its protocol");
    assert!(rejected > 0, "no delayed request was rejected");
}

struct Simulation {
    h: Harness,
    random: Random,
    classic: Vec<ClassicClient>,
    consumers: Vec<Client>,
    is_cooperative: bool,
    clients_created: u64,
    was_classic: Option<bool>,
    /// How often the group changed its protocol.
    migrations: u64,
    delayed: DelayedRequests,
}

impl Simulation {
    fn new(seed: u64, is_cooperative: bool) -> Self {
        let random = Random(seed);
        let h = harness();
        h.topics.set("t", PARTITIONS);
        Self {
            h,
            is_cooperative,
            random,
            classic: Vec::new(),
            consumers: Vec::new(),
            clients_created: 0,
            was_classic: None,
            migrations: 0,
            delayed: DelayedRequests::default(),
        }
    }

    fn run(&mut self) {
        for _ in 0..200 {
            self.random_event();
            let ms = self.random.below(3_000);
            self.h.sleep(ms);
            self.step(true);
        }
        if self.classic.is_empty() && self.consumers.is_empty() {
            self.classic.push(ClassicClient::new(self.is_cooperative));
        }
        for _ in 0..400 {
            self.h.sleep(500);
            self.step(false);
        }
        let of_classic: usize = self.classic.iter().map(|client| client.owned.len()).sum();
        let of_consumers: usize = self.consumers.iter().map(Client::partition_count).sum();
        assert_eq!(of_classic + of_consumers, PARTITIONS as usize);
    }

    fn random_event(&mut self) {
        let below = |random: &mut Random, len: usize| random.below(len as u64) as usize;
        match self.random.below(16) {
            0 if self.classic.len() < 4 => {
                let mut client = ClassicClient::new(self.is_cooperative);
                client.assignors = ASSIGNORS[self.random.index(ASSIGNORS.len())];
                self.classic.push(client);
            }
            1 if self.consumers.len() < 3 => {
                self.clients_created += 1;
                let name = format!("consumer{}", self.clients_created);
                let mut client = Client::new(&name, &["t"]);
                client.is_slow = self.random.chance(50);
                self.consumers.push(client);
            }
            2 if !self.classic.is_empty() => {
                let at = below(&mut self.random, self.classic.len());
                let removed = self.classic.remove(at);
                if self.random.chance(50) && !removed.id.is_empty() {
                    self.h.leave(&[(&removed.id, None)]);
                }
            }
            3 | 4 if !self.consumers.is_empty() => {
                let at = below(&mut self.random, self.consumers.len());
                let removed = self.consumers.remove(at);
                if self.random.chance(50) && removed.epoch > 0 {
                    removed.leave(&mut self.h, -1);
                }
            }
            5 if self.random.chance(20) => {
                self.h.restart();
                for client in &mut self.classic {
                    if client.phase != Phase::Joined {
                        client.phase = Phase::Unjoined;
                    }
                }
            }
            _ => {}
        }
    }

    fn step(&mut self, with_failures: bool) {
        for client in &mut self.classic {
            if with_failures && self.random.chance(30) {
                continue;
            }
            if with_failures && self.random.chance(3) && client.phase != Phase::Joined {
                // The response is lost, and the client retries.
                client.phase = Phase::Unjoined;
            }
            let sent = client.step(&mut self.h, PARTITIONS);
            if let Some(request) = sent.filter(|_| with_failures) {
                let member = (client.id.as_str(), client.generation);
                self.delayed
                    .maybe_capture(&mut self.random, member, request);
            }
        }
        for client in &mut self.consumers {
            if with_failures && self.random.chance(30) {
                continue;
            }
            if !with_failures || self.random.chance(30) {
                client.complete_revocation();
            }
            let request = GroupRequest::ConsumerGroupHeartbeat(origin_of(1), client.request());
            if with_failures {
                let member = (client.id.as_str(), client.epoch);
                self.delayed
                    .maybe_capture(&mut self.random, member, request);
            }
            if with_failures && self.random.chance(10) {
                send(&mut self.h, client.request());
                client.response_lost = true;
            } else if client.heartbeat(&mut self.h) != 0 {
                client.reset();
            }
        }
        if with_failures && self.random.chance(30) {
            self.delayed.deliver(&mut self.h, &mut self.random);
        }
        assert_single_owners_in_group(&self.h, &self.classic, &self.consumers);
        let is_classic = match self.h.shard.groups.get("g") {
            Some(Group::Classic(group)) if !group.is_empty() => Some(true),
            Some(Group::Consumer(group)) if !group.is_empty() => Some(false),
            _ => None,
        };
        if self.was_classic.is_some() && is_classic.is_some() && is_classic != self.was_classic {
            self.migrations += 1;
        }
        self.was_classic = is_classic;
    }
}
