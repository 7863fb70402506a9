//! How long a follower waits for its disk before it fetches on without it.
//!
//! While the disk is quick, the follower syncs and then fetches, which tells the leader both things in one request. Only a
//! sync that takes several times as long as usual is worth a second request.

use std::time::Duration;

/// Timers are not more exact, and a busy machine delays a thread for about as long.
const LEAST: Duration = Duration::from_millis(5);
const TIMES_USUAL: u32 = 4;
/// The usual time is an average over about so many syncs.
const MEMORY: u32 = 32;

/// Learns the usual time of a sync.
#[derive(Debug, Default)]
pub(super) struct SyncTimeout {
    usual: Duration,
}

impl SyncTimeout {
    /// How long to wait for the next sync.
    pub(super) fn limit(&self) -> Duration {
        LEAST.max(self.usual * TIMES_USUAL)
    }

    /// Note how long the follower has waited. A stall counts only with the limit, so that one does not raise it much.
    pub(super) fn waited(&mut self, time: Duration) {
        self.usual = (self.usual * (MEMORY - 1) + time.min(self.limit())) / MEMORY;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_follows_the_usual_time_and_not_a_stall() {
        let mut sync_timeout = SyncTimeout::default();
        sync_timeout.waited(Duration::from_secs(5));
        assert_eq!(sync_timeout.limit(), LEAST);
        (0..500).for_each(|_| sync_timeout.waited(Duration::from_millis(10)));
        assert_eq!(sync_timeout.limit().as_millis(), 39);
        (0..500).for_each(|_| sync_timeout.waited(Duration::from_micros(300)));
        assert_eq!(sync_timeout.limit(), LEAST);
    }
}
