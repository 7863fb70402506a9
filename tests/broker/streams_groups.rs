//! Streams groups: internal topics are created, and the group survives a restart.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::server::{NewCluster, format_data_dirs};
use ottla_config::BrokerConfig;
use ottla_metadata::record::MetadataVersion;
use ottla_protocol::declared::streams_group_describe::StreamsGroupDescribeRequest;
use ottla_protocol::declared::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Subtopology, TaskIds, TopicInfo,
    Topology,
};
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::{FindCoordinatorRequest, UpdateFeaturesRequest};
use ottla_storage::OsFs;
use ottla_tests::TestBroker;
use ottla_tests::client::Client;
use tokio::time::Instant;

const UNSUPPORTED_VERSION: i16 = 35;

/// The application counts the words of `lines` in a store with a changelog.
fn join() -> StreamsGroupHeartbeatRequest {
    let changelog = TopicInfo {
        name: "counts".to_owned(),
        ..TopicInfo::default()
    };
    let subtopology = Subtopology {
        subtopology_id: "0".to_owned(),
        source_topics: vec!["lines".to_owned()],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 30_000,
        topology: Some(Topology {
            epoch: 0,
            subtopologies: vec![subtopology],
        }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("p".to_owned()),
        ..StreamsGroupHeartbeatRequest::default()
    }
}

fn stay(epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        member_epoch: epoch,
        ..StreamsGroupHeartbeatRequest::default()
    }
}

/// Repeat a heartbeat while the coordinator loads the group.
async fn heartbeat(
    client: &mut Client,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let response = client.call(1, request).await;
        let is_loading = [14, 15, 16].contains(&response.error_code);
        if !is_loading || Instant::now() > deadline {
            assert_eq!(response.error_code, 0, "{:?}", response.error_message);
            return response;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Replace a data directory by a new one without the features of later releases.
fn format_for_4_1(dir: &Path) {
    std::fs::remove_dir_all(dir).expect("removing the data directory");
    let path = dir.to_str().expect("a path in UTF-8");
    let config = BrokerConfig::with_overrides([("log.dirs", path)]).expect("a valid config");
    let new_cluster = NewCluster {
        level: MetadataVersion::IBP_4_1_IV1,
        ..NewCluster::default()
    };
    format_data_dirs(Arc::new(OsFs), &config, &new_cluster, Timestamp(0)).expect("formatting");
}

#[tokio::test]
async fn internal_topics_are_created_and_the_group_survives_a_restart() {
    let mut broker = TestBroker::start_with(&[
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
        ("offsets.topic.num.partitions", "1"),
    ])
    .await;
    broker.stop().await;
    format_for_4_1(broker.data_dir());
    broker.run().await;
    let mut client = broker.client().await;
    client.create_topic("lines", 2, &[]).await;
    let refused = client.call(1, &join()).await;
    assert_eq!(refused.error_code, UNSUPPORTED_VERSION);
    let feature = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str("streams.version"))
        .with_max_version_level(1)
        .with_upgrade_type(1);
    let upgrade = UpdateFeaturesRequest::default().with_feature_updates(vec![feature]);
    assert_eq!(client.call(1, &upgrade).await.error_code, 0);
    let find = FindCoordinatorRequest::default()
        .with_coordinator_keys(vec![StrBytes::from_static_str("g")]);
    assert_eq!(client.call(4, &find).await.coordinators[0].error_code, 0);

    let joined = heartbeat(&mut client, &join()).await;
    let status = joined.status.unwrap();
    assert_eq!(status[0].status_code, 3, "{status:?}");
    let image = broker.metadata();
    assert_eq!(image.topics.by_name("counts").unwrap().partition_count(), 2);

    let assigned = heartbeat(&mut client, &stay(joined.member_epoch)).await;
    let tasks = vec![TaskIds {
        subtopology_id: "0".to_owned(),
        partitions: vec![0, 1],
    }];
    assert_eq!(assigned.active_tasks.as_ref(), Some(&tasks));

    broker.restart().await;
    let mut client = broker.client().await;
    let unchanged = heartbeat(&mut client, &stay(assigned.member_epoch)).await;
    assert_eq!(unchanged.member_epoch, assigned.member_epoch);
    assert_eq!(unchanged.active_tasks, None);
    let describe = StreamsGroupDescribeRequest {
        group_ids: vec!["g".to_owned()],
        ..StreamsGroupDescribeRequest::default()
    };
    let group = client.call(1, &describe).await.groups.remove(0);
    assert_eq!((&*group.group_state, group.members.len()), ("Stable", 1));
    assert_eq!(group.members[0].assignment.active_tasks, tasks);
    broker.stop().await;
}
