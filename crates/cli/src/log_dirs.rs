//! Asks a running broker for its data directories.

use ottla_client::{Client, ClientError, check, topic_partition};
use ottla_protocol::declared::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult};
use ottla_protocol::ids::TopicPartition;
use ottla_protocol::messages::BrokerId;

/// The first version of DescribeLogDirs that knows cordoned directories (KIP-1066).
pub(super) const CORDONS: i16 = 5;

/// The data directories of a running broker, with the sizes of its replicas if they are wanted.
pub(super) async fn describe(
    client: &Client,
    broker: i32,
    with_sizes: bool,
) -> Result<Vec<DescribeLogDirsResult>, ClientError> {
    let request = DescribeLogDirsRequest {
        topics: (!with_sizes).then(Vec::new),
    };
    let connection = client.broker(BrokerId(broker)).await?;
    let response = connection.call(&request, CORDONS).await?;
    let what = format!("data directories of broker {broker}");
    check(response.error_code, None, what)?;
    Ok(response.results)
}

/// Passes the size of each replica in these directories to `each`.
pub(super) fn sizes(dirs: &[DescribeLogDirsResult], each: &mut dyn FnMut(TopicPartition, u64)) {
    for topic in dirs.iter().flat_map(|dir| &dir.topics) {
        for one in topic.partitions.iter().filter(|one| !one.is_future_key) {
            let bytes = u64::try_from(one.partition_size).unwrap_or(0);
            each(topic_partition(&topic.name, one.partition_index), bytes);
        }
    }
}
