//! Incremental fetch sessions (KIP-227, `FetchSession`). A consumer or follower lists its partitions once; its next
//! requests have only changes, and their responses only partitions with news.
//!
//! A partition of a session is either *marked*, so that the next fetch reads it, or it is *watched*: it marks itself when
//! it changes (`waiters.rs`). So a fetch costs as much as has changed, however many partitions there are. A partition
//! stays marked while it has something for the client: records, an error, or batches that come due later.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use ottla_config::topic_name::MAX_NAME_LEN;
use ottla_metadata::image::acls::AclsVersion;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::FetchTopic;
use ottla_storage::lock::lock;
use ottla_telemetry::memory_limit::{Claimant, Reservation};

use crate::Partition;
use crate::waiters::Wakeup;

pub mod cache;
mod cached_partitions;

pub use cached_partitions::{
    Answer, CachedPartitions, KnownOffsets, Marked, MarkedPartitions, MarkedTopic,
};

/// The session id of requests and responses without a session (`FetchMetadata.INVALID_SESSION_ID`).
pub const NO_SESSION: i32 = 0;
/// The epoch that begins a session (`FetchMetadata.INITIAL_EPOCH`).
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch that ends a session, or asks for none (`FetchMetadata.FINAL_EPOCH`).
pub const FINAL_EPOCH: i32 = -1;

/// First version of Fetch that identifies topics by id.
pub const TOPIC_IDS_FROM: i16 = 13;

/// A fetch session.
#[derive(Debug)]
pub struct FetchSession {
    id: i32,
    /// Whether it belongs to a follower.
    is_privileged: bool,
    created: Duration,
    last_used_ms: AtomicU64,
    size: AtomicUsize,
    /// Its memory, bytes.
    bytes: AtomicUsize,
    /// Number of partitions in all sessions.
    total: Arc<AtomicUsize>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The epoch of the next request.
    epoch: i32,
    partitions: CachedPartitions,
    memory: Reservation,
    allowed: Option<Allowed>,
}

/// A client, and the ACLs by which it may read its partitions.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// The user name.
    pub user: &'a str,
    /// Its address.
    pub host: IpAddr,
    /// The ACLs.
    pub acls: &'a AclsVersion,
}

/// The last [`Access`], which is valid for the partitions that are not marked.
#[derive(Debug)]
struct Allowed {
    user: Box<str>,
    host: IpAddr,
    acls: AclsVersion,
}

impl Allowed {
    fn is(&self, access: &Access<'_>) -> bool {
        *self.user == *access.user && self.host == access.host && self.acls == *access.acls
    }
}

impl FetchSession {
    fn new(
        id: i32,
        is_privileged: bool,
        partitions: CachedPartitions,
        memory: Reservation,
        now: Duration,
        total: &Arc<AtomicUsize>,
    ) -> Self {
        let size = partitions.len();
        total.fetch_add(size, Ordering::Relaxed);
        Self {
            id,
            is_privileged,
            created: now,
            last_used_ms: AtomicU64::new(millis(now)),
            size: AtomicUsize::new(size),
            bytes: AtomicUsize::new(memory.bytes()),
            total: Arc::clone(total),
            state: Mutex::new(State {
                epoch: next_epoch(INITIAL_EPOCH),
                partitions,
                memory,
                allowed: None,
            }),
        }
    }

    /// The session id; positive.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Number of partitions.
    pub fn size(&self) -> usize {
        self.size.load(Ordering::Relaxed)
    }

    /// Continue the session with the changes in `request`. `access` is the client's, if ACLs are in force. Returns the
    /// epoch of the request after this one.
    ///
    /// # Errors
    /// INVALID_FETCH_SESSION_EPOCH if requests were lost or repeated; FETCH_SESSION_TOPIC_ID_ERROR if the session
    /// identifies topics by name and the request by id, or the other way round; FETCH_SESSION_ID_NOT_FOUND if the session
    /// must end, because all sessions together take too much memory or a topic name is too long.
    pub fn next(
        &self,
        version: i16,
        request: &FetchRequest,
        access: Option<Access<'_>>,
        now: Duration,
    ) -> Result<i32, ResponseError> {
        let mut state = self.lock();
        if state.epoch != request.session_epoch {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        if state.partitions.uses_topic_ids() != (version >= TOPIC_IDS_FROM) {
            return Err(ResponseError::FetchSessionTopicIdError);
        }
        if !can_keep(&request.topics) {
            return Err(ResponseError::FetchSessionIdNotFound);
        }
        state.epoch = next_epoch(state.epoch);
        (state.partitions).update(&request.topics, &request.forgotten_topics_data);
        if let Some(access) = access.filter(|access| !state.allows(access)) {
            state.partitions.mark_all();
            state.allowed = Some(Allowed {
                user: access.user.into(),
                host: access.host,
                acls: access.acls.clone(),
            });
        }
        self.last_used_ms.store(millis(now), Ordering::Relaxed);
        self.resize(&mut state)?;
        Ok(state.epoch)
    }

    fn resize(&self, state: &mut State) -> Result<(), ResponseError> {
        let (before, size) = (self.size(), state.partitions.len());
        if size != before {
            self.size.store(size, Ordering::Relaxed);
            self.total.fetch_add(size, Ordering::Relaxed);
            self.total.fetch_sub(before, Ordering::Relaxed);
        }
        let bytes = state.partitions.bytes();
        if cache::is_too_large(bytes, self.is_privileged) {
            return Err(ResponseError::FetchSessionIdNotFound);
        }
        let more = bytes.saturating_sub(state.memory.bytes());
        let grown = (state.memory).grow(more, Claimant::Existing, cache::owner(self.is_privileged));
        grown.map_err(|_| ResponseError::FetchSessionIdNotFound)?;
        state.memory.set(bytes);
        self.bytes.store(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// The partitions to read now, for the request before `epoch`; none if there was another one in the meantime. `name_of`
    /// finds the names of topics that are new in the session.
    pub fn marked(
        &self,
        epoch: i32,
        name_of: impl Fn(TopicId) -> Option<Arc<str>>,
    ) -> MarkedPartitions {
        let mut state = self.lock();
        if state.epoch != epoch {
            // Only one of the two was woken.
            state.partitions.wakeup().wake();
            return MarkedPartitions::default();
        }
        state.partitions.marked(name_of)
    }

    /// As [`Self::marked`], but only the partitions that have changed since the last call, and those whose change the
    /// latest [`Self::marked`] has noticed. They have to be watched again. `None` if there was another request.
    pub fn changed(
        &self,
        epoch: i32,
        name_of: impl Fn(TopicId) -> Option<Arc<str>>,
    ) -> Option<MarkedPartitions> {
        let mut state = self.lock();
        (state.epoch == epoch).then(|| state.partitions.changed(name_of))
    }

    /// Watch partitions that were read, so that the returned wakeup signals any change in the session. Changes before
    /// this call may be missed.
    pub fn watch<'p>(
        &self,
        read: impl Iterator<Item = (&'p Marked, &'p Arc<Partition>)>,
    ) -> Arc<Wakeup> {
        let mut state = self.lock();
        for (marked, partition) in read {
            state.partitions.watch(marked, partition);
        }
        Arc::clone(state.partitions.wakeup())
    }

    /// Note what the client learns from the response to the request before `epoch`.
    ///
    /// # Errors
    /// INVALID_FETCH_SESSION_EPOCH if there was another request in the meantime.
    pub fn answer(&self, epoch: i32, answers: Vec<Answer>) -> Result<(), ResponseError> {
        let mut state = self.lock();
        if state.epoch != epoch {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        for answer in answers {
            state.partitions.answer(answer);
        }
        Ok(())
    }

    fn last_used(&self) -> Duration {
        Duration::from_millis(self.last_used_ms.load(Ordering::Relaxed))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl State {
    fn allows(&self, access: &Access<'_>) -> bool {
        (self.allowed.as_ref()).is_some_and(|allowed| allowed.is(access))
    }
}

impl Drop for FetchSession {
    fn drop(&mut self) {
        self.total.fetch_sub(self.size(), Ordering::Relaxed);
    }
}

/// Whether a session can keep these topics. It has the names of topics that do not exist, too, so they must not be longer
/// than those of others.
pub fn can_keep(topics: &[FetchTopic]) -> bool {
    topics.iter().all(|topic| topic.topic.len() <= MAX_NAME_LEN)
}

/// The epoch after this one (`FetchMetadata.nextEpoch`).
pub fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
