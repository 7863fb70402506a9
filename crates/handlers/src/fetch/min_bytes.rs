//! Counts the bytes that a consumer's fetch would return while it waits for `min_bytes`.
//!
//! Such a fetch may see hundreds of appends before it is answered. For each, only the partition that has changed is read.
//! All are read again once the sum may be enough, or when something other than new records has happened.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_partition::delayed_fetch::Tally;
use ottla_partition::fetch_session::FetchSession;
use ottla_partition::waiters::Wakeup;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_runtime::computation::relay;

use super::Fetch;
use super::fetcher::Fetcher;
use super::read::{AskedTopic, Read, RequestedPartitions};

/// Tells which partitions have changed, and gives each a key.
pub(super) enum Changes<'a> {
    /// The keys of the wakeup are indexes of these partitions.
    Request(Vec<(&'a AskedTopic, &'a FetchPartition)>, Arc<Wakeup>),
    /// With the epoch of its next request.
    Session(&'a FetchSession, i32),
}

impl<'a> Changes<'a> {
    /// `wakeup` is a result of [`RequestedPartitions::watch`].
    pub(super) fn for_request(asked: &'a RequestedPartitions, wakeup: &Arc<Wakeup>) -> Self {
        Self::Request(entries(asked), Arc::clone(wakeup))
    }
}

pub(super) struct ByteTally<'a> {
    changes: Changes<'a>,
    sum: Sum<'a>,
}

/// At least as many bytes as the fetch would return.
struct Sum<'a> {
    fetch: &'a Fetch<'a>,
    by_key: HashMap<u32, u32>,
    bytes: u64,
    min_bytes: u64,
}

impl<'a> ByteTally<'a> {
    /// Go on from `read`. `None` if any record is enough, and for followers, whose reads also report their progress.
    pub(super) fn new(
        fetch: &'a Fetch<'a>,
        read: &Read,
        changes: impl FnOnce() -> Changes<'a>,
    ) -> Option<Self> {
        if read.min_bytes <= 1 || matches!(fetch.fetcher, Fetcher::Follower(_)) {
            return None;
        }
        let mut sum = Sum {
            fetch,
            by_key: HashMap::new(),
            bytes: 0,
            min_bytes: read.min_bytes,
        };
        for (position, partition) in (0..).zip(&read.partitions) {
            if partition.records.len > 0 {
                let key = partition.marked.map_or(position, |marked| marked.key());
                sum.set(key, partition.records.len);
            }
        }
        Some(Self {
            changes: changes(),
            sum,
        })
    }
}

impl Tally for ByteTally<'_> {
    /// Each partition is watched again before it is read, so that no change is missed.
    async fn may_be_enough(&mut self) -> bool {
        match &self.changes {
            Changes::Request(entries, wakeup) => {
                let mut changed = Vec::new();
                wakeup.take_changed(|key| changed.push((key, entries[key as usize])));
                for (key, (topic, wanted)) in &changed {
                    if let Some(partition) = topic.partition(wanted) {
                        partition.waiters().register_as(*key, wakeup);
                    }
                }
                self.sum.update(changed).await
            }
            Changes::Session(session, epoch) => {
                let fetch = self.sum.fetch;
                let Some(changed) = session.changed(*epoch, |id| fetch.name_of(id)) else {
                    return true;
                };
                let asked = RequestedPartitions::marked(fetch, changed);
                let partitions = asked.marked.iter().zip(asked.partitions());
                session.watch(partitions.filter_map(|(marked, found)| Some((marked, found?))));
                let keys = Vec::from_iter(asked.marked.iter().map(|marked| marked.key()));
                let changed = Vec::from_iter(keys.into_iter().zip(entries(&asked)));
                self.sum.update(changed).await
            }
        }
    }
}

impl Sum<'_> {
    /// Read these partitions. Returns whether the fetch may be answered now.
    async fn update(&mut self, changed: Vec<(u32, (&AskedTopic, &FetchPartition))>) -> bool {
        if changed.len() > relay::MAX_INLINE_PARTITIONS {
            relay::return_to_runtime().await;
        }
        let fetch = self.fetch;
        for (key, (topic, wanted)) in changed {
            // With the limits of the first partition in a response, which gets the most.
            let read = fetch.read_partition(topic, wanted, fetch.max_bytes, true);
            match Box::pin(read).await {
                Ok(read) if read.is_plain() => self.set(key, read.records.len),
                _ => return true,
            }
        }
        self.bytes >= self.min_bytes
    }

    fn set(&mut self, key: u32, bytes: u32) {
        self.bytes += u64::from(bytes);
        self.bytes -= u64::from(self.by_key.insert(key, bytes).unwrap_or(0));
    }
}

fn entries(asked: &RequestedPartitions) -> Vec<(&AskedTopic, &FetchPartition)> {
    let topics = asked.topics.iter();
    Vec::from_iter(
        topics.flat_map(|topic| topic.wanted.partitions.iter().map(move |it| (topic, it))),
    )
}
