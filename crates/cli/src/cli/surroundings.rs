//! Where a command gets its input and leaves its output: the process, or the console that runs it inside a broker.

use std::cell::RefCell;
use std::io::{self, IsTerminal, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use crate::client::ClientConfig;
use crate::client::schema_decoder::SchemaSource;
use crate::shutdown::Shutdown;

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

struct InConsole {
    invocation: Invocation,
    printed: Printed,
    cause: Option<Cause>,
}

thread_local! {
    /// Set while this thread runs a command for the console.
    static CONSOLE: RefCell<Option<InConsole>> = const { RefCell::new(None) };
}

/// Run `command` for the console, and return what it has printed for people, and the cause of its failure.
pub(super) fn in_console(
    invocation: Invocation,
    command: impl FnOnce(),
) -> (Printed, Option<Cause>) {
    /// The thread outlives a panic, and must not keep a download open then.
    struct Leave;
    impl Drop for Leave {
        fn drop(&mut self) {
            CONSOLE.set(None);
        }
    }
    let _leave = Leave;
    CONSOLE.set(Some(InConsole {
        invocation,
        printed: Printed::default(),
        cause: None,
    }));
    command();
    CONSOLE
        .take()
        .map(|it| (it.printed, it.cause))
        .unwrap_or_default()
}

/// `None` if the command runs as a process.
pub(super) fn console<T>(visit: impl FnOnce(&mut Invocation, &mut Printed) -> T) -> Option<T> {
    CONSOLE.with_borrow_mut(|it| {
        it.as_mut()
            .map(|it| visit(&mut it.invocation, &mut it.printed))
    })
}

/// Tell the console why the command fails.
pub(super) fn note_cause(cause: Cause) {
    CONSOLE.with_borrow_mut(|console| {
        if let Some(console) = console {
            console.cause = Some(cause);
        }
    });
}

pub(super) fn is_process() -> bool {
    console(|_, _| ()).is_none()
}

pub(super) fn is_terminal(stream: &impl IsTerminal) -> bool {
    is_process() && stream.is_terminal()
}

pub(super) fn input() -> Box<dyn Read + Send> {
    match console(|it, _| std::mem::take(&mut it.input)) {
        Some(input) => Box::new(io::Cursor::new(input)),
        None => Box::new(io::stdin()),
    }
}

/// Standard output. The console hands it out once.
pub(super) fn output() -> Box<dyn Write> {
    let of_console = console(|it, _| std::mem::replace(&mut it.output, Box::new(io::sink())));
    of_console.unwrap_or_else(|| Box::new(io::stdout().lock()))
}

/// A line on standard error about what to type next. The console has buttons instead.
pub(super) fn hint(text: &str) {
    if is_process() {
        eprintln!("{text}");
    }
}
