//! The state that a classic group passes on when it is upgraded to a consumer group.

use ottla_protocol::ResponseError;

use super::group::ClassicGroup;
use super::{join, sync};
use crate::group::records::{Blob, ClassicProtocol, MemberMetadata};
use crate::group::shard_state::ShardState;
use crate::group::timer::TimerKey;

impl ClassicGroup {
    /// Generation number.
    pub(in crate::group) fn generation(&self) -> i32 {
        self.generation
    }

    /// Number of members.
    pub(in crate::group) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Whether the group has a member with this id.
    #[cfg(test)]
    pub(in crate::group) fn has_member(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    /// The members as records, each with all the protocols it supports. The subscription is that of a member's first
    /// protocol: during a rebalance, it may lack the one that the group has chosen so far (KAFKA-21467).
    pub(in crate::group) fn member_records(
        &self,
    ) -> impl Iterator<Item = (MemberMetadata, Vec<ClassicProtocol>)> {
        self.members.values().map(|member| {
            let protocols = member.protocols.iter().map(|protocol| ClassicProtocol {
                name: protocol.name.to_string(),
                metadata: Blob((*protocol.metadata).into()),
            });
            let first = member.protocols.first().map(|protocol| &*protocol.name);
            let record = member.to_record(first.unwrap_or_default(), &member.assignment);
            (record, protocols.collect())
        })
    }

    /// Fail all parked requests with REBALANCE_IN_PROGRESS, so that the members rejoin the upgraded group.
    pub(in crate::group) fn fail_parked_requests(&mut self, shard: &mut ShardState) {
        let error = ResponseError::RebalanceInProgress;
        self.members.change_all(|member| {
            if let Some(to) = member.awaiting_join.take() {
                shard.reply(to, join::error_response(&member.id, error));
            }
            if let Some(to) = member.awaiting_sync.take() {
                shard.reply(to, sync::error_response(error));
            }
        });
    }

    /// The keys of all timers that the group may have set.
    pub(in crate::group) fn timer_keys(&self) -> Vec<TimerKey> {
        let members = self.members.keys().chain(&self.pending_joins);
        let heartbeats = members.map(|member| TimerKey::Heartbeat(self.id.clone(), member.clone()));
        let group = [
            TimerKey::Join(self.id.clone()),
            TimerKey::Sync(self.id.clone()),
        ];
        heartbeats.chain(group).collect()
    }
}
