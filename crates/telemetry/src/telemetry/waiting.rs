//! Requests that wait for an event (Kafka's purgatory).

use std::sync::atomic::{AtomicU64, Ordering};

use super::page::Page;
use super::sample::WaitingSample;

/// The number of waiting requests.
#[derive(Debug, Default)]
pub struct WaitingMetrics {
    fetches: AtomicU64,
    share_fetches: AtomicU64,
    produces: AtomicU64,
}

/// Counts as a waiting request until it is dropped.
#[derive(Debug)]
pub struct Parked<'a>(&'a AtomicU64);

impl WaitingMetrics {
    /// Counts a fetch that waits for records.
    pub fn park_fetch(&self) -> Parked<'_> {
        self.fetches.fetch_add(1, Ordering::Relaxed);
        Parked(&self.fetches)
    }

    /// Counts a share fetch that waits for records.
    pub fn park_share_fetch(&self) -> Parked<'_> {
        self.share_fetches.fetch_add(1, Ordering::Relaxed);
        Parked(&self.share_fetches)
    }

    /// Counts a produce request that waits for the disk. [`Self::produces_ended`] must follow.
    pub fn produce_begun(&self) {
        self.produces.fetch_add(1, Ordering::Relaxed);
    }

    /// Uncounts produce requests that no longer wait.
    pub fn produces_ended(&self, count: usize) {
        self.produces.fetch_sub(count as u64, Ordering::Relaxed);
    }

    pub(super) fn collect(&self, page: &mut Page) {
        WaitingSample {
            fetches: self.fetches.load(Ordering::Relaxed),
            share_fetches: self.share_fetches.load(Ordering::Relaxed),
            produces: self.produces.load(Ordering::Relaxed),
        }
        .write(page);
    }
}

impl Drop for Parked<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;
    use std::time::Duration;

    #[test]
    fn fetches_are_counted_while_they_wait() {
        let waiting = WaitingMetrics::default();
        let render = || {
            let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
            waiting.collect(&mut page);
            page.finish()
        };
        let parked = waiting.park_fetch();
        assert!(render().contains("purgatorysize{delayedOperation=\"Fetch\"} 1"));
        drop(parked);
        assert!(render().contains("purgatorysize{delayedOperation=\"Fetch\"} 0"));
    }
}
