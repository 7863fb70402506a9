//! A test client of the consumer protocol.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::response_budget::ResponseBudget;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::harness::*;
use crate::group::config::GroupConfig;
use crate::group::message::{GroupRequest, GroupResponse};

pub(super) type Owned = BTreeMap<TopicId, BTreeSet<i32>>;

/// A consumer that behaves like a client library: it applies each assignment, and reports its owned partitions in the
/// next heartbeat. It can be slow to revoke partitions, and then reports its owned partitions only when they change.
pub(super) struct Client {
    pub(super) id: String,
    pub(super) instance: Option<String>,
    pub(super) epoch: i32,
    pub(super) owned: Owned,
    pub(super) topics: Vec<String>,
    pub(super) regex: Option<String>,
    /// Whether the response to the last heartbeat was lost, so that the next one has all fields set.
    pub(super) response_lost: bool,
    /// Whether it revokes partitions with a delay, and sends only changed fields in the meantime.
    pub(super) is_slow: bool,
    /// The assignment to apply once the revocation is complete.
    pub(super) revoking: Option<Owned>,
    /// The owned partitions in the last heartbeat.
    reported: Option<Owned>,
}

impl Client {
    pub(super) fn new(id: &str, topics: &[&str]) -> Self {
        Self {
            id: id.to_owned(),
            instance: None,
            epoch: 0,
            owned: Owned::new(),
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            regex: None,
            response_lost: false,
            is_slow: false,
            revoking: None,
            reported: None,
        }
    }

    /// Reset the client after it was removed from the group.
    pub(super) fn reset(&mut self) {
        self.epoch = 0;
        self.owned.clear();
        self.revoking = None;
        self.reported = None;
    }

    /// Complete a pending revocation.
    pub(super) fn complete_revocation(&mut self) {
        if let Some(assignment) = self.revoking.take() {
            self.owned = assignment;
        }
    }

    pub(super) fn request(&self) -> ConsumerGroupHeartbeatRequest {
        let owned = self.owned.iter().map(|(topic, partitions)| {
            TopicPartitions::default()
                .with_topic_id(topic.0)
                .with_partitions(partitions.iter().copied().collect())
        });
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text("g").into())
            .with_member_id(text(&self.id))
            .with_member_epoch(self.epoch)
            .with_instance_id(self.instance.as_deref().map(text))
            .with_rebalance_timeout_ms(-1)
            .with_topic_partitions(Some(owned.collect()));
        if self.epoch == 0 || self.response_lost {
            let names = self.topics.iter().map(|name| text(name).into());
            request.rebalance_timeout_ms = 30_000;
            request.subscribed_topic_names = Some(names.collect());
            request.subscribed_topic_regex = self.regex.as_deref().map(text);
        } else if self.is_slow && self.reported.as_ref() == Some(&self.owned) {
            request.topic_partitions = None;
        }
        request
    }

    /// Send a heartbeat, apply the response and return its error code.
    pub(super) fn heartbeat(&mut self, h: &mut Harness) -> i16 {
        let response = send(h, self.request());
        if response.error_code == 0 {
            self.apply(&response);
        }
        response.error_code
    }

    pub(super) fn apply(&mut self, response: &ConsumerGroupHeartbeatResponse) {
        self.response_lost = false;
        self.epoch = response.member_epoch;
        self.reported = Some(self.owned.clone());
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            let assigned: Owned = topics
                .map(|topic| {
                    (
                        TopicId(topic.topic_id),
                        topic.partitions.iter().copied().collect(),
                    )
                })
                .collect();
            let is_retained = |(topic, partitions): (&TopicId, &BTreeSet<i32>)| {
                let assigned = assigned.get(topic);
                assigned.is_some_and(|assigned| partitions.is_subset(assigned))
            };
            match self.is_slow && !self.owned.iter().all(is_retained) {
                true => self.revoking = Some(assigned),
                false => (self.owned, self.revoking) = (assigned, None),
            }
        }
    }

    pub(super) fn leave(&self, h: &mut Harness, epoch: i32) -> i16 {
        let request = self
            .request()
            .with_member_epoch(epoch)
            .with_topic_partitions(None);
        send(h, request).error_code
    }

    pub(super) fn partition_count(&self) -> usize {
        self.owned.values().map(BTreeSet::len).sum()
    }
}

pub(super) fn send(
    h: &mut Harness,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    match h.ask(GroupRequest::ConsumerGroupHeartbeat(origin_of(1), request)) {
        GroupResponse::ConsumerGroupHeartbeat(response) => response,
        other => panic!("{other:?}"),
    }
}

pub(super) fn harness() -> Harness {
    let h = Harness::new(GroupConfig::default());
    h.topics.set("t", 6);
    h
}

/// Send heartbeats from all clients until the group is stable.
pub(super) fn heartbeat_until_stable(h: &mut Harness, clients: &mut [&mut Client]) {
    for _ in 0..10 {
        for client in clients.iter_mut() {
            assert_eq!(client.heartbeat(h), 0, "{}", client.id);
        }
        h.sleep(0);
        assert_single_owners(clients.iter().map(|client| &**client));
    }
    assert_eq!(state(h), "Stable");
}

pub(super) fn assert_single_owners<'a>(clients: impl Iterator<Item = &'a Client>) {
    let mut seen = BTreeSet::new();
    for client in clients {
        for (topic, partitions) in &client.owned {
            for partition in partitions {
                assert!(
                    seen.insert((*topic, *partition)),
                    "{partition} has two owners"
                );
            }
        }
    }
}

pub(super) fn state(h: &mut Harness) -> String {
    match h.ask(GroupRequest::ConsumerGroupDescribe(
        vec!["g".into()],
        ResponseBudget::default(),
    )) {
        GroupResponse::ConsumerGroupDescribe(response) => {
            let group = &response.groups[0];
            match group.error_code {
                0 => group.group_state.to_string(),
                code => code.to_string(),
            }
        }
        other => panic!("{other:?}"),
    }
}
