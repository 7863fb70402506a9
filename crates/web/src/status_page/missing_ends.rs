//! Completes the partitions of a group. Its coordinator polls other leaders only for offsets that were committed
//! a few seconds ago, so it does not know the end of a partition that the group has just begun to read.

use std::time::Duration;

use futures_util::future::join_all;
use ottla_coordinator::group::lag::Position;
use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_protocol::ids::{Offset, PartitionIndex};
use ottla_runtime::computation::in_order::InOrder;
use ottla_runtime::computation::spawn;
use tokio::time::timeout;

use super::cluster::Cluster;

/// How long a page waits. It may need a new connection to a leader in another region.
const WAIT: Duration = Duration::from_secs(2);

/// Ask the leaders about the partitions whose end is unknown, or older than their last commit. Blocks.
pub(super) fn add(cluster: &Cluster<'_>, offsets: &mut [OffsetStatus]) {
    let unknown = offsets.iter_mut().filter(|it| it.end < it.committed.max(0));
    let by_leader = unknown.filter_map(|it| {
        let topic = cluster.image.topics.by_name(&it.topic)?;
        let partition = PartitionIndex(it.partition);
        let leader = topic
            .partition(partition)
            .filter(|it| it.has_leader())?
            .leader;
        let position = Position {
            topic: topic.id(),
            partition,
            offset: Offset(if it.committed < 0 {
                i64::MAX
            } else {
                it.committed
            }),
        };
        Some((leader, (it, position)))
    });
    let broker = cluster.reader.broker;
    let asked = by_leader
        .grouped()
        .into_iter()
        .map(|(leader, questions)| async move {
            let (rows, positions): (Vec<_>, Vec<_>) = questions.into_iter().unzip();
            let answers = timeout(WAIT, broker.leaders().ask(leader, &positions)).await;
            rows.into_iter().zip(answers.unwrap_or_default())
        });
    let answers = spawn::block_on(cluster.reader.runtime, join_all(asked));
    for (offset, answer) in answers.into_iter().flatten() {
        let Ok(known) = answer else { continue };
        offset.end = known.end.0;
        if offset.committed >= 0 {
            offset.lag = known.lag.records;
            offset.behind_ms = known.age_ms(broker.now()).unwrap_or(-1);
        }
    }
}
