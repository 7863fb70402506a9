//! The names of members and groups, and how members are reached.

use std::fmt;

use bytes::Bytes;
use ottla_protocol::ids::BrokerId;
use uuid::Uuid;

use crate::codec::{Codec, DecodeError, fields, require};
use crate::limits::MAX_DETAILS_LEN;

/// A node with one set of Raft files. A node that has lost them is another member, so nobody counts on what it has
/// forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId {
    /// `node.id`.
    pub node_id: BrokerId,
    /// Drawn at random when the files are created.
    pub storage_id: Uuid,
}

fields!(MemberId {
    node_id,
    storage_id
});

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:08x}", self.node_id, self.storage_id.as_fields().0)
    }
}

/// The members that share one Raft log. A cluster gets a new group when it is founded, and when it is recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Kafka's cluster id.
    pub cluster_id: String,
    /// Drawn at random.
    pub group_id: Uuid,
}

fields!(Group {
    cluster_id,
    group_id
});

/// What a member announces about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    /// Where the others reach it. Only the transport interprets this.
    pub address: String,
    /// Whatever else the leader has to know, such as the directory id and the endpoints for Kafka's VotersRecord.
    pub details: Bytes,
}

impl Codec for Contact {
    fn put(&self, out: &mut Vec<u8>) {
        self.address.put(out);
        self.details.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (address, details): (String, Bytes) = Codec::get(input)?;
        require(
            details.len() <= MAX_DETAILS_LEN,
            "the details of a member are too long",
        )?;
        // A slice would keep the whole message in memory.
        let details = Bytes::copy_from_slice(&details);
        Ok(Self { address, details })
    }
}

/// A node and its address, as in `controller.quorum.voters`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    /// `node.id`.
    pub node_id: BrokerId,
    /// Where it is reached.
    pub address: String,
}

fields!(Peer { node_id, address });

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.node_id, self.address)
    }
}

/// What the group records about a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberRecord {
    pub(crate) contact: Contact,
    /// The group is not complete before this member votes.
    pub(crate) is_founding: bool,
}

fields!(MemberRecord {
    contact,
    is_founding
});
