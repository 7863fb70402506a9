//! Reads a partition in this cluster and at the source, and compares the two batch by batch. Aborted records and
//! transaction markers are compared too.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use ottla_client::mirror::batches;
use ottla_client::mirror::batches::Batch;
use ottla_client::mirror::comparison::equal_records;
use ottla_client::{
    Client, ClientError, OffsetQuery, OffsetSpec, Retry, TIMEOUT, check, topic_name,
};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, TopicPartition};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{BrokerId, FetchRequest};
use ottla_protocol::record::{BatchHeader, RecordError};

use super::stale_keys::StaleKeys;

const FETCH_BYTES: i32 = 4 << 20;
/// The last version with topic names.
const FETCH: i16 = 12;

/// The partitions of a topic in one cluster.
pub(super) struct Side<'a> {
    client: &'a Client,
    /// Names the cluster in messages.
    place: &'static str,
    leaders: BTreeMap<TopicPartition, BrokerId>,
    pub(super) logs: BTreeMap<TopicPartition, Range<Offset>>,
}

impl<'a> Side<'a> {
    /// This cluster's side and the source's. The ends here are read first, so that they are not ahead of the source's.
    pub(super) async fn both(
        client: &'a Client,
        source: &'a Client,
        topic: &str,
    ) -> Result<[Self; 2], ClientError> {
        Ok([
            Self::read(client, "here", topic).await?,
            Self::read(source, "at the source", topic).await?,
        ])
    }

    async fn read(
        client: &'a Client,
        place: &'static str,
        topic: &str,
    ) -> Result<Self, ClientError> {
        let topics = [topic.to_owned()];
        let starts = client
            .query_offsets(&topics, OffsetQuery::LOG_START)
            .await?;
        let ends = client
            .offsets_of(&topics, OffsetSpec::Latest, false)
            .await?;
        let logs = ends.into_iter().map(|(partition, end)| {
            let start = starts.get(&partition).copied().flatten();
            (
                partition,
                start.unwrap_or_default()..end.unwrap_or_default(),
            )
        });
        Ok(Self {
            client,
            place,
            logs: logs.collect(),
            leaders: client.leaders(&topics).await?,
        })
    }

    fn split<'b>(
        &self,
        records: &'b [u8],
        partition: &TopicPartition,
        from: Offset,
    ) -> Result<Vec<Batch<'b>>, ClientError> {
        let found = batches::split(records, from).and_then(|it| match it.is_empty() {
            true => Err(batches::Unusable::Damaged),
            false => Ok(it),
        });
        found.map_err(|what| {
            ClientError::Invalid(format!(
                "offset {from} of {partition} {} is {what}",
                self.place
            ))
        })
    }

    /// Lets the records from `from` to the present end explain `stale` keys, until none is left.
    pub(super) async fn explain(
        &mut self,
        stale: &mut StaleKeys,
        partition: &TopicPartition,
        mut from: Offset,
    ) -> Result<(), ClientError> {
        if stale.found().is_some() {
            self.logs.extend(
                Self::read(self.client, self.place, &partition.topic)
                    .await?
                    .logs
                    .remove_entry(partition),
            );
        }
        while let Some(log) = self.logs.get(partition).cloned()
            && from.max(log.start) < log.end
            && stale.found().is_some()
        {
            from = from.max(log.start);
            if let Some(records) = self.fetch(partition, from).await? {
                for batch in self.split(&records, partition, from)? {
                    stale
                        .replace(&batch)
                        .map_err(|error| unreadable(partition, &error))?;
                    from = batch.header.next_offset();
                }
            }
        }
        Ok(())
    }

    /// The records from `from` on; `None` if retention has removed that offset in the meantime.
    async fn fetch(
        &mut self,
        partition: &TopicPartition,
        from: Offset,
    ) -> Result<Option<Bytes>, ClientError> {
        let wanted = FetchPartition::default()
            .with_partition(partition.partition.0)
            .with_fetch_offset(from.0)
            .with_partition_max_bytes(FETCH_BYTES);
        let topic = FetchTopic::default()
            .with_topic(topic_name(&partition.topic))
            .with_partitions(vec![wanted]);
        let request = FetchRequest::default()
            .with_max_wait_ms(5000)
            .with_min_bytes(1)
            .with_topics(vec![topic]);
        let (what, mut retry) = (
            format!("offset {from} of {partition} {}", self.place),
            Retry::within(TIMEOUT),
        );
        loop {
            let attempt = async {
                let leader = self.leaders.get(partition).copied().unwrap_or(BrokerId(-1));
                let response = self
                    .client
                    .broker(leader)
                    .await?
                    .call(&request, FETCH)
                    .await?;
                let data = response
                    .responses
                    .into_iter()
                    .flat_map(|it| it.partitions)
                    .next()
                    .unwrap_or_default();
                check(data.error_code, None, &what)?;
                data.records
                    .filter(|it| !it.is_empty())
                    .ok_or_else(|| ClientError::NotAvailable(format!("{what} is not served")))
            };
            match attempt.await {
                Ok(records) => return Ok(Some(records)),
                Err(error) if error.code() == Some(ResponseError::OffsetOutOfRange) => {
                    let now = Self::read(self.client, self.place, &partition.topic).await?;
                    let start = now
                        .logs
                        .get(partition)
                        .map(|log| log.start)
                        .filter(|start| *start > from)
                        .ok_or(error)?;
                    self.logs
                        .entry(partition.clone())
                        .and_modify(|log| log.start = start);
                    return Ok(None);
                }
                Err(error) => retry.after(error).await?,
            }
            self.leaders = self
                .client
                .leaders(std::slice::from_ref(&partition.topic))
                .await?;
        }
    }
}

fn unreadable(partition: &TopicPartition, error: &RecordError) -> ClientError {
    ClientError::Invalid(format!("a record of {partition} cannot be read: {error}"))
}

#[derive(Debug, Default)]
pub(super) struct Compared {
    /// Records that both sides have, without transaction markers.
    pub(super) equal: u64,
    /// Records that only one side has, in a compacted topic.
    pub(super) compacted: u64,
    /// The end of the last batch in which both sides have an equal record or marker.
    pub(super) proven_end: Offset,
    /// The first offset of the first batch that differs or that the source does not reach.
    pub(super) difference: Option<Offset>,
}

/// Compares the offsets from `from` on that both sides have not deleted, up to the end in this cluster.
pub(super) async fn compare(
    sides: &mut [Side<'_>; 2],
    partition: &TopicPartition,
    mut from: Offset,
    is_compacted: bool,
    mut stale: Option<&mut StaleKeys>,
) -> Result<Compared, ClientError> {
    let mut compared = Compared::default();
    let mut queues = [VecDeque::<(BatchHeader, Bytes)>::new(), VecDeque::new()];
    loop {
        let [here, there] = sides
            .each_ref()
            .map(|side| side.logs.get(partition).cloned().unwrap_or_default());
        from = from.max(here.start).max(there.start);
        if from >= here.end.min(there.end) {
            compared.difference = (there.end < here.end).then_some(there.end);
            return Ok(compared);
        }
        for (side, queue) in sides.iter_mut().zip(&mut queues) {
            queue.drain(..queue.partition_point(|(header, _)| header.last_offset() < from));
            if queue.is_empty()
                && let Some(records) = side.fetch(partition, from).await?
            {
                let found = side.split(&records, partition, from)?;
                queue.extend(
                    found
                        .iter()
                        .map(|batch| (batch.header, records.slice_ref(batch.body))),
                );
            }
        }
        let [Some(ours), Some(theirs)] = queues.each_ref().map(|it| {
            it.front().map(|(header, body)| Batch {
                header: *header,
                body,
            })
        }) else {
            continue;
        };
        match compare_first(&ours, &theirs).filter(|(_, _, missing)| is_compacted || *missing == 0)
        {
            Some((first, equal, missing)) => {
                from = first.next_offset();
                if let Some(stale) = &mut stale {
                    let is_first =
                        |batch: &Batch<'_>| batch.header.base_offset() == first.base_offset();
                    let taken = match is_first(&ours) {
                        true => stale.ours(&ours, Some(&theirs).filter(|it| is_first(it))),
                        false => stale.replace(&theirs),
                    };
                    taken.map_err(|error| unreadable(partition, &error))?;
                }
                if equal > 0 {
                    compared.proven_end = from;
                }
                if !first.is_control() {
                    compared.equal += equal;
                    compared.compacted += missing;
                }
            }
            None => {
                compared.difference =
                    Some(ours.header.base_offset().min(theirs.header.base_offset()));
                return Ok(compared);
            }
        }
    }
}

/// The batch that comes first, with the numbers of its records that are on both sides and on only one.
fn compare_first(ours: &Batch<'_>, theirs: &Batch<'_>) -> Option<(BatchHeader, u64, u64)> {
    let count = |batch: &Batch<'_>| u64::from(batch.header.records_count().unsigned_abs());
    for (one, other) in [(ours, theirs), (theirs, ours)] {
        if one.header.last_offset() < other.header.base_offset() {
            return Some((one.header, 0, count(one)));
        }
    }
    let equal = equal_records(ours, theirs)?;
    Some((
        ours.header,
        equal,
        (count(ours) + count(theirs)).saturating_sub(2 * equal),
    ))
}
