//! The commands that start a node or open its data directories as a node does. They are parsed here with all others, and
//! `ottla-broker` runs them.

use std::path::PathBuf;

use clap::Args;
use ottla_protocol::ids::BrokerId;

use super::exit::Exit;
use crate::config::{BrokerConfig, Endpoint};
use crate::metadata::record::{MetadataVersion, UserScramCredentialRecord};

/// A command that needs the code of the server.
#[derive(Debug)]
pub enum NodeCommand {
    Serve(ServeArgs),
    Format(FormatArgs),
    ExportMetadata(ExportArgs),
    ImportMetadata(ImportArgs),
    MakeStandalone(ConfigArgs),
    LeaveQuorum(ConfigArgs),
    RecoverQuorum {
        config: ConfigArgs,
        execute: bool,
        transactions: Option<OpenTransactions>,
    },
    /// Writes a user into the metadata log of a stopped single node. It prints only errors.
    AddUser(Box<BrokerConfig>, UserScramCredentialRecord),
}

/// What a recovery of the quorum does with the transactions that have not ended.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenTransactions {
    /// Abort them, and fence their producers. Choose this if any broker was restored from a backup of a running cluster
    Abort,
    /// Let the coordinators finish them. Choose this if no broker was restored, or if the whole cluster was stopped for
    /// its backups
    Keep,
}

/// Runs such a command.
pub type RunOnNode = fn(NodeCommand) -> Exit;

/// Starts a node on a copy of its files, and returns the message with which it fails. `None` if it cannot try.
pub type DryRun = fn(&BrokerConfig) -> Option<Result<(), String>>;

#[derive(Args, Clone, Debug, Default)]
pub struct ServeArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Run a temporary broker for tests. The broker keeps its data in memory and removes it when it stops. It listens
    /// on free ports, and prints their addresses as a line of JSON when it is ready. It reads a properties file only if
    /// --config names one
    #[arg(long)]
    pub ephemeral: bool,
    /// With --ephemeral: run a cluster of N processes on the loopback address. Its topics have up to three replicas
    #[arg(long, value_name = "N", requires = "ephemeral", value_parser = clap::value_parser!(u8).range(2..=9))]
    pub nodes: Option<u8>,
    /// Listen on this port instead of 9092, for example beside Apache Kafka. If port 9404 is taken too, the status page
    /// gets a free one. With --ephemeral, further nodes take the ports after it, and the status page gets a free port
    /// unless this one is 9092
    #[arg(long, conflicts_with = "config", value_parser = clap::value_parser!(u16).range(1..=65_000))]
    pub port: Option<u16>,
    /// With --ephemeral: let a test kill nodes and make requests fail. See `ottla fault`
    #[arg(long, requires = "ephemeral")]
    pub faults: bool,
    /// Run as one of the processes that --nodes and --faults start, in this directory of theirs
    #[arg(
        long,
        requires = "ephemeral",
        conflicts_with = "stop_with_stdin",
        hide = true
    )]
    pub node_dir: Option<PathBuf>,
    /// Also run a schema registry, on 127.0.0.1:8081, in a container on :8081, or with --ephemeral on a free port.
    /// For another address, set ottla.schema.registry.listener instead
    #[arg(long)]
    pub schema_registry: bool,
    /// Let visitors of the status page write records, and change topics and groups. It is the same as
    /// ottla.http.console.enable=true, and the default with --ephemeral
    #[arg(long)]
    pub console: bool,
    /// Stop when standard input is closed, so that the broker does not outlive the program that started it
    #[arg(long)]
    pub stop_with_stdin: bool,
}

/// Where the configuration comes from.
#[derive(Args, Clone, Debug, Default)]
pub struct ConfigArgs {
    /// Properties file with Apache Kafka's keys. The default is the first of these files that exists:
    /// ./server.properties, /etc/ottla/server.properties, /mnt/shared/config/server.properties
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set one key. This takes precedence over the file and the KAFKA_* variables. Repeatable
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub overrides: Vec<String>,
    /// Fail if keys are unknown, removed or unsupported
    #[arg(long)]
    pub strict: bool,
}

/// Arguments of `ottla format`.
#[derive(Args, Debug)]
pub struct FormatArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Cluster id, usually 22 characters of base64 as in Apache Kafka. By default the command generates one
    #[arg(short = 't', long, value_name = "ID", allow_hyphen_values = true)]
    pub cluster_id: Option<String>,
    /// Skip directories that are already formatted
    #[arg(short = 'g', long)]
    pub ignore_formatted: bool,
    /// Create a user, as SCRAM-SHA-256=[name=alice,password=SECRET] or SCRAM-SHA-512=[...]; can be repeated
    #[arg(short = 'S', long, value_name = "CREDENTIAL")]
    pub add_scram: Vec<String>,
    /// The oldest release of Apache Kafka that must be able to open the directories, such as 4.1. Features of later
    /// releases stay disabled [default: 4.4]
    #[arg(short = 'r', long, value_name = "RELEASE", value_parser = release)]
    pub release_version: Option<MetadataVersion>,
    /// Accepted for scripts written for kafka-storage; a node always starts as the only controller
    #[arg(short = 's', long, hide = true)]
    pub standalone: bool,
}

/// Arguments of `ottla metadata export`.
#[derive(Args, Clone, Debug)]
pub struct ExportArgs {
    /// The node.id and address of each controller, such as 101@controller-1:9093, separated by commas. A cluster
    /// usually has three controllers
    #[arg(long, value_name = "ID@HOST:PORT,...", required = true)]
    pub voters: String,
    /// Export even if the trash contains deleted topics. The node deletes them permanently when it starts as a member
    /// of the cluster
    #[arg(long)]
    pub empty_trash: bool,
    /// A new directory. The command creates a data directory for each controller in it, named after the controller's id
    pub dir: PathBuf,
    #[command(flatten)]
    pub config: ConfigArgs,
}

impl ExportArgs {
    /// Those of `ottla metadata hand-back`, which exports to the node's own directory.
    pub(super) fn in_place(config: ConfigArgs) -> Self {
        Self {
            voters: String::new(),
            empty_trash: false,
            dir: PathBuf::new(),
            config,
        }
    }

    /// The command line takes no empty path.
    pub fn is_in_place(&self) -> bool {
        self.dir.as_os_str().is_empty()
    }
}

/// Arguments of `ottla metadata import`.
#[derive(Args, Clone, Debug)]
pub struct ImportArgs {
    /// The data directories of the stopped controllers, or copies of these directories. Give those of all controllers,
    /// or at least those of a majority
    #[arg(required = true, value_name = "DIR")]
    pub dirs: Vec<PathBuf>,
    #[command(flatten)]
    pub config: ConfigArgs,
}

/// The `metadata.version` for a release such as `4.1`, or for the name of a level such as `4.1-IV0`.
fn release(text: &str) -> Result<MetadataVersion, String> {
    MetadataVersion::from_name(text).ok_or_else(|| {
        let (first, last) = (MetadataVersion::MINIMUM, MetadataVersion::MAXIMUM);
        format!("no such release, they go from {first} to {last}")
    })
}

/// Parses `id@host:port`.
pub fn voter(text: &str) -> Result<(BrokerId, Endpoint), String> {
    let wrong = || format!("{text:?} is not like 101@controller-1:9093, id@host:port");
    let (id, address) = text.split_once('@').ok_or_else(wrong)?;
    let id = id.parse().ok().filter(|id| *id >= 0).ok_or_else(wrong)?;
    let endpoint = Endpoint::parse(address).map_err(|_| wrong())?;
    if endpoint.is_wildcard() || endpoint.port == 0 {
        return Err(format!("nobody can connect to {endpoint}"));
    }
    Ok((BrokerId(id), endpoint))
}
