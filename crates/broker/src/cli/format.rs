//! `ottla format`: formats new data directories like `kafka-storage format --standalone`. `serve` formats new ones
//! itself; this command is for choosing the cluster id or its release, or for seeing errors before the broker starts.

use std::sync::Arc;

use ottla_cli::cli::exit::{Exit, fail};
use ottla_cli::cli::node_command::FormatArgs;
use ottla_cli::cli::{load, print};
use ottla_protocol::ids::BrokerId;
use ottla_storage::fs::OsFs;
use ottla_storage::meta_properties;

use super::serve;
use crate::clock::{Clock, SystemClock};
use crate::config::BrokerConfig;
use crate::metadata::record::MetadataVersion;
use crate::security::sasl::scram::credential;
use crate::server::{NewCluster, format_data_dirs};

/// How a cluster that exists gets a user.
const ADD_USER: &str = "`ottla user add NAME --node-config FILE` adds a user without a login";

/// The voter that chooses the cluster id, if this node is another voter of its quorum and has not been given one.
fn other_founder(config: &BrokerConfig) -> Option<BrokerId> {
    let lowest = config.static_voters().into_iter().map(|(id, _)| id).min()?;
    let has_no_id = config.controls_cluster() && config.ottla.ottla_cluster_id.is_empty();
    (has_no_id && lowest != config.node_id()).then_some(lowest)
}

pub(super) fn run(format: FormatArgs) -> Exit {
    let FormatArgs {
        config: args,
        cluster_id,
        ignore_formatted,
        add_scram,
        release_version,
        standalone: _,
    } = format;
    let credentials = add_scram.iter().map(|text| credential::parse(text));
    let credentials = match credentials.collect::<Result<Vec<_>, _>>() {
        Ok(credentials) => credentials,
        Err(error) => return fail(Exit::Config, &format!("--add-scram: {error}")),
    };
    let mut new_cluster = NewCluster {
        credentials,
        ..NewCluster::default()
    };
    if let Some(level) = release_version {
        new_cluster.level = level;
    }
    if new_cluster.level < MetadataVersion::IBP_3_5_IV2 && !new_cluster.credentials.is_empty() {
        return fail(
            Exit::Config,
            "--add-scram needs --release-version 3.5 or later",
        );
    }
    let mut args = args.clone();
    args.overrides
        .extend(cluster_id.map(|id| format!("ottla.cluster.id={id}")));
    let config = match load::from_args(&args)
        .and_then(|loaded| loaded.config.map_err(|error| error.to_string()))
    {
        Ok(config) => config,
        Err(error) => return fail(Exit::Config, &error),
    };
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
