//! The result of a measurement, and targets for it.

use std::time::Duration;

use crate::stats::median;

const GIB: f64 = (1u64 << 30) as f64;

/// A measurement of one side.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    /// User and system CPU time of the server.
    pub(crate) cpu: Duration,
    /// The part of `cpu` that a process beside the broker used to copy records to it.
    pub(crate) cpu_of_copier: Duration,
    /// Wall-clock time.
    pub(crate) wall: Duration,
    /// Record bytes moved.
    pub(crate) bytes: u64,
    /// Number of completed requests.
    pub(crate) requests: u64,
    /// Mean latency, ns; 0 if not measured.
    pub(crate) mean: u32,
    /// Median latency, ns.
    pub(crate) p50: u32,
    /// 99th percentile of latency, ns.
    pub(crate) p99: u32,
    /// Resident memory of the server afterwards, bytes; 0 if not measured.
    pub(crate) rss: u64,
    /// The anonymous part of the resident memory, bytes.
    pub(crate) rss_anonymous: u64,
    /// Number of open file descriptors of the server afterwards; 0 if not measured.
    pub(crate) open_files: usize,
    /// Percentage of the tailed file that was evicted from the page cache.
    pub(crate) hot_evicted: f64,
    /// Percentage of the backfill file that is in the page cache afterwards.
    pub(crate) cold_resident: f64,
}

/// A metric that is computed from a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    /// CPU seconds of the server per GiB of record bytes.
    CpuPerGib,
    /// CPU microseconds of the server per request.
    CpuPerRequest,
    /// Throughput in MB of record bytes per second.
    Throughput,
    /// Requests per second.
    RequestRate,
    /// Mean latency, microseconds.
    Mean,
    /// Median latency, microseconds.
    P50,
    /// 99th percentile of latency, microseconds.
    P99,
    /// Wall-clock time, milliseconds.
    Millis,
    /// Resident memory, MiB.
    Rss,
    /// Resident anonymous memory, MiB.
    RssAnonymous,
    /// Percentage of the tailed file that was evicted from the page cache.
    HotEvicted,
    /// Percentage of the backfill file that is in the page cache afterwards.
    ColdResident,
}

impl Sample {
    /// The value of `metric`.
    pub(crate) fn get(&self, metric: Metric) -> f64 {
        let micros = 1e6 * self.cpu.as_secs_f64();
        match metric {
            Metric::CpuPerGib => self.cpu.as_secs_f64() / (self.bytes as f64 / GIB),
            Metric::CpuPerRequest => micros / self.requests as f64,
            Metric::Throughput => self.bytes as f64 / 1e6 / self.wall.as_secs_f64(),
            Metric::RequestRate => self.requests as f64 / self.wall.as_secs_f64(),
            Metric::Mean => f64::from(self.mean) / 1e3,
            Metric::P50 => f64::from(self.p50) / 1e3,
            Metric::P99 => f64::from(self.p99) / 1e3,
            Metric::Millis => self.wall.as_secs_f64() * 1e3,
            Metric::Rss => self.rss as f64 / f64::from(1 << 20),
            Metric::RssAnonymous => self.rss_anonymous as f64 / f64::from(1 << 20),
            Metric::HotEvicted => self.hot_evicted,
            Metric::ColdResident => self.cold_resident,
        }
    }
}

/// A target for the broker. The first side of a case is the raw one.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// Maximum ratio of CPU time per GiB to that of the first side.
    TimesRaw(f64),
    /// Maximum ratio of CPU time per request to that of the first side.
    RequestTimesRaw(f64),
    /// Maximum additional CPU time per request compared with the raw side, microseconds.
    MicrosAboveRaw(f64),
    /// The 99th percentile of latency is not above that of the first side; the measure is the difference in ms.
    P99NotAboveRaw,
    /// Minimum ratio of throughput to that of the third side.
    ThroughputTimesThird(f64),
    /// Minimum ratio of throughput to that of the first side.
    ThroughputTimesRaw(f64),
    /// Maximum value of a metric.
    AtMost(Metric, f64),
    /// Maximum ratio of a metric to that of the first side.
    AtMostTimesFirst(Metric, f64),
}

impl Target {
    fn limit(&self) -> f64 {
        match self {
            Self::TimesRaw(limit)
            | Self::RequestTimesRaw(limit)
            | Self::MicrosAboveRaw(limit)
            | Self::ThroughputTimesRaw(limit)
            | Self::ThroughputTimesThird(limit)
            | Self::AtMostTimesFirst(_, limit)
            | Self::AtMost(_, limit) => *limit,
            Self::P99NotAboveRaw => 0.0,
        }
    }

    /// The side that the second one is compared with.
    pub(crate) fn reference(&self) -> usize {
        match self {
            Self::ThroughputTimesThird(_) => 2,
            _ => 0,
        }
    }

    /// Whether `measured` is within the limit. False if there is no value.
    pub(crate) fn is_met_by(&self, measured: f64) -> bool {
        match self {
            Self::ThroughputTimesRaw(_) | Self::ThroughputTimesThird(_) => measured >= self.limit(),
            _ => measured <= self.limit(),
        }
    }

    /// The measured value: the median over all repeats. Ratios and differences are computed within each repeat.
    pub(crate) fn measured(&self, raw: &[Sample], side: &[Sample]) -> f64 {
        match self {
            Self::TimesRaw(_) => median(ratios(raw, side, Metric::CpuPerGib)),
            Self::RequestTimesRaw(_) => median(ratios(raw, side, Metric::CpuPerRequest)),
            Self::MicrosAboveRaw(_) => {
                median(pairs(raw, side, Metric::CpuPerRequest).map(|(raw, side)| side - raw))
            }
            Self::P99NotAboveRaw => {
                median(pairs(raw, side, Metric::P99).map(|(raw, side)| (side - raw) / 1e3))
            }
            Self::ThroughputTimesRaw(_) | Self::ThroughputTimesThird(_) => {
                median(ratios(raw, side, Metric::Throughput))
            }
            Self::AtMostTimesFirst(metric, _) => median(ratios(raw, side, *metric)),
            Self::AtMost(metric, _) => median(side.iter().map(|sample| sample.get(*metric))),
        }
    }
}

/// The ratios of `side` to `raw`, per repeat.
pub(crate) fn ratios(raw: &[Sample], side: &[Sample], metric: Metric) -> Vec<f64> {
    pairs(raw, side, metric)
        .map(|(raw, side)| side / raw)
        .collect()
}

fn pairs(raw: &[Sample], side: &[Sample], metric: Metric) -> impl Iterator<Item = (f64, f64)> {
    raw.iter()
        .zip(side)
        .map(move |(raw, side)| (raw.get(metric), side.get(metric)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(cpu_ms: u64, requests: u64) -> Sample {
        let cpu = Duration::from_millis(cpu_ms);
        Sample {
            cpu,
            wall: Duration::from_secs(2),
            bytes: 1 << 30,
            requests,
            ..Sample::default()
        }
    }

    #[test]
    fn figures_have_their_units() {
        let sample = sample(500, 1000);
        assert_eq!(sample.get(Metric::CpuPerGib), 0.5);
        assert_eq!(sample.get(Metric::CpuPerRequest), 500.0);
        assert_eq!(sample.get(Metric::RequestRate), 500.0);
        assert!((sample.get(Metric::Throughput) - 536.870912).abs() < 1e-9);
    }

    #[test]
    fn ratios_are_computed_per_repeat() {
        let raw = [sample(100, 10), sample(400, 10), sample(200, 10)];
        let side = [sample(120, 10), sample(400, 10), sample(300, 10)];
        assert_eq!(Target::TimesRaw(1.25).measured(&raw, &side), 1.2);
        assert_eq!(Target::MicrosAboveRaw(6.0).measured(&raw, &side), 2000.0);
        assert_eq!(
            Target::AtMost(Metric::CpuPerGib, 1.0).measured(&raw, &side),
            0.3
        );
    }
}
