//! The command `ottla`. The crate `ottla-cli` parses the command line and has most commands. This module has those that
//! need the code of the server.

use std::process::ExitCode;
use std::sync::Arc;

pub use ottla_cli::exit::Exit;
use ottla_cli::exit::fail;
use ottla_cli::node_command::{NewPassword, NodeCommand};
use ottla_storage::fs::{Fs, OsFs};

use crate::server::add_user_to_stopped;
use ottla_config::BrokerConfig;
use ottla_runtime::clock::{Clock, SystemClock};

mod controller_migration;
mod dry_run;
mod ephemeral;
mod format;
mod local_cluster;
mod log_dump;
mod quorum;
mod serve;

/// Parses the command line and runs the command.
pub fn run() -> ExitCode {
    ottla_telemetry::version::set_revision(option_env!("OTTLA_REVISION"));
    ottla_cli::run(run_on_node, |config| Some(dry_run::run(config))).into()
}

fn run_on_node(command: NodeCommand) -> Exit {
    match command {
        NodeCommand::Serve(args)
            if (args.nodes.is_some() || args.faults) && args.node_dir.is_none() =>
        {
            local_cluster::run(&args)
        }
        NodeCommand::Serve(args) => match serve::run(&args) {
            Exit::Config if !args.ephemeral => controller_migration::missing_voters(&args.config)
                .map_or(Exit::Config, |advice| fail(Exit::Config, &advice)),
            exit => exit,
        },
        NodeCommand::DumpLog(args) => {
            ottla_cli::log::exit_of(log_dump::run(&args.paths, args.print_data_log, args.json))
        }
        NodeCommand::Format(args) => format::run(args),
        NodeCommand::ExportMetadata(args) => controller_migration::export(&args),
        NodeCommand::ImportMetadata(args) => controller_migration::import(&args),
        NodeCommand::MakeStandalone(config) => controller_migration::standalone(&config),
        NodeCommand::LeaveQuorum(config) => quorum::leave(&config),
        NodeCommand::RecoverQuorum {
            config,
            execute,
            transactions,
        } => quorum::recover(&config, execute, transactions),
        NodeCommand::AddUser(config, user) => add_user(&config.into(), &user),
    }
}

fn add_user(config: &Arc<BrokerConfig>, new: &NewPassword) -> Exit {
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let Err(error) = add_user_to_stopped(
        &fs,
        config,
        &clock,
        &new.user,
        new.mechanism,
        new.password.reveal(),
    ) else {
        return Exit::Success;
    };
    match serve::exit_code(&error) {
        Exit::Locked => fail(
            Exit::Locked,
            &format!("{error}; stop a single node before you run this command"),
        ),
        exit => fail(exit, &error.to_string()),
    }
}
