//! ACLs are in force at once, survive a restart, and bind everybody but super users.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest,
    DescribeAclsResponse, FindCoordinatorRequest,
};
use ottla_tests::TestBroker;
use ottla_tests::client::Client;
use ottla_tests::node::{Node, eventually};
use tokio::time::Instant;

const AUTHORIZER: (&str, &str) = (
    "authorizer.class.name",
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
);
const DENIED: i16 = 31;

/// Lets the clients of this test, which do not authenticate, see the ACLs.
fn describe_cluster() -> CreateAclsRequest {
    let text = StrBytes::from_static_str;
    let acl = AclCreation::default()
        .with_resource_type(4)
        .with_resource_name(text("kafka-cluster"))
        .with_resource_pattern_type(3)
        .with_principal(text("User:ANONYMOUS"))
        .with_host(text("127.0.0.1"))
        .with_operation(8)
        .with_permission_type(3);
    CreateAclsRequest::default().with_creations(vec![acl])
}

async fn describe(client: &mut Client) -> DescribeAclsResponse {
    let all = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_pattern_type_filter(1)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    client.call(3, &all).await
}

#[tokio::test]
async fn acls_are_in_force_at_once_and_after_a_restart() {
    // As long as the cluster has no ACL, everybody may create the first.
    let everyone = ("allow.everyone.if.no.acl.found", "true");
    let mut broker = TestBroker::start_with(&[AUTHORIZER, everyone]).await;
    let mut client = broker.client().await;
    let created = client.call(3, &describe_cluster()).await;
    assert_eq!(created.results[0].error_code, 0);
    for _ in 0..2 {
        let described = describe(&mut client).await;
        assert_eq!((described.error_code, described.resources.len()), (0, 1));
        let refused = client.call(3, &describe_cluster()).await;
        assert_eq!(refused.results[0].error_code, DENIED, "may see, not alter");
        let delete = DeleteAclsRequest::default().with_filters(vec![DeleteAclsFilter::default()]);
        let refused = client.call(3, &delete).await;
        assert_eq!(refused.filter_results[0].error_code, DENIED);
        broker.restart().await;
        client = broker.client().await;
    }
}

#[tokio::test]
async fn without_acls_only_super_users_have_access() {
    let broker = TestBroker::start_with(&[AUTHORIZER]).await;
    let mut client = broker.client().await;
    assert_eq!(describe(&mut client).await.error_code, DENIED);
    let root = ("super.users", "User:root;User:ANONYMOUS");
    let broker = TestBroker::start_with(&[AUTHORIZER, root]).await;
    let mut client = broker.client().await;
    assert_eq!(describe(&mut client).await.error_code, 0);
}

/// Sends heartbeats until the member is assigned this number of topics.
async fn is_assigned(
    client: &mut Client,
    heartbeat: &mut ConsumerGroupHeartbeatRequest,
    topics: usize,
) {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let answer = client.call(1, &*heartbeat).await;
        if answer.error_code == 0 {
            heartbeat.member_epoch = answer.member_epoch;
        }
        if answer
            .assignment
            .is_some_and(|it| it.topic_partitions.len() == topics)
        {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "no assignment of {topics} topics"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn the_pattern_of_a_consumer_follows_the_acls_of_topics() {
    let broker = TestBroker::start_with(&[
        AUTHORIZER,
        ("allow.everyone.if.no.acl.found", "true"),
        ("offsets.topic.num.partitions", "1"),
        ("group.consumer.assignment.interval.ms", "0"),
    ])
    .await;
    let mut client = broker.client().await;
    let text = StrBytes::from_static_str;
    let allow = |principal| {
        let mut request = describe_cluster();
        let acl = &mut request.creations[0];
        acl.resource_type = 2;
        acl.resource_name = text("sales-closed");
        acl.principal = text(principal);
        request
    };
    client.create_topic("sales-open", 1, &[]).await;
    client.create_topic("sales-closed", 1, &[]).await;
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]);
    assert_eq!(client.call(4, &find).await.coordinators[0].error_code, 0);
    let mut heartbeat = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_regex(Some(text("sales-.*")))
        .with_topic_partitions(Some(Vec::new()));
    is_assigned(&mut client, &mut heartbeat, 2).await;
    for (principal, topics) in [("User:owner", 1), ("User:ANONYMOUS", 2)] {
        assert_eq!(
            client.call(3, &allow(principal)).await.results[0].error_code,
            0
        );
        is_assigned(&mut client, &mut heartbeat, topics).await;
    }
}

#[tokio::test]
async fn a_group_with_a_hidden_topic_keeps_no_other_from_being_described() {
    let authorizer = format!("{}={}", AUTHORIZER.0, AUTHORIZER.1);
    let node = Node::new(env!("CARGO_BIN_EXE_ottla-under-test"), 1).with(&[
        &authorizer,
        "allow.everyone.if.no.acl.found=true",
        "offsets.topic.num.partitions=1",
    ]);
    let node = node.started();
    node.ready();
    let mut client = Client::connect(node.addr()).await;
    let text = StrBytes::from_static_str;
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]);
    assert_eq!(client.call(4, &find).await.coordinators[0].error_code, 0);
    for name in ["closed", "open"] {
        client.create_topic(name, 1, &[]).await;
        let mut heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(name).into())
            .with_member_id(text("m"))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![text(name).into()]))
            .with_topic_partitions(Some(Vec::new()));
        is_assigned(&mut client, &mut heartbeat, 1).await;
    }
    let acl = "acl add --principal owner --operation read --topic closed";
    node.ask(acl, "").expect("anybody may add the first ACL");
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_ottla-under-test"))
        .args(["group", "describe", "-b", &node.addr().to_string()])
        .output()
        .expect("the command runs");
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stdout).contains("open"));
    assert!(String::from_utf8_lossy(&output.stderr).contains("group closed"));
}

/// A running node on which the commands of these tests may do everything.
fn administered(more: &[&str]) -> Node {
    let authorizer = format!("{}={}", AUTHORIZER.0, AUTHORIZER.1);
    let node = Node::new(env!("CARGO_BIN_EXE_ottla-under-test"), 1);
    let node = node
        .with(&[&authorizer, "super.users=User:ANONYMOUS"])
        .with(more)
        .started();
    node.ready();
    node
}

fn listed(node: &Node) -> BTreeSet<String> {
    let lines = node.ask("acl list --json", "").expect("the ACLs");
    lines.lines().map(str::to_owned).collect()
}

#[test]
fn a_command_changes_exactly_the_acls_that_it_names() {
    let node = administered(&[]);
    let change = |line: String| {
        let printed = node.ask(&format!("acl {line} --json"), "").expect(&line);
        BTreeSet::from_iter(printed.lines().map(str::to_owned))
    };
    let rules = [
        "--principal bob --operation describe --topic t",
        "--principal bob --operation describe --topic t --host 10.0.0.1",
        "--principal bob --operation describe --topic t --prefix",
        "--principal bob --operation all --topic t",
        "--principal * --operation describe --topic t",
        "--principal bob --operation describe --topic *",
        "--principal bob --operation describe --group t --cluster --prefix",
        "--principal bob --operation describe --topic kafka-cluster",
        "--principal bob --operation describe --topic kafka-cluster --prefix",
    ];
    let rules = Vec::from_iter(
        rules
            .iter()
            .flat_map(|rule| ["", " --deny"].map(|it| format!("{rule}{it}"))),
    );
    let added = Vec::from_iter(rules.iter().map(|rule| change(format!("add {rule}"))));
    let all = listed(&node);
    assert_eq!(all.len(), added.iter().map(BTreeSet::len).sum::<usize>());
    for (rule, own) in rules.iter().zip(&added) {
        assert_eq!(change(format!("remove {rule}")), *own, "{rule}");
        assert_eq!(listed(&node), &all - own, "{rule}");
        change(format!("add {rule}"));
    }
    let removed = change("remove --principal bob".to_owned());
    assert!(removed.iter().all(|acl| acl.contains("\"allow\"")));
    assert_eq!(removed.len(), 9);
}

#[test]
fn a_denial_that_matches_nothing_needs_force_and_is_reported() {
    let node = administered(&[]);
    for slip in [
        "--principal bob --operation read --topic good --topic pay-*",
        "--principal user:bob --operation read --topic t",
        "--principal bob --operation read --topic t --host localhost",
        "--principal bob --operation read --group * --prefix",
        "--principal bob --operation write --group g",
        "--principal bob --operation create-tokens --user User:*",
    ] {
        let error = node
            .ask(&format!("acl add --deny {slip}"), "")
            .expect_err(slip);
        assert!(error.contains("--force"), "{error}");
    }
    assert!(listed(&node).is_empty());
    let is_reported = || {
        let status = node.ask("cluster status", "").unwrap_or_else(|it| it);
        status.contains("a deny ACL cannot match")
    };
    let usual = "acl add --deny --principal Group:a --operation read,write --topic t --group g";
    node.ask(usual, "").expect(usual);
    assert!(!is_reported());
    let forced = "acl add --deny --force --principal bob --operation read --topic pay-*";
    node.ask(forced, "").expect(forced);
    eventually(|| is_reported().then_some(()).ok_or("no warning".to_owned()));
}

#[test]
fn a_mirror_of_a_source_with_acls_needs_a_decision_about_them() {
    let source = administered(&[]);
    source.ask("topic create t", "").expect("a topic");
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("old.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", source.address)).expect("the file");
    let mirror = administered(&[&format!("ottla.mirror.old.config={}", file.display())]);
    let error = mirror.ask("mirror start old", "").expect_err("a refusal");
    assert!(error.contains("--without-acls"), "{error}");
    assert_eq!(mirror.ask("topic list --json", "").as_deref(), Ok(""));
    let started = mirror.ask("mirror start old --without-acls", "");
    assert!(started.expect("a mirror").contains("created"));
}
