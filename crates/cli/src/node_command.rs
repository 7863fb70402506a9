//! The commands that start a node or open its data directories as a node does. They are parsed here with all others, and
//! `ottla-broker` runs them.

use std::path::PathBuf;

use clap::Args;
use ottla_config::{BrokerConfig, Endpoint, Password};
use ottla_metadata::record::MetadataVersion;
use ottla_protocol::ids::BrokerId;

use super::exit::Exit;

/// A command that needs the code of the server.
#[derive(Debug)]
pub enum NodeCommand {
    Serve(ServeArgs),
    Format(FormatArgs),
    /// It decodes the records of the coordinators.
    DumpLog(DumpArgs),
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
    AddUser(Box<BrokerConfig>, NewPassword),
}

/// The password for a SCRAM user, who may exist.
#[derive(Debug)]
pub struct NewPassword {
    /// The user's name.
    pub user: String,
    /// The mechanism that was asked for, as `ScramMechanism.type`.
    pub mechanism: Option<i8>,
    /// The password.
    pub password: Password,
}

/// What a recovery of the quorum does with the transactions that have not ended.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenTransactions {
    /// Abort them and fence their producers. Use this if any broker was restored from an online backup
    Abort,
    /// Let the coordinators complete them. Use this if no broker was restored, or if the whole cluster was stopped for
    /// its backups
    Keep,
}

#[derive(Args, Debug)]
pub struct DumpArgs {
    /// Also print the records, decoding those of __consumer_offsets, __share_group_state, __remote_log_metadata and
    /// the metadata log
    #[arg(long)]
    pub print_data_log: bool,
    /// Print one JSON object per line
    #[arg(long)]
    pub json: bool,
    /// Segments, indexes, snapshots and checkpoints, or directories that contain them
    #[arg(required = true)]
    pub paths: Vec<PathBuf>,
}

/// Runs such a command.
pub type RunOnNode = fn(NodeCommand) -> Exit;

/// Starts a node on a copy of its files, and returns the message with which it fails. `None` if it cannot try.
pub type DryRun = fn(&BrokerConfig) -> Option<Result<(), String>>;

#[derive(Args, Clone, Debug, Default)]
pub struct ServeArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Run a throwaway broker for tests. It keeps data in memory, discards it on exit, listens on free ports and prints
    /// their addresses as one JSON line when ready. It reads a properties file only with --config
    #[arg(long)]
    pub ephemeral: bool,
    /// With --ephemeral: run an N-node cluster on loopback, one process per node. Topics get up to three replicas
    #[arg(long, value_name = "N", requires = "ephemeral", value_parser = clap::value_parser!(u8).range(2..=9))]
    pub nodes: Option<u8>,
    /// Listen on this port instead of 9092, for example to run alongside Apache Kafka. If 9404 is also taken, the
    /// status page uses a free port. With --ephemeral, additional nodes use the following ports, and the status page
    /// uses a free port unless this one is 9092
    #[arg(long, conflicts_with = "config", value_parser = clap::value_parser!(u16).range(1..=65_000))]
    pub port: Option<u16>,
    /// With --ephemeral: enable fault injection, so tests can kill nodes and fail requests. See `ottla fault`
    #[arg(long, requires = "ephemeral")]
    pub faults: bool,
    /// Internal: run as a child process of --nodes or --faults, in this directory
    #[arg(
        long,
        requires = "ephemeral",
        conflicts_with = "stop_with_stdin",
        hide = true
    )]
    pub node_dir: Option<PathBuf>,
    /// Also run a schema registry on 127.0.0.1:8081 (:8081 in a container, a free port with --ephemeral). For another
    /// address, set ottla.schema.registry.listener instead
    #[arg(long)]
    pub schema_registry: bool,
    /// Enable the web console, which lets status page users produce records and manage topics and groups. Same as
    /// ottla.http.console.enable=true; on by default with --ephemeral
    #[arg(long)]
    pub console: bool,
    /// Shut down when standard input closes, so the broker does not outlive its parent process
    #[arg(long)]
    pub stop_with_stdin: bool,
}

/// Where the configuration comes from.
#[derive(Args, Clone, Debug, Default)]
pub struct ConfigArgs {
    /// Kafka-style properties file. Defaults to the first that exists of ./server.properties,
    /// /etc/ottla/server.properties and /mnt/shared/config/server.properties
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set a key, overriding the file and KAFKA_* environment variables; repeatable
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub overrides: Vec<String>,
    /// Fail on unknown, removed or unsupported keys
    #[arg(long)]
    pub strict: bool,
}

/// Arguments of `ottla format`.
#[derive(Args, Debug)]
#[command(infer_long_args = true)]
pub struct FormatArgs {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Cluster ID, usually 22 base64 characters as in Apache Kafka. Generated by default
    #[arg(short = 't', long, value_name = "ID", allow_hyphen_values = true)]
    pub cluster_id: Option<String>,
    /// Skip directories that are already formatted
    #[arg(short = 'g', long)]
    pub ignore_formatted: bool,
    /// Create a SCRAM user, as SCRAM-SHA-256=[name=alice,password=SECRET] or SCRAM-SHA-512=[...]; repeatable
    #[arg(short = 'S', long, value_name = "CREDENTIAL")]
    pub add_scram: Vec<String>,
    /// Oldest Apache Kafka release that must be able to open the directories, such as 4.1. Newer features stay disabled
    /// [default: 4.4]
    #[arg(short = 'r', long, value_name = "RELEASE", value_parser = release)]
    pub release_version: Option<MetadataVersion>,
    /// Start with this level of a feature instead of the release's default, such as transaction.version=1; repeatable
    #[arg(short = 'f', long, value_name = "NAME=LEVEL", value_parser = feature)]
    pub feature: Vec<(String, i16)>,
    /// As in kafka-storage. It has no effect: without other nodes in controller.quorum.voters, a node is the only controller
    #[arg(short = 's', long, group = "quorum")]
    pub standalone: bool,
    /// As in kafka-storage. It has no effect, and a controller needs controller.quorum.voters with it
    #[arg(short = 'N', long, group = "quorum")]
    pub no_initial_controllers: bool,
    /// As in kafka-storage, but other nodes must also be in controller.quorum.voters. Directory IDs are ignored
    #[arg(short = 'I', long, value_name = "ID@HOST:PORT:DIRECTORY,...", group = "quorum", value_delimiter = ',', value_parser = initial_controller)]
    pub initial_controllers: Vec<(i32, String)>,
    /// Same as --config
    #[arg(short = 'c', value_name = "FILE", conflicts_with = "config")]
    pub config_file: Option<PathBuf>,
}

/// Arguments of `ottla metadata export`.
#[derive(Args, Clone, Debug)]
pub struct ExportArgs {
    /// Comma-separated node.id and address of each controller, such as 101@controller-1:9093. Most clusters have three
    #[arg(long, value_name = "ID@HOST:PORT,...", required = true)]
    pub voters: String,
    /// Export even if the trash holds deleted topics. They are permanently deleted when the node joins the cluster
    #[arg(long)]
    pub empty_trash: bool,
    /// New output directory. It gets one data directory per controller, named after the controller's ID
    pub dir: PathBuf,
    #[command(flatten)]
    pub config: ConfigArgs,
}

impl ExportArgs {
    /// Those of `ottla metadata rollback`, which exports to the node's own directory.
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
    /// Data directories of the stopped controllers, or copies of them. Pass all of them, or at least a majority
    #[arg(required = true, value_name = "DIR")]
    pub dirs: Vec<PathBuf>,
    #[command(flatten)]
    pub config: ConfigArgs,
}

fn feature(text: &str) -> Result<(String, i16), &'static str> {
    let parsed = text
        .split_once('=')
        .and_then(|(name, level)| Some((name.trim().to_owned(), level.trim().parse().ok()?)));
    parsed.ok_or("expected a feature and its level, such as transaction.version=1")
}

/// The id and the address in `id@host:port:directory`.
fn initial_controller(text: &str) -> Result<(i32, String), &'static str> {
    let parsed = text.trim().split_once('@').and_then(|(id, rest)| {
        let (address, _directory) = rest.rsplit_once(':')?;
        address
            .contains(':')
            .then_some((id.parse().ok()?, address.to_owned()))
    });
    parsed.ok_or("expected id@host:port:directory")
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
