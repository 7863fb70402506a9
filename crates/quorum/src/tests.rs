//! Tests of the whole crate. Most run voters in the simulated [`cluster`], with the [`ledger`] as their state machine.

mod changes;
mod cluster;
mod copies;
mod decisions;
mod elections;
mod faults;
mod founding;
mod leadership;
mod ledger;
mod messages;
mod older_image;
mod store;
mod suite;
mod threads;

use std::collections::BTreeMap;

use ottla_protocol::ids::BrokerId;
use uuid::Uuid;

use crate::member::{Contact, Group, MemberId, MemberRecord, Peer};
use crate::raft_types::{
    Companion, Entry, LeaderId, LogId, Payload, Proposal, SnapshotMeta, StoredMembership,
    sole_voter,
};

/// The directory of the metadata log.
const DIR: &str = "/data/metadata";

fn peer(node: i32) -> Peer {
    Peer {
        node_id: BrokerId(node),
        address: format!("node{node}:9093"),
    }
}

/// A node with the set of Raft files that has the number `files`.
fn member(node: i32, files: u8) -> MemberId {
    MemberId {
        node_id: BrokerId(node),
        storage_id: Uuid::from_bytes([0xa0 + files; 16]),
    }
}

fn member_record(node: i32) -> MemberRecord {
    MemberRecord {
        contact: Contact {
            address: peer(node).address,
            details: "details".into(),
        },
        is_founding: false,
    }
}

fn group(cluster_id: &str, number: u128) -> Group {
    Group {
        cluster_id: cluster_id.to_owned(),
        group_id: Uuid::from_u128(number),
    }
}

fn log_id(term: u64, index: u64) -> LogId {
    let node_id = member(1, 0);
    LogId::new(LeaderId { term, node_id }, index)
}

fn entry(term: u64, index: u64, len: usize) -> Entry {
    Entry {
        log_id: log_id(term, index),
        payload: Payload::Normal(Proposal(vec![index as u8; len].into())),
    }
}

/// A snapshot of the voter 1 and the learner 2.
fn companion(term: u64, index: u64) -> Companion {
    let member_records = BTreeMap::from([1, 2].map(|node| (member(node, 0), member_record(node))));
    let members = sole_voter(member(1, 0), member_records);
    Companion {
        name: format!("{index}.checkpoint"),
        meta: SnapshotMeta {
            last_log_id: Some(log_id(term, index)),
            last_membership: StoredMembership::new(Some(log_id(0, 0)), members),
        },
    }
}
