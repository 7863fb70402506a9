//! The leaders of the partitions: what the handlers of Produce, TxnOffsetCommit and WriteTxnMarkers do.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::response_budget::ResponseBudget;
use ottla_partition::role::{Assignment, Role};
use ottla_protocol::ResponseError as Error;
use ottla_protocol::ids::{LeaderEpoch, Sequence};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{GroupId, TopicName, TxnOffsetCommitRequest};

use super::super::world::{TOPIC, World, batch};
use super::clients::{Call, Request, Response, Write};
use super::coordinator::{Ending, MarkerAttempt};
use super::network::Event;
use super::{Fault, OFFSETS, Simulation, transaction_of, value};
use crate::group::message::{GroupRequest, GroupResponse};
use crate::runtime::testing::Groups;
use crate::shard::TransactionalProducer;
use crate::transaction::message::Producer;
use crate::transaction::verification::{
    AddPartition, TransactionGuard, append_refusal, offset_commit_error, produce_error,
};

const GROUP: &str = "g";
/// Time after which a leader gives up asking the coordinator.
const VERIFICATION_TIMEOUT_MS: u64 = 5_000;

/// A leader's question to the coordinator.
#[derive(Clone, Debug)]
pub(super) struct Verification {
    pub(super) number: u64,
    pub(super) producer: Producer,
    pub(super) partition: usize,
    pub(super) add: AddPartition,
}

/// The writes that a client has sent on one connection, which are handled one after the other.
struct Writing {
    call: Call,
    results: Vec<Result<(), Error>>,
}

impl Writing {
    /// The partition, and the write that is next.
    fn next(&self) -> Option<(usize, &Write)> {
        match &self.call.request {
            Request::Write(partition, writes) => {
                Some((*partition, writes.get(self.results.len())?))
            }
            _ => None,
        }
    }
}

pub(super) struct Leaders {
    /// How often a partition has lost or got a leader.
    pub(super) changes: u64,
    groups: Groups,
    /// The writes that wait for the coordinator, by the number of the question.
    verifying: BTreeMap<u64, (Writing, TransactionGuard)>,
    /// The partitions that have got a marker of an ending.
    marked: BTreeSet<(Ending, usize)>,
}

impl Leaders {
    pub(super) fn new(world: &World) -> Self {
        Self {
            changes: 0,
            groups: Groups::load(&world.partitions[OFFSETS]),
            verifying: BTreeMap::new(),
            marked: BTreeSet::new(),
        }
    }
}

impl Simulation {
    pub(super) fn resign(&mut self, partition: usize) {
        if self.has_leader(partition) {
            self.assign(partition, Role::Follower);
            let pause = self.random.below(300);
            self.schedule(pause, Event::Elect(partition));
        }
    }

    /// The new leader has the log of the old one, and nothing else.
    pub(super) fn elect(&mut self, partition: usize) {
        self.assign(partition, Role::Leader);
        if partition == OFFSETS {
            self.leaders.groups = Groups::load(&self.world.partitions[OFFSETS]);
        }
    }

    fn assign(&mut self, partition: usize, role: Role) {
        let partition = &self.world.partitions[partition];
        let leader_epoch = LeaderEpoch(partition.leader_epoch().0 + 1);
        partition.apply(Assignment { role, leader_epoch }, None);
        self.leaders.changes += 1;
    }

    fn has_leader(&self, partition: usize) -> bool {
        self.world.partitions[partition].assignment().is_leader()
    }

    pub(super) fn begin_writes(&mut self, mut call: Call) {
        call.producer = self.as_seen(&call.producer);
        let results = Vec::new();
        self.write(Writing { call, results });
    }

    /// Handle the remaining writes, up to one that has to wait for the coordinator.
    fn write(&mut self, mut writing: Writing) {
        while let Some((partition, write)) = writing.next() {
            if !self.has_leader(partition) {
                writing.results.push(Err(Error::NotLeaderOrFollower));
                continue;
            }
            let first = match partition == OFFSETS || self.fault == Fault::UnknownSequence {
                true => Sequence::NONE,
                false => Sequence(write.sequence),
            };
            let (producer, add) = (writing.call.producer.clone(), writing.call.add);
            let guard =
                TransactionGuard::begin(&self.world.partitions[partition], &producer, first, add);
            if guard.guard().is_none() || self.fault == Fault::Unverified {
                self.append(&mut writing, &guard, Ok(()));
                continue;
            }
            let number = self.network.number();
            self.leaders.verifying.insert(number, (writing, guard));
            self.post(Event::Verify(Verification {
                number,
                producer,
                partition,
                add,
            }));
            let unanswered = Event::Verified(number, Err(Error::NetworkException));
            return self.schedule(VERIFICATION_TIMEOUT_MS, unanswered);
        }
        let response = Response::Written(writing.results);
        self.post(Event::Response(writing.call, response));
    }

    pub(super) fn continue_writes(&mut self, number: u64, verdict: Result<(), Error>) {
        if let Some((mut writing, guard)) = self.leaders.verifying.remove(&number) {
            self.append(&mut writing, &guard, verdict);
            drop(guard);
            self.write(writing);
        }
    }

    /// Finish the next write, with the coordinator's verdict.
    fn append(
        &mut self,
        writing: &mut Writing,
        guard: &TransactionGuard,
        verdict: Result<(), Error>,
    ) {
        let (partition, write) = writing.next().unwrap();
        let (producer, now) = (&writing.call.producer, self.world.now.wall);
        let result = if partition == OFFSETS {
            let committed = verdict.and_then(|()| self.commit_offset(producer, write, guard));
            committed.map_err(offset_commit_error)
        } else {
            let produced = verdict.and_then(|()| {
                let batch = batch(producer, write.sequence, &write.value, now);
                let log = &self.world.partitions[partition];
                let produced = log.produce(batch, guard.guard(), true, now);
                produced
                    .map(drop)
                    .map_err(|error| append_refusal(error.code()))
            });
            produced.map_err(|refusal| produce_error(refusal, writing.call.add))
        };
        writing.results.push(result);
    }

    /// Each transaction commits an offset for the partition with its number, so that none hides another one.
    fn commit_offset(
        &mut self,
        producer: &Producer,
        write: &Write,
        guard: &TransactionGuard,
    ) -> Result<(), Error> {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(transaction_of(&write.value) as i32);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(TopicName(TOPIC.into()))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let producer = TransactionalProducer {
            id: producer.id,
            epoch: producer.epoch,
            guard: guard.guard(),
        };
        let code = match self.ask_groups(GroupRequest::TxnOffsetCommit(producer, request))? {
            GroupResponse::TxnOffsetCommit(response) => response.topics[0].partitions[0].error_code,
            other => panic!("{other:?}"),
        };
        Error::try_from_code(code).map_or(Ok(()), |error| Err(append_refusal(error)))
    }

    fn ask_groups(&mut self, request: GroupRequest) -> Result<GroupResponse, Error> {
        match self.has_leader(OFFSETS) {
            true => Ok(self.leaders.groups.ask(request)),
            false => Err(Error::NotCoordinator),
        }
    }

    pub(super) fn append_marker(&mut self, attempt: &MarkerAttempt) {
        if self.would_end_next_transaction(attempt) {
            return;
        }
        let (mut marker, is_hit) = (attempt.marker, self.random.chance(10));
        marker.content.committed ^= self.fault == Fault::FlippedMarker && is_hit;
        marker.ends_epoch &= self.fault != Fault::UnversionedMarker;
        let result = if self.fault == Fault::MissingMarker && is_hit {
            Ok(())
        } else if attempt.partition == OFFSETS {
            match self.ask_groups(marker.group_request()) {
                Ok(GroupResponse::EndTransaction(result)) => result,
                Ok(other) => panic!("{other:?}"),
                Err(error) => Err(error),
            }
        } else {
            let partition = &self.world.partitions[attempt.partition];
            marker.append_to(partition, self.world.now.wall).map(drop)
        };
        if result.is_ok() {
            (self.leaders.marked).insert((attempt.ending.clone(), attempt.partition));
        }
        self.post(Event::Marked(attempt.clone(), result));
    }

    /// Whether this is a second copy of a marker of version 1, which neither of its epochs tells from the marker of the
    /// transaction that is open now.
    fn would_end_next_transaction(&self, attempt: &MarkerAttempt) -> bool {
        let (marker, partition) = (attempt.marker, attempt.partition);
        let log = self.world.partitions[partition].log().lock();
        let is_open = log.producers().get(marker.id).is_some_and(|entry| {
            entry.txn_first_offset.is_some()
                && entry.epoch == marker.epoch
                && entry.coordinator_epoch <= marker.content.coordinator_epoch
        });
        let is_copy = (self.leaders.marked).contains(&(attempt.ending.clone(), partition));
        !marker.ends_epoch && is_open && is_copy
    }

    /// The values that a `read_committed` consumer gets from a partition; for offsets, those that stand for them.
    pub(super) fn visible(&mut self, partition: usize) -> Vec<String> {
        if partition != OFFSETS {
            return self.world.committed(partition);
        }
        let all = OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_topics(None);
        let request = GroupRequest::OffsetFetch(all, false, ResponseBudget::default());
        let Ok(GroupResponse::OffsetFetch(fetched)) = self.ask_groups(request) else {
            return Vec::new();
        };
        let offsets = fetched.topics.iter().flat_map(|topic| &topic.partitions);
        (offsets.map(|offset| value(offset.partition_index as usize, 0))).collect()
    }
}
