use ottla_protocol::ids::TopicId;

use super::*;
use crate::group::records::CopartitionGroup;
use crate::group::topics::Topic;

/// Topics with their partitions.
#[derive(Debug)]
struct Existing(Vec<(&'static str, i32)>);

impl Topics for Existing {
    fn by_name(&self, name: &str) -> Option<Topic> {
        let (name, partitions) = self.0.iter().find(|(known, _)| *known == name)?;
        Some(Topic {
            id: TopicId::ZERO,
            name: (*name).into(),
            partitions: *partitions,
        })
    }

    fn by_id(&self, _: TopicId) -> Option<Topic> {
        None
    }

    fn names(&self) -> Vec<Arc<str>> {
        Vec::new()
    }

    fn version(&self) -> i64 {
        0
    }
}

fn internal(topics: &[(&str, i32)]) -> Vec<InternalTopic> {
    let topics = topics.iter().map(|(name, partitions)| InternalTopic {
        name: (*name).to_owned(),
        partitions: *partitions,
        ..InternalTopic::default()
    });
    topics.collect()
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn topology(subtopologies: Vec<Subtopology>) -> StreamsGroupTopologyValue {
    StreamsGroupTopologyValue {
        epoch: 0,
        subtopologies,
    }
}

/// Counts words: repartitions by word, then counts in a store.
fn word_count() -> StreamsGroupTopologyValue {
    topology(vec![
        Subtopology {
            subtopology_id: "0".into(),
            source_topics: names(&["lines"]),
            repartition_sink_topics: names(&["words"]),
            ..Subtopology::default()
        },
        Subtopology {
            subtopology_id: "1".into(),
            repartition_source_topics: internal(&[("words", 0)]),
            state_changelog_topics: internal(&[("counts", 0)]),
            ..Subtopology::default()
        },
    ])
}

/// Joins a topic of the user with a repartition topic.
fn join(source: &'static str, repartition: (&'static str, i32)) -> StreamsGroupTopologyValue {
    topology(vec![
        Subtopology {
            subtopology_id: "0".into(),
            source_topics: names(&["orders"]),
            repartition_sink_topics: names(&[repartition.0]),
            ..Subtopology::default()
        },
        Subtopology {
            subtopology_id: "1".into(),
            source_topics: names(&[source]),
            repartition_source_topics: internal(&[repartition]),
            copartition_groups: vec![CopartitionGroup {
                source_topics: vec![0],
                repartition_source_topics: vec![0],
                ..CopartitionGroup::default()
            }],
            ..Subtopology::default()
        },
    ])
}

fn partitions(topics: &[InternalTopic]) -> Vec<(&str, i32)> {
    topics
        .iter()
        .map(|topic| (&*topic.name, topic.partitions))
        .collect()
}

#[test]
fn internal_topics_get_the_partitions_of_their_sources() {
    let configured = configure(&word_count(), &Existing(vec![("lines", 5)])).unwrap();
    assert_eq!(
        partitions(&configured.missing),
        [("counts", 5), ("words", 5)]
    );
    let tasks: Vec<_> = configured
        .subtopologies
        .values()
        .map(|of| of.tasks)
        .collect();
    assert_eq!(tasks, [5, 5]);
    let is_stateful: Vec<_> = configured
        .subtopologies
        .values()
        .map(|of| of.is_stateful)
        .collect();
    assert_eq!(is_stateful, [false, true]);

    let existing = Existing(vec![("lines", 5), ("words", 5), ("counts", 5)]);
    let configured = configure(&word_count(), &existing).unwrap();
    assert_eq!(configured.missing, []);
}

#[test]
fn repartition_topics_adapt_to_the_topic_they_are_joined_with() {
    let existing = Existing(vec![("orders", 2), ("customers", 7)]);
    let configured = configure(&join("customers", ("by-customer", 0)), &existing).unwrap();
    assert_eq!(partitions(&configured.missing), [("by-customer", 7)]);
    let configured = configure(&join("customers", ("by-customer", 7)), &existing).unwrap();
    assert_eq!(partitions(&configured.missing), [("by-customer", 7)]);
    let error = configure(&join("customers", ("by-customer", 3)), &existing).unwrap_err();
    let message = "Number of partitions [3] of repartition topic [by-customer] doesn't match number of partitions [7] of the source topic.";
    assert_eq!(
        error,
        TopologyError::IncorrectlyPartitionedTopics(message.into())
    );
}

#[test]
fn missing_and_wrongly_partitioned_topics_are_reported() {
    let error = configure(&word_count(), &Existing(vec![])).unwrap_err();
    let message = "Source topics lines are missing.";
    assert_eq!(error, TopologyError::MissingSourceTopics(message.into()));

    let existing = Existing(vec![("lines", 5), ("words", 5), ("counts", 4)]);
    let error = configure(&word_count(), &existing).unwrap_err();
    let message = "Existing topic counts has different number of partitions: expected 5, found 4";
    assert_eq!(
        error,
        TopologyError::IncorrectlyPartitionedTopics(message.into())
    );

    let both = topology(vec![Subtopology {
        subtopology_id: "0".into(),
        source_topics: names(&["a", "b"]),
        copartition_groups: vec![CopartitionGroup {
            source_topics: vec![0, 1],
            ..CopartitionGroup::default()
        }],
        ..Subtopology::default()
    }]);
    let error = configure(&both, &Existing(vec![("a", 1), ("b", 2)])).unwrap_err();
    let message = "Following topics do not have the same number of partitions: [{a=1, b=2}]";
    assert_eq!(
        error,
        TopologyError::IncorrectlyPartitionedTopics(message.into())
    );
}

#[test]
fn contradictory_topologies_are_invalid() {
    let subtopology = |change: fn(&mut Subtopology)| {
        let mut subtopology = Subtopology {
            subtopology_id: "0".into(),
            source_topics: names(&["a"]),
            ..Subtopology::default()
        };
        change(&mut subtopology);
        subtopology
    };
    let table = [
        vec![subtopology(|of| of.source_topics.clear())],
        vec![subtopology(|_| ()), subtopology(|_| ())],
        vec![subtopology(|of| {
            of.repartition_source_topics = internal(&[("r", 0)])
        })],
        vec![subtopology(|of| {
            of.repartition_source_topics = internal(&[("r", -1)])
        })],
        vec![subtopology(|of| {
            of.source_topics.clear();
            of.repartition_source_topics = internal(&[("r", 0)]);
            of.repartition_sink_topics = names(&["r"]);
        })],
        vec![subtopology(|of| {
            of.copartition_groups = vec![CopartitionGroup {
                source_topics: vec![1],
                ..CopartitionGroup::default()
            }];
        })],
        vec![subtopology(|of| {
            of.copartition_groups = vec![CopartitionGroup {
                repartition_source_topics: vec![-1],
                ..CopartitionGroup::default()
            }];
        })],
    ];
    for subtopologies in table {
        let topology = topology(subtopologies);
        let configured = configure(&topology, &Existing(vec![("a", 3)]));
        assert!(
            matches!(configured, Err(TopologyError::Invalid(_))),
            "{topology:?}"
        );
    }
}

#[test]
fn long_lists_are_summarized() {
    assert_eq!(summarize(["a", "b", "c"]), "a, b, c");
    assert_eq!(
        summarize(["a", "b", "c", "d", "e"]),
        "a, b, c and 2 additional topics"
    );
}
