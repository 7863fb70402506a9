//! The cluster metadata in a backup.

use ottla_storage::OsFs;
use ottla_storage::backup::Backup;
use ottla_storage::inspect::verify::dir::opening_of;
use ottla_storage::inspect::verify::verify_log;

use crate::client::topic_partition;
use crate::metadata::image::MetadataImage;
use crate::metadata::offline;
use crate::metadata::topic_name::CLUSTER_METADATA;

pub(super) fn metadata(backup: &Backup) -> std::io::Result<MetadataImage> {
    let dir = backup.metadata_log(&OsFs)?;
    let partition = topic_partition(CLUSTER_METADATA, 0);
    let opening = opening_of(&OsFs, dir.parent().unwrap_or(&dir), &partition)?;
    offline::read_image(&OsFs, &dir, &verify_log(&OsFs, &dir, &opening)?)
}
