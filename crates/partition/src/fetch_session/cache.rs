//! All fetch sessions of a broker (`FetchSessionCache`).
//!
//! There are at most `max.incremental.fetch.session.cache.slots`. A new session can take the place of one that was not
//! used for two minutes. If there is none, it can replace one that is worth less: followers are worth more than
//! consumers, and many partitions more than few. Sessions younger than two minutes are only replaced by those of
//! followers, and not if they belong to a follower themselves. Where no session can begin, the client lists all its
//! partitions in each request.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_config::state_budget::StateKind;
use ottla_config::{BrokerConfig, NetworkSettings};
use ottla_storage::lock::lock;
use ottla_telemetry::memory_limit::{Claimant, MemoryLimit};
use ottla_telemetry::{Collect, LimitUsage, Name, Page};
use rpds::HashTrieMapSync;
use uuid::Uuid;

use super::{CachedPartitions, FetchSession, NO_SESSION};

/// `KafkaBroker.MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`.
const EVICTION_TIME: Duration = Duration::from_secs(120);
/// The key for the memory of all sessions. Those of consumers begin only within three quarters of it.
const MEMORY_KEY: &str = "ottla.fetch.sessions.memory.bytes";
/// Its default.
const MAX_BYTES: i64 = 200 << 20;
/// Maximum memory of one consumer's session, bytes. A request without changes can read all its partitions.
const MAX_CONSUMER_BYTES: usize = 32 << 20;
/// How long after a refusal sessions of no higher priority are refused without a search.
const REFUSAL_TIME: Duration = Duration::from_millis(100);

/// The fetch sessions of a broker.
#[derive(Debug)]
pub struct FetchSessionCache {
    slots: usize,
    /// Every fetch in a session reads it, so it is a snapshot that needs no lock.
    by_id: ArcSwap<ById>,
    /// Locked for each change of `by_id`.
    admission: Mutex<Admission>,
    /// Number of partitions in all sessions.
    partitions: Arc<AtomicUsize>,
    memory: Arc<MemoryLimit>,
    evictions: AtomicU64,
}

type ById = HashTrieMapSync<i32, Arc<FetchSession>>;

#[derive(Debug, Default)]
struct Admission {
    /// The last session that found no place, and when that was.
    refused: Option<(Value, Duration)>,
}

/// What a session is worth (`EvictableKey`): whether it belongs to a follower, number of partitions, session id.
type Value = (bool, usize, i32);

impl FetchSessionCache {
    /// No sessions.
    pub fn new(settings: &NetworkSettings) -> Self {
        let slots = settings.max_incremental_fetch_session_cache_slots;
        Self {
            slots: usize::try_from(slots).unwrap_or(0),
            by_id: ArcSwap::default(),
            admission: Mutex::default(),
            partitions: Arc::default(),
            memory: MemoryLimit::new(None, "fetch sessions", MEMORY_KEY, MAX_BYTES),
            evictions: AtomicU64::new(0),
        }
    }

    /// No sessions, and the limit on their memory that `config` has.
    pub fn from_config(config: &BrokerConfig) -> Self {
        let max = config.ottla.ottla_fetch_sessions_memory_bytes;
        let share = config.budget_share(StateKind::FetchSessions);
        Self {
            memory: MemoryLimit::new(share, "fetch sessions", MEMORY_KEY, max),
            ..Self::new(&config.network)
        }
    }

    /// The session with this id.
    pub fn get(&self, id: i32) -> Option<Arc<FetchSession>> {
        self.by_id.load().get(&id).cloned()
    }

    /// End a session, if there is one with this id.
    pub fn remove(&self, id: i32) {
        if id != NO_SESSION {
            let admission = lock(&self.admission);
            let rest = self.by_id.load().remove(&id);
            let replaced = self.by_id.swap(Arc::new(rest));
            drop(admission);
            drop(replaced);
        }
    }

    /// Whether [`Self::begin`] has just found no place for a session that is worth as much as one with this number of
    /// partitions.
    pub fn is_full_for(&self, partitions: usize, is_privileged: bool, now: Duration) -> bool {
        self.by_id.load().size() >= self.slots
            && lock(&self.admission).has_refused((is_privileged, partitions, NO_SESSION), now)
    }

    /// Begin a session. Returns its id, or [`NO_SESSION`] if there is no place for it.
    pub fn begin(&self, partitions: CachedPartitions, is_privileged: bool, now: Duration) -> i32 {
        let value = (is_privileged, partitions.len(), NO_SESSION);
        let bytes = partitions.bytes();
        if is_too_large(bytes, is_privileged) {
            return NO_SESSION;
        }
        let mut admission = lock(&self.admission);
        let claimant = match is_privileged {
            true => Claimant::Existing,
            false => Claimant::New,
        };
        let mut evicted = None;
        if self.by_id.load().size() >= self.slots || !self.memory.has_room(bytes, claimant) {
            evicted = admission.evict(&self.by_id, value, now);
            self.evictions
                .fetch_add(u64::from(evicted.is_some()), Ordering::Relaxed);
            let room = evicted
                .as_ref()
                .map_or(0, |session| session.bytes.load(Ordering::Relaxed));
            let fits = self.memory.has_room(bytes.saturating_sub(room), claimant);
            if evicted.is_none() || !fits {
                drop(admission);
                if !fits {
                    self.memory.refuse(claimant, owner(is_privileged));
                }
                return NO_SESSION;
            }
        }
        let id = loop {
            let id = random_id();
            if id != NO_SESSION && !self.by_id.load().contains_key(&id) {
                break id;
            }
        };
        let mut memory = self.memory.reservation();
        memory.set(bytes);
        let session =
            FetchSession::new(id, is_privileged, partitions, memory, now, &self.partitions);
        let all = self.by_id.load().insert(id, Arc::new(session));
        self.by_id.store(Arc::new(all));
        drop(admission);
        drop(evicted);
        id
    }
}

/// Whether this is too much memory for one session.
pub(super) fn is_too_large(bytes: usize, is_privileged: bool) -> bool {
    !is_privileged && bytes > MAX_CONSUMER_BYTES
}

/// Whose session it is, for log lines.
pub(super) fn owner(is_privileged: bool) -> &'static str {
    match is_privileged {
        true => "a follower",
        false => "a consumer",
    }
}

impl Admission {
    /// Remove a session that can be replaced by one of this value (`FetchSessionCacheShard.tryEvict`).
    fn evict(
        &mut self,
        by_id: &ArcSwap<ById>,
        new: Value,
        now: Duration,
    ) -> Option<Arc<FetchSession>> {
        if self.has_refused(new, now) {
            return None;
        }
        let sessions = by_id.load();
        let Some(id) = find_evictable(sessions.values().map(|session| session.usage()), new, now)
        else {
            self.refused = Some((new, now));
            return None;
        };
        by_id.store(Arc::new(sessions.remove(&id)));
        sessions.get(&id).cloned()
    }

    /// Whether a session worth at least as much was refused a moment ago.
    fn has_refused(&self, new: Value, now: Duration) -> bool {
        let stands = |(value, at): &(Value, Duration)| new <= *value && now < *at + REFUSAL_TIME;
        self.refused.as_ref().is_some_and(stands)
    }
}

/// What decides whether a session can be replaced.
#[derive(Clone, Copy, Debug)]
struct Usage {
    value: Value,
    created: Duration,
    last_used: Duration,
}

impl FetchSession {
    fn usage(&self) -> Usage {
        Usage {
            value: (self.is_privileged, self.size(), self.id),
            created: self.created,
            last_used: self.last_used(),
        }
    }
}

/// The id of the session to replace by one of value `new`.
fn find_evictable(sessions: impl Iterator<Item = Usage>, new: Value, now: Duration) -> Option<i32> {
    let (mut oldest, mut least) = (None::<(Duration, i32)>, None::<Value>);
    for Usage {
        value,
        created,
        last_used,
    } in sessions
    {
        let used = (last_used, value.2);
        oldest = Some(oldest.map_or(used, |oldest| oldest.min(used)));
        let (is_privileged, ..) = value;
        let is_proven = last_used.saturating_sub(created) > EVICTION_TIME;
        if is_proven || (new.0 && !is_privileged) {
            least = Some(least.map_or(value, |least| least.min(value)));
        }
    }
    let stale = oldest.filter(|(used, _)| now.saturating_sub(*used) > EVICTION_TIME);
    let replaced = || least.filter(|least| *least <= new);
    stale.map(|(_, id)| id).or_else(|| Some(replaced()?.2))
}

/// Not negative.
fn random_id() -> i32 {
    (Uuid::new_v4().as_u128() as i32) & i32::MAX
}

impl Collect for FetchSessionCache {
    fn collect(&self, page: &mut Page) {
        let sessions = self.by_id.load().size();
        let partitions = self.partitions.load(Ordering::Relaxed);
        page.integer(Name::FetchSessions, &[], sessions as u64);
        page.integer(Name::FetchSessionPartitions, &[], partitions as u64);
        let evictions = self.evictions.load(Ordering::Relaxed);
        page.integer(Name::FetchSessionEvictions, &[], evictions);
        let (used, capacity) = (sessions, self.slots);
        LimitUsage { used, capacity }.write("fetch_sessions", page);
        self.memory.usage().write("fetch_sessions_bytes", page);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

    #[test]
    fn a_fetch_finds_its_session_while_another_one_begins() {
        let cache = cache_of(2);
        let id = cache.begin(partitions(1), false, at(0));
        let _beginning = lock(&cache.admission);
        assert_eq!(cache.get(id).unwrap().id(), id);
    }

    fn cache_of(slots: i32) -> FetchSessionCache {
        FetchSessionCache::new(&NetworkSettings {
            max_incremental_fetch_session_cache_slots: slots,
            ..NetworkSettings::default()
        })
    }

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn partitions(count: i32) -> CachedPartitions {
        let mut partitions = CachedPartitions::new(true);
        for index in 0..count {
            let partition = FetchPartition::default().with_partition(index);
            partitions.put(&FetchTopic::default(), None, &partition, None);
        }
        partitions
    }

    fn is_alive(cache: &FetchSessionCache, id: i32) -> bool {
        cache.get(id).is_some()
    }

    /// Use a session without changing it.
    fn touch(cache: &FetchSessionCache, id: i32, now: Duration) {
        let session = cache.get(id).unwrap();
        session
            .last_used_ms
            .store(super::super::millis(now), Ordering::Relaxed);
    }

    #[test]
    fn sessions_have_positive_ids_and_end_on_request() {
        let cache = cache_of(2);
        let ids = [1, 2].map(|count| cache.begin(partitions(count), false, at(0)));
        assert!(ids[0] > 0 && ids[1] > 0 && ids[0] != ids[1]);
        assert_eq!(cache.partitions.load(Ordering::Relaxed), 3);
        cache.remove(ids[1]);
        cache.remove(ids[1]);
        assert!(is_alive(&cache, ids[0]) && !is_alive(&cache, ids[1]));
        assert_eq!(cache.partitions.load(Ordering::Relaxed), 1);
        let none = cache_of(0);
        assert_eq!(none.begin(partitions(1), true, at(0)), NO_SESSION);
    }

    #[test]
    fn a_session_that_was_not_used_for_two_minutes_makes_room() {
        let cache = cache_of(2);
        let [old, used] = [1, 1].map(|count| cache.begin(partitions(count), true, at(0)));
        touch(&cache, used, at(60));
        assert_eq!(cache.begin(partitions(1), false, at(120)), NO_SESSION);
        let new = cache.begin(partitions(1), false, at(121));
        assert!(is_alive(&cache, new) && is_alive(&cache, used) && !is_alive(&cache, old));
        assert_eq!(cache.evictions.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn larger_sessions_replace_smaller_ones_that_are_older_than_two_minutes() {
        let cache = cache_of(2);
        let [small, large] = [2, 5].map(|count| cache.begin(partitions(count), false, at(0)));
        assert_eq!(cache.begin(partitions(9), false, at(100)), NO_SESSION);
        for id in [small, large] {
            touch(&cache, id, at(121));
        }
        assert!(!cache.is_full_for(1, false, at(122)));
        assert_eq!(cache.begin(partitions(2), false, at(122)), NO_SESSION);
        assert!(cache.is_full_for(1, false, at(122)) && !cache.is_full_for(1, false, at(123)));
        // The refusal does not stand for a larger session.
        assert!(!cache.is_full_for(3, false, at(122)));
        let larger = cache.begin(partitions(3), false, at(122));
        assert!(is_alive(&cache, larger) && is_alive(&cache, large) && !is_alive(&cache, small));
    }

    #[test]
    fn followers_replace_consumers_but_not_each_other() {
        let cache = cache_of(2);
        let consumers = [3, 2].map(|count| cache.begin(partitions(count), false, at(0)));
        let follower = cache.begin(partitions(1), true, at(1));
        assert!(is_alive(&cache, consumers[0]) && !is_alive(&cache, consumers[1]));
        assert!(is_alive(&cache, cache.begin(partitions(1), true, at(1))));
        assert!(is_alive(&cache, follower) && !is_alive(&cache, consumers[0]));
        assert_eq!(cache.begin(partitions(9), true, at(2)), NO_SESSION);
        assert_eq!(cache.begin(partitions(9), false, at(2)), NO_SESSION);
    }

    #[test]
    fn the_memory_of_all_sessions_is_limited() {
        let cache = cache_of(10);
        let first = cache.begin(partitions(20), false, at(0));
        let mut others = cache.memory.reservation();
        others.set(cache.memory.max() / 4 * 3 - cache.memory.used() - partitions(1).bytes());
        assert_eq!(cache.begin(partitions(20), false, at(1)), NO_SESSION);
        assert!(is_alive(&cache, cache.begin(partitions(1), false, at(2))));
        assert_eq!(cache.begin(partitions(1), false, at(2)), NO_SESSION);
        // A session that is not used any more makes room here, too.
        assert!(is_alive(
            &cache,
            cache.begin(partitions(20), false, at(200))
        ));
        assert!(!is_alive(&cache, first));
        assert_eq!(cache.partitions.load(Ordering::Relaxed), 21);
        // The last quarter is for followers.
        assert!(is_alive(&cache, cache.begin(partitions(99), true, at(200))));
        assert_eq!(cache.evictions.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn only_followers_have_very_large_sessions() {
        let cache = cache_of(10);
        assert_eq!(cache.begin(partitions(270_000), false, at(0)), NO_SESSION);
        assert!(is_alive(
            &cache,
            cache.begin(partitions(270_000), true, at(0))
        ));
    }

    #[test]
    fn names_and_forgotten_partitions_count() {
        use ottla_protocol::kafka_protocol::protocol::StrBytes;
        use ottla_protocol::messages::fetch_request::ForgottenTopic;
        let name = |number: usize| StrBytes::from_string(format!("{number:240}"));
        let topics: Vec<_> = (0..1_000)
            .map(|number| {
                FetchTopic::default()
                    .with_topic(name(number).into())
                    .with_partitions(vec![FetchPartition::default()])
            })
            .collect();
        let mut session = CachedPartitions::new(false);
        session.update(&topics, &[]);
        let full = session.bytes();
        assert!(full > 1_000 * 500, "{full}");
        let forget = |topic: &FetchTopic| {
            let forgotten = ForgottenTopic::default().with_topic(topic.topic.clone());
            forgotten.with_partitions(vec![0])
        };
        session.update(&[], &topics.iter().map(forget).collect::<Vec<_>>());
        assert!(session.is_empty());
        assert!((1_000 * 150..full - 1_000 * 240).contains(&session.bytes()));
    }
}
