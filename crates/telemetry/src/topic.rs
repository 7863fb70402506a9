//! Traffic by topic (`BrokerTopicMetrics`).
//!
//! Callers keep an `Arc<TopicCounters>`, so that counting needs no lookup. Topics beyond `metrics.topic.series.max`
//! share the counters of `__other__`.
//!
//! As in JMX, each metric has a series per topic, which is removed with the topic, and a series without the label
//! `topic`, which is the total for the broker and never decreases. A sum over all series counts everything twice, so
//! queries need `topic!=""`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use ottla_storage::lock::lock;

use super::catalogue::Name;
use super::page::{Labels, Page};
use super::striped::{Counter, Striped};

const OTHER: &str = "__other__";

/// Why a batch was rejected, as far as that has a metric of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectedBatch {
    /// The checksum is invalid.
    Crc,
    /// The record format is not v2.
    Magic,
    /// Offsets or sequence numbers are not consecutive.
    OffsetOrSequence,
    /// It has records without a key, and the topic is compacted.
    NoKey,
    /// A key or a value does not have a schema of its topic.
    Schema,
}

/// The counters of a topic.
#[derive(Debug, Default)]
pub struct TopicCounters {
    frequent: Striped<Frequent>,
    bytes_rejected: AtomicU64,
    failed_produce_requests: AtomicU64,
    failed_fetch_requests: AtomicU64,
    conversions: AtomicU64,
    rejections: [AtomicU64; 5],
    share_fetch_requests: AtomicU64,
    failed_share_fetch_requests: AtomicU64,
    share_acknowledgement_requests: AtomicU64,
    failed_share_acknowledgement_requests: AtomicU64,
}

/// The counters that every Produce or Fetch request changes. They fit into one cache line.
#[derive(Debug, Default)]
struct Frequent {
    messages_in: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    produce_requests: AtomicU64,
    fetch_requests: AtomicU64,
}

impl Frequent {
    fn all(&self) -> [&AtomicU64; FREQUENT.len()] {
        [
            &self.messages_in,
            &self.bytes_in,
            &self.bytes_out,
            &self.produce_requests,
            &self.fetch_requests,
        ]
    }
}

/// In the order of [`Frequent::all`].
const FREQUENT: [Name; 5] = [
    Name::MessagesIn,
    Name::BytesIn,
    Name::BytesOut,
    Name::TotalProduceRequests,
    Name::TotalFetchRequests,
];

impl TopicCounters {
    /// Counts an appended batch.
    pub fn batch_appended(&self, records: u64, bytes: u64) {
        let frequent = self.frequent.local();
        frequent.messages_in.fetch_add(records, Ordering::Relaxed);
        frequent.bytes_in.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts a Fetch request for partitions of the topic, with the record bytes sent and the number of failed
    /// partitions.
    pub fn fetched(&self, bytes: u64, failures: u64) {
        let frequent = self.frequent.local();
        frequent.fetch_requests.fetch_add(1, Ordering::Relaxed);
        if bytes > 0 {
            frequent.bytes_out.fetch_add(bytes, Ordering::Relaxed);
        }
        if failures > 0 {
            self.failed_fetch_requests
                .fetch_add(failures, Ordering::Relaxed);
        }
    }

    /// Counts a ShareFetch request, as [`Self::fetched`].
    pub fn share_fetched(&self, bytes: u64, failures: u64) {
        self.share_fetch_requests.fetch_add(1, Ordering::Relaxed);
        (self.frequent.local().bytes_out).fetch_add(bytes, Ordering::Relaxed);
        (self.failed_share_fetch_requests).fetch_add(failures, Ordering::Relaxed);
    }

    /// Counts a request that acknowledges records of the topic.
    pub fn share_acknowledged(&self) {
        let requests = &self.share_acknowledgement_requests;
        requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a partition whose acknowledgements failed.
    pub fn share_acknowledgement_failed(&self) {
        let failures = &self.failed_share_acknowledgement_requests;
        failures.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a batch that was rejected because it is larger than max.message.bytes.
    pub fn batch_too_large(&self, bytes: u64) {
        self.bytes_rejected.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts the records of a batch that was recompressed because the topic has a different codec than the producer.
    pub fn batch_converted(&self, records: u64) {
        self.conversions.fetch_add(records, Ordering::Relaxed);
    }

    /// Counts a batch that was rejected because of its content. `count` is 1, or the number of invalid records.
    pub fn batch_refused(&self, reason: RejectedBatch, count: u64) {
        self.rejections[reason as usize].fetch_add(count, Ordering::Relaxed);
    }

    /// Counts a partition of the topic in a Produce request.
    pub fn produce_requested(&self) {
        (self.frequent.local().produce_requests).fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a partition in a Produce request that failed.
    pub fn produce_failed(&self) {
        self.failed_produce_requests.fetch_add(1, Ordering::Relaxed);
    }

    fn frequent_values(&self) -> [u64; FREQUENT.len()] {
        std::array::from_fn(|at| self.frequent.sum(|stripe| stripe.all()[at]))
    }

    /// All series with their values.
    fn values(&self) -> impl Iterator<Item = (Name, u64)> {
        let others = (self.others()).map(|(name, counter)| (name, counter.load(Ordering::Relaxed)));
        FREQUENT
            .into_iter()
            .zip(self.frequent_values())
            .chain(others)
    }

    fn others(&self) -> [(Name, &AtomicU64); SERIES - FREQUENT.len()] {
        let rejected = |reason| &self.rejections[reason as usize];
        [
            (Name::BytesRejected, &self.bytes_rejected),
            (Name::FailedProduceRequests, &self.failed_produce_requests),
            (Name::FailedFetchRequests, &self.failed_fetch_requests),
            (Name::ProduceMessageConversions, &self.conversions),
            (Name::InvalidMessageCrc, rejected(RejectedBatch::Crc)),
            (Name::InvalidMagicNumber, rejected(RejectedBatch::Magic)),
            (
                Name::InvalidOffsetOrSequence,
                rejected(RejectedBatch::OffsetOrSequence),
            ),
            (Name::NoKeyCompactedTopic, rejected(RejectedBatch::NoKey)),
            (Name::SchemaRejectedBatches, rejected(RejectedBatch::Schema)),
            (Name::TotalShareFetchRequests, &self.share_fetch_requests),
            (
                Name::FailedShareFetchRequests,
                &self.failed_share_fetch_requests,
            ),
            (
                Name::TotalShareAcknowledgementRequests,
                &self.share_acknowledgement_requests,
            ),
            (
                Name::FailedShareAcknowledgementRequests,
                &self.failed_share_acknowledgement_requests,
            ),
        ]
    }

    /// The main counters.
    pub fn traffic(&self) -> Traffic {
        Traffic {
            records_in: self.frequent.sum(|stripe| &stripe.messages_in),
            bytes_in: self.frequent.sum(|stripe| &stripe.bytes_in),
            bytes_out: self.frequent.sum(|stripe| &stripe.bytes_out),
        }
    }

    fn add(&self, other: &Self) {
        let sums = self.frequent.local().all();
        for (sum, value) in sums.into_iter().zip(other.frequent_values()) {
            sum.fetch_add(value, Ordering::Relaxed);
        }
        for ((_, sum), (_, counter)) in self.others().into_iter().zip(other.others()) {
            sum.fetch_add(counter.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }

    fn write(&self, topic: &str, page: &mut Page) {
        let labels = Labels::from_values(Name::MessagesIn, &[topic]);
        for (name, value) in self.values() {
            page.put(name, &labels, value);
        }
    }
}

/// Records and bytes of a topic, or of all topics, since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Records appended.
    pub records_in: u64,
    /// Record bytes appended.
    pub bytes_in: u64,
    /// Record bytes sent to consumers.
    pub bytes_out: u64,
}

/// The traffic of all topics at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrafficSample {
    /// The topics that have counters of their own.
    pub topics: Vec<(Arc<str>, Traffic)>,
    /// All topics, deleted ones too.
    pub total: Traffic,
}

/// Records that the broker itself has written to a partition since the last scrape: coordinator records and transaction
/// markers. The code that writes them has no access to the topic's counters.
#[derive(Debug, Default)]
pub struct OwnWrites {
    records: AtomicU64,
    bytes: AtomicU64,
}

impl OwnWrites {
    /// Counts an appended batch.
    pub fn add(&self, records: u64, bytes: u64) {
        self.records.fetch_add(records, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Adds these writes to the topic's counters. Must be called before those are collected.
    pub fn move_to(&self, counters: &TopicCounters) {
        if self.bytes.load(Ordering::Relaxed) > 0 {
            let records = self.records.swap(0, Ordering::Relaxed);
            counters.batch_appended(records, self.bytes.swap(0, Ordering::Relaxed));
        }
    }
}

/// Number of series per topic.
const SERIES: usize = 18;

/// The counters of all topics.
#[derive(Debug)]
pub struct TopicMetrics {
    max: usize,
    topics: Mutex<Topics>,
    other: Arc<TopicCounters>,
    /// Record bytes received from leaders and sent to followers. As in Apache Kafka, they are not counted by topic.
    replication_in: Counter,
    replication_out: Counter,
}

#[derive(Debug, Default)]
struct Topics {
    shown: BTreeMap<Arc<str>, Arc<TopicCounters>>,
    /// Topics that share the counters of `__other__`.
    folded: BTreeSet<Arc<str>>,
    /// Counters of deleted topics that requests in progress may still use.
    in_use: Vec<Arc<TopicCounters>>,
    /// The totals of all other deleted topics.
    deleted: TopicCounters,
}

impl Topics {
    /// The totals of all deleted topics.
    fn deleted_totals(&mut self) -> TopicCounters {
        let deleted = &self.deleted;
        self.in_use.retain(|counters| {
            let is_in_use = Arc::strong_count(counters) > 1;
            if !is_in_use {
                deleted.add(counters);
            }
            is_in_use
        });
        let sum = TopicCounters::default();
        sum.add(deleted);
        self.in_use.iter().for_each(|counters| sum.add(counters));
        sum
    }
}

impl TopicMetrics {
    /// No topics yet; at most `max` get their own series.
    pub fn new(max: usize) -> Self {
        Self {
            max,
            topics: Mutex::default(),
            other: Arc::default(),
            replication_in: Counter::default(),
            replication_out: Counter::default(),
        }
    }

    /// Counts record bytes that were fetched from a leader.
    pub fn replicated_in(&self, bytes: u64) {
        self.replication_in.add(bytes);
    }

    /// Counts record bytes that were sent to a follower.
    pub fn replicated_out(&self, bytes: u64) {
        self.replication_out.add(bytes);
    }

    /// The counters of `topic`, which the caller keeps.
    pub fn topic(&self, topic: &str) -> Arc<TopicCounters> {
        let mut topics = self.lock();
        if let Some(counters) = topics.shown.get(topic) {
            return Arc::clone(counters);
        }
        if topics.shown.len() >= self.max || topics.folded.contains(topic) {
            topics.folded.insert(topic.into());
            return Arc::clone(&self.other);
        }
        Arc::clone(topics.shown.entry(topic.into()).or_default())
    }

    /// Ends the series of a deleted topic.
    pub fn remove(&self, topic: &str) {
        let mut topics = self.lock();
        match topics.shown.remove(topic) {
            Some(counters) => topics.in_use.push(counters),
            None => {
                topics.folded.remove(topic);
            }
        }
    }

    /// The traffic of all topics.
    pub fn traffic(&self) -> TrafficSample {
        let mut topics = self.lock();
        let total = topics.deleted_totals();
        total.add(&self.other);
        let shown = topics.shown.iter().map(|(topic, counters)| {
            total.add(counters);
            (Arc::clone(topic), counters.traffic())
        });
        TrafficSample {
            topics: shown.collect(),
            total: total.traffic(),
        }
    }

    pub(super) fn collect(&self, page: &mut Page) {
        let (shown, folded, totals) = {
            let mut topics = self.lock();
            let totals = topics.deleted_totals();
            (topics.shown.clone(), topics.folded.len(), totals)
        };
        for (topic, counters) in &shown {
            counters.write(topic, page);
            totals.add(counters);
        }
        if folded > 0 {
            self.other.write(OTHER, page);
        }
        totals.add(&self.other);
        for (name, total) in totals.values() {
            page.total(name, total);
        }
        page.integer(Name::FetchMessageConversions, &[], 0);
        for (name, bytes) in [
            (Name::ReplicationBytesIn, &self.replication_in),
            (Name::ReplicationBytesOut, &self.replication_out),
        ] {
            page.integer(name, &[], bytes.get());
        }
        page.integer(Name::TopicsFolded, &[], folded as u64);
    }

    fn lock(&self) -> MutexGuard<'_, Topics> {
        lock(&self.topics)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;
    use std::time::Duration;

    fn render(metrics: &TopicMetrics) -> String {
        let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
        metrics.collect(&mut page);
        page.finish()
    }

    #[test]
    fn topic_series_end_when_the_topic_is_deleted() {
        let metrics = TopicMetrics::new(10);
        let counters = metrics.topic("a");
        counters.batch_appended(3, 300);
        counters.fetched(50, 0);
        counters.batch_refused(RejectedBatch::Crc, 1);
        counters.batch_refused(RejectedBatch::NoKey, 2);
        counters.batch_converted(3);
        metrics.topic("a").batch_appended(1, 1);
        let text = render(&metrics);
        for line in [
            "kafka_server_brokertopicmetrics_messagesin_total{topic=\"a\"} 4",
            "kafka_server_brokertopicmetrics_bytesin_total{topic=\"a\"} 301",
            "kafka_server_brokertopicmetrics_bytesout_total{topic=\"a\"} 50",
            "kafka_server_brokertopicmetrics_invalidmessagecrcrecords_total{topic=\"a\"} 1",
            "kafka_server_brokertopicmetrics_nokeycompactedtopicrecords_total{topic=\"a\"} 2",
            "kafka_server_brokertopicmetrics_producemessageconversions_total{topic=\"a\"} 3",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        metrics.remove("a");
        assert!(!render(&metrics).contains("topic=\"a\""));
    }

    #[test]
    fn totals_have_no_topic_label_and_never_decrease() {
        let metrics = TopicMetrics::new(2);
        let total = || {
            let text = render(&metrics);
            let series = "kafka_server_brokertopicmetrics_bytesin_total ";
            let total = text.lines().find_map(|line| line.strip_prefix(series));
            total.unwrap().parse::<u64>().unwrap()
        };
        assert_eq!(total(), 0);
        let late = metrics.topic("a");
        for (topic, bytes) in [("a", 1), ("b", 10), ("c", 100)] {
            metrics.topic(topic).batch_appended(1, bytes);
        }
        assert_eq!(total(), 111);
        for topic in ["a", "b", "c"] {
            metrics.remove(topic);
            assert_eq!(total(), 111, "{topic} is deleted");
        }
        late.batch_appended(1, 1000);
        assert_eq!(total(), 1111, "a request that was in progress");
        drop(late);
        metrics.topic("a").batch_appended(1, 10_000);
        assert_eq!(total(), 11_111, "another topic of the same name");
        assert_eq!(metrics.lock().in_use.len(), 0);
    }

    #[test]
    fn traffic_is_counted_by_topic_and_in_total() {
        let metrics = TopicMetrics::new(2);
        for topic in ["a", "b", "c"] {
            metrics.topic(topic).batch_appended(2, 10);
            metrics.topic(topic).fetched(5, 0);
        }
        metrics.remove("b");
        let sample = metrics.traffic();
        let of = |topics: u64| Traffic {
            records_in: 2 * topics,
            bytes_in: 10 * topics,
            bytes_out: 5 * topics,
        };
        assert_eq!(sample.topics, [("a".into(), of(1))]);
        assert_eq!(sample.total, of(3));
    }

    #[test]
    fn topics_beyond_the_limit_are_combined() {
        let metrics = TopicMetrics::new(1);
        metrics.topic("a").batch_appended(1, 1);
        metrics.topic("b").batch_appended(1, 10);
        metrics.topic("c").batch_appended(1, 100);
        metrics.topic("b");
        let text = render(&metrics);
        assert!(text.contains("bytesin_total{topic=\"__other__\"} 110"));
        assert!(text.contains("ottla_metrics_topics_folded 2"));
        assert!(!text.contains("topic=\"b\""));
        metrics.remove("b");
        assert!(render(&metrics).contains("ottla_metrics_topics_folded 1\n"));
    }
}
