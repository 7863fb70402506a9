//! The remote segments that consumers read, each with its manifest and the positions where its readers have stopped.

use std::collections::HashMap;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use ottla_storage::DetachedSegment;
use uuid::Uuid;

use crate::chunk_cache::{Blocked, FAILED_FOR, RETRY_AFTER, add_waker};
use crate::lock::lock;
use crate::remote_object::SegmentObjects;
use crate::segment::RemoteSegment;
use crate::store::StoreError;
use crate::tier::Tier;

/// At this number, those that were used longest ago are forgotten.
const MAX_OPEN: usize = 4096;

/// A segment that reads from the cache.
pub(super) struct OpenSegment {
    pub(super) objects: SegmentObjects,
    pub(super) segment: DetachedSegment,
    /// The segments after it were seen to have no gap below this offset.
    pub(super) copied_until: AtomicI64,
}

/// The segments by id, with the time of their last use.
#[derive(Default)]
pub(crate) struct OpenSegments(Mutex<HashMap<Uuid, (State, Duration)>>);

enum State {
    Opening(Vec<Waker>),
    Open(Arc<OpenSegment>),
    Failed(StoreError, Duration),
}

impl Tier {
    /// The open segment, or else have its manifest downloaded. Without a waker, nobody waits for that.
    pub(super) fn open_segment(
        &self,
        segment: &Arc<RemoteSegment>,
        waker: Option<&Waker>,
    ) -> Result<Arc<OpenSegment>, Blocked> {
        let (now, mut all) = (self.clock.monotonic(), lock(&self.open.0));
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

    fn download_manifest(&self, segment: Arc<RemoteSegment>, is_urgent: bool) {
        let (store, prefix) = (self.store.clone(), self.settings.storage.prefix.clone());
        let (cache, all) = (Arc::clone(&self.cache), Arc::clone(&self.open));
        let (clock, counters) = (Arc::clone(&self.clock), Arc::clone(&self.counters));
        let job = move || {
            let opened = SegmentObjects::find(&store, &prefix, &segment).and_then(|objects| {
                let segment = objects.open(&segment, Some(&cache))?;
                Ok(Arc::new(OpenSegment {
                    objects,
                    segment,
                    copied_until: AtomicI64::new(0),
                }))
            });
            let now = clock.monotonic();
            counters.count_fetch(opened.as_ref().err(), now);
            let state = opened.map_or_else(|e| State::Failed(e, now + FAILED_FOR), State::Open);
            let before = lock(&all.0).insert(segment.id, (state, now));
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
