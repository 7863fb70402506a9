//! Periodic jobs. Each has its own task, runs on the blocking pool, and never runs more than once at a time.

use std::sync::Arc;
use std::time::Duration;

use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use tokio::time::MissedTickBehavior;

/// Runs `work` every `period`, for the first time after one period, until `shutdown` is requested. The shutdown waits
/// for work that is in progress. If `work` panics, that is logged, and it runs again after the next period.
pub fn every(
    name: &'static str,
    period: Duration,
    shutdown: &Shutdown,
    work: impl Fn() + Send + Sync + 'static,
) {
    let first = async move { tokio::time::sleep(period).await };
    every_after(name, first, period, shutdown, work);
}

/// As [`every`], but for the first time when `first` has ended.
pub fn every_after(
    name: &'static str,
    first: impl Future<Output = ()> + Send + 'static,
    period: Duration,
    shutdown: &Shutdown,
    work: impl Fn() + Send + Sync + 'static,
) {
    let (shutdown, busy) = (shutdown.clone(), shutdown.busy());
    let work = Arc::new(work);
    spawn::task(async move {
        tokio::select! {
            () = shutdown.requested() => {}
            () = first => {}
        }
        let mut ticks = tokio::time::interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = shutdown.requested() => break,
                _ = ticks.tick() => {}
            }
            let work = Arc::clone(&work);
            if let Err(error) = spawn::blocking(move || work()).await {
                ottla_runtime::error!(job = name, %error, "periodic job failed");
            }
        }
        drop(work);
        drop(busy);
    });
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn runs_every_period_until_shutdown_even_after_a_panic() {
        let shutdown = Shutdown::new();
        let runs = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&runs);
        every("test", Duration::from_secs(10), &shutdown, move || {
            assert!(
                counter.fetch_add(1, Ordering::SeqCst) != 1,
                "the second run panics"
            );
        });
        while runs.load(Ordering::SeqCst) < 4 {
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
        shutdown.request();
        shutdown.drained().await;
        let ended_with = runs.load(Ordering::SeqCst);
        tokio::time::sleep(Duration::from_secs(100)).await;
        assert_eq!(runs.load(Ordering::SeqCst), ended_with);
    }
}
