//! How long a broker can take it that it still leads what its metadata says.
//!
//! A leader that is cut off from the cluster, but not from clients, is replaced without knowing it. It commits nothing
//! more, but would go on telling its old end offsets. Kafka Streams takes such an offset for the end of a changelog, and
//! then works with a state that lacks committed changes.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_protocol::ids::BrokerId;
use ottla_storage::lock::lock;

use crate::features::SILENCE_LIMIT;

/// How long a sign of life counts that the active controller has answered. The controller waits twice as long for the next.
const LIVENESS_LEASE: Duration = Duration::from_millis(SILENCE_LIMIT.as_millis() as u64 / 2);

/// The time that a broker gets to read the metadata that it has missed. The controller lets it in again without waiting
/// for that, and does not say how much there is to read.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

/// A follower gets this much time between two fetches, even if its fetches do not wait.
const MIN_FETCH_INTERVAL: Duration = Duration::from_millis(250);

/// The answers of the controller renew the lease for all partitions. While the controller does not answer, the broker still
/// leads a partition if each follower that could replace it keeps fetching. All times are those of the monotonic clock.
#[derive(Debug, Default)]
pub struct Lease {
    /// 0 until it is first renewed.
    end_ms: AtomicU64,
    /// Until then the metadata may lack elections from the time when the broker was cut off.
    behind_until_ms: AtomicU64,
    /// Until then the controller may fence this broker before its session has expired, so heartbeats promise nothing.
    watched_until_ms: AtomicU64,
    /// Until when each broker counts as a follower of this one.
    followed_until: Mutex<HashMap<BrokerId, Duration>>,
    is_given_up: AtomicBool,
}

impl Lease {
    /// Set while the broker has stepped aside, because a disk hangs. Its metadata may then be of any age.
    pub fn set_given_up(&self, is_given_up: bool) {
        self.is_given_up.store(is_given_up, Ordering::SeqCst);
    }

    #[inline]
    pub fn is_given_up(&self) -> bool {
        self.is_given_up.load(Ordering::SeqCst)
    }

    /// Something that repeats after `interval` at the latest has shown at `now` that the broker is part of the cluster.
    fn renew(&self, now: Duration, interval: Duration) {
        if self.has_expired(now) {
            self.note_missed_metadata(now);
        }
        let end = (now + 2 * interval).as_millis() as u64;
        self.end_ms.fetch_max(end, Ordering::Release);
    }

    /// The broker may have missed changes of the metadata up to `now`.
    pub fn note_missed_metadata(&self, now: Duration) {
        let until = (now + CATCH_UP_TIME).as_millis() as u64;
        self.behind_until_ms.fetch_max(until, Ordering::Relaxed);
    }

    /// The controller has answered a heartbeat that was sent at `sent`.
    pub fn renew_by_heartbeat(&self, sent: Duration, interval: Duration) {
        if sent.as_millis() as u64 >= self.watched_until_ms.load(Ordering::Relaxed) {
            self.renew(sent, interval);
        }
    }

    /// A controller that fences early has answered a sign of life that was sent at `sent`.
    pub fn renew_by_liveness(&self, sent: Duration, is_unfenced: bool) {
        let until = (sent + SILENCE_LIMIT).as_millis() as u64;
        self.watched_until_ms.fetch_max(until, Ordering::Relaxed);
        if is_unfenced {
            self.renew(sent, LIVENESS_LEASE / 2);
        }
    }

    /// The connection to such a controller has closed, which it takes for the end of this broker.
    pub fn revoke(&self, now: Duration) {
        let end = (now.as_millis() as u64).saturating_sub(1).max(1);
        self.end_ms.fetch_min(end, Ordering::Relaxed);
    }

    /// A follower has sent a fetch after `sent_after`, which waits for `max_wait` at most.
    pub fn renew_by_fetch(&self, follower: BrokerId, sent_after: Duration, max_wait: Duration) {
        let mut followed_until = lock(&self.followed_until);
        let until = followed_until.entry(follower).or_default();
        *until = (*until).max(sent_after + 2 * max_wait.max(MIN_FETCH_INTERVAL));
    }

    /// Whether all these brokers still fetch from this one, so that none of them has replaced it.
    pub fn is_followed_by(&self, followers: &[BrokerId], now: Duration) -> bool {
        let followed_until = lock(&self.followed_until);
        let follows = |id| followed_until.get(id).is_some_and(|until| now <= *until);
        followers.iter().all(follows)
    }

    /// Whether the controller may have elected other leaders by now.
    pub fn has_expired(&self, now: Duration) -> bool {
        (1..now.as_millis() as u64).contains(&self.end_ms.load(Ordering::Acquire))
    }

    /// Whether the broker still leads all that its metadata says.
    pub fn is_valid(&self, now: Duration) -> bool {
        !self.has_expired(now)
            && now.as_millis() as u64 >= self.behind_until_ms.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_renewal_counts() {
        let (lease, seconds) = (Lease::default(), Duration::from_secs);
        assert!(!lease.has_expired(seconds(100)));
        lease.renew(seconds(100), seconds(2));
        lease.renew(seconds(101), seconds(1));
        assert!(!lease.has_expired(seconds(104)));
        assert!(lease.has_expired(seconds(105)));
    }

    #[test]
    fn after_a_lapse_it_waits_for_the_metadata() {
        let (lease, seconds) = (Lease::default(), Duration::from_secs);
        let is_valid = [100, 102, 120, 122, 124, 126].map(|sent| {
            lease.renew_by_heartbeat(seconds(sent), seconds(2));
            lease.is_valid(seconds(sent))
        });
        assert_eq!(is_valid, [true, true, false, false, false, true]);
    }

    #[test]
    fn one_follower_does_not_speak_for_another() {
        let (lease, seconds) = (Lease::default(), Duration::from_secs);
        let (near, far) = (BrokerId(2), BrokerId(3));
        lease.renew(seconds(90), seconds(1));
        lease.renew_by_fetch(near, seconds(100), seconds(1));
        assert!(lease.has_expired(seconds(101)));
        assert!(lease.is_followed_by(&[near], seconds(101)));
        assert!(!lease.is_followed_by(&[near, far], seconds(101)));
        assert!(!lease.is_followed_by(&[near], seconds(103)));
    }

    #[test]
    fn it_ends_before_a_controller_that_fences_early_elects_other_leaders() {
        let (lease, seconds) = (Lease::default(), Duration::from_secs);
        lease.renew_by_liveness(seconds(100), true);
        lease.renew_by_heartbeat(seconds(100), seconds(2));
        assert!(!lease.has_expired(seconds(101)));
        assert!(lease.has_expired(seconds(100) + SILENCE_LIMIT - seconds(1)));
        lease.renew_by_liveness(seconds(110), true);
        lease.revoke(seconds(110));
        assert!(lease.has_expired(seconds(110)));
        // Without signs of life, the controller waits for the session.
        lease.renew_by_heartbeat(seconds(120), seconds(2));
        assert!(!lease.has_expired(seconds(124)));
    }
}
