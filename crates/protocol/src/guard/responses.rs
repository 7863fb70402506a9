//! Shapes of the responses that a broker reads from another cluster, whose topics it mirrors. Its other responses have
//! no lists, or are [`crate::declared`], whose decoder checks each count itself.

use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, FetchableTopicResponse, NodeEndpoint, PartitionData,
};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeConfigsRequest, FetchRequest, ListGroupsRequest,
    ListOffsetsRequest, MetadataRequest, OffsetFetchRequest, SaslHandshakeRequest,
};

use super::shape::{
    Field, NEVER_FLEXIBLE, Shape, array, blob, fixed, fixeds, shape, structure, text, texts,
};

pub(super) static ALL: [&Shape; 8] = [
    &FETCH,
    &METADATA,
    &LIST_OFFSETS,
    &DESCRIBE_CONFIGS,
    &LIST_GROUPS,
    &OFFSET_FETCH,
    &API_VERSIONS,
    &SASL_HANDSHAKE,
];

const BROKER: &[Field] = &[
    fixed("node_id", 4),
    text("host"),
    fixed("port", 4),
    text("rack").since(1),
];

const FETCHED_PARTITION: &[Field] = &[
    fixed(
        "partition_index, error_code, high_watermark, last_stable_offset",
        22,
    ),
    fixed("log_start_offset", 8).since(5),
    array::<AbortedTransaction>(
        "aborted_transactions",
        &[fixed("producer_id, first_offset", 16)],
    ),
    fixed("preferred_read_replica", 4).since(11),
    blob("records"),
    structure("diverging_epoch", &[fixed("epoch, end_offset", 12)]).tag(0),
    structure("current_leader", &[fixed("leader_id, leader_epoch", 8)]).tag(1),
    structure("snapshot_id", &[fixed("end_offset, epoch", 12)]).tag(2),
];

static FETCH: Shape = shape::<FetchRequest>(
    12,
    &[
        fixed("throttle_time_ms", 4),
        fixed("error_code, session_id", 6).since(7),
        array::<FetchableTopicResponse>(
            "responses",
            &[
                text("topic").until(12),
                fixed("topic_id", 16).since(13),
                array::<PartitionData>("partitions", FETCHED_PARTITION),
            ],
        ),
        array::<NodeEndpoint>("node_endpoints", BROKER)
            .since(16)
            .tag(0),
    ],
);

static METADATA: Shape = shape::<MetadataRequest>(
    9,
    &[
        fixed("throttle_time_ms", 4).since(3),
        array::<MetadataResponseBroker>("brokers", BROKER),
        text("cluster_id").since(2),
        fixed("controller_id", 4).since(1),
        array::<MetadataResponseTopic>(
            "topics",
            &[
                fixed("error_code", 2),
                text("name"),
                fixed("topic_id", 16).since(10),
                fixed("is_internal", 1).since(1),
                array::<MetadataResponsePartition>(
                    "partitions",
                    &[
                        fixed("error_code, partition_index, leader_id", 10),
                        fixed("leader_epoch", 4).since(7),
                        fixeds("replica_nodes", 4),
                        fixeds("isr_nodes", 4),
                        fixeds("offline_replicas", 4).since(5),
                    ],
                ),
                fixed("topic_authorized_operations", 4).since(8),
            ],
        ),
        fixed("cluster_authorized_operations", 4).since(8).until(10),
        fixed("error_code", 2).since(13),
    ],
);

static LIST_OFFSETS: Shape = shape::<ListOffsetsRequest>(
    6,
    &[
        fixed("throttle_time_ms", 4).since(2),
        array::<ListOffsetsTopicResponse>(
            "topics",
            &[
                text("name"),
                array::<ListOffsetsPartitionResponse>(
                    "partitions",
                    &[
                        fixed("partition_index, error_code, timestamp, offset", 22),
                        fixed("leader_epoch", 4).since(4),
                    ],
                ),
            ],
        ),
    ],
);

static DESCRIBE_CONFIGS: Shape = shape::<DescribeConfigsRequest>(
    4,
    &[
        fixed("throttle_time_ms", 4),
        array::<DescribeConfigsResult>(
            "results",
            &[
                fixed("error_code", 2),
                text("error_message"),
                fixed("resource_type", 1),
                text("resource_name"),
                array::<DescribeConfigsResourceResult>(
                    "configs",
                    &[
                        text("name"),
                        text("value"),
                        fixed("read_only, config_source, is_sensitive", 3),
                        array::<DescribeConfigsSynonym>(
                            "synonyms",
                            &[text("name"), text("value"), fixed("source", 1)],
                        ),
                        fixed("config_type", 1).since(3),
                        text("documentation").since(3),
                    ],
                ),
            ],
        ),
    ],
);

static LIST_GROUPS: Shape = shape::<ListGroupsRequest>(
    3,
    &[
        fixed("throttle_time_ms", 4).since(1),
        fixed("error_code", 2),
        array::<ListedGroup>(
            "groups",
            &[
                text("group_id"),
                text("protocol_type"),
                text("group_state").since(4),
                text("group_type").since(5),
            ],
        ),
    ],
);

/// The partitions of versions before 8 have another type, with the same fields.
const COMMITTED_TOPIC: &[Field] = &[
    text("name").until(9),
    fixed("topic_id", 16).since(10),
    array::<OffsetFetchResponsePartitions>(
        "partitions",
        &[
            fixed("partition_index, committed_offset", 12),
            fixed("committed_leader_epoch", 4).since(5),
            text("metadata"),
            fixed("error_code", 2),
        ],
    ),
];

static OFFSET_FETCH: Shape = shape::<OffsetFetchRequest>(
    6,
    &[
        fixed("throttle_time_ms", 4).since(3),
        array::<OffsetFetchResponseTopic>("topics", COMMITTED_TOPIC).until(7),
        fixed("error_code", 2).since(2).until(7),
        array::<OffsetFetchResponseGroup>(
            "groups",
            &[
                text("group_id"),
                array::<OffsetFetchResponseTopics>("topics", COMMITTED_TOPIC),
                fixed("error_code", 2),
            ],
        )
        .since(8),
    ],
)
.short_strings();

const FEATURE: &[Field] = &[text("name"), fixed("versions", 4)];

static API_VERSIONS: Shape = shape::<ApiVersionsRequest>(
    3,
    &[
        fixed("error_code", 2),
        array::<ApiVersion>("api_keys", &[fixed("api_key, min_version, max_version", 6)]),
        fixed("throttle_time_ms", 4).since(1),
        array::<SupportedFeatureKey>("supported_features", FEATURE).tag(0),
        fixed("finalized_features_epoch", 8).tag(1),
        array::<FinalizedFeatureKey>("finalized_features", FEATURE).tag(2),
        fixed("zk_migration_ready", 1).tag(3),
    ],
);

static SASL_HANDSHAKE: Shape = shape::<SaslHandshakeRequest>(
    NEVER_FLEXIBLE,
    &[fixed("error_code", 2), texts("mechanisms")],
);
