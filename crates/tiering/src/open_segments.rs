//! The remote segments that consumers read, each with its manifest and the positions where its readers have stopped.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use ottla_storage::DetachedSegment;
use ottla_storage::lock::lock;
use uuid::Uuid;

use crate::chunk_cache::{Blocked, ChunkCache, FAILED_FOR, RETRY_AFTER, add_waker};
use crate::counters::Counters;
use crate::host::Clock;
use crate::marker_search::KeptSearches;
use crate::segment::RemoteSegment;
use crate::segment_objects::SegmentObjects;
use crate::store::{Store, StoreError};

/// At this number, those that were used longest ago are forgotten.
const MAX_OPEN: usize = 4096;

/// A segment that reads from the cache.
pub(crate) struct OpenSegment {
    pub(crate) objects: SegmentObjects,
    pub(crate) segment: DetachedSegment,
    pub(crate) searches: KeptSearches,
}

/// The open segments of a tier, and what is needed to open more.
pub(crate) struct OpenSegments {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) prefix: String,
    pub(crate) cache: Arc<ChunkCache>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) counters: Arc<Counters>,
    /// With the time of their last use.
    pub(crate) by_id: Mutex<HashMap<Uuid, (State, Duration)>>,
}

pub(crate) enum State {
    Opening(Vec<Waker>),
    Open(Arc<OpenSegment>),
    Failed(StoreError, Duration),
}

impl OpenSegments {
    /// The open segment, or else have its manifest downloaded. Without a waker, nobody waits for that.
    pub(crate) fn get(
        self: &Arc<Self>,
        segment: &Arc<RemoteSegment>,
        waker: Option<&Waker>,
    ) -> Result<Arc<OpenSegment>, Blocked> {
        let (now, mut all) = (self.clock.monotonic(), lock(&self.by_id));
        match all.get_mut(&segment.id) {
            Some((State::Open(open), used_at)) => {
                *used_at = now;
                return Ok(Arc::clone(open));
            }
            Some((State::Opening(wakers), _)) => {
                waker.inspect(|waker| add_waker(wakers, waker));
                return Err(Blocked::Downloading);
            }
            Some((State::Failed(error, until), _)) if now < *until => {
                return Err(Blocked::Failed(error.clone()));
            }
            _ => {}
        }
        if all.len() >= MAX_OPEN && !make_room(&mut all) {
            return Err(Blocked::RetryAfter(RETRY_AFTER));
        }
        let wakers = waker.into_iter().cloned().collect();
        all.insert(segment.id, (State::Opening(wakers), now));
        drop(all);
        self.download_manifest(Arc::clone(segment), waker.is_some());
        Err(Blocked::Downloading)
    }

    fn download_manifest(self: &Arc<Self>, segment: Arc<RemoteSegment>, is_urgent: bool) {
        let this = Arc::clone(self);
        let job = move || {
            let opened =
                SegmentObjects::find(&this.store, &this.prefix, &segment).and_then(|objects| {
                    let segment = objects.open(&segment, Some(&this.cache))?;
                    Ok(Arc::new(OpenSegment {
                        objects,
                        segment,
                        searches: KeptSearches::default(),
                    }))
                });
            let now = this.clock.monotonic();
            this.counters.count_fetch(opened.as_ref().err(), now);
            let state = opened.map_or_else(|e| State::Failed(e, now + FAILED_FOR), State::Open);
            let before = lock(&this.by_id).insert(segment.id, (state, now));
            if let Some((State::Opening(wakers), _)) = before {
                wakers.into_iter().for_each(Waker::wake);
            }
        };
        self.cache.pool.run(is_urgent, Box::new(job));
    }
}

/// Forget those that were used before the average. False if all are being opened.
fn make_room(all: &mut HashMap<Uuid, (State, Duration)>) -> bool {
    let is_opening = |state: &State| matches!(state, State::Opening(_));
    let settled = || all.values().filter(|(state, _)| !is_opening(state));
    let sum: Duration = settled().map(|(_, used_at)| *used_at).sum();
    let Some(average) = sum.checked_div(settled().count() as u32) else {
        return false;
    };
    all.retain(|_, (state, used_at)| is_opening(state) || *used_at > average);
    true
}
