//! How the listener hands the requests for pages to the console, which is a part of the broker.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use super::access::Credential;
use super::connections::Place;

/// What `/console` says while there is none.
pub(super) const HOW_TO_TURN_ON: &str = "This page can also write records, change topics and reset offsets. \
    To allow that, start the broker with --console, or set ottla.http.console.enable=true.";

pub(crate) type Body = UnsyncBoxBody<Bytes, io::Error>;
/// The response, or the request if the listener is to answer it as without a console.
pub(crate) type Responding<'a> =
    Pin<Box<dyn Future<Output = Result<Response<Body>, Request<Incoming>>> + Send + 'a>>;

/// What the listener knows about a request.
pub(crate) struct Arrival<'a> {
    pub peer: IpAddr,
    pub credential: Credential,
    pub place: &'a Place,
}

pub(crate) trait Console: Send + Sync {
    fn respond<'a>(
        self: Arc<Self>,
        request: Request<Incoming>,
        arrival: Arrival<'a>,
    ) -> Responding<'a>;
}

pub(crate) fn is_its_path(path: &str) -> bool {
    path.split('/').nth(1) == Some("console")
}

/// A response with a document.
pub(crate) fn page(status: StatusCode, document: String) -> Response<Body> {
    super::page(status, document).map(|body| body.map_err(|never| match never {}).boxed_unsync())
}
