//! A member of a classic group.

use std::sync::Arc;

use ottla_protocol::messages::describe_groups_response::DescribedGroupMember;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::join_group_response::JoinGroupResponseMember;

use crate::group::records::{Blob, MemberMetadata};
use crate::group::shard_state::{optional_text, text};
use crate::shard::ReplyTo;

/// A protocol that a member supports: for consumers an assignor, with the subscription as metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Protocol {
    /// Protocol name.
    pub(super) name: Arc<str>,
    /// Metadata that is passed to the leader.
    pub(super) metadata: Arc<[u8]>,
}

impl Protocol {
    /// The protocols of a JoinGroup, in order of preference.
    pub(super) fn list(protocols: &[JoinGroupRequestProtocol]) -> Vec<Self> {
        protocols
            .iter()
            .map(|protocol| Self {
                name: Arc::from(&*protocol.name),
                metadata: Arc::from(&*protocol.metadata),
            })
            .collect()
    }
}

/// A member of a classic group.
#[derive(Debug)]
pub(super) struct Member {
    /// Member id assigned by the coordinator.
    pub(super) id: Arc<str>,
    /// `group.instance.id` of a static member.
    pub(super) instance_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
    /// In order of preference, at least one.
    pub(super) protocols: Vec<Protocol>,
    /// The assignment from the leader; empty if there is none yet.
    pub(super) assignment: Arc<[u8]>,
    /// The parked JoinGroup, which is answered when the join phase completes.
    pub(super) awaiting_join: Option<ReplyTo>,
    /// The parked SyncGroup, which is answered when the leader has sent the assignment.
    pub(super) awaiting_sync: Option<ReplyTo>,
    /// Whether the member has never received a response, so it does not know its id.
    pub(super) is_new: bool,
}

impl Member {
    /// Whether this is a static member (KIP-345).
    pub(super) fn is_static(&self) -> bool {
        self.instance_id.is_some()
    }

    /// The metadata for a protocol; empty if the member does not support it, which cannot happen for the group's
    /// protocol.
    pub(super) fn metadata(&self, protocol: &str) -> Arc<[u8]> {
        self.protocols
            .iter()
            .find(|supported| &*supported.name == protocol)
            .map(|supported| supported.metadata.clone())
            .unwrap_or_default()
    }

    /// Whether the session must not time out because the member waits for a response. This does not apply to new
    /// members, as a lost client would go unnoticed.
    pub(super) fn awaits_response(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }

    /// The member as listed in the leader's JoinGroup response.
    pub(super) fn to_join_response(&self, protocol: &str) -> JoinGroupResponseMember {
        JoinGroupResponseMember::default()
            .with_member_id(text(&self.id))
            .with_group_instance_id(optional_text(self.instance_id.as_ref()))
            .with_metadata(self.metadata(protocol).to_vec().into())
    }

    /// The member as returned by DescribeGroups; the metadata is included only for a stable group.
    pub(super) fn describe(&self, protocol: Option<&str>) -> DescribedGroupMember {
        let metadata = protocol.map(|protocol| self.metadata(protocol));
        DescribedGroupMember::default()
            .with_member_id(text(&self.id))
            .with_group_instance_id(optional_text(self.instance_id.as_ref()))
            .with_client_id(text(&self.client_id))
            .with_client_host(text(&self.client_host))
            .with_member_metadata(metadata.unwrap_or_default().to_vec().into())
            .with_member_assignment(self.assignment.to_vec().into())
    }

    /// The member as a record, with `assignment`.
    pub(super) fn to_record(&self, protocol: &str, assignment: &[u8]) -> MemberMetadata {
        MemberMetadata {
            member_id: self.id.to_string(),
            group_instance_id: self.instance_id.as_deref().map(str::to_owned),
            client_id: self.client_id.to_string(),
            client_host: self.client_host.to_string(),
            rebalance_timeout: self.rebalance_timeout_ms,
            session_timeout: self.session_timeout_ms,
            subscription: Blob((*self.metadata(protocol)).into()),
            assignment: Blob(assignment.into()),
        }
    }

    /// The member stored in a record, with the single protocol of its generation.
    pub(super) fn from_record(record: MemberMetadata, protocol: &Arc<str>) -> Self {
        let rebalance_timeout_ms = match record.rebalance_timeout {
            -1 => record.session_timeout,
            timeout => timeout,
        };
        Self {
            id: record.member_id.into(),
            instance_id: record.group_instance_id.map(Arc::from),
            client_id: record.client_id.into(),
            client_host: record.client_host.into(),
            rebalance_timeout_ms,
            session_timeout_ms: record.session_timeout,
            protocols: vec![Protocol {
                name: protocol.clone(),
                metadata: record.subscription.0.into(),
            }],
            assignment: record.assignment.0.into(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
        }
    }
}
