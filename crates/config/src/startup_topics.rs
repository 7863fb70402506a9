//! The value of `ottla.create.topics`: the topics that the broker creates at its start.
//!
//! A topic is `NAME:PARTITIONS:REPLICAS:CONFIG:CONFIG...`, of which all but the name may be empty or missing. A config is
//! a cleanup policy or `KEY=VALUE`. That includes the syntax of `KAFKA_CREATE_TOPICS` in the image `wurstmeister/kafka`,
//! whose users append `--config KEY=VALUE` to the policy.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::TopicName;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::topic::topic_key;
use super::{BrokerConfig, topic_name, units};
use crate::key_name;

pub const KEY: &str = "ottla.create.topics";
const POLICY: &str = "cleanup.policy";

/// A topic that is to exist. `None` means the default, see [`BrokerConfig::with_own_defaults`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartupTopic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    pub configs: BTreeMap<String, String>,
}

impl StartupTopic {
    /// The topic as a part of a CreateTopics request.
    pub fn creatable(&self) -> CreatableTopic {
        let text = |text: &String| StrBytes::from_string(text.clone());
        let config = |(name, value)| {
            let config = CreatableTopicConfig::default().with_name(text(name));
            config.with_value(Some(text(value)))
        };
        CreatableTopic::default()
            .with_name(TopicName(text(&self.name)))
            .with_num_partitions(self.partitions.unwrap_or(-1))
            .with_replication_factor(self.replicas.unwrap_or(-1))
            .with_configs(self.configs.iter().map(config).collect())
    }
}

impl BrokerConfig {
    /// The topics of `ottla.create.topics`.
    pub fn startup_topics(&self) -> Vec<StartupTopic> {
        parse(&self.ottla.ottla_create_topics).unwrap_or_default()
    }

    /// Complete a topic that this broker creates by itself (KIP-1211). `num.partitions` and `default.replication.factor`
    /// apply if they are set here. Otherwise the number stays -1, and the controller uses its own default.
    pub fn with_own_defaults(&self, mut topic: CreatableTopic) -> CreatableTopic {
        if topic.num_partitions == -1 && self.setting(key_name!("num.partitions")).is_some() {
            topic.num_partitions = self.node.num_partitions;
        }
        if topic.replication_factor == -1
            && self
                .setting(key_name!("default.replication.factor"))
                .is_some()
        {
            let factor = self.node.default_replication_factor;
            topic.replication_factor = i16::try_from(factor).unwrap_or(i16::MAX);
        }
        topic
    }

    pub(super) fn startup_topics_fault(&self) -> Option<String> {
        let fault = parse(&self.ottla.ottla_create_topics).err()?;
        Some(format!("{KEY}: {fault}"))
    }
}

fn parse(text: &str) -> Result<Vec<StartupTopic>, String> {
    let mut names = BTreeSet::new();
    let topic = |entry: String| {
        let topic = topic(&entry).map_err(|fault| format!("in '{entry}': {fault}"))?;
        match names.insert(topic.name.clone()) {
            true => Ok(topic),
            false => Err(format!("the topic {} is listed twice", topic.name)),
        }
    };
    entries(text).into_iter().map(topic).collect()
}

/// The text of each topic. The comma in `compact,delete` does not separate topics.
fn entries(text: &str) -> Vec<String> {
    // The list form of a Compose file keeps the quotes around a value.
    let text = text.trim().trim_matches(['"', '\'']);
    let mut entries: Vec<String> = Vec::new();
    // Lists that were joined have a byte-order mark each.
    for line in text.split([';', '\n', '\r', '\u{feff}']) {
        let mut ends_with_policy = false;
        for piece in line.split(',').map(str::trim) {
            let first_word = piece.split([':', ' ']).next().unwrap_or_default();
            let has_number = piece[first_word.len()..]
                .strip_prefix(':')
                .is_some_and(|rest| rest.starts_with(|next: char| next.is_ascii_digit()));
            match entries.last_mut() {
                Some(last) if ends_with_policy && is_policy(first_word) && !has_number => {
                    *last = format!("{last},{piece}");
                }
                _ if piece.is_empty() => {}
                _ => entries.push(piece.to_owned()),
            }
            let last_word = piece.rsplit_once([':', '=']);
            ends_with_policy = last_word.is_some_and(|(_, word)| is_policy(word.trim()));
        }
    }
    entries
}

fn is_policy(word: &str) -> bool {
    matches!(word, "compact" | "delete")
}

fn topic(entry: &str) -> Result<StartupTopic, String> {
    let mut fields = entry.splitn(4, ':').map(str::trim);
    let mut next = || fields.next().unwrap_or_default();
    let name = next();
    topic_name::validate(name)?;
    let partitions = count(next(), "partitions")?;
    let replicas = count(next(), "replicas")?;
    let words = next().split([':', ' ', '\t']);
    let words = words.map(|word| word.strip_prefix("--config=").unwrap_or(word));
    let words = words.filter(|word| !matches!(*word, "" | "--config"));
    Ok(StartupTopic {
        name: name.to_owned(),
        partitions,
        replicas,
        configs: words.map(config).collect::<Result<_, _>>()?,
    })
}

fn count<T: FromStr + Default + PartialOrd>(text: &str, what: &str) -> Result<Option<T>, String> {
    match text.parse() {
        _ if text.is_empty() => Ok(None),
        Ok(count) if count > T::default() => Ok(Some(count)),
        _ => Err(format!(
            "'{text}' is not a number of {what}; write NAME:PARTITIONS:REPLICAS, with commas between topics"
        )),
    }
}

fn config(word: &str) -> Result<(String, String), String> {
    let (name, value) = word.split_once('=').unwrap_or((POLICY, word));
    let key = topic_key(name).ok_or_else(|| format!("{name} is not a config of topics"))?;
    let value = units::plain(name, value).map_err(|fault| format!("{name}: {fault}"))?;
    key.parse(&value).map_err(|fault| fault.to_string())?;
    Ok((name.to_owned(), value))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    fn shown(text: &str) -> Result<String, String> {
        let show = |topic: StartupTopic| {
            let (partitions, replicas) = (topic.partitions, topic.replicas);
            let counts = (partitions.unwrap_or(0), replicas.unwrap_or(0));
            format!("{} {counts:?} {:?}", topic.name, topic.configs)
        };
        Ok(parse(text)?
            .into_iter()
            .map(show)
            .collect::<Vec<_>>()
            .join(" | "))
    }

    #[test]
    fn only_defaults_that_the_broker_sets_replace_those_of_the_controller() {
        let partitions = ("num.partitions", "1");
        let replicas = ("default.replication.factor", "2");
        for (set, topic, expected) in [
            (&[][..], "t", (-1, -1)),
            (&[partitions], "t", (1, -1)),
            (&[replicas], "t", (-1, 2)),
            (&[partitions, replicas], "t:6:3", (6, 3)),
        ] {
            let config = BrokerConfig::with_overrides(set.iter().copied()).unwrap();
            let topic = config.with_own_defaults(parse(topic).unwrap()[0].creatable());
            assert_eq!((topic.num_partitions, topic.replication_factor), expected);
        }
    }

    #[test]
    fn all_fields_are_read() {
        let both = r#"a (1, 1) {"cleanup.policy": "compact,delete"}"#;
        let kept = r#"a (1, 1) {"cleanup.policy": "delete", "retention.ms": "1000"}"#;
        for (text, expected) in [
            ("", ""),
            ("a", "a (0, 0) {}"),
            ("\u{feff}a\r\n\u{feff}b", "a (0, 0) {} | b (0, 0) {}"),
            ("a:3,b::2,", "a (3, 0) {} | b (0, 2) {}"),
            ("\"a:3:1\"", "a (3, 1) {}"),
            ("a:1:1:compact,delete", both),
            ("a:1:1:cleanup.policy=compact, delete", both),
            ("a:1:1:delete --config=retention.ms=1000", kept),
            ("a:1:1:delete --config retention.ms=1000", kept),
            ("a:1:1:delete:retention.ms=1s", kept),
            ("a:1,delete", "a (1, 0) {} | delete (0, 0) {}"),
            (
                "a:::compact,delete:2",
                r#"a (0, 0) {"cleanup.policy": "compact"} | delete (2, 0) {}"#,
            ),
        ] {
            assert_eq!(shown(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn faults_are_named() {
        for (text, words) in [
            ("a b", "in 'a b'"),
            (":1:1", "in ':1:1'"),
            ("a:0", "not a number of partitions"),
            ("a:1:1 b:1:1", "'1 b' is not a number of replicas"),
            ("a:1:99999", "not a number of replicas"),
            ("a:1:1:shred", "cleanup.policy"),
            ("a:1:1:retention=1", "retention is not a config"),
            ("a,b,a", "a is listed twice"),
        ] {
            let fault = shown(text).unwrap_err();
            assert!(fault.contains(words), "{text}: {fault}");
        }
    }

    #[test]
    fn all_separators_give_the_same_topics() {
        let topics = ["a", "b:2", "c:1:1:compact", "d:::compact,delete", "e.f:3:3"];
        for seed in seeds(50) {
            let mut random = Random(seed);
            let mut text = String::new();
            for topic in topics {
                text += topic;
                text += random.one_of(&[",", ", ", ";", "\n", ",\r\n", "\n\n ", " ,,"]);
            }
            assert_eq!(parse(&text), parse(&topics.join(";")), "seed {seed}");
            assert_eq!(parse(&text).unwrap().len(), topics.len());
        }
    }

    #[test]
    fn no_text_causes_a_panic() {
        for seed in seeds(500) {
            let mut random = Random(seed);
            let words = [
                "a", ":", ",", "=", " ", "1", "é", "delete", "\"", "--config",
            ];
            let text: String = (0..12).map(|_| random.one_of(&words)).collect();
            for topic in parse(&text).unwrap_or_default() {
                assert_eq!(topic_name::validate(&topic.name), Ok(()), "seed {seed}");
            }
        }
    }
}
