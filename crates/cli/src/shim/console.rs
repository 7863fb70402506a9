//! `kafka-console-producer` and `kafka-console-consumer`.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::Args;

use super::{Servers, parse};
use crate::exit::Exit;

/// The options of both tools.
#[derive(Args, Debug)]
struct ConsoleArgs {
    #[command(flatten)]
    servers: Servers,
    #[arg(long)]
    topic: String,
    #[arg(long, aliases = ["reader-property", "formatter-property"])]
    property: Vec<String>,
    #[arg(long, aliases = ["producer-property", "consumer-property"])]
    command_property: Vec<String>,
}

impl ConsoleArgs {
    /// `--topic`, and `--key-separator` if the property `switch` is true.
    fn flags(&self, switch: &str) -> Result<Vec<String>, String> {
        let pairs = (self.property.iter()).map(|text| text.split_once('=').unwrap_or((text, "")));
        let mut properties: BTreeMap<_, _> = pairs.collect();
        let has_key = (properties.remove(switch)).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let separator = properties.remove("key.separator").unwrap_or("\t");
        if let Some(other) = properties.keys().next() {
            return Err(format!("the property {other} is not supported"));
        }
        if let Some(other) = (self.command_property.iter()).find(|it| !is_met(it)) {
            let key = other.split('=').next().unwrap_or_default();
            return Err(format!("the client's property {key} is not supported"));
        }
        let mut flags = vec![format!("--topic={}", self.topic)];
        flags.extend(has_key.then(|| format!("--key-separator={separator}")));
        Ok(flags)
    }
}

const READ_COMMITTED: &str = "isolation.level=read_committed";

/// Whether the commands of `ottla` do at least what this property of a client asks for, apart from their own timeouts.
fn is_met(property: &str) -> bool {
    let key = property.split('=').next().unwrap_or_default();
    let keys = ["acks", "enable.idempotence", "max.block.ms"];
    keys.contains(&key) || key.ends_with(".timeout.ms") || property == READ_COMMITTED
}

#[derive(Args, Debug)]
struct ProducerArgs {
    #[command(flatten)]
    console: ConsoleArgs,
    /// `ottla produce` always keeps the order, and ends only when all records are acknowledged.
    #[arg(long)]
    sync: bool,
}

pub(super) fn produce(arguments: &[OsString]) -> Result<Exit, String> {
    let args = parse::<ProducerArgs>(arguments)?.console;
    let mut words = args.flags("parse.key")?;
    words.push("--partitioner=murmur2".to_owned());
    args.servers.run_ottla("produce", words)
}

#[derive(Args, Debug)]
struct ConsumerArgs {
    #[command(flatten)]
    console: ConsoleArgs,
    #[arg(long)]
    from_beginning: bool,
    #[arg(long)]
    partition: Option<u32>,
    #[arg(long, requires = "partition", conflicts_with = "from_beginning")]
    offset: Option<String>,
    #[arg(long)]
    group: Option<String>,
    #[arg(long)]
    max_messages: Option<u64>,
    #[arg(long)]
    timeout_ms: Option<u32>,
    #[arg(long, default_value = "read_uncommitted", value_parser = ["read_uncommitted", "read_committed"])]
    isolation_level: String,
}

pub(super) fn consume(arguments: &[OsString]) -> Result<Exit, String> {
    let mut args: ConsumerArgs = parse(arguments)?;
    let properties = &mut args.console.command_property;
    // Without a group, nothing is committed.
    properties.retain(|it| args.group.is_some() || it != "enable.auto.commit=false");
    let is_committed = args.isolation_level == "read_committed"
        || properties.iter().any(|it| it == READ_COMMITTED);
    let start = match args.from_beginning {
        true => "earliest",
        false => args.offset.as_deref().unwrap_or("latest"),
    };
    let flags = [
        Some("--follow".to_owned()),
        Some("--quiet".to_owned()),
        Some("--allow-partial".to_owned()),
        Some("--null=null".to_owned()),
        Some(format!("--offset={start}")),
        args.partition.map(|index| format!("--partition={index}")),
        args.group.map(|group| format!("--group={group}")),
        (args.max_messages).map(|count| format!("--max-messages={count}")),
        args.timeout_ms.map(|ms| format!("--timeout-ms={ms}")),
        (!is_committed).then(|| "--uncommitted".to_owned()),
    ];
    let mut words = args.console.flags("print.key")?;
    words.extend(flags.into_iter().flatten());
    args.console.servers.run_ottla("consume", words)
}
