//! Ctrl-C and SIGTERM for commands that run for long: the first ends the work in good order, the second at once.

use std::future::Future;
use std::io;
use std::time::Duration;

use super::connect::CommandError;
use super::surroundings;
use crate::computation::spawn;
use crate::shutdown::{Shutdown, Signals};

/// How long a command waits after a signal for the cluster to confirm its work.
pub(super) const GRACE: Duration = Duration::from_secs(2);
/// How long it then waits for a last response, without which it can also end.
pub(super) const SHORT_GRACE: Duration = Duration::from_millis(500);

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

/// Do `work` that ends a command in good order. After a signal it has only the time `grace` left; `None` if that is over.
pub(super) async fn with_grace<T>(
    shutdown: &Shutdown,
    grace: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let over = async {
        shutdown.requested().await;
        tokio::time::sleep(grace).await;
    };
    tokio::select! {
        biased;
        outcome = work => Some(outcome),
        () = over => None,
    }
}
