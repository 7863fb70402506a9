//! Commands on the Raft files of a stopped voter. The caller holds the lock of the data directory.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ids::BrokerId;
use ottla_storage::Fs;
use ottla_storage::fs::OpenMode;
use uuid::Uuid;

use crate::member::{Contact, Group, MemberId, MemberRecord};
use crate::raft_types::{Entry, LogId, Payload, Vote, sole_voter};
use crate::store::{Store, StoreError};

/// What the Raft files of a voter hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The member.
    pub id: MemberId,
    /// Its group, if it has joined one.
    pub group: Option<Group>,
    /// The term, the leader and the index of its last entry. In a group, the greatest of these marks the longest log.
    pub last_entry: Option<(u64, BrokerId, u64)>,
    /// The voters, as far as this member knows.
    pub voters: Vec<MemberId>,
}

/// Read the Raft files in the directory `dir` of a metadata log, without changing them. `None` if there are none.
pub fn inspect(fs: Arc<dyn Fs>, dir: &Path) -> Result<Option<Summary>, StoreError> {
    let store = Store::read(fs, dir, OpenMode::Read)?;
    store.as_ref().map(summarize).transpose()
}

/// The state that the Raft files of a voter lead to, if all their entries are committed.
#[derive(Clone, Debug)]
pub struct Contents {
    /// The name of the state machine's snapshot.
    pub snapshot: String,
    /// The entries after it.
    pub entries: Vec<Bytes>,
    /// The voters, and the members that the founder still waits for.
    pub voters: Vec<(MemberId, Contact)>,
}

/// As [`inspect`], with the entries. `None` if the member has no snapshot yet.
pub fn contents(fs: Arc<dyn Fs>, dir: &Path) -> Result<Option<Contents>, StoreError> {
    let store = Store::read(fs, dir, OpenMode::Read)?;
    let Some((store, snapshot)) = store.as_ref().and_then(|it| Some((it, it.snapshot()?))) else {
        return Ok(None);
    };
    let first = store.snapshot_id().map_or(0, |id| id.index + 1);
    let entries = store.log.entries(first..u64::MAX, usize::MAX)?.into_iter();
    let entries = entries.filter_map(|entry| match entry.payload {
        Payload::Normal(proposal) => Some(proposal.0),
        Payload::Blank | Payload::Membership(_) => None,
    });
    let members = store.members()?.unwrap_or_default();
    let ids: Vec<_> = members.voter_ids().collect();
    let voters = (members.nodes())
        .filter(|(id, member_record)| member_record.is_founding || ids.contains(id));
    Ok(Some(Contents {
        snapshot: snapshot.name.clone(),
        entries: entries.collect(),
        voters: (voters.map(|(id, member_record)| (*id, member_record.contact.clone()))).collect(),
    }))
}

/// Make this member the only voter of a new group, after the majority of the old one is lost for good. Returns what the
/// files held before. If it is interrupted, it must be run again.
///
/// At its next start the member commits all entries in its log. Acknowledged entries that it lacks are lost, so this is
/// for the survivor with the longest log. The other nodes become voters again when they start without Raft files; with
/// their old ones they are refused.
pub fn recover(fs: Arc<dyn Fs>, dir: &Path) -> Result<Summary, StoreError> {
    let nothing = || StoreError::NoMetadata(dir.to_owned());
    let mut store = Store::read(fs, dir, OpenMode::Write)?.ok_or_else(nothing)?;
    let before = summarize(&store)?;
    let (Some(group), Some(members), Some(last)) =
        (&before.group, store.members()?, store.last_id())
    else {
        return Err(nothing());
    };
    let me = before.id;
    // One member record is kept for each node, for its successor to take.
    let mut by_node = BTreeMap::new();
    for (id, member_record) in members.nodes() {
        by_node.insert(id.node_id, (*id, member_record.contact.clone()));
    }
    let own = by_node.remove(&me.node_id).map(|(_, contact)| contact);
    let contacts = by_node.into_values().chain([(me, own.unwrap_or_default())]);
    let member_records = contacts.map(|(id, contact)| {
        let is_founding = false;
        let member_record = MemberRecord {
            contact,
            is_founding,
        };
        (id, member_record)
    });
    let voted = store.vote().map_or(0, |vote| vote.leader_id.term);
    let vote = Vote::new(voted.max(last.leader_id.term) + 1, me);
    let entry = Entry {
        log_id: LogId::new(vote.leader_id, last.index + 1),
        payload: Payload::Membership(sole_voter(me, member_records.collect())),
    };
    store.repair()?;
    // The group changes first, so that the old one can never see this entry.
    store.save_group(Group {
        cluster_id: group.cluster_id.clone(),
        group_id: Uuid::new_v4(),
    })?;
    store.save_vote(vote)?;
    store.log.append(&[entry])?;
    Ok(before)
}

fn summarize(store: &Store) -> Result<Summary, StoreError> {
    let position = |id: LogId| (id.leader_id.term, id.leader_id.node_id.node_id, id.index);
    let members = store.members()?.unwrap_or_default();
    Ok(Summary {
        id: store.identity().id,
        group: store.identity().group.clone(),
        last_entry: store.last_id().map(position),
        voters: members.voter_ids().collect(),
    })
}
