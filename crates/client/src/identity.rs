//! Which cluster is at the other end of a connection.
//!
//! An address does not identify a cluster. A broker in a container can advertise a port that belongs to another broker
//! on the host, and the address of a stopped node can be given to a node of another cluster. So every new connection is
//! asked for its cluster id before it carries any other request.

use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_health::OttlaHealthRequest;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::{FetchRequest, MetadataRequest, MetadataResponse};

use super::connection::Connection;
use super::error::ClientError;

/// The newest version of Metadata that is used here. Responses have the cluster id from version 2 on.
const METADATA: i16 = 12;
/// The newest version of Fetch that is used here. Requests have the cluster id from version 12 on.
const FETCH: i16 = 13;
/// Number of other brokers that an error names.
const NAMED_BROKERS: usize = 3;

/// What shows that two brokers with this metadata are in different clusters. Single nodes are often given the same id.
pub(super) fn difference(one: &MetadataResponse, other: &MetadataResponse) -> Option<String> {
    let [first, second] = [one, other].map(|it| it.cluster_id.as_deref().unwrap_or("none"));
    match (&one.brokers[..], &other.brokers[..]) {
        _ if first != second => Some(format!("their cluster ids are {first} and {second}")),
        ([one], [other]) if one.node_id != other.node_id => Some(format!(
            "one knows only broker {}, and the other only broker {}",
            one.node_id.0, other.node_id.0
        )),
        _ => None,
    }
}

impl Connection {
    /// The metadata without topics. Fails if the broker has stepped aside, and so serves no other request.
    pub(super) async fn brokers(&self) -> Result<MetadataResponse, ClientError> {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let response = self.call(&request, METADATA).await?;
        let is_ottla = self.version::<OttlaHealthRequest>(0).is_ok();
        if is_ottla && response.controller_id.0 < 0 && !response.brokers.is_empty() {
            let others = response.brokers.iter().take(NAMED_BROKERS);
            let others: Vec<_> = others
                .map(|it| format!("{}:{}", &*it.host, it.port))
                .collect();
            return Err(ClientError::NotAvailable(format!(
                "the broker at {} is not serving: all brokers are fenced, as during startup, or a disk of this one hangs. Other brokers are at {}",
                self.endpoint(),
                others.join(",")
            )));
        }
        Ok(response)
    }

    /// The cluster id of the broker, or `None` if it has none. Every user may ask for it.
    pub(super) async fn cluster_id(&self) -> Result<Option<String>, ClientError> {
        Ok(self.brokers().await?.cluster_id.map(|id| id.to_string()))
    }

    /// Describes the mismatch if the broker does not belong to the cluster `expected`, and returns `None` if it does.
    pub(super) async fn foreign_broker(
        &self,
        expected: &str,
    ) -> Result<Option<String>, ClientError> {
        let endpoint = self.endpoint();
        Ok(match self.cluster_id().await? {
            Some(found) if found == expected => None,
            Some(found) => Some(format!(
                "{endpoint} belongs to another cluster: its cluster id is {found}, not {expected}"
            )),
            None => Some(format!(
                "{endpoint} has no cluster id, so it does not belong to cluster {expected}"
            )),
        })
    }

    /// Checks that the controller at the other end does not belong to another cluster than `expected`.
    ///
    /// Controllers do not serve Metadata, and DescribeCluster needs a permission that brokers may lack. But a controller
    /// checks the cluster id of a Fetch request before it looks at the topics, so an empty one is enough.
    pub async fn check_controller(&self, expected: &StrBytes) -> Result<(), ClientError> {
        let request = FetchRequest::default().with_cluster_id(Some(expected.clone()));
        let code = self.call(&request, FETCH).await?.error_code;
        match code == ResponseError::InconsistentClusterId.code() {
            true => Err(ClientError::NotAvailable(format!(
                "the controller at {} belongs to another cluster than {}",
                self.endpoint(),
                &**expected
            ))),
            false => Ok(()),
        }
    }
}
