//! The commands that the console runs inside a broker. So a form does exactly what the command below it does.

use clap::{CommandFactory, Parser};

use super::client_command::ClientCommand;
use super::exit::Exit;
use super::surroundings::{self, Cause, Invocation, Printed};

/// For the fuzz target of the forms: the parser that [`run`] uses.
#[doc(hidden)]
pub fn parser() -> clap::Command {
    ClientCommand::command()
}

/// Why a command has failed.
#[derive(Debug)]
#[non_exhaustive]
pub struct Failure {
    /// What the command would have printed.
    pub reason: String,
    /// The cause, if the console treats it specially.
    pub cause: Option<Cause>,
}

/// Blocks. The error is the reason that the command would have printed.
pub fn run(words: &[String], invocation: Invocation) -> Result<Printed, String> {
    try_run(words, invocation).map_err(|failure| failure.reason)
}

/// As [`run`], with an error that the caller can act on.
pub fn try_run(words: &[String], invocation: Invocation) -> Result<Printed, Failure> {
    let command = ClientCommand::try_parse_from(words).map_err(|error| {
        let text = error.to_string();
        // The rest is about --help.
        let first = text.split("\n\n").next().unwrap_or_default();
        Failure {
            reason: first.trim_start_matches("error: ").to_owned(),
            cause: None,
        }
    })?;
    let mut exit = Exit::Failure;
    let (mut printed, cause) = surroundings::in_console(invocation, || {
        exit = command.run();
    });
    match exit {
        Exit::Success => Ok(printed),
        _ => Err(Failure {
            reason: printed.notices.pop().unwrap_or_default(),
            cause,
        }),
    }
}
