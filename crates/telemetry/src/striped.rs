//! Counters that every request changes. If all cores wrote to one cache line, they would take turns at it. So each thread
//! writes to one of several stripes, and readers add them up.
//!
//! The number of stripes is fixed, because a value for each thread would grow with the blocking pool.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{LazyLock, OnceLock};

/// Bounds the memory of a value. On larger machines several cores share each stripe.
const MAX_STRIPES: usize = 32;

/// A power of two. Flush threads count requests as well as the workers, so there are more stripes than cores.
static STRIPES: LazyLock<usize> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (2 * cores).next_power_of_two().min(MAX_STRIPES)
});
static NEXT_THREAD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static THREAD: usize = NEXT_THREAD.fetch_add(1, Ordering::Relaxed);
}

/// A value with one copy for each stripe. They are allocated at the first write.
#[derive(Debug, Default)]
pub struct Striped<T> {
    stripes: OnceLock<Box<[CacheLine<T>]>>,
    is_single: bool,
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct CacheLine<T>(T);

impl<T: Default> Striped<T> {
    /// With only one stripe, for a value that is large and seldom written.
    pub(crate) fn single() -> Self {
        Self {
            stripes: OnceLock::new(),
            is_single: true,
        }
    }

    /// The stripe of this thread. Other threads may have the same one.
    #[inline]
    pub fn local(&self) -> &T {
        let stripes = self.stripes.get_or_init(|| {
            let count = if self.is_single { 1 } else { *STRIPES };
            (0..count).map(|_| CacheLine::default()).collect()
        });
        &stripes[THREAD.with(|thread| *thread) & (stripes.len() - 1)].0
    }

    /// All stripes, unless nothing was written yet.
    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        self.stripes.get().into_iter().flatten().map(|line| &line.0)
    }

    /// The sum of one counter over all stripes.
    pub(crate) fn sum(&self, counter: impl Fn(&T) -> &AtomicU64) -> u64 {
        let counts = self.all().map(|it| counter(it).load(Ordering::Relaxed));
        counts.fold(0, u64::wrapping_add)
    }
}

/// A single counter or gauge.
#[derive(Debug, Default)]
pub(crate) struct Counter(Striped<AtomicU64>);

impl Counter {
    #[inline]
    pub(crate) fn add(&self, count: u64) {
        if count > 0 {
            self.0.local().fetch_add(count, Ordering::Relaxed);
        }
    }

    /// Another thread may have added it, so a stripe can wrap around.
    pub(crate) fn subtract(&self, count: u64) {
        self.0.local().fetch_sub(count, Ordering::Relaxed);
    }

    /// The stripes are not read at one instant, so a gauge may appear to be below zero. It is 0 then.
    pub(crate) fn get(&self) -> u64 {
        self.0
            .sum(|count| count)
            .cast_signed()
            .max(0)
            .cast_unsigned()
    }
}

/// What threads have taken in advance from a shared budget, so that they seldom write to the budget itself.
#[derive(Debug, Default)]
pub struct Advance(Striped<AtomicU64>);

impl Advance {
    /// Use up `amount`, if this thread has that much left.
    #[inline]
    pub fn spend(&self, amount: u64) -> bool {
        let spend = |left: u64| left.checked_sub(amount);
        (self
            .0
            .local()
            .try_update(Ordering::Relaxed, Ordering::Relaxed, spend))
        .is_ok()
    }

    /// This thread has taken `amount` from the budget for later.
    pub fn add(&self, amount: u64) {
        self.0.local().fetch_add(amount, Ordering::Relaxed);
    }

    /// The budget was set anew, so what is left of the advances is void.
    pub fn clear(&self) {
        self.0
            .all()
            .for_each(|left| left.store(0, Ordering::Relaxed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_write_to_different_cache_lines_and_readers_see_the_sum() {
        let counter = Counter::default();
        assert_eq!(counter.get(), 0);
        std::thread::scope(|scope| {
            for _ in 0..100 {
                scope.spawn(|| counter.add(3));
            }
        });
        assert_eq!(counter.get(), 300);
        let written = (counter.0.all()).filter(|stripe| stripe.load(Ordering::Relaxed) > 0);
        let lines = Vec::from_iter(written.map(|stripe| std::ptr::from_ref(stripe).addr() / 64));
        assert!(lines.len() > 1 && lines.is_sorted_by(|one, next| one < next));
        counter.subtract(299);
        assert_eq!(counter.get(), 1);
        counter.subtract(2);
        assert_eq!(counter.get(), 0);
    }

    #[test]
    fn an_advance_is_spent_once() {
        let advance = Advance::default();
        assert!(!advance.spend(1));
        advance.add(5);
        assert!(advance.spend(3) && !advance.spend(3));
        advance.clear();
        assert!(!advance.spend(1));
    }
}
