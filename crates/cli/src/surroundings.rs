//! Where a command gets its input and leaves its output: the process, or the console that runs it inside a broker.

use std::cell::RefCell;
use std::io;
use std::io::{IsTerminal, Read, Write};

use ottla_client::invocation::{Cause, Invocation, Printed};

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
