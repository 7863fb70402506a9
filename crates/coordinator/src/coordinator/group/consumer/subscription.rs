//! The subscriptions of a group's members: topic names, regular expressions, and detection of topic changes.
//!
//! As in Kafka, heartbeats never wait for regular expressions to be resolved. New expressions, and all of them after
//! topics were created or deleted, are resolved in the background, and members receive the result with their next
//! heartbeats. Topics subscribed by name take effect immediately.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::draft::Draft;
use super::group::ConsumerGroup;
use crate::coordinator::group::records::GroupRecord;
use crate::coordinator::group::shard_state::ShardState;
use crate::coordinator::group::timer::TimerKey;
use crate::coordinator::group::topics::{Topics, metadata_hash};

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

    /// Schedule the resolution of regular expressions that are new or out of date.
    pub(super) fn schedule_regex_resolution(&self, shard: &mut ShardState) {
        let version = shard.topics.version();
        let is_stale = |regex: &Arc<str>| {
            let resolved = self.specific.regexes.get(regex);
            resolved.is_none_or(|resolved| resolved.version != version)
        };
        if self.subscribed_regexes().any(is_stale) {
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
    pub(super) fn subscribed_regexes(&self) -> impl Iterator<Item = &Arc<str>> {
        let regexes = self.specific.counts.regexes.keys();
        regexes.filter(|regex| !regex.is_empty())
    }
}
