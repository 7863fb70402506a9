//! A group of any type: dispatches to the classic, consumer, share and streams groups.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::group_type::GroupType;
use ottla_protocol::ids::Timestamp;

use super::classic::ClassicGroup;
use super::consumer::ConsumerGroup;
use super::consumer_protocol;
use super::footprint::Footprint;
use super::offset_expiration::OffsetExpiration;
use super::records::{GroupMetadataKey, GroupRecord};
use super::shard_state::ShardState;
use super::share::ShareGroup;
use super::streams::StreamsGroup;

/// A group of one of the protocols.
#[derive(Debug)]
pub(super) enum Group {
    Classic(Box<ClassicGroup>),
    Consumer(Box<ConsumerGroup>),
    Streams(Box<StreamsGroup>),
    Share(Box<ShareGroup>),
}

/// The types of groups whose work the coordinator assigns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ModernType {
    Consumer,
    Streams,
    Share,
}

impl Group {
    /// A group without members.
    pub(super) fn new(kind: ModernType, id: Arc<str>) -> Self {
        match kind {
            ModernType::Consumer => Self::Consumer(Box::new(ConsumerGroup::new(id))),
            ModernType::Streams => Self::Streams(Box::new(StreamsGroup::new(id))),
            ModernType::Share => Self::Share(Box::new(ShareGroup::new(id))),
        }
    }

    /// `None` for a classic group.
    pub(super) fn modern_type(&self) -> Option<ModernType> {
        match self {
            Self::Classic(_) => None,
            Self::Consumer(_) => Some(ModernType::Consumer),
            Self::Streams(_) => Some(ModernType::Streams),
            Self::Share(_) => Some(ModernType::Share),
        }
    }

    /// Apply a record of a consumer, streams or share group. `now` is 0 while the log is loaded.
    pub(super) fn replay_modern(&mut self, record: GroupRecord, now: Timestamp) {
        match self {
            Self::Classic(_) => {}
            Self::Consumer(group) => group.replay(record),
            Self::Streams(group) => group.replay(record),
            Self::Share(group) => group.replay_at(record, now),
        }
    }

    /// Whether the share coordinator has state for the group, which has to be deleted first.
    pub(super) fn has_share_state(&self) -> bool {
        matches!(self, Self::Share(group) if group.has_state())
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_empty(),
            Self::Consumer(group) => group.is_empty(),
            Self::Streams(group) => group.is_empty(),
            Self::Share(group) => group.is_empty(),
        }
    }

    pub(super) fn member_count(&self) -> usize {
        match self {
            Self::Classic(group) => group.member_count(),
            Self::Consumer(group) => group.member_count(),
            Self::Streams(group) => group.member_count(),
            Self::Share(group) => group.member_count(),
        }
    }

    /// Whether the group has this member, and assigns its partitions.
    pub(super) fn has_member(&self, id: &str) -> bool {
        match self {
            Self::Classic(_) => false,
            Self::Consumer(group) => group.has_member(id),
            Self::Streams(group) => group.has_member(id),
            Self::Share(group) => group.has_member(id),
        }
    }

    /// A member of a consumer, streams or share group, for events.
    pub(super) fn member_name(&self, id: &str) -> Option<String> {
        match self {
            Self::Classic(_) => None,
            Self::Consumer(group) => group.member_name(id),
            Self::Streams(group) => group.member_name(id),
            Self::Share(group) => group.member_name(id),
        }
    }

    /// Whether a member still lacks its assignment.
    pub(super) fn is_rebalancing(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_rebalancing(),
            Self::Consumer(group) => group.is_rebalancing(),
            Self::Streams(group) => group.is_rebalancing(),
            Self::Share(group) => group.is_rebalancing(),
        }
    }

    /// A member that the others wait for, and what it has to do, for events.
    pub(super) fn late_member(&self, shard: &ShardState) -> Option<String> {
        match self {
            Self::Classic(group) => group.late_member(shard),
            Self::Consumer(group) => group.late_member(),
            Self::Streams(group) => group.late_member(),
            Self::Share(_) => None,
        }
    }

    pub(super) fn footprint(&self) -> Footprint {
        match self {
            Self::Classic(group) => group.footprint(),
            Self::Consumer(group) => group.footprint(),
            Self::Streams(group) => group.footprint(),
            Self::Share(group) => group.footprint(),
        }
    }

    /// Free memory that the group keeps for members and partitions that it no longer has.
    pub(super) fn release_unused(&mut self) {
        match self {
            Self::Classic(group) => group.release_unused(),
            Self::Consumer(group) => group.release_unused(),
            Self::Streams(group) => group.release_unused(),
            Self::Share(_) => {}
        }
    }

    /// Panic unless all that the group counts or caches is what a walk over its members finds.
    #[cfg(test)]
    pub(super) fn recount(&self, topics: &dyn super::topics::Topics) {
        match self {
            Self::Classic(group) => group.recount(),
            Self::Consumer(group) => group.recount(topics),
            Self::Streams(group) => group.recount(topics),
            Self::Share(group) => group.recount(topics),
        }
    }

    pub(super) fn is_subscribed(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed(topic),
            Self::Consumer(group) => group.is_subscribed(topic),
            Self::Streams(group) => group.is_subscribed(topic),
            Self::Share(group) => group.is_subscribed(topic),
        }
    }

    pub(super) fn offset_expiration(&self) -> OffsetExpiration {
        match self {
            Self::Classic(group) => group.offset_expiration(),
            Self::Consumer(_) | Self::Share(_) | Self::Streams(_) => OffsetExpiration::AfterCommit,
        }
    }

    pub(super) fn state_name(&self) -> String {
        match self {
            Self::Classic(group) => group.state_name(),
            Self::Consumer(group) => group.state_name().to_owned(),
            Self::Streams(group) => group.state_name().to_owned(),
            Self::Share(group) => group.state_name().to_owned(),
        }
    }

    pub(super) fn type_name(&self) -> &'static str {
        let group_type = match self {
            Self::Classic(_) => GroupType::Classic,
            Self::Consumer(_) => GroupType::Consumer,
            Self::Streams(_) => GroupType::Streams,
            Self::Share(_) => GroupType::Share,
        };
        group_type.name()
    }

    pub(super) fn protocol_type(&self) -> &str {
        match self {
            Self::Classic(group) => group.protocol_type(),
            Self::Consumer(_) => consumer_protocol::PROTOCOL_TYPE,
            Self::Streams(_) => "streams",
            Self::Share(_) => "share",
        }
    }

    /// Offsets of a group with members can be deleted only if the coordinator knows the members' subscriptions.
    pub(super) fn check_offset_delete(&self) -> Result<(), ResponseError> {
        match self {
            Self::Classic(group) if !group.is_empty() && !group.is_consumer_group() => {
                Err(ResponseError::NonEmptyGroup)
            }
            Self::Classic(_) | Self::Consumer(_) | Self::Streams(_) => Ok(()),
            Self::Share(_) => Err(ResponseError::GroupIdNotFound),
        }
    }

    /// Whether an empty group is deleted with its last committed offset. A share group keeps its progress.
    pub(super) fn expires(&self) -> bool {
        !matches!(self, Self::Share(_))
    }

    /// The records that delete the group.
    pub(super) fn tombstones(&self, id: &str) -> Vec<GroupRecord> {
        match self {
            Self::Classic(_) => Self::classic_tombstone(id),
            Self::Consumer(group) => group.tombstones(),
            Self::Streams(group) => group.tombstones(),
            Self::Share(group) => group.tombstones(),
        }
    }

    /// The record that deletes a classic group.
    pub(super) fn classic_tombstone(id: &str) -> Vec<GroupRecord> {
        let key = GroupMetadataKey {
            group: id.to_owned(),
        };
        vec![GroupRecord::GroupMetadata(key, None)]
    }
}
