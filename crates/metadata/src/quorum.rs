//! A KRaft quorum with a single voter: the identity of this node, and the quorum state from the control records.

use ottla_protocol::ids::{BrokerId, TopicId};
use uuid::Uuid;

use super::quorum_state::QuorumState;
use super::record::control::{
    ControlRecord, KRaftVersionFeature, Voter, VoterEndpoint, VotersRecord,
};

/// The identity of this node in the quorum.
#[derive(Clone, Debug, PartialEq)]
pub struct Identity {
    /// Node id.
    pub node_id: BrokerId,
    /// `directory.id` of the log directory with the metadata log.
    pub directory_id: Uuid,
    /// Controller listeners. Brokers of Apache Kafka look up the active controller here. Nothing connects to a single
    /// node, but Apache Kafka's tools need an address.
    pub endpoints: Vec<VoterEndpoint>,
}

impl Identity {
    /// For a log that is only read or followed. Only a node that leads alone needs its identity.
    pub fn nobody() -> Self {
        Self {
            node_id: BrokerId(-1),
            directory_id: Uuid::nil(),
            endpoints: Vec::new(),
        }
    }

    /// The voters of a quorum with only this node.
    pub fn voters(&self) -> VotersRecord {
        let voter = Voter {
            voter_id: self.node_id,
            voter_directory_id: self.directory_id,
            endpoints: self.endpoints.clone(),
            k_raft_version_feature: KRaftVersionFeature {
                min_supported_version: 0,
                max_supported_version: 1,
            },
        };
        VotersRecord {
            version: 0,
            voters: vec![voter],
        }
    }
}

/// The quorum state from the control records.
#[derive(Clone, Debug, Default)]
pub struct Quorum {
    /// Level of the feature `kraft.version`.
    pub kraft_version: i16,
    /// The voters, if the log records them.
    pub voters: Option<VotersRecord>,
    /// Whether these records are in the log or one of its snapshots, and not only in the snapshot written by `format`.
    pub in_log: bool,
}

impl Quorum {
    /// Apply a control record.
    pub fn replay(&mut self, record: &ControlRecord) {
        match record {
            ControlRecord::KRaftVersion(version) => self.kraft_version = version.k_raft_version,
            ControlRecord::Voters(voters) => self.voters = Some(voters.clone()),
            _ => {}
        }
    }

    /// The control records for this state, to start a snapshot or the log with.
    pub fn records(&self) -> Vec<ControlRecord> {
        let voters = self.voters.iter().filter(|_| self.kraft_version > 0);
        voters
            .flat_map(|voters| {
                [
                    ControlRecord::kraft_version(self.kraft_version),
                    ControlRecord::Voters(voters.clone()),
                ]
            })
            .collect()
    }

    /// The control records to write at the start of an epoch: all of them if the log does not have them yet, and new
    /// voters if the address of this node has changed. Apache Kafka does the same.
    pub fn records_for_new_epoch(&mut self, identity: &Identity) -> Vec<ControlRecord> {
        let voters = identity.voters();
        let has_new_address =
            !identity.endpoints.is_empty() && self.voters.as_ref() != Some(&voters);
        if self.kraft_version == 0 || (self.in_log && !has_new_address) {
            return Vec::new();
        }
        if has_new_address {
            self.voters = Some(voters);
        }
        self.in_log = true;
        self.records()
    }

    /// Verify that this node is the only voter, so that it can become leader without an election. Without voters in the
    /// log (`kraft.version` 0) they are taken from `quorum-state`, and if there are none, from the configuration.
    pub fn check_sole_voter(
        &self,
        state: Option<&QuorumState>,
        identity: &Identity,
    ) -> Result<(), NotSoleVoter> {
        let node = identity.node_id;
        let (is_sole_voter, names): (bool, Vec<_>) = match (
            &self.voters,
            state.and_then(|state| state.voters.as_deref()),
        ) {
            (Some(VotersRecord { voters, .. }), _) => (
                matches!(&voters[..], [voter] if voter.voter_id == node && voter.voter_directory_id == identity.directory_id),
                voters
                    .iter()
                    .map(|voter| {
                        format!(
                            "{} (directory {})",
                            voter.voter_id,
                            TopicId(voter.voter_directory_id)
                        )
                    })
                    .collect(),
            ),
            (None, Some(voters)) if !voters.is_empty() => (
                voters == [node],
                voters.iter().map(ToString::to_string).collect(),
            ),
            (None, voters) => match (state.and_then(|state| state.leader), voters) {
                // The log of a broker that was in a cluster.
                (Some(leader), _) if leader != node => (false, vec![leader.to_string()]),
                // It does not know its controllers if they have static voters, and at the moment they had no leader. A
                // voter writes at least itself.
                (None, Some(_)) => (false, vec!["of other controllers".to_owned()]),
                _ => return Ok(()),
            },
        };
        let directory = TopicId(identity.directory_id);
        is_sole_voter.then_some(()).ok_or_else(|| NotSoleVoter {
            voters: names.join(", "),
            node,
            directory,
        })
    }
}

/// Whether the log was written by a quorum to which this node belongs, according to its control records or, without
/// voters in the log, to `quorum-state`.
pub fn is_led_by(quorum: &Quorum, state: Option<&QuorumState>, identity: &Identity) -> bool {
    let node = identity.node_id;
    match (&quorum.voters, state) {
        (Some(VotersRecord { voters, .. }), _) => voters.iter().any(|voter| voter.voter_id == node),
        (None, Some(state)) => {
            let voters = state.voters.as_deref().unwrap_or_default();
            state.leader == Some(node) || voters.contains(&node)
        }
        (None, None) => false,
    }
}

/// The metadata log belongs to a quorum with other voters, so this node must not become its leader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the metadata log has the voters {voters}, but only a quorum with this node {node} (directory {directory}) as its single voter is supported: set process.roles=broker to join them, or see `ottla metadata standalone --help`"
)]
pub struct NotSoleVoter {
    voters: String,
    node: BrokerId,
    directory: TopicId,
}
