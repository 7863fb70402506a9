//! Reads partitions that other brokers lead, as a consumer does: with ListOffsets and Fetch. So it also works with brokers of
//! Apache Kafka, and with an authorizer this broker's principal must be allowed to read the topic.

use std::collections::HashMap;
use std::io;

use ottla_client::{OffsetSpec, topic_name};
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest, ListOffsetsResponse};
use ottla_runtime::computation::in_order::InOrder;
use ottla_storage::ReadError;

use super::scan::Fetched;
use crate::status_page::peers::{Absence, Peers};

/// The first version of ListOffsets that knows [`EARLIEST_LOCAL`].
const LIST_OFFSETS: i16 = 8;
/// Asks for the first offset that is not only in the remote tier.
const EARLIEST_LOCAL: i64 = -4;
/// The last version of Fetch that names topics.
const FETCH: i16 = 12;

/// The offsets of a partition on its leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The first offset on its disk.
    pub(super) start: Offset,
    /// High watermark.
    pub(super) end: Offset,
    /// Last stable offset.
    pub(super) stable: Offset,
    /// The first record that is not older than the time that was asked for.
    pub(super) since: Option<Offset>,
}

/// The leaders of some partitions of a topic. All methods block.
pub(super) struct Leaders<'a> {
    pub(super) peers: &'a Peers,
    pub(super) topic: &'a str,
    /// By partition.
    pub(super) ids: HashMap<i32, i32>,
}

impl Leaders<'_> {
    /// The offsets of each partition, or why its leader has not told them. All leaders are asked at once.
    ///
    /// The last stable offset is asked for when the high watermark is known. If it were the older of the two, the records
    /// between them would seem to wait for a transaction.
    pub(super) fn bounds(
        &self,
        is_tiered: bool,
        time: Option<Timestamp>,
    ) -> HashMap<i32, Result<Bounds, Absence>> {
        let earliest = match is_tiered {
            true => EARLIEST_LOCAL,
            false => OffsetSpec::Earliest.code(),
        };
        let latest = OffsetSpec::Latest.code();
        let mut questions = vec![earliest, latest];
        questions.extend(time.map(|time| time.0));
        let by_leader = self.ids.iter().map(|(index, leader)| (*leader, *index));
        let asked = by_leader.grouped().into_iter().map(|(leader, indexes)| {
            let pending = questions.iter().map(|timestamp| {
                let request = self.list_offsets(&indexes, *timestamp, false);
                self.peers.ask(leader, request, LIST_OFFSETS)
            });
            let pending: Vec<_> = pending.collect();
            (leader, indexes, pending)
        });
        let asked: Vec<_> = asked.collect();
        let asked = asked.into_iter().map(|(leader, indexes, pending)| {
            let answers: Result<Vec<_>, _> = pending.into_iter().map(|it| it.wait()).collect();
            let request = self.list_offsets(&indexes, latest, true);
            let answers = answers.map(|it| (it, self.peers.ask(leader, request, LIST_OFFSETS)));
            (indexes, answers)
        });
        let asked: Vec<_> = asked.collect();
        let mut bounds = HashMap::new();
        for (indexes, answers) in asked {
            let answers = answers.and_then(|(mut answers, stable)| {
                answers.insert(2, stable.wait()?);
                Ok(answers)
            });
            for index in indexes {
                let answers = answers.as_deref().map_err(Absence::clone);
                bounds.insert(index, answers.and_then(|answers| bounds_in(answers, index)));
            }
        }
        bounds
    }

    fn list_offsets(
        &self,
        indexes: &[i32],
        timestamp: i64,
        is_committed: bool,
    ) -> ListOffsetsRequest {
        let partitions = indexes.iter().map(|index| {
            ListOffsetsPartition::default()
                .with_partition_index(*index)
                .with_timestamp(timestamp)
        });
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(self.topic))
            .with_partitions(partitions.collect());
        ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(is_committed.into())
            .with_topics(vec![topic])
    }

    /// See [`super::scan::Fetch`].
    pub(super) fn fetch(
        &self,
        index: i32,
        from: i64,
        is_committed: bool,
        room: u32,
    ) -> Result<Fetched, ReadError> {
        let leader = self.ids.get(&index).copied().unwrap_or(-1);
        let failed = |reason: &str| io::Error::other(format!("broker {leader}: {reason}"));
        let room = i32::try_from(room).unwrap_or(i32::MAX);
        let partition = FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(from)
            .with_partition_max_bytes(room);
        let topic = FetchTopic::default()
            .with_topic(topic_name(self.topic))
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_max_bytes(room)
            .with_isolation_level(is_committed.into())
            .with_topics(vec![topic]);
        let response = self.peers.ask(leader, request, FETCH).wait();
        let response = response.map_err(|why| failed(why.reason()))?;
        let topics = response.responses.into_iter();
        let Some(data) = topics.flat_map(|topic| topic.partitions).next() else {
            return Err(failed("it has sent nothing, as it does if a quota is exceeded").into());
        };
        Absence::check(data.error_code).map_err(|why| failed(why.reason()))?;
        let aborted = data.aborted_transactions.into_iter().flatten();
        Ok(Fetched {
            bytes: data.records.unwrap_or_default().into(),
            aborted: (aborted.map(|one| (one.producer_id.0, one.first_offset))).collect(),
        })
    }
}

/// `answers` have the first offset, the high watermark, the last stable offset and perhaps the offset for a time.
fn bounds_in(answers: &[ListOffsetsResponse], index: i32) -> Result<Bounds, Absence> {
    let offset = |number: usize| {
        let topics = answers.get(number).into_iter().flat_map(|it| &it.topics);
        let mut partitions = topics.flat_map(|topic| &topic.partitions);
        match partitions.find(|one| one.partition_index == index) {
            Some(one) => Absence::check(one.error_code).map(|()| Some(Offset(one.offset))),
            None => Ok(None),
        }
        .map(|found| found.filter(|offset| offset.0 >= 0))
    };
    let required = |number| {
        offset(number)?.ok_or_else(|| Absence::Refusing("it has told no offset".to_owned()))
    };
    let start = required(0)?;
    let end = required(1)?.max(start);
    Ok(Bounds {
        start,
        end,
        stable: required(2)?.min(end),
        since: offset(3)?,
    })
}
