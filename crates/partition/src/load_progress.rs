//! Logs the progress of opening the partitions' logs every few seconds. Nothing is logged if it takes less than one
//! interval.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// Time between two log lines.
const INTERVAL: Duration = Duration::from_secs(5);

/// Run `work`, which opens `total` logs and counts in `started` those that it has begun to open.
pub(super) fn log_during<T>(started: &AtomicUsize, total: usize, work: impl FnOnce() -> T) -> T {
    run_with_ticks(INTERVAL, work, || {
        let started = started.load(Ordering::Relaxed);
        ottla_runtime::info!(started, total, "opening logs");
    })
}

/// Run `work`, and call `tick` on another thread once per interval until it ends.
fn run_with_ticks<T>(interval: Duration, work: impl FnOnce() -> T, tick: impl Fn() + Send) -> T {
    let (working, ended) = channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                tick();
            }
        });
        let done = work();
        drop(working);
        done
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_while_the_work_runs_and_stops_with_it() {
        let (sender, ticks) = channel();
        let result = run_with_ticks(
            Duration::from_millis(1),
            || {
                ticks.recv().unwrap();
                ticks.recv().unwrap();
                7
            },
            move || sender.send(()).unwrap_or(()),
        );
        assert_eq!(result, 7);
        // Ends only once the ticking thread has dropped the sender.
        ticks.iter().for_each(drop);
        assert_eq!(run_with_ticks(Duration::from_secs(3600), || 8, || ()), 8);
    }
}
