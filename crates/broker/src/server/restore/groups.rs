//! Removes all members from their groups after a restore.
//!
//! A member in the backup may have lost its partitions since, and its position may be beyond the end of the restored log:
//! if it were committed, the group would skip the records that get these offsets next. A member that is unknown joins
//! again, and continues from the committed offsets of the backup.
//!
//! Groups of all kinds can remove a member whose session has expired, so the shard is simply told that all have.

use std::io;
use std::sync::Arc;

use ottla_coordinator::group::GroupShard;
use ottla_coordinator::group::config::{
    ConsumerTimings, DynamicConfigs, GroupConfig, MigrationPolicy, ShareTimings, StreamsSettings,
};
use ottla_coordinator::group::topics::NoTopics;
use ottla_coordinator::shard::{Deadline, Effect, Now, Shard};
use uuid::Uuid;

use super::ShardLog;

/// Later than the end of any session.
const AFTER_ALL_SESSIONS: Deadline = Deadline(1 << 32);

/// Remove the members of the groups of one shard.
pub(super) fn remove_members(log: &ShardLog<'_>) -> io::Result<()> {
    let config = GroupConfig {
        // A downgrade would start new sessions.
        migration_policy: MigrationPolicy::Disabled,
        // Committed offsets stay.
        offsets_retention_check_interval_ms: i64::MAX,
        ..GroupConfig::default()
    };
    // A removal needs neither topics nor configs. The first member that joins again has the group look at them.
    let (topics, configs) = (Arc::new(NoTopics), Arc::new(NoConfigs));
    let mut shard = GroupShard::new(Arc::new(config), configs, topics, Box::new(Uuid::new_v4));
    log.load(&mut shard)?;
    let mut now = Now {
        wall: log.now,
        monotonic: Deadline(0),
    };
    shard.handle_loaded(now);
    now.monotonic = AFTER_ALL_SESSIONS;
    loop {
        while let Some(effect) = shard.poll_effect() {
            // Only requests have other effects.
            if let Effect::Append { records, then } = effect {
                log.append(&mut shard, records)?;
                shard.handle_append(now, then, Ok(()));
            }
        }
        match shard.poll_timeout() {
            Some(at) if at <= now.monotonic => shard.handle_timeout(now),
            _ => return Ok(()),
        }
    }
}

/// Stands in for the configs of groups.
#[derive(Debug)]
struct NoConfigs;

impl DynamicConfigs for NoConfigs {
    fn consumer(&self, _: &str) -> ConsumerTimings {
        ConsumerTimings {
            session_timeout_ms: 1,
            heartbeat_interval_ms: 1,
            assignment_interval_ms: 0,
        }
    }

    fn share(&self, _: &str) -> ShareTimings {
        ShareTimings {
            session_timeout_ms: 1,
            heartbeat_interval_ms: 1,
            assignment_interval_ms: 0,
        }
    }

    fn streams(&self, _: &str) -> StreamsSettings {
        StreamsSettings::default()
    }
}
