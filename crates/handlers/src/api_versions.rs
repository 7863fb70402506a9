//! ApiVersions, versions 0-5: the supported APIs and versions, requested first on every connection.
//!
//! *Behaviour*: an unknown version gets UNSUPPORTED_VERSION in the format of version 0, with the versions of this API
//! only, so that the client can retry with one of them (KIP-511). Produce is announced from version 0 on, see
//! [`super::produce`].
//!
//! *Versions*: v3 adds the client's software name and version, and the features (KIP-584); v4 allows features whose
//! lowest version is 0 (KAFKA-17011), which are omitted in v3; v5 the cluster and broker that the client means to reach.
//! If it has reached another one, it gets REBOOTSTRAP_REQUIRED and looks up the brokers again (KIP-1242). Only one of the
//! two is an error.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::SOFTWARE_NAME;
use ottla_metadata::features;
use ottla_metadata::features::KRAFT_VERSION_FEATURE;
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_node::request::RequestContext;
use ottla_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use ottla_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use ottla_protocol::{ResponseError, api as wire};

use super::outcomes::{About, Outcomes, copy};
use super::{Api, Reply, ResponseFuture, apis_of, own_apis_of};

const MAX_VERSION: i16 = 5;
/// The node id of a client that means to reach no certain broker.
const NO_NODE: i32 = -1;

/// The APIs that a broker passes on to the controller (`ApiKeys.forwardable`).
const DECIDED_BY_CONTROLLER: [ApiKey; 20] = [
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::AlterConfigs,
    ApiKey::CreatePartitions,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::ElectLeaders,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::AlterClientQuotas,
    ApiKey::AlterUserScramCredentials,
    ApiKey::DescribeQuorum,
    ApiKey::UpdateFeatures,
    ApiKey::UnregisterBroker,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::UnregisterController,
];

/// Whether the controller decides on requests of this API, whichever broker receives them.
fn is_decided_by_controller(key: i16) -> bool {
    DECIDED_BY_CONTROLLER.iter().any(|api| *api as i16 == key)
}

/// Whether a broker may send requests of this API to the controller in an envelope.
pub(super) fn is_forwardable(key: i16) -> bool {
    is_decided_by_controller(key) || key == ApiKey::ListPartitionReassignments as i16
}

/// The entry in the tables of APIs.
pub(super) const API: Api = Api {
    key: ApiKey::ApiVersions as i16,
    name: "ApiVersions",
    announced_min: 0,
    min: 0,
    max: MAX_VERSION,
    is_exempt: false,
    #[cfg(test)]
    list_errors: |version, bytes, errors| {
        super::testing::list_errors::<ApiVersionsRequest>(version, bytes, errors, list_errors)
    },
    run: |broker, context, version, mut body| -> ResponseFuture<'_> {
        Box::pin(async move {
            let (version, mut response) = if !(0..=MAX_VERSION).contains(&version) {
                (0, unsupported_version())
            } else {
                let request = wire::decode_request::<ApiVersionsRequest>(&mut body, version)?;
                (version, respond(broker, context, version, &request))
            };
            response.throttle_time_ms = context.throttle_time_ms(broker.quotas());
            let key = ApiKey::ApiVersions as i16;
            list_errors(
                &response,
                &mut Outcomes::for_request(broker, context, (key, API.name), About::default()),
            );
            Ok(Reply::Bytes(wire::encode_response(
                key,
                version,
                context.correlation_id,
                &response,
            )?))
        })
    },
};

fn list_errors(response: &ApiVersionsResponse, errors: &mut Outcomes<'_>) {
    errors.uncounted(|errors| errors.add(response.error_code));
}

fn unsupported_version() -> ApiVersionsResponse {
    let this = ApiVersion::default()
        .with_api_key(ApiKey::ApiVersions as i16)
        .with_max_version(MAX_VERSION);
    error(ResponseError::UnsupportedVersion).with_api_keys(vec![this])
}

fn error(error: ResponseError) -> ApiVersionsResponse {
    ApiVersionsResponse::default().with_error_code(error.code())
}

fn respond(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
    request: &ApiVersionsRequest,
) -> ApiVersionsResponse {
    if version >= 3 {
        let name = request.client_software_name.as_str();
        let software_version = request.client_software_version.as_str();
        if !is_software_name(name) || !is_software_name(software_version) {
            if let Some(suppressed) = context.connection.refusals.pass(broker.now()) {
                ottla_runtime::info!(client = context.client(), peer = %context.connection.peer_addr, name = %name, version = %software_version, suppressed,
                    "client software name or version is not allowed (KIP-511)");
            }
            return error(invalid_request(format_args!(
                "its software name {name:?} or version {software_version:?} is invalid: both must consist of letters and digits, with dots or hyphens between them"
            )));
        }
        let software = &context.connection.software;
        software.get_or_init(|| format!("{name} {software_version}"));
    }
    let is_other = match (&request.cluster_id, request.node_id) {
        (None, NO_NODE) => false,
        (None, _) | (Some(_), NO_NODE) => {
            return error(invalid_request(
                "it names only one of the cluster id and the node id",
            ));
        }
        (Some(cluster_id), node_id) => {
            **cluster_id != *broker.cluster_id() || node_id != broker.config().node_id().0
        }
    };
    if is_other {
        return error(ResponseError::RebootstrapRequired);
    }
    let is_ottla = *request.client_software_name == *SOFTWARE_NAME;
    let own = own_apis_of(broker).iter().filter(|_| is_ottla);
    let apis = apis_of(broker).iter().chain(own);
    let enabled = apis.filter(|api| api.is_enabled(broker.config()));
    let observed = broker.metadata().cache.observed();
    let controller = observed.map(|quorum| Arc::clone(&quorum.api_versions));
    let controller = controller.filter(|versions| !versions.is_empty());
    let mut response = ApiVersionsResponse::default();
    response.api_keys = enabled
        .filter_map(|api| common(announce(api), controller.as_deref()))
        .collect();
    if version >= 3 {
        count_software(broker, context, request);
        let image = broker.metadata().image();
        let offset = image.provenance.last_contained_offset;
        response.supported_features = supported_features(version);
        response.finalized_features_epoch = offset.0;
        let kraft_version = broker.metadata().cache.kraft_version();
        let kraft_version = (kraft_version > 0).then_some((KRAFT_VERSION_FEATURE, kraft_version));
        let finalized = image.features.finalized().chain(kraft_version);
        response.finalized_features = finalized
            .map(|(name, level)| {
                FinalizedFeatureKey::default()
                    .with_name(copy(name))
                    .with_min_version_level(level)
                    .with_max_version_level(level)
            })
            .collect();
    }
    response
}

/// Count the connection under its client software in the metrics.
fn count_software(broker: &Broker, context: &RequestContext<'_>, request: &ApiVersionsRequest) {
    context.connection.counted_as.get_or_init(|| {
        let network = &broker.telemetry().network;
        let listener = network.listener(&context.connection.listener);
        let version = &request.client_software_version;
        listener
            .software
            .named(&request.client_software_name, version)
    });
}

fn announce(api: &Api) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(api.key)
        .with_min_version(api.announced_min)
        .with_max_version(api.max)
}

/// The versions of an API that the controllers of the cluster serve, too, if they have to decide on it; `None` if there are
/// none (`ApiVersionsResponse.controllerApiVersions`).
fn common(ours: ApiVersion, controller: Option<&BTreeMap<i16, (i16, i16)>>) -> Option<ApiVersion> {
    let Some(controller) = controller.filter(|_| is_decided_by_controller(ours.api_key)) else {
        return Some(ours);
    };
    let (low, high) = *controller.get(&ours.api_key)?;
    let max_version = ours.max_version.min(high);
    // The requests of older clients are passed on in a version that the controller knows.
    (max_version >= low).then_some(ours.with_max_version(max_version))
}

fn supported_features(version: i16) -> Vec<SupportedFeatureKey> {
    features::supported_features()
        // Clients that use version 3 treat a lowest version of 0 as an error.
        .filter(|(_, min, _)| version >= 4 || *min > 0)
        .map(|(name, min, max)| {
            SupportedFeatureKey::default()
                .with_name(copy(name))
                .with_min_version(min)
                .with_max_version(max)
        })
        .collect()
}

/// Letters, digits, dots and dashes, with a letter or digit at both ends (`ApiVersionsRequest.isValid`).
fn is_software_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let is_alphanumeric = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    is_alphanumeric(bytes.first())
        && is_alphanumeric(bytes.last())
        && bytes
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_those_that_the_controllers_serve_too() {
        let api = |key: ApiKey| {
            ApiVersion::default()
                .with_api_key(key as i16)
                .with_max_version(7)
        };
        let controller = BTreeMap::from([(ApiKey::CreateTopics as i16, (2, 5))]);
        let max = |key, controller| common(api(key), controller).map(|api| api.max_version);
        assert_eq!(max(ApiKey::CreateTopics, None), Some(7));
        assert_eq!(max(ApiKey::CreateTopics, Some(&controller)), Some(5));
        assert_eq!(max(ApiKey::DeleteTopics, Some(&controller)), None);
        assert_eq!(max(ApiKey::Produce, Some(&controller)), Some(7));
    }

    #[test]
    fn software_names() {
        for good in ["librdkafka", "apache-kafka-java", "2.0.2", "a", "v1.2-rc.3"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", ".", "a b", "a_b", "ä", "a\n"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }
}
