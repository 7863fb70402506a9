//! The members of a classic group, and what it counts of them so that no JoinGroup has to walk them.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use ottla_runtime::computation::in_order::InOrder;

use super::footprint;
use super::member::Member;
use crate::group::steps::step;
use crate::group::tally::Tally;

/// Members in the order of their ids.
#[derive(Debug, Default)]
pub(super) struct Members {
    by_id: BTreeMap<Arc<str>, Member>,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Counts {
    joined: usize,
    bytes: usize,
    protocols: Tally<Arc<str>>,
}

impl Counts {
    fn add(&mut self, member: &Member) {
        self.joined += usize::from(member.awaiting_join.is_some());
        self.bytes += footprint::member_bytes(member);
        for name in protocols(member) {
            self.protocols.add(name);
        }
    }

    fn subtract(&mut self, member: &Member) {
        self.joined -= usize::from(member.awaiting_join.is_some());
        self.bytes -= footprint::member_bytes(member);
        for name in protocols(member) {
            self.protocols.subtract(name);
        }
    }
}

fn protocols(member: &Member) -> Vec<&Arc<str>> {
    member.protocols.iter().map(|it| &it.name).distinct()
}

impl Members {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn contains_key(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    pub(super) fn get(&self, id: &str) -> Option<&Member> {
        self.by_id.get(id)
    }

    pub(super) fn get_mut(&mut self, id: &str) -> Option<MemberMut<'_>> {
        Some(MemberMut::new(self.by_id.get_mut(id)?, &mut self.counts))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Arc<str>> {
        self.values().map(|member| &member.id)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Member> {
        self.by_id.values().inspect(|_| step())
    }

    pub(super) fn change_all(&mut self, mut change: impl FnMut(&mut Member)) {
        for member in self.by_id.values_mut().inspect(|_| step()) {
            change(&mut MemberMut::new(member, &mut self.counts));
        }
    }

    pub(super) fn insert(&mut self, member: Member) {
        self.counts.add(&member);
        if let Some(replaced) = self.by_id.insert(Arc::clone(&member.id), member) {
            self.counts.subtract(&replaced);
        }
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Member> {
        let member = self.by_id.remove(id)?;
        self.counts.subtract(&member);
        Some(member)
    }

    /// Number of members that have joined and wait for the others.
    pub(super) fn joined(&self) -> usize {
        self.counts.joined
    }

    /// The memory of all members.
    pub(super) fn bytes(&self) -> usize {
        self.counts.bytes
    }

    pub(super) fn all_support(&self, protocol: &str) -> bool {
        self.counts.protocols.get(protocol) == self.len()
    }

    /// Panic unless the counts are what a walk over the members finds.
    #[cfg(test)]
    pub(super) fn recount(&self) {
        let joined = self.values().filter(|it| it.awaiting_join.is_some());
        assert_eq!(self.joined(), joined.count());
        let bytes = self.values().map(footprint::member_bytes);
        assert_eq!(self.bytes(), bytes.sum::<usize>());
        (self.counts.protocols).assert_counts(self.values().flat_map(protocols).cloned());
    }
}

/// A member that is being changed. It is counted again when this is dropped.
pub(super) struct MemberMut<'a> {
    member: &'a mut Member,
    counts: &'a mut Counts,
}

impl<'a> MemberMut<'a> {
    fn new(member: &'a mut Member, counts: &'a mut Counts) -> Self {
        counts.subtract(member);
        Self { member, counts }
    }
}

impl Deref for MemberMut<'_> {
    type Target = Member;

    fn deref(&self) -> &Member {
        self.member
    }
}

impl DerefMut for MemberMut<'_> {
    fn deref_mut(&mut self) -> &mut Member {
        self.member
    }
}

impl Drop for MemberMut<'_> {
    fn drop(&mut self) {
        self.counts.add(self.member);
    }
}
