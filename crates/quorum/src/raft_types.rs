//! openraft's types for our ids and entries, and their encoding.
//!
//! Decoding rejects what openraft would take for granted, such as a voter without an address.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use crate::codec::{Codec, DecodeError, fields, require, variants};
use crate::limits::{MAX_ENTRY_LEN, MAX_VOTERS};
use crate::member::{MemberId, MemberRecord};

/// Terms and indexes are below this, so that adding to them cannot overflow.
const MAX_COUNT: u64 = 1 << 62;

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Proposal,
        R = Bytes,
        NodeId = MemberId,
        Node = MemberRecord,
);

pub(crate) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, MemberId>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type Payload = openraft::EntryPayload<Proposal, Membership>;
pub(crate) type Entry = openraft::Entry<LeaderId, Payload>;
pub(crate) type Membership = openraft::Membership<MemberId, MemberRecord>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;

/// The caller's bytes in an entry. They are never shown, because they may contain credentials.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Proposal(pub(crate) Bytes);

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Codec for Proposal {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        let bytes: Bytes = Codec::get(input)?;
        require(bytes.len() <= MAX_ENTRY_LEN, "an entry is too large")?;
        Ok(Self(bytes))
    }
}

fn get_count(input: &mut Bytes) -> Result<u64, DecodeError> {
    let count = u64::get(input)?;
    require(count < MAX_COUNT, "a term or an index is too high")?;
    Ok(count)
}

impl Codec for LeaderId {
    fn put(&self, out: &mut Vec<u8>) {
        self.term.put(out);
        self.node_id.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            term: get_count(input)?,
            node_id: Codec::get(input)?,
        })
    }
}

impl Codec for LogId {
    fn put(&self, out: &mut Vec<u8>) {
        self.leader_id.put(out);
        self.index.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self::new(Codec::get(input)?, get_count(input)?))
    }
}

fields!(Vote {
    leader_id,
    committed
});
fields!(Entry { log_id, payload });
fields!(SnapshotMeta {
    last_log_id,
    last_membership
});

variants!(Payload {
    0 => Blank,
    1 => Normal(proposal),
    2 => Membership(membership),
});

/// One set of voters, or two during a change, and then all members.
impl Codec for Membership {
    fn put(&self, out: &mut Vec<u8>) {
        let sets = self.get_joint_config().iter();
        let sets: Vec<Vec<MemberId>> = sets.map(|set| set.iter().copied().collect()).collect();
        sets.put(out);
        let member_records: Vec<_> = self
            .nodes()
            .map(|(id, member_record)| (*id, member_record.clone()))
            .collect();
        member_records.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        const INVALID: &str = "the members are invalid";
        let sets: Vec<Vec<MemberId>> = Codec::get(input)?;
        let member_records: Vec<(MemberId, MemberRecord)> = Codec::get(input)?;
        require((1..=2).contains(&sets.len()), INVALID)?;
        require(sets.iter().all(|set| !set.is_empty()), INVALID)?;
        require(
            sets.iter().all(|set| set.is_sorted_by(|a, b| a < b)),
            INVALID,
        )?;
        require(member_records.is_sorted_by(|a, b| a.0 < b.0), INVALID)?;
        // Each voter may have a successor.
        require(member_records.len() <= 2 * MAX_VOTERS, INVALID)?;
        let sets = sets.into_iter().map(BTreeSet::from_iter).collect();
        Self::new(sets, BTreeMap::from_iter(member_records))
            .map_err(|_| DecodeError::Invalid(INVALID))
    }
}

impl Codec for StoredMembership {
    fn put(&self, out: &mut Vec<u8>) {
        self.log_id().put(out);
        self.membership().put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self::new(Codec::get(input)?, Codec::get(input)?))
    }
}

/// Whether `next` can be the entry after `previous`.
pub(crate) fn follows(previous: &LogId, next: &LogId) -> bool {
    next.index == previous.index + 1 && next.leader_id >= previous.leader_id
}

/// The members of a group in which only `voter` votes.
pub(crate) fn sole_voter(
    voter: MemberId,
    member_records: BTreeMap<MemberId, MemberRecord>,
) -> Membership {
    Membership::new(vec![BTreeSet::from([voter])], member_records).expect("the voter has a seat")
}

/// A snapshot of the state machine: its name, and the part of the Raft log that it replaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Companion {
    pub(crate) name: String,
    pub(crate) meta: SnapshotMeta,
}

impl Companion {
    /// Whether `name` can be that of a snapshot. It then names no other directory.
    pub(crate) fn is_valid_name(name: &str) -> bool {
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        (1..=255).contains(&name.len()) && !name.starts_with('.') && name.bytes().all(is_legal)
    }
}

impl Codec for Companion {
    fn put(&self, out: &mut Vec<u8>) {
        self.name.put(out);
        self.meta.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (name, meta): (String, SnapshotMeta) = Codec::get(input)?;
        require(
            Self::is_valid_name(&name),
            "the name of the snapshot is invalid",
        )?;
        let members = *meta.last_membership.log_id();
        require(
            members.is_some() && members <= meta.last_log_id,
            "the members of the snapshot are not from one of its entries",
        )?;
        Ok(Self { name, meta })
    }
}
