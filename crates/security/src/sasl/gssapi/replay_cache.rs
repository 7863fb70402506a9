//! The authenticators that a node has accepted, for as long as their time would let them in again.
//!
//! A full cache evicts the oldest entry of the client that has the most. From then on it refuses that client's
//! authenticators up to the evicted time. So no replay gets through, and a client that floods the cache affects only itself.

use std::collections::{BTreeSet, HashMap};

use sha2::{Digest, Sha256};

use super::KerberosError;
use super::name::KerberosName;

/// With the usual five minutes, this is room for 1,600 logins a second.
const CAPACITY: usize = 500_000;
/// The time between two searches for expired entries. All times are in microseconds.
const SWEEP_INTERVAL: u64 = 10_000_000;

/// A hash of a client's name.
type ClientId = u64;

#[derive(Debug)]
pub(super) struct ReplayCache {
    /// The client, the time and a hash of each. Two honest logins differ in the hash, even if they have the same time.
    seen: BTreeSet<(ClientId, i64, u128)>,
    clients: HashMap<ClientId, Share>,
    by_entries: BTreeSet<(usize, ClientId)>,
    /// Those before this time have expired, and stay refused if the node's clock is set back.
    forgotten_before: i64,
    last_sweep: i64,
    capacity: usize,
}

/// One client's part of the cache. Its newest entry is never evicted, so this lasts until the evicted ones have expired.
#[derive(Debug, Default)]
struct Share {
    entries: usize,
    /// The latest time among its evicted entries.
    evicted_until: Option<i64>,
}

impl Default for ReplayCache {
    fn default() -> Self {
        Self::with_capacity(CAPACITY)
    }
}

impl ReplayCache {
    fn with_capacity(capacity: usize) -> Self {
        Self {
            seen: BTreeSet::new(),
            clients: HashMap::new(),
            by_entries: BTreeSet::new(),
            forgotten_before: i64::MIN,
            last_sweep: i64::MIN,
            capacity,
        }
    }

    /// Note an encrypted authenticator with the client's `time`. Those before `oldest` are refused anyway.
    pub(super) fn insert(
        &mut self,
        client: &KerberosName,
        authenticator: &[u8],
        time: i64,
        oldest: i64,
    ) -> Result<(), KerberosError> {
        if self.last_sweep.abs_diff(oldest) >= SWEEP_INTERVAL {
            self.sweep(oldest);
        }
        // In Active Directory, a user chooses the case of the name in its ticket.
        let client = hash(client.folded().as_bytes()) as ClientId;
        let entry = (client, time, hash(authenticator));
        if time < self.forgotten_before || self.seen.contains(&entry) {
            return Err(KerberosError::Replay);
        }
        let evicted_until = self.clients.get(&client).and_then(|it| it.evicted_until);
        if evicted_until.is_some_and(|evicted| time <= evicted) {
            return Err(KerberosError::PossibleReplay);
        }
        if self.seen.len() >= self.capacity {
            self.evict()
                .ok_or(KerberosError::TooManyClients(self.capacity))?;
        }
        self.seen.insert(entry);
        self.update(client, |share| share.entries += 1);
        Ok(())
    }

    fn sweep(&mut self, oldest: i64) {
        self.last_sweep = oldest;
        let mut expired = HashMap::<ClientId, usize>::new();
        self.seen.retain(|&(client, time, _)| {
            if time < oldest {
                *expired.entry(client).or_default() += 1;
                self.forgotten_before = self.forgotten_before.max(time + 1);
            }
            time >= oldest
        });
        for (client, count) in expired {
            self.update(client, |share| share.entries -= count);
        }
    }

    /// `None` if no client has more than one entry.
    fn evict(&mut self) -> Option<()> {
        let largest = self.by_entries.last();
        let &(_, client) = largest.filter(|(entries, _)| *entries > 1)?;
        let oldest = *self.seen.range((client, i64::MIN, 0)..).next()?;
        self.seen.remove(&oldest);
        self.update(client, |share| {
            share.entries -= 1;
            share.evicted_until = share.evicted_until.max(Some(oldest.1));
        });
        Some(())
    }

    fn update(&mut self, client: ClientId, change: impl FnOnce(&mut Share)) {
        let mut share = self.clients.remove(&client).unwrap_or_default();
        self.by_entries.remove(&(share.entries, client));
        change(&mut share);
        if share.entries > 0 {
            self.by_entries.insert((share.entries, client));
            self.clients.insert(client, share);
        }
    }
}

fn hash(bytes: &[u8]) -> u128 {
    let digest = Sha256::digest(bytes);
    digest.first_chunk().copied().map_or(0, u128::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    const SECOND: i64 = 1_000_000;
    const SKEW: i64 = 300 * SECOND;

    fn name(user: &str) -> KerberosName {
        KerberosName::parse(user, Some("HOME")).unwrap()
    }

    #[test]
    fn a_flood_in_any_spelling_affects_only_the_old_tokens_of_its_user() {
        let mut cache = ReplayCache::with_capacity(10);
        let mut insert =
            |user, time: i64| cache.insert(&name(user), &time.to_be_bytes(), time, -SKEW);
        assert_eq!([insert("bob", 50), insert("bob", 51)], [Ok(()), Ok(())]);
        let spellings = ["eve", "Eve", "eVe", "evE", "EVe", "EvE", "eVE", "EVE"];
        for (time, eve) in (100..1000).zip(spellings.into_iter().cycle()) {
            assert_eq!(insert(eve, time), Ok(()));
        }
        assert_eq!([insert("bob", 1), insert("alice", 2)], [Ok(()), Ok(())]);
        assert_eq!(insert("bob", 50), Err(KerberosError::Replay));
        assert_eq!(insert("eve", 100), Err(KerberosError::PossibleReplay));
        assert_eq!(insert("eve", 1000), Ok(()));
    }

    #[test]
    fn as_many_clients_as_entries_fill_the_cache_until_those_expire() {
        let mut cache = ReplayCache::with_capacity(2);
        let mut insert = |user, time, oldest| cache.insert(&name(user), b"token", time, oldest);
        assert_eq!([insert("a", 1, 0), insert("b", 1, 0)], [Ok(()), Ok(())]);
        assert_eq!(insert("c", SKEW, 0), Err(KerberosError::TooManyClients(2)));
        assert_eq!(insert("c", SKEW, 10 * SECOND), Ok(()));
        // The node's clock is set back.
        assert_eq!(insert("a", 1, 0), Err(KerberosError::Replay));
    }

    /// Three users flood the cache with any times. `modest` has a clock of its own, and never the largest share.
    #[test]
    fn no_token_is_accepted_twice_and_a_modest_user_always_gets_in() {
        for seed in seeds(20) {
            let mut random = Random(seed);
            let mut cache = ReplayCache::with_capacity(60);
            let mut accepted = Vec::<(KerberosName, [u8; 4], i64)>::new();
            let mut now = 0;
            for step in 0..1500_u32 {
                now += random.index(3_000_000) as i64;
                let is_modest = step % 100 == 99;
                let user = ["a", "b", "c"][random.index(3)];
                let user = name(if is_modest { "modest" } else { user });
                let time = now + (random.index(601) as i64 - 300) * SECOND;
                let token = step.to_be_bytes();
                let outcome = cache.insert(&user, &token, time, now - SKEW);
                assert!(outcome.is_ok() || !is_modest, "seed {seed}: {outcome:?}");
                if outcome.is_ok() {
                    accepted.push((user, token, time));
                }
                let recent = accepted.len().saturating_sub(1 + random.index(300));
                let (user, token, time) = &accepted[recent];
                let replay = cache.insert(user, token, *time, now - SKEW);
                assert!(replay.is_err(), "seed {seed}, step {step}");
                let counted: usize = cache.by_entries.iter().map(|it| it.0).sum();
                assert!(counted == cache.seen.len() && counted <= 60, "seed {seed}");
            }
        }
    }
}
