//! The series of a scrape whose number grows with topics, groups or clients. They are kept without the names of their
//! metrics, and labels that consecutive series share are kept once: a partition has up to 17 series.

use std::fmt::{Display, Write as _};
use std::ops::Range;

use crate::catalogue::CATALOGUE;

/// Places in [`SeriesTable::texts`].
#[derive(Clone, Debug)]
struct Series {
    labels: Range<u32>,
    /// With the space before it, and the end of the line.
    value: Range<u32>,
}

#[derive(Clone, Debug)]
pub struct SeriesTable {
    texts: String,
    latest_labels: Range<u32>,
    /// For each metric of the catalogue, its series and the sum of their lengths.
    metrics: Vec<(Vec<Series>, usize)>,
}

impl SeriesTable {
    pub(super) fn new() -> Self {
        Self {
            texts: String::new(),
            latest_labels: 0..0,
            metrics: vec![(Vec::new(), 0); CATALOGUE.len()],
        }
    }

    /// Add a series to the metric at this position of the catalogue. Beyond 4 GiB of text, series are left out.
    pub(super) fn add(&mut self, metric: usize, labels: &str, value: &dyn Display) {
        let start = self.texts.len();
        let is_new = self.text(&self.latest_labels) != labels;
        if is_new {
            self.texts.push_str(labels);
        }
        let middle = self.texts.len();
        let _infallible = writeln!(self.texts, " {value}");
        let Ok(end) = u32::try_from(self.texts.len()) else {
            return self.texts.truncate(start);
        };
        if is_new {
            self.latest_labels = start as u32..middle as u32;
        }
        let (series, bytes) = &mut self.metrics[metric];
        *bytes += labels.len() + self.texts.len() - middle;
        series.push(Series {
            labels: self.latest_labels.clone(),
            value: middle as u32..end,
        });
    }

    /// Number of series of a metric.
    pub(super) fn count(&self, metric: usize) -> usize {
        self.metrics[metric].0.len()
    }

    /// Length of the lines of a metric under `name`.
    pub(super) fn bytes(&self, metric: usize, name: &str) -> usize {
        let (series, bytes) = &self.metrics[metric];
        series.len() * name.len() + bytes
    }

    /// Append the line of one series of a metric to `out`.
    pub(super) fn write(&self, metric: usize, index: usize, name: &str, out: &mut String) {
        let series = &self.metrics[metric].0[index];
        out.push_str(name);
        out.push_str(self.text(&series.labels));
        out.push_str(self.text(&series.value));
    }

    fn text(&self, place: &Range<u32>) -> &str {
        &self.texts[place.start as usize..place.end as usize]
    }
}
