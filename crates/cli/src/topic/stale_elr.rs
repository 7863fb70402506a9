//! Refuses new replicas that the controllers could elect without records (`metadata/image/stale_elr.rs`).
//!
//! A broker of this release refuses such a partition itself, but starts the others of the request, and other brokers
//! refuse nothing. Controllers that are not affected never list a broker without a replica, so their kind does not matter.

use ottla_client::{Client, Move, broker_ids, topic_name};
use ottla_protocol::messages::DescribeTopicPartitionsRequest;
use ottla_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};

use crate::configs;
use crate::configs::TOPIC;
use crate::connect::CommandError;

/// Checks the moves of one topic. `leaderless` are its partitions without a leader.
pub(super) async fn check(
    client: &Client,
    moves: &[Move],
    leaderless: &[i32],
) -> Result<(), CommandError> {
    let is_offline = |one: &&Move| leaderless.contains(&one.partition.partition.0);
    for one in moves.iter().filter(is_offline) {
        let connection = client.any().await?;
        // A broker without this API has no ELR.
        let Ok(version) = connection.version::<DescribeTopicPartitionsRequest>(0) else {
            return Ok(());
        };
        let partition = &one.partition;
        let name = topic_name(&partition.topic);
        let cursor = Cursor::default()
            .with_topic_name(name.clone())
            .with_partition_index(partition.partition.0);
        let request = DescribeTopicPartitionsRequest::default()
            .with_topics(vec![TopicRequest::default().with_name(name)])
            .with_cursor(Some(cursor))
            .with_response_partition_limit(1);
        let response = connection.call(&request, version).await?;
        let described = response.topics.iter().flat_map(|topic| &topic.partitions);
        let lists = described.flat_map(|it| [&it.eligible_leader_replicas, &it.last_known_elr]);
        let listed = Vec::from_iter(lists.flatten().flat_map(|list| broker_ids(list)));
        let Some(broker) = one.added().into_iter().find(|id| listed.contains(id)) else {
            continue;
        };
        let settings = configs::resource_configs(&connection, TOPIC, &partition.topic).await?;
        if configs::value(&settings, "unclean.leader.election.enable") == Some("true") {
            return Ok(());
        }
        return Err(CommandError::Failed(format!(
            "{partition} has no leader, and the controllers still list broker {broker} as an eligible leader although it \
             has no replica. They would elect its empty log, and committed records would be lost. Start the brokers that \
             have the partition first. No replica was changed"
        )));
    }
    Ok(())
}
