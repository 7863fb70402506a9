//! The command line of `ottla`, and all commands that need no server. `ottla` without a subcommand is `ottla serve`.
//!
//! This file lists the commands, and each has a file of its name.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | Which commands does `ottla-broker` run? | `node_command.rs` |
//! | What understands the command lines of other tools? | `hints.rs` has the hints; `shim.rs` is the shim for Kafka's tools in the drop-in image |
//! | Where do the commands of `ottla cluster` put a replica? | `planner.rs` in `ottla-controller`; `cluster/reassignment.rs` asks it, and carries the plan out |
//! | Which of flag, environment and profile names the cluster? | `connect/client_file.rs` |
//! | Which error gives which exit code? | `command_error.rs`; `exit.rs` has the codes, and prints errors as text or JSON |
//! | How does a command know that ACLs hide nothing from it? | `visibility.rs` |
//! | When may a voter be decommissioned? | `Voters::without` in `cluster/voters.rs` |
//! | Which commands does the console run? | `for_console.rs` |
//! | How is one topic restored from a backup? | `restore` reads its committed records, and writes them as a producer; `restore/groups.rs` translates the offsets of groups |
//! | Where does `--undo` find the previous offsets? | `group/undo.rs`, in the data of events |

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
mod command_error;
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
mod healthcheck;
mod hints;
mod json;
pub mod load;
pub mod log;
mod log_dirs;
mod metadata;
mod mirror;
pub mod node_command;
mod password;
mod place;
mod port;
pub mod printable;
mod produce;
mod profile;
mod progress;
mod quorum;
mod quota;
mod record_json;
mod registry;
mod remote;
mod restore;
mod retention_change;
mod schema;
mod shim;
mod signals;
mod surroundings;
mod table;
mod timestamp_unit;
mod topic;
mod transaction;
mod trash;
mod user;
mod visibility;

/// A Kafka-compatible broker in a single binary
#[derive(Debug, Parser)]
#[command(name = "ottla", version = ottla_telemetry::version::with_revision(), args_conflicts_with_subcommands = true)]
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
    /// Format data directories. Optional: `serve` formats empty directories automatically
    Format(FormatArgs),
    /// Validate, print or document the configuration, or check a Kafka cluster before a migration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Inspect the metadata log, or migrate metadata to and from Apache Kafka's controllers
    #[command(subcommand)]
    Metadata(MetadataCommand),
    /// Dump, verify and repair log segments
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Produce records to a topic from standard input, one per line
    Produce(produce::ProduceArgs),
    /// Consume records from topics and print them
    Consume(consume::ConsumeArgs),
    /// List, describe, create, alter, trim and delete topics
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Manage consumer, share and streams groups: show lag, reset offsets, delete groups
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Manage schema registry subjects: list, show, register, check and import schemas
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Mirror topics from another Kafka cluster with offsets preserved, for migration or disaster recovery
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    /// List and abort open transactions
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// Show cluster health, events and clients; change broker configs; reassign replicas; decommission nodes
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Manage the voters of the metadata quorum, or recover from the loss of a majority
    #[command(subcommand)]
    Quorum(quorum::QuorumCommand),
    /// Manage quotas for users, client IDs and IP addresses
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Manage access control lists (ACLs)
    #[command(subcommand)]
    Acl(acl::AclCommand),
    /// Manage SCRAM users and delegation tokens
    #[command(subcommand)]
    User(user::UserCommand),
    /// Manage profiles: named connection settings for several clusters
    #[command(subcommand)]
    Profile(profile::ProfileCommand),
    /// Back up a broker's data directories, online or offline
    Backup(backup::BackupArgs),
    /// Restore a full backup to a stopped broker, or a single topic to a running cluster
    Restore(restore::RestoreArgs),
    /// Manage tiered storage: verify it, adopt it after a restore, or discard orphaned segments
    #[command(subcommand)]
    Remote(remote::RemoteCommand),
    /// Inject faults into a test broker (`serve --ephemeral --faults`): failed requests, lost responses, node failures
    Fault(fault::FaultArgs),
    /// Generate CA, broker and client certificates for testing TLS and mTLS
    Certificates(certificates::CertificatesArgs),
    /// Check whether a running broker is ready. Exits 0 if it is, 1 otherwise
    Healthcheck {
        #[command(flatten)]
        config: ConfigArgs,
        /// Seconds to wait for a broker that is still starting
        #[arg(
            long,
            value_name = "SECONDS",
            default_value_t = 0,
            hide_default_value = true
        )]
        wait: u32,
    },
    /// Generate shell completions, for example: ottla completions bash > /etc/bash_completion.d/ottla
    Completions {
        /// Shell to generate completions for
        shell: Shell,
    },
    /// Generate man pages in a directory, for example /usr/local/share/man/man1
    Man {
        /// Output directory, which must exist
        dir: PathBuf,
    },
    /// Print the version
    Version {
        /// Print full build information as JSON
        #[arg(long)]
        json: bool,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Validate a properties file and list unknown, ignored and notable keys, and what an upgrade changes. Exits 1 if a
    /// broker would not start with it. With --migrate, check whether a running Kafka cluster can migrate to Ottla
    Check(config::CheckArgs),
    /// Print the effective value and source of every key, with secrets redacted
    Print(ConfigArgs),
    /// Print the configuration reference as Markdown
    Docs,
}

#[derive(Debug, Subcommand)]
enum MetadataCommand {
    /// Dump metadata log segments and snapshots as JSON lines. The output includes secrets
    Dump {
        /// Files to dump, such as `__cluster_metadata-0/00000000000000000000.log`
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Export the metadata of a stopped single node or quorum to Apache Kafka controllers. Writes one data directory
    /// per controller
    Export(ExportArgs),
    /// Roll a stopped node's directories back to Apache Kafka, whose controllers then run in place of the voters. Run
    /// this on every node in the cluster
    #[command(name = "rollback")]
    HandBack(ConfigArgs),
    /// Import metadata from Apache Kafka controllers and start a new quorum with it on this node. Stop the controllers
    /// and this node first
    Import(ImportArgs),
    /// Convert a stopped broker or voter back to a standalone node. Every partition in the cluster must have its only
    /// replica on this node
    Standalone(ConfigArgs),
}

/// Parses the command line and runs the command. The arguments have the code of the server.
pub fn run(on_node: RunOnNode, dry_run: DryRun) -> Exit {
    let words: Vec<_> = std::env::args_os().collect();
    shim::run(&words).unwrap_or_else(|| {
        exit::choose_format(&words);
        hints::parse(&words).map_or_else(|exit| exit, |cli| execute(cli, on_node, dry_run))
    })
}

fn execute(cli: Cli, on_node: RunOnNode, dry_run: DryRun) -> Exit {
    match cli.command.unwrap_or(Command::Serve(cli.serve)) {
        Command::Serve(mut args) => {
            if args.schema_registry {
                let address = container::registry_address(args.ephemeral);
                args.config.overrides.insert(
                    0,
                    format!("{}={address}", ottla_config::schema_registry::KEY),
                );
            }
            if args.console {
                args.config
                    .overrides
                    .insert(0, format!("{}=true", ottla_config::console::KEY));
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
        Command::Log(command) => log::run(command, on_node),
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
        Command::Profile(command) => profile::run(&command),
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
        Command::Version { json: true } => print(&ottla_telemetry::version::json()),
        Command::Version { json: false } => print(&format!(
            "ottla {}\n",
            ottla_telemetry::version::with_revision()
        )),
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
