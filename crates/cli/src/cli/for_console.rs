//! The commands that the console runs inside a broker. So a form does exactly what the command below it does.

use clap::{CommandFactory, Parser};

use super::client_command::ClientCommand;
use super::exit::Exit;
use super::surroundings::{self, Invocation, Printed};

/// For the fuzz target of the forms: the parser that [`run`] uses.
#[doc(hidden)]
pub fn parser() -> clap::Command {
    ClientCommand::command()
}

/// Blocks. The error is the reason that the command would have printed.
pub fn run(words: &[String], invocation: Invocation) -> Result<Printed, String> {
    let command = ClientCommand::try_parse_from(words).map_err(|error| {
        let text = error.to_string();
        // The rest is about --help.
        text.split("\n\n")
            .next()
            .unwrap_or_default()
            .trim_start_matches("error: ")
            .to_owned()
    })?;
    let mut exit = Exit::Failure;
    let mut printed = surroundings::in_console(invocation, || {
        exit = command.run();
    });
    match exit {
        Exit::Success => Ok(printed),
        _ => Err(printed.notices.pop().unwrap_or_default()),
    }
}
