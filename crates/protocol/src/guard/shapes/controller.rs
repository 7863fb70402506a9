//! Shapes of the requests that only controllers receive.

use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    BrokerRegistrationRequest, ControllerRegistrationRequest, EnvelopeRequest,
    FetchSnapshotRequest, alter_partition_request as alter,
    assign_replicas_to_dirs_request as assign, broker_registration_request as broker,
    controller_registration_request as controller, fetch_snapshot_request as snapshot,
};

use crate::guard::shape::{Field, Shape, array, blob, fixed, fixeds, shape, structure, text};

const LISTENER: &[Field] = &[
    text("name"),
    text("host"),
    fixed("port, security_protocol", 4),
];

const FEATURE: &[Field] = &[
    text("name"),
    fixed("min_supported_version, max_supported_version", 4),
];

pub(super) static BROKER_REGISTRATION: Shape = shape::<BrokerRegistrationRequest>(
    0,
    &[
        fixed("broker_id", 4),
        text("cluster_id"),
        fixed("incarnation_id", 16),
        array::<broker::Listener>("listeners", LISTENER),
        array::<broker::Feature>("features", FEATURE),
        text("rack"),
        fixed("is_migrating_zk_broker", 1).since(1),
        fixeds("log_dirs", 16).since(2),
        fixed("previous_broker_epoch", 8).since(3),
    ],
);

pub(super) static CONTROLLER_REGISTRATION: Shape = shape::<ControllerRegistrationRequest>(
    0,
    &[
        fixed("controller_id, incarnation_id, zk_migration_ready", 21),
        array::<controller::Listener>("listeners", LISTENER),
        array::<controller::Feature>("features", FEATURE),
    ],
);

pub(super) static FETCH_SNAPSHOT: Shape = shape::<FetchSnapshotRequest>(
    0,
    &[
        fixed("replica_id, max_bytes", 8),
        array::<snapshot::TopicSnapshot>(
            "topics",
            &[
                text("name"),
                array::<snapshot::PartitionSnapshot>(
                    "partitions",
                    &[
                        fixed("partition, current_leader_epoch", 8),
                        structure("snapshot_id", &[fixed("end_offset, epoch", 12)]),
                        fixed("position", 8),
                        fixed("replica_directory_id", 16).since(1).tag(0),
                    ],
                ),
            ],
        ),
        text("cluster_id").tag(0),
    ],
);

pub(super) static ALTER_PARTITION: Shape = shape::<AlterPartitionRequest>(
    0,
    &[
        fixed("broker_id, broker_epoch", 12),
        array::<alter::TopicData>(
            "topics",
            &[
                fixed("topic_id", 16),
                array::<alter::PartitionData>(
                    "partitions",
                    &[
                        fixed("partition_index, leader_epoch", 8),
                        fixeds("new_isr", 4).until(2),
                        array::<alter::BrokerState>(
                            "new_isr_with_epochs",
                            &[fixed("broker_id, broker_epoch", 12)],
                        )
                        .since(3),
                        fixed("leader_recovery_state, partition_epoch", 5),
                    ],
                ),
            ],
        ),
    ],
)
.large();

pub(super) static ALLOCATE_PRODUCER_IDS: Shape =
    shape::<AllocateProducerIdsRequest>(0, &[fixed("broker_id, broker_epoch", 12)]);

pub(super) static ASSIGN_REPLICAS_TO_DIRS: Shape = shape::<AssignReplicasToDirsRequest>(
    0,
    &[
        fixed("broker_id, broker_epoch", 12),
        array::<assign::DirectoryData>(
            "directories",
            &[
                fixed("id", 16),
                array::<assign::TopicData>(
                    "topics",
                    &[
                        fixed("topic_id", 16),
                        array::<assign::PartitionData>(
                            "partitions",
                            &[fixed("partition_index", 4)],
                        ),
                    ],
                ),
            ],
        ),
    ],
);

/// The request inside is checked when it is opened.
pub(super) static ENVELOPE: Shape = shape::<EnvelopeRequest>(
    0,
    &[
        blob("request_data"),
        blob("request_principal"),
        blob("client_host_address"),
    ],
)
.large();
