//! Simulation of streams protocol members with random failures; each seed is one run on virtual time.

use std::collections::BTreeSet;

use ottla_protocol::testing::{Random, seeds};

use super::delayed_requests::DelayedRequests;
use super::harness::*;
use super::streams_client::*;
use crate::group::config::GroupConfig;
use crate::group::kind::Group;
use crate::group::message::GroupRequest;
use crate::group::topics::Topics as _;
use crate::shard::AppendFailure;

/// Threads randomly join, leave, pause, lose responses and close tasks slowly; the broker restarts and fails to write;
/// warm-up tasks lag or catch up; internal topics are created late or deleted; and some requests are delivered again much later. No task may ever be
/// active twice, nor be twice in a process, and in the end every task must run with its standby copies.
#[test]
fn streams_threads_converge_despite_random_failures() {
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
    threads: Vec<Thread>,
    delayed: DelayedRequests,
    replicas: usize,
    warmup_replicas: usize,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let h = Harness::new(GroupConfig::default());
        h.topics.set("t", 4);
        let mut random = Random(seed);
        let replicas = random.below(3) as usize;
        let delay_ms = [0, 3_000][random.below(2) as usize];
        h.configs.change_streams(|settings| {
            settings.num_standby_replicas = replicas as i32;
            settings.initial_rebalance_delay_ms = delay_ms;
        });
        let warmup_replicas = random.below(3) as usize;
        h.configs.set_warmup_replicas(warmup_replicas);
        Self {
            warmup_replicas,
            h,
            random,
            threads: Vec::new(),
            delayed: DelayedRequests::default(),
            replicas,
        }
    }

    fn run(&mut self) {
        for step in 0..200 {
            self.random_event(step);
            let ms = self.random.below(9_000);
            self.h.sleep(ms);
            self.step();
        }
        self.h.append_failure = None;
        if self.threads.is_empty() {
            self.threads.push(Thread::new("last", "last"));
        }
        for thread in &mut self.threads {
            thread.lag = thread.lag.and(Some(0));
        }
        for _ in 0..40 {
            self.h.sleep(2_000);
            for at in 0..self.threads.len() {
                self.threads[at].complete_closing();
                self.heartbeat(at, 100);
            }
        }
        self.check_converged();
    }

    fn random_event(&mut self, step: usize) {
        let count = self.threads.len() as u64;
        match self.random.below(18) {
            0 | 1 if count < 8 => {
                let process = format!("p{}", self.random.below(4));
                let mut thread = Thread::new(&process, &format!("m{step}"));
                thread.is_slow = self.random.chance(50);
                thread.lag = self.random.chance(80).then_some(1_000_000);
                self.threads.push(thread);
            }
            2 if count > 0 => {
                let removed = self.threads.remove(self.random.below(count) as usize);
                if removed.epoch > 0 && self.random.chance(50) {
                    removed.leave(&mut self.h, -1);
                }
            }
            3 if self.random.chance(20) => self.h.topics.remove("counts"),
            4 if self.random.chance(25) => self.h.restart(),
            5 if self.random.chance(25) => {
                self.h.append_failure = Some(AppendFailure::NotEnoughReplicas);
            }
            6 | 7 if count > 0 => {
                let thread = &mut self.threads[self.random.below(count) as usize];
                thread.lag = thread.lag.and(Some(self.random.below(20_000) as i64));
            }
            _ => self.h.append_failure = None,
        }
    }

    /// Send a heartbeat; with the given chance, missing topics are created.
    fn heartbeat(&mut self, at: usize, create: u64) {
        let heartbeat = self.threads[at].heartbeat(&mut self.h);
        if heartbeat.response.error_code != 0 {
            // Only these mean that the coordinator removed the member.
            if [25, 110].contains(&heartbeat.response.error_code) {
                self.threads[at].reset();
            }
            return;
        }
        for topic in heartbeat.missing_topics {
            if self.random.chance(create) {
                self.h.topics.set(&topic.name, topic.partitions);
            }
        }
    }

    fn step(&mut self) {
        for at in 0..self.threads.len() {
            if self.random.chance(30) {
                self.threads[at].complete_closing();
            }
            let outcome = self.random.below(4);
            if outcome == 0 {
                continue;
            }
            let thread = &mut self.threads[at];
            let request = GroupRequest::StreamsGroupHeartbeat(origin_of(1), thread.request());
            let sender = (thread.id.as_str(), thread.epoch);
            self.delayed
                .maybe_capture(&mut self.random, sender, request);
            if outcome == 1 {
                // The response is lost.
                send(&mut self.h, thread.request());
                thread.response_lost = true;
            } else {
                self.heartbeat(at, 50);
            }
        }
        if self.random.chance(30) {
            self.delayed.deliver(&mut self.h, &mut self.random);
        }
        let members = describe(&mut self.h).members;
        let warming = members
            .iter()
            .flat_map(|of| &of.target_assignment.warmup_tasks);
        let warming: usize = warming.map(|of| of.partitions.len()).sum();
        assert!(warming <= self.warmup_replicas);
        // A thread whose session has expired unnoticed may still believe that it owns tasks.
        if let Some(Group::Streams(group)) = self.h.shard.groups.get("g") {
            let threads = self.threads.iter();
            check_holders(
                threads.filter(|thread| group.has_member(&thread.id) && thread.epoch > 0),
            );
        }
    }

    fn check_converged(&mut self) {
        assert_eq!(describe(&mut self.h).group_state, "Stable");
        check_holders(self.threads.iter());
        let processes: BTreeSet<_> = self.threads.iter().map(|thread| &thread.process).collect();
        let partitions = self
            .h
            .topics
            .by_name("t")
            .map_or(0, |topic| topic.partitions) as usize;
        let count = |role: usize| -> usize {
            self.threads
                .iter()
                .map(|thread| thread.owned[role].len())
                .sum()
        };
        assert_eq!(count(0), 2 * partitions);
        assert_eq!(
            count(1),
            partitions * self.replicas.min(processes.len() - 1)
        );
        assert_eq!(count(2), 0);
    }
}
