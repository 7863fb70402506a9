//! Simulation of consumer protocol members with random failures; each seed is one run on virtual time.

use std::collections::BTreeSet;

use ottla_protocol::testing::{Random, seeds};

use super::consumer_client::*;
use super::delayed_requests::DelayedRequests;
use super::harness::*;
use crate::group::kind::Group;
use crate::group::message::GroupRequest;
use crate::group::topics::Topics;

/// Clients randomly join, leave, pause, lose responses and revoke partitions slowly, and some requests are delivered
/// again much later. No partition may ever have two owners, and in the end all partitions must be assigned.
#[test]
fn consumers_converge_despite_random_failures() {
    let mut rejected = 0;
    for seed in seeds(15) {
        let mut simulation = Simulation::new(seed);
        simulation.run();
        rejected += simulation.delayed.rejected;
    }
    assert!(rejected > 0, "no delayed request was rejected");
}

struct Simulation {
    h: Harness,
    random: Random,
    clients: Vec<Client>,
    delayed: DelayedRequests,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let h = harness();
        h.topics.set("u", 3);
        Self {
            h,
            random: Random(seed),
            clients: Vec::new(),
            delayed: DelayedRequests::default(),
        }
    }

    fn run(&mut self) {
        for step in 0..200 {
            self.random_event(step);
            let ms = self.random.below(9_000);
            self.h.sleep(ms);
            self.step();
        }
        if self.clients.is_empty() {
            self.clients.push(Client::new("last", &["t", "u"]));
        }
        for _ in 0..40 {
            self.h.sleep(2_000);
            for client in &mut self.clients {
                client.complete_revocation();
                if client.heartbeat(&mut self.h) != 0 {
                    client.reset();
                }
            }
        }
        self.check_converged();
    }

    fn random_event(&mut self, step: usize) {
        let count = self.clients.len() as u64;
        match self.random.below(16) {
            0 | 1 if count < 6 => {
                let topics = [&["t"][..], &["u"], &["t", "u"]][self.random.below(3) as usize];
                let mut client = Client::new(&format!("m{step}"), topics);
                client.is_slow = self.random.chance(50);
                self.clients.push(client);
            }
            2 if count > 0 => {
                let removed = self.clients.remove(self.random.below(count) as usize);
                if removed.epoch > 0 && self.random.chance(50) {
                    removed.leave(&mut self.h, -1);
                }
            }
            3 if self.random.chance(25) => {
                self.h.topics.set("t", 6 + self.random.below(4) as i32);
            }
            4 if self.random.chance(25) => self.h.restart(),
            _ => {}
        }
    }

    fn step(&mut self) {
        for client in &mut self.clients {
            if self.random.chance(30) {
                client.complete_revocation();
            }
            let outcome = self.random.below(4);
            if outcome == 0 {
                continue;
            }
            let (id, epoch) = (client.id.as_str(), client.epoch);
            let heartbeat = GroupRequest::ConsumerGroupHeartbeat(origin_of(1), client.request());
            let commit = GroupRequest::OffsetCommit(origin_of(9), commit_request(id, epoch, 1));
            for request in [heartbeat, commit] {
                self.delayed
                    .maybe_capture(&mut self.random, (id, epoch), request);
            }
            if outcome == 1 {
                // The response is lost.
                send(&mut self.h, client.request());
                client.response_lost = true;
            } else if client.heartbeat(&mut self.h) != 0 {
                client.reset();
            }
        }
        if self.random.chance(30) {
            self.delayed.deliver(&mut self.h, &mut self.random);
        }
        // A client whose session has expired unnoticed may still believe that it owns partitions.
        if let Some(Group::Consumer(group)) = self.h.shard.groups.get("g") {
            let clients = self.clients.iter();
            let members = clients.filter(|client| group.has_member(&client.id) && client.epoch > 0);
            assert_single_owners(members.clone());
            let owners = members.filter(|client| {
                let owned = client.owned.get(&TestTopics::id("t"));
                owned.is_some_and(|partitions| partitions.contains(&0))
            });
            (self.delayed.owners).extend(owners.map(|client| (client.id.clone(), client.epoch)));
        }
    }

    fn check_converged(&mut self) {
        assert_eq!(state(&mut self.h), "Stable");
        assert_single_owners(self.clients.iter());
        for name in ["t", "u"] {
            let topic = self.h.topics.by_name(name);
            let size = topic.map_or(0, |topic| topic.partitions as usize);
            let mut clients = self.clients.iter();
            let is_subscribed =
                clients.any(|client| client.topics.iter().any(|topic| topic == name));
            let owned: usize = (self.clients.iter())
                .filter_map(|client| client.owned.get(&TestTopics::id(name)))
                .map(BTreeSet::len)
                .sum();
            assert_eq!(owned, if is_subscribed { size } else { 0 }, "{name}");
        }
    }
}
