//! The table of this node, with a row for each principal, client id, address and topic. No I/O.
//!
//! A row outlives the connections of its client. When the table is full, the quarter with the least activity goes. So
//! clients with ever new ids push out each other, and not the client that floods a topic or keeps being refused.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_partition::quota::QuotaKind;
use ottla_protocol::declared::ottla_usage::{OttlaUsageResponse, UsageRow};

use super::meter::{Meter, Periods};
use super::refusal::Refusal;
use super::{Client, abridged, cut};

pub(super) const MAX_ROWS: usize = 10_000;
/// How long a row is kept in which nothing happens.
const KEPT: Duration = Duration::from_secs(3600);
/// When rows are compared, a refused or throttled request counts as this many bytes.
const TROUBLE_BYTES: u64 = 4096;

/// The part of a row that connections add to.
#[derive(Debug, Default)]
pub(super) struct Counters {
    /// Bytes in and out that are not in the row's meters yet.
    pub(super) bytes: [AtomicU64; 2],
    is_dropped: AtomicBool,
}

impl Counters {
    /// Whether the table no longer has this row.
    #[inline]
    pub(super) fn is_dropped(&self) -> bool {
        self.is_dropped.load(Ordering::Relaxed)
    }
}

#[derive(Debug, Default)]
struct Row {
    counters: Arc<Counters>,
    /// In and out.
    bytes: [Meter; 2],
    /// Requests that were refused or throttled.
    troubles: Meter,
    refusals: u64,
    throttled: Duration,
    last_trouble: Option<Trouble>,
    last_active: Duration,
}

#[derive(Debug)]
struct Trouble {
    at: Duration,
    reason: Box<str>,
    private_reason: Box<str>,
}

impl Row {
    /// Move what the connections have counted into the meters.
    fn collect(&mut self, now: Duration) {
        for (meter, counter) in self.bytes.iter_mut().zip(&self.counters.bytes) {
            let bytes = counter.swap(0, Ordering::Relaxed);
            meter.add(bytes);
            if bytes > 0 {
                self.last_active = now;
            }
        }
    }

    fn trouble(&mut self, reason: &str, private_reason: &str, now: Duration) {
        self.troubles.add(1);
        self.last_active = now;
        self.last_trouble = Some(Trouble {
            at: now,
            reason: abridged(reason).into(),
            private_reason: abridged(private_reason).into(),
        });
    }

    /// The activity of the last seconds, and that in all.
    fn weight(&self) -> (u64, u64) {
        let of = |amount: fn(&Meter) -> u64| {
            amount(&self.bytes[0]) + amount(&self.bytes[1]) + amount(&self.troubles) * TROUBLE_BYTES
        };
        (of(Meter::recent), of(Meter::total))
    }
}

impl Drop for Row {
    fn drop(&mut self) {
        self.counters.is_dropped.store(true, Ordering::Relaxed);
    }
}

/// All times are readings of the monotonic clock. The topic of a row is empty for what concerns no topic.
#[derive(Debug)]
pub(super) struct Table {
    rows: HashMap<(Client, Box<str>), Row>,
    periods: Periods,
    /// When rows last had to make room.
    last_full: Option<Duration>,
}

impl Table {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            rows: HashMap::new(),
            periods: Periods::new(now),
            last_full: None,
        }
    }

    fn row(&mut self, client: Client, topic: &str, now: Duration) -> &mut Row {
        let key = (client, cut(topic).into());
        if self.rows.len() >= MAX_ROWS && !self.rows.contains_key(&key) {
            self.make_room(now);
        }
        let row = self.rows.entry(key).or_default();
        row.last_active = now;
        row
    }

    fn make_room(&mut self, now: Duration) {
        self.rows.values_mut().for_each(|row| row.collect(now));
        drop_lightest(&mut self.rows, Row::weight);
        self.last_full = Some(now);
    }

    /// The counters of a row, which is added if it is missing.
    pub(super) fn counters(&mut self, client: Client, topic: &str, now: Duration) -> Arc<Counters> {
        Arc::clone(&self.row(client, topic, now).counters)
    }

    pub(super) fn throttled(
        &mut self,
        client: Client,
        topic: &str,
        kind: QuotaKind,
        time: Duration,
        now: Duration,
    ) {
        let row = self.row(client, topic, now);
        row.throttled += time;
        row.trouble(&format!("throttled by its quota {}", kind.key()), "", now);
    }

    pub(super) fn refused(&mut self, client: Client, refusal: &Refusal<'_>, now: Duration) {
        let row = self.row(client, refusal.topic(), now);
        row.refusals += 1;
        row.trouble(&refusal.summary(), &refusal.private_reason, now);
    }

    /// Begin the next period, and drop the rows that have been idle for long.
    pub(super) fn sample(&mut self, now: Duration) {
        self.periods.begin(now);
        self.rows.retain(|_, row| {
            row.collect(now);
            row.bytes.iter_mut().for_each(Meter::begin_period);
            row.troubles.begin_period();
            now < row.last_active + KEPT
        });
    }

    /// The rows of one topic or of all, in no order.
    pub(super) fn report(&mut self, topic: Option<&str>, now: Duration) -> OttlaUsageResponse {
        let number = |number: u128| i64::try_from(number).unwrap_or(i64::MAX);
        let ago = |time: Duration| number(now.saturating_sub(time).as_millis());
        let rows = self.rows.iter_mut();
        let rows = rows.filter(|((_, name), _)| topic.is_none_or(|topic| **name == *topic));
        let rows = rows.map(|((client, topic), row)| {
            row.collect(now);
            let ([bytes_in, bytes_out], trouble) = (&row.bytes, row.last_trouble.as_ref());
            UsageRow {
                user: client.user.to_string(),
                client_id: client.id.to_string(),
                address: client.address.to_string(),
                topic: topic.to_string(),
                rate_in: self.periods.rate(bytes_in, now),
                rate_out: self.periods.rate(bytes_out, now),
                bytes_in: number(bytes_in.total().into()),
                bytes_out: number(bytes_out.total().into()),
                throttled_ms: number(row.throttled.as_millis()),
                refusals: number(row.refusals.into()),
                reason: trouble.map_or("", |it| &it.reason).to_owned(),
                private_reason: trouble.map_or("", |it| &it.private_reason).to_owned(),
                reason_age_ms: trouble.map_or(-1, |it| ago(it.at)),
                idle_ms: ago(row.last_active),
            }
        });
        OttlaUsageResponse {
            rows: rows.collect(),
            has_dropped_rows: self.last_full.is_some_and(|at| now < at + KEPT),
            ..OttlaUsageResponse::default()
        }
    }
}

/// Remove the quarter of a map's entries with the least weight. So the cost of the search is shared by many insertions.
pub(crate) fn drop_lightest<K, V, W: Ord + Copy>(map: &mut HashMap<K, V>, weight: fn(&V) -> W) {
    let mut weights: Vec<_> = map.values().map(weight).collect();
    let count = weights.len() / 4;
    let (lighter, &mut limit, _) = weights.select_nth_unstable(count);
    let mut ties = lighter.iter().filter(|it| **it == limit).count();
    map.retain(|_, value| {
        let weight = weight(value);
        let is_dropped_tie = weight == limit && ties > 0;
        ties -= usize::from(is_dropped_tie);
        weight >= limit && !is_dropped_tie
    });
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use crate::client_usage::MAX_TEXT;
    use crate::client_usage::refusal::Cause;

    fn client(id: &str) -> Client {
        Client::new("alice", id, [127, 0, 0, 1].into())
    }

    fn write(table: &mut Table, id: &str, bytes: u64, now: Duration) -> Arc<Counters> {
        let counters = table.counters(client(id), "t", now);
        counters.bytes[0].fetch_add(bytes, Ordering::Relaxed);
        counters
    }

    #[test]
    fn ever_new_ids_push_out_neither_a_flood_nor_a_refused_client() {
        let (mut table, now) = (Table::new(Duration::ZERO), Duration::from_secs(1));
        let flood = write(&mut table, "flood", 1 << 20, now);
        table.refused(
            client("typo"),
            &Refusal::new(Cause::MissingTopic, "x", String::new()),
            now,
        );
        for number in 0..100_000 {
            write(&mut table, &number.to_string(), 100, now);
            assert!(table.rows.len() <= MAX_ROWS);
        }
        let late = write(&mut table, &"late".repeat(8000), 1 << 20, now);
        assert!(!flood.is_dropped() && !late.is_dropped());
        let report = table.report(None, now);
        assert!(report.has_dropped_rows);
        assert!(report.rows.iter().any(|row| row.client_id == "typo"));
        assert!(report.rows.iter().all(|it| it.client_id.len() <= MAX_TEXT));
    }

    #[test]
    fn an_idle_row_goes_after_an_hour_and_its_connection_can_tell() {
        let mut table = Table::new(Duration::ZERO);
        let counters = write(&mut table, "a", 5, Duration::ZERO);
        table.sample(Duration::ZERO);
        table.sample(KEPT / 2);
        assert_eq!(table.report(Some("t"), KEPT / 2).rows[0].bytes_in, 5);
        assert!(table.report(Some("other"), KEPT / 2).rows.is_empty());
        table.sample(KEPT);
        assert!(counters.is_dropped() && table.rows.is_empty());
    }

    #[test]
    fn every_byte_is_counted_once() {
        for seed in seeds(30) {
            let (mut random, mut table) = (Random(seed), Table::new(Duration::ZERO));
            let mut written = BTreeMap::<String, i64>::new();
            for second in 0..300 {
                let (id, bytes) = (random.index(5).to_string(), 1 + random.index(1000));
                let now = Duration::from_secs(second);
                write(&mut table, &id, bytes as u64, now);
                *written.entry(id).or_default() += bytes as i64;
                if random.index(5) == 0 {
                    table.sample(now);
                }
                if random.index(5) == 0 {
                    let rows = table.report(None, now).rows.into_iter();
                    let counted = rows.map(|row| (row.client_id, row.bytes_in));
                    assert_eq!(BTreeMap::from_iter(counted), written, "seed {seed}");
                }
            }
        }
    }

    #[test]
    fn exactly_the_lightest_quarter_is_dropped() {
        for seed in seeds(100) {
            let mut random = Random(seed);
            let (len, most) = (1 + random.index(60), 1 + random.index(20));
            let mut map: HashMap<_, _> = (0..len).map(|key| (key, random.index(most))).collect();
            let sorted = |map: &HashMap<usize, usize>| {
                let mut weights = Vec::from_iter(map.values().copied());
                weights.sort_unstable();
                weights
            };
            let before = sorted(&map);
            drop_lightest(&mut map, |weight| *weight);
            assert_eq!(sorted(&map), before[len / 4..], "seed {seed}");
        }
    }
}
