//! Process metrics of the operating system (`process_*`), disk I/O, and the idle time of the runtime.

use std::time::Duration;

use metrics_process::collector;
use metrics_process::collector::Metrics;
use ottla_runtime::platform;
use tokio::runtime::Handle;

use super::catalogue::Name;
use super::page::Page;
use super::problem::Problems;
use super::rate::Rates;
use super::{Collect, LimitUsage};

/// Queries the operating system at each scrape.
#[derive(Debug, Default)]
pub(crate) struct ProcessMetrics {
    /// Nanoseconds for which the runtime threads were busy.
    busy: Rates<1>,
}

impl Collect for ProcessMetrics {
    fn collect(&self, page: &mut Page) {
        write_process(&collector::collect(), page);
        if let Some((read, written)) = platform::current().disk_bytes() {
            page.integer(Name::DiskReadBytes, &[], read);
            page.integer(Name::DiskWriteBytes, &[], written);
        }
        if let Ok(runtime) = Handle::try_current() {
            let idle = self.idle_fraction(page.monotonic, &runtime);
            page.float(Name::NetworkIdle, &[], idle);
            page.float(Name::HandlerIdle, &[], idle);
        }
    }

    fn find_problems(&self, found: &mut Problems) {
        let process = collector::collect();
        if let Some((open, max)) = process.open_fds.zip(process.max_fds) {
            let [used, capacity] = [open, max].map(|it| usize::try_from(it).unwrap_or(usize::MAX));
            found.add_limits(|page| LimitUsage { used, capacity }.write("open_files", page));
        }
    }
}

impl ProcessMetrics {
    /// The recent fraction of time for which the runtime threads were idle.
    fn idle_fraction(&self, now: Duration, runtime: &Handle) -> f64 {
        let metrics = runtime.metrics();
        let workers = metrics.num_workers();
        let busy = (0..workers).map(|worker| metrics.worker_total_busy_duration(worker));
        let nanos = busy.sum::<Duration>().as_nanos();
        let [busy] = (self.busy).per_second(now, [u64::try_from(nanos).unwrap_or(u64::MAX)]);
        idle(busy, workers)
    }
}

/// The idle fraction of `workers` threads that together are busy for `busy_nanos` per second.
fn idle(busy_nanos: f64, workers: usize) -> f64 {
    (1.0 - busy_nanos / 1e9 / workers.max(1) as f64).clamp(0.0, 1.0)
}

/// Values that the operating system does not provide have no series.
fn write_process(found: &Metrics, page: &mut Page) {
    if let Some(seconds) = found.cpu_seconds_total {
        page.float(Name::ProcessCpuSeconds, &[], seconds);
    }
    for (name, value) in [
        (Name::ProcessOpenFds, found.open_fds),
        (Name::ProcessMaxFds, found.max_fds),
        (Name::ProcessVirtualMemory, found.virtual_memory_bytes),
        (
            Name::ProcessVirtualMemoryMax,
            found.virtual_memory_max_bytes,
        ),
        (Name::ProcessResidentMemory, found.resident_memory_bytes),
        (Name::ProcessStartTime, found.start_time_seconds),
        (Name::ProcessThreads, found.threads),
    ] {
        if let Some(value) = value {
            page.integer(name, &[], value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;

    fn render(found: &Metrics) -> String {
        let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
        write_process(found, &mut page);
        page.finish()
    }

    #[test]
    fn cpu_time_is_a_counter_with_fractions() {
        let text = render(&Metrics {
            cpu_seconds_total: Some(1.25),
            ..Metrics::default()
        });
        let family = "# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total 1.25\n";
        assert!(text.contains(family), "{text}");
    }

    #[test]
    fn process_metrics_are_not_zero() {
        let text = render(&collector::collect());
        for name in ["resident_memory_bytes", "threads", "open_fds", "max_fds"] {
            let series = format!("process_{name} ");
            let value = text.lines().find_map(|line| line.strip_prefix(&series));
            let value: u64 = value.unwrap().parse().unwrap();
            assert!(value > 0, "{name}");
        }
    }

    #[test]
    fn idle_fraction_covers_all_workers() {
        assert_eq!(idle(0.5e9, 2), 0.75);
        assert_eq!(idle(3e9, 2), 0.0);
        assert_eq!(idle(0.0, 2), 1.0);
    }
}
