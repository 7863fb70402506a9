//! The broker of a voter takes the metadata from that voter, and so has no observer.
//!
//! It publishes on a thread of its own, because publishers open and delete logs, which must not hold up Raft. The images
//! are those of the voter, so the metadata is in memory once.
//!
//! While the voter knows no active controller, the broker looks for one by a [`Detour`], and publishes its images. It sends
//! that controller no heartbeats: a node with a full disk, or one that the others cannot reach, should lead nothing.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::Endpoint;
use ottla_controller::server::{ControllerServer, observed};
use ottla_controller::voter::applied::Applied;
use ottla_controller::voter::leadership::Leadership;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::error::MetadataError;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_protocol::ids::Offset;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::backup::MetadataLogFiles;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::sleep;

use super::detour::{Detour, Route};
use super::leader::Leader;
use super::reader::MetadataReader;
use super::status::MemberStatus;

/// The pause before another detour after one has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Follows what the voter of this node has applied.
pub(super) struct LocalReader {
    updates: watch::Receiver<Option<Arc<Applied>>>,
    leadership: watch::Receiver<Leadership>,
    latest: Arc<Applied>,
    route: Route,
    /// Set from the start of a detour until the voter has caught up with it.
    detour: Option<Detour>,
    /// The latest image of the detour, until it is published.
    fetched: Option<Arc<MetadataImage>>,
    /// What the publishers have.
    published: Arc<MetadataImage>,
    /// The publishers have more than the voter.
    is_ahead: bool,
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
        route: Route,
        status: Arc<MemberStatus>,
        (leader, applied): (watch::Sender<Option<Leader>>, watch::Sender<Offset>),
        stop: Shutdown,
    ) -> Option<Self> {
        let config = Arc::clone(&route.config);
        let reader = Self {
            updates: server.replica.subscribe(),
            leadership: server.leadership(),
            latest: server.replica.applied()?,
            route,
            detour: None,
            fetched: None,
            is_ahead: false,
            published: Arc::new(MetadataImage::new(&config)),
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
        let is_leaderless = self.leadership.borrow_and_update().leader.is_none();
        let needs_detour = is_leaderless && !self.publishers.is_empty();
        let has_news = spawn::block_on(&self.runtime, async {
            tokio::select! {
                biased;
                () = self.stop.requested() => false,
                () = done.requested() => false,
                Ok(()) = self.updates.changed() => true,
                Ok(()) = self.leadership.changed() => true,
                image = fetch(&mut self.detour, &self.route, &self.latest), if needs_detour => {
                    self.fetched = Some(image);
                    true
                }
            }
        });
        if let Some(latest) = self.updates.borrow_and_update().clone() {
            self.latest = latest;
        }
        has_news
    }

    /// Publish the changes, if the parts of the broker exist. Before that, the image alone counts.
    fn publish(&mut self) {
        let offset = |image: &MetadataImage| image.provenance.last_contained_offset;
        let (latest, was_ahead) = (Arc::clone(&self.latest), self.is_ahead);
        if !self.publishers.is_empty()
            && offset(&latest.image) >= offset(&self.published)
            && let Some(delta) = latest.since(&self.published)
        {
            self.hand_out(&delta, &latest.image);
        }
        let fetched = self.fetched.take();
        if let Some(image) = fetched.filter(|it| offset(it) > offset(&self.published)) {
            let previous = Arc::clone(&self.published);
            let delta = MetadataDelta::between(previous, MetadataImage::clone(&image));
            self.hand_out(&delta, &image);
        }
        self.is_ahead = offset(&self.published) > offset(&latest.image);
        match (was_ahead, self.is_ahead) {
            (false, true) => ottla_runtime::warn!(
                "the quorum has an active controller, but the voter of this node gets no metadata from it. The broker \
                 reads the metadata from that controller meanwhile, and will be fenced if this lasts"
            ),
            (true, false) => ottla_runtime::info!("the voter of this node has the metadata again"),
            _ => {}
        }
        if !self.is_ahead && self.leadership.borrow().leader.is_some() {
            self.detour = None;
        }
        let image = match self.is_ahead {
            true => &self.published,
            false => &latest.image,
        };
        let is_active = image.cluster.is_active(self.route.config.node_id());
        self.status.set_left_behind(self.is_ahead && !is_active);
        self.status.features.store(Arc::new(image.features.clone()));
        (self.applied).send_replace(image.provenance.last_contained_offset);
        (self.cache).observe(observed(&self.leadership.borrow(), &self.latest));
    }

    fn hand_out(&mut self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        (self.publishers.iter()).for_each(|publisher| publisher.publish(delta, image));
        self.published = Arc::clone(image);
        self.cache.store(Arc::clone(image));
    }
}

/// The next image of the active controller. A new detour begins only after the time that an election may take.
async fn fetch(
    detour: &mut Option<Detour>,
    route: &Route,
    applied: &Applied,
) -> Arc<MetadataImage> {
    loop {
        if detour.is_none() {
            sleep(route.config.quorum_fetch_timeout()).await;
        }
        let running = detour.get_or_insert_with(|| Detour::new(route.clone(), applied));
        match running.next_image().await {
            Ok(image) => return image,
            Err(reason) => {
                ottla_runtime::error!(
                    "cannot read the metadata from the active controller: {reason}"
                );
                *detour = None;
                sleep(RETRY_PAUSE).await;
            }
        }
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
