//! Decides how `min.insync.replicas` changes while topics get more replicas. No I/O.
//!
//! A partition with fewer replicas than its `min.insync.replicas` needs only all of them. Under Apache Kafka's controllers,
//! it needs more than are in sync as soon as a move adds replicas, and refuses writes with acks=all until these have
//! caught up. So such a topic is *held* at the value that is in effect, and everything is raised only after the moves.

use std::collections::BTreeMap;

pub(super) const KEY: &str = "min.insync.replicas";

/// The value of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) value: usize,
    /// Whether it follows the default of the cluster.
    pub(super) is_inherited: bool,
}

/// The values in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Settings {
    /// The default of each broker.
    pub(super) defaults: Vec<usize>,
    pub(super) topics: BTreeMap<String, Setting>,
}

/// What is done before the moves begin.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Holds {
    /// Topics with the value at which they are held.
    pub(super) held: Vec<(String, usize)>,
    /// Topics that are not held, because a second run could not know their value, which is above the wanted one.
    pub(super) stalled: Vec<String>,
}

/// What is done when the new replicas are in sync.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Raise {
    /// The new default of the cluster.
    pub(super) default: Option<usize>,
    /// Topics with their new value, or with `None` to follow the default again.
    pub(super) topics: Vec<(String, Option<usize>)>,
}

impl Settings {
    /// `growing` has the topics that get more replicas, each with the fewest that one of its partitions has now.
    pub(super) fn holds(&self, growing: &BTreeMap<&str, usize>, wanted: usize) -> Holds {
        let mut holds = Holds::default();
        for (name, replicas) in growing {
            match self.topics.get(*name).filter(|it| it.value > *replicas) {
                Some(it) if it.value <= wanted => holds.held.push(((*name).to_owned(), *replicas)),
                Some(_) => holds.stalled.push((*name).to_owned()),
                None => {}
            }
        }
        holds
    }

    /// Raises all that is below `wanted`. `held` has the settings that topics had before they were held.
    pub(super) fn raise(&self, held: &BTreeMap<String, Setting>, wanted: usize) -> Raise {
        let is_too_low = self.defaults.iter().any(|value| *value < wanted);
        // A default for the cluster overrides the files of the brokers, also one with a higher value.
        let is_raised = is_too_low && self.defaults.iter().all(|value| *value <= wanted);
        let mut raise = Raise {
            default: is_raised.then_some(wanted),
            topics: Vec::new(),
        };
        for (name, now) in &self.topics {
            let before = held.get(name);
            let follows = before.unwrap_or(now).is_inherited && (is_raised || !is_too_low);
            let is_low = now.value < wanted || now.is_inherited;
            match (before, follows) {
                (Some(_), true) if is_low => raise.topics.push((name.clone(), None)),
                (_, false) if is_low => {
                    let value = wanted.max(now.value);
                    raise.topics.push((name.clone(), Some(value)));
                }
                _ => {}
            }
        }
        raise
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    /// The default of each broker, and the own value of each topic.
    #[derive(Clone, Debug)]
    struct Cluster {
        defaults: Vec<usize>,
        own: BTreeMap<String, Option<usize>>,
    }

    impl Cluster {
        /// As the first broker describes them.
        fn settings(&self) -> Settings {
            let setting = |(name, own): (&String, &Option<usize>)| {
                let setting = Setting {
                    value: own.unwrap_or(self.defaults[0]),
                    is_inherited: own.is_none(),
                };
                (name.clone(), setting)
            };
            Settings {
                defaults: self.defaults.clone(),
                topics: self.own.iter().map(setting).collect(),
            }
        }
    }

    #[test]
    fn writes_go_on_and_nothing_ends_lower_even_after_an_interruption() {
        for seed in seeds(500) {
            let mut random = Random(seed);
            let (wanted, default) = (1 + random.index(3), 1 + random.index(3));
            let other = if random.chance(80) { default } else { 1 };
            let mut cluster = Cluster {
                defaults: vec![default, other],
                own: BTreeMap::new(),
            };
            let mut growing = BTreeMap::new();
            for name in ["a", "b", "c", "d"] {
                let own = random.chance(50).then(|| 1 + random.index(3));
                cluster.own.insert(name.to_owned(), own);
                growing.extend(random.chance(70).then(|| (name, 1 + random.index(2))));
            }
            let first = cluster.settings();
            let (holds, mut held) = (first.holds(&growing, wanted), BTreeMap::new());
            for (name, value) in holds.held {
                held.insert(name.clone(), first.topics[&name]);
                cluster.own.insert(name, Some(value));
            }
            for (name, replicas) in &growing {
                let (before, now) = (first.topics[*name], cluster.settings().topics[*name]);
                let is_stalled = holds.stalled.iter().any(|it| it == name);
                assert_eq!(is_stalled, before.value > wanted.max(*replicas));
                assert!(is_stalled || now.value == before.value.min(*replicas));
            }
            let is_interrupted = random.chance(50);
            if is_interrupted {
                held.clear();
            }
            let raise = cluster.settings().raise(&held, wanted);
            if let Some(value) = raise.default {
                assert!(cluster.defaults.iter().all(|before| *before <= value));
                cluster.defaults.fill(value);
            }
            cluster.own.extend(raise.topics);
            let last = cluster.settings();
            for (name, before) in &first.topics {
                assert_eq!(last.topics[name].value, before.value.max(wanted));
                let lowest = cluster.own[name].unwrap_or(cluster.defaults[1]);
                assert!(lowest >= wanted, "{cluster:?}");
                let keeps_source = last.topics[name].is_inherited == before.is_inherited;
                assert!(keeps_source || is_interrupted || default != other);
            }
            assert_eq!(last.raise(&BTreeMap::new(), wanted), Raise::default());
        }
    }
}
