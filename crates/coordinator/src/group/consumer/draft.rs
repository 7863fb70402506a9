//! Decisions about a consumer group, made on a draft copy.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_runtime::computation;
use ottla_runtime::expression::MAX_MATCH_TIME;

use super::current_assignment::CurrentAssignmentBuilder;
use super::group::Consumer;
use super::member::Member;
use super::regex::resolve;
use crate::group::assignor::Assignment;
use crate::group::footprint;
use crate::group::footprint::texts;
use crate::group::heartbeat_error::{HeartbeatError, reject};
use crate::group::modern_group::LEAVE_STATIC;
use crate::group::records::{
    ConsumerGroupTargetAssignmentMemberValue, GroupRecord, TargetTopicPartitions,
};
use crate::group::shard_state::{DueRegexes, ShardState};
use crate::group::topics::Topics;

/// A draft of a consumer group.
pub(super) type Draft = crate::group::draft::Draft<Consumer>;

impl Draft {
    /// The member that currently uses the instance id, unless it is `id` itself.
    pub(super) fn previous_instance(
        &self,
        instance_id: Option<&str>,
        id: &str,
    ) -> Option<Arc<str>> {
        let current = self.group.static_members.get(instance_id?)?;
        Some(current.clone()).filter(|current| **current != *id)
    }

    /// Replace a static member with a new instance. A consumer protocol member must first have left temporarily (epoch
    /// -2). If either instance uses the classic protocol, which has no such request, it can be replaced at any time.
    pub(super) fn replace_static_member(
        &mut self,
        previous_id: &str,
        id: &Arc<str>,
        is_classic: bool,
    ) -> Result<Member, HeartbeatError> {
        let Some(old) = self.group.members.get(previous_id).cloned() else {
            return reject(
                ResponseError::UnknownMemberId,
                "The static member no longer exists.",
            );
        };
        if !is_classic && old.classic.is_none() && old.epoch != LEAVE_STATIC {
            let message = format!("The instance id is owned by member {previous_id}.");
            return reject(ResponseError::UnreleasedInstanceId, message);
        }
        let target = self
            .group
            .target
            .get(previous_id)
            .cloned()
            .unwrap_or_default();
        self.remove_member(previous_id);
        let member = Member {
            id: id.clone(),
            epoch: 0,
            previous_epoch: 0,
            ..old
        };
        let key = self.group.member_key(id);
        let metadata = member.metadata_record();
        self.push(GroupRecord::ConsumerGroupMemberMetadata(
            key.clone(),
            Some(metadata),
        ));
        let target = ConsumerGroupTargetAssignmentMemberValue {
            topic_partitions: TargetTopicPartitions::from_assignment(&target),
        };
        self.push(GroupRecord::ConsumerGroupTargetAssignmentMember(
            key,
            Some(target),
        ));
        let current = self.group.current_record(&member);
        self.push(current);
        Ok(member)
    }

    /// Store the member's metadata if it changed, and bump the group epoch if subscriptions, subscribed topics or the
    /// preferred assignor changed. A new regular expression counts once it is resolved, but the topics of the old one
    /// are released at once: the new one may match nothing.
    ///
    /// # Errors
    /// The broker has no memory for the member.
    pub(super) fn update_member(
        &mut self,
        shard: &mut ShardState,
        member: &Member,
        updated: &Member,
    ) -> Result<(), HeartbeatError> {
        let exists = self.group.members.contains_key(&member.id);
        let regex = updated.regex.as_deref().unwrap_or_default();
        let old_regex = member.regex.as_deref().unwrap_or_default();
        let has_regex_changed = regex != old_regex
            && (regex.is_empty()
                || self.group.specific.regexes.contains_key(regex)
                || self.group.matched_by(old_regex).next().is_some());
        let mut bump = updated.topics != member.topics || has_regex_changed;
        let assignor = self.group.assignor(shard);
        if !exists || updated != member {
            let key = self.group.member_key(&member.id);
            let metadata = updated.metadata_record();
            self.push(GroupRecord::ConsumerGroupMemberMetadata(
                key,
                Some(metadata),
            ));
        }
        self.remove_unused_regexes();
        if !exists || updated != member {
            shard.memory.admit(&self.group.id, self.group.footprint())?;
        }
        bump |= self.group.assignor(shard) != assignor;
        let hash = self.group.compute_metadata_hash(&*shard.topics);
        bump |= hash != self.group.metadata_hash;
        if bump {
            self.bump_epoch(hash);
        }
        Ok(())
    }

    /// Start a new group epoch.
    pub(super) fn bump_epoch(&mut self, metadata_hash: i64) {
        let epoch = self.group.epoch.saturating_add(1);
        self.push(self.group.epoch_record(epoch, metadata_hash));
    }

    /// Compute the target assignment, unless it is up to date with the group epoch or the last one is too recent. If
    /// there is no memory for it, only a member that `is_joining` is refused; the others keep the last one.
    pub(super) fn update_target(
        &mut self,
        shard: &mut ShardState,
        is_joining: bool,
    ) -> Result<(), HeartbeatError> {
        let interval_ms = shard
            .dynamic
            .consumer(&self.group.id)
            .assignment_interval_ms;
        if self.group.needs_assignment() && self.group.may_assign(shard, interval_ms) {
            let assigned = computation::run_long(|| {
                let records = self.group.target_records(shard);
                records.map(|records| records.into_iter().for_each(|record| self.push(record)))
            });
            return assigned.or_else(|error| error.unless_deferrable(is_joining));
        }
        Ok(())
    }

    /// Resolve those of the `due` regular expressions that members still subscribe to, and bump the group epoch if the
    /// topics of one of them or of the group changed. If that takes long, the rest follows after the next heartbeat.
    pub(super) fn resolve_regexes(&mut self, shard: &mut ShardState, due: DueRegexes) {
        // Read the version first: topics that are created in between are then picked up the next time.
        let (version, names) = (shard.topics.version(), shard.topics.names());
        let version_of =
            |regex: &Arc<str>| self.group.specific.regexes.get(regex).map(|of| of.version);
        let mut stale = Vec::from_iter(due);
        stale.retain(|(regex, _)| self.group.specific.counts.regexes.get(regex) > 0);
        stale.sort_by_key(|(regex, _)| version_of(regex));
        let (mut has_changed, mut wanted) = (false, self.group.footprint());
        let deadline = SystemClock.monotonic() + MAX_MATCH_TIME;
        for (regex, access) in stale {
            let resolved = self.group.specific.regexes.get(&regex);
            let before = resolved.map_or(&[][..], |resolved| &resolved.topics[..]);
            let mut after = resolve(
                &self.group.id,
                &regex,
                &names,
                before,
                version,
                shard.now.wall,
            );
            if let Some(access) = access {
                after.topics.retain(|topic| access.may_describe(topic));
                // The coordinator learns of new ACLs before the authorizer does. Until then the result is out of date.
                after.version = version.min(access.known_offset.0);
            }
            let copies = resolved.map_or(2 * footprint::bytes(regex.len()), |_| 0);
            wanted.members += (copies + texts(&after.topics)).saturating_sub(texts(before));
            if shard.memory.admit(&self.group.id, wanted).is_err() {
                break;
            }
            has_changed |= before != &after.topics[..];
            let record = self.group.regex_record(&regex, Some(after));
            self.push(record);
            if SystemClock.monotonic() > deadline {
                break;
            }
        }
        let hash = self.group.compute_metadata_hash(&*shard.topics);
        if has_changed || hash != self.group.metadata_hash {
            self.bump_epoch(hash);
        }
    }

    /// Remove resolved regular expressions that no member subscribes to any more.
    pub(super) fn remove_unused_regexes(&mut self) {
        let used = &self.group.specific.counts.regexes;
        let unused: Vec<Arc<str>> = (self.group.specific.regexes.keys())
            .filter(|regex| used.get(*regex) == 0)
            .cloned()
            .collect();
        for regex in unused {
            self.push(self.group.regex_record(&regex, None));
        }
    }

    /// Move the member one step towards its target assignment.
    pub(super) fn reconcile(
        &mut self,
        id: &str,
        owned: Option<&Assignment>,
        topics: &dyn Topics,
    ) -> Member {
        let none = Assignment::new();
        let Some(member) = self.group.members.get(id).cloned() else {
            return Member::default();
        };
        let unsubscribed = self.group.unsubscribed_topics(&member, topics);
        let builder = CurrentAssignmentBuilder {
            target_epoch: self.group.target_epoch,
            target: self.group.target.get(id).unwrap_or(&none),
            unsubscribed: &unsubscribed,
            owned,
            has_owner: &|topic: TopicId, index| self.group.has_owner(topic, index),
        };
        let next = builder.build(&member);
        if next != member {
            let record = self.group.current_record(&next);
            self.push(record);
        }
        next
    }
}
