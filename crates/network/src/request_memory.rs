//! The memory budgets shared by long requests of all connections (`ottla.receive.memory.bytes`).
//!
//! Produce requests, Fetch requests and all others have separate budgets, so that followers never wait for the producers
//! that wait for them. Short requests, such as heartbeats, need no budget.
//!
//! A request is charged for the bytes that have arrived, not for the length it announces, and holds them until nothing
//! refers to them. Its first 64 KiB are not charged, because every connection may use a read buffer of that size. Once a
//! budget is exhausted, requests with more bytes to read wait in a queue, oldest first. Two rules keep the queue moving:
//!
//! * Slow requests may hold half of the budget. While they hold more and others wait, the connections of the slowest are
//!   closed.
//! * When unfinished requests hold more than half and none of them can be closed, they may be waiting for each other. The
//!   first in the queue may then exceed the limit; no other request may until usage is back within it.
//!
//! The usage of a budget never exceeds its limit plus one request (`socket.request.max.bytes`).
//!
//! A buffer for the whole request saves copies. Its empty part may be resident as well, if the allocator has used it
//! before. So only as many requests get such a buffer as the limit has room for.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use ottla_node::connection_handle::{ConnectionHandle, Eviction};
use ottla_protocol::messages::ApiKey;
use ottla_telemetry::LimitUsage;
use tokio::time::Instant;

use crate::receive_rate::{PROGRESS_BYTES, Pace};

/// Maximum number of bytes reserved for one read.
const MAX_READ: usize = 1 << 20;
/// Minimum time between two searches for memory, because each scans all unfinished requests. The first in the queue
/// retries after this long, as other requests may have become slow by then.
pub(super) const SEARCH_EVERY: Duration = Duration::from_millis(10);

/// With a smaller budget, no read could be granted.
pub(super) const LEAST: usize = 4 * PROGRESS_BYTES;

/// The memory budgets, shared by all connections.
#[derive(Clone, Debug)]
pub struct RequestMemory(Arc<[Budget; 3]>);

impl RequestMemory {
    /// A budget of `limit` bytes for Produce requests, and smaller ones for the others.
    pub fn new(limit: usize) -> Self {
        let smaller = (limit / 4).max(limit.min(MAX_READ));
        let budget = |limit| Budget(Arc::new(Mutex::new(Ledger::new(limit))));
        Self(Arc::new([limit, smaller, smaller].map(budget)))
    }

    /// Register a request that begins to arrive on `connection`.
    pub(super) fn begin(
        &self,
        api_key: i16,
        connection: &Arc<ConnectionHandle>,
        now: Instant,
    ) -> Charge {
        let [produce, fetch, others] = &*self.0;
        let budget = match ApiKey::try_from(api_key) {
            Ok(ApiKey::Produce) => produce,
            Ok(ApiKey::Fetch) => fetch,
            _ => others,
        };
        Charge {
            id: budget.lock().begin(Arc::clone(connection), now),
            memory: budget.clone(),
            held: 0,
        }
    }

    /// The bytes in use of the fullest budget, and its limit.
    pub(super) fn usage(&self) -> LimitUsage {
        let [produce, fetch, others] = self.0.each_ref().map(|budget| {
            let ledger = budget.lock();
            (ledger.used, ledger.limit)
        });
        let share = |(used, limit): (usize, usize)| used as f64 / limit.max(1) as f64;
        let fuller = |a, b| if share(b) > share(a) { b } else { a };
        let (used, capacity) = fuller(fuller(produce, fetch), others);
        LimitUsage { used, capacity }
    }

    /// Bytes in use.
    #[cfg(test)]
    pub(super) fn used(&self) -> usize {
        self.0.iter().map(|budget| budget.lock().used).sum()
    }
}

#[derive(Clone, Debug)]
struct Budget(Arc<Mutex<Ledger>>);

impl Budget {
    /// A poisoned lock is safe to use: the ledger is consistent between any two operations.
    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The memory held by one request; released on drop.
#[derive(Debug)]
pub(super) struct Charge {
    memory: Budget,
    id: u64,
    held: usize,
}

/// The result of a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reserved {
    /// This many bytes may be read.
    Bytes(usize),
    /// No memory is free. The waker is called when that may have changed; retry after [`SEARCH_EVERY`] in any case.
    FirstInQueue,
    /// Older requests are waiting. The waker is called when that changes.
    Queued,
}

impl Charge {
    /// Reserve memory for up to `wanted` bytes that can be read now. If any is granted, the caller must then call
    /// [`Self::read`].
    pub(super) fn reserve(&self, wanted: usize, now: Instant, waker: &Waker) -> Reserved {
        (self.memory.lock()).reserve(self.id, wanted, now, waker)
    }

    /// Whether the request may have a buffer of `capacity` bytes before they have arrived.
    pub(super) fn allocate(&self, capacity: usize) -> bool {
        self.memory.lock().allocate(self.id, capacity)
    }

    /// Record that `bytes` of the `reserved` bytes were read.
    pub(super) fn read(&mut self, reserved: usize, bytes: usize, pace: Pace) {
        self.held += bytes;
        self.memory.lock().read(self.id, reserved, bytes, pace);
    }

    /// A guard that removes the request from the queue on drop, when its task stops waiting.
    pub(super) fn queue_guard(&self) -> QueueGuard {
        QueueGuard {
            memory: self.memory.clone(),
            id: self.id,
        }
    }

    /// The request has arrived completely; it keeps its memory while it is handled.
    pub(super) fn arrived(&self) {
        self.memory.lock().arrived(self.id);
    }
}

/// One of several references to the charge of a request that has arrived. The first one that is dropped releases it.
#[derive(Clone, Debug)]
pub(super) struct SharedCharge(Arc<Mutex<Option<Charge>>>);

impl From<Charge> for SharedCharge {
    fn from(charge: Charge) -> Self {
        Self(Arc::new(Mutex::new(Some(charge))))
    }
}

impl Drop for SharedCharge {
    fn drop(&mut self) {
        let charge = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        drop(charge);
    }
}

/// See [`Charge::queue_guard`].
pub(super) struct QueueGuard {
    memory: Budget,
    id: u64,
}

impl Drop for QueueGuard {
    fn drop(&mut self) {
        self.memory.lock().leave_queue(self.id);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.memory.lock().end(self.id, self.held);
    }
}

/// Tracks the memory held by each request, and the queue of waiting requests.
#[derive(Debug)]
struct Ledger {
    limit: usize,
    /// Bytes held by all requests, including those being handled.
    used: usize,
    /// The sum of [`Unfinished::allocated`].
    allocated: usize,
    next_id: u64,
    /// Requests that have not arrived completely, by age.
    unfinished: BTreeMap<u64, Unfinished>,
    /// Requests that have bytes to read but no memory for them, by age.
    queue: BTreeMap<u64, Waker>,
    /// The request that may exceed the limit.
    exempt: Option<u64>,
    next_search: Option<Instant>,
}

#[derive(Debug)]
struct Unfinished {
    held: usize,
    /// The size of the buffer that it was allowed before the bytes had arrived.
    allocated: usize,
    pace: Pace,
    connection: Arc<ConnectionHandle>,
}

impl Ledger {
    fn new(limit: usize) -> Self {
        Self {
            limit,
            used: 0,
            allocated: 0,
            next_id: 0,
            unfinished: BTreeMap::new(),
            queue: BTreeMap::new(),
            exempt: None,
            next_search: None,
        }
    }

    fn begin(&mut self, connection: Arc<ConnectionHandle>, now: Instant) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        let request = Unfinished {
            held: 0,
            allocated: 0,
            pace: Pace::new(now, 0),
            connection,
        };
        self.unfinished.insert(id, request);
        id
    }

    /// Reserve up to `wanted` bytes, or add the request to the queue.
    fn reserve(&mut self, id: u64, wanted: usize, now: Instant, waker: &Waker) -> Reserved {
        let wanted = wanted.min(MAX_READ);
        let is_first = self.is_first(id);
        let free = self.limit.saturating_sub(self.used);
        // Reads of only a few bytes cost more than they gain.
        if is_first && free >= wanted.min(PROGRESS_BYTES) {
            return self.grant(id, wanted.min(free));
        }
        if self.exempt != Some(id) {
            self.queue.insert(id, waker.clone());
            if !is_first {
                return Reserved::Queued;
            }
            self.find_memory(now);
        }
        match self.exempt == Some(id) {
            true => self.grant(id, wanted),
            false => Reserved::FirstInQueue,
        }
    }

    fn is_first(&self, id: u64) -> bool {
        (self.queue.first_key_value()).is_none_or(|(first, _)| id <= *first)
    }

    fn allocate(&mut self, id: u64, capacity: usize) -> bool {
        let (is_first, is_exempt) = (self.is_first(id), self.exempt == Some(id));
        let Some(request) = self.unfinished.get_mut(&id) else {
            return false;
        };
        let total = self.allocated - request.allocated + capacity;
        let is_allowed = is_exempt || (is_first && total <= self.limit);
        if is_allowed {
            (self.allocated, request.allocated) = (total, capacity);
        }
        is_allowed
    }

    fn grant(&mut self, id: u64, bytes: usize) -> Reserved {
        self.used += bytes;
        self.leave_queue(id);
        Reserved::Bytes(bytes)
    }

    fn read(&mut self, id: u64, reserved: usize, bytes: usize, pace: Pace) {
        self.used -= reserved - bytes;
        if let Some(request) = self.unfinished.get_mut(&id) {
            request.held += bytes;
            request.pace = pace;
        }
        if reserved > bytes {
            self.wake_first();
        }
    }

    fn leave_queue(&mut self, id: u64) {
        if self.queue.remove(&id).is_some() {
            self.wake_first();
        }
    }

    fn arrived(&mut self, id: u64) {
        if let Some(request) = self.unfinished.remove(&id) {
            self.allocated -= request.allocated;
        }
        if self.exempt == Some(id) {
            self.exempt = None;
        }
    }

    fn end(&mut self, id: u64, held: usize) {
        self.used -= held;
        self.arrived(id);
        self.queue.remove(&id);
        self.wake_first();
    }

    fn wake_first(&self) {
        if let Some((_, waker)) = self.queue.first_key_value() {
            waker.wake_by_ref();
        }
    }

    /// Called when requests wait. Close slow connections that hold memory, or let the first in the queue exceed the
    /// limit.
    fn find_memory(&mut self, now: Instant) {
        if self.next_search.is_some_and(|next| now < next) {
            return;
        }
        self.next_search = Some(now + SEARCH_EVERY);
        let mut held = 0;
        let mut slow = Vec::new();
        for (id, request) in &self.unfinished {
            // An evicted connection is about to release its memory.
            if request.held == 0 || request.connection.is_evicted() {
                continue;
            }
            held += request.held;
            if request.pace.is_slow(now) && !self.queue.contains_key(id) {
                slow.push((*id, request));
            }
        }
        let mut held_by_slow: usize = slow.iter().map(|(_, request)| request.held).sum();
        // Free more than is needed right now, so that searches stay rare.
        let enough = self.limit / 16;
        let mut found = 0;
        slow.sort_by_key(|(_, request)| request.pace.last_step());
        for (id, request) in slow {
            let is_over = held_by_slow > self.limit / 2 && found < enough;
            if is_over || self.exempt == Some(id) {
                request.connection.evict(Eviction::SlowRequest);
                held_by_slow -= request.held;
                found += request.held;
            }
        }
        let can_exempt = self.exempt.is_none() && self.used <= self.limit;
        if found == 0 && can_exempt && held > self.limit / 2 {
            self.exempt = self.queue.first_key_value().map(|(first, _)| *first);
        }
    }
}

#[cfg(test)]
mod tests;
