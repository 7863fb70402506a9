//! The command line. `ottla` without a subcommand is `ottla serve`.

use std::path::PathBuf;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use self::exit::Exit;
use self::node_command::{
    ConfigArgs, DryRun, ExportArgs, FormatArgs, ImportArgs, NodeCommand, RunOnNode, ServeArgs,
};

mod acl;
mod backup;
mod backup_metadata;
mod bucket;
mod certificates;
mod client_command;
mod cluster;
mod config;
mod configs;
pub mod connect;
mod consume;
mod container;
pub mod data_owner;
mod download;
mod escapes;
pub mod exit;
pub mod fault;
pub mod for_console;
mod group;
mod habits;
mod healthcheck;
mod json;
pub mod load;
mod log;
mod metadata;
mod mirror;
pub mod node_command;
mod password;
mod place;
mod port;
pub mod printable;
mod produce;
mod progress;
mod quorum;
mod quota;
mod record_json;
mod registry;
mod remote;
mod restore;
mod schema;
mod signals;
mod stand_in;
pub mod surroundings;
mod table;
mod timestamp_unit;
mod topic;
mod transaction;
mod user;

/// A Kafka-compatible broker in a single binary
#[derive(Debug, Parser)]
#[command(name = "ottla", version = crate::version::with_revision(), args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    serve: ServeArgs,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the broker (the default)
    Serve(ServeArgs),
    /// Format data directories. This step is optional, because `serve` formats new directories itself
    Format(FormatArgs),
    /// Check, print or document the configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Inspect the metadata log, or move the metadata between a node and the controllers of a cluster
    #[command(subcommand)]
    Metadata(MetadataCommand),
    /// Inspect log files, check and repair them
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Write each line of standard input to a topic
    Produce(produce::ProduceArgs),
    /// Print the records of topics
    Consume(consume::ConsumeArgs),
    /// List, describe, create, alter, trim and delete topics
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// List and describe consumer, share and streams groups with their lag, change their offsets, and delete them
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// List, show, register, check and import the schemas of a schema registry
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Copy the topics of another Kafka cluster with the same offsets, and take them over
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    /// List open transactions and abort them
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// Show the health, the events and the clients of a cluster, change the configs of its brokers, and move replicas
    /// between brokers
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Show and change the voters of the metadata quorum, or recover after most of them are lost
    #[command(subcommand)]
    Quorum(quorum::QuorumCommand),
    /// List, set and remove quotas of users, client ids and IP addresses
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// List, add and remove access control lists
    #[command(subcommand)]
    Acl(acl::AclCommand),
    /// List, add and remove users with SCRAM passwords
    #[command(subcommand)]
    User(user::UserCommand),
    /// Back up the data directories of a running or a stopped broker
    Backup(backup::BackupArgs),
    /// Restore a whole backup to a stopped broker, or one of its topics to a running cluster
    Restore(restore::RestoreArgs),
    /// Check the remote tier of tiered storage, take it over after a restore, or discard a topic's segments
    #[command(subcommand)]
    Remote(remote::RemoteCommand),
    /// Make a broker of `serve --ephemeral --faults` refuse requests, lose responses or lose a node
    Fault(fault::FaultArgs),
    /// Create certificates to try out TLS: one each for a CA, a broker and a client
    Certificates(certificates::CertificatesArgs),
    /// Check whether a running broker is ready; exits with 0 if it is, 1 if not
    Healthcheck {
        #[command(flatten)]
        config: ConfigArgs,
        /// Wait up to this many seconds for a broker that is still starting
        #[arg(
            long,
            value_name = "SECONDS",
            default_value_t = 0,
            hide_default_value = true
        )]
        wait: u32,
    },
    /// Print a completion script for a shell, for example: ottla completions bash > /etc/bash_completion.d/ottla
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Write a manual page for each command to a directory, for example /usr/local/share/man/man1
    Man {
        /// An existing directory
        dir: PathBuf,
    },
    /// Print the version
    Version {
        /// Print all build information as JSON
        #[arg(long)]
        json: bool,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// List the keys in a properties file that are unknown, are ignored or need attention. Exits with 1 if a broker
    /// would not start with this file. With --move-in, also check whether a running cluster can move to Ottla
    Check(config::CheckArgs),
    /// Print every key with its value and its source; secrets are hidden
    Print(ConfigArgs),
    /// Print the reference of all keys as Markdown
    Docs,
}

#[derive(Debug, Subcommand)]
enum MetadataCommand {
    /// Print the records of metadata log segments and snapshots as JSON lines, including secrets
    Dump {
        /// Files such as `__cluster_metadata-0/00000000000000000000.log`
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Hand the metadata of a stopped single node or quorum over to Apache Kafka's controllers. The command writes a
    /// data directory for each controller
    Export(ExportArgs),
    /// Prepare the directories of a stopped node for Apache Kafka, whose controllers then run where the voters ran. Run
    /// it on all nodes of the cluster
    HandBack(ConfigArgs),
    /// Take over the metadata of Apache Kafka's controllers. The controllers and this node must be stopped. This node
    /// then starts a new quorum with the metadata
    Import(ImportArgs),
    /// Turn a stopped broker or voter into a single node again. All partitions of the cluster must be on this node,
    /// with no replicas on other brokers
    Standalone(ConfigArgs),
}

/// Parses the command line and runs the command.
#[deprecated(note = "use `run_with`, with which the check of a migration can try a start")]
pub fn run(on_node: RunOnNode) -> Exit {
    run_with(on_node, |_| None)
}

/// Parses the command line and runs the command. The arguments have the code of the server.
pub fn run_with(on_node: RunOnNode, dry_run: DryRun) -> Exit {
    let words: Vec<_> = std::env::args_os().collect();
    stand_in::run(&words).unwrap_or_else(|| execute(habits::parse(&words), on_node, dry_run))
}

fn execute(cli: Cli, on_node: RunOnNode, dry_run: DryRun) -> Exit {
    match cli.command.unwrap_or(Command::Serve(cli.serve)) {
        Command::Serve(mut args) => {
            if args.schema_registry {
                let address = container::registry_address(args.ephemeral);
                args.config.overrides.insert(
                    0,
                    format!("{}={address}", crate::config::schema_registry::KEY),
                );
            }
            if args.console {
                args.config
                    .overrides
                    .insert(0, format!("{}=true", crate::config::console::KEY));
            }
            if let Some(port) = args.port {
                match port::overrides(&args, port) {
                    Ok(own) => args.config.overrides = [own, args.config.overrides].concat(),
                    Err(reason) => return exit::fail(Exit::Config, &reason),
                }
            }
            on_node(NodeCommand::Serve(args))
        }
        Command::Format(args) => on_node(NodeCommand::Format(args)),
        Command::Config(ConfigCommand::Check(args)) => config::check(&args, dry_run),
        Command::Config(ConfigCommand::Print(args)) => config::print(&args),
        Command::Config(ConfigCommand::Docs) => config::docs(),
        Command::Metadata(MetadataCommand::Dump { files }) => metadata::dump(&files),
        Command::Metadata(MetadataCommand::Export(args)) => {
            on_node(NodeCommand::ExportMetadata(args))
        }
        Command::Metadata(MetadataCommand::HandBack(config)) => {
            on_node(NodeCommand::ExportMetadata(ExportArgs::in_place(config)))
        }
        Command::Metadata(MetadataCommand::Import(args)) => {
            on_node(NodeCommand::ImportMetadata(args))
        }
        Command::Metadata(MetadataCommand::Standalone(args)) => {
            on_node(NodeCommand::MakeStandalone(args))
        }
        Command::Log(command) => log::run(command),
        Command::Produce(args) => produce::run(&args),
        Command::Consume(args) => consume::run(&args),
        Command::Topic(command) => topic::run(command),
        Command::Group(command) => group::run(command),
        Command::Schema(command) => schema::run(&command),
        Command::Mirror(command) => mirror::run(&command),
        Command::Transaction(command) => transaction::run(&command),
        Command::Cluster(command) => cluster::run(&command),
        Command::Quorum(command) => quorum::run(&command, on_node),
        Command::Quota(command) => quota::run(&command),
        Command::Acl(command) => acl::run(command),
        Command::User(command) => user::run(command, on_node),
        Command::Backup(args) => backup::run(&args),
        Command::Restore(args) => restore::run(&args),
        Command::Remote(command) => remote::run(&command),
        Command::Fault(args) => fault::run(&args),
        Command::Certificates(args) => certificates::run(&args),
        Command::Healthcheck { config, wait } => healthcheck::run(&config, wait),
        Command::Completions { shell } => print(&completions(shell)),
        Command::Man { dir } => match clap_mangen::generate_to(Cli::command(), &dir) {
            Ok(()) => Exit::Success,
            Err(error) => exit::fail(
                Exit::Failure,
                &format!("cannot write to {}: {error}", dir.display()),
            ),
        },
        Command::Version { json: true } => print(&crate::version::json()),
        Command::Version { json: false } => {
            print(&format!("ottla {}\n", crate::version::with_revision()))
        }
    }
}

fn completions(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "ottla", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// Writes to standard output. A closed pipe is not an error.
pub fn print(text: &str) -> Exit {
    use std::io::{ErrorKind, Write};
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        Ok(()) => Exit::Success,
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Exit::Success,
        Err(error) => exit::fail(
            Exit::Failure,
            &format!("cannot write to standard output: {error}"),
        ),
    }
}
