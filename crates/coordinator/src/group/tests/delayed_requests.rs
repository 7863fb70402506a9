//! Requests that are delivered a second time, much later, when the member has moved on to a newer epoch or generation.
//! They must be rejected and have no effect. A commit may be accepted as long as no other member has had its partition in a
//! later epoch (KIP-1251).
//!
//! Requests of the current epoch are not tested: neither this coordinator nor Apache Kafka can tell them from new ones.
//! A connection preserves the order of requests, so delayed ones only occur if the client gave up on them and
//! reconnected.

use std::collections::BTreeMap;

use ottla_protocol::testing::Random;

use super::bad_input::code;
use super::harness::*;
use crate::group::kind::Group;
use crate::group::message::{GroupRequest, GroupResponse};

/// Maximum number of captured requests.
const MAX_CAPTURED: usize = 8;

/// Captured requests that are delivered again later.
#[derive(Default)]
pub(super) struct DelayedRequests {
    requests: Vec<CapturedRequest>,
    /// The members that have had the partition of the commits, each with its last epoch as the owner.
    pub(super) owners: BTreeMap<String, i32>,
    /// Number of requests that were rejected.
    pub(super) rejected: u64,
}

struct CapturedRequest {
    member: String,
    epoch: i32,
    request: GroupRequest,
}

impl DelayedRequests {
    /// Capture some of the member's requests, which carry the given epoch or generation.
    pub(super) fn maybe_capture(
        &mut self,
        random: &mut Random,
        (member, epoch): (&str, i32),
        request: GroupRequest,
    ) {
        if epoch > 0 && self.requests.len() < MAX_CAPTURED && random.chance(10) {
            self.requests.push(CapturedRequest {
                member: member.to_owned(),
                epoch,
                request,
            });
        }
    }

    /// Deliver one of the requests, if it is out of date.
    pub(super) fn deliver(&mut self, h: &mut Harness, random: &mut Random) {
        if self.requests.is_empty() {
            return;
        }
        let at = random.below(self.requests.len() as u64) as usize;
        let epochs = epochs(h, &self.requests[at].member);
        if epochs.is_some_and(|(current, _)| self.requests[at].epoch >= current) {
            return;
        }
        let delayed = self.requests.swap_remove(at);
        let response = h.ask(delayed.request);
        // A member that is one epoch behind may have missed the last response.
        let is_heartbeat = matches!(
            response,
            GroupResponse::ConsumerGroupHeartbeat(_) | GroupResponse::StreamsGroupHeartbeat(_)
        );
        let is_accepted =
            epochs.is_some_and(|(_, previous)| delayed.epoch == previous) && is_heartbeat;
        let is_overtaken = (self.owners.iter())
            .any(|(owner, epoch)| *owner != delayed.member && *epoch > delayed.epoch);
        let may_commit =
            matches!(response, GroupResponse::OffsetCommit(_)) && epochs.is_some() && !is_overtaken;
        if !is_accepted && !may_commit {
            assert_ne!(
                code(&response),
                0,
                "epoch {} instead of {epochs:?}: {response:?}",
                delayed.epoch
            );
            self.rejected += 1;
        }
    }
}

/// Current and previous epoch of a member; in a classic group the generation, and 0.
fn epochs(h: &Harness, member: &str) -> Option<(i32, i32)> {
    match h.shard.groups.get("g")? {
        Group::Classic(group) if group.has_member(member) => Some((group.generation(), 0)),
        Group::Classic(_) => None,
        Group::Consumer(group) => group.epochs_of(member),
        Group::Streams(group) => group.epochs_of(member),
        Group::Share(_) => None,
    }
}
