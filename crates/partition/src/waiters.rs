//! Requests waiting for new records of a partition, such as a Fetch that has found less than `fetch.min.bytes`.
//!
//! A waiting request registers one [`Wakeup`] with each of its partitions and sleeps until the first of them has new
//! records or the request times out. There is no polling. An append to a partition without waiters costs one atomic
//! load.
//!
//! A fetch session has a [`Wakeup`] too, which it registers under a key for each partition. The keys tell which
//! partitions have changed, also between two requests.

use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use ottla_storage::lock::lock;
use tokio::sync::Notify;

/// Fewer waiters than this are not worth a smaller list.
const MIN_CAPACITY: usize = 8;

/// Wakes a waiting request.
#[derive(Debug, Default)]
pub struct Wakeup {
    notify: Notify,
    /// The keys under which changed partitions were registered.
    changed: Mutex<Vec<u32>>,
}

impl Wakeup {
    /// Wait for the next [`Waiters::wake_all`]. Returns immediately if there was one since the last call.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }

    /// Wake the request.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Pass `visit` the key of each partition that has changed since the last call. A key can come more than once.
    pub fn take_changed(&self, visit: impl FnMut(u32)) {
        lock(&self.changed).drain(..).for_each(visit);
    }
}

/// The requests waiting for one partition.
#[derive(Debug, Default)]
pub struct Waiters {
    has_waiters: AtomicBool,
    list: Mutex<Vec<Waiter>>,
}

#[derive(Debug)]
struct Waiter {
    wakeup: Weak<Wakeup>,
    key: Option<u32>,
}

impl Waiter {
    fn is(&self, wakeup: &Arc<Wakeup>, key: u32) -> bool {
        self.key == Some(key) && std::ptr::eq(self.wakeup.as_ptr(), Arc::as_ptr(wakeup))
    }

    fn wake(&self) {
        let Some(wakeup) = self.wakeup.upgrade() else {
            return;
        };
        if let Some(key) = self.key {
            lock(&wakeup.changed).push(key);
        }
        wakeup.wake();
    }
}

impl Waiters {
    /// Wake `wakeup` on the next change of the partition. The caller must check the partition again afterwards, because
    /// changes before this call do not wake it.
    ///
    /// To unregister, drop the `Arc`.
    pub fn register(&self, wakeup: &Arc<Wakeup>) {
        self.add(wakeup, None);
    }

    /// As [`Self::register`], and note `key` in [`Wakeup::take_changed`]. Register the same key again only after it was
    /// noted there, or after [`Self::unregister`].
    pub fn register_as(&self, key: u32, wakeup: &Arc<Wakeup>) {
        self.add(wakeup, Some(key));
    }

    /// Undo [`Self::register_as`].
    pub fn unregister(&self, key: u32, wakeup: &Arc<Wakeup>) {
        let mut list = self.lock();
        if let Some(position) = list.iter().position(|waiter| waiter.is(wakeup, key)) {
            list.swap_remove(position);
        }
        if list.len() < list.capacity() / 4 {
            let room = (2 * list.len()).max(MIN_CAPACITY);
            list.shrink_to(room);
        }
    }

    fn add(&self, wakeup: &Arc<Wakeup>, key: Option<u32>) {
        let mut list = self.lock();
        // Remove requests that have timed out, before the list would have to grow.
        if list.len() == list.capacity() {
            list.retain(|waiter| waiter.wakeup.strong_count() > 0);
        }
        list.push(Waiter {
            wakeup: Arc::downgrade(wakeup),
            key,
        });
        self.has_waiters.store(true, Ordering::SeqCst);
        fence(Ordering::SeqCst);
    }

    /// Wake and unregister all waiters.
    pub fn wake_all(&self) {
        // With the fences here and in `register`, either the waiter's second check sees the append, or this load sees
        // the waiter.
        fence(Ordering::SeqCst);
        if !self.has_waiters.load(Ordering::SeqCst) {
            return;
        }
        let mut list = self.lock();
        self.has_waiters.store(false, Ordering::SeqCst);
        list.drain(..).for_each(|waiter| waiter.wake());
    }

    /// Number of registrations.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.lock().len()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Waiter>> {
        lock(&self.list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn wakes_all_registered_waiters_once() {
        let waiters = Waiters::default();
        let (one, other) = (Arc::new(Wakeup::default()), Arc::new(Wakeup::default()));
        waiters.wake_all();
        waiters.register(&one);
        waiters.register(&other);
        waiters.wake_all();
        one.woken().await;
        other.woken().await;
        assert!(!waiters.has_waiters.load(Ordering::SeqCst));
        assert!(waiters.lock().is_empty());
    }

    #[test]
    fn the_list_stays_short_when_waiters_time_out() {
        let waiters = Waiters::default();
        for _ in 0..10_000 {
            waiters.register(&Arc::new(Wakeup::default()));
        }
        assert!(waiters.lock().capacity() < 100);
    }

    #[test]
    fn keys_tell_what_has_changed() {
        let (a, b) = (Waiters::default(), Waiters::default());
        let wakeup = Arc::new(Wakeup::default());
        let changed = || {
            let mut keys = Vec::new();
            wakeup.take_changed(|key| keys.push(key));
            keys
        };
        a.register_as(1, &wakeup);
        b.register_as(2, &wakeup);
        b.wake_all();
        b.wake_all();
        assert_eq!(changed(), [2]);
        assert!(changed().is_empty());
        a.unregister(2, &wakeup);
        a.unregister(1, &Arc::default());
        a.wake_all();
        assert_eq!(changed(), [1]);
    }

    #[test]
    fn the_list_shrinks_when_sessions_end() {
        let waiters = Waiters::default();
        let wakeup = Arc::new(Wakeup::default());
        for key in 0..1000 {
            waiters.register_as(key, &wakeup);
        }
        for key in 0..990 {
            waiters.unregister(key, &wakeup);
        }
        assert!(waiters.lock().capacity() < 100);
        waiters.wake_all();
        let mut count = 0;
        wakeup.take_changed(|_| count += 1);
        assert_eq!(count, 10);
    }
}
