//! Envelope, version 0: the request of a client that a broker passes on (KIP-590, `EnvelopeUtils`).
//!
//! The broker needs ClusterAction. The request inside is then handled with the principal and the address of the client,
//! for its permissions and its quotas. If the controller does not answer it, the envelope gets NOT_CONTROLLER, and the
//! broker sends it again.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use ottla_metadata::group_acls::GROUPS_TAG;
use ottla_node::broker::Broker;
use ottla_node::request::response::{Reply, RequestError};
use ottla_node::request::thread_time::ThreadTime;
use ottla_node::request::{ConnectionContext, RequestContext, Waited, forwarded};
use ottla_partition::quota::Throttle;
use ottla_protocol::api::{PREFIX_LEN, RequestPrefix};
use ottla_protocol::kafka_protocol::protocol::Decodable;
use ottla_protocol::messages::{DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::{ResponseError, api as wire, guard};
use ottla_security::Principal;

use super::{CONTROLLER_APIS, cluster_action};
use crate::api_versions::is_forwardable;
use crate::{Errors, Handler, ThrottleTime};

/// Maximum size of a serialized principal, bytes. Its name has at most half of that, and its groups have less.
const MAX_PRINCIPAL_LEN: usize = 64 * 1024;

/// The Envelope API.
#[derive(Debug)]
pub(super) struct Envelope;

impl Handler for Envelope {
    type Request = EnvelopeRequest;
    const NAME: &'static str = "Envelope";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: EnvelopeRequest,
    ) -> EnvelopeResponse {
        let answered = match cluster_action(broker, context) {
            Ok(_) => open(broker, context, request)
                .await
                .map_err(|error| error.code()),
            Err(code) => Err(code),
        };
        EnvelopeResponse::default()
            .with_error_code(answered.as_ref().err().copied().unwrap_or(0))
            .with_response_data(answered.ok())
    }
}

/// Handle the request in an envelope, and return its response without the length.
async fn open(
    broker: &Broker,
    outer: &RequestContext<'_>,
    envelope: EnvelopeRequest,
) -> Result<Bytes, ResponseError> {
    let principal = envelope.request_principal.and_then(principal);
    let principal = principal.ok_or(ResponseError::PrincipalDeserializationFailure)?;
    let address = address(&envelope.client_host_address).ok_or(ResponseError::InvalidRequest)?;
    // As in Apache Kafka, this error tells a request that cannot be read from a fault of the envelope.
    let unreadable = ResponseError::UnsupportedVersion;
    let (size, mut body) = (envelope.request_data.len(), envelope.request_data);
    let prefix = RequestPrefix::read(&body).ok_or(unreadable)?;
    let api = CONTROLLER_APIS.iter().find(|api| api.key == prefix.api_key);
    let api = api.filter(|api| is_forwardable(api.key) && size <= guard::frame_max(api.key, size));
    let api = api.ok_or(ResponseError::InvalidRequest)?;
    if !api.serves(prefix.api_version) {
        return Err(unreadable);
    }
    let header = wire::decode_request_header(&mut body).map_err(|_| unreadable)?;

    let (listener, local) = (&outer.connection.listener, outer.connection.local_addr);
    let connection = ConnectionContext {
        principal,
        ..ConnectionContext::new(Arc::clone(listener), local, SocketAddr::new(address, 0))
    };
    let context = RequestContext {
        connection: &connection,
        api: api.name,
        client_id: header.client_id,
        correlation_id: prefix.correlation_id,
        size,
        waited: Waited::default(),
        thread_time: ThreadTime::default(),
        // The broker throttles the client by the response; its own connection is not muted.
        throttle: Throttle::default(),
        fetched_by: OnceLock::new(),
    };
    let handler = (api.run)(broker, &context, prefix.api_version, body);
    let reply = forwarded::handle(outer.throttle.is_of_node(), handler).await;
    match reply.ok_or(ResponseError::NotController)? {
        Ok(Reply::Bytes(frame)) => Ok(frame.slice(PREFIX_LEN..)),
        Err(RequestError::Undecodable(_)) => Err(unreadable),
        _ => Err(ResponseError::UnknownServerError),
    }
}

/// Read a version and `DefaultPrincipalData`. Principals of other types than `User` come from Java classes of a broker;
/// no ACL here is about them.
fn principal(bytes: Bytes) -> Option<Principal> {
    let version = i16::from_be_bytes(*bytes.first_chunk()?);
    if bytes.len() > MAX_PRINCIPAL_LEN {
        return None;
    }
    let data = DefaultPrincipalData::decode(&mut bytes.slice(2..), version).ok()?;
    let mut user = (&*data._type == "User").then(|| Principal::user(&data.name))?;
    if let Some(lines) = data.unknown_tagged_fields.get(&GROUPS_TAG) {
        user = user.with_groups(str::from_utf8(lines).ok()?);
    } else if !data.token_authenticated {
        // The broker has already decided about unknown groups.
        user = user.with_groups("");
    }
    Some(match data.token_authenticated {
        true => user.with_delegation_token(),
        false => user,
    })
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}
