//! The tools with which health checks ask for the state of a cluster: `kafka-broker-api-versions`,
//! `kafka-cluster cluster-id`, `kafka-metadata-quorum describe --status` and `kafka-consumer-groups --list`.

use std::ffi::OsString;
use std::io::{Write, stdout};

use clap::Args;
use ottla_client::check;
use ottla_protocol::messages::ApiKey;
use ottla_protocol::messages::describe_quorum_response::ReplicaState;

use super::{Servers, parse};
use crate::cluster::describe_quorum;
use crate::connect::CommandError;
use crate::exit::Exit;
use crate::group;

pub(super) fn api_versions(arguments: &[OsString]) -> Result<Exit, String> {
    parse::<Servers>(arguments)?.run(async |client| {
        for broker in client.metadata(Some(&[]), false).await?.brokers {
            let rack = broker.rack.as_deref().unwrap_or("null");
            let (host, port, id) = (&*broker.host, broker.port, broker.node_id.0);
            let head = format!("{host}:{port} (id: {id} rack: {rack} isFenced: false) ->");
            // As in Kafka, an advertised address that cannot be reached from here is no failure of the tool.
            let connection = match client.broker(broker.node_id).await {
                Ok(connection) => connection,
                Err(error) => {
                    writeln!(stdout(), "{head} ERROR: {error}")?;
                    continue;
                }
            };
            let line = |(key, (oldest, newest)): (&i16, &(i16, i16))| {
                let name = ApiKey::try_from(*key)
                    .map_or_else(|()| "UNKNOWN".to_owned(), |api| format!("{api:?}"));
                match oldest == newest {
                    true => format!("\t{name}({key}): {newest}"),
                    false => format!("\t{name}({key}): {oldest} to {newest}"),
                }
            };
            let lines: Vec<_> = connection.api_versions().iter().map(line).collect();
            writeln!(stdout(), "{head} (\n{}\n)", lines.join(",\n"))?;
        }
        Ok(Exit::Success)
    })
}

#[derive(Args, Debug)]
struct ClusterArgs {
    #[arg(value_parser = ["cluster-id"])]
    command: String,
    #[arg(short, long)]
    bootstrap_server: String,
    #[arg(short, long, alias = "config")]
    command_config: Option<String>,
}

pub(super) fn cluster_id(arguments: &[OsString]) -> Result<Exit, String> {
    let args: ClusterArgs = parse(arguments)?;
    let servers = Servers {
        bootstrap_server: Some(args.bootstrap_server),
        zookeeper: None,
        command_config: args.command_config,
    };
    servers.run(async |client| {
        let id = client.metadata(Some(&[]), false).await?.cluster_id;
        let id = id.ok_or_else(|| CommandError::Failed("the cluster has no id".to_owned()))?;
        writeln!(stdout(), "Cluster ID: {}", &*id)?;
        Ok(Exit::Success)
    })
}

#[derive(Args, Debug)]
struct QuorumArgs {
    #[command(flatten)]
    servers: Servers,
    #[arg(value_parser = ["describe"])]
    command: String,
    #[arg(long, required = true)]
    status: bool,
}

pub(super) fn quorum(arguments: &[OsString]) -> Result<Exit, String> {
    parse::<QuorumArgs>(arguments)?.servers.run(async |client| {
        let metadata = client.metadata(Some(&[]), false).await?;
        let response = describe_quorum(&client, &metadata).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let missing = || CommandError::Failed("the broker does not describe a quorum".to_owned());
        let quorum = partitions.next().ok_or_else(missing)?;
        check(quorum.error_code, quorum.error_message.as_ref(), "quorum")?;
        let ends = quorum.current_voters.iter().map(|it| it.log_end_offset);
        let lag = ends.clone().max().unwrap_or(0) - ends.min().unwrap_or(0);
        let list = |replicas: &[ReplicaState]| {
            let ids = (replicas.iter()).map(|it| format!("{{\"id\": {}}}", it.replica_id.0));
            format!("[{}]", ids.collect::<Vec<_>>().join(", "))
        };
        let cluster_id = metadata.cluster_id.as_deref().unwrap_or_default();
        for (name, value) in [
            ("ClusterId:", cluster_id.to_owned()),
            ("LeaderId:", quorum.leader_id.0.to_string()),
            ("LeaderEpoch:", quorum.leader_epoch.to_string()),
            ("HighWatermark:", quorum.high_watermark.to_string()),
            ("MaxFollowerLag:", lag.to_string()),
            ("CurrentVoters:", list(&quorum.current_voters)),
            ("CurrentObservers:", list(&quorum.observers)),
        ] {
            writeln!(stdout(), "{name:<24}{value}")?;
        }
        Ok(Exit::Success)
    })
}

#[derive(Args, Debug)]
struct GroupsArgs {
    #[command(flatten)]
    servers: Servers,
    #[arg(long, required = true)]
    list: bool,
}

pub(super) fn groups(arguments: &[OsString]) -> Result<Exit, String> {
    parse::<GroupsArgs>(arguments)?.servers.run(async |client| {
        for name in group::consumer_groups(&client).await? {
            writeln!(stdout(), "{name}")?;
        }
        Ok(Exit::Success)
    })
}
