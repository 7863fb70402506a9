//! What a consumer group counts as its members change.

use std::sync::Arc;

use ottla_protocol::ids::TopicId;
use ottla_runtime::computation::in_order::InOrder;

use super::member::Member;
use crate::group::assigned_counts::{AssignedCounts, Side};
use crate::group::assignor::Assignment;
use crate::group::subscribed_topics::SubscribedTopics;
use crate::group::tally::Tally;

/// Counts over all members.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct MemberCounts {
    pub(super) topics: SubscribedTopics,
    /// The regular expressions that they subscribe to.
    pub(super) regexes: Tally<Arc<str>>,
    /// The assignors that they prefer.
    pub(super) assignors: Tally<Arc<str>>,
    /// Number of members that use the classic protocol.
    pub(super) classic: usize,
    /// The protocols that those support.
    pub(super) protocols: Tally<String>,
    pub(super) partitions: AssignedCounts<TopicId>,
}

impl MemberCounts {
    /// Count `after` in the place of `before`. True if the group may subscribe to other topics now.
    pub(super) fn replace(&mut self, before: Option<&Member>, after: Option<&Member>) -> bool {
        let none = Member::default();
        let (before, after) = (before.unwrap_or(&none), after.unwrap_or(&none));
        self.partitions
            .replace(Side::Current, held(before), held(after));
        let assignors = [before, after].map(|member| member.server_assignor.as_ref());
        self.assignors.replace(assignors[0], assignors[1]);
        if before.classic != after.classic {
            self.classic += usize::from(after.classic.is_some());
            self.classic -= usize::from(before.classic.is_some());
            for name in protocols(after) {
                self.protocols.add(name);
            }
            for name in protocols(before) {
                self.protocols.subtract(name);
            }
        }
        let by_regex = (self.regexes).replace(before.subscribed_regex(), after.subscribed_regex());
        self.topics.replace(&before.topics, &after.topics) || by_regex
    }
}

/// The number of partitions of each topic.
pub(super) fn sizes(
    assignment: Option<&Assignment>,
) -> impl Iterator<Item = (&TopicId, usize)> + Clone {
    let topics = assignment.into_iter().flatten();
    topics.map(|(topic, partitions)| (topic, partitions.len()))
}

fn held(member: &Member) -> impl Iterator<Item = (&TopicId, usize)> + Clone {
    sizes(Some(&member.assigned)).chain(sizes(Some(&member.pending_revocation)))
}

fn protocols(member: &Member) -> Vec<&String> {
    let protocols = (member.classic.iter()).flat_map(|classic| &classic.supported_protocols);
    protocols.map(|protocol| &protocol.name).distinct()
}

#[cfg(test)]
mod recount {
    use std::collections::BTreeSet;

    use super::super::footprint::regex_bytes;
    use super::super::group::ConsumerGroup;
    use super::{held, protocols, sizes};
    use crate::group::topics::{Topics, metadata_hash};

    impl ConsumerGroup {
        /// Panic unless all that the group counts or caches is what a walk over its members finds.
        pub(in crate::group) fn recount(&self, topics: &dyn Topics) {
            self.recount_members();
            let (counts, members) = (&self.specific.counts, || self.members.values());
            (counts.topics).assert_counts(members().flat_map(|it| &it.topics));
            (counts.regexes)
                .assert_counts(members().filter_map(|it| it.subscribed_regex().cloned()));
            (counts.assignors).assert_counts(members().filter_map(|it| it.server_assignor.clone()));
            (counts.protocols).assert_counts(members().flat_map(protocols).cloned());
            let classic = members().filter(|it| it.classic.is_some());
            assert_eq!(counts.classic, classic.count());
            let target = self.target.values().flat_map(|it| sizes(Some(it)));
            (counts.partitions).assert_counts(members().flat_map(held), target);

            let regexes = &self.specific.regexes;
            let bytes = regexes.iter().map(|(regex, it)| regex_bytes(regex, it));
            assert_eq!(self.specific.regex_bytes, bytes.sum::<usize>());
            let resolved = members().filter_map(|it| regexes.get(it.regex.as_ref()?));
            let by_regex = resolved.flat_map(|it| &it.topics).map(String::as_str);
            let by_name = members().flat_map(|it| &it.topics).map(|name| &**name);
            let hash = metadata_hash(BTreeSet::from_iter(by_name.chain(by_regex)), topics);
            assert_eq!(self.compute_metadata_hash(topics), hash);
        }
    }
}
