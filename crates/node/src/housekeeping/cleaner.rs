//! Schedules log compaction on this broker (`LogCleaner.java`): intervals, threads and I/O rate.
//!
//! A pass starts `log.cleaner.backoff.ms` after the end of the previous one. In a pass, `log.cleaner.threads` threads
//! of the blocking pool list the logs that are due and clean them, the dirtiest first, until none is left. They share the
//! memory for deduplication and the I/O rate. All settings except `log.cleaner.enable` are read again for each pass; the
//! log itself reads those of its topic.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_config::dynamic::broker_config;
use ottla_partition::Partition;
use ottla_partition::decompressed_limit::DecompressedLimit;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_runtime::computation::spawn;
use ottla_storage::fs::Source;
use ottla_storage::lock::lock;
use ottla_storage::{CleanError, CleanStats, CleanerLimits, LogCleaner, LogToClean, PartitionLog};
use ottla_telemetry::events::words::counted;
use ottla_telemetry::problem::{Kind, Problem, Problems, Subject};
use ottla_telemetry::{Collect, Name, Page};
use ottla_text::first_of;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::deletion_gate::DeletionGate;
use crate::broker::Broker;

/// Minimum sleep for throttling, so that threads do not sleep after every few kilobytes.
const MIN_THROTTLE: Duration = Duration::from_millis(20);
/// The configuration is read at least this often, even if the backoff is longer.
const MAX_SLEEP: Duration = Duration::from_secs(15);
/// The logs that are due are listed anew after this time, so that one that fills quickly does not wait for all others.
const MAX_LIST_AGE: Duration = Duration::from_secs(15);
/// Number of logs that share the writes of checkpoints, which have a line for every log.
const BATCH: usize = 64;
/// Before a log of this size is cleaned, earlier runs are checkpointed, so that they do not wait for it. Bytes.
const LARGE_LOG: u64 = 16 << 20;
/// Maximum number of cleaner threads.
const MAX_THREADS: usize = 64;
/// Minimum size of an I/O buffer, bytes.
const MIN_IO_BUFFER: usize = 4096;

/// How long a failure that may pass stays in the list of problems after the next pass was due.
const FAILURE_LASTS: Duration = Duration::from_secs(60);

/// The last failure in each data directory that has excluded a partition from compaction, in words.
type Exclusions = Arc<Mutex<HashMap<PathBuf, String>>>;

/// Starts the cleaner unless `log.cleaner.enable` is false. It ends when the shutdown of the broker is requested.
pub fn start(broker: &Arc<Broker>) {
    broker
        .telemetry()
        .add(Arc::new(SwitchedOff(Arc::downgrade(broker))));
    if !broker.config().log.log_cleaner_enable {
        return;
    }
    let cleaner = Arc::new(LogCleaner::new(broker.partitions().logs()));
    let exclusions = Exclusions::default();
    broker.telemetry().add(Arc::new(CleanerMetrics {
        exclusions: Arc::clone(&exclusions),
        cleaner: Arc::clone(&cleaner),
        partitions: Arc::downgrade(broker.partitions()),
    }));
    let (broker, busy) = (Arc::clone(broker), broker.shutdown().busy());
    spawn::task(async move {
        tokio::select! {
            () = broker.shutdown().requested() => {}
            () = DeletionGate::for_broker(&broker).opened() => {}
        }
        while !broker.shutdown().is_requested() && backoff(&broker).await {
            pass(&broker, &cleaner, &exclusions).await;
            let partitions = Arc::clone(broker.partitions());
            let expire = move || partitions.apply_retention_to_compacted();
            if let Err(error) = spawn::blocking(expire).await {
                ottla_runtime::error!(%error, "log cleaner thread failed");
            }
        }
        drop(broker);
        drop(busy);
    });
}

/// Waits for the next pass. Returns false if the broker shuts down instead. If the backoff is shortened in the
/// meantime, the new value applies.
async fn backoff(broker: &Broker) -> bool {
    let began = Instant::now();
    loop {
        let backoff = u64::try_from(current_config(broker).log.log_cleaner_backoff_ms).unwrap_or(0);
        let left = Duration::from_millis(backoff.max(1)).saturating_sub(began.elapsed());
        if left.is_zero() {
            return true;
        }
        tokio::select! {
            () = broker.shutdown().requested() => return false,
            () = tokio::time::sleep(left.min(MAX_SLEEP)) => {}
        }
    }
}

/// Cleans until no log is due.
async fn pass(broker: &Arc<Broker>, cleaner: &Arc<LogCleaner>, exclusions: &Exclusions) {
    follow_moves(broker, cleaner).await;
    super::search_partitions(broker, PartitionManager::roll_for_compaction).await;
    let config = current_config(broker);
    let threads = threads(&config);
    let throttle = Arc::new(Throttle::new(
        config.log.log_cleaner_io_max_bytes_per_second,
    ));
    let mut workers = JoinSet::new();
    for _ in 0..threads {
        let worker = Worker {
            broker: Arc::clone(broker),
            cleaner: Arc::clone(cleaner),
            exclusions: Arc::clone(exclusions),
            limits: limits(&config, threads),
            throttle: Arc::clone(&throttle),
            runtime: Handle::current(),
        };
        workers.spawn_blocking(move || worker.run());
    }
    while let Some(ended) = workers.join_next().await {
        if let Err(error) = ended {
            ottla_runtime::error!(%error, "log cleaner thread failed");
        }
    }
}

/// Moves the checkpoints of logs that are in another data directory now.
async fn follow_moves(broker: &Arc<Broker>, cleaner: &Arc<LogCleaner>) {
    let (partitions, cleaner) = (Arc::clone(broker.partitions()), Arc::clone(cleaner));
    let work = move || cleaner.follow_moves(partitions.logs());
    match spawn::blocking(work).await {
        Ok(Err(error)) => {
            ottla_runtime::warn!(%error, "cannot checkpoint compaction in the data directories to which partitions have moved")
        }
        Err(error) => ottla_runtime::error!(%error, "log cleaner thread failed"),
        Ok(Ok(())) => {}
    }
}

/// The current settings, including dynamic configs.
fn current_config(broker: &Broker) -> BrokerConfig {
    let image = broker.metadata().cache.image();
    broker_config(&image.configs.layers(broker.config(), &()))
}

/// The number of threads for a pass. It is limited because they occupy threads of the blocking pool, which others need
/// too.
fn threads(config: &BrokerConfig) -> usize {
    let threads = usize::try_from(config.log.log_cleaner_threads).unwrap_or(0);
    threads.min(MAX_THREADS)
}

/// The limits for each of `threads` threads.
fn limits(config: &BrokerConfig, threads: usize) -> CleanerLimits {
    let share = |bytes: i64| usize::try_from(bytes).unwrap_or(0) / threads.max(1);
    CleanerLimits {
        map_bytes: share(config.log.log_cleaner_dedupe_buffer_size).min(i32::MAX as usize),
        map_load_factor: config.log.log_cleaner_io_buffer_load_factor,
        // Half for reading, half for writing.
        io_buffer_bytes: (share(config.log.log_cleaner_io_buffer_size.into()) / 2)
            .max(MIN_IO_BUFFER),
        max_content: DecompressedLimit::for_produced(config),
    }
}

/// A cleaner thread during one pass.
struct Worker {
    broker: Arc<Broker>,
    cleaner: Arc<LogCleaner>,
    exclusions: Exclusions,
    limits: CleanerLimits,
    throttle: Arc<Throttle>,
    runtime: Handle,
}

impl Worker {
    fn run(&self) {
        // An earlier pass may have failed to.
        self.save();
        while self.clean_due() {}
    }

    /// Lists the logs that are due, and cleans them. True if that has to be repeated.
    fn clean_due(&self) -> bool {
        let (partitions, clock) = (self.broker.partitions(), self.broker.clock());
        let (topics, now) = (partitions.compacted_topics(), self.now());
        let all = topics.iter().flat_map(|topic| topic.partitions());
        let due = (self.cleaner).due(all.filter_map(|it| with_stable_offset(it, now)), now);
        drop(topics);
        let (listed, mut has_tried) = (clock.monotonic(), false);
        for batch in due.chunks(BATCH) {
            self.cleaner.prepare(partitions.logs(), batch);
            let flow = batch.iter().try_for_each(|log| {
                if self.broker.shutdown().is_requested() {
                    return ControlFlow::Break(false);
                }
                if has_tried && clock.monotonic() >= listed + MAX_LIST_AGE {
                    return ControlFlow::Break(true);
                }
                let target = self.reserve(log);
                has_tried |= target.is_some();
                match target.is_none_or(|target| self.clean(&target)) {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(false),
                }
            });
            self.save();
            if let ControlFlow::Break(goes_on) = flow {
                return goes_on;
            }
        }
        has_tried
    }

    fn save(&self) {
        if let Err(error) = self.cleaner.save(self.broker.partitions().logs()) {
            ottla_runtime::warn!(%error, "cannot checkpoint compaction, will retry");
        }
    }

    /// Reserves a log if it is still due, and no other thread has it.
    fn reserve(&self, log: &PartitionLog) -> Option<LogToClean> {
        let partition = self.broker.partitions().replica(log.topic_partition())?;
        let now = self.now();
        (self.cleaner).next(with_stable_offset(&partition, now).into_iter(), now)
    }

    /// Cleans a log. False if the pass has to end, because the log would be selected again.
    fn clean(&self, target: &LogToClean) -> bool {
        if target.cleanable.bytes() >= LARGE_LOG {
            self.save();
        }
        let began = self.broker.clock().monotonic();
        let outcome = self.cleaner.clean_unsaved(
            self.broker.partitions().logs(),
            target,
            &self.limits,
            self.now(),
            &|bytes| self.pace(bytes),
        );
        match outcome {
            Ok(cleaned) => {
                let took = self.broker.clock().monotonic().saturating_sub(began);
                log_stats(target, &cleaned.stats, took);
                cleaned.upto > target.cleanable.first_dirty
            }
            Err(error) if error.is_transient() => {
                if !matches!(error, CleanError::GivenUp | CleanError::Offline(_)) {
                    ottla_runtime::warn!(partition = %target.log.topic_partition(), %error, "cannot compact the partition now, will retry");
                    self.note_failure(target, &error);
                }
                false
            }
            Err(error) => {
                ottla_runtime::error!(partition = %target.log.topic_partition(), %error, "the partition is excluded from compaction until it is repaired, or the broker is restarted");
                let (partitions, id) = (self.broker.partitions(), target.log.topic_partition());
                if let Some(dir) = partitions.logs().dirs().nth(target.log.dir_index()) {
                    lock(&self.exclusions).insert(dir.path().to_owned(), format!("{id}: {error}"));
                }
                if let Some((partition, base)) = partitions.replica(id).zip(error.segment()) {
                    partition.suspect(base);
                }
                partitions.scrub_log(id);
                true
            }
        }
    }

    /// Add a failure that may pass to the list of problems. It ends the pass, so other partitions wait too.
    fn note_failure(&self, target: &LogToClean, error: &CleanError) {
        let id = target.log.topic_partition();
        let problem = Problem::new(Kind::CompactionStopped, Subject::Node, "compaction fails")
            .with_detail(format!("{id}: {error}"))
            .with_advice("It needs free space for a copy of a segment, and file descriptors. The broker keeps trying.");
        let backoff = current_config(&self.broker)
            .log
            .log_cleaner_backoff_ms
            .unsigned_abs();
        let lasts = Duration::from_millis(backoff).saturating_add(FAILURE_LASTS);
        self.broker.telemetry().recent_problems.note(problem, lasts);
    }

    fn now(&self) -> Timestamp {
        self.broker.partitions().cluster_clock().deletion_time()
    }

    /// Waits as long as the I/O rate requires. Returns false if the broker shuts down.
    fn pace(&self, bytes: u64) -> bool {
        let shutdown = self.broker.shutdown();
        let wait = self.throttle.charge(bytes, self.broker.clock().monotonic());
        if wait >= MIN_THROTTLE {
            let sleep = tokio::time::timeout(wait, shutdown.requested());
            // Ends after `wait`, or earlier if the broker shuts down.
            let _ = spawn::block_on(&self.runtime, sleep);
        }
        !shutdown.is_requested()
    }
}

/// The log of a partition, and the offset below which it may be compacted.
fn with_stable_offset(
    partition: &Partition,
    now: Timestamp,
) -> Option<(Arc<PartitionLog>, Offset)> {
    // A record is not removed before consumers see the one that replaces it.
    let visible = partition.visible_via(Source::Disk, now).ok()?;
    Some((Arc::clone(partition.log()), visible.offsets.last_stable))
}

fn log_stats(target: &LogToClean, stats: &CleanStats, took: Duration) {
    ottla_runtime::info!(
        partition = %target.log.topic_partition(),
        from = %target.cleanable.first_dirty,
        keys = stats.keys,
        bytes_before = stats.bytes_before,
        bytes_after = stats.bytes_after,
        segments_before = stats.segments_before,
        segments_after = stats.segments_after,
        ms = took.as_millis() as u64,
        "compacted"
    );
}

/// Limits the I/O rate of all threads of a pass together.
struct Throttle {
    bytes_per_second: f64,
    /// The time until which the recorded I/O uses up the rate.
    busy_until: Mutex<Duration>,
}

impl Throttle {
    fn new(bytes_per_second: f64) -> Self {
        Self {
            bytes_per_second: bytes_per_second.max(1.0),
            busy_until: Mutex::default(),
        }
    }

    /// Records that `bytes` were read or written, and returns the time to wait before the next I/O.
    fn charge(&self, bytes: u64, now: Duration) -> Duration {
        let cost = Duration::try_from_secs_f64(bytes as f64 / self.bytes_per_second);
        let mut busy_until = lock(&self.busy_until);
        *busy_until = (*busy_until)
            .max(now)
            .saturating_add(cost.unwrap_or(Duration::MAX));
        busy_until.saturating_sub(now)
    }
}

/// Finds compacted topics on a broker whose cleaner does not run. Weak, because the broker owns the telemetry that owns this.
struct SwitchedOff(Weak<Broker>);

impl Collect for SwitchedOff {
    fn collect(&self, _: &mut Page) {}

    fn find_problems(&self, found: &mut Problems) {
        let Some(broker) = self.0.upgrade() else {
            return;
        };
        let setting = if !broker.config().log.log_cleaner_enable {
            "log.cleaner.enable is false"
        } else if threads(&current_config(&broker)) == 0 {
            "log.cleaner.threads is 0"
        } else {
            return;
        };
        let topics = broker.partitions().compacted_topics();
        let mut names = Vec::from_iter(topics.iter().map(|topic| &*topic.name));
        names.sort_unstable();
        if !names.is_empty() {
            let text = format!("no topic is compacted, because {setting}");
            let problem = Problem::new(Kind::CompactionStopped, Subject::Node, text)
                .with_detail(format!("this concerns {}", first_of(&names, 5)))
                .with_advice("Compacted topics grow without a limit. Change the setting.");
            found.add(problem);
        }
    }
}

/// Metrics and problems of the log cleaner.
struct CleanerMetrics {
    exclusions: Exclusions,
    cleaner: Arc<LogCleaner>,
    /// Weak, because the partitions own the telemetry that owns this.
    partitions: Weak<PartitionManager>,
}

impl Collect for CleanerMetrics {
    fn collect(&self, page: &mut Page) {
        // Before the first pass, report 0; Kafka counts from its start, which is nearly the same.
        let last_run = self.cleaner.last_run().unwrap_or(page.now);
        let since = page.now.0.saturating_sub(last_run.0).max(0);
        page.signed(Name::CleanerTimeSinceLastRun, &[], since);
        let Some(partitions) = self.partitions.upgrade() else {
            return;
        };
        for (dir, count) in self.cleaner.uncleanable(partitions.logs()) {
            let labels = [&*dir.to_string_lossy()];
            page.integer(Name::CleanerUncleanablePartitions, &labels, count as u64);
        }
    }

    fn find_problems(&self, found: &mut Problems) {
        let Some(partitions) = self.partitions.upgrade() else {
            return;
        };
        let uncleanable = self.cleaner.uncleanable(partitions.logs()).into_iter();
        for (dir, count) in uncleanable.filter(|(_, count)| *count > 0) {
            let last = lock(&self.exclusions).get(&dir).cloned();
            let path = dir.display().to_string();
            let text = format!(
                "compaction has given up {} in {path}",
                counted(count, "partition")
            );
            let problem = Problem::new(Kind::CompactionStopped, Subject::Directory(path), text)
                .with_detail(last.map(|it| format!("the last was {it}")).unwrap_or_default())
                .with_advice("They grow until they are repaired, or the broker is restarted. Remove the cause first.");
            found.add(problem);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttle_limits_the_rate_without_credit_for_idle_time() {
        let throttle = Throttle::new(1000.0);
        let at = Duration::from_millis;
        assert_eq!(throttle.charge(500, at(0)), at(500));
        assert_eq!(throttle.charge(500, at(0)), at(1000), "another thread");
        assert_eq!(throttle.charge(100, at(1000)), at(100));
        assert_eq!(throttle.charge(100, at(60_000)), at(100));
        assert_eq!(Throttle::new(f64::MAX).charge(1 << 40, at(5)), at(0));
        Throttle::new(0.0).charge(u64::MAX, Duration::MAX);
    }

    #[test]
    fn number_of_threads_is_limited() {
        for (configured, expected) in [("0", 0), ("1", 1), ("64", 64), ("2147483647", 64)] {
            let config = BrokerConfig::with_overrides([("log.cleaner.threads", configured)]);
            assert_eq!(threads(&config.unwrap()), expected);
        }
    }

    #[test]
    fn threads_share_the_configured_memory() {
        let config = BrokerConfig::with_overrides([
            ("log.cleaner.dedupe.buffer.size", "1000000"),
            ("log.cleaner.io.buffer.size", "200000"),
            ("log.cleaner.io.buffer.load.factor", "0.5"),
        ]);
        let limits = limits(&config.unwrap(), 4);
        assert_eq!(limits.map_bytes, 250_000);
        assert_eq!(limits.io_buffer_bytes, 25_000);
        assert_eq!(limits.map_load_factor, 0.5);
    }
}
