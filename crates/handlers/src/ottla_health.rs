//! OttlaHealth, version 0: asks for this broker's clock and the state of its replicas, which needs Describe or ClusterAction
//! on the cluster. Starting a scrub needs Alter, and naming suspect offsets or a slow disk needs ClusterAction.
//! Later versions are in `ottla_health/problems.rs`.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_health::{DiskReport, OttlaHealthRequest, OttlaHealthResponse};
use ottla_security::{Operation, Resource};
use ottla_storage::lock::lock;

use super::{Api, Errors, Handler, ThrottleTime, api, run};

mod problems;

/// The OttlaHealth API, whose versions have different messages.
pub(super) const API: Api = Api {
    max: 2,
    run: |broker, context, version, body| match version {
        0 => run::<OttlaHealth>(broker, context, version, body),
        _ => run::<problems::OttlaProblems>(broker, context, version, body),
    },
    ..api::<OttlaHealth>()
};

/// On a controller listener, it only tells the version of Ottla.
pub(super) const CONTROLLER_API: Api = api::<problems::OttlaProblems>();

/// Version 0 of the OttlaHealth API.
#[derive(Debug)]
struct OttlaHealth;

impl Handler for OttlaHealth {
    type Request = OttlaHealthRequest;
    const NAME: &'static str = "OttlaHealth";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaHealthRequest,
    ) -> OttlaHealthResponse {
        let may = |operation| broker.authorize(context, operation, Resource::Cluster);
        let is_broker =
            broker.authorize_quietly(context, Operation::ClusterAction, Resource::Cluster);
        let is_allowed = (is_broker || may(Operation::Describe))
            && (request.suspects.is_empty() && request.disk_reports.is_empty()
                || may(Operation::ClusterAction))
            && (!request.starts_scrub || may(Operation::Alter));
        if !is_allowed {
            return OttlaHealthResponse {
                error_code: ResponseError::ClusterAuthorizationFailed.code(),
                ..Default::default()
            };
        }
        let partitions = broker.partitions();
        for suspect in &request.suspects {
            if let Some(topic) = partitions.topic_by_id(suspect.topic_id)
                && let Ok(partition) = topic.replica(suspect.partition)
            {
                partition.suspect(suspect.offset);
            }
        }
        let (slow, image) = (
            &partitions.replica_context().slow_brokers,
            broker.metadata().image(),
        );
        for DiskReport { broker_id, problem } in &request.disk_reports {
            if image.cluster.broker(*broker_id).is_some() {
                let problem = (!problem.is_empty()).then_some(problem.as_str());
                slow.report(*broker_id, problem, broker.clock().monotonic());
            }
        }
        if request.starts_scrub {
            partitions.start_scrub();
        }
        let (health, scrub) = (partitions.replica_health(), partitions.scrub_progress());
        let (now, times) = (broker.now(), lock(partitions.disk_health()).times());
        let offline = request.lists_offline.then(|| partitions.offline_summary());
        let reports = slow.problems().into_iter();
        OttlaHealthResponse {
            error_code: 0,
            now_ms: now.0,
            problems: health.problems,
            warnings: Vec::from_iter(broker.config.warning_of_siblings()),
            offline: offline.flatten().unwrap_or_default(),
            damaged_replicas: health.damaged as i64,
            mended_segments: health.mended_segments.cast_signed(),
            scrubbed_bytes: scrub.bytes_read.cast_signed(),
            unscrubbed_bytes: scrub.bytes_left.map_or(-1, u64::cast_signed),
            since_scrub_ms: scrub
                .last_pass
                .map_or(-1, |last| now.0.saturating_sub(last.0).max(0)),
            flush_us: times.map_or(-1, |it| it.typical.as_micros() as i64),
            stalled_ms: times.map_or(0, |it| it.waiting.as_millis() as i64),
            slow_brokers: reports
                .map(|(broker_id, problem)| DiskReport { broker_id, problem })
                .collect(),
            waits_for: broker
                .telemetry()
                .health
                .lack_of_quorum()
                .unwrap_or_default(),
        }
    }
}
