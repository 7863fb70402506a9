//! How long a planned move stops producers: from the last write at the source, through the group's last commit and
//! `ottla mirror promote`, until the target has acknowledged a write to every partition.

use std::collections::BTreeSet;

use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest, ProduceRequest};

use super::site::{SETTLING, SOURCE, Site};
use crate::batch;
use crate::client::{Client, check_error_code};
use crate::clock::now;
use crate::error::{BenchError, Result};
use crate::groups::{await_coordinator, is_starting};
use crate::request::{PRODUCE_VERSION, topic_name};
use crate::sample::Sample;
use crate::testbed::timestamp_ms;
use crate::versus::eventually;

const PARTITIONS_PER_TOPIC: usize = 100;
/// A batch of this size has one record.
const BATCH_LEN: usize = 1000;
const GROUP: &str = "moved";
/// NOT_LEADER_OR_FOLLOWER and NOT_ENOUGH_REPLICAS, after which a producer tries again.
const RETRIABLE: [i16; 2] = [6, 19];

/// Moves this number of partitions between two new brokers.
pub(super) fn measure(site: &Site<'_>, partitions: usize) -> Result<Sample> {
    let topics = (0..partitions / PARTITIONS_PER_TOPIC).map(|index| format!("moved-{index}"));
    let topics: Vec<_> = topics.collect();
    let source = site.single(SOURCE)?;
    let target = site.target_of(&source)?;
    let (mut old, mut new) = (
        Client::connect(source.address)?,
        Client::connect(target.address)?,
    );
    for topic in &topics {
        old.create_topic(topic, PARTITIONS_PER_TOPIC)?;
    }
    write(&mut old, &topics, 0)?;
    await_coordinator(&mut old, GROUP)?;
    commit(&mut old, &topics, 1)?;
    site.mirror("start", &target)?;
    await_coordinator(&mut new, GROUP)?;
    // An offset is never past the end of the mirror, so the records are there too.
    eventually("the group's offsets at the target", || {
        Ok((count_committed(&mut new, 1)? == partitions).then_some(()))
    })?;
    site.like.sync()?;
    std::thread::sleep(SETTLING);

    write(&mut old, &topics, 1)?;
    let start = now();
    commit(&mut old, &topics, 2)?;
    site.mirror("promote", &target)?;
    write(&mut new, &topics, 2)?;
    let wall = now() - start;

    let moved = count_committed(&mut new, 2)?;
    if moved != partitions {
        return Err(BenchError::Server(format!(
            "after the promotion, the group has its last offset in {moved} of {partitions} partitions"
        )));
    }
    target.kill()?;
    source.kill()?;
    Ok(Sample {
        wall,
        requests: 1,
        ..Sample::default()
    })
}

/// Writes one record to each partition with acks=all, and checks that it gets this offset.
fn write(client: &mut Client, topics: &[String], offset: i64) -> Result<()> {
    let batch = batch::sized(BATCH_LEN, timestamp_ms())?;
    let record = PartitionProduceData::default().with_records(Some(batch));
    for topic in topics {
        let mut missing: BTreeSet<i32> = (0..PARTITIONS_PER_TOPIC as i32).collect();
        eventually("a write to every partition", || {
            let data = missing
                .iter()
                .map(|index| record.clone().with_index(*index));
            let data = TopicProduceData::default()
                .with_name(topic_name(topic))
                .with_partition_data(data.collect());
            let request = ProduceRequest::default()
                .with_acks(-1)
                .with_timeout_ms(30_000)
                .with_topic_data(vec![data]);
            let response = client.call(PRODUCE_VERSION, &request)?;
            let answers = response
                .responses
                .iter()
                .flat_map(|it| &it.partition_responses);
            for answer in answers.filter(|it| !RETRIABLE.contains(&it.error_code)) {
                check_error_code("Produce", answer.error_code)?;
                if answer.base_offset != offset {
                    return Err(BenchError::Server(format!(
                        "{topic}-{} continues at offset {} instead of {offset}",
                        answer.index, answer.base_offset
                    )));
                }
                missing.remove(&answer.index);
            }
            Ok(missing.is_empty().then_some(()))
        })?;
    }
    Ok(())
}

/// Commits `offset` for each partition.
fn commit(client: &mut Client, topics: &[String], offset: i64) -> Result<()> {
    for topic in topics {
        let partitions = (0..PARTITIONS_PER_TOPIC as i32).map(|index| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
        });
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let code = eventually("the group's coordinator", || {
            let response = client.call(8, &request)?;
            let answers = response.topics.iter().flat_map(|it| &it.partitions);
            let code = answers.map(|it| it.error_code).find(|code| *code != 0);
            Ok(Some(code.unwrap_or(0)).filter(|code| !is_starting(*code)))
        })?;
        check_error_code("OffsetCommit", code)?;
    }
    Ok(())
}

/// The number of partitions for which the group has committed `offset`.
fn count_committed(client: &mut Client, offset: i64) -> Result<usize> {
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(GROUP.into()))
        .with_topics(None);
    let response = client.call(7, &request)?;
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    Ok(partitions
        .filter(|it| it.committed_offset == offset)
        .count())
}
