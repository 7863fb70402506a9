//! How many replicas each broker has, for moves that must leave these numbers as even as they are.

use super::{LEAVING, Plan};

/// The numbers of a plan. Topics and tiers are indexes here.
pub(super) struct Counts {
    brokers: usize,
    /// The topic of each partition.
    topics: Vec<usize>,
    /// The tier of each topic.
    tiers: Vec<usize>,
    /// A row for each topic, with a column for each broker.
    of_topics: Vec<u32>,
    /// For each tier, the replicas of each broker in it and in the earlier ones.
    totals: Vec<Vec<u32>>,
}

impl Counts {
    pub(super) fn from_plan(plan: &Plan<'_>) -> Self {
        let brokers = plan.brokers.len();
        let mut topics = vec![0; plan.now.len()];
        let mut tiers = Vec::new();
        for (tier, of_tier) in plan.tiers.iter().enumerate() {
            for partitions in of_tier {
                topics[partitions.clone()].fill(tiers.len());
                tiers.push(tier);
            }
        }
        let mut counts = Self {
            brokers,
            of_topics: vec![0; tiers.len() * brokers],
            totals: vec![vec![0; brokers]; plan.tiers.len()],
            topics,
            tiers,
        };
        for (partition, replicas) in plan.now.iter().enumerate() {
            for broker in replicas.iter().filter(|one| **one != LEAVING) {
                counts.change(partition, *broker, 1);
            }
        }
        counts
    }

    pub(super) fn topic(&self, partition: usize) -> usize {
        self.topics[partition]
    }

    pub(super) fn tier(&self, partition: usize) -> usize {
        self.tiers[self.topics[partition]]
    }

    /// The replicas that a broker has of the topic of a partition.
    pub(super) fn in_topic(&self, partition: usize, broker: usize) -> u32 {
        self.of_topics[self.topics[partition] * self.brokers + broker]
    }

    /// The replicas that a broker has in the tier of a partition, and in the earlier ones.
    pub(super) fn in_total(&self, partition: usize, broker: usize) -> u32 {
        self.totals[self.tier(partition)][broker]
    }

    /// Whether one broker has more replicas than another in all tiers together.
    pub(super) fn has_more(&self, one: usize, other: usize) -> bool {
        (self.totals.last()).is_some_and(|totals| totals[one] > totals[other])
    }

    /// Whether a move leaves the topic of the partition as even as it is.
    pub(super) fn keeps_topic(&self, partition: usize, from: usize, to: usize) -> bool {
        self.in_topic(partition, from) > self.in_topic(partition, to)
    }

    /// Whether all numbers stay as even as they are if `giver` gives a replica to `taker`, and perhaps gets one back.
    pub(super) fn allows(
        &self,
        given: usize,
        back: Option<usize>,
        giver: usize,
        taker: usize,
    ) -> bool {
        if back.is_some_and(|back| self.topic(back) == self.topic(given)) {
            return true;
        }
        let keeps_total = |(tier, totals): (usize, &Vec<u32>)| {
            let is_given = self.tier(given) <= tier;
            let is_back = back.is_some_and(|back| self.tier(back) <= tier);
            let (from, to) = if is_given {
                (giver, taker)
            } else {
                (taker, giver)
            };
            is_given == is_back || totals[from] > totals[to]
        };
        self.keeps_topic(given, giver, taker)
            && back.is_none_or(|back| self.keeps_topic(back, taker, giver))
            && self.totals.iter().enumerate().all(keeps_total)
    }

    pub(super) fn record_move(&mut self, partition: usize, from: usize, to: usize) {
        self.change(partition, from, -1);
        self.change(partition, to, 1);
    }

    fn change(&mut self, partition: usize, broker: usize, by: i32) {
        let topic = self.topics[partition];
        let totals = self.totals[self.tiers[topic]..].iter_mut();
        let of_topic = &mut self.of_topics[topic * self.brokers + broker];
        for count in totals.map(|row| &mut row[broker]).chain([of_topic]) {
            *count = count.saturating_add_signed(by);
        }
    }
}
