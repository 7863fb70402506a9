//! Why a group does not get past an offset, and what to do about it. No I/O.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_protocol::declared::ottla_diagnosis::{
    FETCHES_AGAIN, FETCHES_IN_VAIN, FETCHES_NEVER, FETCHES_NO_MORE, FETCHES_ON, FETCHES_OTHERS,
    FETCHES_REFUSED, FETCHES_TOO_LITTLE, StalledConsumer,
};
use ottla_protocol::declared::ottla_problems::{
    NEXT_COMPACTED, NEXT_DELETED, NEXT_NOTHING, NEXT_RECORD, OpenTransaction, StalledPartition,
};
use ottla_protocol::declared::ottla_status::{GroupStatus, OffsetStatus};

use super::falling_behind::BEHIND_MS;
use crate::client_usage::failing::Failing;
use crate::coordinator::group::partition_for;
use crate::metadata::topic_name::OFFSETS_TOPIC;
use crate::telemetry::events::words::{counted, rough_span};
use crate::telemetry::problem::{Kind, Problem, Subject, argument, named};

/// What the leaders and the transaction coordinators say about the partitions in which groups are stalled.
#[derive(Debug, Default)]
pub(super) struct Obstacles {
    pub(super) partitions: Vec<StalledPartition>,
    pub(super) consumers: Vec<StalledConsumer>,
    pub(super) transactions: Vec<OpenTransaction>,
    /// Number of partitions of `__consumer_offsets`.
    pub(super) shards: usize,
    /// The groups that have committed a leader epoch which does not fit the offset, in one of these partitions.
    pub(super) with_wrong_epochs: Vec<String>,
    /// The groups whose commits keep failing.
    pub(super) with_failing_commits: Vec<String>,
    /// The failed commits after which a client has given up, the latest first.
    pub(super) last_commits: Vec<Failing>,
    /// The recent change of each group or of its topics, in words.
    pub(super) changes: HashMap<String, String>,
    /// The groups that have no members, and get no commits either.
    pub(super) unattended: HashSet<Arc<str>>,
    /// The groups with lag for which a consumer that assigns its own partitions still commits.
    pub(super) with_standalone_consumers: HashSet<String>,
    /// Those for which such a consumer has stopped committing in the last minutes.
    pub(super) with_stopped_standalone_consumers: HashSet<String>,
    /// The last such consumer of each of these groups, in words.
    pub(super) standalone_clients: HashMap<String, String>,
}

/// Why a group does not get past an offset.
enum Obstacle<'a> {
    /// An open transaction, with what its coordinator knows.
    Transaction(&'a StalledPartition, Option<&'a OpenTransaction>),
    /// The broker may be unable to read the record, for this reason.
    Broker(&'static str),
    /// The log is shorter than the group thinks.
    BeyondEnd,
    /// The log starts after the offset.
    Deleted,
    /// The record at the offset may have been compacted away.
    Compacted,
    /// The leader has not told.
    Unknown,
    /// The leader can serve the record, so the cause is in the consumer.
    None,
}

impl Obstacles {
    /// The end of the partition of `__consumer_offsets` that has the group. Its leader tells of open transactions there.
    pub(super) fn end_of_shard(&self, group: &str) -> OffsetStatus {
        let shard = partition_for(group, self.shards.max(1));
        OffsetStatus {
            topic: OFFSETS_TOPIC.to_owned(),
            partition: i32::try_from(shard).unwrap_or(0),
            committed: i64::MAX,
            ..OffsetStatus::default()
        }
    }

    /// An old transaction that may have pending offsets of the group. A consumer cannot start until it ends.
    fn with_pending_offsets(&self, group: &str) -> Option<&OpenTransaction> {
        let shard = self.end_of_shard(group);
        let mut partitions = self.partitions.iter();
        let led =
            partitions.find(|it| it.topic == shard.topic && it.partition == shard.partition)?;
        let mut transactions = self.transactions.iter();
        transactions.find(|it| it.producer_id == led.producer_id && it.open_ms >= BEHIND_MS)
    }

    /// What the brokers know about the consumer of a partition.
    fn reports_of(&self, stall: &OffsetStatus) -> impl Iterator<Item = &StalledConsumer> {
        self.consumers.iter().filter(|it| {
            it.topic == stall.topic
                && it.partition == stall.partition
                && stall.client_id.as_ref() == Some(&it.client_id)
        })
    }

    /// An error on any broker explains more than what the leader sees.
    fn consumer_of(&self, stall: &OffsetStatus) -> Option<&StalledConsumer> {
        self.reports_of(stall)
            .max_by_key(|it| it.behavior == FETCHES_REFUSED)
    }

    /// Describes the last commit of a group, if its client has given up after that has failed.
    pub(super) fn failed_commit(&self, group: &str) -> Option<String> {
        let last = self.last_commits.iter().find(|it| it.subject == group);
        last.map(Failing::as_last_commit)
    }

    /// Describes the first intact batch at which a group is stalled, if its consumer may have got that.
    pub(super) fn batch_of(&self, group: &GroupStatus) -> Option<String> {
        group.offsets.iter().find_map(|stall| {
            let consumer = self.consumer_of(stall)?;
            let has_got_it = !matches!(consumer.behavior, FETCHES_IN_VAIN | FETCHES_NEVER);
            let is_intact = matches!(self.at(stall)?, Obstacle::None);
            (has_got_it && is_intact && !consumer.batch.is_empty()).then(|| {
                format!(
                    "offset {} of {}-{} is intact, and is in {}",
                    stall.committed, stall.topic, stall.partition, consumer.batch
                )
            })
        })
    }

    /// `None` if the group has read all that it can get, and no transaction is open.
    fn at(&self, stall: &OffsetStatus) -> Option<Obstacle<'_>> {
        if is_beyond_end(stall) {
            return Some(Obstacle::BeyondEnd);
        }
        let is_it = |it: &&StalledPartition| {
            (&it.topic, it.partition, it.committed)
                == (&stall.topic, stall.partition, stall.committed)
        };
        let Some(led) = self.partitions.iter().find(is_it) else {
            return Some(Obstacle::Unknown);
        };
        Some(if led.next == NEXT_NOTHING {
            let mut transactions = self.transactions.iter();
            let transaction = transactions.find(|it| it.producer_id == led.producer_id);
            (led.first_open_offset >= 0).then_some(Obstacle::Transaction(led, transaction))?
        } else if led.next == NEXT_DELETED {
            Obstacle::Deleted
        } else if led.is_damaged {
            Obstacle::Broker(
                "The replica of the leader is damaged, so the consumer may be unable to read the record. Do not skip it: the broker repairs it if another replica has a copy.",
            )
        } else if stall.committed < led.local_start_offset {
            Obstacle::Broker(
                "The record is no longer on the disk of the leader. Check that the remote tier works.",
            )
        } else if led.next == NEXT_COMPACTED {
            Obstacle::Compacted
        } else if led.next == NEXT_RECORD {
            Obstacle::None
        } else {
            Obstacle::Unknown
        })
    }
}

/// Whether the committed offset is one that the log has never reached.
pub(super) fn is_beyond_end(offset: &OffsetStatus) -> bool {
    (0..offset.committed).contains(&offset.end)
}

/// Whether a group has a lag of exactly one in each of several partitions.
fn is_one_short(offsets: &[OffsetStatus]) -> bool {
    offsets.len() > 1 && offsets.iter().all(|it| it.committed == it.end - 1)
}

/// Skipping a record loses it. So that is only mentioned if the leaders have shown that nothing else holds the group back.
/// A group `is_unsettled` if it keeps rebalancing.
pub(super) fn stalled(
    group: &GroupStatus,
    obstacles: &Obstacles,
    is_unsettled: bool,
) -> Option<Problem> {
    let stalls = group
        .offsets
        .iter()
        .filter_map(|stall| Some((stall, obstacles.at(stall)?)));
    let (stall, obstacle) = stalls.min_by_key(|(_, obstacle)| match obstacle {
        Obstacle::Transaction(..) => 0,
        Obstacle::Broker(_) | Obstacle::BeyondEnd | Obstacle::Deleted => 1,
        Obstacle::Compacted | Obstacle::Unknown => 2,
        Obstacle::None => 3,
    })?;
    let (topic, partition) = (&stall.topic, stall.partition);
    let mut place = format!("offset {} of {topic}-{partition}", stall.committed);
    if let more @ 1.. = group.offsets.len() - 1 {
        place += &format!(", and in {}", counted(more, "other partition"));
    }
    let problem = |state: &str| {
        let text = format!("group {} {state} at {place}", named(&group.id));
        Problem::new(Kind::GroupStuck, Subject::Group(group.id.clone()), text)
    };
    let stuck = problem(match obstacle {
        Obstacle::BeyondEnd => "has been out of range for over a minute",
        _ => "has been stuck for over a minute",
    });
    let stuck = match &stall.client_id {
        Some(client) => stuck.with_detail(format!("its consumer is {}", named(client))),
        None if group.member_count == 0 => {
            stuck.with_detail("its consumers keep joining and leaving")
        }
        None => stuck,
    };
    Some(match obstacle {
        Obstacle::Transaction(led, transaction) => {
            let (detail, advice) = of_transaction(led, transaction);
            problem("waits for an open transaction").with_detail(detail).with_advice(advice)
        }
        Obstacle::Broker(reason) => stuck.with_advice(reason),
        Obstacle::BeyondEnd => stuck.with_advice(format!(
            "That offset is beyond the end of the log, {}. The topic was recreated or truncated, or the consumer commits \
             wrong offsets, such as those of another partition. Stop the consumer, and choose its position with \
             `ottla group reset-offsets`.",
            stall.end
        )),
        Obstacle::Deleted => stuck.with_advice(
            "Retention or DeleteRecords has removed that offset, and the consumer has committed none since. Unless another \
             entry names this client, check its log and its auto.offset.reset. `ottla group reset-offsets` moves the group.",
        ),
        _ if obstacles.with_wrong_epochs.contains(&group.id) => stuck.with_advice(format!(
            "It has committed a leader epoch that does not fit that offset, as after a migration, a recreated topic, or a \
             commit that keeps an old epoch. Consumers wait for that epoch, or take the log for truncated. Stop them, and \
             drop it without moving the offsets: \
             `ottla group reset-offsets {} --topic {topic} --shift-by 0 --execute`.",
            argument(&group.id, "GROUP")
        )),
        _ if let Some(transaction) = obstacles.with_pending_offsets(&group.id) => {
            stuck.with_advice(format!(
                "Transaction {} has been open for {}, and may have pending offsets of this group. A new consumer cannot \
                 start until it ends. {}",
                named(&transaction.id),
                rough_span(transaction.open_ms),
                how_to_end(transaction)
            ))
        }
        _ if obstacles.with_failing_commits.contains(&group.id) => stuck.with_advice(
            "Its commits keep failing, and another warning says why. Its consumers may have processed later records, which \
             they get again after a restart.",
        ),
        _ if is_unsettled && group.member_count > 0 => stuck.with_advice(
            "The group also keeps rebalancing, for the reasons that are listed here. Look at the logs of those members.",
        ),
        _ if group.state == "PreparingRebalance" => stuck.with_advice(
            "The group is rebalancing, and waits for a member to rejoin. One that was killed is removed after its \
             session.timeout.ms, and one that is busy or hangs after its max.poll.interval.ms.",
        ),
        Obstacle::Compacted => stuck.with_advice(
            "Look at the consumer's log. Compaction has removed records at or next to that offset, and some client libraries \
             cannot get past such a gap. If it fetches without getting any records, upgrade its library.",
        ),
        Obstacle::Unknown => {
            // One that has stopped fetching waits for no transaction.
            let stopped = obstacles.consumer_of(stall).filter(|it| matches!(it.behavior, FETCHES_NO_MORE | FETCHES_OTHERS));
            let advice = "Its consumer fails or hangs, or waits for a transaction. Look at its log, and at `ottla transaction list`. \
                If none is open, its library may be unable to get past a long run of aborted records.";
            let known = stopped.and_then(|it| of_consumer(it, stall, ""));
            let (evidence, advice) = known.unwrap_or_else(|| (Vec::new(), advice.to_owned()));
            Problem {
                evidence,
                ..stuck.with_advice(advice.trim_end())
            }
        }
        Obstacle::None if is_one_short(&group.offsets) => stuck.with_advice(
            "Its lag is exactly 1 in each of these partitions. If the consumer has processed those records, it commits the \
             offset of its last record, and has to add 1. Otherwise, look at its log.",
        ),
        Obstacle::None => {
            let skip = format!(
                "Only if its log shows that it fails on this record each time, and you can give the record up, stop the \
                 consumer and run `ottla group reset-offsets {} --topic {topic}:{partition} --shift-by 1 --execute`.",
                argument(&group.id, "GROUP")
            );
            let known = obstacles.consumer_of(stall).and_then(|it| of_consumer(it, stall, &skip));
            let (mut evidence, advice) = known.unwrap_or_else(|| {
                let advice = format!(
                    "No transaction holds it back, and the record is intact. Unless another entry names this client, its \
                     log should say why. {skip}"
                );
                (Vec::new(), advice)
            });
            evidence.extend(obstacles.failed_commit(&group.id));
            Problem {
                evidence,
                ..stuck.with_advice(advice)
            }
        }
    })
}

/// The evidence and the advice for a consumer whose fetches the leader has seen. `skip` says how to skip the record.
fn of_consumer(
    consumer: &StalledConsumer,
    stall: &OffsetStatus,
    skip: &str,
) -> Option<(Vec<String>, String)> {
    let StalledConsumer { broker, offset, .. } = consumer;
    let (behavior, advice) = match consumer.behavior {
        FETCHES_ON if *offset == stall.committed + 1 => (
            "it has fetched the last record, but has not committed it".to_owned(),
            format!(
                "If the application has processed that record, it has to commit its offset plus 1. Otherwise it fails or \
                 hangs on it. {skip}"
            ),
        ),
        FETCHES_ON => (
            format!("it has fetched up to offset {offset}, but its committed offset stays behind"),
            format!(
                "That is normal if it commits rarely, such as at checkpoints. If the application has processed these records, it \
                 does not commit or store their offsets, or commits them out of order, and gets them again after a restart. \
                 Otherwise it hangs, is paused, or has abandoned the consumer without closing it, while its library \
                 prefetches. {skip}"
            ),
        ),
        FETCHES_NO_MORE => (
            format!(
                "it sends heartbeats, but its last fetch of this partition was {} ago, from offset {offset}",
                rough_span(consumer.idle_ms)
            ),
            format!(
                "Look at its log, and at a thread dump. The application may have paused the partition, hang, or have \
                 abandoned the consumer without closing it. Its library may not have resumed after a rebalance or a failed \
                 commit. If the log shows timeouts or disconnects, check its network to broker {broker}. {skip}"
            ),
        ),
        FETCHES_OTHERS => (
            format!(
                "it still fetches other partitions from broker {broker}, but its last fetch of this one was {} ago, from offset {offset}",
                rough_span(consumer.idle_ms)
            ),
            format!(
                "Look at its log. The application may have paused this partition without resuming it, also across a rebalance, \
                 or its handler for this partition may hang. If other members share its client id, the whole consumer may \
                 have stopped. {skip}"
            ),
        ),
        FETCHES_AGAIN => (
            format!("it keeps getting the same records, last from offset {offset}"),
            format!("Look at its log. It may fail to deserialize or process a record, or seek back. Pausing a partition also makes \
                 some libraries fetch it again. It may also lack the codec, or have a size limit below the decompressed batch, \
                 and then skipping one record does not help. {skip}"),
        ),
        FETCHES_IN_VAIN => (
            "it keeps asking for this partition, but other partitions fill each response".to_owned(),
            "Its library does not rotate the partitions in its requests. Raise its fetch.max.bytes, lower its \
             max.partition.fetch.bytes, or add consumers."
                .to_owned(),
        ),
        FETCHES_TOO_LITTLE => (
            "it keeps asking for this partition, but its size limit for it is below the next batch".to_owned(),
            "A larger batch is sent only if no earlier partition in the request has records. Raise the consumer's \
             max.partition.fetch.bytes. If its library adjusts that limit itself, or does not rotate its partitions, upgrade it."
                .to_owned(),
        ),
        FETCHES_NEVER => (
            format!("it has the partition assigned, but has not fetched it from its leader, broker {broker}"),
            "Look at its log. The application may have paused the partition, as Kafka Streams does while it restores \
             state. Or it may not reach the advertised address of that broker within its timeouts, or have missed a \
             leader change."
                .to_owned(),
        ),
        FETCHES_REFUSED => (
            format!("its requests for this topic keep failing on broker {broker}"),
            "Another entry has the error, and says what to do.".to_owned(),
        ),
        _ => return None,
    };
    Some((vec![behavior], advice))
}

/// The detail and the advice for a group that waits for a transaction.
fn of_transaction(
    led: &StalledPartition,
    transaction: Option<&OpenTransaction>,
) -> (String, String) {
    let (producer, first) = (led.producer_id, led.first_open_offset);
    let waits =
        "Consumers with read_committed cannot read past it, and go on by themselves when it ends.";
    let Some(
        transaction @ OpenTransaction {
            id,
            client,
            open_ms,
            ..
        },
    ) = transaction
    else {
        return (
            format!(
                "producer id {producer} has begun it at offset {first}, and no coordinator has named it"
            ),
            format!(
                "{waits} Look for it with `ottla transaction list`, and then with `ottla transaction list --hanging`."
            ),
        );
    };
    let client = if client.is_empty() {
        String::new()
    } else {
        format!("{client}, ")
    };
    let detail = format!(
        "transaction {} ({client}producer id {producer}) has been open for {}, from offset {first} on",
        named(id),
        rough_span(*open_ms)
    );
    (detail, format!("{waits} {}", how_to_end(transaction)))
}

fn how_to_end(transaction: &OpenTransaction) -> String {
    format!(
        "Look at its producer. The transaction times out after {}. Only if its producer is gone and you cannot wait, run \
         `ottla transaction abort {}`, which discards its records.",
        rough_span(transaction.timeout_ms.into()),
        argument(&transaction.id, "ID")
    )
}
