//! The subscriptions of a group's members: topic names, regular expressions, and detection of topic changes.
//!
//! As in Kafka, heartbeats never wait for regular expressions to be resolved. New expressions, and all of them after
//! topics were created or deleted, are resolved in the background, and members receive the result with their next
//! heartbeats. Topics subscribed by name take effect immediately.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::draft::Draft;
use super::group::ConsumerGroup;
use super::member::Member;
use crate::coordinator::group::records::GroupRecord;
use crate::coordinator::group::shard_state::ShardState;
use crate::coordinator::group::timer::TimerKey;
use crate::coordinator::group::topics::{Topic, Topics, metadata_hash};

impl ConsumerGroup {
    /// The existing topics that a member subscribes to.
    pub(super) fn topics_of(&self, member: &Member, topics: &dyn Topics) -> Vec<Topic> {
        let by_regex = member
            .regex
            .as_ref()
            .and_then(|regex| self.specific.regexes.get(regex));
        let by_regex = by_regex
            .into_iter()
            .flat_map(|resolved| resolved.topics.iter().map(String::as_str));
        let names: BTreeSet<&str> = member
            .topics
            .iter()
            .map(|name| &**name)
            .chain(by_regex)
            .collect();
        names
            .into_iter()
            .filter_map(|name| topics.by_name(name))
            .collect()
    }

    /// A hash that changes whenever a subscribed topic is created, deleted or gets more partitions; 0 if there are
    /// none.
    pub(super) fn compute_metadata_hash(&self, topics: &dyn Topics) -> i64 {
        metadata_hash(self.subscribed_names(), topics)
    }

    /// The names of all topics that members subscribe to, whether or not they exist.
    pub(super) fn subscribed_names(&self) -> BTreeSet<&str> {
        let mut names: BTreeSet<&str> = BTreeSet::new();
        let mut regexes = BTreeSet::new();
        for member in self.members.values() {
            names.extend(member.topics.iter().map(|name| &**name));
            let regex = member
                .regex
                .as_deref()
                .filter(|regex| regexes.insert(*regex));
            if let Some(resolved) = regex.and_then(|regex| self.specific.regexes.get(regex)) {
                names.extend(resolved.topics.iter().map(String::as_str));
            }
        }
        names
    }

    /// Schedule the resolution of regular expressions that are new or out of date.
    pub(super) fn schedule_regex_resolution(&self, shard: &mut ShardState) {
        let version = shard.topics.version();
        let is_stale = |regex: &Arc<str>| {
            let resolved = self.specific.regexes.get(regex);
            resolved.is_none_or(|resolved| resolved.version != version)
        };
        if self.subscribed_regexes().iter().any(is_stale) {
            shard.set_timer(TimerKey::ConsumerExpressions(self.id.clone()), 0);
        }
    }

    /// Resolve the members' regular expressions, and return the records of what changed.
    pub(in crate::coordinator::group) fn resolve_regexes(
        &self,
        shard: &mut ShardState,
    ) -> Vec<GroupRecord> {
        let mut draft = Draft::new(self);
        draft.resolve_regexes(shard);
        draft.records
    }

    /// The regular expressions that members subscribe to.
    pub(super) fn subscribed_regexes(&self) -> BTreeSet<Arc<str>> {
        let members = self.members.values();
        members
            .filter_map(|member| member.regex.clone())
            .filter(|regex| !regex.is_empty())
            .collect()
    }
}
