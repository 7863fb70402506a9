//! Why the epoch of a consumer, share or streams group rises. The records before the new epoch, in the same batch, tell it.

use ottla_telemetry::events::words::quoted;

use super::GroupShard;
use super::kind::Group;
use super::rebalances::member_name;
use super::records::GroupRecord;
use super::timer::TimerKey;

/// What the batch that is being replayed has done so far.
#[derive(Debug, Default)]
pub(super) struct ModernCauses {
    /// The records of a log that is being loaded are history.
    pub(super) is_loaded: bool,
    /// Why a timer removes a member; `None` during a request.
    timeout: Option<&'static str>,
    causes: Vec<String>,
}

impl ModernCauses {
    /// A request is handled next, or this timer.
    pub(super) fn begin(&mut self, timer: Option<&TimerKey>) {
        self.causes.clear();
        self.timeout = timer.map(|timer| match timer {
            TimerKey::ConsumerRebalance(..) | TimerKey::StreamsRebalance(..) => {
                "did not give up its partitions within its max.poll.interval.ms"
            }
            TimerKey::ConsumerJoin(..) | TimerKey::ConsumerSync(..) => {
                "did not rejoin within its max.poll.interval.ms"
            }
            _ => "timed out, because it sent no heartbeats",
        });
    }
}

impl GroupShard {
    /// Look at a record of the group `id` before it is applied.
    pub(super) fn note_cause(&mut self, id: &str, record: &GroupRecord) {
        use GroupRecord as R;
        let batch = &mut self.modern_causes;
        if !batch.is_loaded {
            return;
        }
        let (member, client) = match record {
            R::ConsumerGroupMemberMetadata(key, value) => (
                &key.member_id,
                value.as_ref().map(|it| (&it.client_id, &it.client_host)),
            ),
            R::ShareGroupMemberMetadata(key, value) => (
                &key.member_id,
                value.as_ref().map(|it| (&it.client_id, &it.client_host)),
            ),
            R::StreamsGroupMemberMetadata(key, value) => (
                &key.member_id,
                value.as_ref().map(|it| (&it.client_id, &it.client_host)),
            ),
            R::ConsumerGroupRegularExpression(key, Some(_)) => {
                let pattern = quoted(&key.regular_expression);
                return batch
                    .causes
                    .push(format!("the pattern {pattern} matches other topics"));
            }
            R::ConsumerGroupMetadata(_, Some(_))
            | R::ShareGroupMetadata(_, Some(_))
            | R::StreamsGroupMetadata(_, Some(_)) => {
                if batch.causes.is_empty() {
                    // Nobody rebalances when the offsets of an empty share group are set.
                    if self.groups.get(id).is_none_or(Group::is_empty) {
                        return;
                    }
                    let cause = match self.groups.get(id) {
                        Some(Group::Streams(group)) if group.changes_only_epoch(record) => {
                            "a warm-up task has ended"
                        }
                        _ => "its topics, their partitions or its configs have changed",
                    };
                    batch.causes.push(cause.to_owned());
                }
                let (id, now) = (id.into(), self.shard.now.monotonic);
                for cause in batch.causes.drain(..) {
                    self.shard.rebalances.cause(&id, now, cause);
                }
                return;
            }
            _ => return,
        };
        let known = self
            .groups
            .get(id)
            .and_then(|group| group.member_name(member));
        batch.causes.push(match (known, client) {
            (None, Some((client_id, host))) => {
                format!("{} joined", member_name(member, client_id, host))
            }
            (Some(name), Some(_)) => format!("{name} changed its subscription or its settings"),
            (Some(name), None) => {
                let cause = format!("{name} {}", batch.timeout.unwrap_or("left"));
                if batch.timeout.is_some() {
                    self.shard.rebalances.note_eviction(member, cause.clone());
                }
                cause
            }
            (None, None) => return,
        });
    }

    /// Report the rebalance of a group of any kind if it is over, or takes long. The members of a blocked group may send
    /// nothing, so a request for the whole shard looks at all groups.
    pub(super) fn follow_rebalance(&mut self) {
        let now = self.shard.now.monotonic;
        for id in self.shard.rebalances.open_groups(&self.current) {
            match self.groups.get(&id) {
                Some(group) if group.is_rebalancing() => {
                    if self.shard.rebalances.is_overdue(&id, now) {
                        let late = group.late_member(&self.shard);
                        self.shard.rebalances.report_delay(&id, now, late);
                    }
                }
                group => {
                    (self.shard.rebalances).end(&id, now, group.map_or(0, Group::member_count))
                }
            }
        }
    }
}
