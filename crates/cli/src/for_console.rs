//! The commands that the console runs inside a broker. So a form does exactly what the command below it does.

use clap::{CommandFactory, Parser};
use ottla_client::invocation::{Failure, Invocation, Printed};

use super::client_command::ClientCommand;
use super::exit::Exit;
use super::surroundings;

/// For the fuzz target of the forms: the parser that [`run`] uses.
pub fn parser() -> clap::Command {
    ClientCommand::command()
}

/// Blocks.
pub fn run(words: &[String], invocation: Invocation) -> Result<Printed, Failure> {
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
