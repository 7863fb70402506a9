//! `cub kafka-ready`, with which Confluent's images wait for a number of brokers.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use ottla_runtime::clock::{Clock, SystemClock};

use super::{Servers, parse};
use crate::connect;
use crate::connect::CommandError;
use crate::exit::Exit;

#[derive(Args, Debug)]
struct CubArgs {
    #[arg(value_parser = ["kafka-ready"])]
    command: String,
    expected_brokers: usize,
    timeout_seconds: u32,
    #[arg(short, long = "bootstrap_broker_list", alias = "bootstrap-servers")]
    bootstrap: Option<String>,
    #[arg(
        short,
        long = "zookeeper_connect",
        required_unless_present = "bootstrap"
    )]
    zookeeper: Option<String>,
    #[arg(short, long)]
    config: Option<String>,
}

pub(super) fn run(arguments: &[OsString]) -> Result<Exit, String> {
    let args: CubArgs = parse(arguments)?;
    let servers = Servers {
        bootstrap_server: args.bootstrap,
        zookeeper: args.zookeeper,
        command_config: args.config,
    };
    let limit = Duration::from_secs(args.timeout_seconds.into());
    let deadline = SystemClock.monotonic() + limit;
    let connection = servers.connection()?.waiting(args.timeout_seconds);
    Ok(connect::run(&connection, async |client| {
        let (expected, left) = (
            args.expected_brokers,
            deadline.saturating_sub(SystemClock.monotonic()),
        );
        match client.wait_for_brokers(expected, left).await? {
            running if running >= expected => Ok(Exit::Success),
            running => Err(CommandError::Failed(format!(
                "expected {expected} brokers, but {running} are running"
            ))),
        }
    }))
}
