//! Which files of a data directory and of a log belong to a backup.

use std::path::Path;

use crate::checkpoint::{CLEANER_FILE, partition_metadata};
use crate::inspect::FileKind;
pub(super) use crate::log::recovery::files::QUORUM_STATE;
use crate::log_dir::{METADATA_TOPIC, meta_properties};
use crate::own_files::{self, Backup, OwnFile, Place};

/// Files of a data directory that a backup contains as they are. The recovery points and log start offsets are written
/// from the image. Apache Kafka's formatter writes `bootstrap.checkpoint`.
pub(super) fn data_dir_files() -> impl Iterator<Item = &'static str> {
    let is_copied = |it: &&OwnFile| it.place == Place::DataDir && it.backup == Backup::Copied;
    let own = own_files::ALL.iter().filter(is_copied).map(|it| it.name);
    [
        meta_properties::FILE_NAME,
        "bootstrap.checkpoint",
        CLEANER_FILE,
    ]
    .into_iter()
    .chain(own)
}

/// Whether a restore leaves this file of a backup's data directory behind.
pub(super) fn stays_behind(name: &str) -> bool {
    own_files::find(Place::DataDir, name).is_some_and(|it| it.backup == Backup::StaysBehind)
}

/// Whether this is the name of the metadata log's directory.
pub(super) fn is_metadata(log: &str) -> bool {
    log.strip_prefix(METADATA_TOPIC)
        .is_some_and(|rest| rest.starts_with('-'))
}

/// Whether the file in a log's directory belongs to the log, but to none of its segments.
pub(super) fn is_of_no_segment(name: &str) -> bool {
    name == partition_metadata::FILE_NAME
        || name == QUORUM_STATE
        || [Place::Log, Place::MetadataLog]
            .into_iter()
            .any(|place| own_files::find(place, name).is_some_and(|it| it.backup == Backup::Copied))
        || FileKind::from_path(Path::new(name)) == FileKind::MetadataSnapshot
}

/// Whether this is the name of a backup: it begins with a time such as `2026-12-22T22-50-00Z`.
pub(super) fn is_backup(name: &str) -> bool {
    let pattern = b"0000-00-00T00-00-00Z";
    let fits = |(byte, expected): (u8, &u8)| match expected {
        b'0' => byte.is_ascii_digit(),
        expected => byte == *expected,
    };
    name.len() >= pattern.len() && name.bytes().zip(pattern).all(fits)
}
