//! `ottla backup`: backs up the data directories. A running broker says which files and offsets belong together; this
//! process writes the backup.

use std::io;
use std::io::{BufRead, BufReader, ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use ottla_controller::voter::voter_state::VoterState;
use ottla_metadata::format::METADATA_DIR;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::backup::{Destination, DestinationError, Image, SocketPath, Stored, stopped};
use ottla_storage::log_dir::in_use;
use ottla_storage::{Fs, LogDir, LogDirError, OsFs};
use ottla_telemetry::log::rfc3339;
use ottla_text::size;
use serde_json::{Value, json};

use super::bucket::{Bucket, STAGING, check_is_mounted};
use super::exit::{Exit, fail};
use super::progress::Progress;
use super::{ConfigArgs, data_owner, load, print};

mod list;

/// Arguments of `ottla backup`.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Destination: an existing directory, or a URL such as s3://BUCKET/FOLDER. Each backup is created inside it and
    /// named after the current time
    #[arg(required = true)]
    dir: Option<PathBuf>,
    /// After the backup, prune this broker's older backups until N remain. Never prunes a backup that you renamed, or
    /// one taken before a restore or a disk loss
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    keep: Option<i32>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    config: ConfigArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum BackupCommand {
    /// List the backups in a directory, oldest first
    List {
        /// Count partitions, offsets and bytes for this topic only
        #[arg(short, long)]
        topic: Option<String>,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
        /// Directory or URL that contains the backups
        dir: PathBuf,
    },
}

/// Why there is no backup.
type Failure = (Exit, String);

pub(super) fn run(args: &BackupArgs) -> Exit {
    if let Some(BackupCommand::List { topic, json, dir }) = &args.command {
        let listed = match Bucket::at(dir, load::if_valid(&args.config).as_ref()) {
            Ok(None) => list::run(dir, topic.as_deref(), *json),
            Ok(Some(_)) if topic.is_some() => {
                return fail(Exit::Config, "--topic needs a directory, not a URL");
            }
            Ok(Some(bucket)) => bucket.list().map(|urls| {
                let line = |url: &String| match json {
                    true => format!("{}\n", json!({"backup": url})),
                    false => format!("{url}\n"),
                };
                print(&urls.iter().map(line).collect::<String>());
            }),
            Err((exit, reason)) => return fail(exit, &reason),
        };
        return match listed {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                fail(Exit::Io, &error.to_string())
            }
            _ => Exit::Success,
        };
    }
    match back_up(args, &args.dir.clone().unwrap_or_default()) {
        Ok(line) => print(&line),
        Err((exit, reason)) => fail(exit, &reason),
    }
}

fn back_up(args: &BackupArgs, to: &Path) -> Result<String, Failure> {
    let loaded = load::running_node_config(&args.config);
    let config = loaded.and_then(|loaded| loaded.config.map_err(|error| error.to_string()));
    let config = config.map_err(|error| (Exit::Config, error))?;
    let dirs = config.log_dirs();
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    // Otherwise the broker could not open the files after they are restored.
    data_owner::check(&dirs[0])?;
    let (bucket, staging) = (Bucket::at(to, Some(&config))?, dirs[0].join(STAGING));
    if let Some(dir) = bucket.as_ref().map_or(Some(to), Bucket::directory) {
        Destination::check(&*fs, dir, &dirs).map_err(refused)?;
        check_is_mounted(dir, &config)?;
    }
    let destination = match &bucket {
        None => Destination::open(&fs, to, &dirs),
        // In the data directory, the files are only linked.
        Some(_) => match std::fs::create_dir(&staging) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error.into()),
            _ => Destination::open(&fs, &staging, &[]),
        },
    };
    let destination = destination.map_err(refused)?;
    let _staging = bucket.as_ref().map(|_| RemovedAtEnd(staging));
    let mut source = Source::open(&fs, &dirs, &config.metadata_log_dir())?;
    // A backup has its data directories in the order of `log.dirs`.
    let known: Vec<_> = dirs.iter().map(|dir| dir.canonicalize().ok()).collect();
    let order = |dir: &Path| known.iter().position(|known| known.as_deref() == Some(dir));
    source.image.dirs.sort_by_key(|image| order(&image.dir));
    let name = backup_name(&rfc3339(SystemClock.now()));
    let (mut progress, total) = (Progress::new(true), source.image.partitions());
    let stored = destination.store(&source.image, &name, &mut |stored| {
        let share = Some((stored.logs as u64, total as u64));
        progress.show(0, stored.copied_bytes, share);
    });
    progress.clear();
    let (path, stored) = stored.map_err(|error| source.explain(error))?;
    // The broker may delete its files again.
    drop(source.keeper);
    if let Some(bucket) = bucket {
        let keep = args.keep.map(|keep| keep.unsigned_abs() as usize);
        let uploaded = bucket.upload(&path, &config, keep, args.json);
        return uploaded.map_err(|error| (Exit::Io, error.to_string()));
    }
    let prune = |keep: i32| destination.prune(&path, keep.unsigned_abs() as usize);
    let removed = args.keep.map(prune).transpose().map_err(|error| {
        let what = format!(
            "{} is written, but older backups stay: {error}",
            path.display()
        );
        (Exit::Io, what)
    })?;
    let result = Outcome {
        path: &path,
        image: &source.image,
        stored,
        removed: removed.unwrap_or_default(),
    };
    Ok(match args.json {
        true => format!("{}\n", result.json()),
        false => format!("{}\n", result.text()),
    })
}

/// A directory that is removed when this is dropped, or else at the next start of the broker.
struct RemovedAtEnd(PathBuf);

impl Drop for RemovedAtEnd {
    fn drop(&mut self) {
        let _left = OsFs.remove_dir(&self.0);
    }
}

fn refused(error: DestinationError) -> Failure {
    let exit = match error {
        DestinationError::Busy { .. } => Exit::Locked,
        DestinationError::Io(_) => Exit::Io,
        _ => Exit::Failure,
    };
    (exit, error.to_string())
}

/// `2026-12-22T22-50-00Z`: the time without characters that have a meaning in a shell or on other file systems.
pub(super) fn backup_name(time: &str) -> String {
    let seconds = time.split('.').next().unwrap_or(time);
    format!("{}Z", seconds.replace(':', "-"))
}

/// The image, and what keeps its files in place.
struct Source {
    image: Image,
    keeper: ImageGuard,
}

enum ImageGuard {
    /// The connection to the running broker.
    Broker(UnixStream),
    /// The locked directories of a stopped one.
    Stopped { _dirs: Vec<LogDir> },
}

impl Source {
    fn open(fs: &Arc<dyn Fs>, dirs: &[PathBuf], metadata_dir: &Path) -> Result<Self, Failure> {
        let io = |error: io::Error| (Exit::Io, error.to_string());
        if let Some(holder) = in_use(&dirs[0]).map_err(io)? {
            return Self::from_running_node(&dirs[0], &holder);
        }
        let open = |dir: &PathBuf| match LogDir::open(Arc::clone(fs), dir) {
            Err(error @ LogDirError::Locked { .. }) => Err((Exit::Locked, error.to_string())),
            opened => opened.map_err(|error| (Exit::Io, error.to_string())),
        };
        let dirs = dirs.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let mut known = dirs
            .iter()
            .filter_map(|dir| dir.known_dirs().ok()?)
            .flatten();
        if let Some(dir) = known.find(|it| it.is_missing && !it.path.as_os_str().is_empty()) {
            let what = format!(
                "a backup could lack partitions, because the data directory {} was missing at the last start: start the \
                 broker, and back it up while it runs",
                dir.path.display()
            );
            return Err((Exit::Io, what));
        }
        let image = if is_closed_controller(&**fs, &dirs, metadata_dir).map_err(io)? {
            stopped::image_of_closed(fs, &dirs, metadata_dir)
        } else {
            stopped::image(fs, &dirs, metadata_dir)
        };
        Ok(Self {
            image: image.map_err(io)?,
            keeper: ImageGuard::Stopped { _dirs: dirs },
        })
    }

    fn from_running_node(dir: &Path, holder: &str) -> Result<Self, Failure> {
        let connected = SocketPath::in_dir(dir).and_then(UnixStream::connect);
        let broker = connected.map_err(|error| {
            let what = format!("{holder}, which accepts no backups now: {error}");
            (Exit::Locked, what)
        })?;
        let mut line = String::new();
        let read = BufReader::new(&broker).read_line(&mut line);
        let answer: Value = match read {
            Ok(1..) => serde_json::from_str(&line).unwrap_or_default(),
            _ => return Err(stopped_meanwhile()),
        };
        if let Some(error) = answer["error"].as_str() {
            return Err((Exit::Failure, error.to_owned()));
        }
        let image = Image::from_json(&answer).ok_or_else(|| {
            let what = "the running broker is of another version than this command";
            (Exit::Failure, what.to_owned())
        })?;
        Ok(Self {
            image,
            keeper: ImageGuard::Broker(broker),
        })
    }

    /// The reason for a failed backup. When the broker stops, it removes the files.
    fn explain(&self, error: io::Error) -> Failure {
        if let ImageGuard::Broker(broker) = &self.keeper
            && error.kind() == ErrorKind::NotFound
            && broker.set_nonblocking(true).is_ok()
            && matches!((&mut &*broker).read(&mut [0]), Ok(0))
        {
            return stopped_meanwhile();
        }
        (Exit::Io, error.to_string())
    }
}

/// Whether the only log in `dirs` is the metadata log of a voter, which has closed it cleanly.
fn is_closed_controller(fs: &dyn Fs, dirs: &[LogDir], metadata_dir: &Path) -> io::Result<bool> {
    for dir in dirs {
        if dir.has_logs()? {
            return Ok(false);
        }
    }
    let state = VoterState::read(fs, &metadata_dir.join(METADATA_DIR))?;
    Ok(state.is_some_and(|state| state.last_leader.is_some()))
}

fn stopped_meanwhile() -> Failure {
    let what = "the broker stopped during the backup: run this command again";
    (Exit::Failure, what.to_owned())
}

/// A complete backup.
struct Outcome<'a> {
    path: &'a Path,
    image: &'a Image,
    stored: Stored,
    /// Older backups that are gone.
    removed: Vec<PathBuf>,
}

impl Outcome<'_> {
    fn text(&self) -> String {
        let Stored {
            linked_bytes,
            copied_bytes,
            ..
        } = self.stored;
        let held = match self.image.held_us {
            0 => String::new(),
            us => format!(", appends held for {:.1} ms", us as f64 / 1000.0),
        };
        let mut removed = String::new();
        for path in &self.removed {
            removed += &format!("\nremoved {}", path.display());
        }
        format!(
            "{}: {} partitions, {} linked, {} copied{held}{removed}",
            self.path.display(),
            self.image.partitions(),
            size(linked_bytes as f64),
            size(copied_bytes as f64)
        )
    }

    fn json(&self) -> Value {
        json!({
            "backup": self.path,
            "partitions": self.image.partitions(),
            "linked_bytes": self.stored.linked_bytes,
            "copied_bytes": self.stored.copied_bytes,
            "held_us": self.image.held_us,
            "removed": self.removed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_named_after_its_time() {
        assert_eq!(
            backup_name("2026-12-22T22:50:00.123Z"),
            "2026-12-22T22-50-00Z"
        );
    }
}
