//! What the console and the commands exchange. The commands are a higher layer, so the program hands them in.

use std::io::Write;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::client::ClientConfig;
use crate::client::schema_decoder::SchemaSource;
use crate::shutdown::Shutdown;

/// What a command would otherwise take from its process.
pub(crate) struct Invocation {
    pub(crate) client: ClientConfig,
    pub(crate) schemas: Option<Arc<dyn SchemaSource>>,
    pub(crate) input: Vec<u8>,
    pub(crate) output: Box<dyn Write>,
    /// How long the command may take.
    pub(crate) limit: Duration,
    /// Ends the command at once.
    pub(crate) stop: Shutdown,
}

/// What a command has printed for people.
#[derive(Debug, Default)]
pub(crate) struct Printed {
    pub(crate) rows: Vec<Vec<String>>,
    pub(crate) notices: Vec<String>,
    /// Why records are missing from its output.
    pub(crate) gap: Option<String>,
}

/// Runs a command with these arguments. Blocks.
type Commands = fn(&[String], Invocation) -> Result<Printed, String>;

static COMMANDS: OnceLock<Commands> = OnceLock::new();

pub(crate) fn provide(commands: Commands) {
    COMMANDS.get_or_init(|| commands);
}

pub(super) fn run(words: &[String], invocation: Invocation) -> Result<Printed, String> {
    COMMANDS
        .get()
        .ok_or("the console works only in the program ottla")?(words, invocation)
}
