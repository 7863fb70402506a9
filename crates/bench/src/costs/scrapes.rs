//! A scrape of `/metrics` among many partitions, or many groups.

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{GroupId, OffsetCommitRequest};

use super::logs::topics;
use super::{Node, Run};
use crate::client::check_error_code;
use crate::error::Result;
use crate::groups::{await_coordinator, is_starting};
use crate::request::topic_name;
use crate::scrape::scrape;
use crate::versus::eventually;

pub(super) fn of_partitions(run: &Run<'_>) -> Result<Vec<f64>> {
    let node = run.start()?;
    let mut client = node.client()?;
    for (topic, partitions) in topics(run.size) {
        client.create_topic(&topic, partitions)?;
    }
    scrapes(run, &node)
}

/// Each group has no members, and one committed offset.
pub(super) fn of_groups(run: &Run<'_>) -> Result<Vec<f64>> {
    const TOPIC: &str = "bench-costs";
    let node = run.start()?;
    let mut client = node.client()?;
    client.create_topic(TOPIC, 1)?;
    await_coordinator(&mut client, TOPIC)?;
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let mut request = OffsetCommitRequest::default().with_topics(vec![topic]);
    for number in 0..run.size {
        request.group_id = GroupId(StrBytes::from_string(format!("bench-costs-{number}")));
        let code = eventually("a coordinator", || {
            let topics = client.call(8, &request)?.topics;
            let mut codes = topics.iter().flat_map(|it| &it.partitions);
            Ok(codes
                .next()
                .map(|it| it.error_code)
                .filter(|code| !is_starting(*code)))
        })?;
        check_error_code("OffsetCommit", code)?;
    }
    scrapes(run, &node)
}

fn scrapes(run: &Run<'_>, node: &Node) -> Result<Vec<f64>> {
    run.medians(|| Ok([node.cpu(|| scrape(node.http).map(drop))? / run.size as f64]))
}
