//! Finds the share groups whose members have stopped fetching. Their coordinator sees no lag, so the leaders report them.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ids::PartitionIndex;
use ottla_telemetry::events::words::counted;
use ottla_telemetry::problem::{Kind, Problem, Subject, Text};
use ottla_text::first_of;

use super::share_partition_handle::SharePartitionHandle;
use super::share_partition_manager::SharePartitionManager;

/// A group is stuck if none of its members has asked for the records of a partition for this long.
const STUCK_AFTER: Duration = Duration::from_secs(70);
/// Number of partitions that a problem names.
const NAMED: usize = 3;

impl SharePartitionManager {
    /// The groups that leave records waiting, although their members still have sessions for these partitions.
    pub(super) fn stuck_groups(&self, now: Duration) -> Vec<Problem> {
        let mut idle = self.all();
        idle.retain(|it| {
            it.lock()
                .last_used
                .is_some_and(|at| now >= at + STUCK_AFTER)
        });
        let groups = idle.chunk_by(|one, next| one.key.group == next.key.group);
        groups.filter_map(|it| self.stuck_group(it)).collect()
    }

    fn stuck_group(&self, idle: &[Arc<SharePartitionHandle>]) -> Option<Problem> {
        let group = &idle.first()?.key.group;
        let wanted = self.sessions().partitions_of(group);
        let idle = idle
            .iter()
            .filter(|it| wanted.contains(&(it.key.topic_id, it.key.partition)));
        let backlogs = Vec::from_iter(idle.filter_map(|it| self.backlog(it)));
        let text = "share group "
            + Text::name(group)
            + " has not fetched from some partitions for over a minute";
        let advice = "The consumers of these partitions are connected, but do not poll. Look at their logs for a handler \
            that hangs or a thread that has died. `ottla group describe` shows their client ids and the lag.";
        let problem = Problem::from_text(Kind::GroupStuck, Subject::Group(group.to_string()), text);
        (!backlogs.is_empty()).then(|| Problem {
            evidence: vec![first_of(&backlogs, NAMED)],
            ..problem.with_advice(advice)
        })
    }

    /// How many offsets wait in a partition, in words. `None` if none do, or if this broker no longer leads it.
    fn backlog(&self, shared: &SharePartitionHandle) -> Option<String> {
        let image = self.dependencies.metadata.image();
        let name = image.topics.get(shared.key.topic_id)?.name();
        let topic = self.dependencies.partitions.topic(name)?;
        let partition = topic.partition(PartitionIndex(shared.key.partition)).ok()?;
        let start = self
            .loaded(&shared.key, partition)?
            .lock()
            .partition
            .start_offset();
        let offsets = usize::try_from(partition.offsets().high_watermark.0 - start).ok()?;
        (offsets > 0).then(|| format!("{} in {}", counted(offsets, "unread offset"), partition.id))
    }
}
