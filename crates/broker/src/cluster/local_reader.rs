//! The broker of a voter takes the metadata from that voter, and so has no observer.
//!
//! It publishes on a thread of its own, because publishers open and delete logs, which must not hold up Raft. The images
//! are those of the voter, so the metadata is in memory once.

use std::sync::Arc;

use ottla_protocol::ids::Offset;
use ottla_storage::backup::MetadataLogFiles;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::leader::Leader;
use super::reader::MetadataReader;
use super::status::MemberStatus;
use crate::computation::spawn;
use crate::config::{BrokerConfig, Endpoint};
use crate::metadata::cache::MetadataCache;
use crate::metadata::controller_server::{ControllerServer, observed};
use crate::metadata::image::MetadataImage;
use crate::metadata::publisher::{MetadataError, MetadataPublisher};
use crate::metadata::voter::applied::Applied;
use crate::metadata::voter::leadership::Leadership;
use crate::shutdown::Shutdown;

/// Follows what the voter of this node has applied.
pub(super) struct LocalReader {
    updates: watch::Receiver<Option<Arc<Applied>>>,
    leadership: watch::Receiver<Leadership>,
    latest: Arc<Applied>,
    /// What the publishers have.
    published: Arc<MetadataImage>,
    publishers: Vec<Arc<dyn MetadataPublisher>>,
    cache: Arc<MetadataCache>,
    status: Arc<MemberStatus>,
    /// Receives the last offset that was applied.
    applied: watch::Sender<Offset>,
    runtime: Handle,
    stop: Shutdown,
}

impl LocalReader {
    /// Start to tell `leader` the active controller; `None` if the voter has no metadata yet. Call this within a runtime.
    pub(super) fn new(
        server: &ControllerServer,
        config: &BrokerConfig,
        status: Arc<MemberStatus>,
        (leader, applied): (watch::Sender<Option<Leader>>, watch::Sender<Offset>),
        stop: Shutdown,
    ) -> Option<Self> {
        let reader = Self {
            updates: server.replica.subscribe(),
            leadership: server.leadership(),
            latest: server.replica.applied()?,
            published: Arc::new(MetadataImage::new(config)),
            publishers: Vec::new(),
            cache: Arc::new(MetadataCache::new(Arc::default())),
            status: Arc::clone(&status),
            applied,
            runtime: Handle::current(),
            stop: stop.clone(),
        };
        let listener = config.controller_listener().ok()?.name;
        let leadership = server.leadership();
        spawn::task(async move {
            tokio::select! {
                () = follow_leader(leadership, &listener, &leader, &status) => {}
                () = stop.requested() => {}
            }
        });
        Some(reader)
    }

    /// Wait for news, and take the latest state. False if `done` is requested or the reader is stopped instead.
    fn advance(&mut self, done: &Shutdown) -> bool {
        let has_news = spawn::block_on(&self.runtime, async {
            tokio::select! {
                biased;
                () = self.stop.requested() => false,
                () = done.requested() => false,
                Ok(()) = self.updates.changed() => true,
                Ok(()) = self.leadership.changed() => true,
            }
        });
        if let Some(latest) = self.updates.borrow_and_update().clone() {
            self.latest = latest;
        }
        has_news
    }

    /// Publish the changes, if the parts of the broker exist. Before that, the image alone counts.
    fn publish(&mut self) {
        let image = &self.latest.image;
        if !self.publishers.is_empty()
            && let Some(delta) = self.latest.since(&self.published)
        {
            (self.publishers.iter()).for_each(|publisher| publisher.publish(&delta, image));
            self.published = Arc::clone(image);
            self.cache.store(Arc::clone(image));
        }
        self.status.features.store(Arc::new(image.features.clone()));
        (self.applied).send_replace(image.provenance.last_contained_offset);
        (self.cache).observe(observed(&self.leadership.borrow(), &self.latest));
    }
}

impl MetadataReader for LocalReader {
    fn image(&self) -> &MetadataImage {
        &self.latest.image
    }

    fn cache(&self) -> &Arc<MetadataCache> {
        &self.cache
    }

    fn files(&self) -> MetadataLogFiles {
        self.latest.log.files()
    }

    fn catch_up(&mut self, done: &Shutdown) -> Result<(), MetadataError> {
        self.publish();
        while self.advance(done) {
            self.publish();
        }
        Ok(())
    }

    fn publish_first(&mut self, publishers: Vec<Arc<dyn MetadataPublisher>>) {
        self.publishers = publishers;
        // Only publishers that start parts of the broker read it before that.
        self.cache.store(Arc::clone(&self.latest.image));
        self.publish();
    }

    fn run(mut self: Box<Self>) -> Result<(), MetadataError> {
        let never = Shutdown::new();
        while self.advance(&never) {
            self.publish();
        }
        Ok(())
    }
}

async fn follow_leader(
    mut leadership: watch::Receiver<Leadership>,
    listener: &str,
    leader: &watch::Sender<Option<Leader>>,
    status: &MemberStatus,
) {
    loop {
        let known = leadership.borrow_and_update().clone();
        let found = known.leader.zip(known.endpoint(listener));
        let found = found.map(|(id, at)| Leader {
            id,
            epoch: known.epoch,
            endpoint: Endpoint {
                host: at.host.clone(),
                port: at.port,
            },
        });
        let fault = "the quorum has no active controller";
        status.set_observer_fault(found.is_none().then(|| fault.to_owned()));
        leader.send_replace(found);
        if leadership.changed().await.is_err() {
            return;
        }
    }
}
