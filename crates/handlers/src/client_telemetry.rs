//! GetTelemetrySubscriptions and PushTelemetry: clients push their own metrics to the broker (KIP-714).
//!
//! Version 0 of both. They are announced only with `ottla.client.metrics.enable=true`, as Apache Kafka announces them
//! only with a plugin that receives the metrics. Subscriptions are configs of client metrics resources
//! (`kafka-client-metrics`).

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_metadata::image::ConfigResourceType;
use ottla_metadata::random_id::new_id;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::compression::{Compression, decompress};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};
use ottla_telemetry::client_metrics::Push;
use ottla_telemetry::client_metrics::subscription::{ClientAttributes, Requested};
use uuid::Uuid;

use super::{Errors, Handler, ThrottleTime};

/// The ids below this one are reserved (`Uuid.RESERVED`).
const RESERVED_IDS: u128 = 100;

/// Maximum length of the client id in the metrics, characters.
const MAX_CLIENT_ID: usize = 255;

/// The compression types that clients may use, in the order of preference.
const COMPRESSIONS: [Compression; 4] = [
    Compression::Zstd,
    Compression::Lz4,
    Compression::Gzip,
    Compression::Snappy,
];

/// The GetTelemetrySubscriptions API.
#[derive(Debug)]
pub(super) struct GetTelemetrySubscriptions;

impl Handler for GetTelemetrySubscriptions {
    type Request = GetTelemetrySubscriptionsRequest;
    const NAME: &'static str = "GetTelemetrySubscriptions";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: GetTelemetrySubscriptionsRequest,
    ) -> GetTelemetrySubscriptionsResponse {
        let refused = |error: ResponseError| {
            GetTelemetrySubscriptionsResponse::default().with_error_code(error.code())
        };
        if !broker.config().ottla.ottla_client_metrics_enable {
            return refused(ResponseError::UnsupportedVersion);
        }
        let id = match request.client_instance_id.is_nil() {
            true => new_id(),
            false => request.client_instance_id,
        };
        let client = attributes(context, id);
        let requested = requested(broker, &client);
        let now = broker.clock().monotonic();
        let clients = &broker.telemetry().clients;
        if let Err(error) = clients.subscribe(&client, &requested, now) {
            return refused(error);
        }
        let metrics = requested.metrics.iter().cloned().map(StrBytes::from_string);
        GetTelemetrySubscriptionsResponse::default()
            .with_client_instance_id(id)
            .with_subscription_id(requested.id(id))
            .with_accepted_compression_types(
                COMPRESSIONS.map(|codec| codec.id().cast_signed()).to_vec(),
            )
            .with_push_interval_ms(requested.interval_ms)
            .with_telemetry_max_bytes(max_bytes(broker))
            .with_delta_temporality(false)
            .with_requested_metrics(metrics.collect())
    }
}

/// The PushTelemetry API.
#[derive(Debug)]
pub(super) struct PushTelemetry;

impl Handler for PushTelemetry {
    type Request = PushTelemetryRequest;
    const NAME: &'static str = "PushTelemetry";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: PushTelemetryRequest,
    ) -> PushTelemetryResponse {
        let pushed = push(broker, context, &request);
        let code = pushed.err().map_or(0, |error| error.code());
        PushTelemetryResponse::default().with_error_code(code)
    }
}

fn push(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &PushTelemetryRequest,
) -> Result<(), ResponseError> {
    if !broker.config().ottla.ottla_client_metrics_enable {
        return Err(ResponseError::UnsupportedVersion);
    }
    let id = request.client_instance_id;
    if id.as_u128() < RESERVED_IDS {
        return Err(ResponseError::InvalidRequest);
    }
    let client = attributes(context, id);
    let push = Push {
        client: id,
        subscription_id: request.subscription_id,
        is_terminating: request.terminating,
    };
    let clients = &broker.telemetry().clients;
    let now = broker.clock().monotonic();
    clients.accept(push, &client, &requested(broker, &client), now)?;
    let stored = metrics(broker, request).and_then(|data| {
        let stored = clients.store(id, &data);
        stored.map_err(|_| ResponseError::InvalidRecord)
    });
    stored.inspect_err(|error| clients.refused(id, *error))
}

/// The metrics of a push, decompressed.
fn metrics(broker: &Broker, request: &PushTelemetryRequest) -> Result<Bytes, ResponseError> {
    let max = usize::try_from(max_bytes(broker)).unwrap_or(0);
    if request.metrics.len() > max {
        return Err(ResponseError::TelemetryTooLarge);
    }
    let codec = u8::try_from(request.compression_type).ok();
    let codec = codec.and_then(Compression::from_id);
    match codec.ok_or(ResponseError::UnsupportedCompressionType)? {
        Compression::None => Ok(request.metrics.clone()),
        codec => match decompress(codec, &request.metrics, max) {
            Ok(data) => Ok(data.into()),
            Err(_) => Err(ResponseError::InvalidRecord),
        },
    }
}

fn max_bytes(broker: &Broker) -> i32 {
    broker.config().quotas.telemetry_max_bytes
}

fn attributes(context: &RequestContext<'_>, instance_id: Uuid) -> ClientAttributes {
    let peer = context.connection.peer_addr;
    let software = context.connection.software.get();
    let software = software.and_then(|software| software.split_once(' '));
    let client_id = context.client_id.as_deref().unwrap_or_default();
    ClientAttributes {
        instance_id,
        client_id: client_id.chars().take(MAX_CLIENT_ID).collect(),
        software_name: software.map(|(name, _)| name.to_owned()),
        software_version: software.map(|(_, version)| version.to_owned()),
        source_address: peer.ip().to_canonical().to_string(),
        source_port: peer.port().to_string(),
    }
}

fn requested(broker: &Broker, client: &ClientAttributes) -> Requested {
    let image = broker.metadata().image();
    let resources = image.configs.resources();
    let subscriptions = resources
        .filter(|resource| resource.resource_type == ConfigResourceType::CLIENT_METRICS)
        .map(|resource| image.configs.get(resource));
    Requested::for_client(client, subscriptions)
}
