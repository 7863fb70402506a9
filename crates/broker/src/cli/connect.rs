//! What the commands that talk to a cluster have in common: the flags of the connection, the runtime, errors and exit codes.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::pin::Pin;

use clap::Args;
use thiserror::Error;

use super::exit::{Exit, fail};
use super::load::read;
use super::printable::printable;
use crate::client::{Client, ClientConfig, ClientError};
use crate::config::Endpoint;

/// The address without flag, variable and file.
const DEFAULT_SERVER: &str = "localhost:9092";
/// The port of an address that has none.
const DEFAULT_PORT: u16 = 9092;
const HEADING: &str = "Connection";
/// Default of `--bootstrap-server`.
const SERVER_VARIABLE: &str = "OTTLA_BOOTSTRAP_SERVER";
/// Default of `--command-config`.
const CONFIG_VARIABLE: &str = "OTTLA_COMMAND_CONFIG";

/// How to reach a cluster.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct ConnectArgs {
    /// Brokers to ask for the others, as HOST:PORT; several are separated by commas. The default is
    /// $OTTLA_BOOTSTRAP_SERVER, or localhost:9092
    #[arg(short = 'b', long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = endpoint, help_heading = HEADING)]
    bootstrap_server: Vec<Endpoint>,
    /// Properties file of a Kafka client with security.protocol, sasl.* and ssl.* keys. The default is
    /// $OTTLA_COMMAND_CONFIG
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    command_config: Option<PathBuf>,
}

/// Flags of the commands that administer a cluster.
#[derive(Args, Clone, Debug)]
pub(super) struct Common {
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    /// Print one JSON object per line
    #[arg(long)]
    pub(super) json: bool,
}

/// Why a command fails.
#[derive(Debug, Error)]
pub(super) enum CommandError {
    /// The cluster refuses or does not answer.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Standard input or output.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The command line or a file cannot be used.
    #[error("{0}")]
    Config(String),
    /// Anything else; the text says what to do.
    #[error("{0}")]
    Failed(String),
    /// A signal has ended the work before it was complete.
    #[error("{0}")]
    Interrupted(String),
}

impl CommandError {
    fn exit(&self) -> Exit {
        match self {
            Self::Config(_) => Exit::Config,
            Self::Client(_) | Self::Io(_) | Self::Failed(_) => Exit::Failure,
            Self::Interrupted(_) => Exit::Signal(130),
        }
    }
}

/// Connects and runs a command. A closed pipe is not an error.
pub(super) fn run<F>(args: &ConnectArgs, command: impl FnOnce(Client) -> F) -> Exit
where
    F: Future<Output = Result<Exit, CommandError>>,
{
    run_boxed(args, Box::new(|client| Box::pin(command(client))))
}

/// A running command of any type.
type Running<'a> = Pin<Box<dyn Future<Output = Result<Exit, CommandError>> + 'a>>;

/// [`run`], compiled once for all commands.
fn run_boxed<'a>(args: &ConnectArgs, command: Box<dyn FnOnce(Client) -> Running<'a> + 'a>) -> Exit {
    let outcome = config(args).and_then(|config| {
        // Responses are read on the worker while this thread formats and writes.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let outcome = runtime.block_on(async { command(Client::connect(config).await?).await });
        // A thread may still wait for standard input.
        runtime.shutdown_background();
        outcome
    });
    match outcome {
        Ok(exit) => exit,
        Err(CommandError::Io(error)) if error.kind() == ErrorKind::BrokenPipe => Exit::Success,
        Err(error) => fail(error.exit(), &printable(&error.to_string())),
    }
}

/// An address with or without a port.
fn endpoint(text: &str) -> Result<Endpoint, String> {
    match text.contains(':') {
        true => Endpoint::parse(text),
        false => Endpoint::parse(&format!("{text}:{DEFAULT_PORT}")),
    }
}

fn config(args: &ConnectArgs) -> Result<ClientConfig, CommandError> {
    let variable = |name| std::env::var(name).ok().filter(|text| !text.is_empty());
    let addresses = |text: &str| text.split(',').map(endpoint).collect();
    let mut bootstrap = Some(args.bootstrap_server.clone()).filter(|given| !given.is_empty());
    if let Some(text) = variable(SERVER_VARIABLE).filter(|_| bootstrap.is_none()) {
        let parsed: Result<Vec<_>, String> = addresses(&text);
        bootstrap = Some(
            parsed.map_err(|error| CommandError::Config(format!("{SERVER_VARIABLE}: {error}")))?,
        );
    }
    let file = args.command_config.clone();
    let file = file.or_else(|| variable(CONFIG_VARIABLE).map(PathBuf::from));
    let mut config = match file {
        None => ClientConfig::plaintext(bootstrap.unwrap_or_default()),
        Some(path) => {
            let failed = |error: &dyn std::fmt::Display| {
                CommandError::Config(format!("{}: {error}", path.display()))
            };
            let bytes = read(&path).map_err(|error| failed(&error))?;
            ClientConfig::parse(&bytes, bootstrap, &|name| std::env::var(name).ok(), &read)
                .map_err(|error| failed(&error))?
        }
    };
    for warning in config.warnings() {
        eprintln!("ottla: warning: {}", printable(warning));
    }
    if config.bootstrap.is_empty() {
        config.bootstrap = vec![Endpoint::parse(DEFAULT_SERVER).map_err(CommandError::Config)?];
    }
    Ok(config)
}
