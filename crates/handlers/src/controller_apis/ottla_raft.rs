//! OttlaRaft, version 0: the messages of the other voters. Whoever may send them can rewrite all metadata, ACLs included,
//! so with an authorizer only super users may.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_raft::{OttlaRaftRequest, OttlaRaftResponse};
use ottla_protocol::schema::Blob;

use crate::{Errors, Handler, ThrottleTime};

/// The OttlaRaft API.
#[derive(Debug)]
pub(super) struct OttlaRaft;

impl Handler for OttlaRaft {
    type Request = OttlaRaftRequest;
    const NAME: &'static str = "OttlaRaft";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaRaftRequest,
    ) -> OttlaRaftResponse {
        let server = broker.controller_server();
        let Some(server) = server.filter(|_| broker.authorize_super_user(context)) else {
            let user = context.connection.user();
            return OttlaRaftResponse {
                error_code: ResponseError::ClusterAuthorizationFailed.code(),
                error_message: Some(format!(
                    "it takes only super users as voters: add User:{user} to its super.users"
                )),
                ..Default::default()
            };
        };
        let answer = server.quorum.handle(request.message.0.into()).await;
        OttlaRaftResponse {
            message: Blob(Vec::from(answer).into()),
            ..Default::default()
        }
    }
}
