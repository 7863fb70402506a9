//! FindCoordinator: the broker that coordinates a group or a transactional id.
//!
//! Versions 0-6. The first request for a group creates `__consumer_offsets`, the first for a transactional id
//! `__transaction_state`, and the first for a partition of a share group `__share_group_state`. v1: transactional ids.
//! v4: several keys per request. v6: partitions of share groups, if the cluster's `share.version` allows them.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use ottla_coordinator::share::message::SharePartitionKey;
use ottla_metadata::api_error::error_text;
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_security::{Operation, Resource};

use super::group_request::serves_share_groups;
use super::nodes::{Node, nodes};
use super::outcomes::About;
use super::{Errors, Handler, ThrottleTime, internal_topics};

/// `CoordinatorType.GROUP`.
const GROUP: i8 = 0;
/// `CoordinatorType.TRANSACTION`.
const TRANSACTION: i8 = 1;
/// `CoordinatorType.SHARE`.
const SHARE: i8 = 2;
/// First version with share groups.
const SHARE_FROM: i16 = 6;
/// `Node.noNode`.
const NO_NODE: i32 = -1;

/// The FindCoordinator API.
#[derive(Debug)]
pub(super) struct FindCoordinator;

impl Handler for FindCoordinator {
    type Request = FindCoordinatorRequest;
    const NAME: &'static str = "FindCoordinator";
    const VERSIONS: RangeInclusive<i16> = 0..=6;
    // Up to version 3, the error of the single coordinator is in the response itself.
    const ERRORS: Errors<Self> = |response, errors| {
        if response.coordinators.is_empty() {
            errors.add(response.error_code);
        }
        for it in &response.coordinators {
            errors.sibling(&it.key, it.error_code);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        match request.key_type {
            GROUP => About::member(&request.key, None),
            TRANSACTION => About::transaction(Some(&request.key)),
            _ => About::default(),
        }
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: FindCoordinatorRequest,
    ) -> FindCoordinatorResponse {
        let keys = match version {
            ..4 => std::slice::from_ref(&request.key),
            _ => &request.coordinator_keys,
        };
        let denied: HashMap<_, _> = (keys.iter())
            .filter_map(|key| {
                Some((
                    key,
                    denial(broker, context, version, request.key_type, key)?,
                ))
            })
            .collect();
        let found = match request.key_type {
            // The internal topic is not created if the client is denied access to all keys.
            _ if keys.iter().all(|key| denied.contains_key(key)) => {
                Err(ResponseError::CoordinatorNotAvailable)
            }
            GROUP => internal_topics::start_groups(broker).await,
            TRANSACTION => internal_topics::start_transactions(broker).await,
            SHARE if version >= SHARE_FROM && serves_share_groups(broker) => {
                broker.shares().start_or_create().await
            }
            _ => Err(invalid_request(
                "it asks for a type of coordinator that this cluster or this version of the request lacks",
            )),
        };
        let image = broker.metadata().image();
        let found = found.map(|()| nodes(broker.metadata(), &image, context.connection, true));
        respond(version, &request, |key| {
            if let Some(error) = denied.get(key) {
                return Err(*error);
            }
            let nodes = found.as_ref().map_err(|error| *error)?;
            let coordinator = match request.key_type {
                GROUP => broker.groups().coordinator_of(&image, key),
                SHARE if !SharePartitionKey::is_valid(key) => {
                    return Err(invalid_request("its key is not group:topicId:partition"));
                }
                SHARE => broker.shares().coordinator_of(&image, key),
                _ => broker.transactions().coordinator_of(&image, key),
            };
            let node = nodes.iter().find(|node| Some(node.id) == coordinator);
            node.ok_or(ResponseError::CoordinatorNotAvailable)
        })
    }
}

/// The error if the client may not describe the group or transactional id.
fn denial(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
    key_type: i8,
    key: &str,
) -> Option<ResponseError> {
    let (operation, resource, error) = match key_type {
        GROUP => (
            Operation::Describe,
            Resource::Group(key),
            ResponseError::GroupAuthorizationFailed,
        ),
        TRANSACTION => (
            Operation::Describe,
            Resource::TransactionalId(key),
            ResponseError::TransactionalIdAuthorizationFailed,
        ),
        // Only brokers ask for it.
        SHARE if version >= SHARE_FROM => (
            Operation::ClusterAction,
            Resource::Cluster,
            ResponseError::ClusterAuthorizationFailed,
        ),
        _ => return None,
    };
    (!broker.authorize(context, operation, resource)).then_some(error)
}

/// Build the response from the coordinator of each key.
fn respond<'a>(
    version: i16,
    request: &FindCoordinatorRequest,
    find: impl Fn(&StrBytes) -> Result<&'a Node, ResponseError>,
) -> FindCoordinatorResponse {
    // Kafka returns an error message only if the key type is invalid, if the whole request is refused, or for versions
    // before 4, where success is "NONE".
    let is_known = (GROUP..=SHARE).contains(&request.key_type);
    let coordinator = |key: &StrBytes| {
        let found = find(key);
        let message = found.map_or_else(error_text, |_| "NONE".to_owned());
        let is_refused = found.err() == Some(ResponseError::ClusterAuthorizationFailed);
        let message = (version < 4 || !is_known || is_refused).then_some(message);
        let (id, host, port) = match found {
            Ok(node) => (node.id.0, node.host.clone(), node.port),
            Err(_) => (NO_NODE, StrBytes::default(), NO_NODE),
        };
        Coordinator::default()
            .with_key(key.clone())
            .with_node_id(BrokerId(id))
            .with_host(host)
            .with_port(port)
            .with_error_code(found.map_or_else(|error| error.code(), |_| 0))
            .with_error_message(message.map(StrBytes::from_string))
    };
    if version < 4 {
        let only = coordinator(&request.key);
        return FindCoordinatorResponse::default()
            .with_error_code(only.error_code)
            .with_error_message(only.error_message)
            .with_node_id(only.node_id)
            .with_host(only.host)
            .with_port(only.port);
    }
    let coordinators = request.coordinator_keys.iter().map(coordinator);
    FindCoordinatorResponse::default().with_coordinators(coordinators.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node() -> Node {
        Node {
            id: ottla_protocol::ids::BrokerId(7),
            host: StrBytes::from_static_str("h"),
            port: 9092,
            rack: None,
            is_fenced: false,
        }
    }

    #[test]
    fn each_key_has_its_own_result() {
        let keys = ["g", "h"].map(StrBytes::from_static_str).to_vec();
        let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
        let node = node();
        let unavailable = Err(ResponseError::CoordinatorNotAvailable);
        for (of_g, expected) in [
            (Ok(&node), [("g", 0, 7), ("h", 15, -1)]),
            (unavailable, [("g", 15, -1), ("h", 15, -1)]),
        ] {
            let response = respond(
                4,
                &request,
                |key| if key == "g" { of_g } else { unavailable },
            );
            let results: Vec<_> = (response.coordinators.iter())
                .map(|found| (found.key.as_str(), found.error_code, found.node_id.0))
                .collect();
            assert_eq!(results, expected);
        }
    }

    #[test]
    fn old_versions_look_up_a_single_key() {
        let request = FindCoordinatorRequest::default().with_key(StrBytes::from_static_str("g"));
        let node = node();
        let response = respond(3, &request, |_| Ok(&node));
        let found = (
            response.error_code,
            response.node_id.0,
            &*response.host,
            response.port,
        );
        assert_eq!(found, (0, 7, "h", 9092));
        let response = respond(0, &request, |_| Err(ResponseError::InvalidRequest));
        let found = (response.error_code, response.node_id.0, response.port);
        assert_eq!(found, (42, -1, -1));
    }
}
