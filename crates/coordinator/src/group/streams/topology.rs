//! Checks the topology of an application against the topics of the cluster, and decides the number of partitions of its
//! internal topics (`InternalTopicManager`).
//!
//! | topic | partitions |
//! |---|---|
//! | source topic of the user | must exist |
//! | repartition topic | as many as the application asks for, or the most of any source of a subtopology that writes it |
//! | topics of a copartition group | all the same; only repartition topics can be adapted |
//! | changelog | as many as its subtopology has tasks: the most of any of its sources |

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::assignor::AssignorSubtopology;
use crate::group::records::{InternalTopic, StreamsGroupTopologyValue, Subtopology};
use crate::group::topics::Topics;

/// Number of topics named in a message.
const NAMED: usize = 3;

/// A topology whose source topics exist.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ConfiguredTopology {
    /// Tasks of the subtopologies.
    pub(super) subtopologies: BTreeMap<Arc<str>, AssignorSubtopology>,
    /// Partitions of the internal topics.
    pub(super) partitions: BTreeMap<String, i32>,
    /// Internal topics that do not exist yet, with their partitions.
    pub(super) missing: Vec<InternalTopic>,
}

/// Why the tasks of a topology cannot be assigned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TopologyError {
    /// The topology contradicts itself.
    Invalid(String),
    /// Topics that the application reads do not exist.
    MissingSourceTopics(String),
    /// Topics have the wrong number of partitions.
    IncorrectlyPartitionedTopics(String),
}

type Partitions = BTreeMap<String, i32>;

/// Check a topology, and decide the partitions of its internal topics.
pub(super) fn configure(
    topology: &StreamsGroupTopologyValue,
    topics: &dyn Topics,
) -> Result<ConfiguredTopology, TopologyError> {
    check_source_topics(topology, topics)?;
    let existing = |name: &str| topics.by_name(name).map(|topic| topic.partitions);
    let mut decided = repartition_topics(topology, &existing)?;
    let internal: HashMap<&str, bool> = repartition_sources(topology)
        .map(|topic| (&*topic.name, topic.partitions != 0))
        .collect();
    for subtopology in &topology.subtopologies {
        for group in &subtopology.copartition_groups {
            let names = copartitioned(subtopology, group)?;
            enforce_copartitioning(&names, &internal, &mut decided, &existing)?;
        }
    }
    let mut subtopologies = BTreeMap::new();
    for subtopology in &topology.subtopologies {
        let counts = sources(subtopology)
            .filter_map(|name| existing(name).or_else(|| decided.get(name).copied()));
        let id = &subtopology.subtopology_id;
        let tasks = counts.max().ok_or_else(|| {
            TopologyError::Invalid(format!("No source topics found for subtopology {id}"))
        })?;
        for changelog in &subtopology.state_changelog_topics {
            decided.insert(changelog.name.clone(), tasks);
        }
        let is_stateful = !subtopology.state_changelog_topics.is_empty();
        let of = AssignorSubtopology { tasks, is_stateful };
        if subtopologies.insert(Arc::from(&**id), of).is_some() {
            let message = format!("There are several subtopologies {id}.");
            return Err(TopologyError::Invalid(message));
        }
    }
    let missing = missing_topics(topology, &decided, &existing)?;
    Ok(ConfiguredTopology {
        subtopologies,
        partitions: decided,
        missing,
    })
}

/// All topics that the application uses.
pub(super) fn required_topics(topology: &StreamsGroupTopologyValue) -> BTreeSet<&str> {
    let subtopologies = topology.subtopologies.iter();
    subtopologies
        .flat_map(|subtopology| {
            let changelogs = subtopology.state_changelog_topics.iter();
            sources(subtopology).chain(changelogs.map(|topic| &*topic.name))
        })
        .collect()
}

/// The topics that a subtopology reads, internal ones too.
pub(super) fn sources(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let internal = subtopology.repartition_source_topics.iter();
    let of_user = subtopology.source_topics.iter().map(String::as_str);
    of_user.chain(internal.map(|topic| &*topic.name))
}

/// The first few names, for a message.
pub(super) fn summarize<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    let shown = names[..names.len().min(NAMED)].join(", ");
    match names.len().saturating_sub(NAMED) {
        0 => shown,
        more => format!("{shown} and {more} additional topics"),
    }
}

fn check_source_topics(
    topology: &StreamsGroupTopologyValue,
    topics: &dyn Topics,
) -> Result<(), TopologyError> {
    let names = topology.subtopologies.iter();
    let missing: BTreeSet<&str> = names
        .flat_map(|subtopology| &subtopology.source_topics)
        .filter(|name| topics.by_name(name).is_none())
        .map(String::as_str)
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let message = format!("Source topics {} are missing.", summarize(missing));
    Err(TopologyError::MissingSourceTopics(message))
}

/// The partitions of repartition topics. Those without a fixed number depend on the subtopologies that write them, which
/// may read repartition topics themselves.
fn repartition_topics(
    topology: &StreamsGroupTopologyValue,
    existing: &impl Fn(&str) -> Option<i32>,
) -> Result<Partitions, TopologyError> {
    let mut decided = Partitions::new();
    for topic in repartition_sources(topology).filter(|topic| topic.partitions != 0) {
        if topic.partitions < 0 {
            let message = format!(
                "Topic {} cannot have a negative partition count.",
                topic.name
            );
            return Err(TopologyError::Invalid(message));
        }
        decided.insert(topic.name.clone(), topic.partitions);
    }
    loop {
        let (mut is_incomplete, mut has_progress) = (false, false);
        for subtopology in &topology.subtopologies {
            let sinks = subtopology.repartition_sink_topics.iter();
            let open: Vec<&String> = sinks.filter(|name| !decided.contains_key(*name)).collect();
            if open.is_empty() {
                continue;
            }
            let internal = subtopology.repartition_source_topics.iter();
            let internal = internal.filter_map(|topic| decided.get(&topic.name).copied());
            let of_user = subtopology.source_topics.iter();
            let of_user = of_user.filter_map(|name| existing(name));
            match internal.chain(of_user).max() {
                Some(partitions) => {
                    decided.extend(open.into_iter().map(|name| (name.clone(), partitions)));
                    has_progress = true;
                }
                None => is_incomplete = true,
            }
        }
        if !is_incomplete {
            break;
        }
        if !has_progress {
            let message = "Failed to compute number of partitions for all repartition topics. There may be loops in the topology that cannot be resolved.";
            return Err(TopologyError::Invalid(message.to_owned()));
        }
    }
    match repartition_sources(topology).all(|topic| decided.contains_key(&topic.name)) {
        true => Ok(decided),
        false => {
            let message = "Failed to compute number of partitions for all repartition topics, because a repartition source topic is never used as a sink topic.";
            Err(TopologyError::Invalid(message.to_owned()))
        }
    }
}

fn repartition_sources(
    topology: &StreamsGroupTopologyValue,
) -> impl Iterator<Item = &InternalTopic> {
    let subtopologies = topology.subtopologies.iter();
    subtopologies.flat_map(|subtopology| &subtopology.repartition_source_topics)
}

/// The names of the topics of a copartition group.
fn copartitioned<'a>(
    subtopology: &'a Subtopology,
    group: &crate::group::records::CopartitionGroup,
) -> Result<BTreeSet<&'a str>, TopologyError> {
    let at = |index: &i16| usize::try_from(*index).unwrap_or(usize::MAX);
    let of_user = group.source_topics.iter();
    let of_user = of_user.map(|index| {
        let name = subtopology.source_topics.get(at(index));
        name.map(String::as_str)
    });
    let internal = group.repartition_source_topics.iter();
    let internal = internal.map(|index| {
        let topic = subtopology.repartition_source_topics.get(at(index));
        topic.map(|topic| &*topic.name)
    });
    of_user
        .chain(internal)
        .collect::<Option<_>>()
        .ok_or_else(|| {
            let id = &subtopology.subtopology_id;
            TopologyError::Invalid(format!(
                "A copartition group of subtopology {id} is invalid."
            ))
        })
}

/// Make all topics of a copartition group have the same number of partitions (`CopartitionedTopicsEnforcer`). `internal`
/// has the repartition topics, and whether the application fixes their partitions.
fn enforce_copartitioning(
    names: &BTreeSet<&str>,
    internal: &HashMap<&str, bool>,
    decided: &mut Partitions,
    existing: &impl Fn(&str) -> Option<i32>,
) -> Result<(), TopologyError> {
    let count = |name: &str| {
        existing(name)
            .or_else(|| decided.get(name).copied())
            .unwrap_or(0)
    };
    let all_of = |wanted: &dyn Fn(&str) -> bool| -> BTreeMap<&str, i32> {
        let names = names.iter().filter(|name| wanted(name));
        names
            .map(|name| (*name, count(name)))
            .collect::<BTreeMap<_, _>>()
    };
    let of_user = all_of(&|name| !internal.contains_key(name));
    let fixed = all_of(&|name| internal.get(name) == Some(&true));
    let partitions = match (of_user.is_empty(), fixed.is_empty()) {
        (false, _) => same_count(&of_user)?,
        (true, false) => same_count(&fixed)?,
        (true, true) => all_of(&|_| true).into_values().max().unwrap_or(0),
    };
    if let Some((name, found)) = fixed.iter().find(|(_, found)| **found != partitions) {
        let message = format!(
            "Number of partitions [{found}] of repartition topic [{name}] doesn't match number of partitions [{partitions}] of the source topic."
        );
        return Err(TopologyError::IncorrectlyPartitionedTopics(message));
    }
    let adapted = names.iter().filter(|name| internal.contains_key(*name));
    decided.extend(adapted.map(|name| ((*name).to_owned(), partitions)));
    Ok(())
}

fn same_count(topics: &BTreeMap<&str, i32>) -> Result<i32, TopologyError> {
    let mut counts = topics.values();
    let first = counts.next().copied().unwrap_or(0);
    if counts.all(|count| *count == first) {
        return Ok(first);
    }
    let topics: Vec<String> = topics
        .iter()
        .map(|(name, count)| format!("{name}={count}"))
        .collect();
    let message = format!(
        "Following topics do not have the same number of partitions: [{{{}}}]",
        topics.join(", ")
    );
    Err(TopologyError::IncorrectlyPartitionedTopics(message))
}

/// The internal topics to create. Existing ones must have the expected number of partitions.
fn missing_topics(
    topology: &StreamsGroupTopologyValue,
    decided: &Partitions,
    existing: &impl Fn(&str) -> Option<i32>,
) -> Result<Vec<InternalTopic>, TopologyError> {
    let mut missing = BTreeMap::new();
    for subtopology in &topology.subtopologies {
        let repartition = subtopology.repartition_source_topics.iter();
        for topic in repartition.chain(&subtopology.state_changelog_topics) {
            let name = &topic.name;
            let expected = decided.get(name).copied().unwrap_or(topic.partitions);
            match existing(name) {
                None => {
                    let topic = InternalTopic {
                        partitions: expected,
                        ..topic.clone()
                    };
                    missing.insert(name, topic);
                }
                Some(found) if found != expected => {
                    let message = format!(
                        "Existing topic {name} has different number of partitions: expected {expected}, found {found}"
                    );
                    return Err(TopologyError::IncorrectlyPartitionedTopics(message));
                }
                Some(_) => {}
            }
        }
    }
    Ok(missing.into_values().collect())
}

#[cfg(test)]
mod tests;
