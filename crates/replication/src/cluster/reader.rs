//! How the metadata of the cluster gets to a broker.

use std::sync::Arc;

use ottla_metadata::cache::MetadataCache;
use ottla_metadata::error::MetadataError;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::backup::MetadataLogFiles;

/// Reads the committed metadata on a thread that may block. A broker that starts calls [`Self::catch_up`] first, which only
/// builds the image; once its parts exist, they get it by [`Self::publish_first`], and later changes by [`Self::run`].
pub(super) trait MetadataReader: Send + Sync {
    /// The image of all committed records that were read.
    fn image(&self) -> &MetadataImage;

    /// Holds the latest published image; empty before [`Self::publish_first`].
    fn cache(&self) -> &Arc<MetadataCache>;

    /// The files of the metadata log, for a backup.
    fn files(&self) -> MetadataLogFiles;

    /// Read the metadata until `done` is requested, or until the reader is stopped.
    ///
    /// # Errors
    /// The metadata cannot be applied or stored.
    fn catch_up(&mut self, done: &Shutdown) -> Result<(), MetadataError>;

    /// Publish the current image to `publishers`, and all later changes.
    fn publish_first(&mut self, publishers: Vec<Arc<dyn MetadataPublisher>>);

    /// Publish every change until the reader is stopped.
    ///
    /// # Errors
    /// The metadata cannot be applied or stored.
    fn run(self: Box<Self>) -> Result<(), MetadataError>;
}
