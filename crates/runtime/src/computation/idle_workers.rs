//! Tells other threads how long the workers of the runtime have been idle.
//!
//! A worker parks whenever its queue is empty, even if the sockets are ready and it wakes up at once. So only the length
//! of its pauses shows whether it is saturated.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::runtime::Builder;

use crate::clock::{Clock, SystemClock};

/// The workers of a runtime.
#[derive(Debug)]
pub struct Workers {
    parked: AtomicUsize,
    /// The sum of the pauses that have ended.
    idle_ns: AtomicU64,
}

/// Those that serve the clients of this process.
pub static WORKERS: Workers = Workers::new();

thread_local! {
    static PARKED_AT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

impl Workers {
    const fn new() -> Self {
        Self {
            parked: AtomicUsize::new(0),
            idle_ns: AtomicU64::new(0),
        }
    }

    /// Follow the workers that `runtime` will start.
    pub fn observe(&'static self, runtime: &mut Builder) {
        runtime.on_thread_park(|| {
            PARKED_AT.set(SystemClock.monotonic());
            self.parked.fetch_add(1, Relaxed);
        });
        runtime.on_thread_unpark(|| {
            let pause = SystemClock.monotonic().saturating_sub(PARKED_AT.get());
            self.idle_ns.fetch_add(pause.as_nanos() as u64, Relaxed);
            self.parked.fetch_sub(1, Relaxed);
        });
    }

    /// The total idle time of all workers. `None` while one is parked, or if they are not [observed](Self::observe).
    pub fn idle_time(&self) -> Option<Duration> {
        let is_any_parked = self.parked.load(Relaxed) > 0;
        let idle_ns = self.idle_ns.load(Relaxed);
        (!is_any_parked && idle_ns > 0).then(|| Duration::from_nanos(idle_ns))
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn a_pause_counts_once_it_has_ended() {
        let workers: &'static Workers = Box::leak(Box::new(Workers::new()));
        assert_eq!(workers.idle_time(), None);
        let mut runtime = Builder::new_multi_thread();
        workers.observe(runtime.worker_threads(1));
        let runtime = runtime.build().unwrap();
        while workers.parked.load(Relaxed) == 0 {
            thread::yield_now();
        }
        let pause = Duration::from_millis(20);
        thread::sleep(pause);
        assert_eq!(workers.idle_time(), None);
        let seen = runtime.block_on(runtime.spawn(async { workers.idle_time() }));
        assert!(seen.unwrap() >= Some(pause));
    }
}
