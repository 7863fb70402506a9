//! `ottla log`: inspects, checks and repairs log files without a running broker.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use clap::Subcommand;
use ottla_storage::log_dir::{self, DirName, LOCK_FILE};
use ottla_storage::meta_properties;

use super::exit::{Exit, fail};
use super::node_command::{DumpArgs, NodeCommand, RunOnNode};

mod counted;
mod repair;
mod verify;

pub use self::counted::with_progress;
pub(super) use verify::finding_text;

/// Subcommands of `ottla log`.
#[derive(Debug, Subcommand)]
pub(super) enum LogCommand {
    /// Dump log files, like kafka-dump-log
    Dump(DumpArgs),
    /// Verify data or partition directories. Exits 1 if it finds errors
    Verify {
        /// Print one JSON object per directory
        #[arg(long)]
        json: bool,
        /// Number of logs to verify in parallel
        #[arg(long, default_value_t = 4)]
        threads: usize,
        /// Data directories or partition directories
        #[arg(required = true)]
        dirs: Vec<PathBuf>,
    },
    /// Preview repairs for the errors that `verify` finds, and apply them with --yes. Removed data is kept in .removed
    /// files
    Repair {
        /// Apply the repairs
        #[arg(long)]
        yes: bool,
        /// Print one JSON object per directory
        #[arg(long)]
        json: bool,
        /// Data directories or partition directories
        #[arg(required = true)]
        dirs: Vec<PathBuf>,
    },
}

/// Runs the subcommand.
pub(super) fn run(command: LogCommand, on_node: RunOnNode) -> Exit {
    match command {
        LogCommand::Dump(args) => on_node(NodeCommand::DumpLog(args)),
        LogCommand::Verify {
            json,
            threads,
            dirs,
        } => exit_of(verify::run(&dirs, threads, json)),
        LogCommand::Repair { yes, json, dirs } => exit_of(repair::run(&dirs, yes, json)),
    }
}

/// The exit code of a command. A closed pipe is not an error.
pub fn exit_of(outcome: io::Result<Exit>) -> Exit {
    match outcome {
        Ok(exit) => exit,
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Exit::Success,
        Err(error) => fail(Exit::Io, &error.to_string()),
    }
}

/// A directory given on the command line.
enum Target {
    /// A data directory.
    Data(PathBuf),
    /// A partition directory, and its parent if that is a data directory.
    Log(PathBuf, Option<PathBuf>),
}

impl Target {
    fn from_path(path: &Path) -> io::Result<Self> {
        if let Some((link, data)) = linked_log(path) {
            return Ok(Self::Log(link, Some(data)));
        }
        let path = path.canonicalize().map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", path.display()))
        })?;
        if is_data_dir(&path) {
            return Ok(Self::Data(path));
        }
        let name = path.file_name().and_then(|name| name.to_str());
        let is_log = name.is_some_and(|name| matches!(DirName::parse(name), DirName::Log(_)));
        let data = path.parent().filter(|parent| is_data_dir(parent));
        match is_log || holds_segments(&path)? {
            true => Ok(Self::Log(path.clone(), data.map(Path::to_owned))),
            false => Ok(Self::Data(path)),
        }
    }

    fn data_dir(&self) -> Option<&Path> {
        match self {
            Self::Data(dir) => Some(dir),
            Self::Log(_, data) => data.as_deref(),
        }
    }
}

/// The path of a log that is a symbolic link in a data directory, and that directory. The lock and the checkpoint files
/// are in that directory, not next to the target of the link.
fn linked_log(path: &Path) -> Option<(PathBuf, PathBuf)> {
    let path = std::path::absolute(path)
        .ok()
        .filter(|path| path.is_symlink())?;
    let (data, name) = (path.parent()?.canonicalize().ok()?, path.file_name()?);
    let is_log = matches!(DirName::parse(name.to_str()?), DirName::Log(_));
    (is_log && is_data_dir(&data)).then(|| (data.join(name), data))
}

pub fn is_data_dir(path: &Path) -> bool {
    let has = |name| path.join(name).is_file();
    has(meta_properties::FILE_NAME) || has(LOCK_FILE)
}

fn holds_segments(dir: &Path) -> io::Result<bool> {
    for entry in dir.read_dir()? {
        if entry?.path().extension().is_some_and(|kind| kind == "log") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Warns if a broker has the directory open, because its files may change while they are read.
pub fn warn_in_use(dir: Option<&Path>) {
    if let Some(Ok(Some(holder))) = dir.map(log_dir::in_use) {
        eprintln!("ottla: warning: {holder}; the output may be stale or incomplete");
    }
}
