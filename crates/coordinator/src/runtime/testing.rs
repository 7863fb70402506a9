//! A group shard on a real partition, for tests that run without an async runtime.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ottla_partition::Partition;
use ottla_protocol::compression::Codec;
use ottla_protocol::ids::LeaderEpoch;
use ottla_runtime::clock::SystemClock;
use tokio::sync::oneshot;

use super::ShardContext;
use super::task::ShardTask;
use crate::group::GroupShard;
use crate::group::config::{ConsumerTimings, DynamicConfigs, ShareTimings, StreamsSettings};
use crate::group::message::{GroupRequest, GroupResponse};
use crate::group::topics::NoTopics;
use crate::loader;
use crate::shard::Shard;

/// The task of a group shard. Its partition must commit records as soon as they are appended.
pub(crate) struct Groups(ShardTask<GroupShard>);

impl Groups {
    /// Load the shard of a partition that this broker leads.
    pub(crate) fn load(partition: &Arc<Partition>) -> Self {
        Self::load_with_codec(partition, Codec::None, usize::MAX)
    }

    /// The same, for a shard that compresses its batches.
    pub(super) fn load_with_codec(
        partition: &Arc<Partition>,
        codec: Codec,
        max_content: usize,
    ) -> Self {
        let new_id = Box::new(uuid::Uuid::new_v4);
        let configs = Arc::new(NoConfigs);
        let mut shard = GroupShard::new(Arc::default(), configs, Arc::new(NoTopics), new_id);
        loader::load(&mut shard, partition, max_content).unwrap();
        let elected = partition.leader_epoch();
        let context = context(max_content);
        Self(ShardTask::new(
            shard,
            Arc::clone(partition),
            elected,
            context,
            codec,
        ))
    }

    pub(crate) fn ask(&mut self, request: GroupRequest) -> GroupResponse {
        let (reply, mut response) = oneshot::channel();
        self.0.handle(request, reply);
        response.try_recv().unwrap().unwrap()
    }
}

pub(super) fn new_task<S: Shard<Task = Infallible>>(
    shard: S,
    partition: Arc<Partition>,
    elected: LeaderEpoch,
) -> ShardTask<S> {
    ShardTask::new(shard, partition, elected, context(usize::MAX), Codec::None)
}

fn context<S: Shard<Task = Infallible>>(max_content: usize) -> Arc<ShardContext<S>> {
    Arc::new(ShardContext {
        clock: Arc::new(SystemClock),
        max_content,
        write_timeout: Duration::from_secs(5),
        run_task: Box::new(|_, work| match work {}),
    })
}

#[derive(Debug)]
struct NoConfigs;

impl DynamicConfigs for NoConfigs {
    fn consumer(&self, _: &str) -> ConsumerTimings {
        ConsumerTimings {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
        }
    }

    fn streams(&self, _: &str) -> StreamsSettings {
        StreamsSettings::default()
    }

    fn share(&self, _: &str) -> ShareTimings {
        ShareTimings {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
        }
    }
}
