//! `ottla quorum`: shows and changes the voters of a running cluster, and works on the directories of a stopped one.

use std::time::Duration;

use clap::Subcommand;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::add_raft_voter::{AddRaftVoterRequest, Listener};
use ottla_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use ottla_protocol::messages::{DescribeQuorumResponse, RemoveRaftVoterRequest};
use serde_json::json;
use uuid::Uuid;

use super::cluster::{MAX_LAG_MS, describe_quorum};
use super::connect::{self, CommandError, Common};
use super::exit::Exit;
use super::table::report;
use super::{ConfigArgs, hand_over};
use crate::client::{Client, check};
use crate::clock::{Clock, SystemClock};
use crate::server::{NewController, Survivor, leave_quorum, recover_quorum};

/// How long a new voter may take to copy the metadata.
const ADD_LIMIT: Duration = Duration::from_secs(25);

/// Subcommands of `ottla quorum`.
#[derive(Debug, Subcommand)]
pub(super) enum QuorumCommand {
    /// Show the leader and the voters, and how many of them may fail; exits with 1 if one is down or behind
    Status {
        #[command(flatten)]
        common: Common,
    },
    /// Make a running node of Ottla a voter. Its controller.quorum.voters lists itself and the present voters
    Add {
        #[command(flatten)]
        common: Common,
        /// Its node.id and the address of its controller listener
        #[arg(value_name = "ID@HOST:PORT", value_parser = hand_over::controller)]
        voter: NewController,
    },
    /// Remove a voter, which need not be running. If it is also a broker, stop it first
    Remove {
        #[command(flatten)]
        common: Common,
        /// Its node.id
        id: i32,
    },
    /// Make a stopped node forget its quorum and set its copy of the metadata aside, so that it can start as a broker, or
    /// join another quorum of its cluster. Its partitions stay
    Leave(ConfigArgs),
    /// After the majority of the voters is lost for good: show how much of the metadata a stopped node has; with --execute,
    /// start a new quorum from that
    Recover {
        /// Do it. Changes of the metadata that this node lacks are lost
        #[arg(long)]
        execute: bool,
        #[command(flatten)]
        config: ConfigArgs,
    },
}

/// Runs the subcommand.
pub(super) fn run(command: &QuorumCommand) -> Exit {
    let common = match command {
        QuorumCommand::Leave(config) => return leave(config),
        QuorumCommand::Recover { execute, config } => return recover(config, *execute),
        QuorumCommand::Status { common }
        | QuorumCommand::Add { common, .. }
        | QuorumCommand::Remove { common, .. } => common,
    };
    connect::run(&common.connect, async |client| {
        let metadata = client.metadata(Some(&[]), false).await?;
        let described = describe_quorum(&client, &metadata).await;
        let described = described.map_err(|error| match error.code() {
            Some(_) => error.into(),
            None => CommandError::Failed(format!("no controller is active: {error}")),
        })?;
        let mut logs = described.topics.iter().flat_map(|topic| &topic.partitions);
        let log = logs.find(|log| log.error_code == 0);
        let log = log.ok_or_else(|| CommandError::Failed("no controller is active".to_owned()))?;
        match command {
            QuorumCommand::Add { voter, .. } => add(&client, &described, voter, common.json).await,
            QuorumCommand::Remove { id, .. } => remove(&client, log, *id, common.json).await,
            _ => status(log, common.json),
        }
    })
}

fn status(log: &PartitionData, json: bool) -> Result<Exit, CommandError> {
    let (leader, voters) = (log.leader_id.0, &log.current_voters);
    // The leader's own entry has its clock, so that ours does not matter.
    let own = voters.iter().find(|voter| voter.replica_id.0 == leader);
    let now = own.map_or(-1, |own| own.last_caught_up_timestamp);
    let is_behind =
        |it: &&ReplicaState| now.saturating_sub(it.last_caught_up_timestamp) > MAX_LAG_MS;
    let id = |voter: &ReplicaState| voter.replica_id.0;
    let ids: Vec<_> = voters.iter().map(id).collect();
    let behind: Vec<_> = voters.iter().filter(is_behind).map(id).collect();
    let survives = (ids.len() - behind.len()).saturating_sub(ids.len() / 2 + 1);
    let words = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(" ");
    let mut line = format!("leader {leader}, voters {}, ", words(&ids));
    if !behind.is_empty() {
        line += &format!("down or behind {}, ", words(&behind));
    }
    line += &match survives {
        0 => "survives no failure".to_owned(),
        1 => "survives 1 failure".to_owned(),
        count => format!("survives {count} failures"),
    };
    let object = json!({
        "leader": leader,
        "epoch": log.leader_epoch,
        "highWatermark": log.high_watermark,
        "voters": ids,
        "behind": behind,
        "survives": survives,
    });
    report(json, &object, &line)?;
    Ok(match behind.is_empty() {
        true => Exit::Success,
        false => Exit::Failure,
    })
}

async fn add(
    client: &Client,
    described: &DescribeQuorumResponse,
    voter: &NewController,
    json: bool,
) -> Result<Exit, CommandError> {
    let known = described
        .nodes
        .iter()
        .find_map(|node| node.listeners.first());
    let listener = Listener {
        name: known.map_or("CONTROLLER", |it| &it.name).to_owned(),
        host: voter.endpoint.host.clone(),
        port: voter.endpoint.port,
    };
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: ADD_LIMIT.as_millis() as i32,
        voter_id: voter.id.0,
        // The request needs one, but Ottla's leader takes that of the node itself.
        voter_directory_id: Uuid::max(),
        listeners: vec![listener],
        ..Default::default()
    };
    let response = client.to_controller(&request, 0).await?;
    let (message, what) = (
        response.error_message.map(Into::into),
        format!("voter {}", voter.id),
    );
    check(response.error_code, message.as_ref(), &what)?;
    report(
        json,
        &json!({"voter": voter.id.0, "result": "added"}),
        &format!("added {what}"),
    )?;
    Ok(Exit::Success)
}

async fn remove(
    client: &Client,
    log: &PartitionData,
    id: i32,
    json: bool,
) -> Result<Exit, CommandError> {
    let voter = log
        .current_voters
        .iter()
        .find(|voter| voter.replica_id.0 == id);
    // Our controllers also give up the seat that a recovery has kept for a lost voter, whatever its directory was.
    let directory = voter.map_or(Uuid::max(), |voter| voter.replica_directory_id);
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(id)
        .with_voter_directory_id(directory);
    let response = client.to_controller(&request, 0).await?;
    if voter.is_none() && response.error_code == ResponseError::VoterNotFound.code() {
        return Err(CommandError::Failed(format!("node {id} is not a voter")));
    }
    let what = format!("voter {id}");
    check(response.error_code, response.error_message.as_ref(), &what)?;
    report(
        json,
        &json!({"voter": id, "result": "removed"}),
        &format!("removed {what}"),
    )?;
    Ok(Exit::Success)
}

fn leave(args: &ConfigArgs) -> Exit {
    hand_over::run(args, |fs, config| {
        let kept = leave_quorum(fs, config, SystemClock.now())?;
        let kept =
            kept.map(|dir| format!("; its copy of the metadata is kept in {}", dir.display()));
        Ok(format!(
            "node {} is in no quorum{}\n",
            config.node_id(),
            kept.unwrap_or_default()
        ))
    })
}

fn recover(args: &ConfigArgs, execute: bool) -> Exit {
    hand_over::run(args, |fs, config| {
        let has = match recover_quorum(fs, config, execute, SystemClock.now())? {
            Survivor::Voter(files) => {
                let (term, leader, index) = files.last_entry.unwrap_or_default();
                format!("Raft files up to term {term}, leader {leader}, index {index}")
            }
            Survivor::Copy(end) => format!("no Raft files, and the metadata up to offset {end}"),
        };
        let next = match execute {
            false => {
                "Nothing has changed. Compare the nodes that are left, and add --execute on the one with the highest numbers, \
                 from left to right. Raft files outrank a copy without them."
            }
            true => {
                "It starts a new quorum. Changes of the metadata that it lacks are lost, acknowledged ones too.\n\n\
                 1. Stop all other nodes of the cluster, and run `ottla quorum leave` on each. The lost ones must not return \
                 as they were.\n\
                 2. Start this node, and then the others. Lost voters come back with empty disks."
            }
        };
        Ok(format!("node {} has {has}\n{next}\n", config.node_id()))
    })
}
