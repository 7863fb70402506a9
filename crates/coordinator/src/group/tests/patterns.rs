//! Subscriptions by regular expression: with ACLs, and when the expression changes.

use ottla_protocol::ids::Offset;

use super::consumer_client::*;
use super::harness::*;
use crate::group::topic_access::TopicAccess;

/// A harness with three topics of 1, 2 and 4 partitions.
fn sales() -> Harness {
    let h = harness();
    h.topics.set("sales-open", 1);
    h.topics.set("sales-closed", 2);
    h.topics.set("stock", 4);
    h
}

fn subscriber(id: &str, regex: &str) -> Client {
    let mut client = Client::new(id, &[]);
    client.regex = Some(regex.to_owned());
    client
}

fn all_but(hidden: &'static str) -> TopicAccess {
    TopicAccess::new(Offset(i64::MAX), move |topic| !topic.starts_with(hidden))
}

/// Enough heartbeats for an expression to be resolved, and for partitions to be revoked.
fn beat(h: &mut Harness, client: &mut Client, access: &TopicAccess) -> usize {
    for _ in 0..4 {
        h.shard.shard.sender_access = Some(access.clone());
        assert_eq!(client.heartbeat(h), 0);
        h.sleep(0);
    }
    assert!(h.shard.shard.due_regexes.is_empty());
    client.partition_count()
}

#[test]
fn an_expression_matches_only_topics_that_its_subscriber_may_describe() {
    let mut h = sales();
    let mut a = subscriber("a", "sales-.*");
    let mut b = subscriber("b", "stock.*");
    assert_eq!(beat(&mut h, &mut a, &all_but("sales-closed")), 1);
    assert_eq!(beat(&mut h, &mut b, &all_but("sales")), 4);
    // The member that hears of a new topic first does not decide for the expressions of others.
    h.topics.set("sales-new", 8);
    assert_eq!(beat(&mut h, &mut b, &all_but("sales")), 4);
    assert_eq!(beat(&mut h, &mut a, &all_but("sales-closed")), 9);
}

#[test]
fn expressions_are_resolved_again_after_ten_minutes() {
    let mut h = sales();
    let mut a = subscriber("a", "sales-.*");
    assert_eq!(beat(&mut h, &mut a, &all_but("stock")), 3);
    for _ in 0..20 {
        h.sleep(30_000);
        assert_eq!(beat(&mut h, &mut a, &all_but("sales")), 3);
    }
    h.sleep(1);
    assert_eq!(beat(&mut h, &mut a, &all_but("sales")), 0);
}

#[test]
fn a_result_from_acls_that_were_not_up_to_date_does_not_last() {
    let mut h = sales();
    let mut a = subscriber("a", "sales-.*");
    assert_eq!(
        beat(&mut h, &mut a, &TopicAccess::new(Offset(0), |_| true)),
        3
    );
    assert_eq!(beat(&mut h, &mut a, &all_but("sales-closed")), 1);
}

#[test]
fn a_member_that_changes_its_expression_releases_the_topics_of_the_old_one() {
    for (new, count) in [("nothing", 0), ("", 0), ("stock", 4)] {
        let mut h = sales();
        let mut a = subscriber("a", "sales-.*");
        let mut b = subscriber("b", "sales-.*");
        heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
        assert!(a.partition_count() > 0);
        let changed = a.request().with_subscribed_topic_regex(Some(text(new)));
        a.apply(&send(&mut h, changed));
        heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
        assert_eq!(
            (a.partition_count(), b.partition_count()),
            (count, 3),
            "{new}"
        );
    }
}

#[test]
fn an_expression_that_matches_nothing_gets_the_first_topic_that_it_does() {
    let mut h = sales();
    let mut a = subscriber("a", "later-.*");
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    assert!(a.epoch > 0 && a.owned.is_empty());
    h.topics.set("later-1", 2);
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    assert_eq!(a.partition_count(), 2);
}
