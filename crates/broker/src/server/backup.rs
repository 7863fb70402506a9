//! Gives `ottla backup` the image of this broker, through a Unix domain socket that only its own user can open.
//!
//! The client sends nothing. It receives one line of JSON: the [`Image`], or an object with the `error`. The image's
//! files are kept until the client closes the connection.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_storage::Fs;
use ottla_storage::backup::{Image, MetadataLogFiles, SocketPath, Staging};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Mutex, watch};

use crate::broker::Broker;
use crate::computation::spawn;
use crate::metadata::voter::replica::Replica;

/// How long a backup waits for another one to end.
const TURN_LIMIT: Duration = Duration::from_secs(1);

/// Takes the images.
struct Backups {
    broker: Arc<Broker>,
    fs: Arc<dyn Fs>,
    metadata_log: MetadataLogFiles,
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
    (metadata_log, voter): (MetadataLogFiles, Option<Arc<Replica>>),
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
        if let Some(offline) = self.broker.partitions().offline_summary() {
            return Err(format!("a backup would lack partitions: {offline}"));
        }
        if !self.broker.partitions().is_all_available() {
            return Err("a backup would lack a data directory, which has failed".to_owned());
        }
        let backups = Arc::clone(self);
        let taken = spawn::blocking(move || {
            let (broker, clock) = (&backups.broker, backups.broker.clock());
            let of_voter = backups.voter.as_ref().and_then(|voter| voter.applied());
            let of_voter = of_voter.map(|applied| applied.log.files());
            let metadata = of_voter.as_ref().unwrap_or(&backups.metadata_log);
            let logs = broker.partitions().logs();
            Staging::take(&backups.fs, logs, metadata, broker.now(), &|| {
                clock.monotonic()
            })
        });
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
}

/// Returns when the client has closed the connection.
async fn send_and_wait(client: &mut UnixStream, line: String) -> io::Result<()> {
    client.write_all(line.as_bytes()).await?;
    client.read(&mut [0]).await.map(drop)
}
