//! Counts the records from given offsets to the end of their partitions: the offsets less the transaction markers.
//!
//! No request of Kafka tells where markers are, so the batches are fetched and their headers read. That work is limited.
//! The counts nearest to the end come first, so that a group that has read everything has the exact lag 0 whatever the
//! others cost. A count that is not complete is an upper bound, and says so.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_protocol::ids::{Offset, TopicPartition};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{BrokerId, FetchRequest, FetchResponse};
use ottla_protocol::record::stored::split_stored;
use ottla_runtime::computation::in_order::InOrder;

use super::cluster::{Client, topic_name};
use super::consumer::FETCH;
use super::reassignments::topic_partition;

/// The distances from the end, in offsets, up to which the passes read. Nothing further back is read.
const REACHES: [i64; 5] = [2, 64, 4096, 65_536, 1_000_000];
/// No further request is sent after so many bytes of batches.
const MAX_BYTES: usize = 64 << 20;
const MAX_TIME: Duration = Duration::from_secs(5);
/// Bytes in the response of a leader, and of one partition in it. The first batch always comes as a whole.
const RESPONSE: i32 = 8 << 20;
const PARTITION: i64 = 1 << 20;
/// Bytes that are asked for each offset that is to be read.
const PER_OFFSET: i64 = 16 << 10;

/// A number of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordCount {
    pub records: i64,
    /// If not, the number may include transaction markers.
    pub is_exact: bool,
}

/// What is known about the markers near the end of one partition. It does no I/O.
#[derive(Debug)]
pub struct Tail {
    log: Range<i64>,
    /// The offsets from which records are to be counted.
    wanted: Vec<i64>,
    /// All markers from this offset on are known.
    known_from: i64,
    /// The part of the current pass that is not read yet. It ends at `known_from`.
    unread: Range<i64>,
    /// Where the current pass has begun.
    pass_from: i64,
    markers: Vec<i64>,
}

impl Tail {
    /// The tail of a log with these offsets, of which nothing is read yet.
    pub fn new(log: Range<Offset>) -> Self {
        let end = log.end.max(log.start).0;
        Self {
            log: log.start.0..end,
            wanted: Vec::new(),
            known_from: end,
            unread: end..end,
            pass_from: end,
            markers: Vec::new(),
        }
    }

    /// Asks for the count from `offset` on.
    pub fn want(&mut self, offset: Offset) {
        self.wanted.push(self.within(offset));
    }

    /// The records from `offset` on. Aborted records count, and so do offsets that compaction has emptied.
    pub fn count(&self, offset: Offset) -> RecordCount {
        let from = self.within(offset);
        let markers = self.markers.len() - self.markers.partition_point(|marker| *marker < from);
        RecordCount {
            records: self.log.end - from - markers as i64,
            is_exact: from >= self.known_from,
        }
    }

    fn within(&self, offset: Offset) -> i64 {
        offset.0.clamp(self.log.start, self.log.end)
    }

    /// Begins to read for the counts that begin at most `reach` offsets before the end.
    fn begin_pass(&mut self, reach: i64) {
        let near = self
            .wanted
            .iter()
            .filter(|from| self.log.end - **from <= reach);
        self.pass_from = near.fold(self.known_from, |lowest, from| lowest.min(*from));
        self.unread = self.pass_from..self.known_from;
    }

    /// Notes the next batch, which ends before offset `next`.
    fn saw(&mut self, next: i64, is_marker: bool) {
        if is_marker && self.unread.contains(&(next - 1)) {
            self.markers.push(next - 1);
        }
        self.unread.start = self.unread.start.max(next);
        if self.unread.is_empty() {
            self.known_from = self.pass_from;
        }
    }

    /// Reads no more of this partition.
    fn give_up(&mut self) {
        self.wanted.clear();
        self.begin_pass(0);
    }
}

impl Client {
    /// Finds the markers in `tails`, as far as the limits allow. A partition that cannot be read is left out: the user may
    /// lack the permission, or its leader may be down.
    pub async fn find_markers(&self, tails: &mut BTreeMap<TopicPartition, Tail>) {
        let _in_time = tokio::time::timeout(MAX_TIME, self.read_tails(tails)).await;
        tails.values_mut().for_each(|tail| tail.markers.sort());
    }

    async fn read_tails(&self, tails: &mut BTreeMap<TopicPartition, Tail>) {
        let topics = tails.keys().map(|one| one.topic.clone()).distinct();
        let Ok(leaders) = self.current_leaders(&topics).await else {
            return;
        };
        let mut bytes = 0;
        for reach in REACHES {
            tails.values_mut().for_each(|tail| tail.begin_pass(reach));
            while bytes < MAX_BYTES {
                let unread = tails.iter().filter(|(_, tail)| !tail.unread.is_empty());
                let unread = unread.filter_map(|(partition, tail)| {
                    Some((
                        *leaders.get(partition)?,
                        (partition.clone(), tail.unread.clone()),
                    ))
                });
                let asked = unread.grouped();
                if asked.is_empty() {
                    break;
                }
                let answers = asked
                    .iter()
                    .map(|(leader, unread)| self.fetch_once(*leader, unread));
                for ((_, unread), answer) in asked.iter().zip(join_all(answers).await) {
                    bytes += answer.map_or(0, |response| accept(response, tails));
                    let is_stuck = |(partition, before): &(TopicPartition, Range<i64>)| {
                        tails
                            .get(partition)
                            .is_some_and(|tail| tail.unread == *before)
                    };
                    if unread.iter().all(is_stuck) {
                        for (partition, _) in unread {
                            tails.entry(partition.clone()).and_modify(Tail::give_up);
                        }
                    }
                }
            }
        }
    }

    async fn fetch_once(
        &self,
        leader: BrokerId,
        unread: &[(TopicPartition, Range<i64>)],
    ) -> Option<FetchResponse> {
        let partitions = unread.iter().map(|(partition, offsets)| {
            let wanted = FetchPartition::default()
                .with_partition(partition.partition.0)
                .with_fetch_offset(offsets.start)
                .with_partition_max_bytes(
                    PARTITION.min((offsets.end - offsets.start) * PER_OFFSET) as i32,
                );
            (partition.topic.as_str(), wanted)
        });
        let topics = partitions.grouped().into_iter().map(|(topic, partitions)| {
            FetchTopic::default()
                .with_topic(topic_name(topic))
                .with_partitions(partitions)
        });
        let request = FetchRequest::default()
            .with_max_bytes(RESPONSE)
            .with_topics(topics.collect());
        let connection = self.broker(leader).await.ok()?;
        connection.call(&request, FETCH).await.ok()
    }
}

/// Passes the batches of a response to the tails. Returns their size.
fn accept(response: FetchResponse, tails: &mut BTreeMap<TopicPartition, Tail>) -> usize {
    let mut size = 0;
    for topic in response.responses {
        for data in topic.partitions {
            let Some(tail) = tails.get_mut(&topic_partition(&topic.topic, data.partition_index))
            else {
                continue;
            };
            if data.error_code != 0 {
                tail.give_up();
            }
            let mut rest = data.records.as_deref().unwrap_or_default();
            size += rest.len();
            while let Some((header, _, after)) = split_stored(rest) {
                tail.saw(header.next_offset().0, header.is_control());
                rest = after;
            }
        }
    }
    size
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn a_count_is_exact_or_an_upper_bound_that_says_so() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            // The offset after each batch, and whether it is a marker.
            let (mut batches, mut end) = (Vec::new(), 0);
            for _ in 0..random.index(80) {
                let is_marker = random.chance(40);
                end += if is_marker {
                    1
                } else {
                    1 + random.below_i64(5)
                };
                batches.push((end, is_marker));
            }
            let start = random.below_i64(end + 1);
            let mut tail = Tail::new(Offset(start)..Offset(end));
            let wanted = [(); 4].map(|()| random.below_i64(end + 3));
            wanted.iter().for_each(|from| tail.want(Offset(*from)));
            let mut requests = random.index(40);
            for reach in REACHES {
                tail.begin_pass(reach);
                while !tail.unread.is_empty() && requests > 0 {
                    let from = tail.unread.start;
                    let fetched = batches.iter().filter(|(next, _)| *next > from);
                    for (next, is_marker) in fetched.take(1 + random.index(8)) {
                        tail.saw(*next, *is_marker);
                    }
                    requests -= 1;
                }
            }
            tail.markers.sort();
            for from in wanted {
                let offsets = from.max(start)..end;
                let records = offsets.filter(|offset| !batches.contains(&(offset + 1, true)));
                let (records, count) = (records.count() as i64, tail.count(Offset(from)));
                assert!(count.is_exact || requests == 0, "seed {seed}");
                assert!(
                    count.records == records || (!count.is_exact && count.records > records),
                    "seed {seed}"
                );
            }
        }
    }
}
