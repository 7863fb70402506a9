//! Traffic and lag of the last ten minutes, for the curves of the status page.
//!
//! A sample is taken every five seconds and kept for ten minutes. A series takes 480 bytes, and none while it is zero
//! all the time. A topic has three series, a group has one. Topics are limited by `metrics.topic.series.max`, groups by
//! [`MAX_GROUPS`], so that 2,000 busy topics and 2,000 groups with lag take 4 MB.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use ottla_diagnosis::held_offsets::HeldOffsets;
use ottla_protocol::declared::ottla_status::GroupStatus;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::Problem;
use ottla_telemetry::topic::{Traffic, TrafficSample};

/// Time between two samples.
pub(super) const PERIOD: Duration = Duration::from_secs(5);
/// Number of samples that are kept.
pub(super) const SAMPLES: usize = 120;
/// Number of samples over which a current rate is averaged.
const RECENT: usize = 3;
/// Maximum number of groups with a curve.
pub(super) const MAX_GROUPS: usize = 2000;

/// A quantity at each sample, the latest last. Zeros before the first other value are not stored.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Series {
    values: VecDeque<f32>,
    /// Number of zeros since the last other value.
    zeros: usize,
}

impl Series {
    fn push(&mut self, value: f32) {
        self.zeros = if value == 0.0 { self.zeros + 1 } else { 0 };
        if self.zeros >= SAMPLES || (self.values.is_empty() && value == 0.0) {
            *self = Self::default();
            return;
        }
        if self.values.capacity() == 0 {
            self.values.reserve_exact(SAMPLES);
        }
        if self.values.len() == SAMPLES {
            self.values.pop_front();
        }
        self.values.push_back(value);
    }

    /// The last `count` values, the oldest first.
    pub(super) fn last(&self, count: usize) -> Vec<f32> {
        let missing = count.saturating_sub(self.values.len());
        let surplus = self.values.len().saturating_sub(count);
        let known = self.values.iter().skip(surplus).copied();
        std::iter::repeat_n(0.0, missing).chain(known).collect()
    }

    /// The mean of the latest values.
    pub(super) fn recent(&self) -> f64 {
        let latest = self.values.iter().rev().take(RECENT);
        // Not `sum`, which is -0 without values.
        latest.fold(0.0, |sum, value| sum + f64::from(*value)) / RECENT as f64
    }

    /// The sum of all values, to compare series.
    pub(super) fn sum(&self) -> f64 {
        self.values.iter().map(|value| f64::from(*value)).sum()
    }
}

/// Rates of a topic, or of all topics.
#[derive(Clone, Debug, Default)]
pub(super) struct Flow {
    counted: Traffic,
    /// The sample that last had this topic.
    seen: u64,
    /// Records appended per second.
    pub(super) records_in: Series,
    /// Bytes appended per second.
    pub(super) bytes_in: Series,
    /// Bytes sent to consumers per second.
    pub(super) bytes_out: Series,
}

impl Flow {
    fn add(&mut self, traffic: Traffic, seconds: f64) {
        let last = std::mem::replace(&mut self.counted, traffic);
        let rate = |now: u64, last: u64| (now.saturating_sub(last) as f64 / seconds) as f32;
        self.records_in
            .push(rate(traffic.records_in, last.records_in));
        self.bytes_in.push(rate(traffic.bytes_in, last.bytes_in));
        self.bytes_out.push(rate(traffic.bytes_out, last.bytes_out));
    }
}

/// The samples of the last ten minutes.
#[derive(Debug)]
pub(super) struct History(Mutex<Samples>);

/// The content of a [`History`] while it is locked.
#[derive(Debug)]
pub(super) struct Samples {
    at: Duration,
    number: u64,
    total: Flow,
    topics: HashMap<Arc<str>, Flow>,
    groups: HashMap<Arc<str>, Series>,
    /// The problems that `diagnosis.rs` has found last.
    pub(super) snapshot: Arc<[Problem]>,
    /// The groups that it has seen then, by shard. Empty unless they are many.
    pub(super) group_rows: Arc<HashMap<usize, Vec<GroupStatus>>>,
    pub(super) held: HeldOffsets,
}

impl History {
    /// An empty history, started at `now`, a reading of the monotonic clock. All counters must be zero.
    pub(super) fn new(now: Duration) -> Self {
        Self(Mutex::new(Samples {
            at: now,
            number: 0,
            total: Flow::default(),
            topics: HashMap::new(),
            groups: HashMap::new(),
            snapshot: Arc::default(),
            group_rows: Arc::default(),
            held: HeldOffsets::default(),
        }))
    }

    /// Access to the samples.
    pub(super) fn lock(&self) -> MutexGuard<'_, Samples> {
        lock(&self.0)
    }
}

impl Samples {
    /// Add the traffic at `now`.
    pub(super) fn add_traffic(&mut self, now: Duration, sample: TrafficSample) {
        let seconds = now.saturating_sub(self.at).as_secs_f64().max(0.001);
        self.at = now;
        self.number += 1;
        self.total.add(sample.total, seconds);
        for (topic, traffic) in sample.topics {
            let flow = self.topics.entry(topic).or_default();
            flow.seen = self.number;
            flow.add(traffic, seconds);
        }
        self.topics.retain(|_, flow| flow.seen == self.number);
    }

    /// Add the lag of each group, in records. Unless `is_complete`, groups that are missing keep their last one.
    pub(super) fn add_lags(&mut self, lags: &HashMap<Arc<str>, i64>, is_complete: bool) {
        self.groups.retain(|group, series| {
            let last = series.values.back().copied().unwrap_or_default();
            let missing = if is_complete { 0.0 } else { last };
            series.push(lags.get(group).map_or(missing, |lag| *lag as f32));
            !series.values.is_empty()
        });
        for (group, lag) in lags {
            if *lag > 0 && self.groups.len() < MAX_GROUPS && !self.groups.contains_key(group) {
                let mut series = Series::default();
                series.push(*lag as f32);
                self.groups.insert(Arc::clone(group), series);
            }
        }
    }

    /// Repeat the last lags, in a period without an evaluation.
    pub(super) fn repeat_lags(&mut self) {
        for series in self.groups.values_mut() {
            series.push(series.values.back().copied().unwrap_or_default());
        }
    }

    /// Number of samples, at most [`SAMPLES`].
    pub(super) fn len(&self) -> usize {
        usize::try_from(self.number).map_or(SAMPLES, |number| number.min(SAMPLES))
    }

    /// The traffic of all topics.
    pub(super) fn total(&self) -> &Flow {
        &self.total
    }

    /// The traffic of a topic; `None` if it is not counted separately.
    pub(super) fn topic(&self, name: &str) -> Option<&Flow> {
        self.topics.get(name)
    }

    /// The lag of a group; `None` if there was none.
    pub(super) fn group(&self, id: &str) -> Option<&Series> {
        self.groups.get(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(topics: &[(&str, u64)]) -> TrafficSample {
        let traffic = |bytes_in| Traffic {
            records_in: bytes_in / 10,
            bytes_in,
            bytes_out: 0,
        };
        TrafficSample {
            topics: (topics.iter())
                .map(|(topic, bytes)| (Arc::from(*topic), traffic(*bytes)))
                .collect(),
            total: traffic(topics.iter().map(|(_, bytes)| bytes).sum()),
        }
    }

    #[test]
    fn rates_are_the_increase_per_second() {
        let history = History::new(Duration::from_secs(100));
        let mut samples = history.lock();
        samples.add_traffic(Duration::from_secs(105), sample(&[("a", 50)]));
        samples.add_traffic(Duration::from_secs(110), sample(&[("a", 150), ("b", 5)]));
        let topic = |name| samples.topic(name).unwrap();
        assert_eq!(topic("a").bytes_in.last(3), [0.0, 10.0, 20.0]);
        assert_eq!(topic("a").bytes_in.recent(), 10.0);
        assert_eq!(topic("b").bytes_in.last(2), [0.0, 1.0]);
        assert_eq!(samples.total().bytes_in.last(2), [10.0, 21.0]);
        assert_eq!(samples.len(), 2);
        samples.add_traffic(Duration::from_secs(115), sample(&[("b", 5)]));
        assert!(samples.topic("a").is_none(), "deleted");
    }

    #[test]
    fn a_series_is_bounded_and_takes_no_memory_while_it_is_zero() {
        let mut series = Series::default();
        series.push(0.0);
        assert_eq!(series.values.capacity(), 0);
        for value in 1..=500 {
            series.push(value as f32);
        }
        assert_eq!(series.values.capacity(), SAMPLES);
        assert_eq!(series.last(2), [499.0, 500.0]);
        (1..SAMPLES).for_each(|_| series.push(0.0));
        assert_eq!(series.last(SAMPLES)[0], 500.0);
        series.push(0.0);
        assert_eq!(series.values.capacity(), 0);
    }

    #[test]
    fn only_groups_with_lag_have_a_series() {
        let history = History::new(Duration::ZERO);
        let mut samples = history.lock();
        let lags = |lag| HashMap::from([(Arc::from("g"), lag), (Arc::from("idle"), 0)]);
        samples.add_lags(&lags(7), true);
        samples.repeat_lags();
        samples.add_lags(&HashMap::new(), false);
        samples.add_lags(&lags(0), true);
        assert_eq!(
            samples.group("g").unwrap().last(5),
            [0.0, 7.0, 7.0, 7.0, 0.0]
        );
        assert!(samples.group("idle").is_none());
        let many = (0..MAX_GROUPS + 10).map(|group| (Arc::from(group.to_string()), 1));
        samples.add_lags(&many.collect(), true);
        assert_eq!(samples.groups.len(), MAX_GROUPS);
        (0..SAMPLES).for_each(|_| samples.add_lags(&HashMap::new(), true));
        assert!(samples.groups.is_empty());
    }
}
