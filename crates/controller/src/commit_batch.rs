//! A commit batch of the controller: it decides on one call after the other, on an image that nobody else sees.
//!
//! The records are replayed as they are decided, so the log gets no invalid one. They contain every time and id that was
//! chosen, so applying them decides nothing. Whoever commits the records sends the replies.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_metadata::changes::Decided;
use ottla_metadata::controller_client::{ControllerCall, ControllerRequest, ControllerResponse};
use ottla_metadata::error::MetadataError;
use ottla_metadata::image::MetadataProvenance;
use ottla_metadata::loader::MetadataLoader;
use ottla_metadata::random_id::new_id;
use ottla_metadata::record::MetadataRecord;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_runtime::clock::Clock;
use ottla_telemetry::events;
use ottla_telemetry::events::{EventClient, EventLog};

use super::size_limit::SizeLimit;
use crate::decisions::{BrokerHeartbeatManager, Controller, Decision};

mod invariants;

/// Maximum number of calls in a commit batch.
pub(super) const MAX_CALLS_PER_BATCH: usize = 256;
/// Number of records after which a commit batch accepts no further calls, so that they fit into one batch.
const MAX_RECORDS_PER_BATCH: usize = 10_000;

/// Sends a response. Dropping it tells the caller that there is none.
pub(super) type Reply = Box<dyn FnOnce() + Send>;

/// A decision that no client has asked for, such as that on a heartbeat (`ControllerWriteEvent`).
pub(super) type Event = Box<dyn FnOnce(&Controller<'_>) -> Decision<Reply> + Send>;

/// What a commit batch decides on.
pub(super) struct Basis<'a> {
    /// Has all committed records, and gets those of the commit batch.
    pub(super) loader: &'a mut MetadataLoader,
    pub(super) config: &'a BrokerConfig,
    pub(super) clock: &'a dyn Clock,
    pub(super) epoch: LeaderEpoch,
    pub(super) end_offset: Offset,
    pub(super) kraft_version: i16,
    /// What the brokers have told a voter; `None` on a single node.
    pub(super) heartbeats: Option<&'a BrokerHeartbeatManager>,
    /// Gets the events of the decisions, with their replies.
    pub(super) event_log: &'a Arc<EventLog>,
}

/// What the controller has decided, and not yet committed.
pub(super) struct CommitBatch<'a> {
    basis: Basis<'a>,
    /// The time of its records.
    pub(super) now: Timestamp,
    pub(super) records: Vec<MetadataRecord>,
    pub(super) replies: Vec<Reply>,
}

impl<'a> CommitBatch<'a> {
    pub(super) fn new(basis: Basis<'a>) -> Self {
        Self {
            now: basis.clock.now(),
            basis,
            records: Vec::new(),
            replies: Vec::new(),
        }
    }

    /// Whether it takes another call.
    pub(super) fn has_room(&self) -> bool {
        self.replies.len() < MAX_CALLS_PER_BATCH && self.records.len() < MAX_RECORDS_PER_BATCH
    }

    /// Decide on a request, within the quota of its client and `limit`.
    pub(super) fn add_call(
        &mut self,
        call: ControllerCall,
        limit: &mut SizeLimit,
    ) -> Result<(), MetadataError> {
        let (quota, reply) = (call.quota, call.reply);
        let is_allowed = |count| quota.as_ref().is_none_or(|quota| quota(count));
        let controller = Controller {
            partition_change_allowed: &is_allowed,
            ..self.controller()
        };
        let decision = match call.request {
            ControllerRequest::ElectLeaders(request) => controller
                .elect_leaders(&request, self.basis.heartbeats)
                .map(ControllerResponse::ElectLeaders),
            request => controller.decide(request),
        };
        let security = &self.basis.config.security;
        let requester = call.requester.as_deref();
        let is_super_user = requester.is_some_and(|it| security.has_super_user(&it.user));
        let client =
            requester.map(|it| events::client(&it.user, it.client_id.as_deref(), it.address));
        let decision = limit.admit(self.basis.loader.latest(), decision, is_super_user);
        // The caller may no longer wait for it.
        self.add(
            decision.map(|response| Box::new(|| drop(reply.send(response))) as Reply),
            client,
        )
    }

    pub(super) fn add_event(&mut self, event: Event) -> Result<(), MetadataError> {
        let decision = event(&self.controller());
        self.add(decision, None)
    }

    fn add(
        &mut self,
        decision: Decision<Reply>,
        client: Option<EventClient>,
    ) -> Result<(), MetadataError> {
        if decision.records.is_empty() {
            self.replies.push(decision.response);
            return Ok(());
        }
        let before = self.basis.loader.latest().clone();
        let at = (self.next_offset(), self.basis.epoch);
        replay(self.basis.loader, &decision.records, at, self.now)?;
        let decided = Decided {
            before: &before,
            after: self.basis.loader.latest(),
            records: &decision.records,
            client,
            is_single_node: self.basis.heartbeats.is_none(),
        };
        let (events, event_log) = (decided.events(), Arc::clone(self.basis.event_log));
        self.records.extend(decision.records);
        let reply = decision.response;
        self.replies.push(Box::new(move || {
            events.into_iter().for_each(|event| event_log.record(event));
            reply();
        }));
        Ok(())
    }

    fn controller(&self) -> Controller<'_> {
        Controller {
            image: self.basis.loader.latest(),
            config: self.basis.config,
            now: self.basis.clock.now(),
            next_offset: self.next_offset(),
            kraft_version: self.basis.kraft_version,
            new_id: &new_id,
            partition_change_allowed: &|_| true,
        }
    }

    fn next_offset(&self) -> Offset {
        self.basis.end_offset.plus(self.records.len() as i64)
    }
}

/// Replay records that the controller is about to write from this offset on, in this epoch.
pub(super) fn replay(
    loader: &mut MetadataLoader,
    records: &[MetadataRecord],
    (start, epoch): (Offset, LeaderEpoch),
    now: Timestamp,
) -> Result<(), MetadataError> {
    for (index, record) in (0..).zip(records) {
        let offset = start.plus(index);
        let at = MetadataProvenance {
            last_contained_offset: offset,
            last_contained_epoch: epoch,
            last_contained_log_time: now,
        };
        invariants::assert_follows(loader.latest(), record);
        let replayed = loader.replay(record, at);
        replayed.map_err(|reason| MetadataError::Replay { offset, reason })?;
    }
    Ok(())
}
