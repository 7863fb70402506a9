//! Calls handlers in tests, on a broker with an in-memory disk and without a controller.

use std::fmt::Debug;

use bytes::Bytes;
use ottla_node::broker::Broker;
use ottla_node::request::thread_time::ThreadTime;
use ottla_node::request::{ConnectionContext, RequestContext, Waited};
use ottla_partition::quota::Throttle;
use ottla_protocol::api::encode_response;
use ottla_protocol::kafka_protocol::protocol::{Decodable, Request};

use super::outcomes::Outcomes;
use super::{Handler, Response};

/// A connection to `local` through this listener.
pub(super) fn connection(listener: &str, local: &str) -> ConnectionContext {
    let peer = "192.0.2.9:5000".parse().unwrap();
    ConnectionContext::new(listener.into(), local.parse().unwrap(), peer)
}

/// The context of a request to this API.
pub(super) fn context<'a>(
    connection: &'a ConnectionContext,
    api: &'static str,
) -> RequestContext<'a> {
    RequestContext {
        fetched_by: Default::default(),
        connection,
        api,
        client_id: None,
        correlation_id: 1,
        size: 0,
        waited: Waited::default(),
        thread_time: ThreadTime::default(),
        throttle: Throttle::default(),
    }
}

/// See [`super::Api::list_errors`].
pub(super) fn list_errors<R: Request>(
    version: i16,
    mut bytes: Bytes,
    errors: &mut Outcomes<'_>,
    list: fn(&R::Response, &mut Outcomes<'_>),
) -> Option<String>
where
    R::Response: Debug,
{
    let response = R::Response::decode(&mut bytes, version).ok()?;
    list(&response, errors);
    Some(format!("{response:?}"))
}

/// The response of API `H` to a request in this version, which can encode it.
pub(super) async fn call<H: Handler<Request: Clone>>(
    broker: &Broker,
    version: i16,
    request: &H::Request,
) -> Response<H> {
    let connection = connection("PLAINTEXT", "192.0.2.1:9092");
    call_on::<H>(broker, &connection, version, request).await
}

/// As [`call`], over this connection.
pub(super) async fn call_on<H: Handler<Request: Clone>>(
    broker: &Broker,
    connection: &ConnectionContext,
    version: i16,
    request: &H::Request,
) -> Response<H> {
    let context = context(connection, H::NAME);
    let response = H::handle(broker, &context, version, request.clone()).await;
    if let Err(error) = encode_response(H::Request::KEY, version, 1, &response) {
        panic!("{} v{version}: {error}", H::NAME);
    }
    response
}
