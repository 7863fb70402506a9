//! Which leader a voter names to brokers (`LeaderAndEpoch`).
//!
//! An epoch has one leader: the node whose claim has begun it. A voter names the last claim that it has applied, and only
//! while Raft has the same leader. Otherwise it names the epoch without a leader.

use ottla_metadata::record::control::VoterEndpoint;
use ottla_protocol::ids::{BrokerId, LeaderEpoch};
use ottla_quorum::{LeadershipToken, State};

use super::applied::Applied;

/// The time in which a node is the active controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControllerTerm {
    pub(super) leadership_token: LeadershipToken,
    pub(super) epoch: LeaderEpoch,
}

/// The active controller, as one voter knows it.
#[derive(Clone, Debug, PartialEq)]
pub struct Leadership {
    pub epoch: LeaderEpoch,
    pub leader: Option<BrokerId>,
    /// The controller listeners of the leader.
    pub endpoints: Vec<VoterEndpoint>,
    /// This node is the leader.
    pub is_active: bool,
}

impl Leadership {
    /// Before a node has any metadata.
    pub(crate) const UNKNOWN: Self = Self {
        epoch: LeaderEpoch(0),
        leader: None,
        endpoints: Vec::new(),
        is_active: false,
    };

    /// What the node `own` knows.
    pub(crate) fn from_state(
        own: BrokerId,
        state: &State,
        applied: &Applied,
        controller_term: Option<ControllerTerm>,
    ) -> Self {
        let epoch = applied.end.epoch;
        let is_active = controller_term.is_some_and(|controller_term| {
            state.leadership_token == Some(controller_term.leadership_token)
                && controller_term.epoch == epoch
        });
        let leader = applied.leader.filter(|id| match *id == own {
            true => is_active,
            false => state.leader == Some(*id) && !applied.is_replaying,
        });
        let voter = leader.and_then(|id| applied.voter(id));
        Self {
            epoch,
            leader,
            endpoints: voter.map(|it| it.endpoints.clone()).unwrap_or_default(),
            is_active,
        }
    }

    /// The address of the leader on a controller listener.
    pub fn endpoint(&self, listener: &str) -> Option<&VoterEndpoint> {
        self.endpoints.iter().find(|one| one.name == listener)
    }
}
