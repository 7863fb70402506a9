//! Asks the leaders of a topic when its expired records will be deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::Client;
use ottla_metadata::expired_records::ExpiredRecords;
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_runtime::computation::in_order::InOrder;

/// How long a leader may take to answer.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The expired records of each of `partitions`, by index. Those whose leader does not tell are left out.
pub(super) async fn expired_by_partition(
    client: &Client,
    topic: &str,
    partitions: impl Iterator<Item = &MetadataResponsePartition>,
) -> BTreeMap<i32, Option<ExpiredRecords>> {
    let by_leader = partitions.map(|it| (it.leader_id, it.partition_index));
    let asked = by_leader.grouped().into_iter().map(|(leader, indexes)| {
        tokio::time::timeout(TIMEOUT, async move {
            let request = ExpiredRecords::request(topic, &indexes);
            let connection = client.broker(leader).await?;
            connection.call(&request, ExpiredRecords::VERSION).await
        })
    });
    let responses = join_all(asked).await.into_iter().flatten().flatten();
    responses.flat_map(ExpiredRecords::in_response).collect()
}
