//! The replica from which a consumer should read (KIP-392, `RackAwareReplicaSelector`): one in its own rack, so that records do
//! not have to cross zones. Leaders decide it; followers serve consumers up to their high watermark.

use std::time::Duration;

use ottla_protocol::ids::{BrokerId, Offset};

use crate::Partition;

/// A follower that has the records which a consumer wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReplicaView {
    broker: BrokerId,
    end: Offset,
    /// When it last had everything.
    caught_up_at: Option<Duration>,
}

/// The one that has got furthest (`ReplicaView.comparator`).
fn most_caught_up(replicas: impl Iterator<Item = ReplicaView>) -> Option<BrokerId> {
    let best = replicas.max_by_key(|replica| (replica.end, replica.caught_up_at, replica.broker));
    best.map(|replica| replica.broker)
}

impl Partition {
    /// The follower from which a consumer in `rack` should read from offset `from` on. `None` if it should read from this leader:
    /// because that is in the same rack, or no follower there is in sync and reachable on `listener`.
    pub fn preferred_read_replica(
        &self,
        rack: &str,
        listener: &str,
        from: Offset,
    ) -> Option<BrokerId> {
        let context = self.context();
        let cluster = context.cluster();
        let is_near = |broker: BrokerId| {
            let known = cluster.broker(broker).map(|known| (known, known.record()));
            known.is_some_and(|(known, record)| {
                let is_reachable = !record.fenced && known.listener(listener).is_some();
                is_reachable && record.rack.as_deref() == Some(rack)
            })
        };
        if is_near(context.broker()) {
            return None;
        }
        let leader = self.replication.lock_leader();
        let leader = leader.as_deref()?;
        let replicas = leader.isr().committed().iter().filter_map(|broker| {
            let known = leader.follower(*broker)?;
            let has_offset = known.end >= from && known.log_start <= from;
            (has_offset && is_near(*broker)).then(|| ReplicaView {
                broker: *broker,
                end: known.end,
                caught_up_at: known.caught_up_at(),
            })
        });
        most_caught_up(replicas)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replica_with_most_records_is_preferred() {
        let replica = |broker, end, second: Option<u64>| ReplicaView {
            broker: BrokerId(broker),
            end: Offset(end),
            caught_up_at: second.map(Duration::from_secs),
        };
        let best = |replicas: &[ReplicaView]| most_caught_up(replicas.iter().copied());
        let [a, b, c] = [
            replica(2, 7, Some(9)),
            replica(3, 8, None),
            replica(4, 8, Some(1)),
        ];
        assert_eq!(best(&[a, b]), Some(BrokerId(3)));
        assert_eq!(best(&[c, b, a]), Some(BrokerId(4)), "caught up last");
        assert_eq!(best(&[replica(5, 8, None), b]), Some(BrokerId(5)));
        assert_eq!(best(&[]), None);
    }
}
