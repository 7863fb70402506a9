//! Reads partitions from given offsets on, from all leaders at the same time. The next request to a leader is in flight
//! before the caller gets the records of the last one.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, PartitionIndex, TopicPartition};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::{BrokerId, FetchRequest, FetchResponse};
use ottla_runtime::computation::in_order::InOrder;

use super::cluster::{Client, TIMEOUT, topic_name};
use super::connection::{Connection, REQUEST_LIMIT, Reply};
use super::error::{ClientError, check};
use super::offsets::OffsetQuery;
use super::retry::Retry;
use super::selection::Selection;
pub use records::{Fetched, UnreadableBatch};

mod records;

/// Bytes in the responses of all leaders together.
const RESPONSES: usize = 32 << 20;
/// Bytes in the response of one leader, at least.
const MIN_RESPONSE: usize = 1 << 20;
/// Bytes of one partition in a response. A batch always comes as a whole.
const PARTITION: i32 = 8 << 20;
/// How long a leader waits for new records.
const WAIT: Duration = Duration::from_millis(500);
/// The last version with topic names.
pub(super) const FETCH: i16 = 12;

/// A consumer of explicitly assigned partitions.
pub struct Consumer<'a> {
    client: &'a Client,
    /// Whether records of transactions come only once these are committed.
    committed: bool,
    positions: BTreeMap<TopicPartition, Position>,
    leaders: BTreeMap<TopicPartition, BrokerId>,
    connections: HashMap<BrokerId, Arc<Connection>>,
    /// Leaders with a request in flight.
    busy: BTreeSet<BrokerId>,
    answers: FuturesUnordered<Reply<Answer>>,
    retry: Retry,
    /// Why a request has to be repeated.
    fault: Option<ClientError>,
    /// Partitions whose next offset does not exist any more.
    deleted: BTreeSet<TopicPartition>,
    has_skipped: bool,
}

/// Where a partition is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The next offset.
    pub next: Offset,
    /// The offset at which reading ends; `None` to wait for more.
    pub end: Option<Offset>,
}

impl Position {
    /// Whether everything is read.
    pub fn is_at_end(&self) -> bool {
        self.end.is_some_and(|end| self.next >= end)
    }
}

struct Answer {
    leader: BrokerId,
    outcome: Result<FetchResponse, ClientError>,
}

impl<'a> Consumer<'a> {
    /// Read the partitions in `positions`.
    pub fn new(
        client: &'a Client,
        positions: BTreeMap<TopicPartition, Position>,
        committed: bool,
    ) -> Self {
        Self {
            client,
            committed,
            positions,
            leaders: BTreeMap::new(),
            connections: HashMap::new(),
            busy: BTreeSet::new(),
            answers: FuturesUnordered::new(),
            retry: Retry::within(TIMEOUT),
            fault: None,
            deleted: BTreeSet::new(),
            has_skipped: false,
        }
    }

    /// Where each partition is read next. Records that [`Self::next`] has returned are before it.
    pub fn positions(&self) -> &BTreeMap<TopicPartition, Position> {
        &self.positions
    }

    /// The next records; `None` when every partition is at its end. Cancel-safe.
    ///
    /// # Errors
    /// Fails when a leader does not come back, or an offset does not exist.
    pub async fn next(&mut self) -> Result<Option<Vec<Fetched>>, ClientError> {
        loop {
            if let Some(reason) = self.fault.as_ref().map(ClientError::to_string) {
                // The fault stays if this pause is cancelled.
                let in_time = self.retry.wait_because(&reason).await;
                match self.fault.take() {
                    Some(fault) if !in_time => return Err(fault),
                    _ => {}
                }
            }
            if let Err(error) = self.prepare().await {
                if !error.is_retriable() {
                    return Err(error);
                }
                // A leader that cannot be reached may have been replaced since it was looked up.
                self.leaders.clear();
                self.fault = Some(error);
                continue;
            }
            let Some(answer) = self.answers.next().await else {
                return Ok(None);
            };
            let Answer { leader, outcome } = answer?;
            self.busy.remove(&leader);
            match outcome {
                Ok(response) => {
                    let fetched = self.accept(response)?;
                    if self.fault.is_none() {
                        self.retry.reset();
                    }
                    if !fetched.is_empty() {
                        // The next request is in flight while the caller works on these records.
                        if self.fault.is_none() && !self.leaders.is_empty() {
                            self.send();
                        }
                        return Ok(Some(fetched));
                    }
                }
                Err(error) if error.is_retriable() => self.lose(leader, error),
                Err(error) => return Err(error),
            }
        }
    }

    /// Forget a leader that does not answer.
    fn lose(&mut self, leader: BrokerId, error: ClientError) {
        self.connections.remove(&leader);
        self.leaders.clear();
        self.fault = Some(error);
    }

    /// Find out what is needed for the next requests, and send one to each leader that has none.
    async fn prepare(&mut self) -> Result<(), ClientError> {
        while let Some(partition) = self.deleted.first().cloned() {
            self.skip_deleted(&partition).await?;
            self.deleted.remove(&partition);
        }
        let wanted = self.positions.iter();
        let wanted: Vec<_> = wanted
            .filter(|(_, position)| !position.is_at_end())
            .map(|(partition, _)| partition)
            .collect();
        if wanted
            .iter()
            .any(|partition| !self.leaders.contains_key(partition))
        {
            let selection = Selection::from_partitions(wanted.iter().copied().cloned().collect());
            self.leaders = self.client.leaders_in(&selection).await?;
        }
        let needed = wanted
            .iter()
            .filter_map(|partition| self.leaders.get(partition))
            .copied()
            .distinct();
        for leader in needed {
            let known = self.connections.get(&leader);
            if known.is_none_or(|connection| connection.is_closed()) {
                let connection = self.client.open(leader).await?;
                self.connections.insert(leader, Arc::new(connection));
            }
        }
        self.send();
        Ok(())
    }

    /// Send a request to each leader that is connected and has none.
    fn send(&mut self) {
        let mut requests = Vec::new();
        for (partition, position) in &self.positions {
            let Some(leader) = self
                .leaders
                .get(partition)
                .filter(|_| !position.is_at_end())
            else {
                continue;
            };
            let is_ready =
                self.connections.contains_key(leader) && !self.deleted.contains(partition);
            if self.busy.contains(leader) || !is_ready {
                continue;
            }
            let wanted = FetchPartition::default()
                .with_partition(partition.partition.0)
                .with_fetch_offset(position.next.0)
                .with_partition_max_bytes(PARTITION);
            requests.push((*leader, (partition.topic.as_str(), wanted)));
        }
        let share = (RESPONSES / self.connections.len().max(1)).max(MIN_RESPONSE);
        for (leader, topics) in requests.into_iter().grouped() {
            let topics = topics.into_iter().grouped();
            let topics = topics.into_iter().map(|(topic, partitions)| {
                FetchTopic::default()
                    .with_topic(topic_name(topic))
                    .with_partitions(partitions)
            });
            let request = FetchRequest::default()
                .with_max_wait_ms(i32::try_from(WAIT.as_millis()).unwrap_or(i32::MAX))
                .with_min_bytes(1)
                .with_max_bytes(i32::try_from(share).unwrap_or(i32::MAX))
                .with_isolation_level(self.committed.into())
                .with_topics(topics.collect());
            let Some(connection) = self.connections.get(&leader) else {
                continue;
            };
            let reply = connection.send(&request, FETCH, REQUEST_LIMIT);
            self.busy.insert(leader);
            self.answers.push(Box::pin(async move {
                let outcome = match reply {
                    Ok(reply) => reply.await,
                    Err(error) => Err(error),
                };
                Ok(Answer { leader, outcome })
            }));
        }
    }

    fn accept(&mut self, response: FetchResponse) -> Result<Vec<Fetched>, ClientError> {
        check(response.error_code, None, "fetch")?;
        let mut fetched = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let partition = TopicPartition {
                    topic: topic.topic.0.to_string(),
                    partition: PartitionIndex(data.partition_index),
                };
                // A partition may have been taken from this consumer.
                let Some(position) = self.positions.get(&partition).copied() else {
                    continue;
                };
                match ResponseError::try_from_code(data.error_code) {
                    None => {}
                    Some(ResponseError::OffsetOutOfRange) => {
                        self.deleted.insert(partition);
                        continue;
                    }
                    Some(code) => {
                        let Err(error) = check(data.error_code, None, &partition) else {
                            continue;
                        };
                        let has_moved =
                            error.is_retriable() || code == ResponseError::UnknownTopicOrPartition;
                        if !has_moved {
                            return Err(error);
                        }
                        self.leaders.clear();
                        self.fault = Some(ClientError::NotAvailable(error.to_string()));
                        continue;
                    }
                }
                let part = part(partition, position, data);
                if part.is_unreadable() {
                    return Err(ClientError::Invalid(format!(
                        "{} has records that are damaged or in an unknown format",
                        part.partition
                    )));
                }
                let next = part.next_offset();
                if let Some(position) = self.positions.get_mut(&part.partition) {
                    position.next = next;
                }
                if !part.batches.is_empty() {
                    fetched.push(part);
                }
            }
        }
        Ok(fetched)
    }

    /// Continue at the first offset that is left, if records were deleted before they were read.
    async fn skip_deleted(&mut self, partition: &TopicPartition) -> Result<(), ClientError> {
        let Some(position) = self.positions.get(partition).copied() else {
            return Ok(());
        };
        let selection = Selection::from_partitions([partition.clone()].into());
        let starts = self
            .client
            .offsets_in(&selection, OffsetQuery::EARLIEST)
            .await?;
        let start = starts.get(partition).copied().flatten().unwrap_or_default();
        if start <= position.next {
            return Err(ClientError::OutOfRange {
                partition: partition.clone(),
                offset: position.next,
            });
        }
        if let Some(position) = self.positions.get_mut(partition) {
            position.next = start;
        }
        self.has_skipped = true;
        Ok(())
    }

    /// Whether records were deleted before it could read them.
    pub fn has_skipped(&self) -> bool {
        self.has_skipped
    }
}

fn part(partition: TopicPartition, position: Position, data: PartitionData) -> Fetched {
    let aborted = data.aborted_transactions.unwrap_or_default().into_iter();
    Fetched {
        partition,
        from: position.next,
        until: position.end,
        batches: data.records.unwrap_or_default(),
        aborted: aborted
            .map(|one| (one.producer_id.0, Offset(one.first_offset)))
            .collect(),
    }
}
