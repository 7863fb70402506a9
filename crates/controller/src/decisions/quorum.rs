//! Requests about the quorum itself. On a node with a controller the handlers of these requests know the answers; only a
//! broker has to ask another node.

use ottla_metadata::record::NoOpRecord;
use ottla_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeQuorumRequest, DescribeQuorumResponse,
    RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};

use super::{Controller, Decision};

impl Controller<'_> {
    /// A record without effect, by which brokers see that they are up to date.
    pub fn write_no_op(&self) -> Decision<()> {
        Decision {
            records: vec![NoOpRecord {}.into()],
            response: (),
        }
    }

    /// Describe the quorum: there is no other node in it.
    pub fn describe_quorum(
        &self,
        _: &DescribeQuorumRequest,
        _: i16,
    ) -> Decision<Option<DescribeQuorumResponse>> {
        Decision::without_records(None)
    }

    /// Add a voter: there is no other node to ask.
    pub fn add_raft_voter(
        &self,
        _: &AddRaftVoterRequest,
    ) -> Decision<Option<AddRaftVoterResponse>> {
        Decision::without_records(None)
    }

    /// Remove a voter: there is no other node to ask.
    pub fn remove_raft_voter(
        &self,
        _: &RemoveRaftVoterRequest,
    ) -> Decision<Option<RemoveRaftVoterResponse>> {
        Decision::without_records(None)
    }
}
