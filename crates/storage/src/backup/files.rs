//! Which files of a data directory and of a log belong to a backup.

use std::path::Path;

use super::{deleted_topics, incarnation};
use crate::checkpoint::{CLEANER_FILE, partition_metadata};
use crate::inspect::FileKind;
pub(super) use crate::log::recovery::files::QUORUM_STATE;
use crate::log_dir::{ACL_AUTHORIZER_FILE, METADATA_TOPIC, meta_properties};

/// Files of a data directory that a backup contains as they are. The recovery points and log start offsets are written
/// from the image. Apache Kafka's formatter writes `bootstrap.checkpoint`.
pub(super) const OF_DATA_DIR: [&str; 6] = [
    meta_properties::FILE_NAME,
    ACL_AUTHORIZER_FILE,
    "bootstrap.checkpoint",
    CLEANER_FILE,
    incarnation::FILE_NAME,
    deleted_topics::FILE_NAME,
];

/// Whether this is the name of the metadata log's directory.
pub(super) fn is_metadata(log: &str) -> bool {
    log.strip_prefix(METADATA_TOPIC)
        .is_some_and(|rest| rest.starts_with('-'))
}

/// Whether the file in a log's directory belongs to the log, but to none of its segments.
pub(super) fn is_of_no_segment(name: &str) -> bool {
    name == partition_metadata::FILE_NAME
        || name == QUORUM_STATE
        || FileKind::of(Path::new(name)) == FileKind::MetadataSnapshot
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
