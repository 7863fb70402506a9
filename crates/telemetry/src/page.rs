//! A scrape in Prometheus' text format.
//!
//! Metrics with a fixed number of series go to the exporter's registry (`page/registry.rs`). The series for each topic,
//! partition, group or client stay out of it, as it would copy and hash the labels of each: with thousands of partitions
//! they are the main cost of a scrape. They go to a compact table (`page/series.rs`), and labels that several series
//! share ([`Labels`]) are formatted once. The text is then made in pieces (`page/pieces.rs`).

use std::fmt::Display;
use std::io::{self, Write as _};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use metrics::Label;
use metrics_exporter_prometheus::formatting::{sanitize_label_key, sanitize_label_value};
use ottla_protocol::ids::Timestamp;

use super::catalogue::{Kind, Metric, Name};
use super::histogram::Quantiles;
use super::limit::WrittenLimit;
pub use pieces::Pieces;
use registry::{Registry, Sample};
use series::SeriesTable;

mod pieces;
mod registry;
mod series;

/// The labels with which the number of series grows with the topics, groups or clients.
const GROWING_LABELS: [&str; 9] = [
    "clientId",
    "clientSoftwareName",
    "client_id",
    "client_software_name",
    "consumergroup",
    "group",
    "software",
    "topic",
    "user",
];

/// A scrape in progress.
#[derive(Debug)]
pub struct Page {
    /// The monotonic clock at the time of this scrape.
    pub monotonic: Duration,
    /// The time of this scrape.
    pub now: Timestamp,
    partitions: bool,
    /// Whether it has the series that name a topic, a group, a user or a client.
    has_names: bool,
    registry: Registry,
    /// The series that are not in the registry.
    table: SeriesTable,
    /// The limits that were written, for the list of problems.
    pub limits: Vec<WrittenLimit>,
}

/// Labels with their values, already formatted.
#[derive(Clone, Debug)]
pub struct Labels {
    names: &'static [&'static str],
    text: String,
    /// Whether they name a topic, a group, a user or a client.
    has_names: bool,
}

impl Labels {
    /// Formats the labels of `name`. `values` are in the order of the table. In Prometheus an empty value is the same
    /// as no label.
    pub fn from_values(name: Name, values: &[&str]) -> Self {
        let metric = name.metric();
        let mut text = String::new();
        let mut has_names = false;
        for (name, value) in pairs(metric, values) {
            has_names = has_names || is_name(name, value);
            text.push(if text.is_empty() { '{' } else { ',' });
            push_label(&mut text, name, value);
        }
        if !text.is_empty() {
            text.push('}');
        }
        let names = metric.labels;
        Self {
            names,
            text,
            has_names,
        }
    }
}

/// Labels that a client has chosen, in a form that Prometheus accepts. Two of them are equal exactly if Prometheus takes
/// them for the same series.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientLabels(Vec<(String, String)>);

impl ClientLabels {
    /// Drops the attributes without a name or a value, and those whose label `metric` or an earlier attribute has.
    pub fn new(metric: Name, attributes: Vec<(String, String)>) -> Self {
        let mut labels: Vec<_> = attributes
            .into_iter()
            .filter(|(name, value)| !name.is_empty() && !value.is_empty())
            .map(|(name, value)| (label_name(&name), value))
            .filter(|(name, _)| !metric.metric().labels.contains(&name.as_str()))
            .collect();
        labels.sort_by(|one, other| one.0.cmp(&other.0));
        labels.dedup_by(|later, earlier| later.0 == earlier.0);
        Self(labels)
    }
}

impl Page {
    /// An empty page. Without `partitions`, metrics with a series per partition are omitted.
    pub fn new(monotonic: Duration, now: Timestamp, partitions: bool) -> Self {
        Self {
            monotonic,
            now,
            partitions,
            has_names: true,
            registry: Registry::new(),
            table: SeriesTable::new(),
            limits: Vec::new(),
        }
    }

    /// The same without the series that name a topic, a group, a user or a client.
    pub(crate) fn without_names(self) -> Self {
        Self {
            has_names: false,
            ..self
        }
    }

    /// Whether samples of `name` are needed. Collectors can skip the work if not.
    pub fn wants(&self, name: Name) -> bool {
        self.partitions || !name.is_per_partition()
    }

    /// Adds a sample with labels that are already formatted, for several metrics with the same labels. All series
    /// of a metric whose series do not grow must be added either this way or otherwise.
    pub fn put(&mut self, name: Name, labels: &Labels, value: impl Display) {
        let metric = name.metric();
        debug_assert_eq!(labels.names, metric.labels, "labels of {}", metric.name);
        if self.wants(name) {
            self.add_series(name as usize, labels, &value);
        }
    }

    fn add_series(&mut self, metric: usize, labels: &Labels, value: &dyn Display) {
        if self.has_names || !labels.has_names {
            self.table.add(metric, &labels.text, value);
        }
    }

    /// Adds `value`, to the registry if it has a `sample` for it and the series of the metric do not grow.
    fn add(&mut self, name: Name, labels: &[&str], value: impl Display, sample: Option<Sample>) {
        let metric = name.metric();
        let grows = metric
            .labels
            .iter()
            .any(|label| GROWING_LABELS.contains(label));
        match sample.filter(|_| !grows) {
            Some(sample) => {
                self.registry
                    .record(metric, "", &registry::labels(metric, labels), sample)
            }
            None => self.put(name, &Labels::from_values(name, labels), value),
        }
    }

    /// Adds a counter or gauge with an integer value. `labels` are the label values in the order of the table.
    pub fn integer(&mut self, name: Name, labels: &[&str], value: u64) {
        let sample = match name.metric().kind {
            Kind::Counter => Sample::Counter(value),
            Kind::Gauge | Kind::Summary => Sample::Gauge(value as f64),
        };
        self.add(name, labels, value, Some(sample));
    }

    /// Adds a sample of a metric that has a series for each topic, group or client.
    pub fn labelled(&mut self, name: Name, labels: &[&str], value: i64) {
        let labels = Labels::from_values(name, labels);
        self.add_series(name as usize, &labels, &value);
    }

    /// Adds a gauge with a signed value.
    pub fn signed(&mut self, name: Name, labels: &[&str], value: i64) {
        self.add(name, labels, value, Some(Sample::Gauge(value as f64)));
    }

    /// Adds a counter or gauge with a floating-point value.
    pub fn float(&mut self, name: Name, labels: &[&str], value: f64) {
        // The registry has no counters with fractions, such as that of CPU seconds.
        let is_gauge = name.metric().kind != Kind::Counter;
        self.add(
            name,
            labels,
            value,
            is_gauge.then_some(Sample::Gauge(value)),
        );
    }

    /// Adds a gauge with further labels that a client has chosen.
    pub(crate) fn float_with(
        &mut self,
        name: Name,
        labels: &[&str],
        more: &ClientLabels,
        value: f64,
    ) {
        let mut labels = Labels::from_values(name, labels);
        labels.text.pop();
        labels.has_names = true;
        for (label, value) in &more.0 {
            labels.text.push(',');
            push_label(&mut labels.text, label, value);
        }
        labels.text.push('}');
        self.put(name, &labels, value);
    }

    /// Adds a gauge that is 1 or 0.
    pub fn flag(&mut self, name: Name, labels: &[&str], value: bool) {
        self.integer(name, labels, u64::from(value));
    }

    /// Adds the series without labels of a metric that has labels. As in JMX, it is the total for the broker.
    pub fn total(&mut self, name: Name, value: u64) {
        self.table.add(name as usize, "", &value);
    }

    /// Adds a summary.
    pub fn summary(&mut self, name: Name, values: &[&str], quantiles: &Quantiles) {
        let metric = name.metric();
        let mut labels = registry::labels(metric, values);
        (self.registry).record(metric, "_count", &labels, Sample::Counter(quantiles.count));
        // A counter with fractions, for which the registry has no type.
        let rest = format!("_sum{}", Labels::from_values(name, values).text);
        self.table.add(name as usize, &rest, &quantiles.sum);
        for (quantile, value) in &quantiles.values {
            labels.push(Label::from_static_parts("quantile", quantile));
            self.registry
                .record(metric, "", &labels, Sample::Gauge(*value));
            labels.pop();
        }
    }

    /// Renders all metrics with samples, each with its help and type, under its name and aliases.
    pub fn finish(self) -> String {
        self.into_pieces().collect()
    }

    /// Renders the page and compresses it with gzip.
    ///
    /// # Errors
    /// None in practice, as it only writes to memory.
    pub fn finish_gzip(self) -> io::Result<Vec<u8>> {
        let mut page = GzEncoder::new(Vec::new(), Compression::fast());
        for piece in self.into_pieces() {
            page.write_all(piece.as_bytes())?;
        }
        page.finish()
    }

    /// Renders the page while its pieces are taken.
    pub fn into_pieces(self) -> Pieces {
        Pieces::new(self.registry.render(), self.table)
    }
}

/// The names of the labels of `metric`, with their values.
fn pairs<'a>(
    metric: &Metric,
    values: &'a [&'a str],
) -> impl Iterator<Item = (&'static str, &'a str)> + use<'a> {
    assert_eq!(
        metric.labels.len(),
        values.len(),
        "wrong number of labels for {}",
        metric.name
    );
    metric.labels.iter().copied().zip(values.iter().copied())
}

/// Whether a label has a name that a client has chosen. `Replica` is Kafka's client id for the replica fetchers.
fn is_name(label: &str, value: &str) -> bool {
    !value.is_empty()
        && GROWING_LABELS.contains(&label)
        && (label, value) != ("clientId", "Replica")
}

fn push_label(text: &mut String, name: &str, value: &str) {
    text.push_str(name);
    text.push_str("=\"");
    // The standard library searches fastest for single characters.
    match ['\\', '"', '\n'].iter().any(|at| value.contains(*at)) {
        true => text.push_str(&sanitize_label_value(&escapable(value))),
        false => text.push_str(value),
    }
    text.push('"');
}

/// The exporter takes two backslashes for one that is escaped already, and would print `a\b` and `a\\b` alike.
fn escapable(value: &str) -> String {
    value.replace('\\', "\\\\")
}

/// A valid label name for `text`, which Prometheus does not reserve.
fn label_name(text: &str) -> String {
    // The exporter would replace a leading digit, so that `1st` and `2st` would get the same name.
    let name = if text.starts_with(|first: char| first.is_ascii_digit()) {
        sanitize_label_key(&format!("_{text}"))
    } else {
        sanitize_label_key(text)
    };
    if name.starts_with("__") || ["le", "quantile"].contains(&name.as_str()) {
        format!("key_{name}")
    } else {
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::testing::{Random, seeds};
    use std::io::Read;

    fn page(partitions: bool) -> Page {
        Page::new(Duration::ZERO, Timestamp(0), partitions)
    }

    /// The lines of each metric, sorted: the exporter has no order.
    fn families(page: Page) -> Vec<Vec<String>> {
        let lines = |family: &str| {
            let mut lines: Vec<String> = family.lines().map(str::to_owned).collect();
            lines[2..].sort();
            lines
        };
        let mut families: Vec<_> = page.finish().split_terminator("\n\n").map(lines).collect();
        families.sort();
        families
    }

    #[test]
    fn series_are_grouped_by_metric_with_help_and_type() {
        let mut page = page(true);
        page.integer(Name::LogDirFreeBytes, &["a"], 1);
        page.signed(Name::RaftUnknownVoters, &[], -1);
        page.integer(Name::LogDirFreeBytes, &["b\"\\\n"], 2);
        let voters = |name: &str| {
            let name = format!("kafka_server_{name}_number_unknown_voter_connections");
            let help = Name::RaftUnknownVoters.metric().help;
            vec![
                format!("# HELP {name} {help}"),
                format!("# TYPE {name} gauge"),
                format!("{name} -1"),
            ]
        };
        let free = [
            "# HELP ottla_log_dir_free_bytes Free space on the file system of a data directory, in bytes",
            "# TYPE ottla_log_dir_free_bytes gauge",
            "ottla_log_dir_free_bytes{path=\"a\"} 1",
            "ottla_log_dir_free_bytes{path=\"b\\\"\\\\\\n\"} 2",
        ];
        let free = free.map(str::to_owned).to_vec();
        assert_eq!(
            families(page),
            [voters("raft_metrics"), voters("raftmetrics"), free]
        );
    }

    #[test]
    fn label_values_that_differ_in_backslashes_stay_apart() {
        let mut page = page(true);
        for value in [r"a\b", r"a\\b", r#"a\""#] {
            page.integer(Name::LogDirFreeBytes, &[value], 1);
            page.integer(Name::BytesIn, &[value], 1);
        }
        let text = page.finish();
        for label in ["path", "topic"] {
            for value in [r"a\\b", r"a\\\\b", r#"a\\\""#] {
                assert!(
                    text.contains(&format!("{{{label}=\"{value}\"}} 1\n")),
                    "{value} in {text}"
                );
            }
        }
    }

    #[test]
    fn aliases_have_the_same_series_and_total() {
        let mut page = page(true);
        page.integer(Name::BytesIn, &["a"], 3);
        page.total(Name::BytesIn, 5);
        let text = page.finish();
        for name in ["bytesin_total", "bytesinpersec"] {
            let name = format!("kafka_server_brokertopicmetrics_{name}");
            let family = format!("# TYPE {name} counter\n{name}{{topic=\"a\"}} 3\n{name} 5\n\n");
            assert!(text.contains(&family), "{family}\n{text}");
        }
    }

    #[test]
    fn a_summary_has_quantiles_sum_and_count() {
        let mut page = page(true);
        let quantiles = Quantiles {
            values: vec![("0.99", 1.5)],
            sum: 3.25,
            count: 2,
        };
        page.summary(Name::TotalTime, &["Fetch"], &quantiles);
        page.summary(Name::LogFlushTime, &[], &quantiles);
        let text = page.finish();
        for line in [
            "# TYPE kafka_network_requestmetrics_totaltimems gauge",
            "kafka_network_requestmetrics_totaltimems{request=\"Fetch\",quantile=\"0.99\"} 1.5",
            "# TYPE kafka_network_requestmetrics_totaltimems_sum counter",
            "kafka_network_requestmetrics_totaltimems_sum{request=\"Fetch\"} 3.25",
            "kafka_network_requestmetrics_totaltimems_count{request=\"Fetch\"} 2",
            "kafka_log_logflushstats_logflushrateandtimems{quantile=\"0.99\"} 1.5",
            "kafka_log_logflushstats_logflushrateandtimems_count 2",
        ] {
            assert!(
                text.lines().any(|written| written == line),
                "{line} in {text}"
            );
        }
    }

    #[test]
    fn broker_scope_omits_partition_metrics() {
        let mut page = page(false);
        page.integer(Name::LogSize, &["a", "0"], 1);
        page.integer(Name::LeaderCount, &[], 1);
        assert!(!page.wants(Name::LogSize) && page.wants(Name::LeaderCount));
        assert!(!page.finish().contains("kafka_log_log_size"));
    }

    #[test]
    fn a_large_page_comes_in_pieces_whose_length_is_known_in_advance() {
        for seed in seeds(5) {
            let (mut random, mut page) = (Random(seed), page(true));
            let mut expected = Vec::new();
            page.integer(Name::LeaderCount, &[], 1);
            for partition in 0..3000 {
                let topic = "é".repeat(1 + random.below_i64(40) as usize);
                let labels = Labels::from_values(Name::LogSize, &[&topic, &partition.to_string()]);
                for name in [Name::LogSize, Name::LogEndOffset] {
                    if random.chance(70) {
                        page.put(name, &labels, partition);
                        let names = name.metric().names();
                        let line = |name| format!("{name}{} {partition}", labels.text);
                        expected.extend(names.map(line));
                    }
                }
            }
            let pieces = page.into_pieces();
            let length = hyper::body::Body::size_hint(&pieces).exact();
            let pieces: Vec<_> = pieces.collect();
            assert!(pieces.len() > 2 && pieces.iter().all(|piece| piece.len() < 64 << 10));
            let text = pieces.concat();
            assert_eq!(length, Some(text.len() as u64), "seed {seed}");
            let mut lines: Vec<_> = text.lines().filter(|line| line.contains('é')).collect();
            lines.sort_unstable();
            expected.sort_unstable();
            assert_eq!(lines, expected, "seed {seed}");
        }
    }

    #[test]
    fn compressed_page_has_the_same_content() {
        let mut full = page(true);
        for partition in 0..1000 {
            full.integer(Name::LogSize, &["a", &partition.to_string()], 7);
        }
        let mut again = page(true);
        again.table = full.table.clone();
        let (text, packed) = (full.finish(), again.finish_gzip().unwrap());
        let mut unpacked = String::new();
        let mut reader = flate2::read::GzDecoder::new(packed.as_slice());
        reader.read_to_string(&mut unpacked).unwrap();
        assert_eq!(unpacked, text);
        assert!(packed.len() < text.len() / 5, "{}", packed.len());
    }
}
