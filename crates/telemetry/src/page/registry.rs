//! The metrics whose number of series is fixed. They are recorded through `metrics` and rendered by
//! `metrics-exporter-prometheus`.
//!
//! The recorder lives for one scrape. One that lived longer would keep series that have ended, and would need upkeep
//! while the broker is idle.

use metrics::{Key, KeyName, Label, Level, Metadata, Recorder};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};

use super::escapable;
use crate::catalogue::Metric;

const METADATA: Metadata<'static> = Metadata::new(module_path!(), Level::INFO, None);

/// The value of a series. The exporter's counters are integers.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sample {
    Counter(u64),
    Gauge(f64),
}

/// The series of one scrape.
#[derive(Debug)]
pub(super) struct Registry(PrometheusRecorder);

impl Registry {
    pub(super) fn new() -> Self {
        Self(PrometheusBuilder::new().build_recorder())
    }

    /// Records a series under the name of `metric` and its aliases, each followed by `suffix`.
    pub(super) fn record(&self, metric: &Metric, suffix: &str, labels: &[Label], sample: Sample) {
        for name in metric.names() {
            let name = KeyName::from(format!("{name}{suffix}"));
            let key = Key::from_parts(name.clone(), labels.iter());
            match sample {
                Sample::Counter(count) => {
                    self.0.describe_counter(name, None, metric.help.into());
                    self.0.register_counter(&key, &METADATA).absolute(count);
                }
                Sample::Gauge(value) => {
                    self.0.describe_gauge(name, None, metric.help.into());
                    self.0.register_gauge(&key, &METADATA).set(value);
                }
            }
        }
    }

    pub(super) fn render(&self) -> String {
        self.0.handle().render()
    }
}

/// The labels of `metric` with these values.
pub(super) fn labels(metric: &Metric, values: &[&str]) -> Vec<Label> {
    let pairs = super::pairs(metric, values);
    pairs
        .map(|(name, value)| Label::new(name, escapable(value)))
        .collect()
}
