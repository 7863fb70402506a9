//! OttlaMirror, version 0: `ottla mirror` asks for the state of mirrors, which needs Describe on the cluster and shows
//! the topics that the client may describe. To sync or resume them, it needs Alter on the cluster.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_mirror::{OttlaMirrorRequest, OttlaMirrorResponse};
use ottla_security::{Operation, Resource};
use ottla_telemetry::events::words::{listed, quoted};
use ottla_telemetry::events::{Action, NewEvent};

use super::{Errors, Handler, ThrottleTime};

/// The OttlaMirror API.
#[derive(Debug)]
pub(super) struct OttlaMirror;

impl Handler for OttlaMirror {
    type Request = OttlaMirrorRequest;
    const NAME: &'static str = "OttlaMirror";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaMirrorRequest,
    ) -> OttlaMirrorResponse {
        let only_asks = request.sync.is_empty() && request.resume.is_empty();
        let operation = if only_asks {
            Operation::Describe
        } else {
            Operation::Alter
        };
        if !broker.authorize(context, operation, Resource::Cluster) {
            return OttlaMirrorResponse {
                error_code: ResponseError::ClusterAuthorizationFailed.code(),
                ..Default::default()
            };
        }
        let mut response = broker.parts().mirrors.answer(&request).await;
        if !request.resume.is_empty() {
            let topics: Vec<_> = request.resume.iter().map(|it| quoted(it)).collect();
            let (node, topics) = (broker.config().node_id(), listed(&topics));
            let text = format!("asked broker {node} to resume the mirrors {topics}");
            broker.record(context, NewEvent::new(Action::MirrorChanged, &text));
        }
        // Whoever may promote must see all mirrors, or some would be left behind unnoticed.
        if !broker.authorize_quietly(context, Operation::Alter, Resource::Cluster) {
            response.topics.retain(|topic| {
                broker.authorize_quietly(context, Operation::Describe, Resource::Topic(&topic.name))
            });
            for source in response
                .sources
                .iter_mut()
                .filter(|it| !it.problems.is_empty())
            {
                source.problems = vec!["the broker's log has the cause".to_owned()];
            }
            response.sync.notes.clear();
            if !response.sync.problems.is_empty() {
                response.sync.problems = vec![
                    "some groups would skip records; a user with Alter on the cluster sees which"
                        .to_owned(),
                ];
            }
        }
        response
    }
}
