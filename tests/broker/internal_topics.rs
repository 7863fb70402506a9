//! Changes that would break an internal topic are refused, unless they are forced.

use ottla_protocol::ResponseError;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    AlterConfigsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest, alter_configs_request,
};
use ottla_tests::TestBroker;
use ottla_tests::client::topic_name;
use ottla_tests::node::{Node, eventually};
use ottla_tests::transactions::{TransactionalProducer, Version};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
const TRANSACTIONS: &str = "__transaction_state";

#[test]
fn the_commands_need_force_also_through_a_controller_listener() {
    let mut nodes = Node::voters(OTTLA, 1);
    let node = &mut nodes[0];
    node.set("offsets.topic.num.partitions=1");
    node.start();
    node.ready();
    let create =
        "topic create __consumer_offsets -p 1 -r 1 -c cleanup.policy=compact --if-not-exists";
    eventually(|| node.ask(create, ""));
    node.ask(
        "topic alter __consumer_offsets -c segment.ms=60000 -c retention.ms=1000",
        "",
    )
    .expect("a usual change");
    let (Ok(same) | Err(same)) = node.ask("topic alter __consumer_offsets --partitions 1", "");
    assert!(!same.contains("--force"), "{same}");
    for (line, warning) in [
        (
            "topic alter __consumer_offsets --partitions 2",
            "has 2 partitions",
        ),
        (
            "topic alter __consumer_offsets --delete-config cleanup.policy",
            "needs cleanup.policy=compact",
        ),
        ("topic delete __consumer_offsets", ""),
    ] {
        let refusal = node.ask(line, "").expect_err(line);
        assert!(
            refusal.contains("committed offsets") && refusal.contains("--force"),
            "{refusal}"
        );
        node.ask(&format!("{line} --force"), "").expect(line);
        eventually(|| {
            let status = node.ask("cluster status --verbose", "")?;
            status.contains(warning).then_some(()).ok_or(status)
        });
    }
}

#[tokio::test]
async fn other_clients_cannot_break_the_transaction_log_by_mistake() {
    let broker = TestBroker::start_with(&[("transaction.state.log.num.partitions", "1")]).await;
    TransactionalProducer::begin(broker.client().await, "one", Version::V2, 60_000).await;
    let mut client = broker.client().await;
    let invalid = ResponseError::InvalidConfig.code();

    let append = AlterableConfig::default()
        .with_name("cleanup.policy".into())
        .with_config_operation(2)
        .with_value(Some("delete".into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(TRANSACTIONS.into())
        .with_configs(vec![append]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(
        client.call(1, &request).await.responses[0].error_code,
        invalid
    );

    let without_configs = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(TRANSACTIONS.into());
    let request = AlterConfigsRequest::default().with_resources(vec![without_configs]);
    assert_eq!(
        client.call(2, &request).await.responses[0].error_code,
        invalid
    );

    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(TRANSACTIONS)]);
    let refused = client.call(5, &request).await.responses[0].error_code;
    assert_eq!(refused, ResponseError::PolicyViolation.code());
    assert_eq!(
        broker.metadata().configs.topic(TRANSACTIONS)["cleanup.policy"],
        "compact"
    );
}
