//! Names of topics that come from a file, as in `ottla topic create $(cat topics.txt)`.
//!
//! Editors add a byte-order mark and carriage returns, which the shell keeps. No topic can have them in its name, so they
//! are removed. Groups and users can, so their names stay as they are.

use std::any::TypeId;
use std::convert::Infallible;
use std::ffi::OsString;

use clap::{Arg, Command};

/// The ids of the arguments that name topics.
const TOPICS: [&str; 4] = ["topic", "topics", "flagged_topic", "flagged_topics"];
const BYTE_ORDER_MARK: char = '\u{feff}';

/// `command` and its subcommands, with arguments that trim the names of topics.
pub(super) fn trimming_topics(command: Command) -> Command {
    let trimming = |argument: Arg| {
        let is_text = argument.get_value_parser().type_id() == TypeId::of::<String>();
        if is_text && TOPICS.contains(&argument.get_id().as_str()) {
            argument.value_parser(trimmed)
        } else {
            argument
        }
    };
    command.mut_args(trimming).mut_subcommands(trimming_topics)
}

fn trimmed(name: &str) -> Result<String, Infallible> {
    let is_added = |it: char| it.is_whitespace() || it == BYTE_ORDER_MARK;
    Ok(name.trim_matches(is_added).to_owned())
}

/// `words` without those that are left of empty lines. The value of an option stays, as in `--delimiter $'\r'`.
pub(super) fn without_empty_lines(words: &[OsString]) -> Vec<OsString> {
    let mut kept: Vec<OsString> = Vec::new();
    for word in words {
        let is_value = (kept.last()).is_some_and(|last| last.as_encoded_bytes().starts_with(b"-"));
        if is_value || !matches!(word.to_str(), Some("\r" | "\u{feff}" | "\u{feff}\r")) {
            kept.push(word.clone());
        }
    }
    kept
}
