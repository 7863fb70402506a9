//! The commands that the console and the shims for Kafka's tools run. They need only a connection to a cluster.

use clap::Parser;

use super::exit::Exit;
use super::{acl, consume, group, produce, quota, topic, transaction};

#[derive(Parser)]
#[command(no_binary_name = true)]
pub(super) enum ClientCommand {
    Produce(produce::ProduceArgs),
    Consume(consume::ConsumeArgs),
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    #[command(subcommand)]
    Group(group::GroupCommand),
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    #[command(subcommand)]
    Acl(acl::AclCommand),
}

impl ClientCommand {
    pub(super) fn run(self) -> Exit {
        match self {
            Self::Produce(args) => produce::run(&args),
            Self::Consume(args) => consume::run(&args),
            Self::Topic(command) => topic::run(command),
            Self::Group(command) => group::run(command),
            Self::Transaction(command) => transaction::run(&command),
            Self::Quota(command) => quota::run(&command),
            Self::Acl(command) => acl::run(command),
        }
    }
}
