//! The input of an assignor (`GroupSpec`). Most members of a group subscribe to the same topics, so each subscription is
//! stored, and looked at, only once.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::ids::TopicId;

use super::Assignment;
#[cfg(test)]
use super::AssignorMembers;

static NOTHING: Assignment = Assignment::new();

/// The members of a group, in the order of their ids.
#[derive(Debug, Default)]
pub(in crate::group) struct GroupSpec<'a> {
    /// The existing topics of each subscription.
    pub(super) subscriptions: Vec<BTreeSet<TopicId>>,
    pub(super) members: Vec<MemberSpec<'a>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct MemberSpec<'a> {
    /// The index of its subscription.
    pub(super) subscription: usize,
    /// Its previous target assignment.
    pub(super) previous: &'a Assignment,
}

impl<'a> GroupSpec<'a> {
    /// Members with their subscriptions and previous assignments. `topics_of` is called once for equal subscriptions.
    pub(in crate::group) fn new<S: Ord + Copy>(
        members: impl Iterator<Item = (S, Option<&'a Assignment>)>,
        topics_of: impl Fn(S) -> BTreeSet<TopicId>,
    ) -> Self {
        let (mut spec, mut indexes) = (Self::default(), BTreeMap::new());
        for (subscription, previous) in members {
            let index = indexes.entry(subscription).or_insert_with(|| {
                spec.subscriptions.push(topics_of(subscription));
                spec.subscriptions.len() - 1
            });
            spec.members.push(MemberSpec {
                subscription: *index,
                previous: previous.unwrap_or(&NOTHING),
            });
        }
        spec
    }

    #[cfg(test)]
    pub(super) fn from_members(members: &'a AssignorMembers) -> Self {
        let members = members.values();
        let members = members.map(|member| (&member.topics, Some(&member.previous)));
        Self::new(members, BTreeSet::clone)
    }

    pub(super) fn topics_of(&self, member: &MemberSpec<'_>) -> &BTreeSet<TopicId> {
        &self.subscriptions[member.subscription]
    }

    /// The indexes of the subscriptions that have each topic.
    pub(super) fn subscriptions_by_topic(&self) -> BTreeMap<TopicId, Vec<usize>> {
        let mut by_topic = BTreeMap::<TopicId, Vec<usize>>::new();
        for (index, topics) in self.subscriptions.iter().enumerate() {
            for topic in topics {
                by_topic.entry(*topic).or_default().push(index);
            }
        }
        by_topic
    }
}
