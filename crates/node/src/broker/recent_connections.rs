//! Remembers for some minutes that a connection has done something in a group.
//! No I/O.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Mutex;
use std::time::Duration;

use ottla_storage::lock::lock;

/// An entry is kept at least this long, and at most twice as long.
const KEPT: Duration = Duration::from_secs(15 * 60);
/// After this many entries the older ones go early.
const MAX_ENTRIES: usize = 20_000;

#[derive(Debug, Default)]
pub struct RecentConnections {
    hasher: RandomState,
    generations: Mutex<Generations>,
}

/// Times by the hash of connection and group.
#[derive(Debug, Default)]
struct Generations {
    new: HashMap<u64, Duration>,
    old: HashMap<u64, Duration>,
    new_since: Duration,
}

impl RecentConnections {
    /// Returns whether it was remembered already.
    pub fn insert(&self, peer: impl Hash, group: &str, now: Duration) -> bool {
        let key = self.hasher.hash_one((peer, group));
        let all = &mut *lock(&self.generations);
        if now >= all.new_since + KEPT || all.new.len() >= MAX_ENTRIES {
            (all.old, all.new_since) = (std::mem::take(&mut all.new), now);
        }
        let earlier = all.new.insert(key, now).or_else(|| all.old.remove(&key));
        earlier.is_some_and(|at| now < at + 2 * KEPT)
    }

    /// Returns how long ago it was inserted.
    pub fn remove(&self, peer: impl Hash, group: &str, now: Duration) -> Option<Duration> {
        let key = self.hasher.hash_one((peer, group));
        let all = &mut *lock(&self.generations);
        let at = all.new.remove(&key).or_else(|| all.old.remove(&key))?;
        Some(now.saturating_sub(at)).filter(|ago| *ago < 2 * KEPT)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn only_a_connection_that_goes_on_stays_known() {
        let (recent, peer) = (RecentConnections::default(), |port| {
            SocketAddr::from(([127, 0, 0, 1], port))
        });
        assert!(!recent.insert(peer(1), "g", Duration::ZERO));
        assert!(!recent.insert(peer(2), "g", Duration::ZERO));
        assert!(!recent.insert(peer(1), "other", Duration::ZERO));
        assert!((1..5).all(|step| recent.insert(peer(1), "g", KEPT * step)));
        assert_eq!(recent.remove(peer(2), "g", KEPT * 5), None);
        assert_eq!(recent.remove(peer(1), "g", KEPT * 5), Some(KEPT));
        assert_eq!(recent.remove(peer(1), "g", KEPT * 5), None);
    }
}
