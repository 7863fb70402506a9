//! Request metrics by API: counts by version, times, sizes and error codes.
//!
//! Each API has an entry, which is created at its first use and found by API key without a lock.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_protocol::ResponseError;

use super::catalogue::Name;
use super::histogram::{Histogram, Quantiles};
use super::page::Page;
use super::striped::Striped;

/// Number of API keys that can be counted; the highest in Kafka 4.1 is 92.
const APIS: usize = 128;
/// Number of versions that can be counted; higher ones are counted as the last.
const VERSIONS: usize = 24;
/// Number of error codes that can be counted, starting at -1; higher ones are counted as the last.
const ERRORS: usize = 160;

/// APIs that are exported even before their first request, so that rates are correct from the start.
const ALWAYS: [(i16, &str); 3] = [(0, "Produce"), (FETCH, "Fetch"), (3, "Metadata")];
const FETCH: i16 = 1;
/// The requests that are frequent enough to be worth the memory of stripes.
const STRIPED: [&str; 4] = ["Produce", "Fetch", FETCH_CONSUMER, FETCH_FOLLOWER];
const FETCH_CONSUMER: &str = "FetchConsumer";
const FETCH_FOLLOWER: &str = "FetchFollower";

/// The sender of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchedBy {
    /// A client that reads records.
    Consumer,
    /// A broker that copies partitions.
    Follower,
}

/// The time that each phase of a request took. Phases that took no time cost nothing to record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestTimes {
    /// Waiting to be handled.
    pub request_queue: Duration,
    /// Processing.
    pub local: Duration,
    /// Waiting for records, replicas or the controller.
    pub remote: Duration,
    /// Throttling of the client by a quota, after the response.
    pub throttle: Duration,
    /// Waiting for earlier responses to be sent.
    pub response_queue: Duration,
    /// Writing the response to the socket.
    pub response_send: Duration,
}

impl RequestTimes {
    fn total(&self) -> Duration {
        self.request_queue + self.local + self.remote + self.response_queue + self.response_send
    }
}

/// The counters of all APIs.
#[derive(Debug)]
pub struct RequestMetrics {
    apis: Box<[OnceLock<Box<ApiMetrics>>; APIS]>,
    /// In the order of [`FetchedBy`].
    fetchers: OnceLock<Box<[ApiMetrics; 2]>>,
}

/// The counters of an API.
#[derive(Debug)]
struct ApiMetrics {
    name: &'static str,
    counts: Striped<Counts>,
    total: Histogram,
    /// In the order of [`PARTS`].
    parts: [OnceLock<Histogram>; PARTS.len()],
    bytes: Histogram,
}

#[derive(Debug)]
struct Counts {
    versions: [AtomicU64; VERSIONS],
    errors: [AtomicU64; ERRORS],
}

impl Default for Counts {
    fn default() -> Self {
        Self {
            versions: [const { AtomicU64::new(0) }; VERSIONS],
            errors: [const { AtomicU64::new(0) }; ERRORS],
        }
    }
}

const PARTS: [Name; 6] = [
    Name::RequestQueueTime,
    Name::LocalTime,
    Name::RemoteTime,
    Name::ThrottleTime,
    Name::ResponseQueueTime,
    Name::ResponseSendTime,
];

impl Default for RequestMetrics {
    fn default() -> Self {
        Self {
            apis: Box::new([const { OnceLock::new() }; APIS]),
            fetchers: OnceLock::new(),
        }
    }
}

impl RequestMetrics {
    /// Records a completed request after its response has been sent. `name` is the API's, `bytes` the size of the
    /// request.
    pub fn request_done(
        &self,
        api_key: i16,
        name: &'static str,
        version: i16,
        bytes: usize,
        times: &RequestTimes,
    ) {
        if let Some(api) = self.api(api_key, name) {
            api.record(version, bytes, times);
        }
    }

    /// Records a Fetch request a second time, by its sender, as Kafka does. A broker does so for all fetches or for none; if
    /// for none, all count as those of consumers.
    pub fn fetch_done(&self, by: FetchedBy, version: i16, bytes: usize, times: &RequestTimes) {
        let fetchers = self
            .fetchers
            .get_or_init(|| Box::new([FETCH_CONSUMER, FETCH_FOLLOWER].map(ApiMetrics::new)));
        fetchers[by as usize].record(version, bytes, times);
    }

    /// Counts the error codes in a response of this API.
    #[inline]
    pub fn errors(&self, api_key: i16, name: &'static str) -> ErrorTally<'_> {
        ErrorTally {
            api: self.api(api_key, name),
            code: 0,
            count: 0,
        }
    }

    fn api(&self, api_key: i16, name: &'static str) -> Option<&ApiMetrics> {
        let slot = self.apis.get(usize::try_from(api_key).ok()?)?;
        Some(slot.get_or_init(|| Box::new(ApiMetrics::new(name))))
    }

    pub(super) fn collect(&self, page: &mut Page) {
        for (key, name) in ALWAYS {
            self.api(key, name);
        }
        let fetchers = self.fetchers.get();
        for fetcher in fetchers.into_iter().flat_map(|fetchers| fetchers.iter()) {
            fetcher.collect(&[fetcher.name], page);
        }
        let fetch = usize::try_from(FETCH).ok();
        for (key, api) in self.apis.iter().enumerate() {
            let Some(api) = api.get() else { continue };
            if Some(key) == fetch && fetchers.is_none() {
                api.collect(&[api.name, FETCH_CONSUMER], page);
                let none = Quantiles::from_zeros(0);
                for name in PARTS.iter().chain(&[Name::TotalTime, Name::RequestBytes]) {
                    page.summary(*name, &[FETCH_FOLLOWER], &none);
                }
            } else {
                api.collect(&[api.name], page);
            }
        }
        page.integer(Name::RequestQueueSize, &[], 0);
        page.integer(Name::ResponseQueueSize, &[], 0);
    }
}

/// The error codes of a response. Consecutive equal codes, which are the common case, cost a single addition.
#[derive(Debug)]
pub struct ErrorTally<'a> {
    api: Option<&'a ApiMetrics>,
    code: i16,
    count: u64,
}

impl ErrorTally<'_> {
    /// Adds the error code of one entry in the response; 0 is NONE.
    pub fn add(&mut self, error_code: i16) {
        if error_code != self.code {
            self.flush();
            self.code = error_code;
        }
        self.count += 1;
    }

    /// Adds the error codes of several entries.
    pub fn add_all(&mut self, error_codes: impl IntoIterator<Item = i16>) {
        error_codes.into_iter().for_each(|code| self.add(code));
    }

    fn flush(&mut self) {
        if let Some(api) = self.api.filter(|_| self.count > 0) {
            let counter = &api.counts.local().errors[index(self.code.saturating_add(1), ERRORS)];
            counter.fetch_add(self.count, Ordering::Relaxed);
        }
        self.count = 0;
    }
}

impl Drop for ErrorTally<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}

impl ApiMetrics {
    fn new(name: &'static str) -> Self {
        Self {
            name,
            counts: if STRIPED.contains(&name) {
                Striped::default()
            } else {
                Striped::single()
            },
            total: histogram(name),
            parts: [const { OnceLock::new() }; PARTS.len()],
            bytes: histogram(name),
        }
    }

    fn record(&self, version: i16, bytes: usize, times: &RequestTimes) {
        self.counts.local().versions[index(version, VERSIONS)].fetch_add(1, Ordering::Relaxed);
        self.bytes.record(bytes as u64);
        self.total.record_time(times.total());
        let parts = [
            times.request_queue,
            times.local,
            times.remote,
            times.throttle,
            times.response_queue,
            times.response_send,
        ];
        for (part, time) in self
            .parts
            .iter()
            .zip(parts)
            .filter(|(_, time)| !time.is_zero())
        {
            part.get_or_init(|| histogram(self.name)).record_time(time);
        }
    }

    /// The indexes and the values of the counters that are not 0.
    fn counted<const N: usize>(
        &self,
        counters: fn(&Counts) -> &[AtomicU64; N],
    ) -> impl Iterator<Item = (usize, u64)> {
        let counts = (0..N).map(move |at| (at, self.counts.sum(|counts| &counters(counts)[at])));
        counts.filter(|(_, count)| *count > 0)
    }

    /// Writes the series under each of `names`, but errors only under the first.
    fn collect(&self, names: &[&str], page: &mut Page) {
        for (version, count) in self.counted(|counts| &counts.versions) {
            for name in names {
                page.integer(Name::Requests, &[name, &version.to_string()], count);
            }
        }
        for (code, count) in self.counted(|counts| &counts.errors) {
            let error = error_name(code as i16 - 1);
            page.integer(Name::Errors, &[names[0], &error], count);
        }
        let now = page.monotonic;
        let total = self.total.quantiles(now, MS_PER_US, 0);
        let of_part = |part: &OnceLock<Histogram>| match part.get() {
            // Phases that took no time were not recorded, so they are added as zeros.
            Some(histogram) => {
                let zeros = total.count.saturating_sub(histogram.count());
                histogram.quantiles(now, MS_PER_US, zeros)
            }
            None => Quantiles::from_zeros(total.count),
        };
        let mut summaries: Vec<_> = PARTS
            .into_iter()
            .zip(self.parts.iter().map(of_part))
            .collect();
        summaries.push((Name::RequestBytes, self.bytes.quantiles(now, 1.0, 0)));
        summaries.push((Name::TotalTime, total));
        for (metric, quantiles) in &summaries {
            for name in names {
                page.summary(*metric, &[name], quantiles);
            }
        }
    }
}

const MS_PER_US: f64 = 0.001;

fn index(number: i16, length: usize) -> usize {
    usize::try_from(number).unwrap_or(0).min(length - 1)
}

fn histogram(api: &str) -> Histogram {
    if STRIPED.contains(&api) {
        Histogram::striped()
    } else {
        Histogram::default()
    }
}

/// The name of the constant in Kafka's `Errors`, such as `UNKNOWN_TOPIC_OR_PARTITION`.
pub fn error_name(code: i16) -> String {
    if code == 0 {
        return "NONE".to_owned();
    }
    let camel = match ResponseError::try_from_code(code) {
        None | Some(ResponseError::Unknown(_)) => "UnknownServerError".to_owned(),
        Some(error) => format!("{error:?}"),
    };
    let mut name = String::with_capacity(camel.len() + 8);
    for (index, character) in camel.char_indices() {
        if character.is_ascii_uppercase() && index > 0 {
            name.push('_');
        }
        name.push(character.to_ascii_uppercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;

    fn render(metrics: &RequestMetrics) -> String {
        let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
        metrics.collect(&mut page);
        page.finish()
    }

    #[test]
    fn requests_are_counted_with_version_times_and_size() {
        let metrics = RequestMetrics::default();
        let times = RequestTimes {
            local: Duration::from_millis(2),
            remote: Duration::from_millis(1),
            ..Default::default()
        };
        metrics.request_done(0, "Produce", 9, 100, &times);
        metrics.request_done(0, "Produce", 9, 100, &RequestTimes::default());
        let text = render(&metrics);
        for line in [
            "kafka_network_requestmetrics_requests_total{request=\"Produce\",version=\"9\"} 2",
            "kafka_network_requestmetrics_totaltimems_sum{request=\"Produce\"} 3",
            "kafka_network_requestmetrics_totaltimems_count{request=\"Produce\"} 2",
            "kafka_network_requestmetrics_localtimems_count{request=\"Produce\"} 2",
            "kafka_network_requestmetrics_localtimems_sum{request=\"Produce\"} 2",
            "kafka_network_requestmetrics_responsesendtimems_count{request=\"Produce\"} 2",
            "kafka_network_requestmetrics_requestbytes_sum{request=\"Produce\"} 200",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }

    #[test]
    fn fetches_are_also_counted_as_fetch_consumer() {
        let metrics = RequestMetrics::default();
        metrics.request_done(1, "Fetch", 12, 10, &RequestTimes::default());
        metrics.errors(1, "Fetch").add(0);
        let text = render(&metrics);
        for line in [
            "requests_total{request=\"Fetch\",version=\"12\"} 1",
            "requests_total{request=\"FetchConsumer\",version=\"12\"} 1",
            "requestspersec{request=\"FetchConsumer\",version=\"12\"} 1",
            "totaltimems_count{request=\"Fetch\"} 1",
            "totaltimems_count{request=\"FetchConsumer\"} 1",
            "totaltimems_count{request=\"FetchFollower\"} 0",
            "totaltimems{request=\"FetchConsumer\",quantile=\"0.50\"} 0",
            "errors_total{request=\"Fetch\",error=\"NONE\"} 1",
        ] {
            let line = format!("kafka_network_requestmetrics_{line}");
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert_eq!(text.matches("errors_total{").count(), 1, "as in Kafka");
    }

    #[test]
    fn fetches_in_a_cluster_are_counted_by_their_sender() {
        let (metrics, times) = (RequestMetrics::default(), RequestTimes::default());
        for by in [
            FetchedBy::Follower,
            FetchedBy::Consumer,
            FetchedBy::Follower,
        ] {
            metrics.request_done(1, "Fetch", 12, 10, &times);
            metrics.fetch_done(by, 12, 10, &times);
        }
        let text = render(&metrics);
        for (name, count) in [("Fetch", 3), ("FetchConsumer", 1), ("FetchFollower", 2)] {
            let series = format!("totaltimems_count{{request=\"{name}\"}}");
            assert_eq!(text.matches(&series).count(), 1);
            assert!(text.contains(&format!("{series} {count}\n")), "{text}");
        }
    }

    #[test]
    fn errors_have_the_names_of_apache_kafka() {
        for (code, name) in [
            (0, "NONE"),
            (-1, "UNKNOWN_SERVER_ERROR"),
            (3, "UNKNOWN_TOPIC_OR_PARTITION"),
            (6, "NOT_LEADER_OR_FOLLOWER"),
            (87, "INVALID_RECORD"),
            (30_000, "UNKNOWN_SERVER_ERROR"),
        ] {
            assert_eq!(error_name(code), name, "{code}");
        }
        let metrics = RequestMetrics::default();
        metrics.errors(3, "Metadata").add_all([0, 0, 3, 3, 0, -1]);
        metrics.errors(3, "Metadata").add(3);
        let text = render(&metrics);
        assert!(
            text.contains(
                "errors_total{request=\"Metadata\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"} 3"
            )
        );
        assert!(
            text.contains("errors_total{request=\"Metadata\",error=\"UNKNOWN_SERVER_ERROR\"} 1")
        );
    }

    #[test]
    fn out_of_range_keys_versions_and_errors_are_accepted() {
        let metrics = RequestMetrics::default();
        for key in [i16::MIN, -1, 127, 128, i16::MAX] {
            for number in [i16::MIN, -1, 200, i16::MAX] {
                metrics.request_done(key, "X", number, usize::MAX, &RequestTimes::default());
                metrics.errors(key, "X").add(number);
            }
        }
        assert!(render(&metrics).contains("version=\"23\""));
    }
}
