//! Moves partitions between data directories, not faster than `replica.alter.log.dirs.io.max.bytes.per.second` allows
//! (`ReplicaAlterLogDirsThread`).

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_config::dynamic::dynamic_only;
use ottla_metadata::service::MetadataService;
use ottla_partition::manager::{PartitionManager, ReplicaDirectory};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::Piece;
use ottla_storage::lock::lock;
use ottla_telemetry::log::Repeats;
use ottla_telemetry::rate::Rates;
use ottla_telemetry::{Collect, Name, Page};
use tokio::runtime::Handle;

use super::assignments_manager::Assignments;
use super::scheduler;
use crate::broker::Broker;

const LIMIT: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// Interval between checks for partitions that are to be moved.
const PERIOD: Duration = Duration::from_millis(200);
/// Shorter waits are saved up, so that a move does not sleep after every few kilobytes.
const MIN_WAIT: Duration = Duration::from_millis(20);
/// A new limit takes effect after this time at the latest. A request that the controller has refused is sent again after it.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Rate-limits the log line, because the moves are tried again.
static REFUSALS: Repeats = Repeats::new(10_000);

/// Do the moves that were begun, until the shutdown is requested.
pub(super) fn start(broker: &Arc<Broker>, assignments: Assignments) {
    let metrics = Arc::<MoveMetrics>::default();
    broker.telemetry().add(Arc::clone(&metrics) as _);
    let mover = Mover {
        partitions: Arc::clone(broker.partitions()),
        metadata: broker.metadata().clone(),
        clock: Arc::clone(broker.clock()),
        shutdown: broker.shutdown().clone(),
        runtime: Handle::current(),
        assignments,
        throttle: Mutex::default(),
        metrics,
    };
    scheduler::every("moves", PERIOD, broker.shutdown(), move || {
        mover.partitions.move_logs(
            &|piece, is_wanted| mover.pace(piece, is_wanted),
            &|replica| mover.assign(replica),
        );
    });
}

struct Mover {
    partitions: Arc<PartitionManager>,
    metadata: MetadataService,
    clock: Arc<dyn Clock>,
    shutdown: Shutdown,
    runtime: Handle,
    assignments: Assignments,
    throttle: Mutex<Throttle>,
    metrics: Arc<MoveMetrics>,
}

impl Mover {
    /// Wait as long as the limit requires after this piece. Fails if the broker shuts down, or the move is not wanted any more.
    fn pace(&self, piece: Piece, is_wanted: &dyn Fn() -> bool) -> io::Result<()> {
        let bytes = match piece {
            Piece::Copied(bytes) => {
                self.metrics.copied.fetch_add(bytes, Ordering::Relaxed);
                bytes
            }
            Piece::Compared(bytes) => bytes,
        };
        lock(&self.throttle).done += bytes as f64;
        loop {
            if self.shutdown.is_requested() || !is_wanted() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            let wait = lock(&self.throttle).wait(self.limit(), self.clock.monotonic());
            if wait < MIN_WAIT {
                return Ok(());
            }
            self.sleep(wait.min(MAX_WAIT));
        }
    }

    /// In bytes per second.
    fn limit(&self) -> i64 {
        let image = self.metadata.image();
        dynamic_only(LIMIT, &self.metadata.layers(&image, &())).unwrap_or(i64::MAX)
    }

    /// Sleep, but not longer than until the broker shuts down.
    fn sleep(&self, time: Duration) {
        let sleep = tokio::time::timeout(time, self.shutdown.requested());
        let _ = spawn::block_on(&self.runtime, sleep);
    }

    /// Have the controller record in which data directory a replica is.
    fn assign(&self, replica: ReplicaDirectory) -> io::Result<()> {
        let (topic, partition) = (replica.topic_id, replica.partition);
        let assigned = spawn::block_on(&self.runtime, self.assignments.assign(replica));
        assigned.inspect_err(|error| {
            if let Some(suppressed) = REFUSALS.pass(self.clock.now()) {
                ottla_runtime::warn!(%topic, %partition, %error, suppressed, "the controller does not record the data directory of a partition that is being moved, will retry");
            }
            self.sleep(MAX_WAIT);
        })
    }
}

/// Limits the rate of moves. The limit can change at any time.
#[derive(Debug, Default)]
struct Throttle {
    /// Bytes that were copied or compared too early.
    done: f64,
    /// When that was last calculated.
    at: Duration,
}

impl Throttle {
    /// The time to wait before the next piece. `limit` is in bytes per second.
    fn wait(&mut self, limit: i64, now: Duration) -> Duration {
        let elapsed = now.saturating_sub(self.at);
        self.at = now;
        let limit = limit as f64;
        self.done = (self.done - elapsed.as_secs_f64() * limit).max(0.0);
        // With a limit of 0 it takes forever.
        Duration::try_from_secs_f64(self.done / limit).unwrap_or(Duration::MAX)
    }
}

/// Metrics of the moves.
#[derive(Default)]
struct MoveMetrics {
    /// Bytes copied since the start.
    copied: AtomicU64,
    rates: Rates<1>,
}

impl Collect for MoveMetrics {
    fn collect(&self, page: &mut Page) {
        let copied = self.copied.load(Ordering::Relaxed);
        let [rate] = self.rates.per_second(page.monotonic, [copied]);
        page.float(Name::AlterLogDirsByteRate, &[], rate);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copying_keeps_to_the_limit_also_when_that_changes() {
        let (mut throttle, at) = (Throttle::default(), Duration::from_secs);
        throttle.done += 5000.0;
        assert_eq!(throttle.wait(1000, at(100)), at(0));
        throttle.done += 5000.0;
        assert_eq!(throttle.wait(1000, at(100)), at(5));
        assert_eq!(throttle.wait(1000, at(102)), at(3));
        assert_eq!(throttle.wait(3000, at(102)), at(1));
        assert_eq!(throttle.wait(0, at(103)), Duration::MAX);
        assert_eq!(throttle.wait(i64::MAX, at(104)), at(0));
        assert_eq!(throttle.wait(1, at(105)), at(0));
    }
}
