//! `ottla cluster`: shows the health of a cluster, changes the configs of its brokers, and moves replicas between them.

use clap::Subcommand;
use ottla_protocol::messages::{BrokerId, UnregisterBrokerRequest};
use serde_json::json;

use super::configs::ChangeArgs;
use super::connect::{self, CommandError, Common};
use super::exit::Exit;
use super::table::report;
use crate::client::{Client, check};
use rebalance::MoveArgs;

mod config;
mod layout;
mod planner;
mod rebalance;
mod status;
mod throttle;
mod tier_map;

pub(super) use layout::is_drained;
pub(super) use status::{MAX_LAG_MS, describe_quorum};

/// Subcommands of `ottla cluster`.
#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Show brokers and controllers, and what is unhealthy; exits with 1 if anything is
    Status {
        #[command(flatten)]
        common: Common,
    },
    /// Show or change the configs that brokers take while they run
    Config {
        #[command(flatten)]
        common: Common,
        /// Only this broker; without it, a change is the default for all
        #[arg(long, value_name = "ID")]
        broker: Option<i32>,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Show how replicas and leaders would be spread over racks and brokers; with --execute, move them
    Rebalance {
        #[command(flatten)]
        common: Common,
        /// Spread only this topic, whatever else the brokers have; repeatable
        #[arg(short, long = "topic", value_name = "TOPIC", conflicts_with = "cancel")]
        topics: Vec<String>,
        #[command(flatten)]
        how: MoveArgs,
    },
    /// Show where the replicas of brokers would go; with --execute, move them and keep new ones away
    Drain {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        how: MoveArgs,
        /// Ids of the brokers to empty, which need not be running
        #[arg(required = true, value_name = "BROKER")]
        brokers: Vec<i32>,
    },
    /// Remove a broker that is empty and stopped from the cluster
    Unregister {
        #[command(flatten)]
        common: Common,
        /// Id of the broker
        broker: i32,
    },
}

/// Runs the subcommand.
pub(super) fn run(command: &ClusterCommand) -> Exit {
    let (ClusterCommand::Status { common }
    | ClusterCommand::Config { common, .. }
    | ClusterCommand::Rebalance { common, .. }
    | ClusterCommand::Drain { common, .. }
    | ClusterCommand::Unregister { common, .. }) = command;
    let json = common.json;
    connect::run(&common.connect, async |client| match command {
        ClusterCommand::Status { .. } => status::run(&client, json).await,
        ClusterCommand::Config { broker, change, .. } => {
            config::run(&client, *broker, change, json).await
        }
        ClusterCommand::Rebalance { topics, how, .. } => {
            rebalance::run(&client, topics, &[], how, json).await
        }
        ClusterCommand::Drain { brokers, how, .. } => {
            rebalance::run(&client, &[], brokers, how, json).await
        }
        ClusterCommand::Unregister { broker, .. } => unregister(&client, *broker, json).await,
    })
}

async fn unregister(client: &Client, id: i32, json: bool) -> Result<Exit, CommandError> {
    let layout = layout::Layout::read(client).await?;
    let replicas = layout.replicas_on(id);
    if replicas > 0 {
        return Err(CommandError::Failed(format!(
            "broker {id} has {replicas} replicas: `ottla cluster drain {id}` moves them"
        )));
    }
    if layout.is_running(id) {
        let what = format!("broker {id} is running: stop it first");
        return Err(CommandError::Failed(what));
    }
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
    let response = client.to_controller(&request, 0).await?;
    let what = format!("broker {id}");
    check(response.error_code, response.error_message.as_ref(), &what)?;
    let object = json!({"broker": id, "result": "unregistered"});
    report(json, &object, &format!("unregistered {what}"))?;
    Ok(Exit::Success)
}

/// Numbers separated by commas; of many, the first ones.
fn listed(numbers: &[i32]) -> String {
    const SHOWN: usize = 10;
    let shown: Vec<_> = numbers.iter().take(SHOWN).map(i32::to_string).collect();
    match numbers.len().saturating_sub(SHOWN) {
        0 => shown.join(","),
        more => format!("{} and {more} more", shown.join(",")),
    }
}
