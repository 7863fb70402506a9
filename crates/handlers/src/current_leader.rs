//! Tells a client that has asked the wrong broker which one leads the partition, so that it need not ask for metadata first
//! (KIP-951, `KafkaApis.getCurrentLeader`).

use std::collections::BTreeMap;

use ottla_metadata::service::MetadataService;
use ottla_node::request::ConnectionContext;
use ottla_protocol::declared::share_fetch;
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_protocol::messages::{fetch_response, produce_response};
use ottla_protocol::{ResponseError, messages};

use super::nodes::{Node, node};

/// Finds the leaders for one response, and collects their endpoints.
pub(super) struct CurrentLeaders<'a> {
    metadata: &'a MetadataService,
    connection: &'a ConnectionContext,
    nodes: BTreeMap<BrokerId, Node>,
}

/// A leader and its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CurrentLeader {
    id: i32,
    epoch: i32,
}

impl<'a> CurrentLeaders<'a> {
    pub(super) fn new(metadata: &'a MetadataService, connection: &'a ConnectionContext) -> Self {
        Self {
            metadata,
            connection,
            nodes: BTreeMap::new(),
        }
    }

    /// The leader to name beside `error_code`; `None` if that error is not about leadership. The topic is looked up by
    /// `name` if it has no id.
    #[inline]
    pub(super) fn for_error(
        &mut self,
        error_code: i16,
        (id, name): (TopicId, &str),
        index: i32,
    ) -> Option<CurrentLeader> {
        let errors = [
            ResponseError::NotLeaderOrFollower,
            ResponseError::FencedLeaderEpoch,
        ];
        let is_about_leader = errors.iter().any(|error| error.code() == error_code);
        is_about_leader.then(|| {
            let found = self.find(id, name, PartitionIndex(index));
            found.unwrap_or(CurrentLeader { id: -1, epoch: -1 })
        })
    }

    fn find(&mut self, id: TopicId, name: &str, index: PartitionIndex) -> Option<CurrentLeader> {
        let image = self.metadata.image();
        let topic = match id == TopicId::ZERO {
            true => image.topics.by_name(name),
            false => image.topics.get(id),
        };
        let partition = topic?.partition(index)?;
        if !self.nodes.contains_key(&partition.leader) {
            let leader = image.cluster.broker(partition.leader);
            let alive = leader.filter(|broker| !broker.record().fenced);
            let node = alive.and_then(|broker| node(self.metadata, broker, self.connection));
            self.nodes.extend(node.map(|node| (node.id, node)));
        }
        Some(CurrentLeader {
            id: partition.leader.0,
            epoch: partition.leader_epoch.0,
        })
    }

    /// The endpoints of the leaders that were named.
    pub(super) fn into_endpoints<E: From<Node>>(self) -> Vec<E> {
        match self.nodes.is_empty() {
            true => Vec::new(),
            false => self.nodes.into_values().map(E::from).collect(),
        }
    }
}

/// Produce and Fetch have generated types of their own with the same fields.
macro_rules! into_generated {
    ($($response:ident),*) => {$(
        impl From<CurrentLeader> for $response::LeaderIdAndEpoch {
            fn from(leader: CurrentLeader) -> Self {
                Self::default()
                    .with_leader_id(messages::BrokerId(leader.id))
                    .with_leader_epoch(leader.epoch)
            }
        }

        impl From<Node> for $response::NodeEndpoint {
            fn from(node: Node) -> Self {
                Self::default()
                    .with_node_id(messages::BrokerId(node.id.0))
                    .with_host(node.host)
                    .with_port(node.port)
                    .with_rack(node.rack)
            }
        }
    )*};
}

into_generated!(produce_response, fetch_response);

impl From<CurrentLeader> for share_fetch::LeaderIdAndEpoch {
    fn from(leader: CurrentLeader) -> Self {
        Self {
            leader_id: leader.id,
            leader_epoch: leader.epoch,
        }
    }
}

impl From<Node> for share_fetch::NodeEndpoint {
    fn from(node: Node) -> Self {
        Self {
            node_id: node.id.0,
            host: node.host.to_string(),
            port: node.port,
            rack: node.rack.map(|rack| rack.to_string()),
        }
    }
}
