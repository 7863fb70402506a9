//! What the console and the commands that it runs exchange. Neither crate depends on the other.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use super::ClientConfig;
use super::schema_decoder::SchemaSource;
use ottla_runtime::shutdown::Shutdown;

/// What a command would otherwise take from its process.
pub struct Invocation {
    pub client: ClientConfig,
    pub schemas: Option<Arc<dyn SchemaSource>>,
    pub input: Vec<u8>,
    pub output: Box<dyn Write>,
    /// How long the command may take.
    pub limit: Duration,
    /// Ends the command at once.
    pub stop: Shutdown,
}

/// What a command has printed for people.
#[derive(Debug, Default)]
pub struct Printed {
    pub rows: Vec<Vec<String>>,
    pub notices: Vec<String>,
    /// Why records are missing from its output.
    pub gap: Option<String>,
}

/// A record of a command's input that the cluster has refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedRecord {
    /// Its place in the input, from 1.
    pub number: u64,
    pub reason: String,
}

/// A command that runs for the console.
/// A cause of failure that the console treats specially.
#[derive(Debug)]
pub enum Cause {
    /// The cluster has refused a record of the input.
    Record(RefusedRecord),
    /// The change could delete records, as the text says, and needs a confirmation.
    Unconfirmed(String),
}

/// Why a command has failed.
#[derive(Debug)]
pub struct Failure {
    /// What the command would have printed.
    pub reason: String,
    /// The cause, if the console treats it specially.
    pub cause: Option<Cause>,
}
