//! Malicious requests: decoding must neither panic nor allocate more memory than the guard allows.
//!
//! An allocator counts the allocated memory, so all checks are in one test: nothing else may allocate at the same time.

use std::alloc::System;

use bytes::Bytes;
use ottla_protocol::api::{self, DecodeError};
use ottla_protocol::declared::describe_log_dirs::DescribeLogDirsRequest;
use ottla_protocol::declared::share_acknowledge::ShareAcknowledgeRequest;
use ottla_protocol::declared::share_fetch::ShareFetchRequest;
use ottla_protocol::declared::streams_group_describe::StreamsGroupDescribeRequest;
use ottla_protocol::declared::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use ottla_protocol::declared::streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest;
use ottla_protocol::guard::{MEMORY_BASE, MEMORY_PER_BYTE};
use ottla_protocol::kafka_protocol::protocol::Request;
use ottla_protocol::messages::*;
use ottla_protocol::testing::{Random, rounds, seed};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// APIs with versions that are converted before they are decoded.
const CONVERTED: [i16; 12] = [8, 19, 20, 29, 30, 31, 32, 34, 38, 39, 40, 41];

/// Memory for an error.
const ERROR_MEMORY: usize = 4096;

#[test]
fn hostile_frames() {
    known_attacks_are_rejected();
    dense_frames_stay_within_the_limit();
    random_frames_stay_within_the_limit();
}

/// Decodes the request and checks the allocated memory. Memory that was freed again counts as well.
fn decode<R: Request>(version: i16, body: &[u8]) -> Result<R, DecodeError> {
    let mut frame = Bytes::copy_from_slice(body);
    let region = Region::new(ALLOCATOR);
    let decoded = api::decode_request::<R>(&mut frame, version);
    let allocated = region.change().bytes_allocated;
    let bound = MEMORY_PER_BYTE * body.len() + MEMORY_BASE + ERROR_MEMORY;
    assert!(
        allocated <= bound,
        "{} {version}: {allocated} > {bound} bytes for {body:?}",
        R::KEY
    );
    decoded
}

/// Counts that exceed the frame by far.
fn known_attacks_are_rejected() {
    const MANY: [u8; 4] = [0x7f, 0xff, 0xff, 0xff];
    const MANY_COMPACT: [u8; 5] = [0xff, 0xff, 0xff, 0xff, 0x0f];

    assert!(
        decode::<MetadataRequest>(1, &MANY).is_err(),
        "154 GB for topics from four bytes"
    );
    assert!(decode::<MetadataRequest>(9, &[0xff; 12]).is_err());
    let mut produce = vec![0xff, 0xff, 0, 1, 0, 0, 0, 0];
    produce.extend_from_slice(&MANY);
    assert!(decode::<ProduceRequest>(3, &produce).is_err());
    for version in [9, 13] {
        let mut produce = vec![0, 0, 1, 0, 0, 0, 0];
        produce.extend_from_slice(&MANY_COMPACT);
        assert!(decode::<ProduceRequest>(version, &produce).is_err());
    }
    let mut fetch = vec![0; 25];
    fetch.extend_from_slice(&MANY_COMPACT);
    assert!(decode::<FetchRequest>(12, &fetch).is_err());
    let mut list_offsets = vec![0; 4];
    list_offsets.extend_from_slice(&MANY);
    assert!(decode::<ListOffsetsRequest>(1, &list_offsets).is_err());
    assert!(decode::<CreateTopicsRequest>(2, &MANY).is_err());
    assert!(decode::<DeleteTopicsRequest>(1, &MANY).is_err());
    assert!(decode::<DescribeConfigsRequest>(1, &MANY).is_err());
}

/// Valid frames with as many small elements as possible.
fn dense_frames_stay_within_the_limit() {
    for len in [100, 10_000, 1 << 20, 12 << 20] {
        let count = len as i32 / 2;
        let mut topics = count.to_be_bytes().to_vec();
        topics.resize(4 + len, 0);
        let _ = decode::<MetadataRequest>(1, &topics);

        let mut produce = vec![0xff, 0xff, 0, 1, 0, 0, 0, 0];
        produce.extend_from_slice(&(len as i32 / 6).to_be_bytes());
        produce.resize(12 + len, 0);
        let _ = decode::<ProduceRequest>(3, &produce);

        // Every topic has one unknown tagged field, which needs a map for six bytes.
        let mut tagged = vec![];
        ottla_protocol::varint::put_u32(&mut tagged, len as u32 / 6 + 1);
        for _ in 0..len / 6 {
            tagged.extend_from_slice(&[2, b't', 1, 9, 1, 0]);
        }
        tagged.extend_from_slice(&[1, 0, 0, 0]);
        let _ = decode::<MetadataRequest>(9, &tagged);

        // One structure has very many of them.
        let mut tags = vec![0];
        ottla_protocol::varint::put_u32(&mut tags, len as u32 / 4);
        for tag in 0..len as u32 / 4 {
            ottla_protocol::varint::put_u32(&mut tags, tag);
            tags.push(0);
        }
        let _ = decode::<FindCoordinatorRequest>(3, &tags);
    }
}

fn random_frames_stay_within_the_limit() {
    let mut random = Random(seed(1));
    for round in 0..rounds(2_000) as u32 {
        let mut body = vec![0u8; random.below(64) as usize];
        // Small values are sometimes valid counts; 0xff gives lengths that are always too large.
        body.iter_mut().for_each(|byte| {
            *byte = match random.below(4) {
                0 => random.below(256) as u8,
                1 => 0xff,
                _ => random.below(4) as u8,
            }
        });
        decode_as_everything(&body, round);
    }
}

macro_rules! decode_all {
    ($body:ident, $round:ident: $($request:ident)*) => {
        $(
            let range = $request::VERSIONS;
            for version in range.min - 1..=range.max + 1 {
                let decoded = decode::<$request>(version, $body);
                assert!(
                    decoded.is_err() || version >= range.min || CONVERTED.contains(&$request::KEY),
                    "round {}: {} {version}", $round, stringify!($request)
                );
            }
        )*
    };
}

fn decode_as_everything(body: &[u8], round: u32) {
    use ottla_protocol::kafka_protocol::protocol::Message;
    decode_all! { body, round:
        ProduceRequest FetchRequest ListOffsetsRequest MetadataRequest OffsetCommitRequest OffsetFetchRequest
        FindCoordinatorRequest JoinGroupRequest HeartbeatRequest LeaveGroupRequest SyncGroupRequest
        DescribeGroupsRequest ListGroupsRequest SaslHandshakeRequest ApiVersionsRequest CreateTopicsRequest
        DeleteTopicsRequest DeleteRecordsRequest InitProducerIdRequest OffsetForLeaderEpochRequest
        AddPartitionsToTxnRequest AddOffsetsToTxnRequest EndTxnRequest WriteTxnMarkersRequest
        TxnOffsetCommitRequest DescribeAclsRequest CreateAclsRequest DeleteAclsRequest DescribeConfigsRequest
        AlterConfigsRequest AlterReplicaLogDirsRequest DescribeLogDirsRequest SaslAuthenticateRequest
        CreatePartitionsRequest CreateDelegationTokenRequest RenewDelegationTokenRequest
        ExpireDelegationTokenRequest DescribeDelegationTokenRequest DeleteGroupsRequest ElectLeadersRequest
        IncrementalAlterConfigsRequest AlterPartitionReassignmentsRequest ListPartitionReassignmentsRequest
        OffsetDeleteRequest DescribeClientQuotasRequest AlterClientQuotasRequest
        DescribeUserScramCredentialsRequest AlterUserScramCredentialsRequest DescribeQuorumRequest
        UpdateFeaturesRequest DescribeClusterRequest DescribeProducersRequest UnregisterBrokerRequest
        DescribeTransactionsRequest ListTransactionsRequest ConsumerGroupHeartbeatRequest
        ConsumerGroupDescribeRequest GetTelemetrySubscriptionsRequest PushTelemetryRequest
        ListConfigResourcesRequest DescribeTopicPartitionsRequest AddRaftVoterRequest RemoveRaftVoterRequest
        UnregisterControllerRequest ShareFetchRequest ShareAcknowledgeRequest
        StreamsGroupHeartbeatRequest StreamsGroupDescribeRequest StreamsGroupTopologyDescriptionUpdateRequest
    }
}
