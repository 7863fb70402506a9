//! Limits the rate at which moving replicas are copied, with the same configs as `kafka-reassign-partitions`: a topic
//! lists its throttled replicas as `PARTITION:BROKER`, and each broker has a rate.
//!
//! A later run must remove what an interrupted one has set, and nothing else. So the list of leaders also has entries for a
//! partition that cannot exist: `MARK:MARK` says that the lists of this topic are ours, and `MARK:B` that the rates of broker
//! B are. `LOCAL_MARK:B` says the same of its rate for moves between directories. Lists are set before rates and removed after them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use ottla_client::{Client, ClientError, Move};
use ottla_protocol::messages::BrokerId;

use super::layout::Layout;
use crate::configs;
use crate::configs::{BROKER, Change, OF_BROKER, TOPIC};

const LISTS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];
const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const LOCAL_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const MARK: i32 = i32::MAX;
const LOCAL_MARK: i32 = MARK - 1;
/// Controllers refuse values of more than 32,767 bytes.
const MAX_LIST: usize = 32_000;

/// The throttles in a cluster.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// Topics and brokers with configs from this command.
    topics: BTreeSet<String>,
    /// Each with the mark for the kind of its rates.
    brokers: BTreeSet<(i32, i32)>,
    /// Topics with lists from somebody else.
    foreign: BTreeSet<String>,
}

impl Throttle {
    /// Finds what earlier runs have left.
    pub(super) async fn find(client: &Client, layout: &Layout) -> Result<Self, ClientError> {
        let (connection, mut found) = (client.any().await?, Self::default());
        for topic in configs::describe(&connection, TOPIC, &layout.topics(), &LISTS).await? {
            let lists = LISTS.map(|key| configs::value(&topic.configs, key).unwrap_or_default());
            found.note(&topic.resource_name, lists);
        }
        Ok(found)
    }

    fn note(&mut self, topic: &str, lists: [&str; 2]) {
        let mut is_own = false;
        for entry in lists[0].split(',') {
            if let Some((partition, broker)) = entry.trim().split_once(':')
                && let (Ok(mark @ LOCAL_MARK..), Ok(broker)) =
                    (partition.parse::<i32>(), broker.parse::<i32>())
            {
                is_own = true;
                self.brokers
                    .extend((broker != MARK).then_some((mark, broker)));
            }
        }
        if is_own {
            self.topics.insert(topic.to_owned());
        } else if lists.iter().any(|list| !list.is_empty()) {
            self.foreign.insert(topic.to_owned());
        }
    }

    /// Whether this command has set any.
    pub(super) fn is_set(&self) -> bool {
        !self.topics.is_empty()
    }

    /// Limits what each broker sends and receives for `moves` to `rate` bytes per second. Those of a topic must follow each
    /// other. `local` has the topic and the broker of each move between directories, which get the same rate.
    pub(super) async fn set(
        &mut self,
        client: &Client,
        layout: &Layout,
        moves: &[Move],
        local: &[(String, i32)],
        rate: u64,
    ) -> Result<(), ClientError> {
        let mut topics = BTreeMap::new();
        let mut involved = BTreeSet::new();
        for moves in moves.chunk_by(|one, next| one.partition.topic == next.partition.topic) {
            let name = &moves[0].partition.topic;
            if moves.iter().all(|one| one.added().is_empty()) {
                continue;
            }
            if self.foreign.contains(name) {
                eprintln!("Topic {name} has throttled replicas already; they stay as they are.");
                continue;
            }
            for one in moves {
                involved.extend(one.before.iter().chain(&one.after).map(|id| (MARK, *id)));
            }
            topics.insert(name, moves);
        }
        for (name, id) in local
            .iter()
            .filter(|(name, _)| !self.foreign.contains(name))
        {
            involved.insert((LOCAL_MARK, *id));
            topics.entry(name).or_default();
        }
        for (mark, id) in involved
            .into_iter()
            .filter(|(_, id)| layout.is_running(*id))
        {
            let connection = client.broker(BrokerId(id)).await?;
            let mut set = configs::resource_configs(&connection, BROKER, &id.to_string()).await?;
            set.retain(|one| one.config_source == OF_BROKER && rates(mark).contains(&&*one.name));
            if set.is_empty() {
                self.brokers.insert((mark, id));
            } else if !self.brokers.contains(&(mark, id)) {
                eprintln!("Broker {id} has a throttle already; its rate stays as it is.");
            }
        }
        let mut resources = Vec::new();
        for (name, moves) in topics {
            self.topics.insert(name.clone());
            resources.push((name.clone(), both(LISTS, self.lists(moves).map(Some))));
        }
        configs::alter(&*client.any().await?, TOPIC, &resources).await?;
        self.set_rates(client, layout, Some(rate)).await
    }

    /// The throttled leaders and followers of a topic. If they are too many to be listed, all its followers are throttled.
    fn lists(&self, moves: &[Move]) -> [String; 2] {
        let (mut leaders, mut followers) = (format!("{MARK}:{MARK}"), String::new());
        for (mark, broker) in &self.brokers {
            let _ = write!(leaders, ",{mark}:{broker}");
        }
        for one in moves {
            let (index, added) = (one.partition.partition, one.added());
            for broker in &one.before {
                if !added.is_empty() && leaders.len() < MAX_LIST {
                    let _ = write!(leaders, ",{index}:{broker}");
                }
            }
            for broker in added {
                let _ = write!(followers, ",{index}:{broker}");
            }
        }
        let followers = match followers.len() {
            ..MAX_LIST => followers.trim_start_matches(','),
            _ => "*",
        };
        [leaders, followers.to_owned()]
    }

    async fn set_rates(
        &self,
        client: &Client,
        layout: &Layout,
        rate: Option<u64>,
    ) -> Result<(), ClientError> {
        let rate = rate.map(|rate| rate.to_string());
        for (mark, id) in &self.brokers {
            if !layout.is_running(*id) {
                eprintln!(
                    "Broker {id} is not running, so it keeps its throttle. When it runs again, remove that with \
                     `ottla cluster config --broker {id} --delete {}`.",
                    rates(*mark).join(" --delete ")
                );
                continue;
            }
            let changes = rates(*mark)
                .iter()
                .map(|key| ((*key).to_owned(), rate.clone()));
            let resource = (id.to_string(), changes.collect());
            configs::alter(&*client.broker(BrokerId(*id)).await?, BROKER, &[resource]).await?;
        }
        Ok(())
    }

    /// Removes all that this command has set, in this run or an earlier one.
    pub(super) async fn remove(&mut self, client: &Client) -> Result<(), ClientError> {
        if !self.is_set() {
            return Ok(());
        }
        let layout = Layout::read(client).await?;
        self.set_rates(client, &layout, None).await?;
        let mut resources = Vec::new();
        for name in layout.topics() {
            if self.topics.contains(&name) {
                resources.push((name, both(LISTS, [None, None])));
            }
        }
        configs::alter(&*client.any().await?, TOPIC, &resources).await?;
        self.topics.clear();
        self.brokers.clear();
        Ok(())
    }
}

/// The keys of the rates that have this mark.
const fn rates(mark: i32) -> &'static [&'static str] {
    if mark == MARK { &RATES } else { &[LOCAL_RATE] }
}

fn both(keys: [&str; 2], values: [Option<String>; 2]) -> Vec<Change> {
    keys.map(str::to_owned).into_iter().zip(values).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::topic_partition;

    fn moves(count: i32) -> Vec<Move> {
        let one = |index| Move {
            partition: topic_partition("t", index),
            before: vec![1, 2],
            after: if index == 1 { vec![2, 1] } else { vec![3, 2] },
        };
        (0..count).map(one).collect()
    }

    #[test]
    fn a_later_run_recognizes_its_own_throttles_only() {
        let mut first = Throttle::default();
        first
            .brokers
            .extend([(LOCAL_MARK, 2), (MARK, 1), (MARK, 3)]);
        let [leaders, followers] = first.lists(&moves(3));
        assert!(leaders.ends_with(":3,0:1,0:2,2:1,2:2"), "{leaders}");
        assert_eq!(followers, "0:3,2:3");
        let mut later = Throttle::default();
        later.note("none", ["", ""]);
        later.note("other", ["0:2", "*"]);
        assert!(!later.is_set());
        later.note("t", [&leaders, &followers]);
        assert_eq!(later.brokers, first.brokers);
        assert_eq!(Vec::from_iter(later.topics), ["t"]);
        assert_eq!(Vec::from_iter(later.foreign), ["other"]);
    }

    #[test]
    fn the_lists_of_a_large_topic_fit_into_a_config() {
        let [leaders, followers] = Throttle::default().lists(&moves(100_000));
        assert!(leaders.len() <= 32_767);
        assert_eq!(followers, "*");
    }
}
