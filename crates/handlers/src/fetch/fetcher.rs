//! Whether a consumer or a follower fetches, and the permissions that it needs.

use ottla_node::broker::Broker;
use ottla_partition::Partition;
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_security::{Operation, Resource, ResourceType};

use super::Fetch;

/// First version in which consumers understand that they should read from another replica.
const PREFERRED_REPLICA_FROM: i16 = 11;
/// First version with the replica id in `replica_state`.
const REPLICA_STATE_FROM: i16 = 15;

/// Who fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fetcher {
    /// A client that reads records.
    Consumer,
    /// A broker that copies partitions.
    Follower(Follower),
}

/// The broker that copies partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Follower {
    pub(super) broker: BrokerId,
    /// Epoch of its registration, or -1 if the version has none.
    pub(super) epoch: i64,
}

impl Fetcher {
    pub(super) fn from_request(version: i16, request: &FetchRequest) -> Self {
        let (replica, epoch) = match version {
            REPLICA_STATE_FROM.. => {
                let state = &request.replica_state;
                (state.replica_id, state.replica_epoch)
            }
            _ => (request.replica_id, -1),
        };
        match BrokerId(replica.0) {
            broker if broker.0 >= 0 => Self::Follower(Follower { broker, epoch }),
            _ => Self::Consumer,
        }
    }

    pub(super) const fn is_follower(self) -> bool {
        matches!(self, Self::Follower(_))
    }

    /// The type of the resources whose ACLs decide what it may read.
    pub(super) const fn needs(self) -> ResourceType {
        match self {
            Self::Consumer => ResourceType::Topic,
            Self::Follower(_) => ResourceType::Cluster,
        }
    }
}

/// The rack of a consumer that can read from followers, if this broker looks for the nearest one.
pub(super) fn rack_of_consumer(
    broker: &Broker,
    version: i16,
    request: &FetchRequest,
) -> Option<StrBytes> {
    let selects = broker.config().replication.replica_selector_class.is_some();
    let is_known = selects && version >= PREFERRED_REPLICA_FROM && !request.rack_id.is_empty();
    is_known.then(|| request.rack_id.clone())
}

impl Fetch<'_> {
    /// Whether a follower may answer (`FetchParams.fetchOnlyLeader`).
    pub(super) fn may_read_from_followers(&self) -> bool {
        !self.fetcher.is_follower() && self.version >= PREFERRED_REPLICA_FROM
    }

    /// The follower from which the consumer should read instead of this leader.
    pub(super) fn preferred_read_replica(
        &self,
        partition: &Partition,
        wanted: &FetchPartition,
    ) -> Option<BrokerId> {
        let rack = self.rack.as_ref()?;
        let listener = &self.context.connection.listener;
        partition.preferred_read_replica(rack, listener, Offset(wanted.fetch_offset))
    }

    /// Whether the fetcher may read the topic with this name.
    pub(super) fn may_read(&self, topic: &str) -> bool {
        // A broker that repairs its replica may read whatever it could as a follower.
        let is_broker = || {
            (self.broker).authorize_quietly(
                self.context,
                Operation::ClusterAction,
                Resource::Cluster,
            )
        };
        if self.is_repair && is_broker() {
            return true;
        }
        let (operation, resource) = match self.fetcher {
            Fetcher::Consumer => (Operation::Read, Resource::Topic(topic)),
            Fetcher::Follower(_) => (Operation::ClusterAction, Resource::Cluster),
        };
        self.broker.authorize(self.context, operation, resource)
    }
}
