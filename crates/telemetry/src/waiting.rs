//! Requests that wait for an event (Kafka's purgatory).

use super::page::Page;
use super::sample::WaitingSample;
use super::striped::Counter;

/// The number of waiting requests.
#[derive(Debug, Default)]
pub struct WaitingMetrics {
    fetches: Counter,
    share_fetches: Counter,
    produces: Counter,
}

/// Counts as a waiting request until it is dropped.
#[derive(Debug)]
pub struct Parked<'a>(&'a Counter);

impl WaitingMetrics {
    /// Counts a fetch that waits for records.
    pub fn park_fetch(&self) -> Parked<'_> {
        self.fetches.add(1);
        Parked(&self.fetches)
    }

    /// Counts a share fetch that waits for records.
    pub fn park_share_fetch(&self) -> Parked<'_> {
        self.share_fetches.add(1);
        Parked(&self.share_fetches)
    }

    /// Counts a produce request that waits for the disk. [`Self::produces_ended`] must follow.
    pub fn produce_begun(&self) {
        self.produces.add(1);
    }

    /// Uncounts produce requests that no longer wait.
    pub fn produces_ended(&self, count: usize) {
        self.produces.subtract(count as u64);
    }

    pub(super) fn collect(&self, page: &mut Page) {
        WaitingSample {
            fetches: self.fetches.get(),
            share_fetches: self.share_fetches.get(),
            produces: self.produces.get(),
        }
        .write(page);
    }
}

impl Drop for Parked<'_> {
    fn drop(&mut self) {
        self.0.subtract(1);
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
