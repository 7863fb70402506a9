//! OttlaMissingDirs, version 0: lists the replicas that wait for a missing data directory, and gives that directory up.
//! Both need Alter on the cluster, because the list names topics.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_missing_dirs::{
    OttlaMissingDirsRequest, OttlaMissingDirsResponse,
};
use ottla_runtime::computation::run_long;
use ottla_security::{Operation, Resource};
use ottla_telemetry::events::words::{counted, listed};
use ottla_telemetry::events::{Action, NewEvent};

use super::{Errors, Handler, ThrottleTime};

/// The OttlaMissingDirs API.
#[derive(Debug)]
pub(super) struct OttlaMissingDirs;

impl Handler for OttlaMissingDirs {
    type Request = OttlaMissingDirsRequest;
    const NAME: &'static str = "OttlaMissingDirs";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaMissingDirsRequest,
    ) -> OttlaMissingDirsResponse {
        if !broker.authorize(context, Operation::Alter, Resource::Cluster) {
            return OttlaMissingDirsResponse {
                error_code: ResponseError::ClusterAuthorizationFailed.code(),
                ..Default::default()
            };
        }
        let partitions = broker.partitions();
        let directories = partitions.missing_dirs();
        let replicas = partitions.waiting_replicas();
        if request.gives_up && !directories.is_empty() {
            run_long(|| partitions.give_up_missing_dirs());
            let text = format!(
                "gave up the data directory {} of broker {}, for which {} waited",
                listed(&directories),
                broker.config().node_id(),
                counted(replicas.len(), "replica")
            );
            broker.record(context, NewEvent::new(Action::DirectoryGivenUp, &text));
        }
        OttlaMissingDirsResponse {
            error_code: 0,
            directories,
            replicas,
        }
    }
}
