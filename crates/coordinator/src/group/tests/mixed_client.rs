//! A test client of the classic protocol that parses and computes assignments, like a library with eager or cooperative
//! rebalancing, for tests of protocol migrations.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use super::consumer_client::Client;
use super::harness::*;
use crate::group::consumer_protocol::{Subscription, decode_assignment, encode_assignment};
use crate::group::kind::Group;
use crate::group::message::{GroupRequest, GroupResponse};

/// State of a classic client.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Phase {
    Unjoined,
    Joining(Ticket),
    Syncing(Ticket),
    Joined,
}

/// A consumer of topic `t`.
pub(super) struct ClassicClient {
    pub(super) id: String,
    pub(super) instance: Option<String>,
    pub(super) generation: i32,
    pub(super) owned: BTreeSet<i32>,
    pub(super) phase: Phase,
    pub(super) is_cooperative: bool,
    /// Its assignors, in order of preference.
    pub(super) assignors: &'static [&'static str],
}

impl ClassicClient {
    pub(super) fn new(is_cooperative: bool) -> Self {
        Self {
            id: String::new(),
            instance: None,
            generation: -1,
            owned: BTreeSet::new(),
            phase: Phase::Unjoined,
            is_cooperative,
            assignors: &["range"],
        }
    }

    fn subscription(&self) -> Vec<u8> {
        let mut out = b"\0\x01\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\x01\0\x01t".to_vec();
        out.extend((self.owned.len() as i32).to_be_bytes());
        out.extend(self.owned.iter().flat_map(|index| index.to_be_bytes()));
        out
    }

    pub(super) fn join_request(&self) -> JoinGroupRequest {
        let protocols = (self.assignors.iter())
            .map(|name| protocol(name, &[]).with_metadata(self.subscription().into()));
        join_request(&self.id)
            .with_group_instance_id(self.instance.as_deref().map(text))
            .with_protocols(protocols.collect())
    }

    /// Take the next step, unless a response is pending. Returns the request that was sent, if it carries a generation.
    pub(super) fn step(&mut self, h: &mut Harness, partitions: i32) -> Option<GroupRequest> {
        match self.phase {
            Phase::Unjoined => {
                if !self.is_cooperative {
                    self.owned.clear();
                }
                self.phase = Phase::Joining(h.join(self.join_request()));
            }
            Phase::Joining(ticket) => {
                if let Some(GroupResponse::JoinGroup(response)) = h.take_response(ticket) {
                    return self.handle_join(h, &response, partitions);
                }
            }
            Phase::Syncing(ticket) => {
                if let Some(GroupResponse::SyncGroup(response)) = h.take_response(ticket) {
                    self.phase = Phase::Unjoined;
                    match response.error_code {
                        0 => self.apply_assignment(&response.assignment),
                        code => self.handle_error(code),
                    }
                }
            }
            Phase::Joined => {
                let request = heartbeat_request(&self.id, self.generation)
                    .with_group_instance_id(self.instance.as_deref().map(text));
                match h.ask(GroupRequest::Heartbeat(request.clone())) {
                    GroupResponse::Heartbeat(response) if response.error_code == 0 => {}
                    GroupResponse::Heartbeat(response) => self.handle_error(response.error_code),
                    other => panic!("{other:?}"),
                }
                return Some(GroupRequest::Heartbeat(request));
            }
        }
        None
    }

    fn handle_join(
        &mut self,
        h: &mut Harness,
        response: &JoinGroupResponse,
        partitions: i32,
    ) -> Option<GroupRequest> {
        self.phase = Phase::Unjoined;
        match response.error_code {
            0 => {}
            79 => {
                self.id = response.member_id.to_string();
                return None;
            }
            code => {
                self.handle_error(code);
                return None;
            }
        }
        self.id = response.member_id.to_string();
        self.generation = response.generation_id;
        let is_leader = response.leader == response.member_id && !response.skip_assignment;
        let assignments = match is_leader {
            true => assign_partitions(response, partitions, self.is_cooperative),
            false => BTreeMap::new(),
        };
        let assignments: Vec<(&str, &[u8])> = (assignments.iter())
            .map(|(member, assignment)| (&**member, &**assignment))
            .collect();
        let request = sync_request(&self.id, self.generation, &assignments)
            .with_protocol_name(response.protocol_name.clone())
            .with_group_instance_id(self.instance.as_deref().map(text));
        self.phase = Phase::Syncing(h.sync(request.clone()));
        Some(GroupRequest::SyncGroup(request))
    }

    /// Apply an assignment. A cooperative client rejoins right after it has revoked partitions.
    fn apply_assignment(&mut self, assignment: &[u8]) {
        let assigned: BTreeSet<i32> = match assignment {
            [] => BTreeSet::new(),
            bytes => {
                let (topics, _) = decode_assignment(bytes).unwrap();
                topics
                    .into_iter()
                    .flat_map(|(_, indexes)| indexes)
                    .collect()
            }
        };
        let has_revoked = self.owned.difference(&assigned).next().is_some();
        self.owned = assigned;
        self.phase = match has_revoked && self.is_cooperative {
            true => Phase::Unjoined,
            false => Phase::Joined,
        };
    }

    fn handle_error(&mut self, code: i16) {
        self.phase = Phase::Unjoined;
        match code {
            27 => {}
            22 => {
                self.generation = -1;
                self.owned.clear();
            }
            25 | 82 => {
                self.id.clear();
                self.generation = -1;
                self.owned.clear();
            }
            code => panic!("{code}"),
        }
    }
}

/// Assign the partitions evenly. With cooperative rebalancing, partitions that another member still owns are left out.
fn assign_partitions(
    joined: &JoinGroupResponse,
    partitions: i32,
    is_cooperative: bool,
) -> BTreeMap<String, Vec<u8>> {
    let mut owners: BTreeMap<i32, String> = BTreeMap::new();
    for member in &joined.members {
        let subscription = Subscription::decode(&member.metadata).unwrap();
        for index in subscription
            .owned
            .into_iter()
            .flat_map(|(_, indexes)| indexes)
        {
            owners.insert(index, member.member_id.to_string());
        }
    }
    let mut members: Vec<String> = (joined.members.iter())
        .map(|member| member.member_id.to_string())
        .collect();
    members.sort();
    let mut assigned: BTreeMap<&String, Vec<i32>> = BTreeMap::new();
    for index in 0..partitions {
        let member = &members[index as usize % members.len()];
        let is_free = owners.get(&index).is_none_or(|owner| owner == member);
        if is_free || !is_cooperative {
            assigned.entry(member).or_default().push(index);
        }
    }
    let encode = |indexes: &Vec<i32>| encode_assignment(1, &[("t".to_owned(), indexes.clone())]);
    let assigned = assigned.into_iter();
    assigned
        .map(|(member, indexes)| (member.clone(), encode(&indexes)))
        .collect()
}

/// Whether the client is a member of the group.
pub(super) fn is_member(h: &Harness, id: &str) -> bool {
    match h.shard.groups.get("g") {
        Some(Group::Classic(group)) => group.has_member(id),
        Some(Group::Consumer(group)) => group.has_member(id),
        Some(Group::Streams(group)) => group.has_member(id),
        Some(Group::Share(_)) | None => false,
    }
}

/// Assert that no partition of `t` has two owners among the members of the group.
pub(super) fn assert_single_owners_in_group(
    h: &Harness,
    classic: &[ClassicClient],
    consumers: &[Client],
) {
    let mut seen: BTreeMap<i32, &str> = BTreeMap::new();
    let of_consumers = consumers
        .iter()
        .filter(|client| client.epoch > 0)
        .map(|client| {
            let owned = client.owned.values().flatten().copied().collect();
            (&*client.id, owned)
        });
    let of_classic = classic
        .iter()
        .map(|client| (&*client.id, client.owned.clone()));
    let all: Vec<(&str, BTreeSet<i32>)> = of_consumers.chain(of_classic).collect();
    for (id, owned) in all.into_iter().filter(|(id, _)| is_member(h, id)) {
        for index in owned {
            if let Some(other) = seen.insert(index, id) {
                panic!("{index} has two owners: {id} and {other}");
            }
        }
    }
}
