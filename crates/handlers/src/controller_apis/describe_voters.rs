//! DescribeQuorum on a controller listener: the leader, and how far the voters and the observers have the metadata log.
//!
//! Versions 0-2, as on the listeners for clients. Voters do not fetch, so the time of their last fetch is that of their last
//! answer to the leader. A voter that is too far behind has the end offset -1. Nodes that are to become voters are among the
//! observers.

use std::ops::RangeInclusive;

use ottla_controller::server::ControllerServer;
use ottla_controller::voter::details::VoterDetails;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use ottla_protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse};
use ottla_quorum::MemberStatus;
use uuid::Uuid;

use crate::describe_quorum::{described, is_of_metadata, node, refused};
use crate::{Errors, Handler, ThrottleTime, describe_quorum};

/// The DescribeQuorum API.
#[derive(Debug)]
pub(super) struct DescribeQuorum;

impl Handler for DescribeQuorum {
    type Request = DescribeQuorumRequest;
    const NAME: &'static str = "DescribeQuorum";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = describe_quorum::DescribeQuorum::ERRORS;
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: DescribeQuorumRequest,
    ) -> DescribeQuorumResponse {
        if let Some(denial) = describe_quorum::denial(broker, context, version) {
            return denial;
        }
        if !is_of_metadata(&request) {
            return refused(version, &request, ResponseError::UnknownTopicOrPartition);
        }
        // The round confirms that this node leads.
        let controller = broker.controller(context);
        let confirmed = controller.describe_quorum(request.clone(), version).await;
        let server = broker.controller_server().filter(|_| confirmed.is_ok());
        let Some((server, applied)) = server.and_then(|it| Some((it, it.replica.applied()?)))
        else {
            return refused(version, &request, ResponseError::NotLeaderOrFollower);
        };
        let (now, status) = (broker.now(), server.quorum.status());
        let (mut voters, mut observers) = (Vec::new(), Vec::new());
        for member in &status.members {
            let list = match member.is_voter {
                true => &mut voters,
                false => &mut observers,
            };
            list.push(progress(server, member, now).describe(version));
        }
        observers.extend(server.observers().into_iter().map(|observer| {
            let progress = Progress {
                id: observer.id.0,
                directory_id: observer.directory_id,
                end_offset: observer.end_offset,
                heard_at: observer.fetched_at,
                caught_up_at: observer.caught_up_at,
            };
            progress.describe(version)
        }));
        let partition = PartitionData::default()
            .with_leader_id(BrokerId(status.id.node_id.0))
            .with_leader_epoch(applied.end.epoch.0)
            .with_high_watermark(applied.end.offset.0)
            .with_current_voters(voters)
            .with_observers(observers);
        let nodes = applied.voters.iter();
        let nodes = nodes.map(|voter| node(voter.voter_id, &voter.endpoints));
        described(version, &request, partition, nodes.collect())
    }
}

/// How far a node has the metadata log.
struct Progress {
    id: i32,
    directory_id: Uuid,
    end_offset: Offset,
    heard_at: Timestamp,
    caught_up_at: Timestamp,
}

fn progress(server: &ControllerServer, member: &MemberStatus, now: Timestamp) -> Progress {
    let age = member
        .last_heard
        .and_then(|age| i64::try_from(age.as_millis()).ok());
    let heard_at = age.map_or(Timestamp::NONE, |ms| Timestamp(now.0.saturating_sub(ms)));
    let known = (member.matched_index).and_then(|index| server.replica.progress_at(index));
    let (end_offset, lacks_since) = known.unwrap_or((Offset(-1), Some(Timestamp::NONE)));
    let details = VoterDetails::decode(&member.contact.details).unwrap_or_default();
    Progress {
        id: member.id.node_id.0,
        directory_id: details.directory_id,
        end_offset,
        heard_at,
        caught_up_at: lacks_since.map_or(heard_at, |since| since.min(heard_at)),
    }
}

impl Progress {
    fn describe(&self, version: i16) -> ReplicaState {
        let mut state = ReplicaState::default()
            .with_replica_id(BrokerId(self.id))
            .with_log_end_offset(self.end_offset.0);
        if version >= 1 {
            state.last_fetch_timestamp = self.heard_at.0;
            state.last_caught_up_timestamp = self.caught_up_at.0;
        }
        if version >= 2 {
            state.replica_directory_id = self.directory_id;
        }
        state
    }
}
