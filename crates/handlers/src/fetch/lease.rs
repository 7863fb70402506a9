//! Counts the fetch of a follower as evidence that this broker still leads (`metadata/lease.rs`).
//!
//! A request may have waited in the socket while this process was paused. So the evidence is dated to the previous
//! response on its connection, after which the follower must have sent it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Fetch;
use super::fetcher::Fetcher;

/// Whatever a follower says, its next fetch is expected within this time.
const MAX_FOLLOWER_WAIT: Duration = Duration::from_secs(1);

impl Fetch<'_> {
    /// Renew the lease, if a registered broker has sent this fetch.
    pub(super) fn renew_lease(&self) {
        let Fetcher::Follower(follower) = self.fetcher else {
            return;
        };
        let (metadata, connection) = (self.broker.metadata(), self.context.connection);
        let answered_ms = connection.follower_answered_ms.load(Ordering::Relaxed);
        let image = metadata.cache.image();
        if answered_ms > 0 && image.cluster.broker(follower.broker).is_some() {
            metadata.broker_epoch.lease().renew_by_fetch(
                follower.broker,
                Duration::from_millis(answered_ms),
                self.max_wait.min(MAX_FOLLOWER_WAIT),
            );
        }
    }

    /// Remember that the fetch of a follower is answered now.
    pub(super) fn note_answer(&self) {
        let now_ms = self.broker.clock().monotonic().as_millis() as u64;
        let answered_ms = &self.context.connection.follower_answered_ms;
        answered_ms.store(now_ms, Ordering::Relaxed);
    }
}
