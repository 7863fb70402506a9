//! Decodes the header of a request, and has its API handle it.

use std::os::fd::AsFd;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_handlers::Api;
use ottla_node::faults;
use ottla_node::request::response::{Reply, RequestError};
use ottla_node::request::thread_time::ThreadTime;
use ottla_node::request::{RequestContext, Waited};
use ottla_partition::quota::{QuotaKind, Throttle};
use ottla_protocol::api;
use ottla_protocol::api::RequestPrefix;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_runtime::computation::relay;
use ottla_telemetry::request::FetchedBy;

use super::Connection;
use super::closed::Closed;
use crate::frame_reader::Frame;

/// The result of handling a request.
pub(super) struct Handled {
    pub(super) reply: Reply,
    pub(super) client_id: Option<StrBytes>,
    pub(super) is_of_node: bool,
    pub(super) fetched_by: Option<FetchedBy>,
    pub(super) remote: Duration,
    pub(super) throttle: Duration,
}

impl Connection {
    pub(super) async fn dispatch(
        &self,
        api: &Api,
        prefix: RequestPrefix,
        frame: &Frame,
    ) -> Result<Handled, Closed> {
        relay::assert_not_inline();
        let mut body = frame.bytes.clone();
        let claims_to_be_node = &self.claims_to_be_node;
        // The header of an unknown version can be decoded only up to its fixed part; only ApiVersions is handled in that
        // case.
        let client_id = if api.serves(prefix.api_version) {
            let header = api::decode_request_header(&mut body);
            let header = header.map_err(RequestError::Undecodable)?;
            if header.unknown_tagged_fields.contains_key(&api::NODE_TAG) {
                claims_to_be_node.store(true, Ordering::Relaxed);
            }
            header.client_id
        } else {
            None
        };
        let context = RequestContext {
            connection: &self.context,
            api: api.name,
            client_id,
            correlation_id: prefix.correlation_id,
            size: frame.bytes.len(),
            waited: Waited::default(),
            thread_time: ThreadTime::default(),
            throttle: Throttle::default(),
            fetched_by: OnceLock::new(),
        };
        if claims_to_be_node.load(Ordering::Relaxed) {
            self.check_node_permission(api.key, &context);
        }
        let quotas = self.broker.quotas();
        let answer = (api.run)(&self.broker, &context, prefix.api_version, body);
        let reply = if faults::are_on() {
            let answer = faults::answer(
                &self.broker,
                &context,
                self.stream.as_fd(),
                context.thread_time.measure(answer),
            );
            Box::pin(answer).await?.ok_or(Closed::Fault)?
        } else if quotas.is_set(QuotaKind::Request) {
            context.thread_time.measure(answer).await?
        } else {
            answer.await?
        };
        if api.serves(prefix.api_version) {
            let software = self.context.software.get().map(String::as_str);
            self.handle.name(context.client_id.as_deref(), software);
        }
        let mut throttle = Duration::ZERO;
        if let Some((kind, time)) = context.throttle.mute() {
            throttle = time;
            quotas.throttled(kind, &context.client_of_quotas(), time);
            self.broker.usage.throttled(&context, kind, time);
        }
        Ok(Handled {
            reply,
            remote: context.waited.total(),
            client_id: context.client_id,
            is_of_node: context.throttle.is_of_node(),
            fetched_by: context.fetched_by.into_inner(),
            throttle,
        })
    }
}
