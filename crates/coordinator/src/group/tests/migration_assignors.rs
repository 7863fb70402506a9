//! Migration of groups that are rebalancing, or whose classic members differ in their assignors.

use std::collections::BTreeSet;

use ottla_metadata::response_budget::ResponseBudget;

use super::consumer_client::*;
use super::harness::*;
use super::migration::{is_classic, run, with_policy};
use super::mixed_client::*;
use crate::group::config::MigrationPolicy;
use crate::group::consumer_protocol::encode_assignment;
use crate::group::message::{GroupRequest, GroupResponse};
use crate::group::records::GroupRecord;
use crate::record::CoordinatorRecord as _;

const BOTH: &[&str] = &["range", "roundrobin"];
const REVERSED: &[&str] = &["roundrobin", "range"];
const ROUND_ROBIN: &[&str] = &["roundrobin"];

fn bidirectional() -> Harness {
    with_policy(MigrationPolicy::Bidirectional)
}

fn classic(assignors: &'static [&'static str]) -> ClassicClient {
    ClassicClient {
        assignors,
        ..ClassicClient::new(true)
    }
}

fn static_consumer() -> Client {
    let mut client = Client::new("a", &["t"]);
    client.instance = Some("i".to_owned());
    client
}

/// A new dynamic member gets its id, and sends the JoinGroup that counts.
fn join(h: &mut Harness, client: &mut ClassicClient) {
    for _ in 0..3 {
        client.step(h, 6);
    }
}

/// KAFKA-21467
#[test]
fn a_group_is_upgraded_while_a_new_member_lacks_the_chosen_assignor() {
    let mut h = bidirectional();
    let mut members = [classic(BOTH), classic(ROUND_ROBIN)];
    run(&mut h, &mut members[..1], &mut []);
    join(&mut h, &mut members[1]);
    assert_eq!(h.state(), "PreparingRebalance");
    let mut consumers = [Client::new("a", &["t"])];
    assert_eq!(consumers[0].heartbeat(&mut h), 0);
    run(&mut h, &mut members, &mut consumers);
    assert_eq!(consumers[0].partition_count(), 2);
}

#[test]
fn a_group_is_upgraded_before_it_has_chosen_an_assignor() {
    let mut h = Harness::new(Default::default());
    let mut members = [classic(BOTH)];
    join(&mut h, &mut members[0]);
    assert_eq!(h.state(), "PreparingRebalance");
    // Neither a topic nor a resolved expression bumps the epoch.
    let mut consumers = [Client::new("a", &[])];
    consumers[0].regex = Some("t".to_owned());
    assert_eq!(consumers[0].heartbeat(&mut h), 0);
    assert!(consumers[0].epoch > 0);
    h.topics.set("t", 6);
    run(&mut h, &mut members, &mut consumers);
    assert_eq!(consumers[0].partition_count(), 3);
}

/// The client panics at INCONSISTENT_GROUP_PROTOCOL, which is fatal for real ones too.
#[test]
fn a_member_syncs_after_the_upgrade_with_the_assignor_of_the_classic_group() {
    let mut h = bidirectional();
    let mut members = [classic(BOTH), classic(ROUND_ROBIN)];
    for member in &mut members {
        join(&mut h, member);
    }
    h.sleep(6_000);
    assert_eq!(h.state(), "CompletingRebalance");
    let mut consumers = [Client::new("a", &["t"])];
    assert_eq!(consumers[0].heartbeat(&mut h), 0);
    run(&mut h, &mut members, &mut consumers);
    assert!(members.iter().all(|member| member.owned.len() == 2));
}

#[test]
fn an_upgrade_by_a_static_member_completes_the_rebalance() {
    let mut h = bidirectional();
    let mut replaced = [classic(BOTH)];
    replaced[0].instance = Some("i".to_owned());
    run(&mut h, &mut replaced, &mut []);
    let mut members = [classic(BOTH)];
    join(&mut h, &mut members[0]);
    run(&mut h, &mut members, &mut [static_consumer()]);
    assert_eq!(members[0].owned.len(), 3);
}

#[test]
fn a_static_member_that_causes_a_downgrade_need_not_prefer_the_chosen_assignor() {
    let mut h = bidirectional();
    let mut members = [classic(ROUND_ROBIN), classic(BOTH)];
    members[1].instance = Some("i".to_owned());
    run(&mut h, &mut members[..1], &mut [static_consumer()]);
    assert!(!is_classic(&h));
    run(&mut h, &mut members, &mut []);
    assert!(is_classic(&h));
    assert!(members.iter().all(|member| member.owned.len() == 3));
}

#[test]
fn members_keep_all_their_assignors_in_a_downgrade() {
    let mut h = bidirectional();
    let mut members = [classic(REVERSED), classic(&["range"])];
    let mut consumers = [Client::new("a", &["t"])];
    run(&mut h, &mut members[..1], &mut consumers);
    assert_eq!(consumers[0].leave(&mut h, -1), 0);
    assert!(is_classic(&h));
    join(&mut h, &mut members[1]);
    run(&mut h, &mut members, &mut []);
    assert!(members.iter().all(|member| member.owned.len() == 3));
}

#[test]
fn a_group_whose_assignor_gives_a_partition_to_two_members_is_not_upgraded() {
    let mut h = bidirectional();
    let mut members = [classic(BOTH), classic(BOTH)];
    for member in &mut members {
        join(&mut h, member);
    }
    h.sleep(6_000);
    let assignment = encode_assignment(1, &[("t".to_owned(), vec![0])]);
    let ids = members.each_ref().map(|member| &*member.id);
    h.sync(sync_request(ids[0], 1, &ids.map(|id| (id, &*assignment))));
    assert_eq!(h.state(), "Stable");
    assert_eq!(Client::new("a", &["t"]).heartbeat(&mut h), 69);
    assert!(is_classic(&h));
}

/// Apache Kafka could not load such records after a rollback.
#[test]
fn an_upgrade_stores_one_owner_of_a_partition_that_two_members_report() {
    let mut h = bidirectional();
    let mut members = [classic(BOTH), classic(BOTH)];
    for member in &mut members {
        member.owned = BTreeSet::from([0]);
        join(&mut h, member);
    }
    assert_eq!(Client::new("a", &["t"]).heartbeat(&mut h), 0);
    let records =
        (h.log.iter()).map(|it| GroupRecord::decode(&it.key, it.value.as_deref()).unwrap());
    let revoking = records.filter(|record| {
        matches!(record, GroupRecord::ConsumerGroupCurrentMemberAssignment(_, Some(value))
            if !value.partitions_pending_revocation.is_empty())
    });
    assert_eq!(revoking.count(), 1);
}

#[test]
fn an_empty_rack_of_a_classic_member_is_no_rack() {
    let mut h = bidirectional();
    let subscription = b"\0\x03\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\0\xff\xff\xff\xff\0\0";
    let protocol = protocol("range", &[]).with_metadata(subscription.to_vec().into());
    let request = join_request("").with_protocols(vec![protocol]);
    h.join_new_as(request.clone());
    assert_eq!(Client::new("a", &["t"]).heartbeat(&mut h), 0);
    h.join_new_as(request);
    let describe = GroupRequest::ConsumerGroupDescribe(vec!["g".into()], ResponseBudget::default());
    let GroupResponse::ConsumerGroupDescribe(response) = h.ask(describe) else {
        panic!("another response");
    };
    let racks = response.groups[0]
        .members
        .iter()
        .map(|it| it.rack_id.as_deref());
    assert_eq!(Vec::from_iter(racks), [None; 3]);
}

/// KAFKA-19449. For a classic member, each further step would be another rebalance.
#[test]
fn a_member_gets_the_partitions_that_it_has_just_revoked_back_at_once() {
    let mut h = bidirectional();
    let mut a = Client::new("a", &["t"]);
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    let mut b = Client::new("b", &["t"]);
    assert_eq!(b.heartbeat(&mut h), 0);
    assert_eq!((a.heartbeat(&mut h), a.partition_count()), (0, 3));
    assert_eq!(b.leave(&mut h, -1), 0);
    assert_eq!((a.heartbeat(&mut h), a.partition_count()), (0, 6));
}
