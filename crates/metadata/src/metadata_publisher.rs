//! How the parts of a broker learn of changes to the metadata.

use std::sync::{Arc, Weak};

use super::delta::MetadataDelta;
use super::image::MetadataImage;

/// Applies metadata changes to a part of the broker: creates and deletes logs, updates configs, ...
pub trait MetadataPublisher: Send + Sync {
    /// Prepare for the changes in `delta`, whose records are written next. After a crash they may or may not be in the
    /// log.
    fn prepare(&self, _delta: &MetadataDelta) {}

    /// The changes of the last [`Self::prepare`] will not be published, because the disk is full.
    fn withdraw(&self, _delta: &MetadataDelta) {}

    /// Apply the changes in `delta`. Responses and the new image are only visible to others after this returns. It must
    /// not wait for the controller.
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>);
}

/// For a publisher that holds a client of the controller. The controller owns its publishers and runs until its last
/// client is dropped, so a strong reference would be a cycle.
impl<T: MetadataPublisher> MetadataPublisher for Weak<T> {
    fn prepare(&self, delta: &MetadataDelta) {
        if let Some(publisher) = self.upgrade() {
            publisher.prepare(delta);
        }
    }

    fn withdraw(&self, delta: &MetadataDelta) {
        if let Some(publisher) = self.upgrade() {
            publisher.withdraw(delta);
        }
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        if let Some(publisher) = self.upgrade() {
            publisher.publish(delta, image);
        }
    }
}
