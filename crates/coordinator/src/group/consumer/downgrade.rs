//! The downgrade of a consumer group to a classic group when only classic members remain (KIP-848).

use std::collections::{BTreeMap, BTreeSet};

use ottla_runtime::computation;

use super::group::ConsumerGroup;
use super::member::Member;
use crate::group::assignor::Assignment;
use crate::group::classic::MemberProtocols;
use crate::group::consumer_protocol;
use crate::group::consumer_protocol::{PROTOCOL_TYPE, TopicIndexes, subscription_version};
use crate::group::records::{
    Blob, ClassicProtocol, GroupMetadataKey, GroupMetadataValue, GroupRecord, MemberMetadata,
};
use crate::group::shard_state::ShardState;
use crate::group::topics::Topics;

/// What a downgrade passes on besides its records.
#[derive(Debug)]
pub(in crate::group) struct Downgrading {
    /// Whether the members have to rejoin.
    pub(in crate::group) rebalance: bool,
    /// All protocols of each classic member. The record of a classic group has only the chosen one.
    pub(in crate::group) protocols: MemberProtocols,
}

impl ConsumerGroup {
    pub(in crate::group) fn downgrading(&self, rebalance: bool) -> Downgrading {
        let protocols = self.members.values().filter_map(|member| {
            let classic = member.classic.as_ref()?;
            Some((member.id.clone(), classic.supported_protocols.clone()))
        });
        Downgrading {
            rebalance,
            protocols: protocols.collect(),
        }
    }

    /// The records that downgrade the group to a classic one without the members `leaving`
    /// (`validateOnlineDowngradeWithFencedMembers`, `ClassicGroup.fromConsumerGroup`); `None` if a downgrade is not
    /// possible.
    pub(super) fn downgrade(
        &self,
        shard: &ShardState,
        leaving: &BTreeSet<&str>,
    ) -> Option<Vec<GroupRecord>> {
        let left = || leaving.iter().filter_map(|id| self.members.get(*id));
        let remaining = self.members.len() - left().count();
        let classic_left = left().filter(|member| member.classic.is_some()).count();
        let is_allowed = shard.config.migration_policy.allows_downgrade()
            && (1..=shard.config.max_size).contains(&remaining)
            && remaining == self.specific.counts.classic - classic_left;
        is_allowed.then(|| computation::run_long(|| self.downgrade_records(shard, leaving)))?
    }

    fn downgrade_records(
        &self,
        shard: &ShardState,
        leaving: &BTreeSet<&str>,
    ) -> Option<Vec<GroupRecord>> {
        let remaining: Vec<&Member> = (self.members.values())
            .filter(|member| !leaving.contains(&*member.id))
            .collect();
        let protocol = select_protocol(&remaining)?;
        let members = remaining
            .iter()
            .map(|member| self.to_classic(member, &protocol, &*shard.topics));
        let value = GroupMetadataValue {
            protocol_type: PROTOCOL_TYPE.to_owned(),
            generation: self.epoch,
            protocol: Some(protocol.clone()),
            leader: None,
            current_state_timestamp: shard.now.wall.0,
            members: members.collect::<Option<_>>()?,
        };
        let key = GroupMetadataKey {
            group: self.id.to_string(),
        };
        let mut records = self.tombstones();
        records.push(GroupRecord::GroupMetadata(key, Some(value)));
        Some(records)
    }

    /// The member as a classic group stores it, with the partitions that it may currently own. Kafka stores the target
    /// assignment instead, which the member may not have received; if the group is upgraded again at once, partitions
    /// that it still owns would go to other members.
    fn to_classic(
        &self,
        member: &Member,
        protocol: &str,
        topics: &dyn Topics,
    ) -> Option<MemberMetadata> {
        let classic = member.classic.as_ref()?;
        let subscription = find_protocol(&classic.supported_protocols, protocol)?;
        let version = subscription_version(&subscription.metadata.0)?;
        let owned = by_name(&member.owned(), topics);
        let assignment = consumer_protocol::encode_assignment(version, &owned);
        Some(MemberMetadata {
            member_id: member.id.to_string(),
            group_instance_id: member.instance_id.as_deref().map(str::to_owned),
            client_id: member.client_id.to_string(),
            client_host: member.client_host.to_string(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: classic.session_timeout_ms,
            subscription: subscription.metadata.clone(),
            assignment: Blob(assignment.into()),
        })
    }
}

/// An assignment with topic names instead of ids, as used by the classic protocol.
pub(super) fn by_name(assignment: &Assignment, topics: &dyn Topics) -> Vec<TopicIndexes> {
    let named = assignment.iter().filter_map(|(id, indexes)| {
        let topic = topics.by_id(*id)?;
        Some((topic.name.to_string(), indexes.iter().copied().collect()))
    });
    named.collect()
}

fn find_protocol<'a>(protocols: &'a [ClassicProtocol], name: &str) -> Option<&'a ClassicProtocol> {
    protocols.iter().find(|protocol| protocol.name == name)
}

/// The protocol that most members prefer, out of those that all members support.
fn select_protocol(members: &[&Member]) -> Option<String> {
    let lists: Vec<&[ClassicProtocol]> = (members.iter())
        .filter_map(|member| Some(&*member.classic.as_ref()?.supported_protocols))
        .collect();
    let by_all_members = |name: &str| lists.iter().all(|list| find_protocol(list, name).is_some());
    let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
    for list in &lists {
        if let Some(preferred) = list.iter().find(|protocol| by_all_members(&protocol.name)) {
            *votes.entry(&preferred.name).or_default() += 1;
        }
    }
    let (name, _) = votes.into_iter().max_by_key(|(_, count)| *count)?;
    Some(name.to_owned())
}
