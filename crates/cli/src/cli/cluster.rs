//! `ottla cluster`: shows the health of a cluster, changes the configs of its brokers, and moves replicas between them.

use clap::Subcommand;

use super::configs::ChangeArgs;
use super::connect::{self, Common};
use super::exit::Exit;
use crate::cluster_health::listed;
use reassignment::MoveArgs;
use replicate::Wanted;

mod clients;
mod config;
mod cordon;
mod demote;
pub(super) mod demoted_brokers;
mod disks;
pub(super) mod events;
mod give_up_disk;
pub(super) mod layout;
mod min_insync_replicas;
mod reassignment;
mod rebalance;
mod replicate;
mod retire;
mod scrub;
mod status;
mod throttle;
pub(super) mod voters;

pub(super) use layout::is_drained;
pub(super) use status::describe_quorum;

/// Subcommands of `ottla cluster`.
#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Show whether clients can read and write, the brokers, the controllers and any problems. Exits with 1 if there
    /// is a problem
    Status {
        #[command(flatten)]
        common: Common,
    },
    /// Show the recent events: who has changed what, why groups have rebalanced, and what has happened to nodes
    Events {
        #[command(flatten)]
        common: Common,
    },
    /// Show what each client writes and reads in each topic, the busiest first, and why it was refused or throttled
    Clients {
        #[command(flatten)]
        common: Common,
        /// Show only the clients of this topic, and say if one of its partitions is hot
        #[arg(short, long)]
        topic: Option<String>,
    },
    /// Show how far the brokers have checked their logs for damage. Exits with 1 if a replica is damaged
    Scrub {
        #[command(flatten)]
        common: Common,
        /// Begin to check all logs now
        #[arg(long)]
        start: bool,
    },
    /// Show or change dynamic broker configs, which take effect without a restart
    Config {
        #[command(flatten)]
        common: Common,
        /// Show or change the configs of this broker only. Without this option, a change sets the default for all
        /// brokers
        #[arg(long, value_name = "ID")]
        broker: Option<i32>,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Show a plan that spreads replicas, their bytes and leaders evenly over racks, brokers and disks. With --execute, carry it out
    Rebalance {
        #[command(flatten)]
        common: Common,
        /// Spread only this topic, and ignore the other topics on the brokers; repeatable
        #[arg(short, long = "topic", value_name = "TOPIC", conflicts_with = "cancel")]
        topics: Vec<String>,
        #[command(flatten)]
        how: MoveArgs,
    },
    /// Show the topics, including internal ones, whose replication factor or min.insync.replicas is too low. With
    /// --execute, raise both
    Replicate {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        wanted: Wanted,
        #[command(flatten)]
        how: MoveArgs,
    },
    /// Show a plan that removes a node from the cluster. With --execute, move the node's replicas away, remove it from
    /// the quorum, and unregister it
    Retire {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        how: MoveArgs,
        /// Remove a voter even if the remaining quorum cannot survive the failure of another voter
        #[arg(long)]
        force: bool,
        /// The node.id of the node to remove. The node need not be running
        #[arg(value_name = "ID")]
        node: i32,
    },
    /// Show a plan that moves all replicas away from the given brokers. With --execute, move the replicas, and cordon
    /// the brokers so that they get no new ones
    Drain {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        how: MoveArgs,
        /// Ids of the brokers to empty, which need not be running
        #[arg(required = true, value_name = "BROKER")]
        brokers: Vec<i32>,
    },
    /// Show a plan that takes the leaderships from the given brokers, and copies nothing. With --execute, carry it out
    Demote {
        #[command(flatten)]
        common: Common,
        /// Carry out the plan. New topics and rebalances then give the brokers no leaderships either
        #[arg(long)]
        execute: bool,
        /// Let the brokers lead again, and spread the leaderships evenly
        #[arg(long, conflicts_with = "execute")]
        cancel: bool,
        /// Ids of the brokers, which need not be running
        #[arg(required = true, value_name = "BROKER")]
        brokers: Vec<i32>,
    },
    /// Show the partitions that wait for a missing data directory of a broker. With --execute, the broker goes on
    /// without the records in that directory
    GiveUpDisk {
        #[command(flatten)]
        common: Common,
        /// Give the directory up. Partitions without other replicas lose their records
        #[arg(long)]
        execute: bool,
        /// Id of the broker, which must be running
        broker: i32,
    },
    /// Remove a broker from the cluster. The broker must be stopped and have no replicas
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
    | ClusterCommand::Events { common }
    | ClusterCommand::Clients { common, .. }
    | ClusterCommand::Scrub { common, .. }
    | ClusterCommand::Config { common, .. }
    | ClusterCommand::Rebalance { common, .. }
    | ClusterCommand::Replicate { common, .. }
    | ClusterCommand::Retire { common, .. }
    | ClusterCommand::Drain { common, .. }
    | ClusterCommand::Demote { common, .. }
    | ClusterCommand::GiveUpDisk { common, .. }
    | ClusterCommand::Unregister { common, .. }) = command;
    let json = common.json;
    connect::run(&common.connect, async |client| match command {
        ClusterCommand::Status { .. } => status::run(&client, json).await,
        ClusterCommand::Events { .. } => events::run(&client, json).await,
        ClusterCommand::Clients { topic, .. } => {
            clients::run(&client, topic.as_deref(), json).await
        }
        ClusterCommand::Scrub { start, .. } => scrub::run(&client, *start, json).await,
        ClusterCommand::Config { broker, change, .. } => {
            config::run(&client, *broker, change, json).await
        }
        ClusterCommand::Rebalance { topics, how, .. } => {
            rebalance::spread(&client, topics, how, json).await
        }
        ClusterCommand::Replicate { wanted, how, .. } => {
            replicate::run(&client, wanted, how, json).await
        }
        ClusterCommand::Retire {
            node, force, how, ..
        } => retire::run(client, *node, *force, how, json).await,
        ClusterCommand::Drain { brokers, how, .. } => {
            rebalance::drain(&client, brokers, how, json).await
        }
        ClusterCommand::Demote {
            brokers,
            execute,
            cancel,
            ..
        } => demote::run(&client, brokers, *execute, *cancel, json).await,
        ClusterCommand::GiveUpDisk {
            broker, execute, ..
        } => give_up_disk::run(&client, *broker, *execute, json).await,
        ClusterCommand::Unregister { broker, .. } => {
            retire::unregister(&client, *broker, json).await
        }
    })
}
