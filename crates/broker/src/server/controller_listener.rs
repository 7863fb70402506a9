//! A node that controls a cluster: what its start and its stop add to those of a single node.
//!
//! It is the only voter, so there is no fail-over. While it is down, the other brokers go on with the leaders and ISRs
//! that they know.

use std::time::Duration;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::controller_registration_request::{Feature, Listener};
use ottla_protocol::messages::{BrokerRegistrationRequest, ControllerRegistrationRequest};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::StartError;
use super::data_dirs::DataDirs;
use super::embedded_controller::advertised;
use super::listeners::BoundAddress;
use crate::broker::Broker;
use crate::config::BrokerConfig;
use crate::metadata::controller::supported_features;
use crate::metadata::publisher::EmbeddedController;
use crate::metadata::raft_log::MetadataLog;
use crate::metadata::record::MetadataVersion;
use crate::metadata::record::control::VoterEndpoint;

/// How long a stop waits for the brokers to fetch the last records.
const FETCH_LIMIT: Duration = Duration::from_secs(2);
/// The pause between two looks at how far they are.
const PAUSE: Duration = Duration::from_millis(5);

/// The addresses at which brokers reach the controller listeners.
pub(super) fn endpoints(config: &BrokerConfig, bound: &[BoundAddress]) -> Vec<VoterEndpoint> {
    let endpoints = bound.iter().map(|(name, address, _)| {
        let endpoint = advertised(config, name, *address);
        VoterEndpoint {
            name: name.to_string(),
            host: endpoint.host,
            port: endpoint.port,
        }
    });
    endpoints.collect()
}

/// Register this node as a controller and, if it is one, as a broker, which stays fenced until it has opened its logs.
/// Returns the broker epoch, or -1.
///
/// The previous process of this broker has ended, or it would have the lock of the data directories. So its session does
/// not have to expire first.
pub(super) fn register(
    controller: &mut EmbeddedController<MetadataLog>,
    config: &BrokerConfig,
    dirs: &DataDirs,
    bound: &[BoundAddress],
    broker: &BrokerRegistrationRequest,
) -> Result<i64, StartError> {
    let id = config.node_id();
    if !config.is_broker()
        && (controller.image().cluster.broker(id).is_some() || dirs.have_logs()?)
    {
        let what = format!(
            "node {id} has been a broker, and its partitions would be without it: keep process.roles=broker,controller"
        );
        return Err(StartError::MetadataLog(what.into()));
    }
    if controller.image().features.metadata_version() >= MetadataVersion::IBP_3_7_IV0 {
        let request = controller_registration(config, bound);
        controller.append_registration(&|controller| {
            let decision = controller.register_controller(&request);
            decision.response.map(|()| decision.records)
        })?;
    }
    if !config.is_broker() {
        return Ok(-1);
    }
    controller.append_registration(&|controller| {
        Ok(controller
            .register_broker(broker, dirs.cluster_id())?
            .records)
    })?;
    let registered = controller.image().cluster.broker(id);
    Ok(registered.map_or(-1, |registered| registered.epoch()))
}

fn controller_registration(
    config: &BrokerConfig,
    bound: &[BoundAddress],
) -> ControllerRegistrationRequest {
    let listeners = endpoints(config, bound).into_iter().zip(bound);
    let listeners = listeners.map(|(endpoint, (.., protocol))| {
        Listener::default()
            .with_name(StrBytes::from_string(endpoint.name))
            .with_host(StrBytes::from_string(endpoint.host))
            .with_port(endpoint.port)
            .with_security_protocol(*protocol as i16)
    });
    let features = supported_features().map(|(name, min, max)| {
        Feature::default()
            .with_name(StrBytes::from_static_str(name))
            .with_min_supported_version(min)
            .with_max_supported_version(max)
    });
    ControllerRegistrationRequest::default()
        .with_controller_id(config.node.node_id)
        .with_incarnation_id(Uuid::new_v4())
        .with_listeners(listeners.collect())
        .with_features(features.collect())
}

/// Before the listeners close, let the other brokers fetch what is committed: they could not take the broker of this node
/// out of their ISRs later.
pub(super) async fn wait_for_brokers(broker: &Broker) {
    let Some(server) = broker.controller_server() else {
        return;
    };
    let (image, end) = (broker.metadata.cache.image(), server.log.high_watermark());
    let fetched = async {
        while !broker.shutdown.is_requested() && !server.have_all_fetched(&image.cluster, end) {
            sleep(PAUSE).await;
        }
    };
    if timeout(FETCH_LIMIT, fetched).await.is_err() {
        tracing::info!("not all brokers have fetched the latest metadata, stopping all the same");
    }
}
