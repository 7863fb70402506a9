//! Measurements by entity, limited in number, which expire when they are not used.

use std::collections::HashMap;
use std::hash::Hash;

/// Unused sensors expire after this time (`ClientQuotaManagerConfig.INACTIVE_SENSOR_EXPIRATION_TIME_SECONDS`).
const EXPIRY_MS: i64 = 3_600_000;
/// Interval between checks for expired sensors.
const PURGE_INTERVAL_MS: i64 = 60_000;

/// Sensors by entity. Times are milliseconds of any monotonic clock.
#[derive(Debug)]
pub(super) struct Sensors<K, S> {
    used: HashMap<K, Used<S>>,
    max: usize,
    purged_ms: i64,
}

#[derive(Debug)]
struct Used<S> {
    sensor: S,
    last_ms: i64,
}

impl<K: Clone + Eq + Hash, S> Sensors<K, S> {
    /// No sensors yet, and never more than `max`.
    pub(super) fn new(max: usize) -> Self {
        Self {
            used: HashMap::new(),
            max: max.max(1),
            purged_ms: i64::MIN,
        }
    }

    /// Returns the sensor of `key`, or creates it with `make`. If the limit is reached, the least recently used sensors
    /// are removed.
    pub(super) fn get(&mut self, key: &K, now_ms: i64, make: impl FnOnce() -> S) -> &mut S {
        if !self.used.contains_key(key) {
            self.make_room(now_ms);
        }
        let used = self.used.entry(key.clone()).or_insert_with(|| Used {
            sensor: make(),
            last_ms: now_ms,
        });
        used.last_ms = now_ms;
        &mut used.sensor
    }

    /// Removes all sensors except those for which `keep` returns true.
    pub(super) fn retain(&mut self, keep: impl Fn(&K) -> bool) {
        self.used.retain(|key, _| keep(key));
    }

    /// Removes sensors that were not used for an hour.
    pub(crate) fn purge(&mut self, now_ms: i64) {
        self.purged_ms = now_ms;
        self.used
            .retain(|_, used| now_ms - used.last_ms < EXPIRY_MS);
    }

    /// All sensors.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut S)> {
        self.used
            .iter_mut()
            .map(|(key, used)| (key, &mut used.sensor))
    }

    fn make_room(&mut self, now_ms: i64) {
        if now_ms.saturating_sub(self.purged_ms) >= PURGE_INTERVAL_MS {
            self.purge(now_ms);
        }
        if self.used.len() < self.max {
            return;
        }
        // Removes an eighth at once, so that a series of new entities does not search all sensors each time.
        let mut times: Vec<i64> = self.used.values().map(|used| used.last_ms).collect();
        let (_, cutoff, _) = times.select_nth_unstable(self.max / 8);
        let cutoff = *cutoff;
        let mut excess = self.max / 8 + 1;
        self.used.retain(|_, used| {
            let remove = excess > 0 && used.last_ms <= cutoff;
            excess -= usize::from(remove);
            !remove
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(sensors: &mut Sensors<u32, ()>) -> Vec<u32> {
        let mut keys: Vec<u32> = sensors.iter_mut().map(|(key, _)| *key).collect();
        keys.sort_unstable();
        keys
    }

    #[test]
    fn sensors_expire_after_an_hour() {
        let mut sensors = Sensors::new(10);
        sensors.get(&1, 0, || ());
        sensors.get(&2, 10, || ());
        sensors.get(&1, 20, || ());
        sensors.get(&3, EXPIRY_MS + 9, || ());
        assert_eq!(keys(&mut sensors), [1, 2, 3]);
        sensors.get(&4, EXPIRY_MS + 10 + PURGE_INTERVAL_MS, || ());
        assert_eq!(keys(&mut sensors), [3, 4]);
        sensors.purge(3 * EXPIRY_MS);
        assert!(keys(&mut sensors).is_empty());
    }

    #[test]
    fn least_recently_used_sensors_are_removed_at_the_limit() {
        let mut sensors = Sensors::new(16);
        for key in 0..16 {
            sensors.get(&key, i64::from(key), || ());
        }
        sensors.get(&0, 16, || ());
        sensors.get(&16, 17, || ());
        assert_eq!(
            keys(&mut sensors),
            [&[0][..], &(4..=16).collect::<Vec<_>>()].concat()
        );
        for key in 100..10_000 {
            sensors.get(&key, 18, || ());
            assert!(sensors.used.len() <= 16);
            assert!(sensors.used.contains_key(&key));
        }
    }

    #[test]
    fn sensors_are_kept_until_removed() {
        let mut sensors = Sensors::new(1);
        *sensors.get(&"a", 0, || 1) += 1;
        assert_eq!(*sensors.get(&"a", 1, || 1), 2);
        assert_eq!(*sensors.get(&"b", 2, || 1), 1);
        assert_eq!(*sensors.get(&"a", 3, || 1), 1, "removed to make room for b");
        sensors.retain(|key| *key != "a");
        assert_eq!(sensors.iter_mut().count(), 0);
    }
}
