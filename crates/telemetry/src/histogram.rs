//! A histogram that costs two atomic additions per sample, with quantiles over the last one to two minutes.
//!
//! Buckets are log-linear with eight per power of two, so values are accurate to 1/16. A histogram takes about 2 KiB,
//! and twice that in addition once it is scraped.
//!
//! The histograms of `metrics-util` are not used, because they buffer every sample and need periodic upkeep.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_storage::lock::lock;

use super::striped::Striped;

/// Buckets per power of two.
const SUB: u64 = 8;
/// Number of buckets. Covers values up to 2^34 microseconds, which is more than four hours.
const BUCKETS: usize = 8 * 32;
/// The exported quantiles, which are those of JMX. The JMX exporter writes the median as 0.50, Prometheus' libraries as
/// 0.5.
const QUANTILES: [(&str, f64); 7] = [
    ("0.5", 0.5),
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];
/// Quantiles cover at least this much time, and at most twice as much if scraped more often.
const WINDOW: Duration = Duration::from_secs(60);

/// Counts samples by value.
#[derive(Debug)]
pub struct Histogram {
    counts: Striped<Counts>,
    window: Mutex<Window>,
}

#[derive(Debug)]
struct Counts {
    buckets: [AtomicU64; BUCKETS],
    sum: AtomicU64,
}

impl Default for Counts {
    fn default() -> Self {
        Self {
            buckets: [const { AtomicU64::new(0) }; BUCKETS],
            sum: AtomicU64::new(0),
        }
    }
}

/// Bucket counts at the last two rotations of the window.
#[derive(Debug, Default)]
struct Window {
    older: Option<Box<[u64; BUCKETS]>>,
    newer: Option<Box<[u64; BUCKETS]>>,
    rotated_at: Duration,
}

/// The exported values of a summary.
#[derive(Clone, Debug, PartialEq)]
pub struct Quantiles {
    /// Quantiles with their values.
    pub values: Vec<(&'static str, f64)>,
    /// Sum of all samples since the start.
    pub sum: f64,
    /// Number of all samples since the start.
    pub count: u64,
}

/// The samples of the last one to two minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Recent {
    /// Their mean; 0 without samples.
    pub mean: f64,
    /// Their maximum; 0 without samples.
    pub max: f64,
}

impl Quantiles {
    /// The quantiles of `count` samples with value zero.
    pub(crate) fn from_zeros(count: u64) -> Self {
        Self {
            values: QUANTILES.iter().map(|(label, _)| (*label, 0.0)).collect(),
            sum: 0.0,
            count,
        }
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self {
            counts: Striped::single(),
            window: Mutex::default(),
        }
    }
}

impl Histogram {
    /// A histogram to which all cores write at once. It takes 2 KiB for each stripe.
    pub(crate) fn striped() -> Self {
        Self {
            counts: Striped::default(),
            window: Mutex::default(),
        }
    }

    /// Records a sample.
    pub fn record(&self, value: u64) {
        let counts = self.counts.local();
        counts.buckets[bucket(value)].fetch_add(1, Ordering::Relaxed);
        counts.sum.fetch_add(value, Ordering::Relaxed);
    }

    /// Records a sample in microseconds.
    pub fn record_time(&self, time: Duration) {
        self.record(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    }

    /// The quantiles, multiplied by `scale`. `now` is a reading of the monotonic clock. `zeros` is the number of
    /// additional samples with value zero that were not recorded, to save their cost.
    pub fn quantiles(&self, now: Duration, scale: f64, zeros: u64) -> Quantiles {
        let mut current = self.buckets();
        current[0] += zeros;
        let recent = lock(&self.window).recent(&current, now);
        let total: u64 = recent.iter().sum();
        let value = |fraction: f64| {
            if total == 0 {
                0.0
            } else {
                value_at(&recent, total, fraction) * scale
            }
        };
        Quantiles {
            values: QUANTILES
                .iter()
                .map(|(label, fraction)| (*label, value(*fraction)))
                .collect(),
            sum: to_f64(self.counts.sum(|counts| &counts.sum)) * scale,
            count: current.iter().sum(),
        }
    }

    /// Mean and maximum, multiplied by `scale`. `now` is a reading of the monotonic clock.
    pub fn recent(&self, now: Duration, scale: f64) -> Recent {
        let current = self.buckets();
        let mut window = lock(&self.window);
        let recent = window.recent(&current, now);
        let total: u64 = recent.iter().sum();
        if total == 0 {
            return Recent::default();
        }
        let buckets = recent.iter().enumerate();
        let sum: f64 = buckets
            .map(|(index, count)| middle(index) * to_f64(*count))
            .sum();
        Recent {
            mean: sum / to_f64(total) * scale,
            max: value_at(&recent, total, 1.0) * scale,
        }
    }

    /// The number of recorded samples.
    pub fn count(&self) -> u64 {
        self.buckets().iter().sum()
    }

    fn buckets(&self) -> [u64; BUCKETS] {
        let mut sums = [0; BUCKETS];
        for counts in self.counts.all() {
            for (sum, bucket) in sums.iter_mut().zip(&counts.buckets) {
                *sum += bucket.load(Ordering::Relaxed);
            }
        }
        sums
    }
}

impl Window {
    /// The samples since the older rotation. Rotates if the newer one is old enough.
    fn recent(&mut self, current: &[u64; BUCKETS], now: Duration) -> [u64; BUCKETS] {
        let base = self.older.as_deref().unwrap_or(&[0; BUCKETS]);
        let recent = std::array::from_fn(|index| current[index].saturating_sub(base[index]));
        if now.saturating_sub(self.rotated_at) >= WINDOW {
            self.older = self.newer.replace(Box::new(*current));
            self.rotated_at = now;
        }
        recent
    }
}

/// The bucket for a value: below eight the value itself, above that by its four highest bits.
fn bucket(value: u64) -> usize {
    if value < SUB {
        return usize::try_from(value).unwrap_or(0);
    }
    let octave = u64::from(value.ilog2()) - 3;
    let sub = (value >> octave) - SUB;
    usize::try_from((octave + 1) * SUB + sub).map_or(BUCKETS - 1, |index| index.min(BUCKETS - 1))
}

/// The value in the middle of a bucket.
fn middle(index: usize) -> f64 {
    let index = index as u64;
    if index < SUB {
        return to_f64(index);
    }
    let (octave, sub) = (index / SUB - 1, index % SUB);
    to_f64((SUB + sub) << octave) + to_f64(1 << octave) / 2.0
}

fn value_at(counts: &[u64; BUCKETS], total: u64, fraction: f64) -> f64 {
    let mut left = to_f64(total) * fraction;
    for (index, count) in counts.iter().enumerate() {
        left -= to_f64(*count);
        if left <= 0.0 && *count > 0 {
            return middle(index);
        }
    }
    middle(BUCKETS - 1)
}

#[expect(clippy::cast_precision_loss, reason = "only for display")]
const fn to_f64(value: u64) -> f64 {
    value as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quantile(quantiles: &Quantiles, label: &str) -> f64 {
        quantiles
            .values
            .iter()
            .find(|(name, _)| *name == label)
            .unwrap()
            .1
    }

    #[test]
    fn buckets_are_accurate_to_a_sixteenth() {
        let mut last = 0;
        for value in (0..100)
            .chain((7..33).map(|bits| (1 << bits) - 1))
            .chain((7..33).map(|bits| 3 << bits))
        {
            let error = (middle(bucket(value)) - to_f64(value)).abs();
            assert!(
                error <= to_f64(value) / 16.0 + 0.5,
                "{value}: off by {error}"
            );
        }
        for value in 0..100_000 {
            assert!(
                bucket(value) >= last,
                "buckets must increase with values, at {value}"
            );
            last = bucket(value);
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn quantiles_match_the_samples() {
        let histogram = Histogram::default();
        (1..=1000).for_each(|value| histogram.record(value));
        let quantiles = histogram.quantiles(Duration::ZERO, 1.0, 0);
        for (label, expected) in [("0.5", 500.0), ("0.95", 950.0), ("0.99", 990.0)] {
            let value: f64 = quantile(&quantiles, label);
            assert!(
                (value - expected).abs() <= expected / 16.0,
                "{label}: {value}"
            );
        }
        assert_eq!((quantiles.count, quantiles.sum), (1000, 500_500.0));
        let with_zeros = histogram.quantiles(Duration::ZERO, 1.0, 9_000);
        assert_eq!(
            (with_zeros.count, quantile(&with_zeros, "0.5")),
            (10_000, 0.0)
        );
    }

    #[test]
    fn median_has_both_labels() {
        let histogram = Histogram::default();
        histogram.record(6);
        let quantiles = histogram.quantiles(Duration::ZERO, 0.5, 0);
        for label in ["0.5", "0.50"] {
            assert_eq!(quantile(&quantiles, label), 3.0, "{label}");
        }
        assert_eq!(
            Quantiles::from_zeros(4).values.len(),
            quantiles.values.len()
        );
    }

    #[test]
    fn mean_and_maximum_cover_recent_samples() {
        let histogram = Histogram::default();
        let at = |seconds| histogram.recent(Duration::from_secs(seconds), 0.5);
        assert_eq!(at(0), Recent::default());
        [2, 4, 6].into_iter().for_each(|v| histogram.record(v));
        assert_eq!((at(60).mean, at(61).max), (2.0, 3.0));
        at(120);
        assert_eq!(
            at(181),
            Recent::default(),
            "samples older than two minutes are dropped"
        );
    }

    #[test]
    fn old_samples_count_in_the_total_but_not_in_quantiles() {
        let histogram = Histogram::default();
        histogram.record(1_000_000);
        let at = |seconds| histogram.quantiles(Duration::from_secs(seconds), 1.0, 0);
        assert!(quantile(&at(60), "0.5") > 900_000.0);
        histogram.record(1);
        assert!(quantile(&at(61), "0.999") > 900_000.0);
        at(120);
        let later = at(121);
        assert_eq!((quantile(&later, "0.999"), later.count), (1.0, 2));
        at(181);
        at(241);
        assert_eq!(quantile(&at(242), "0.5"), 0.0, "no samples in the window");
    }
}
