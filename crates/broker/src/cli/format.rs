//! `ottla format`: formats new data directories like `kafka-storage format`. `serve` formats new ones itself; this
//! command is for choosing the cluster id, the feature levels or the first users.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_cli::exit::{Exit, fail};
use ottla_cli::node_command::FormatArgs;
use ottla_cli::{load, print};
use ottla_config::BrokerConfig;
use ottla_metadata::format::check_feature;
use ottla_metadata::record::{METADATA_VERSION_FEATURE, MetadataVersion};
use ottla_protocol::ids::BrokerId;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_security::sasl::scram::credential;
use ottla_storage::fs::OsFs;
use ottla_storage::meta_properties;

use super::serve;
use crate::server::{NewCluster, format_data_dirs};

/// How a cluster that exists gets a user.
const ADD_USER: &str = "`ottla user add NAME --node-config FILE` adds a user without a login";

/// The voter that chooses the cluster id, if this node is another voter of its quorum and has not been given one.
fn other_founder(config: &BrokerConfig) -> Option<BrokerId> {
    let lowest = config.static_voters().into_iter().map(|(id, _)| id).min()?;
    let has_no_id = config.controls_cluster() && config.ottla.ottla_cluster_id.is_empty();
    (has_no_id && lowest != config.node_id()).then_some(lowest)
}

/// The release, the feature levels and the users that the options ask for.
fn new_cluster(format: &FormatArgs) -> Result<NewCluster, String> {
    let credentials = format.add_scram.iter().map(|text| credential::parse(text));
    let mut cluster = NewCluster {
        features: format.feature.iter().cloned().collect(),
        credentials: credentials
            .collect::<Result<_, _>>()
            .map_err(|error| format!("--add-scram: {error}"))?,
        ..NewCluster::default()
    };
    let as_feature = cluster.features.get(METADATA_VERSION_FEATURE);
    cluster.level = match (format.release_version, as_feature) {
        (Some(_), Some(_)) => {
            return Err(format!(
                "--release-version and --feature both set {METADATA_VERSION_FEATURE}"
            ));
        }
        (Some(level), None) => level,
        (None, Some(level)) => MetadataVersion(*level),
        (None, None) => cluster.level,
    };
    for (name, level) in &cluster.features {
        check_feature(name, *level, cluster.level)
            .map_err(|error| format!("--feature {name}={level}: {error}"))?;
    }
    if cluster.level < MetadataVersion::IBP_3_5_IV2 && !cluster.credentials.is_empty() {
        return Err("--add-scram needs --release-version 3.5 or later".to_owned());
    }
    Ok(cluster)
}

/// Refuses Kafka's options for a dynamic quorum (KIP-853) where the node would start a cluster of its own instead.
fn check_quorum(format: &FormatArgs, config: &BrokerConfig) -> Result<(), String> {
    if config.joins_cluster() {
        return Ok(());
    }
    let mut voters: BTreeSet<_> = config.static_voters().iter().map(|(id, _)| id.0).collect();
    if format.no_initial_controllers && voters.is_empty() {
        return Err(
            "--no-initial-controllers: Ottla's controllers find each other only by controller.quorum.voters. List the \
             current voters and this node there, start it, and run `ottla quorum add`"
                .to_owned(),
        );
    }
    voters.insert(config.node_id().0);
    let initial = &format.initial_controllers;
    if initial.is_empty() || voters == initial.iter().map(|(id, _)| *id).collect::<BTreeSet<_>>() {
        return Ok(());
    }
    let entries: Vec<_> = initial
        .iter()
        .map(|(id, address)| format!("{id}@{address}"))
        .collect();
    Err(format!(
        "--initial-controllers: Ottla's controllers find each other only by controller.quorum.voters. Set \
         controller.quorum.voters={} on all of them",
        entries.join(",")
    ))
}

fn configuration(format: &FormatArgs) -> Result<BrokerConfig, String> {
    let mut args = format.config.clone();
    args.config = args.config.or_else(|| format.config_file.clone());
    let cluster_id = format.cluster_id.iter();
    args.overrides
        .extend(cluster_id.map(|id| format!("ottla.cluster.id={id}")));
    let config = load::for_format(&args)?
        .config
        .map_err(|error| error.to_string())?;
    check_quorum(format, &config)?;
    Ok(config)
}

pub(super) fn run(format: FormatArgs) -> Exit {
    let checked = new_cluster(&format).and_then(|cluster| Ok((cluster, configuration(&format)?)));
    let (new_cluster, config) = match checked {
        Ok(checked) => checked,
        Err(error) => return fail(Exit::Config, &error),
    };
    let FormatArgs {
        ignore_formatted,
        add_scram,
        ..
    } = format;
    let mut dirs = config.log_dirs();
    if !dirs.contains(&config.metadata_log_dir()) {
        dirs.push(config.metadata_log_dir());
    }
    let formatted = dirs
        .iter()
        .find(|dir| dir.join(meta_properties::FILE_NAME).exists());
    if let Some(dir) = formatted.filter(|_| !ignore_formatted) {
        let mut reason = format!(
            "{} is already formatted; --ignore-formatted skips it and formats the others",
            dir.display()
        );
        if !add_scram.is_empty() {
            reason = format!("{reason}; {ADD_USER}");
        }
        return fail(Exit::Failure, &reason);
    }
    if let Some(founder) = other_founder(&config).filter(|_| formatted.is_none()) {
        let reason = format!(
            "each voter that is formatted without --cluster-id would begin a cluster of its own: give all voters the same \
             --cluster-id, or format only node {founder}, from which the others get the cluster id and the users"
        );
        return fail(Exit::Config, &reason);
    }
    // Start scripts run the same command before every start, so this is no error.
    let note = match formatted.is_some() && !add_scram.is_empty() {
        true => format!("--add-scram is ignored, because the cluster exists; {ADD_USER}\n"),
        false => String::new(),
    };
    match format_data_dirs(Arc::new(OsFs), &config, &new_cluster, SystemClock.now()) {
        Ok(cluster_id) => {
            let lines = dirs.iter().map(|dir| {
                format!(
                    "{}: node {}, cluster {cluster_id}\n",
                    dir.display(),
                    config.node_id()
                )
            });
            print(&(lines.collect::<String>() + &note))
        }
        Err(error) => fail(serve::exit_code_of_dir(&error), &error.to_string()),
    }
}
