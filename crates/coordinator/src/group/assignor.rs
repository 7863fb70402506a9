//! Server-side assignors (KIP-848), which decide which member owns which partition.
//!
//! Pure functions: their input is the members with their subscriptions and previous assignments, and the partition
//! counts of the topics.

mod group_spec;
mod range;
pub(crate) mod simple;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
#[cfg(test)]
use std::sync::Arc;

use ottla_protocol::ids::TopicId;

pub(super) use self::group_spec::GroupSpec;

/// Partitions by topic; topics without assigned partitions are left out.
pub(super) type Assignment = BTreeMap<TopicId, BTreeSet<i32>>;

/// Number of partitions in all topics.
pub(super) fn partition_count(assignment: &Assignment) -> usize {
    assignment.values().map(BTreeSet::len).sum()
}

/// The assignor's view of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg(test)]
pub(super) struct AssignorMember {
    /// The existing topics that the member subscribes to.
    pub topics: BTreeSet<TopicId>,
    /// Its previous target assignment.
    pub previous: Assignment,
}

/// Members by id.
#[cfg(test)]
pub(super) type AssignorMembers = BTreeMap<Arc<str>, AssignorMember>;

/// The supported assignors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Assignor {
    /// Balances the number of partitions per member, moving as few partitions as possible.
    Uniform,
    /// Assigns each member a contiguous range of every topic, so that equal partition indexes of different topics are
    /// co-located.
    Range,
}

impl Assignor {
    /// All assignors, the default first.
    pub(super) const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    /// The assignor with this name.
    pub(super) fn by_name(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }

    /// The assignors in `group.consumer.assignors`, which has their names or those of Apache Kafka's classes; all if it is
    /// empty.
    pub(super) fn configured(names: &[String]) -> Vec<Self> {
        let find = |name: &String| match name.rsplit('.').next() {
            Some("UniformAssignor") => Some(Self::Uniform),
            Some("RangeAssignor") => Some(Self::Range),
            _ => Self::by_name(name),
        };
        let found: Vec<Self> = names.iter().filter_map(find).collect();
        match found.is_empty() {
            true => Self::ALL.into(),
            false => found,
        }
    }

    /// The name that clients use in `server_assignor`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Assign every partition of a subscribed topic to one of its subscribers.
    #[cfg(test)]
    pub(super) fn assign(
        self,
        members: &AssignorMembers,
        sizes: &BTreeMap<TopicId, i32>,
    ) -> BTreeMap<Arc<str>, Assignment> {
        let assigned = self.assign_to(&GroupSpec::from_members(members), sizes);
        members.keys().cloned().zip(assigned).collect()
    }

    /// As [`Self::assign`], in the order of the members.
    pub(super) fn assign_to(
        self,
        group: &GroupSpec<'_>,
        sizes: &BTreeMap<TopicId, i32>,
    ) -> Vec<Assignment> {
        match self {
            Self::Uniform => uniform::assign(group, sizes),
            Self::Range => range::assign(group, sizes),
        }
    }
}

#[cfg(test)]
mod tests;
