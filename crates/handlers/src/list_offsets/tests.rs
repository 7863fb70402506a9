use std::future::poll_fn;
use std::pin::pin;

use ottla_controller::testing::service;
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::record::{PartitionRecord, TopicRecord};
use ottla_node::broker::testing::{NOW, broker};
use ottla_protocol::ids::{BrokerId, TopicId};
use ottla_protocol::messages::TopicName;
use ottla_protocol::messages::list_offsets_request::ListOffsetsTopic;
use ottla_protocol::record::BatchBuilder;
use uuid::Uuid;

use super::*;
use crate::testing::call;

const TOPICS: [&str; 2] = ["a", "b"];
const PARTITIONS: i32 = 100;

/// A broker whose partitions have the timestamps 0, 1 and 2 at the same offsets.
fn filled_broker() -> Broker {
    let broker = broker(service(&[]));
    let mut delta = MetadataDelta::new(Arc::default());
    for name in TOPICS.map(str::to_owned) {
        let topic_id = TopicId(Uuid::new_v4());
        delta
            .replay(&TopicRecord { name, topic_id }.into())
            .unwrap();
        for index in 0..PARTITIONS {
            let record = PartitionRecord {
                topic_id,
                partition_id: PartitionIndex(index),
                replicas: vec![BrokerId(1)],
                isr: vec![BrokerId(1)],
                leader: BrokerId(1),
                ..Default::default()
            };
            delta.replay(&record.into()).unwrap();
        }
    }
    let image = Arc::new(delta.image().clone());
    broker.partitions().publish(&delta, &image);
    for topic in broker.partitions().topics() {
        for partition in topic.partitions() {
            let mut batch = BatchBuilder::new();
            for time in 0..3 {
                batch.append(Timestamp(time), None, Some(b"v"));
            }
            let batch = batch.build().unwrap();
            partition.produce(batch, None, false, NOW).unwrap();
        }
    }
    broker
}

#[tokio::test]
async fn the_searches_of_a_request_share_their_switches_of_threads() {
    let broker = filled_broker();
    // Searches, with and without a result, between queries that need none.
    let cases = [(1, 1), (LATEST, 3), (2, 2), (9, -1), (MAX_TIMESTAMP, 2)];
    let case = |index: i32| cases[index as usize % cases.len()];
    let topics = TOPICS.map(|name| {
        let queries = (0..PARTITIONS).map(|index| {
            ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_timestamp(case(index).0)
        });
        ListOffsetsTopic::default()
            .with_name(TopicName(name.into()))
            .with_partitions(queries.collect())
    });
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(topics.into());
    let mut handled = pin!(call::<ListOffsets>(&broker, 7, &request));
    let mut polls = 0;
    let response = poll_fn(|context| {
        polls += 1;
        handled.as_mut().poll(context)
    });
    let response = response.await;
    assert!(polls <= 3, "{polls} polls for 160 searches");
    let answers = response.topics.iter().flat_map(|topic| &topic.partitions);
    let answers = Vec::from_iter(answers.map(|it| (it.partition_index, it.error_code, it.offset)));
    let expected = Vec::from_iter((0..PARTITIONS).map(|index| (index, 0, case(index).1)));
    assert_eq!(answers, expected.repeat(TOPICS.len()));
}
