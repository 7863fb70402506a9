//! The subscriptions of a group's members: topic names, regular expressions, and detection of topic changes.
//!
//! As in Kafka, heartbeats never wait for regular expressions to be resolved. New expressions, and all of them after
//! topics were created or deleted, are resolved in the background, and members receive the result with their next
//! heartbeats. Topics subscribed by name take effect immediately.
//!
//! With ACLs, an expression matches the topics that the member whose heartbeat has it resolved may describe. A group
//! stores one result for each expression, so members with the same expression need the same permissions, as in Kafka.
//! Kafka also uses the permissions of members that do not subscribe to the expression.

use std::collections::BTreeSet;

use ottla_protocol::ids::TopicId;

use super::draft::Draft;
use super::group::ConsumerGroup;
use super::member::Member;
use crate::group::member_state::MemberState;
use crate::group::records::{ConsumerGroupRegularExpressionValue, GroupRecord};
use crate::group::shard_state::{DueRegexes, ShardState};
use crate::group::timer::TimerKey;
use crate::group::topics::{Topics, metadata_hash};

/// With ACLs, expressions are resolved again after this time, because the members may be other users by then.
const REFRESH_INTERVAL_MS: i64 = 600_000;

impl ConsumerGroup {
    /// The names of the topics that a regular expression was found to match.
    pub(super) fn matched_by(&self, regex: &str) -> impl Iterator<Item = &str> + use<'_> {
        let resolved = self.specific.regexes.get(regex).into_iter();
        resolved.flat_map(|resolved| resolved.topics.iter().map(String::as_str))
    }

    /// A hash that changes whenever a subscribed topic is created, deleted or gets more partitions; 0 if there are
    /// none.
    pub(super) fn compute_metadata_hash(&self, topics: &dyn Topics) -> i64 {
        (self.specific.hash).get(topics, || metadata_hash(self.subscribed_names(), topics))
    }

    /// The names of all topics that members subscribe to, whether or not they exist.
    pub(super) fn subscribed_names(&self) -> BTreeSet<&str> {
        let counts = &self.specific.counts;
        let by_regex = (counts.regexes.keys()).flat_map(|regex| self.matched_by(regex));
        counts.topics.names().chain(by_regex).collect()
    }

    /// The topics that the member has, or is to get, although it no longer subscribes to them.
    pub(super) fn unsubscribed_topics(
        &self,
        member: &Member,
        topics: &dyn Topics,
    ) -> BTreeSet<TopicId> {
        // A current target has none, and only a revocation keeps a member from following it.
        if !self.needs_assignment() && member.state != MemberState::Unrevoked {
            return BTreeSet::new();
        }
        let by_name = member.topics.iter().map(|name| &**name);
        let by_regex = self.matched_by(member.regex.as_deref().unwrap_or_default());
        let subscribed: BTreeSet<&str> = by_name.chain(by_regex).collect();
        let target = self.target.get(&member.id).into_iter();
        let ids = target.chain([&member.assigned]).flat_map(|of| of.keys());
        let known = ids.filter_map(|id| topics.by_id(*id));
        let unsubscribed = known.filter(|topic| !subscribed.contains(&*topic.name));
        unsubscribed.map(|topic| topic.id).collect()
    }

    /// After a heartbeat of `sender`, schedule the resolution of regular expressions that are new or out of date.
    pub(super) fn schedule_regex_resolution(&self, shard: &mut ShardState, sender: &Member) {
        let version = shard.topics.version();
        let access = &shard.sender_access;
        let is_stale = |resolved: &ConsumerGroupRegularExpressionValue| {
            let age_ms = shard.now.wall.0.saturating_sub(resolved.timestamp);
            resolved.version != version || (access.is_some() && age_ms > REFRESH_INTERVAL_MS)
        };
        let due = self.specific.counts.regexes.keys().filter(|regex| {
            (access.is_none() || sender.regex.as_ref() == Some(*regex))
                && self.specific.regexes.get(*regex).is_none_or(is_stale)
        });
        let due: Vec<_> = due.map(|regex| (regex.clone(), access.clone())).collect();
        if !due.is_empty() {
            let of_group = shard.due_regexes.entry(self.id.clone()).or_default();
            of_group.extend(due);
            shard.set_timer(TimerKey::ConsumerExpressions(self.id.clone()), 0);
        }
    }

    /// Resolve regular expressions of the members, and return the records of what changed.
    pub(in crate::group) fn resolve_regexes(
        &self,
        shard: &mut ShardState,
        due: DueRegexes,
    ) -> Vec<GroupRecord> {
        let mut draft = Draft::new(self);
        draft.resolve_regexes(shard, due);
        draft.records
    }
}
