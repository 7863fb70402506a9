//! The image of a broker that has stopped.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, PartitionIndex, TopicPartition};

use super::{DirImage, Image, LogImage, invalid, read_error};
use crate::checkpoint::{LOG_START_FILE, Offsets};
use crate::fs::{Fs, Source};
use crate::log::leader_epoch::LeaderEpochs;
use crate::log_dir::{DirName, LogDir, METADATA_TOPIC};
use crate::segment::lazy_file::LogPath;
use crate::segment::{LOG_SUFFIX, Segment, file_name, parse_offset};

/// The image of these data directories, which must stay locked while it is stored. `metadata_dir` contains the metadata
/// log; if it is none of them, the first one contains that log in the image.
///
/// # Errors
/// A directory is not formatted or was not closed cleanly, so that its logs need a recovery first, or it cannot be read.
pub fn image(fs: &Arc<dyn Fs>, dirs: &[LogDir], metadata_dir: &Path) -> io::Result<Image> {
    let is_unclean = |dir: &&LogDir| dir.meta().is_some() && dir.clean_shutdown().is_none();
    if let Some(dir) = dirs.iter().find(is_unclean) {
        return Err(invalid(format!(
            "{} was not closed cleanly: start the broker, which repairs it, and back it up while it runs",
            dir.path().display()
        )));
    }
    image_of_closed(fs, dirs, metadata_dir)
}

/// As [`image`], if the caller knows that all logs were closed cleanly. A node that is only a controller writes no clean
/// shutdown marker.
///
/// # Errors
/// A directory is not formatted, or cannot be read.
pub fn image_of_closed(
    fs: &Arc<dyn Fs>,
    dirs: &[LogDir],
    metadata_dir: &Path,
) -> io::Result<Image> {
    let images = dirs.iter().map(|dir| dir_image(fs, dir));
    let mut images = images.collect::<io::Result<Vec<_>>>()?;
    if !dirs.iter().any(|dir| dir.path() == metadata_dir)
        && let Some(first) = images.first_mut()
    {
        let log = TopicPartition {
            topic: METADATA_TOPIC.to_owned(),
            partition: PartitionIndex(0),
        };
        let dir = metadata_dir.join(log.to_string());
        first
            .logs
            .extend(log_image(fs, &dir, &log, &Offsets::new())?);
    }
    Ok(Image {
        dirs: images,
        held_us: 0,
    })
}

fn dir_image(fs: &Arc<dyn Fs>, dir: &LogDir) -> io::Result<DirImage> {
    let path = dir.path();
    if dir.meta().is_none() {
        return Err(invalid(format!("{} is not formatted", path.display())));
    }
    let starts = dir.read_checkpoint(LOG_START_FILE)?;
    let mut logs = Vec::new();
    for entry in dir.subdirs()? {
        if let DirName::Log(partition) = DirName::parse(&entry.name) {
            logs.extend(log_image(fs, &path.join(&entry.name), &partition, &starts)?);
        }
    }
    logs.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(DirImage {
        dir: fs.canonicalize(path)?,
        files: path.to_owned(),
        logs,
    })
}

/// The image of the log in `dir`; `None` if it has no segments.
fn log_image(
    fs: &Arc<dyn Fs>,
    dir: &Path,
    partition: &TopicPartition,
    starts: &Offsets,
) -> io::Result<Option<LogImage>> {
    let entries = fs.list(dir)?;
    let bases = entries
        .iter()
        .filter_map(|entry| parse_offset(entry.name.strip_suffix(LOG_SUFFIX)?));
    let Some(last) = bases.max() else {
        return Ok(None);
    };
    let path = dir.join(file_name(last, LOG_SUFFIX));
    let len = fs.stat(&path)?.map_or(0, |stat| stat.len);
    let too_large = |_| invalid(format!("{} is too large for a segment", path.display()));
    let size = u32::try_from(len).map_err(too_large)?;
    let segment = Segment::new(fs, &LogPath::new(dir), last, size, 0);
    let (_, end) = segment.end(Source::Disk).map_err(read_error)?;
    Ok(Some(LogImage {
        name: partition.to_string(),
        files: dir.to_owned(),
        // Not raised to the first segment: a log with a remote tier begins before it.
        start: starts.get(partition).copied().unwrap_or(Offset(0)),
        end,
        size,
        epochs: LeaderEpochs::load(&**fs, dir)?,
    }))
}
