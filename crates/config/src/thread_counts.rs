//! The numbers of replica fetchers, flush threads and cold readers. Their defaults grow with the cores and the data
//! directories, each of which is taken for a disk.

use std::num::NonZero;

use super::BrokerConfig;
use crate::key_name;

/// How many of each a broker runs at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadCounts {
    /// For each leader.
    pub replica_fetchers: usize,
    pub flush_threads_per_dir: usize,
    pub cold_readers: usize,
}

impl BrokerConfig {
    /// The counts for the cores that this process may use.
    pub fn thread_counts(&self) -> ThreadCounts {
        self.thread_counts_on(std::thread::available_parallelism().map_or(1, NonZero::get))
    }

    fn thread_counts_on(&self, cores: usize) -> ThreadCounts {
        let dirs = self.log_dirs().len().max(1);
        // A program that embeds the broker may have assigned the field instead of setting the key.
        let explicit = |name: &str, value: i32| {
            let default = super::key(name).and_then(|key| key.default?.parse().ok());
            let is_set = self.setting(name).is_some() || default != Some(value);
            is_set.then(|| usize::try_from(value).unwrap_or(1).max(1))
        };
        let fetchers = explicit(
            key_name!("num.replica.fetchers"),
            self.replication.num_replica_fetchers,
        );
        let flush_threads = explicit(
            key_name!("ottla.flush.threads"),
            self.ottla.ottla_flush_threads,
        );
        let cold_readers = explicit(key_name!("ottla.io.threads"), self.ottla.ottla_io_threads);
        // With one thread, a directory's commits would wait while its segments are synced.
        let share = |total: usize| (total / dirs).max(total.min(2));
        ThreadCounts {
            replica_fetchers: fetchers.unwrap_or((cores / 4).clamp(1, 8)),
            flush_threads_per_dir: flush_threads.map_or((cores / dirs).clamp(8, 32), share),
            cold_readers: cold_readers.unwrap_or((4 * dirs).max(cores / 2).min(64)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(cores: usize, dirs: usize, settings: &[(&str, &str)]) -> [usize; 3] {
        let dirs = Vec::from_iter((0..dirs).map(|at| format!("/data/{at}"))).join(",");
        let settings = settings.iter().copied().chain([("log.dirs", &*dirs)]);
        let config = BrokerConfig::with_overrides(settings).unwrap();
        let counts = config.thread_counts_on(cores);
        [
            counts.replica_fetchers,
            counts.flush_threads_per_dir,
            counts.cold_readers,
        ]
    }

    #[test]
    fn the_defaults_grow_with_cores_and_disks() {
        assert_eq!(counts(1, 1, &[]), [1, 8, 4]);
        assert_eq!(counts(2, 1, &[]), [1, 8, 4]);
        assert_eq!(counts(16, 1, &[]), [4, 16, 8]);
        assert_eq!(counts(16, 4, &[]), [4, 8, 16]);
        assert_eq!(counts(256, 2, &[]), [8, 32, 64]);
    }

    #[test]
    fn a_setting_applies_even_if_it_is_the_listed_default() {
        let settings = [
            ("num.replica.fetchers", "1"),
            ("ottla.flush.threads", "8"),
            ("ottla.io.threads", "4"),
        ];
        assert_eq!(counts(64, 1, &settings), [1, 8, 4]);
        assert_eq!(counts(64, 2, &settings), [1, 4, 4]);
        assert_eq!(counts(64, 8, &settings), [1, 2, 4]);
        assert_eq!(counts(64, 2, &[("ottla.flush.threads", "1")])[1], 1);
    }
}
