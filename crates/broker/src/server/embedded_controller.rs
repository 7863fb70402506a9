//! Starts the embedded controller: replays the metadata log, becomes its leader, and initializes it if it is new.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use ottla_config::{BrokerConfig, Endpoint, SecurityProtocol};
use ottla_controller::embedded::EmbeddedController;
use ottla_controller::raft_log::{LogReplay, MetadataLog, MetadataLogConfig};
use ottla_metadata::features::supported_features;
use ottla_metadata::format::{METADATA_DIR, activation_records, read_bootstrap};
use ottla_metadata::image::{MetadataImage, MetadataProvenance};
use ottla_metadata::loader::MetadataLoader;
use ottla_metadata::quorum::Identity;
use ottla_metadata::record::MetadataRecord;
use ottla_metadata::{incarnation, kafka_release, replication_settings};
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_protocol::messages::broker_registration_request::{Feature, Listener};
use ottla_replication::cluster::JoinError;
use ottla_runtime::clock::Clock;
use ottla_storage::backup::restored;
use ottla_storage::fs::Fs;

use super::StartError;
use super::data_dirs::{DataDirs, NewCluster};

/// Opens the metadata log in `dirs` as its leader. A new log gets the initial records of a cluster.
pub(super) fn open(
    fs: &Arc<dyn Fs>,
    config: &Arc<BrokerConfig>,
    clock: &Arc<dyn Clock>,
    dirs: &DataDirs,
    identity: Identity,
) -> Result<EmbeddedController<MetadataLog>, StartError> {
    let dir = config.metadata_log_dir();
    let now = clock.now();
    let open_log = || {
        let path = dir.join(METADATA_DIR);
        LogReplay::open(Arc::clone(fs), &path, identity.clone(), limits(config), now)
            .map_err(failed)
    };
    let mut log = open_log()?;
    let (mut loader, mut bootstrap) = replay(&mut log, config, now)?;
    check_supported(loader.latest())?;
    if loader.open_transaction().is_none() && has_changed_dirs(&**fs, &log, dirs)? {
        let log_of_new_dir = log.migrate(identity.voters(), loader.latest().to_records());
        log_of_new_dir.complete(now).map_err(failed)?;
        log = open_log()?;
        (loader, bootstrap) = replay(&mut log, config, now)?;
    }
    let is_empty = loader.latest().provenance == MetadataProvenance::EMPTY;
    if is_empty && dirs.have_logs()? {
        let what = format!(
            "{} has no records, but log.dirs contains logs, whose topics would be unknown in a new cluster: restore the metadata log, or check whether its disk is mounted",
            dir.join(METADATA_DIR).display()
        );
        return Err(StartError::MetadataLog(what.into()));
    }
    let log = log.lead(now).map_err(failed)?;
    let mut controller =
        EmbeddedController::new(log, loader, Arc::clone(config), Arc::clone(clock))?;
    if is_empty {
        if bootstrap.is_empty() {
            bootstrap = read_bootstrap(&**fs, &dir).map_err(failed)?;
        }
        if bootstrap.is_empty() {
            // The file is missing. Apache Kafka takes its defaults, too.
            bootstrap = NewCluster::default().records();
        }
        controller.append(&activation_records(
            bootstrap,
            config.topic_defaults().min_insync_replicas,
        ))?;
    }
    Ok(controller)
}

/// Refuses metadata that no controller of this release can continue.
pub(super) fn check_supported(image: &MetadataImage) -> Result<(), StartError> {
    kafka_release::check_controller(image)
        .map_err(|error| JoinError::Config(error.to_string()).into())
}

/// Whether the only voter in `log` is this node under the id of another directory. Either the log was moved from there to a
/// directory of its own, or a backup has taken it along from one.
fn has_changed_dirs(fs: &dyn Fs, log: &LogReplay, dirs: &DataDirs) -> io::Result<bool> {
    let own = dirs.identity();
    let [voter] = log.voters() else {
        return Ok(false);
    };
    let is_empty = log.end().end_offset == Offset(0);
    if is_empty || voter.voter_id != own.node_id || voter.voter_directory_id == own.directory_id {
        return Ok(false);
    }
    Ok(dirs.directory_ids().contains(&voter.voter_directory_id)
        || restored::recognize(fs, dirs.log_dirs())?)
}

/// Replays the records of `log`. Those of a new cluster, which its first controller has to append, are returned as they are:
/// since 4.4, Apache Kafka formats a directory with them in the snapshot before the log, and no longer in
/// `bootstrap.checkpoint`.
pub(super) fn replay(
    log: &mut LogReplay,
    config: &BrokerConfig,
    now: Timestamp,
) -> Result<(MetadataLoader, Vec<MetadataRecord>), StartError> {
    let mut loader = MetadataLoader::new(Arc::new(MetadataImage::new(config)));
    let mut bootstrap = Vec::new();
    for replayed in log {
        let mut replayed = replayed.map_err(failed)?;
        if replayed.offset < Offset(0) {
            bootstrap.push(replayed.record);
            continue;
        }
        replayed.timestamp = now;
        loader.apply(&replayed).map_err(failed)?;
    }
    Ok((loader, bootstrap))
}

/// The request with which this broker registers with the controller.
pub(super) fn registration(
    config: &BrokerConfig,
    dirs: &DataDirs,
    addresses: &[(Arc<str>, SocketAddr, SecurityProtocol)],
) -> BrokerRegistrationRequest {
    let listeners = addresses.iter().map(|(name, address, protocol)| {
        let Endpoint { host, port } = advertised(config, name, *address);
        Listener::default()
            .with_name(StrBytes::from_string(name.to_string()))
            .with_host(StrBytes::from_string(host))
            .with_port(port)
            .with_security_protocol(*protocol as i16)
    });
    let features = supported_features().map(|(name, min, max)| (name.to_owned(), min, max));
    // A member of a cluster announces its settings only to Ottla's controllers.
    let settings = config
        .is_single_node()
        .then(|| replication_settings::features(config));
    let settings = settings
        .into_iter()
        .flatten()
        .map(|(name, max)| (name, 0, max));
    let features = features.chain(settings).map(|(name, min, max)| {
        Feature::default()
            .with_name(StrBytes::from_string(name))
            .with_min_supported_version(min)
            .with_max_supported_version(max)
    });
    BrokerRegistrationRequest::default()
        .with_broker_id(config.node.node_id.into())
        .with_cluster_id(StrBytes::from_string(dirs.cluster_id().to_owned()))
        .with_incarnation_id(incarnation::new_id())
        .with_listeners(listeners.collect())
        .with_features(features.collect())
        .with_rack(config.node.broker_rack.clone().map(StrBytes::from_string))
        .with_log_dirs(dirs.directory_ids())
        .with_previous_broker_epoch(dirs.previous_broker_epoch())
}

/// The address for a registration: the configured one, or else the bound one. Other nodes of a cluster need the name of
/// this machine, which Apache Kafka takes, too.
pub(super) fn advertised(config: &BrokerConfig, name: &str, bound: SocketAddr) -> Endpoint {
    let configured = config
        .open_listeners()
        .find(|listener| listener.name == name);
    let named = || {
        let host = config.name_to_advertise(configured?)?.to_owned();
        Some(Endpoint { host, port: 0 })
    };
    let configured = configured.and_then(|listener| listener.advertised.clone());
    // `controller.quorum.voters` has the address of the first controller listener.
    let is_of_voters = config
        .controller_listener()
        .is_ok_and(|first| first.name == name);
    let mut voters = config.static_voters().into_iter();
    let of_voter = voters.find(|(id, _)| is_of_voters && *id == config.node_id());
    let mut endpoint = match configured
        .or(of_voter.map(|(_, endpoint)| endpoint))
        .or_else(named)
    {
        Some(endpoint) => endpoint,
        None if bound.ip().is_unspecified() => Endpoint {
            host: match config.is_single_node() {
                true => "localhost".to_owned(),
                false => host_name(),
            },
            port: 0,
        },
        None => Endpoint {
            host: bound.ip().to_string(),
            port: 0,
        },
    };
    if endpoint.port == 0 {
        endpoint.port = bound.port();
    }
    endpoint
}

fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

/// The limits of the metadata log.
pub(super) fn limits(config: &BrokerConfig) -> MetadataLogConfig {
    let quorum = &config.quorum;
    MetadataLogConfig {
        segment_bytes: u32::try_from(quorum.metadata_log_segment_bytes).unwrap_or(u32::MAX),
        segment_ms: quorum.metadata_log_segment_ms,
        snapshot_bytes: u64::try_from(quorum.metadata_log_max_record_bytes_between_snapshots)
            .unwrap_or(u64::MAX),
        snapshot_ms: quorum.metadata_log_max_snapshot_interval_ms,
        retention_bytes: quorum.metadata_max_retention_bytes,
        retention_ms: quorum.metadata_max_retention_ms,
    }
}

pub(super) fn failed(error: impl std::error::Error + Send + Sync + 'static) -> StartError {
    StartError::MetadataLog(Box::new(error))
}
