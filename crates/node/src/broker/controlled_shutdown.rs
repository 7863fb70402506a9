//! Keeps a controlled shutdown from losing records that were acknowledged with acks=1.
//!
//! The controller elects a new leader without knowing whether it has the last records, and the old leader learns of the
//! election late. So the broker first holds such writes, and lets its followers fetch the rest. The writes then fail with
//! NOT_LEADER_OR_FOLLOWER, and their producers send them to the new leader.

use std::sync::OnceLock;
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, TopicId};
use tokio::time::{Instant, sleep};

use super::Broker;

/// How long the shutdown waits for followers.
const CATCH_UP_LIMIT: Duration = Duration::from_millis(500);
/// Writes are held until this long after the shutdown has begun. Other requests of their connections wait behind them.
const HOLD_LIMIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// When the controlled shutdown has begun, if it has.
#[derive(Debug, Default)]
pub struct ControlledShutdown(OnceLock<Instant>);

impl Broker {
    /// Hold further writes with acks=1, and wait until the in-sync followers have the earlier ones.
    pub async fn let_followers_catch_up(&self) {
        let began = *self.parts().controlled_shutdown.0.get_or_init(Instant::now);
        // A write that has just passed the check is appended meanwhile.
        sleep(POLL_INTERVAL).await;
        let topics = self.partitions().topics();
        let mut awaited = Vec::new();
        for topic in &topics {
            let partitions = topic.partitions();
            awaited.extend(partitions.map(|it| (topic.id, it, it.reader().log_end_offset())));
        }
        loop {
            let image = self.metadata().image();
            awaited.retain(|(topic, partition, end)| {
                let registration = image.topics.partition(*topic, partition.id.partition);
                registration.is_some_and(|it| partition.is_ahead_of(&it.isr, *end))
            });
            if awaited.is_empty() {
                return;
            }
            if began.elapsed() >= CATCH_UP_LIMIT {
                ottla_runtime::warn!(
                    partitions = awaited.len(),
                    "an in-sync follower has not caught up before the shutdown, so the last records with acks=1 may be lost"
                );
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether writes with acks=1 have to pass [`Self::hold_write`].
    #[inline]
    pub fn holds_writes(&self) -> bool {
        self.parts().controlled_shutdown.0.get().is_some()
    }

    /// Wait while another broker is about to take over a partition.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER once it has.
    pub async fn hold_write(
        &self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Result<(), ResponseError> {
        let began = self.parts().controlled_shutdown.0.get();
        while self.has_successor(topic, index)? && began.is_some_and(|it| it.elapsed() < HOLD_LIMIT)
        {
            if self.shutdown.is_requested() {
                return Err(ResponseError::NotLeaderOrFollower);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Whether a partition has another in-sync replica. It is an error if another broker leads it.
    fn has_successor(&self, topic: TopicId, index: PartitionIndex) -> Result<bool, ResponseError> {
        let image = self.metadata().image();
        match image.topics.partition(topic, index) {
            Some(partition) if partition.leader != self.metadata().node_id() => {
                Err(ResponseError::NotLeaderOrFollower)
            }
            partition => Ok(partition.is_some_and(|it| it.isr.len() > 1)),
        }
    }
}
