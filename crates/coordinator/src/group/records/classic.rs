//! Record type 2: classic groups.

use ottla_protocol::schema::{Blob, messages};

messages! {
    /// Key: the group.
    GroupMetadataKey {
        /// Group id.
        group: String [0+],
    }

    /// A generation of a classic group.
    GroupMetadataValue {
        /// Protocol type, such as `consumer`; empty for a group that only commits offsets.
        protocol_type: String [0+],
        /// Generation number.
        generation: i32 [0+],
        /// The protocol selected for this generation.
        protocol: Option<String> [0+],
        /// Member id of the leader.
        leader: Option<String> [0+],
        /// When the group entered its state, ms since the Unix epoch; -1 in old records.
        current_state_timestamp: i64 [2+, ignorable] = -1,
        /// The members and their assignments.
        members: Vec<MemberMetadata> [0+],
    }

    /// A member of a classic group.
    MemberMetadata {
        /// Member id.
        member_id: String [0+],
        /// `group.instance.id` of a static member.
        group_instance_id: Option<String> [3+, ignorable],
        /// `client.id`.
        client_id: String [0+],
        /// Address of the client in Java's format.
        client_host: String [0+],
        /// How long the member may take to rejoin during a rebalance, ms; -1 in old records.
        rebalance_timeout: i32 [1+, ignorable] = -1,
        /// Session timeout, ms.
        session_timeout: i32 [0+],
        /// The member's metadata for the selected protocol.
        subscription: Blob [0+],
        /// The assignment from the leader.
        assignment: Blob [0+],
    }
}
