//! The cluster metadata in a backup.

use ottla_client::topic_partition;
use ottla_config::topic_name::CLUSTER_METADATA;
use ottla_controller::offline;
use ottla_metadata::image::MetadataImage;
use ottla_storage::OsFs;
use ottla_storage::backup::Backup;
use ottla_storage::inspect::verify::dir::opening_of;
use ottla_storage::inspect::verify::verify_log;

pub(super) fn metadata(backup: &Backup) -> std::io::Result<MetadataImage> {
    let dir = backup.metadata_log(&OsFs)?;
    let partition = topic_partition(CLUSTER_METADATA, 0);
    let opening = opening_of(&OsFs, dir.parent().unwrap_or(&dir), &partition)?;
    offline::read_image(&OsFs, &dir, &verify_log(&OsFs, &dir, &opening)?)
}
