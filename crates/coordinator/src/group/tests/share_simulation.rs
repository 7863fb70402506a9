//! Simulation of share group members with random failures; each seed is one run on virtual time.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::ids::TopicId;
use ottla_protocol::testing::{Random, seeds};

use super::harness::*;
use super::share::{assigned, heartbeat, report, request};
use crate::group::config::GroupConfig;
use crate::group::share::{InitializeState, StateChange};
use crate::shard::AppendFailure;

type Partition = (TopicId, i32);

/// Members randomly join, change their subscriptions, leave, pause and lose responses, the coordinator restarts and
/// cannot write, and the share coordinator fails or never answers. No member may receive a partition without state, and in
/// the end every partition must have a member and every member a partition.
#[test]
fn members_converge_despite_random_failures() {
    for seed in seeds(20) {
        Simulation::new(seed).run();
    }
}

#[derive(Default)]
struct Client {
    id: String,
    epoch: i32,
    topics: Vec<&'static str>,
    /// The subscription has to be sent again.
    is_new: bool,
    partitions: BTreeSet<Partition>,
}

struct Simulation {
    h: Harness,
    random: Random,
    clients: Vec<Client>,
    /// Partitions that have state.
    stored: BTreeSet<Partition>,
    /// Requests to the share coordinator that it has not answered.
    pending: Vec<InitializeState>,
    sizes: BTreeMap<&'static str, i32>,
}

const TOPICS: [&str; 2] = ["s", "u"];

impl Simulation {
    fn new(seed: u64) -> Self {
        let h = Harness::new(GroupConfig::default());
        let sizes = BTreeMap::from([("s", 3), ("u", 2)]);
        for (name, size) in &sizes {
            h.topics.set(name, *size);
        }
        Self {
            h,
            random: Random(seed),
            clients: Vec::new(),
            stored: BTreeSet::new(),
            pending: Vec::new(),
            sizes,
        }
    }

    fn run(&mut self) {
        for step in 0..150 {
            self.random_event(step);
            let ms = self.random.below(8_000);
            self.h.sleep(ms);
            self.h.append_failure = self.random.chance(5).then_some(AppendFailure::Storage);
            self.heartbeats(true);
            self.h.append_failure = None;
            self.answer(true);
        }
        if self.clients.is_empty() {
            self.join(999);
        }
        for _ in 0..20 {
            self.h.sleep(4_000);
            self.heartbeats(false);
            self.answer(false);
        }
        self.check_converged();
    }

    fn join(&mut self, step: usize) {
        let topics = [&["s"][..], &["u"], &TOPICS][self.random.below(3) as usize];
        self.clients.push(Client {
            id: format!("m{step}"),
            topics: topics.to_vec(),
            is_new: true,
            ..Client::default()
        });
    }

    fn random_event(&mut self, step: usize) {
        let count = self.clients.len() as u64;
        match self.random.below(16) {
            0..=2 if count < 8 => self.join(step),
            3 if count > 0 => {
                let left = self.clients.remove(self.random.below(count) as usize);
                if self.random.chance(50) {
                    heartbeat(&mut self.h, request(&left.id, -1, None));
                }
            }
            4 if count > 0 => {
                let client = &mut self.clients[self.random.below(count) as usize];
                client.topics = vec![TOPICS[self.random.below(2) as usize]];
                client.is_new = true;
            }
            5 if self.random.chance(30) => {
                let name = TOPICS[self.random.below(2) as usize];
                let size = self.sizes.entry(name).or_default();
                *size += 1;
                self.h.topics.set(name, *size);
            }
            6 if self.random.chance(40) => self.h.restart(),
            _ => {}
        }
    }

    fn heartbeats(&mut self, with_failures: bool) {
        for client in &mut self.clients {
            if with_failures && self.random.chance(20) {
                continue;
            }
            let topics = client.is_new.then_some(client.topics.as_slice());
            let (response, initialize) =
                heartbeat(&mut self.h, request(&client.id, client.epoch, topics));
            self.pending.extend(initialize);
            if with_failures && self.random.chance(20) {
                // The response is lost: the client asks for everything again.
                client.is_new = true;
                continue;
            }
            if response.error_code != 0 {
                client.epoch = 0;
                client.is_new = true;
                client.partitions.clear();
                continue;
            }
            assert!(response.member_epoch > 0, "{response:?}");
            client.epoch = response.member_epoch;
            client.is_new = false;
            if let Some(partitions) = assigned(&response) {
                client.partitions = partitions.into_iter().collect();
                assert!(client.partitions.is_subset(&self.stored), "{response:?}");
            }
        }
    }

    /// The share coordinator answers, in any order.
    fn answer(&mut self, with_failures: bool) {
        for request in std::mem::take(&mut self.pending) {
            if with_failures && self.random.chance(20) {
                self.pending.push(request);
                continue;
            }
            let partitions = request
                .partitions
                .iter()
                .map(|(topic, index, _)| (*topic, *index));
            let (mut done, mut failed) = (Vec::new(), Vec::new());
            for partition in partitions {
                match with_failures && self.random.chance(20) {
                    true => failed.push(partition),
                    false => {
                        self.stored.insert(partition);
                        done.push(partition);
                    }
                }
            }
            // The broker may crash before it has recorded the results.
            if !with_failures || self.random.chance(80) {
                report(
                    &mut self.h,
                    StateChange::Initialized(done, request.state_epoch),
                );
                report(&mut self.h, StateChange::Failed(failed));
            }
        }
    }

    fn check_converged(&self) {
        let mut read = BTreeSet::new();
        for client in &self.clients {
            assert!(
                !client.partitions.is_empty(),
                "{} has no partition",
                client.id
            );
            for (topic, _) in &client.partitions {
                let is_subscribed = client
                    .topics
                    .iter()
                    .any(|name| TestTopics::id(name) == *topic);
                assert!(is_subscribed, "{} does not subscribe to {topic}", client.id);
            }
            read.extend(client.partitions.iter().copied());
        }
        let subscribed: BTreeSet<_> = self
            .clients
            .iter()
            .flat_map(|client| &client.topics)
            .collect();
        let wanted: BTreeSet<Partition> = (subscribed.into_iter())
            .flat_map(|name| (0..self.sizes[name]).map(|index| (TestTopics::id(name), index)))
            .collect();
        assert_eq!(read, wanted);
    }
}
