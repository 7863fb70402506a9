//! ACLs are in force at once, survive a restart, and bind everybody but super users.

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
use ottla_tests::node::Node;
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
