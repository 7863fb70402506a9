//! `ottla config check --migrate`: whether and how a running Apache Kafka cluster can migrate to Ottla. Read-only.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use futures_util::future::join_all;
use ottla_client::{Client, ClientError, configs};
use ottla_config::{BrokerConfig, Endpoint, key_name};
use ottla_metadata::record::{METADATA_VERSION_FEATURE, MetadataVersion};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_protocol::messages::metadata_response::MetadataResponseBroker;
use ottla_protocol::messages::{ApiVersionsRequest, MetadataResponse};
use ottla_storage::meta_properties;
use ottla_storage::meta_properties::MetaProperties;
use serde_json::json;

use super::faults;
use crate::cluster::describe_quorum;
use crate::cluster::voters::Voters;
use crate::connect::{CommandError, Common};
use crate::exit::Exit;
use crate::node_command::DryRun;
use crate::printable::printable;
use crate::{connect, load, print, visibility};
use assessment::{Assessment, assess};
use cluster::{Broker, Cluster, NodeFile, Quorum, Topic};

mod assessment;
mod cluster;
mod named;
mod obstacles;
mod steps;
#[cfg(test)]
mod tests;
mod way;

/// Prints the way, what stands in it, and the steps. Exits with 1 if anything stands in the way.
pub(super) fn run(file: Option<&Path>, common: &Common, dry_run: DryRun) -> Exit {
    connect::run(&common.connect, async |client| {
        let cluster = read_cluster(&client).await?;
        // Otherwise the way is by mirrors, which needs nothing of the topics.
        if matches!(cluster.quorum, Some(Ok(_))) {
            visibility::require_all_topics(&client).await?;
        }
        let file = file
            .map(|path| read_file(path, &cluster, dry_run))
            .transpose()?;
        let found = assess(&cluster, file.as_ref());
        let text = if common.json {
            as_json(&found, &cluster.id)
        } else {
            as_text(&found, &cluster.id)
        };
        Ok(match print(&text) {
            Exit::Success if !found.obstacles.is_empty() => Exit::Failure,
            written => written,
        })
    })
}

async fn read_cluster(client: &Client) -> Result<Cluster, ClientError> {
    let metadata = client.metadata(None, false).await?;
    let mut cluster = Cluster {
        id: client.cluster_id().to_owned(),
        ..Cluster::default()
    };
    let asked = metadata.brokers.iter().map(|it| read_broker(client, it));
    for (listed, broker) in metadata.brokers.iter().zip(join_all(asked).await) {
        match broker {
            Ok((broker, features)) => {
                cluster.features.extend(features);
                cluster.brokers.push(broker);
            }
            Err(error) => cluster.silent.push((listed.node_id.0, error.to_string())),
        }
    }
    cluster.brokers.sort_by_key(|broker| broker.id);
    // A broker with ZooKeeper would close the connection.
    if cluster.metadata_version().is_some() {
        cluster.quorum = Some(
            read_quorum(client, &metadata)
                .await
                .map_err(|it| it.to_string()),
        );
    }
    cluster.topics = read_topics(client, &metadata).await?;
    Ok(cluster)
}

/// A broker, and the features that it knows to be finalized.
async fn read_broker(
    client: &Client,
    listed: &MetadataResponseBroker,
) -> Result<(Broker, Vec<(String, i16)>), ClientError> {
    let connection = client.broker(listed.node_id).await?;
    let request = ApiVersionsRequest::default()
        .with_client_software_name(configs::text("ottla-check"))
        .with_client_software_version(configs::text(ottla_telemetry::version::VERSION));
    let versions = connection.call(&request, 3).await?;
    let mut supported = versions.supported_features.iter();
    let newest = supported.find(|it| &*it.name == METADATA_VERSION_FEATURE);
    let finalized = versions.finalized_features.iter();
    let described =
        configs::resource_configs(&connection, configs::BROKER, &listed.node_id.to_string()).await;
    let broker = Broker {
        id: listed.node_id.0,
        newest: newest.map(|it| MetadataVersion(it.max_version)),
        configs: (described.map_err(|error| error.to_string())).map(|all| {
            set_for(
                &all,
                &[configs::OF_BROKER, configs::OF_CLUSTER, configs::OF_FILE],
            )
        }),
    };
    let features = finalized.map(|it| (it.name.to_string(), it.max_version_level));
    Ok((broker, features.collect()))
}

async fn read_quorum(client: &Client, metadata: &MetadataResponse) -> Result<Quorum, ClientError> {
    let response = describe_quorum(client, metadata).await?;
    let log = response.topics.first().and_then(|it| it.partitions.first());
    let log = log.cloned().unwrap_or_default();
    ottla_client::check(log.error_code, log.error_message.as_ref(), "quorum")?;
    let addresses = response.nodes.iter().filter_map(|node| {
        let listener = node.listeners.first()?;
        let address = Endpoint {
            host: listener.host.to_string(),
            port: listener.port,
        };
        Some((node.node_id.0, address.to_string()))
    });
    let Voters { mut ids, down, .. } = Voters::from_quorum(&log);
    ids.sort_unstable();
    Ok(Quorum {
        voters: ids,
        down,
        addresses: addresses.collect(),
    })
}

async fn read_topics(
    client: &Client,
    metadata: &MetadataResponse,
) -> Result<Vec<Topic>, ClientError> {
    let names = metadata
        .topics
        .iter()
        .map(|it| it.name.clone().unwrap_or_default());
    let names: Vec<_> = names.map(|name| name.to_string()).collect();
    let described = configs::describe(&*client.any().await?, configs::TOPIC, &names, &[]).await?;
    let described = described.iter().filter(|it| it.error_code == 0);
    let described: BTreeMap<_, _> = described
        .map(|it| (&*it.resource_name, &it.configs))
        .collect();
    let topics = metadata.topics.iter().zip(&names).map(|(topic, name)| {
        let all = described.get(name.as_str());
        let min_in_sync = all.and_then(|all| {
            configs::value(all, key_name!("min.insync.replicas"))?
                .parse()
                .ok()
        });
        let partitions = || topic.partitions.iter();
        let fewest = partitions()
            .map(|it| it.replica_nodes.len())
            .min()
            .unwrap_or(0);
        Topic {
            name: name.clone(),
            can_spare_a_replica: fewest > min_in_sync.unwrap_or(1),
            is_in_sync: partitions()
                .all(|it| it.leader_id.0 >= 0 && it.isr_nodes.len() == it.replica_nodes.len()),
            configs: all.map(|all| set_for(all, &[configs::OF_TOPIC])),
        }
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(topics)
}

/// The configs from one of these sources. A secret has no value.
fn set_for(all: &[DescribeConfigsResourceResult], sources: &[i8]) -> BTreeMap<String, String> {
    let set = all.iter().filter(|it| sources.contains(&it.config_source));
    let pair = |it: &DescribeConfigsResourceResult| {
        (
            it.name.to_string(),
            it.value.as_deref().unwrap_or_default().to_owned(),
        )
    };
    set.map(pair).collect()
}

/// Reads the file as Ottla would, after the lines for the controllers have been added to it, and tries a start with it.
fn read_file(path: &Path, cluster: &Cluster, dry_run: DryRun) -> Result<NodeFile, CommandError> {
    let load = |overrides| {
        load::only_file(path.to_owned(), overrides, false).map_err(CommandError::Config)
    };
    let import = || "ottla.metadata.import.enable=true".to_owned();
    let mut loaded = load(vec![import()])?;
    let has_list = (loaded.report.findings.iter()).any(|it| it.key == "controller.quorum.voters");
    let needs_list = !has_list && loaded.config.is_err();
    if let Some(line) = cluster.voters_line().filter(|_| needs_list) {
        loaded = load(vec![import(), line])?;
    }
    let config = loaded.config.as_ref().ok();
    let faults = config.map(faults).unwrap_or_default();
    let is_formatted = |config: &&BrokerConfig| {
        let mut dirs = config
            .log_dirs()
            .into_iter()
            .chain([config.metadata_log_dir()]);
        // If this user may not look, the dry run says so.
        dirs.any(|dir| {
            dir.join(meta_properties::FILE_NAME)
                .try_exists()
                .unwrap_or(true)
        })
    };
    Ok(NodeFile {
        dry_run: config.filter(is_formatted).and_then(dry_run),
        findings: loaded.report.findings.clone(),
        faults: faults.into_iter().map(|fault| fault.into_text()).collect(),
        has_remote_tier: config.is_some_and(|it| it.remote_storage().is_some()),
        cluster_id: config.and_then(formatted_for),
    })
}

/// The cluster of the node's data directories, if they are on this machine.
fn formatted_for(config: &BrokerConfig) -> Option<String> {
    let path = config.metadata_log_dir().join(meta_properties::FILE_NAME);
    let meta = MetaProperties::parse(&fs::read_to_string(path).ok()?);
    Some(meta.ok()?.cluster_id)
}

fn as_json(found: &Assessment, cluster_id: &str) -> String {
    let object = json!({
        "cluster_id": cluster_id,
        "cluster": found.summary,
        "way": found.way.name(),
        "obstacles": found.obstacles,
        "differences": found.differences,
        "not_checked": found.not_checked,
        "steps": found.steps,
    });
    format!("{object}\n")
}

fn as_text(found: &Assessment, cluster_id: &str) -> String {
    let mut text = format!(
        "cluster {}: {}\nmigration path: {}\n",
        printable(cluster_id),
        found.summary,
        found.way.description()
    );
    for (heading, lines) in [
        ("Obstacles", &found.obstacles),
        ("Differences after the migration", &found.differences),
        ("Not checked", &found.not_checked),
    ] {
        if !lines.is_empty() {
            let _ = writeln!(text, "\n{heading}:");
        }
        for line in lines {
            let _ = writeln!(text, "- {}", printable(line));
        }
    }
    text.push_str("\nSteps:\n");
    for (number, step) in (1..).zip(&found.steps) {
        let lines: Vec<_> = step
            .lines()
            .map(|line| printable(line).to_string())
            .collect();
        let _ = writeln!(text, "{number}. {}", lines.join("\n   "));
    }
    text + match found.obstacles.len() {
        0 => "\nno obstacle found\n",
        _ => "\nthe cluster is not ready for an in-place migration\n",
    }
}
