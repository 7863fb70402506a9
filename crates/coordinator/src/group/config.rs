//! Settings of the group coordinator.

use std::fmt;

/// Static settings that apply to all groups of the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// How long an empty classic group waits for more members before its first rebalance, ms.
    pub initial_rebalance_delay_ms: i32,
    /// Shortest session timeout a classic member may request, ms.
    pub min_session_timeout_ms: i32,
    /// Longest session timeout a classic member may request, ms.
    pub max_session_timeout_ms: i32,
    /// Maximum number of members in a classic group.
    pub max_size: usize,
    /// Session timeout of a new member until it receives its first JoinGroup response, ms.
    pub new_member_join_timeout_ms: i32,
    /// Maximum number of members in a consumer group.
    pub consumer_max_size: usize,
    /// Maximum number of members in a streams group.
    pub streams_max_size: usize,
    /// Maximum number of members in a share group.
    pub share_max_size: usize,
    /// Which migrations between the two protocols are allowed for groups with members.
    pub migration_policy: MigrationPolicy,
    /// Maximum length of the metadata of a committed offset, in UTF-16 code units as in Java.
    pub offset_metadata_max: usize,
    /// How long offsets are retained after their group became empty, ms.
    pub offsets_retention_ms: i64,
    /// Interval between checks for expired offsets, ms.
    pub offsets_retention_check_interval_ms: i64,
}

/// Settings of individual groups, which can change at runtime (`GroupConfigManager`).
pub trait DynamicConfigs: fmt::Debug + Send + Sync {
    /// The timeouts for the members of a consumer group.
    fn consumer(&self, group: &str) -> ConsumerTimings;
    /// The timeouts for the members of a share group.
    fn share(&self, group: &str) -> ShareTimings;
    /// The settings of a streams group.
    fn streams(&self, group: &str) -> StreamsSettings;
    /// The maximum number of warm-up tasks in a streams group.
    fn num_warmup_replicas(&self, _group: &str) -> usize {
        0
    }
    /// The maximum size of a batch of `__consumer_offsets`, bytes.
    fn max_batch_bytes(&self) -> usize {
        1_048_588
    }
}

/// Settings of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsSettings {
    /// How long a member may go without a heartbeat before it is removed, ms.
    pub session_timeout_ms: i32,
    /// The heartbeat interval returned to members, ms.
    pub heartbeat_interval_ms: i32,
    /// How long an empty group waits for more members before its first assignment, ms.
    pub initial_rebalance_delay_ms: i32,
    /// Minimum time between two assignments, ms.
    pub assignment_interval_ms: i32,
    /// Number of standby tasks for each task with state.
    pub num_standby_replicas: i32,
    /// Interval in which members report the changelog offsets of their tasks, ms.
    pub task_offset_interval_ms: i32,
    /// Lag up to which a task counts as caught up.
    pub acceptable_recovery_lag: i64,
    /// Tags that all members must have.
    pub rack_aware_assignment_tags: Vec<String>,
}

impl Default for StreamsSettings {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            initial_rebalance_delay_ms: 3_000,
            assignment_interval_ms: 1_000,
            num_standby_replicas: 0,
            task_offset_interval_ms: 60_000,
            acceptable_recovery_lag: 10_000,
            rack_aware_assignment_tags: Vec::new(),
        }
    }
}

/// Timeouts of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerTimings {
    /// How long a member may go without a heartbeat before it is removed, ms.
    pub session_timeout_ms: i32,
    /// The heartbeat interval returned to members, ms.
    pub heartbeat_interval_ms: i32,
    /// Minimum time between two assignments, ms.
    pub assignment_interval_ms: i32,
}

/// Timeouts of a share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareTimings {
    /// How long a member may go without a heartbeat before it is removed, ms.
    pub session_timeout_ms: i32,
    /// The heartbeat interval returned to members, ms.
    pub heartbeat_interval_ms: i32,
    /// Minimum time between two assignments, ms.
    pub assignment_interval_ms: i32,
}

/// `group.consumer.migration.policy` (`ConsumerGroupMigrationPolicy`). Groups without members can migrate in both
/// directions under any policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// No migration.
    Disabled,
    /// From the consumer protocol to the classic one.
    Downgrade,
    /// From the classic protocol to the consumer one.
    Upgrade,
    /// Both ways.
    Bidirectional,
}

impl MigrationPolicy {
    /// The policy with this name, ignoring case.
    pub fn by_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "disabled" => Some(Self::Disabled),
            "downgrade" => Some(Self::Downgrade),
            "upgrade" => Some(Self::Upgrade),
            "bidirectional" => Some(Self::Bidirectional),
            _ => None,
        }
    }

    /// Whether a classic group may become a consumer group.
    pub(crate) fn allows_upgrade(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    /// Whether a consumer group may become a classic group.
    pub(crate) fn allows_downgrade(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

impl Default for GroupConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            initial_rebalance_delay_ms: 3_000,
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            max_size: usize::MAX,
            new_member_join_timeout_ms: 300_000,
            consumer_max_size: usize::MAX,
            streams_max_size: usize::MAX,
            share_max_size: 200,
            migration_policy: MigrationPolicy::Bidirectional,
            offset_metadata_max: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            offsets_retention_check_interval_ms: 600_000,
        }
    }
}
