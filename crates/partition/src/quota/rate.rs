//! Measures a rate over a number of time windows (`Rate` with `WindowedSum` and `SampledStat` in Apache Kafka 4.1).
//!
//! Values are summed in samples of one window each. The rate is the sum of all samples that overlap the last `count`
//! windows, divided by the time since the start of the oldest sample. Windows without a sample count as empty, so that
//! an initial burst can use what would have been allowed in them.

/// The time windows of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Windows {
    /// Number of windows, including the current one (`quota.window.num`).
    pub count: u32,
    /// Length of a window, ms (`quota.window.size.seconds`).
    pub size_ms: i64,
}

impl Windows {
    /// `count` windows of `seconds` each, as they are configured.
    pub fn new(count: i32, seconds: i32) -> Self {
        Self {
            count: u32::try_from(count).unwrap_or(1).max(1),
            size_ms: i64::from(seconds.max(1)) * 1000,
        }
    }

    /// Length of all windows together, seconds.
    pub fn seconds(&self) -> f64 {
        f64::from(self.count) * self.size_ms as f64 / 1000.0
    }

    /// Length of all windows except the current one, seconds. What is allowed in that time can be used at once.
    pub(crate) fn complete_seconds(&self) -> f64 {
        f64::from(self.count - 1) * self.size_ms as f64 / 1000.0
    }
}

/// Sums and counts per window. Times are milliseconds of any monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct Rate {
    /// A ring buffer with one sample more than there are windows, as the oldest sample can overlap the first window.
    samples: Vec<Sample>,
    current: usize,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    start_ms: i64,
    last_ms: i64,
    sum: f64,
    values: u64,
}

impl Rate {
    /// Records `value` at `now_ms`. A negative value reverts an earlier one.
    pub fn record(&mut self, windows: &Windows, value: f64, now_ms: i64) {
        match self.samples.get(self.current) {
            None => self.samples.push(Sample::new(now_ms)),
            Some(sample) if now_ms - sample.start_ms >= windows.size_ms => {
                self.advance(windows, now_ms);
            }
            Some(_) => {}
        }
        let sample = &mut self.samples[self.current];
        sample.sum += value;
        sample.values += 1;
        sample.last_ms = now_ms;
    }

    /// The recorded values per second.
    pub fn measure(&mut self, windows: &Windows, now_ms: i64) -> f64 {
        let seconds = self.window_ms(windows, now_ms) as f64 / 1000.0;
        self.samples.iter().map(|sample| sample.sum).sum::<f64>() / seconds
    }

    /// As [`Self::measure`], but the time before the first value does not count (`SimpleRate`).
    pub(crate) fn measure_elapsed(&mut self, windows: &Windows, now_ms: i64) -> f64 {
        self.purge(windows, now_ms);
        let oldest = self.samples.iter().map(|sample| sample.start_ms).min();
        let elapsed = (now_ms - oldest.unwrap_or(now_ms)).max(windows.size_ms);
        self.samples.iter().map(|sample| sample.sum).sum::<f64>() / (elapsed as f64 / 1000.0)
    }

    /// The average of the recorded values; 0 if there are none.
    pub(crate) fn average(&mut self, windows: &Windows, now_ms: i64) -> f64 {
        self.purge(windows, now_ms);
        let values: u64 = self.samples.iter().map(|sample| sample.values).sum();
        match values {
            0 => 0.0,
            values => self.samples.iter().map(|sample| sample.sum).sum::<f64>() / values as f64,
        }
    }

    /// The time by which [`Self::measure`] divides, ms.
    pub fn window_ms(&mut self, windows: &Windows, now_ms: i64) -> i64 {
        self.purge(windows, now_ms);
        let oldest = self.samples.iter().map(|sample| sample.start_ms).min();
        let elapsed = now_ms - oldest.unwrap_or(now_ms);
        let missing = (i64::from(windows.count) - 1 - elapsed / windows.size_ms).max(0);
        (elapsed + missing * windows.size_ms).max(1)
    }

    fn advance(&mut self, windows: &Windows, now_ms: i64) {
        self.current = (self.current + 1) % (windows.count as usize + 1);
        match self.samples.get_mut(self.current) {
            Some(sample) => *sample = Sample::new(now_ms),
            None => self.samples.push(Sample::new(now_ms)),
        }
    }

    /// Resets the samples that are older than all windows.
    fn purge(&mut self, windows: &Windows, now_ms: i64) {
        let age = i64::from(windows.count) * windows.size_ms;
        for sample in &mut self.samples {
            if now_ms - sample.last_ms >= age {
                *sample = Sample::new(now_ms);
            }
        }
    }
}

impl Sample {
    fn new(now_ms: i64) -> Self {
        Self {
            start_ms: now_ms,
            last_ms: now_ms,
            sum: 0.0,
            values: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::throttle::rate_throttle_ms;

    fn windows(count: u32) -> Windows {
        Windows {
            count,
            size_ms: 1000,
        }
    }

    /// Records values and checks rate, window and throttle time. The expected values are those of `Rate`, `WindowedSum`
    /// and `QuotaUtils` in Kafka 4.1.2.
    fn check(count: u32, bound: f64, steps: &[(i64, f64, f64, i64, i32)]) {
        let (windows, mut rate) = (windows(count), Rate::default());
        for (now, value, measured, window, throttle) in steps.iter().copied() {
            rate.record(&windows, value, now);
            let got = rate.measure(&windows, now);
            assert!((got - measured).abs() < 1e-9, "{now}: {got} {measured}");
            assert_eq!(rate.window_ms(&windows, now), window, "{now}");
            assert_eq!(rate_throttle_ms(got, bound, window), throttle, "{now}");
        }
    }

    #[test]
    fn initial_burst_can_use_empty_windows() {
        // 12 MB in 10 empty seconds and one that has just begun, with a limit of 1 MB/s: 2 MB too much, so 2 s of
        // throttling.
        let steps = [
            (0, 12e6, 1.2e6, 10_000, 2_000),
            (2_000, 16_384.0, 1_201_638.4, 10_000, 2_016),
            (12_000, 16_384.0, 3_276.8, 10_000, 0),
        ];
        check(11, 1e6, &steps);
    }

    #[test]
    fn samples_start_with_a_record_and_expire_as_a_whole() {
        let steps = [
            (100_000, 5000.0, 500.0, 10_000, 0),
            (100_500, 4000.0, 9_000.0 / 10.5, 10_500, 0),
            (101_200, 3000.0, 12_000.0 / 10.2, 10_200, 1_800),
            (101_200, -3000.0, 9_000.0 / 10.2, 10_200, 0),
            (109_000, 2000.0, 1_100.0, 10_000, 1_000),
            (112_000, 1000.0, 3_000.0 / 10.8, 10_800, 0),
            (112_999, 100.0, 3_100.0 / 10.999, 10_999, 0),
            (130_000, 20_000.0, 2_000.0, 10_000, 10_000),
            (135_000, 1.0, 2_000.1, 10_000, 10_001),
            (141_500, 1.0, 2.0 / 10.5, 10_500, 0),
        ];
        check(11, 1000.0, &steps);
        let steps = [
            (0, 5.0, 5.0, 1000, 0),
            (999, 6.0, 11.0 / 1.999, 1999, 0),
            (1000, 7.0, 18.0, 1000, 800),
            (1999, 30.0, 48.0 / 1.999, 1999, 2801),
            (2500, 1.0, 19.6, 2500, 2400),
            (3100, 1.0, 39.0 / 2.1, 2100, 1800),
            (4100, 1.0, 1.875, 1600, 0),
            (4500, 0.0, 1.5, 2000, 0),
        ];
        check(2, 10.0, &steps);
    }

    /// The expected sums are from Kafka 4.1.2.
    #[test]
    fn long_series_has_the_same_result_as_in_kafka() {
        let (windows, mut rate) = (windows(11), Rate::default());
        let (mut now, mut rates, mut lengths, mut throttled) = (5, 0.0, 0, 0_i64);
        for i in 0..200_i64 {
            now += if i % 23 == 0 {
                i * 137 % 13_000
            } else {
                i * 91 % 450
            };
            rate.record(&windows, (i * 7919 % 5000) as f64, now);
            let measured = rate.measure(&windows, now);
            let window = rate.window_ms(&windows, now);
            throttled += i64::from(rate_throttle_ms(measured, 800.0, window));
            (rates, lengths) = (rates + measured, lengths + window);
        }
        assert!((rates - 928_073.357_927_890_1).abs() < 1e-6, "{rates}");
        assert_eq!((lengths, throttled), (2_155_051, 10_452_629));
    }

    #[test]
    fn average_is_per_recorded_value() {
        let (windows, mut rate) = (windows(2), Rate::default());
        assert_eq!(rate.average(&windows, 0), 0.0);
        rate.record(&windows, 10.0, 0);
        rate.record(&windows, 30.0, 1500);
        assert_eq!(rate.average(&windows, 1500), 20.0);
        assert_eq!(rate.average(&windows, 2500), 30.0);
        assert_eq!(rate.average(&windows, 9000), 0.0);
    }
}
