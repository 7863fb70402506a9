//! The commands that the console runs inside a broker. So a form does exactly what the command below it does.

use clap::Parser;

use super::exit::Exit;
use super::{acl, consume, group, produce, quota, surroundings, topic, transaction};
use crate::status_page::console::invocation::{Invocation, Printed};

#[derive(Parser)]
#[command(no_binary_name = true)]
enum Command {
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

/// Blocks. The error is the reason that the command would have printed.
pub(crate) fn run(words: &[String], invocation: Invocation) -> Result<Printed, String> {
    let command = Command::try_parse_from(words).map_err(|error| {
        let text = error.to_string();
        // The rest is about --help.
        text.split("\n\n")
            .next()
            .unwrap_or_default()
            .trim_start_matches("error: ")
            .to_owned()
    })?;
    let mut exit = Exit::Failure;
    let mut printed = surroundings::in_console(invocation, || {
        exit = match command {
            Command::Produce(args) => produce::run(&args),
            Command::Consume(args) => consume::run(&args),
            Command::Topic(command) => topic::run(command),
            Command::Group(command) => group::run(command),
            Command::Transaction(command) => transaction::run(&command),
            Command::Quota(command) => quota::run(&command),
            Command::Acl(command) => acl::run(command),
        };
    });
    match exit {
        Exit::Success => Ok(printed),
        _ => Err(printed.notices.pop().unwrap_or_default()),
    }
}
