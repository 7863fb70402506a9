//! A shard with its log and a manual clock. After every step the shard is compared with a second one that only replays
//! the log, and what its groups count is counted again.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use uuid::Uuid;

pub(super) use super::cluster::{TestConfigs, TestTopics};
pub(super) use super::requests::*;
use crate::group::GroupShard;
use crate::group::config::GroupConfig;
use crate::group::kind::Group;
use crate::group::memory::GroupLimits;
use crate::group::message::{GroupRequest, GroupResponse};
use crate::group::records::{EncodedRecord, GroupMetadataValue, GroupRecord};
use crate::group::steps::STEPS;
use crate::record::CoordinatorRecord;
use crate::shard::{AppendFailure, Deadline, Effect, Now, RecordOrigin, ReplyTo, Shard};

/// Start of virtual time.
pub(super) const START: Timestamp = Timestamp(1_700_000_000_000);

/// Identifies a request that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// A shard under test.
pub(super) struct Harness {
    pub(super) shard: GroupShard,
    pub(super) now: Now,
    pub(super) log: Vec<EncodedRecord>,
    /// If set, appends fail with this error.
    pub(super) append_failure: Option<AppendFailure>,
    /// Hold back responses until [`Harness::commit`].
    pub(super) hold_commits: bool,
    pub(super) topics: Arc<TestTopics>,
    pub(super) configs: Arc<TestConfigs>,
    /// The limits of the shard. New ones apply from the next [`Harness::restart`].
    pub(super) limits: GroupLimits,
    config: Arc<GroupConfig>,
    /// The shard that only replays the log.
    reloaded: GroupShard,
    parked: Vec<(Ticket, GroupResponse)>,
    responses: BTreeMap<Ticket, GroupResponse>,
    next_ticket: u64,
}

impl Harness {
    pub(super) fn new(config: GroupConfig) -> Self {
        let config = Arc::new(config);
        let topics = Arc::new(TestTopics::default());
        let configs = Arc::new(TestConfigs::default());
        let shard = || GroupShard::new(config.clone(), configs.clone(), topics.clone(), ids(1));
        let limits = GroupLimits::new(i64::MAX, i64::MAX);
        let mut harness = Self {
            shard: shard().limited_by(&limits),
            limits,
            now: Now {
                wall: START,
                monotonic: Deadline(1_000),
            },
            log: Vec::new(),
            append_failure: None,
            hold_commits: false,
            reloaded: shard(),
            topics,
            configs,
            config,
            parked: Vec::new(),
            responses: BTreeMap::new(),
            next_ticket: 0,
        };
        harness.shard.handle_loaded(harness.now);
        harness.execute_effects();
        harness
    }

    /// Send a request; [`Harness::response`] returns its response.
    pub(super) fn send(&mut self, request: GroupRequest) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.shard
            .handle_request(self.now, request, ReplyTo(ticket.0));
        self.execute_effects();
        ticket
    }

    /// The response to a request, which must have been sent.
    pub(super) fn response(&mut self, ticket: Ticket) -> GroupResponse {
        self.take_response(ticket)
            .unwrap_or_else(|| panic!("{ticket:?} has no response"))
    }

    /// The response to a request, if it has been sent.
    pub(super) fn take_response(&mut self, ticket: Ticket) -> Option<GroupResponse> {
        self.responses.remove(&ticket)
    }

    /// Whether a request still has no response.
    pub(super) fn is_parked(&self, ticket: Ticket) -> bool {
        !self.responses.contains_key(&ticket)
    }

    /// Send a request and return its response.
    pub(super) fn ask(&mut self, request: GroupRequest) -> GroupResponse {
        let ticket = self.send(request);
        self.response(ticket)
    }

    /// Advance the clock, firing every timer on the way.
    pub(super) fn sleep(&mut self, ms: u64) {
        let end = Deadline(self.now.monotonic.0 + ms);
        while let Some(at) = self.shard.poll_timeout().filter(|at| *at <= end) {
            self.advance_to(at.max(self.now.monotonic));
            self.shard.handle_timeout(self.now);
            self.execute_effects();
        }
        self.advance_to(end);
    }

    /// Commit what was appended, which releases the responses.
    pub(super) fn commit(&mut self) {
        for (ticket, response) in std::mem::take(&mut self.parked) {
            let previous = self.responses.insert(ticket, response);
            assert!(previous.is_none(), "{ticket:?} has two responses");
        }
    }

    /// Replace the shard with a new one loaded from the log, as after a restart.
    pub(super) fn restart(&mut self) {
        self.shard = self.reload().limited_by(&self.limits);
        self.parked.clear();
        self.shard.handle_loaded(self.now);
        self.execute_effects();
    }

    fn advance_to(&mut self, monotonic: Deadline) {
        let elapsed = monotonic.0 - self.now.monotonic.0;
        self.now.wall.0 += i64::try_from(elapsed).unwrap();
        self.now.monotonic = monotonic;
    }

    /// Execute the effects, then compare the state with the replayed log.
    fn execute_effects(&mut self) {
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Append { records, then } => {
                    assert!(!records.is_empty());
                    let outcome = self.append(&records);
                    self.shard.handle_append(self.now, then, outcome);
                }
                Effect::AppendTransactional { .. } | Effect::AppendMarker { .. } => {
                    panic!("no transactions in this test")
                }
                Effect::Spawn(work) => match work {},
                Effect::Reply { to, response } => self.parked.push((Ticket(to.0), response)),
            }
        }
        if !self.hold_commits {
            self.commit();
        }
        let steps = STEPS.get();
        self.check_reload();
        STEPS.set(steps);
    }

    fn append(&mut self, records: &[GroupRecord]) -> Result<(), AppendFailure> {
        if let Some(failure) = self.append_failure {
            return Err(failure);
        }
        for record in records {
            let encoded = record.encode().unwrap();
            let decoded = GroupRecord::decode(&encoded.key, encoded.value.as_deref()).unwrap();
            let origin = RecordOrigin::at(Offset(i64::try_from(self.log.len()).unwrap()));
            self.shard.replay(origin, decoded.clone());
            self.reloaded.replay(origin, decoded);
            self.log.push(encoded);
        }
        Ok(())
    }

    fn reload(&self) -> GroupShard {
        // Use another range of member ids, so that new ones differ from those in the log.
        let new_id = ids(1_000_000 + self.next_ticket);
        let (config, configs) = (self.config.clone(), self.configs.clone());
        let mut shard = GroupShard::new(config, configs, self.topics.clone(), new_id);
        for (at, record) in self.log.iter().enumerate() {
            let origin = RecordOrigin::at(Offset(i64::try_from(at).unwrap()));
            let record = GroupRecord::decode(&record.key, record.value.as_deref()).unwrap();
            shard.replay(origin, record);
        }
        shard
    }

    fn check_reload(&self) {
        let reloaded = &self.reloaded;
        assert_eq!(self.shard.offsets, reloaded.offsets);
        let mut live: Vec<_> = self.shard.groups.keys().collect();
        let mut stored: Vec<_> = reloaded.groups.keys().collect();
        live.sort();
        stored.sort();
        assert_eq!(live, stored);
        let (mut members, mut offsets) = (0, self.shard.offsets.bytes());
        for (id, live) in &self.shard.groups {
            assert_same_state(live, &reloaded.groups[id]);
            live.recount(&*self.topics);
            members += live.footprint().members;
            offsets += live.footprint().offsets;
        }
        // Groups with members keep what they have had.
        assert!(members <= self.limits.members.used());
        assert_eq!(offsets, self.limits.offsets.used());
        assert!(!self.shard.groups.is_empty() || self.limits.members.used() == 0);
    }
}

/// Compares all state of a group, except for a rebalance in progress, which is not in the log.
fn assert_same_state(live: &Group, reloaded: &Group) {
    match (live, reloaded) {
        (Group::Classic(live), Group::Classic(reloaded)) => {
            let is_stored = matches!(live.state_name().as_str(), "Empty" | "Stable");
            let (live, reloaded) = (live.current_record(), reloaded.current_record());
            match is_stored {
                true => assert_eq!(live, reloaded),
                false => assert!(generation(&live) >= generation(&reloaded)),
            }
        }
        (Group::Consumer(live), Group::Consumer(reloaded)) => assert_eq!(live, reloaded),
        (Group::Streams(live), Group::Streams(reloaded)) => {
            assert_eq!(live.stored(), reloaded.stored())
        }
        (Group::Share(live), Group::Share(reloaded)) => assert_eq!(live, reloaded),
        (live, reloaded) => panic!("{live:?} was reloaded as {reloaded:?}"),
    }
}

fn generation(record: &GroupRecord) -> i32 {
    let GroupRecord::GroupMetadata(_, Some(GroupMetadataValue { generation, .. })) = record else {
        panic!("{record:?}");
    };
    *generation
}

fn ids(first: u64) -> Box<dyn FnMut() -> Uuid + Send> {
    let mut next = u128::from(first);
    Box::new(move || {
        next += 1;
        Uuid::from_u128(next)
    })
}
