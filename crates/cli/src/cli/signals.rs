//! Ctrl-C and SIGTERM for commands that run for long: the first ends the work in good order, the second at once.

use std::future::Future;
use std::io;

use super::connect::CommandError;
use super::surroundings;
use crate::computation::spawn;
use crate::shutdown::{Shutdown, Signals};

/// Resolves when the command has to end.
pub(super) fn listen() -> io::Result<Shutdown> {
    if let Some(stop) = surroundings::console(|it, _| it.stop.clone()) {
        return Ok(stop);
    }
    let shutdown = Shutdown::new();
    let signals = Signals::install(shutdown.clone())?;
    spawn::task(async move {
        let code = signals.second().await;
        std::process::exit(code.into());
    });
    Ok(shutdown)
}

/// Do `work` that has to be complete before anything else can begin. A signal ends the command.
pub(super) async fn or_interrupted<T, E: Into<CommandError>>(
    shutdown: &Shutdown,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, CommandError> {
    tokio::select! {
        outcome = work => outcome.map_err(Into::into),
        () = shutdown.requested() => Err(CommandError::Interrupted("interrupted".to_owned())),
    }
}
