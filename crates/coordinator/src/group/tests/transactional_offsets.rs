//! Validation of TxnOffsetCommit against the group's members (KIP-447).

use ottla_protocol::ids::{ProducerEpoch, ProducerId};
use ottla_protocol::messages::TxnOffsetCommitRequest;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::bad_input::code;
use super::consumer_client;
use super::consumer_client::Client;
use super::harness::*;
use crate::group::config::GroupConfig;
use crate::group::message::GroupRequest;
use crate::shard::{Effect, ReplyTo, Shard, TransactionalProducer};

fn request(group: &str, member_id: &str, generation: i32) -> TxnOffsetCommitRequest {
    let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(5);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(text("t").into())
        .with_partitions(vec![partition]);
    TxnOffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text(member_id))
        .with_generation_id_or_member_epoch(generation)
        .with_topics(vec![topic])
}

/// The error code of a commit, or 0 if its records are to be appended.
fn commit(h: &mut Harness, request: TxnOffsetCommitRequest) -> i16 {
    let producer = TransactionalProducer {
        id: ProducerId(1),
        epoch: ProducerEpoch(0),
        guard: None,
    };
    let request = GroupRequest::TxnOffsetCommit(producer, request);
    h.shard.handle_request(h.now, request, ReplyTo(1 << 32));
    match h.shard.poll_effect() {
        Some(Effect::AppendTransactional { .. }) => 0,
        Some(Effect::Reply { response, .. }) => code(&response),
        other => panic!("{other:?}"),
    }
}

#[test]
fn commit_to_a_classic_group_requires_a_current_member() {
    let mut h = Harness::new(GroupConfig {
        initial_rebalance_delay_ms: 0,
        ..GroupConfig::default()
    });
    let (id, ticket) = h.join_new();
    h.sleep(0);
    let generation = h.join_response(ticket).generation_id;
    for (group, member_id, generation, expected) in [
        ("g", &*id, generation, 0),
        ("g", &*id, generation - 1, 22),
        ("g", &*id, generation + 1, 22),
        ("g", &*id, -1, 22),
        ("g", "nobody", generation, 25),
        ("g", "", generation, 25),
        // Before version 3 there is no member id, and producers may use manually assigned partitions.
        ("g", "", -1, 0),
        ("none", "", -1, 0),
        ("none", &*id, generation, 69),
        ("", "", -1, 24),
    ] {
        let found = commit(&mut h, request(group, member_id, generation));
        assert_eq!(found, expected, "{group:?} {member_id:?} {generation}");
    }
}

#[test]
fn commit_to_a_consumer_group_requires_a_current_member() {
    let mut h = consumer_client::harness();
    let mut member = Client::new("m", &["t"]);
    consumer_client::heartbeat_until_stable(&mut h, &mut [&mut member]);
    let epoch = member.epoch;
    for (member_id, epoch, expected) in [
        ("m", epoch, 0),
        ("m", epoch - 1, 113),
        ("m", epoch + 1, 113),
        ("nobody", epoch, 25),
        ("", -1, 0),
    ] {
        let found = commit(&mut h, request("g", member_id, epoch));
        assert_eq!(found, expected, "{member_id:?} {epoch}");
    }
}
