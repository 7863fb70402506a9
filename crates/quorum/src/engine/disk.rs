//! Runs the calls to the store and the state machine on threads that may block.

use std::fmt::Display;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};

use tokio::sync::oneshot;

use crate::state_machine::StateMachine;
use crate::store::Store;

/// The caller's state machine, which outlives a restart of the voter.
pub(crate) type SharedMachine = Arc<Mutex<Box<dyn StateMachine>>>;

/// The store and the state machine, from one start of the voter to its stop.
#[derive(Clone)]
pub(crate) struct Disk(Arc<Parts>);

/// What the work on a [`Disk`] can use. Whoever needs both locks the state machine first.
pub(crate) struct Parts {
    store: Mutex<Store>,
    machine: SharedMachine,
    /// Held for reading by all work.
    is_open: RwLock<bool>,
    /// The first error. openraft passes on only its text.
    error: OnceLock<(io::ErrorKind, String)>,
}

impl Disk {
    pub(crate) fn new(store: Store, machine: SharedMachine) -> Self {
        Self(Arc::new(Parts {
            store: Mutex::new(store),
            machine,
            is_open: RwLock::new(true),
            error: OnceLock::new(),
        }))
    }

    /// Run `work`, unless the disk is closed or earlier work has failed: what the files hold is then unknown.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Parts) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let parts = Arc::clone(&self.0);
        blocking(move || {
            let is_open = parts.is_open.read().unwrap_or_else(PoisonError::into_inner);
            if !*is_open || parts.error.get().is_some() {
                return Err(io::Error::other("the voter has stopped"));
            }
            work(&parts).inspect_err(|error| {
                parts
                    .error
                    .get_or_init(|| (error.kind(), error.to_string()));
            })
        })
        .await
    }

    /// Wait for the work that is running, and refuse all later work.
    pub(crate) async fn close(&self) {
        let parts = Arc::clone(&self.0);
        let close = move || {
            let is_open = parts.is_open.write();
            *is_open.unwrap_or_else(PoisonError::into_inner) = false;
            Ok(())
        };
        // This fails only if the runtime is shutting down, which then starts no more work either.
        let _ = blocking(close).await;
    }

    /// The first error of any work, or else one with the text `otherwise`.
    pub(crate) fn error_or(&self, otherwise: &dyn Display) -> io::Error {
        match self.0.error.get() {
            Some((kind, text)) => io::Error::new(*kind, text.clone()),
            None => io::Error::other(otherwise.to_string()),
        }
    }
}

impl Parts {
    pub(crate) fn store(&self) -> io::Result<MutexGuard<'_, Store>> {
        self.store.lock().map_err(|_| panicked())
    }

    pub(crate) fn machine(&self) -> io::Result<MutexGuard<'_, Box<dyn StateMachine>>> {
        self.machine.lock().map_err(|_| panicked())
    }
}

/// Run `work` on a thread that may block. It goes on if the future is dropped.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, receiver) = oneshot::channel();
    // In a box, so that tokio's code for tasks is compiled once.
    let task: Box<dyn FnOnce() + Send> = Box::new(move || drop(sender.send(work())));
    tokio::task::spawn_blocking(task);
    receiver.await.map_err(|_| panicked())?
}

fn panicked() -> io::Error {
    io::Error::other("a call to the Raft files or the state machine has panicked")
}
