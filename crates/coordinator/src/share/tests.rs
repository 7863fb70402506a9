//! A shard with its log and a manual clock. After every step the shard is compared with a second one that only replays
//! the log from the first record that is still needed.

use std::sync::{Arc, Mutex};

use ottla_protocol::ResponseError;
use ottla_protocol::ResponseError::{FencedLeaderEpoch, FencedStateEpoch, UnknownTopicOrPartition};
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp, TopicId};
use uuid::Uuid;

use super::message::*;
use super::records::{ShareRecord, StateBatch};
use super::*;
use crate::record::{CoordinatorRecord, EncodedRecord};

mod deleted_groups;
mod records;
mod simulation;

const TOPIC: TopicId = TopicId(Uuid::from_u128(7));
const CONFIG: ShareConfig = ShareConfig {
    updates_per_snapshot: 3,
    cold_snapshot_interval_ms: 1000,
};

/// A topic with two partitions, and their current leader epoch.
#[derive(Default)]
struct TestPartitions(Mutex<i32>);

impl Partitions for TestPartitions {
    fn leader_epoch(&self, key: &SharePartitionKey) -> Option<LeaderEpoch> {
        let exists = key.topic_id == TOPIC && (0..2).contains(&key.partition);
        exists.then_some(LeaderEpoch(*self.0.lock().unwrap()))
    }
}

struct Harness {
    shard: ShareShard,
    partitions: Arc<TestPartitions>,
    log: Vec<EncodedRecord>,
    now: Now,
    append_failure: Option<AppendFailure>,
}

fn shard(partitions: &Arc<TestPartitions>) -> ShareShard {
    ShareShard::new(CONFIG, Arc::clone(partitions) as _)
}

impl Harness {
    fn new() -> Self {
        let partitions = Arc::new(TestPartitions::default());
        let mut harness = Self {
            shard: shard(&partitions),
            partitions,
            log: Vec::new(),
            now: Now {
                wall: Timestamp(50_000),
                monotonic: Deadline(0),
            },
            append_failure: None,
        };
        harness.shard.handle_loaded(harness.now);
        harness
    }

    fn ask(&mut self, request: ShareRequest) -> ShareResponse {
        self.shard.handle_request(self.now, request, ReplyTo(1));
        let response = self.execute();
        self.check_replay();
        response.expect("a response")
    }

    fn sleep(&mut self, ms: i64) {
        self.now.wall.0 += ms;
        self.now.monotonic = self.now.monotonic.after_ms(ms);
        while self
            .shard
            .poll_timeout()
            .is_some_and(|at| at <= self.now.monotonic)
        {
            self.shard.handle_timeout(self.now);
            self.execute();
        }
        self.check_replay();
    }

    /// Replace the shard with one that is loaded from the records that are still needed, as after a crash.
    fn restart(&mut self) {
        let start = self.shard.redundant.upto().map_or(0, |upto| upto.0);
        self.shard = shard(&self.partitions);
        for (record, at) in self.log.iter().zip(0..).filter(|(_, at)| *at >= start) {
            let record = ShareRecord::decode(&record.key, record.value.as_deref()).unwrap();
            self.shard.replay(RecordOrigin::at(Offset(at)), record);
        }
        self.shard.handle_loaded(self.now);
        self.execute();
    }

    fn execute(&mut self) -> Option<ShareResponse> {
        let mut reply = None;
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Append { records, then } => {
                    let outcome = self.append_failure.map_or(Ok(()), Err);
                    for record in records.into_iter().filter(|_| outcome.is_ok()) {
                        let at = RecordOrigin::at(Offset(i64::try_from(self.log.len()).unwrap()));
                        self.log.push(record.encode().unwrap());
                        self.shard.replay(at, record);
                    }
                    self.shard.handle_append(self.now, then, outcome);
                }
                Effect::Reply { response, .. } => assert!(reply.replace(response).is_none()),
                other => panic!("{other:?}"),
            }
        }
        reply
    }

    /// The records from the redundant offset on contain the whole state.
    fn check_replay(&self) {
        let start = self.shard.redundant.upto().map_or(0, |upto| upto.0);
        let mut reloaded = shard(&self.partitions);
        for (record, at) in self.log.iter().zip(0..).filter(|(_, at)| *at >= start) {
            let record = ShareRecord::decode(&record.key, record.value.as_deref()).unwrap();
            reloaded.replay(RecordOrigin::at(Offset(at)), record);
        }
        let current = |shard: &ShareShard| {
            let states = shard
                .states
                .iter()
                .map(|(key, state)| (key.clone(), state.current.clone()));
            states.collect::<HashMap<_, _>>()
        };
        assert_eq!(current(&self.shard), current(&reloaded));
    }
}

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey {
        group: "g".into(),
        topic_id: TOPIC,
        partition,
    }
}

fn initialize(partition: i32, state_epoch: i32, start_offset: i64) -> ShareRequest {
    ShareRequest::Initialize {
        key: key(partition),
        state_epoch,
        start_offset,
    }
}

fn update(epochs: (i32, i32), start_offset: i64, batches: &[(i64, i64, i8)]) -> StateUpdate {
    let batch = |&(first_offset, last_offset, delivery_state)| StateBatch {
        first_offset,
        last_offset,
        delivery_state,
        delivery_count: 1,
    };
    StateUpdate {
        state_epoch: epochs.0,
        leader_epoch: epochs.1,
        start_offset,
        delivery_complete_count: -1,
        batches: batches.iter().map(batch).collect(),
    }
}

fn write(partition: i32, update: StateUpdate) -> ShareRequest {
    ShareRequest::Write(key(partition), update)
}

const DONE: ShareResponse = ShareResponse::Done(Ok(()));

fn failed(error: impl Into<StateError>) -> ShareResponse {
    ShareResponse::Done(Err(error.into()))
}

#[test]
fn updates_are_merged_into_the_state() {
    let mut harness = Harness::new();
    assert_eq!(harness.ask(initialize(0, 1, 10)), DONE);
    for (start, batches) in [
        (-1, &[(10, 14, 0), (15, 19, 2)][..]),
        (-1, &[(10, 12, 2)]),
        (13, &[]),
        // The fourth update since the snapshot is written as one.
        (-1, &[(20, 29, 4)]),
        (16, &[(13, 15, 2)]),
    ] {
        assert_eq!(harness.ask(write(0, update((1, 0), start, batches))), DONE);
    }
    let ShareResponse::State(Ok(state)) = harness.ask(ShareRequest::Read(key(0), 0)) else {
        panic!("no state");
    };
    assert_eq!((state.state_epoch, state.start_offset), (1, 16));
    assert_eq!(
        state.batches,
        update((0, 0), 0, &[(16, 19, 2), (20, 29, 4)]).batches
    );
    let types: Vec<_> = harness.log.iter().map(|record| record.key[1]).collect();
    assert_eq!(types, [0, 1, 1, 1, 0, 1]);
    assert_eq!(harness.shard.redundant.upto(), Some(Offset(4)));
}

#[test]
fn old_leaders_and_old_states_are_fenced() {
    let mut harness = Harness::new();
    let read = |harness: &mut Harness, epoch| match harness.ask(ShareRequest::Read(key(0), epoch)) {
        ShareResponse::State(state) => state.map(|state| state.state_epoch),
        other => panic!("{other:?}"),
    };
    assert_eq!(read(&mut harness, 0), Err(StateError::UninitializedRead));
    let early = harness.ask(write(0, update((1, 0), -1, &[])));
    assert_eq!(early, failed(StateError::UninitializedWrite));
    assert_eq!(harness.ask(initialize(0, 1, -1)), DONE);
    assert_eq!(read(&mut harness, 5), Ok(1));
    let records = harness.log.len();
    assert_eq!(read(&mut harness, 5), Ok(1));
    assert_eq!(
        harness.log.len(),
        records,
        "the same leader is not stored again"
    );
    assert_eq!(read(&mut harness, 4), Err(FencedLeaderEpoch.into()));
    assert_eq!(
        harness.ask(write(0, update((1, 4), -1, &[]))),
        failed(FencedLeaderEpoch)
    );
    assert_eq!(harness.ask(write(0, update((1, 5), -1, &[]))), DONE);
    // The offsets of the group are reset.
    assert_eq!(harness.ask(initialize(0, 2, 40)), DONE);
    assert_eq!(harness.ask(initialize(0, 1, 41)), failed(FencedStateEpoch));
    assert_eq!(
        harness.ask(write(0, update((1, 5), -1, &[]))),
        failed(FencedStateEpoch)
    );
    assert_eq!(harness.ask(write(0, update((2, 5), -1, &[]))), DONE);
    let expected = StateSummary {
        state_epoch: 2,
        leader_epoch: 0,
        start_offset: 40,
        delivery_complete_count: 0,
    };
    let summary = harness.ask(ShareRequest::Summarize(key(0)));
    assert_eq!(summary, ShareResponse::Summary(Ok(expected)));
}

#[test]
fn invalid_requests_are_refused() {
    let mut harness = Harness::new();
    assert_eq!(harness.ask(initialize(0, 1, 0)), DONE);
    let table = [
        (initialize(-1, 1, 0), failed(StateError::NegativePartition)),
        (initialize(2, 1, 0), failed(UnknownTopicOrPartition)),
        (initialize(0, -1, 0), failed(StateError::NegativeStateEpoch)),
        (
            write(0, update((1, -1), 0, &[])),
            failed(StateError::NegativeLeaderEpoch),
        ),
        (
            write(0, update((-1, 1), 0, &[])),
            failed(StateError::NegativeStateEpoch),
        ),
        (
            write(0, update((1, 1), 0, &[(5, 4, 0)])),
            failed(StateError::InvalidBatch),
        ),
        (
            ShareRequest::Delete(key(-1), 1),
            failed(StateError::NegativePartition),
        ),
        (
            ShareRequest::Delete(key(2), 1),
            failed(UnknownTopicOrPartition),
        ),
        (
            ShareRequest::Read(key(0), -1),
            ShareResponse::State(Err(StateError::NegativeLeaderEpoch)),
        ),
    ];
    let records = harness.log.len();
    for (request, expected) in table {
        assert_eq!(harness.ask(request.clone()), expected, "{request:?}");
    }
    assert_eq!(harness.log.len(), records);
}

#[test]
fn a_failed_append_changes_nothing() {
    let mut harness = Harness::new();
    assert_eq!(harness.ask(initialize(0, 1, 0)), DONE);
    harness.append_failure = Some(AppendFailure::Storage);
    let failure = harness.ask(write(0, update((1, 0), 5, &[])));
    assert_eq!(failure, failed(ResponseError::NotCoordinator));
    harness.append_failure = None;
    let summary = harness.ask(ShareRequest::Summarize(key(0)));
    assert!(matches!(summary, ShareResponse::Summary(Ok(summary)) if summary.start_offset == 0));
}

#[test]
fn deleted_partitions_and_topics_have_no_state() {
    let mut harness = Harness::new();
    for partition in 0..2 {
        assert_eq!(harness.ask(initialize(partition, 1, 0)), DONE);
    }
    // A member has joined since the deletion was requested.
    assert_eq!(harness.ask(ShareRequest::Delete(key(0), 0)), DONE);
    assert_eq!(harness.shard.entry_count(), 2);
    assert_eq!(harness.ask(ShareRequest::Delete(key(0), 1)), DONE);
    assert_eq!(harness.ask(ShareRequest::Delete(key(0), 1)), DONE);
    assert_eq!(harness.shard.entry_count(), 1);
    let none = harness.ask(ShareRequest::Summarize(key(0)));
    assert_eq!(none, ShareResponse::Summary(Ok(StateSummary::NONE)));
    assert_eq!(
        harness.ask(ShareRequest::TopicsDeleted([TOPIC].into())),
        DONE
    );
    assert_eq!(harness.shard.entry_count(), 0);
}

#[test]
fn records_before_the_oldest_snapshot_become_redundant() {
    let mut harness = Harness::new();
    assert_eq!(harness.ask(initialize(0, 1, 0)), DONE);
    for _ in 0..9 {
        assert_eq!(harness.ask(initialize(1, 1, 0)), DONE);
    }
    // The first partition does not change, so its snapshot keeps the whole log.
    assert_eq!(harness.shard.redundant.upto(), None);
    harness.sleep(1000);
    assert_eq!(harness.shard.redundant.upto(), Some(Offset(10)));
    let records = harness.log.len();
    harness.sleep(5000);
    assert_eq!(harness.log.len(), records, "nothing has changed since");
}

#[test]
fn offsets_are_set_with_the_current_leader_epoch() {
    let mut harness = Harness::new();
    *harness.partitions.0.lock().unwrap() = 3;
    assert_eq!(harness.ask(initialize(0, 1, 70)), DONE);
    harness.restart();
    let ShareResponse::Summary(Ok(summary)) = harness.ask(ShareRequest::Summarize(key(0))) else {
        panic!("no summary");
    };
    assert_eq!((summary.start_offset, summary.leader_epoch), (70, 3));
}
