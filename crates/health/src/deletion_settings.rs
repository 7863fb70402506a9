//! Compares the settings that decide what a broker deletes. No I/O.
//!
//! Each broker applies its own values to its replicas. One with a shorter retention empties its replica, stays in sync, and
//! may lead later. The values come from DescribeConfigs, which every release and Apache Kafka answer, and in which dynamic
//! configs have already replaced static ones.

use std::collections::{BTreeMap, BTreeSet};

use ottla_telemetry::problem::broker_ids::named_brokers;
use ottla_telemetry::problem::{Kind, Problem, Subject};

use super::ClusterState;

/// The keys for one setting, each with its unit as a multiple of the first key's. The first that has a value counts.
type Setting = &'static [(&'static str, i64)];

/// Left out are those that only decide when something is deleted, such as the sizes of segments, and the local retention of
/// tiered topics, which may follow the size of each disk.
const SETTINGS: [Setting; 15] = [
    &[
        ("log.retention.ms", 1),
        ("log.retention.minutes", 60_000),
        ("log.retention.hours", 3_600_000),
    ],
    &[("log.retention.bytes", 1)],
    &[("log.cleanup.policy", 1)],
    &[("log.message.timestamp.type", 1)],
    &[("ottla.retention.mode", 1)],
    &[("log.cleaner.enable", 1)],
    &[("log.cleaner.delete.retention.ms", 1)],
    &[("log.cleaner.min.compaction.lag.ms", 1)],
    &[("log.cleaner.max.compaction.lag.ms", 1)],
    &[("offsets.retention.minutes", 1)],
    &[("transactional.id.expiration.ms", 1)],
    &[("producer.id.expiration.ms", 1)],
    &[("unclean.leader.election.enable", 1)],
    &[("delete.topic.enable", 1)],
    &[("ottla.topic.trash.retention.ms", 1)],
];

/// The values of one broker, in the order of [`SETTINGS`]. Apache Kafka has none for Ottla's own keys.
#[derive(Clone, Debug)]
pub struct DeletionSettings(Vec<Option<Value>>);

#[derive(Clone, Debug)]
struct Value {
    /// Equal for all values that mean the same.
    meaning: String,
    /// As `key=value`, with the key that the operator is most likely to find in the broker's file.
    shown: String,
}

impl DeletionSettings {
    /// The keys to ask a broker for.
    pub fn keys() -> impl Iterator<Item = &'static str> {
        SETTINGS.into_iter().flatten().map(|(key, _)| *key)
    }

    /// `described` returns the value that DescribeConfigs has for a key.
    pub fn from_configs(described: impl Fn(&str) -> Option<String>) -> Self {
        let values = SETTINGS.into_iter().map(|setting| {
            let set = setting.iter().filter_map(|(key, unit)| {
                let text = described(key)?;
                Some(Value {
                    meaning: meaning(&text, *unit),
                    shown: format!("{key}={text}"),
                })
            });
            let set = Vec::from_iter(set);
            let effective = set.first()?.meaning.clone();
            set.into_iter().rfind(|it| it.meaning == effective)
        });
        Self(values.collect())
    }
}

/// All negative numbers mean that there is no limit, and the order of a list does not matter.
fn meaning(text: &str, unit: i64) -> String {
    if let Ok(number) = text.trim().parse::<i64>() {
        return number.saturating_mul(unit).max(-1).to_string();
    }
    let words = BTreeSet::from_iter(text.split(',').map(|it| it.trim().to_ascii_lowercase()));
    Vec::from_iter(words).join(",")
}

impl ClusterState {
    /// Add a warning for each setting in which these brokers differ. It goes to those that have the rarest value.
    pub fn compare_settings(&mut self, brokers: &[(i32, DeletionSettings)]) {
        for (index, setting) in SETTINGS.into_iter().enumerate() {
            let mut groups = BTreeMap::<&str, (Vec<i32>, &str)>::new();
            for (id, settings) in brokers {
                if let Some(value) = &settings.0[index] {
                    let group = groups.entry(&value.meaning);
                    group.or_insert((Vec::new(), &value.shown)).0.push(*id);
                }
            }
            if groups.len() < 2 {
                continue;
            }
            let mut groups = Vec::from_iter(groups.into_values());
            groups.iter_mut().for_each(|(ids, _)| ids.sort_unstable());
            groups.sort_by_key(|(ids, _)| (ids.len(), ids[0]));
            let problem = difference(setting[0].0, &groups);
            let rarest = &groups[0].0;
            for broker in self.brokers.iter_mut().filter(|it| rarest.contains(&it.id)) {
                broker.problems.push(problem.clone());
            }
        }
    }
}

/// `groups` has the brokers for each value.
fn difference(key: &str, groups: &[(Vec<i32>, &str)]) -> Problem {
    let values = groups
        .iter()
        .map(|(ids, shown)| format!("{shown} on {}", named_brokers(ids)));
    let text = format!(
        "the brokers differ in what they delete: {}",
        Vec::from_iter(values).join(", but ")
    );
    let mut advice = format!(
        "What clients find then depends on which node leads. Give all brokers the same value, and restart those that you \
         change. `ottla cluster config --broker {} --all-configs` shows where its value comes from.",
        groups[0].0[0]
    );
    if ottla_config::key(key).is_some_and(|it| !it.is_read_only()) {
        advice += &format!(
            " `ottla cluster config --set {key}=VALUE` overrides the files of all brokers at once."
        );
    }
    Problem::new(Kind::SettingsDiffer, Subject::Cluster, text).with_advice(advice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BrokerState, assess};

    /// The findings for brokers that describe these configs.
    fn lines(described: [&str; 3]) -> Vec<String> {
        let settings = (1..).zip(described).map(|(id, configs)| {
            let value = |key: &str| {
                let mut pairs = configs.split(' ').filter_map(|it| it.split_once('='));
                Some(pairs.find(|it| it.0 == key)?.1.to_owned())
            };
            (id, DeletionSettings::from_configs(value))
        });
        let broker = |id| BrokerState {
            id,
            ..BrokerState::default()
        };
        let mut cluster = ClusterState {
            brokers: (1..=3).map(broker).collect(),
            ..ClusterState::default()
        };
        cluster.compare_settings(&Vec::from_iter(settings));
        let findings = assess(&cluster).into_iter();
        findings.map(|it| it.problem.text).collect()
    }

    #[test]
    fn all_keys_exist() {
        for key in DeletionSettings::keys() {
            assert!(ottla_config::key(key).is_some(), "{key}");
        }
    }

    #[test]
    fn values_that_mean_the_same_agree() {
        for described in [
            [
                "log.retention.hours=1",
                "log.retention.minutes=60 log.retention.hours=168",
                "log.retention.ms=3600000 log.retention.hours=5",
            ],
            [
                "log.retention.hours=-1",
                "log.retention.ms=-1",
                "log.retention.minutes=-5",
            ],
            [
                "log.cleanup.policy=compact,delete ottla.retention.mode=strict",
                "log.cleanup.policy=delete,compact ottla.retention.mode=strict",
                "log.cleanup.policy=compact,delete",
            ],
        ] {
            assert_eq!(lines(described), [""; 0]);
        }
    }

    #[test]
    fn the_rare_value_comes_first_with_the_key_that_sets_it() {
        let usual = "log.retention.hours=168 offsets.retention.minutes=9";
        let short = "log.retention.ms=60000 log.retention.minutes=1 log.retention.hours=168 offsets.retention.minutes=9";
        assert_eq!(
            lines([usual, short, usual]),
            [
                "the brokers differ in what they delete: log.retention.minutes=1 on broker 2, but log.retention.hours=168 on brokers 1,3"
            ]
        );
    }
}
