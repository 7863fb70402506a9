//! Gives `ottla backup` the image of this node, through a Unix domain socket that only its own user can open.
//!
//! The client sends nothing. It receives one line of JSON: the [`Image`], or an object with the `error`. The image's
//! files are kept until the client closes the connection.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use ottla_controller::voter::replica::Replica;
use ottla_node::broker::Broker;
use ottla_runtime::computation::spawn;
use ottla_storage::Fs;
use ottla_storage::backup::{Image, MetadataLogFiles, SocketPath, Staging};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Mutex, watch};

/// How long a backup waits for another one to end.
const TURN_LIMIT: Duration = Duration::from_secs(1);

/// Takes the images.
struct Backups {
    broker: Arc<Broker>,
    fs: Arc<dyn Fs>,
    /// `None` on a node that is only a controller.
    metadata_log: Option<MetadataLogFiles>,
    /// A voter opens its log again for each snapshot that it loads.
    voter: Option<Arc<Replica>>,
    loaded: watch::Receiver<bool>,
    /// Held during a backup.
    running: Mutex<()>,
}

/// Accepts clients until the shutdown of the broker is requested. Without a socket, only a stopped broker can be backed
/// up.
pub(super) fn serve(
    broker: &Arc<Broker>,
    fs: Arc<dyn Fs>,
    (metadata_log, voter): (Option<MetadataLogFiles>, Option<Arc<Replica>>),
    loaded: watch::Receiver<bool>,
) {
    let (listener, path) = match listen(&broker.config().log_dirs()[0]) {
        Ok(bound) => bound,
        Err(error) => {
            tracing::warn!(%error, "cannot create the socket for backups: `ottla backup` works only while the broker is stopped");
            return;
        }
    };
    let backups = Arc::new(Backups {
        broker: Arc::clone(broker),
        fs,
        metadata_log,
        voter,
        loaded,
        running: Mutex::new(()),
    });
    let busy = broker.shutdown().busy();
    spawn::task(async move {
        let shutdown = backups.broker.shutdown().clone();
        loop {
            tokio::select! {
                () = shutdown.requested() => break,
                accepted = listener.accept() => match accepted {
                    Ok((client, _)) => drop(spawn::task(Arc::clone(&backups).answer(client))),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a client of the socket for backups");
                        tokio::time::sleep(Duration::from_secs(1)).await;
                    }
                }
            }
        }
        // A file that is left behind is replaced by the next start.
        let _left = fs::remove_file(path.as_ref());
        drop(busy);
    });
}

/// As [`serve`], on a node that is only a controller. `handlers` are those of its listeners.
pub(super) fn serve_controller(handlers: &Arc<Broker>, fs: Arc<dyn Fs>, replica: Arc<Replica>) {
    for dir in handlers.config().log_dirs() {
        if let Err(error) = Staging::remove_leftovers(&*fs, &dir) {
            tracing::warn!(%error, "cannot remove the linked files of an interrupted backup");
        }
    }
    serve(handlers, fs, (None, Some(replica)), watch::channel(true).1);
}

fn listen(dir: &Path) -> io::Result<(UnixListener, SocketPath)> {
    let path = SocketPath::in_dir(dir)?;
    match fs::remove_file(path.as_ref()) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path.as_ref())?;
    fs::set_permissions(path.as_ref(), Permissions::from_mode(0o600))?;
    Ok((listener, path))
}

impl Backups {
    async fn answer(self: Arc<Self>, mut client: UnixStream) {
        let _busy = self.broker.shutdown().busy();
        if let Err(error) = self.back_up(&mut client).await {
            tracing::debug!(%error, "the client of a backup is gone");
        }
    }

    /// Sends the image and keeps its files until the client is gone.
    async fn back_up(self: &Arc<Self>, client: &mut UnixStream) -> io::Result<()> {
        // The previous backup may just have ended.
        let taken = match tokio::time::timeout(TURN_LIMIT, self.running.lock()).await {
            Ok(running) => self.take().await.map(|taken| (taken, running)),
            Err(_) => Err("another backup of this broker is running".to_owned()),
        };
        let line = match &taken {
            Ok(((_, image), _)) => image.to_json(),
            Err(error) => json!({ "error": error }),
        };
        let shutdown = self.broker.shutdown();
        let ended = tokio::select! {
            () = shutdown.requested() => Ok(()),
            ended = send_and_wait(client, format!("{line}\n")) => ended,
        };
        if let Ok(((staging, _), running)) = taken {
            drop(running);
            let removed = spawn::blocking(move || drop(staging)).await;
            removed.map_err(io::Error::other)?;
        }
        ended
    }

    async fn take(self: &Arc<Self>) -> Result<(Staging, Image), String> {
        let mut loaded = self.loaded.clone();
        let opened = loaded.wait_for(|loaded| *loaded).await.map(drop);
        opened.map_err(|_| "the broker is stopping".to_owned())?;
        let backups = Arc::clone(self);
        let taken = spawn::blocking(move || backups.stage());
        let taken = taken.await.map_err(|error| error.to_string())?;
        let (staging, image) = taken.map_err(|error| error.to_string())?;
        let partitions = image.partitions();
        tracing::info!(
            partitions,
            held_us = image.held_us,
            "backup: noted the end of all logs"
        );
        Ok((staging, image))
    }

    fn stage(&self) -> io::Result<(Staging, Image)> {
        let of_voter = self.voter.as_ref().and_then(|voter| voter.applied());
        let of_voter = of_voter.map(|applied| applied.log.files());
        let metadata = of_voter.as_ref().or(self.metadata_log.as_ref());
        let metadata =
            metadata.ok_or_else(|| io::Error::other("the metadata is not loaded yet"))?;
        let broker = &self.broker;
        if !broker.config().is_broker() {
            return Staging::take_of_controller(&self.fs, &broker.config().log_dirs(), metadata);
        }
        if let Some(offline) = broker.partitions().offline_summary() {
            let what = format!("a backup would lack partitions: {offline}");
            return Err(io::Error::other(what));
        }
        if !broker.partitions().is_all_available() {
            let what = "a backup would lack a data directory, which has failed";
            return Err(io::Error::other(what));
        }
        let logs = broker.partitions().logs();
        Staging::take(&self.fs, logs, metadata, broker.now(), &|| {
            broker.clock().monotonic()
        })
    }
}

/// Returns when the client has closed the connection.
async fn send_and_wait(client: &mut UnixStream, line: String) -> io::Result<()> {
    client.write_all(line.as_bytes()).await?;
    client.read(&mut [0]).await.map(drop)
}
