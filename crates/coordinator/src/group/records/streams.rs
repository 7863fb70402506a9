//! Record types 17 and 19 to 23: streams groups (KIP-1071).

use ottla_protocol::schema::messages;

use super::GroupRecord;

messages! {
    /// Key of the records that exist once per group: types 17, 20 and 23.
    StreamsGroupKey {
        /// Group id.
        group_id: String [0+],
    }

    /// Key of the records that exist once per member: types 19, 21 and 22.
    StreamsGroupMemberKey {
        /// Group id.
        group_id: String [0+],
        /// Member id.
        member_id: String [0+],
    }

    /// Type 17: the group epoch.
    StreamsGroupMetadataValue {
        /// Bumped on every change of members, topology, topics or assignment configs.
        epoch: i32 [0+],
        /// Hash of the topics of the topology.
        metadata_hash: i64 [0+],
        /// The topology epoch whose topics all exist with the right number of partitions; -1 if some do not.
        validated_topology_epoch: i32 [0+] tag 0 = -1,
        /// The configs that the assignment depends on.
        last_assignment_configs: Option<Vec<StreamsKeyValue>> [0+] tag 1,
        /// The topology epoch whose description a plugin has stored; -1 if there is none.
        stored_description_topology_epoch: i32 [0+] tag 2 = -1,
        /// The topology epoch whose description a plugin has rejected; -1 if there is none.
        failed_description_topology_epoch: i32 [0+] tag 3 = -1,
    }

    /// Type 19: a member.
    StreamsGroupMemberMetadataValue {
        /// `group.instance.id` of a static member.
        instance_id: Option<String> [0+],
        /// `client.rack`.
        rack_id: Option<String> [0+],
        /// `client.id`.
        client_id: String [0+],
        /// Address of the client in Java's format.
        client_host: String [0+],
        /// How long the member may take to revoke tasks, ms.
        rebalance_timeout_ms: i32 [0+] = -1,
        /// Epoch of the member's topology.
        topology_epoch: i32 [0+],
        /// Identifies the process, which may have several members.
        process_id: String [0+],
        /// Where the process answers interactive queries.
        user_endpoint: Option<StreamsEndpoint> [0+],
        /// Tags for a rack aware assignment.
        client_tags: Vec<StreamsKeyValue> [0+],
    }

    /// Address for interactive queries.
    StreamsEndpoint {
        /// Host name or address.
        host: String [0+],
        /// Port.
        port: u16 [0+],
    }

    /// A key with its value.
    StreamsKeyValue {
        /// The key.
        key: String [0+],
        /// The value.
        value: String [0+],
    }

    /// Type 20: the epoch of the target assignment.
    StreamsGroupTargetAssignmentMetadataValue {
        /// The group epoch it was computed for.
        assignment_epoch: i32 [0+],
        /// When it was computed, ms since the Unix epoch; 0 if unknown (KIP-1263, 4.3).
        assignment_timestamp: i64 [0+, ignorable] tag 0,
    }

    /// Type 21: the target assignment of a member.
    StreamsGroupTargetAssignmentMemberValue {
        /// Active tasks.
        active_tasks: Vec<TargetTaskIds> [0+],
        /// Standby tasks.
        standby_tasks: Vec<TargetTaskIds> [0+],
        /// Warm-up tasks.
        warmup_tasks: Vec<TargetTaskIds> [0+],
    }

    /// Tasks of one subtopology in a target assignment.
    TargetTaskIds {
        /// Subtopology.
        subtopology_id: String [0+],
        /// The partitions, one per task.
        partitions: Vec<i32> [0+],
    }

    /// Type 22: the current assignment of a member while it is reconciled with the target.
    StreamsGroupCurrentMemberAssignmentValue {
        /// Member epoch.
        member_epoch: i32 [0+],
        /// Previous member epoch, which a delayed or retried request may still carry.
        previous_member_epoch: i32 [0+],
        /// 1 stable, 2 unrevoked tasks, 3 unreleased tasks.
        state: i8 [0+],
        /// Active tasks assigned to the member.
        active_tasks: Vec<CurrentTaskIds> [0+],
        /// Standby tasks assigned to the member.
        standby_tasks: Vec<CurrentTaskIds> [0+],
        /// Warm-up tasks assigned to the member.
        warmup_tasks: Vec<CurrentTaskIds> [0+],
        /// Active tasks that the member has to revoke.
        active_tasks_pending_revocation: Vec<CurrentTaskIds> [0+],
        /// Standby tasks that the member has to revoke.
        standby_tasks_pending_revocation: Vec<CurrentTaskIds> [0+],
        /// Warm-up tasks that the member has to revoke.
        warmup_tasks_pending_revocation: Vec<CurrentTaskIds> [0+],
    }

    /// Tasks of one subtopology in a current assignment.
    CurrentTaskIds {
        /// Subtopology.
        subtopology_id: String [0+],
        /// The partitions, one per task.
        partitions: Vec<i32> [0+],
        /// The epoch at which each active task was assigned.
        assignment_epochs: Option<Vec<i32>> [0+] tag 0,
    }

    /// Type 23: the topology.
    StreamsGroupTopologyValue {
        /// Topology epoch.
        epoch: i32 [0+],
        /// The subtopologies.
        subtopologies: Vec<Subtopology> [0+],
    }

    /// A part of the topology that is processed as a unit, with one task per partition.
    Subtopology {
        /// Its id.
        subtopology_id: String [0+],
        /// Topics of the user that it reads.
        source_topics: Vec<String> [0+],
        /// Regular expressions of topics that it reads.
        source_topic_regex: Vec<String> [0+],
        /// Changelogs of its state stores.
        state_changelog_topics: Vec<InternalTopic> [0+],
        /// Repartition topics that it writes.
        repartition_sink_topics: Vec<String> [0+],
        /// Repartition topics that it reads.
        repartition_source_topics: Vec<InternalTopic> [0+],
        /// Source topics that need the same number of partitions.
        copartition_groups: Vec<CopartitionGroup> [0+],
    }

    /// Topics that need the same number of partitions, as indexes into the lists of the subtopology.
    CopartitionGroup {
        /// Indexes of source topics.
        source_topics: Vec<i16> [0+],
        /// Indexes of regular expressions.
        source_topic_regex: Vec<i16> [0+],
        /// Indexes of repartition source topics.
        repartition_source_topics: Vec<i16> [0+],
    }

    /// A topic that the coordinator creates for the application.
    InternalTopic {
        /// Its name.
        name: String [0+],
        /// Number of partitions; 0 if the coordinator decides.
        partitions: i32 [0+],
        /// Replication factor; 0 for the default.
        replication_factor: i16 [0+],
        /// Topic configs.
        topic_configs: Vec<StreamsKeyValue> [0+],
    }
}

impl GroupRecord {
    /// The streams group that the record belongs to, and whether it is a tombstone; `None` for other groups and offsets.
    pub(crate) fn streams_group(&self) -> Option<(&str, bool)> {
        Some(match self {
            Self::StreamsGroupMetadata(key, value) => (&key.group_id, value.is_none()),
            Self::StreamsGroupMemberMetadata(key, value) => (&key.group_id, value.is_none()),
            Self::StreamsGroupTargetAssignmentMetadata(key, value) => {
                (&key.group_id, value.is_none())
            }
            Self::StreamsGroupTargetAssignmentMember(key, value) => {
                (&key.group_id, value.is_none())
            }
            Self::StreamsGroupCurrentMemberAssignment(key, value) => {
                (&key.group_id, value.is_none())
            }
            Self::StreamsGroupTopology(key, value) => (&key.group_id, value.is_none()),
            _ => return None,
        })
    }
}
