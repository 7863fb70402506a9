//! The partitions of a fetch session (`FetchSession.CachedPartition`): what the client wants from each, and what it
//! knows.
//!
//! They are read in the order in which the client has added them. A partition that returns records moves to the end, so
//! that it does not take the place of others in a response that is full.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use ottla_protocol::ids::TopicId;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::TopicName;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::replica_fields::FollowerProgress;
use slab::Slab;
use uuid::Uuid;

use crate::Partition;
use crate::waiters::Wakeup;

/// The memory of a session without partitions, bytes.
const SESSION_BYTES: usize = 1024;
/// What a partition takes in the lists of marked and of changed partitions, and in that of its waiters, bytes.
const LISTED_BYTES: usize = 64;

/// The partitions of a session. Dropping them ends their registrations.
#[derive(Debug)]
pub struct CachedPartitions {
    uses_topic_ids: bool,
    topics: Slab<CachedTopic>,
    topic_keys: HashMap<TopicKey, u32>,
    partitions: Slab<CachedPartition>,
    /// By topic and partition index.
    partition_keys: HashMap<(u32, i32), u32>,
    /// The keys of marked partitions. It can also have others, and duplicates.
    marked: Vec<u32>,
    /// The keys that have left the wakeup since [`Self::marked`] last began, until [`Self::changed`] returns them.
    changed: Vec<u32>,
    /// The place after the last partition.
    next_place: u64,
    /// Sum of the partitions' limits.
    max_bytes: u64,
    /// The memory of the topics' names.
    name_bytes: usize,
    /// Watched partitions tell it their keys.
    wakeup: Arc<Wakeup>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum TopicKey {
    Id(TopicId),
    Name(TopicName),
}

#[derive(Debug)]
struct CachedTopic {
    key: TopicKey,
    /// The name of a topic with an id, once it was found. Only partitions that are named have it.
    name: Option<Arc<str>>,
    /// Number of partitions in the session.
    partitions: usize,
}

#[derive(Debug)]
struct CachedPartition {
    topic: u32,
    index: i32,
    wanted: PartitionData,
    known: KnownOffsets,
    place: u64,
    is_marked: bool,
    /// Whether the topic's id was found since the partition is in the session.
    is_named: bool,
    /// The partition that has the session's wakeup, if any.
    watched: Option<Weak<Partition>>,
}

/// What the client wants (`FetchRequest.PartitionData`).
#[derive(Debug)]
struct PartitionData {
    fetch_offset: i64,
    /// What a follower reports besides, if anything.
    progress: Option<Box<FollowerProgress>>,
    log_start_offset: i64,
    current_leader_epoch: i32,
    last_fetched_epoch: i32,
    max_bytes: i32,
}

/// The offsets that the last response had for a partition; -1 if there was none, and after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownOffsets {
    /// The high watermark.
    pub high_watermark: i64,
    /// The log start offset.
    pub log_start: i64,
}

impl KnownOffsets {
    const NONE: Self = Self {
        high_watermark: -1,
        log_start: -1,
    };
}

/// A partition that a fetch reads for its session.
#[derive(Clone, Copy, Debug)]
pub struct Marked {
    /// What the client knows of it.
    pub known: KnownOffsets,
    key: u32,
}

impl Marked {
    /// Identifies the partition within its session.
    pub fn key(&self) -> u32 {
        self.key
    }
}

/// The partitions that a fetch reads for its session.
#[derive(Debug, Default)]
pub struct MarkedPartitions {
    /// Their topics. A topic has several entries if others are between its partitions.
    pub topics: Vec<MarkedTopic>,
    /// In the same order as in `topics`.
    pub partitions: Vec<Marked>,
    /// Number of partitions in the session.
    pub total: usize,
    /// Sum of the limits of all partitions in the session.
    pub max_bytes: u64,
}

/// A topic of partitions that a fetch reads for its session.
#[derive(Debug)]
pub struct MarkedTopic {
    /// As in a request that lists only these partitions.
    pub wanted: FetchTopic,
    /// The name that the topic had when the session found it by its id, even if it was deleted since.
    pub name: Option<Arc<str>>,
}

/// The response for a partition.
#[derive(Debug)]
pub struct Answer {
    /// The partition.
    pub marked: Marked,
    /// The offsets in the response.
    pub offsets: KnownOffsets,
    /// Whether there was an error.
    pub is_error: bool,
    /// Whether there were records.
    pub has_records: bool,
    /// Set if it has nothing for the client until it changes.
    pub idle: Option<Arc<Partition>>,
}

impl CachedPartitions {
    /// No partitions, of topics that are identified by id or by name.
    pub fn new(uses_topic_ids: bool) -> Self {
        Self {
            uses_topic_ids,
            topics: Slab::default(),
            topic_keys: HashMap::new(),
            partitions: Slab::default(),
            partition_keys: HashMap::new(),
            marked: Vec::new(),
            changed: Vec::new(),
            next_place: 0,
            max_bytes: 0,
            name_bytes: 0,
            wakeup: Arc::default(),
        }
    }

    /// Whether topics are identified by id.
    pub(crate) fn uses_topic_ids(&self) -> bool {
        self.uses_topic_ids
    }

    /// Number of partitions.
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The memory of the session, bytes. Tables keep their size when partitions are removed.
    pub(super) fn bytes(&self) -> usize {
        SESSION_BYTES
            + slab_bytes(&self.topics)
            + table_bytes(&self.topic_keys)
            + self.name_bytes
            + slab_bytes(&self.partitions)
            + table_bytes(&self.partition_keys)
            + (self.marked.capacity() * size_of::<u32>()).max(self.len() * LISTED_BYTES)
    }

    pub(super) fn wakeup(&self) -> &Arc<Wakeup> {
        &self.wakeup
    }

    /// Add or change the partitions in `topics`, then remove those in `forgotten` (`FetchSession.update`).
    pub(super) fn update(&mut self, topics: &[FetchTopic], forgotten: &[ForgottenTopic]) {
        for topic in topics {
            for partition in &topic.partitions {
                self.put(topic, None, partition, None);
            }
        }
        for topic in forgotten {
            let key = self.topic_key(topic.topic_id, &topic.topic);
            for index in &topic.partitions {
                self.remove(&key, *index);
            }
        }
    }

    /// Add a partition of `topic`, or change what the client wants from it. `name` is the topic's if it was found by its id.
    /// `known` is what the client knows if that has changed, too.
    pub fn put(
        &mut self,
        topic: &FetchTopic,
        name: Option<&Arc<str>>,
        wanted: &FetchPartition,
        known: Option<KnownOffsets>,
    ) {
        let key = self.topic_key(topic.topic_id, &topic.topic);
        let topic = match self.topic_keys.get(&key) {
            Some(topic) => *topic,
            None => self.add_topic(key),
        };
        let at = (topic, wanted.partition);
        let max_bytes = limit(wanted.partition_max_bytes);
        let wanted = PartitionData::from(wanted);
        if let Some(key) = self.partition_keys.get(&at).copied() {
            if let Some(cached) = self.partitions.get_mut(key as usize) {
                self.max_bytes = self.max_bytes - limit(cached.wanted.max_bytes) + max_bytes;
                cached.wanted = wanted;
                cached.known = known.unwrap_or(cached.known);
            }
            self.mark(key);
            return;
        }
        if let Some(topic) = self.topics.get_mut(topic as usize) {
            topic.partitions += 1;
            topic.name = name.cloned().or(topic.name.take());
        }
        let key = self.partitions.insert(CachedPartition {
            topic,
            index: at.1,
            wanted,
            known: known.unwrap_or(KnownOffsets::NONE),
            place: self.next_place,
            is_marked: true,
            is_named: name.is_some(),
            watched: None,
        }) as u32;
        self.next_place += 1;
        self.max_bytes += max_bytes;
        self.partition_keys.insert(at, key);
        self.marked.push(key);
    }

    fn remove(&mut self, topic: &TopicKey, index: i32) {
        let Some(topic) = self.topic_keys.get(topic).copied() else {
            return;
        };
        let key = self.partition_keys.remove(&(topic, index));
        let Some((key, removed)) =
            key.and_then(|key| Some((key, self.partitions.try_remove(key as usize)?)))
        else {
            return;
        };
        removed.unwatch(key, &self.wakeup);
        self.max_bytes -= limit(removed.wanted.max_bytes);
        if let Some(cached) = self.topics.get_mut(topic as usize) {
            cached.partitions -= 1;
            if cached.partitions == 0
                && let Some(removed) = self.topics.try_remove(topic as usize)
            {
                self.topic_keys.remove(&removed.key);
                self.name_bytes -= removed.key.bytes();
            }
        }
    }

    fn topic_key(&self, id: Uuid, name: &TopicName) -> TopicKey {
        match self.uses_topic_ids {
            true => TopicKey::Id(TopicId(id)),
            false => TopicKey::Name(name.clone()),
        }
    }

    fn add_topic(&mut self, key: TopicKey) -> u32 {
        let key = match key {
            // The name from the request would keep the whole request in memory.
            TopicKey::Name(name) => {
                TopicKey::Name(StrBytes::from_string(str::to_owned(&name)).into())
            }
            id => id,
        };
        self.name_bytes += key.bytes();
        let topic = self.topics.insert(CachedTopic {
            key: key.clone(),
            name: None,
            partitions: 0,
        }) as u32;
        self.topic_keys.insert(key, topic);
        topic
    }

    /// Let the next fetch read all partitions.
    pub(super) fn mark_all(&mut self) {
        self.marked.clear();
        for (key, cached) in self.partitions.iter_mut() {
            cached.is_marked = true;
            self.marked.push(key as u32);
        }
    }

    fn mark(&mut self, key: u32) {
        if let Some(cached) = self.partitions.get_mut(key as usize)
            && !cached.is_marked
        {
            cached.is_marked = true;
            self.marked.push(key);
        }
    }

    /// See [`super::FetchSession::marked`].
    pub(super) fn marked(
        &mut self,
        name_of: impl Fn(TopicId) -> Option<Arc<str>>,
    ) -> MarkedPartitions {
        self.changed.clear();
        self.take_changed();
        let mut keys = std::mem::take(&mut self.marked);
        let marked = self.list(&mut keys, name_of);
        self.marked = keys;
        marked
    }

    /// See [`super::FetchSession::changed`].
    pub(super) fn changed(
        &mut self,
        name_of: impl Fn(TopicId) -> Option<Arc<str>>,
    ) -> MarkedPartitions {
        self.take_changed();
        let mut keys = std::mem::take(&mut self.changed);
        self.list(&mut keys, name_of)
    }

    /// Mark the partitions that have woken the session. They are no longer watched.
    fn take_changed(&mut self) {
        let wakeup = Arc::clone(&self.wakeup);
        wakeup.take_changed(|key| {
            if let Some(cached) = self.partitions.get_mut(key as usize) {
                cached.watched = None;
            }
            self.mark(key);
            self.changed.push(key);
        });
    }

    /// The marked partitions among `keys`, in the order in which they are read. Only their keys are left.
    fn list(
        &mut self,
        keys: &mut Vec<u32>,
        name_of: impl Fn(TopicId) -> Option<Arc<str>>,
    ) -> MarkedPartitions {
        let cached = |key: &u32| self.partitions.get(*key as usize);
        keys.retain(|key| cached(key).is_some_and(|cached| cached.is_marked));
        keys.sort_unstable_by_key(|key| cached(key).map(|cached| cached.place));
        keys.dedup();
        let mut marked = MarkedPartitions {
            topics: Vec::new(),
            partitions: Vec::with_capacity(keys.len()),
            total: self.len(),
            max_bytes: self.max_bytes,
        };
        // The last topic that was looked up, and whether it exists.
        let mut found: Option<(u32, bool)> = None;
        let mut last = None;
        for key in keys.iter() {
            let Some(cached) = self.partitions.get_mut(*key as usize) else {
                continue;
            };
            let Some(topic) = self.topics.get_mut(cached.topic as usize) else {
                continue;
            };
            if !cached.is_named {
                let known = found.filter(|(last, _)| *last == cached.topic);
                let (_, exists) = known.unwrap_or_else(|| (cached.topic, topic.find(&name_of)));
                found = Some((cached.topic, exists));
                cached.is_named = exists;
            }
            let entry = Some((cached.topic, cached.is_named));
            if last != entry {
                last = entry;
                marked.topics.push(topic.marked(cached.is_named));
            }
            if let Some(topic) = marked.topics.last_mut() {
                let wanted = cached.wanted.in_request(cached.index);
                topic.wanted.partitions.push(wanted);
                marked.partitions.push(Marked {
                    known: cached.known,
                    key: *key,
                });
            }
        }
        marked
    }

    pub(super) fn watch(&mut self, marked: &Marked, partition: &Arc<Partition>) {
        let Some(cached) = self.partitions.get_mut(marked.key as usize) else {
            return;
        };
        if !cached.watches(partition) {
            cached.unwatch(marked.key, &self.wakeup);
            partition.waiters().register_as(marked.key, &self.wakeup);
            cached.watched = Some(Arc::downgrade(partition));
        }
    }

    /// See [`super::FetchSession::answer`] (`CachedPartition.maybeUpdateResponseData`).
    pub(super) fn answer(&mut self, answer: Answer) {
        let Some(cached) = self.partitions.get_mut(answer.marked.key as usize) else {
            return;
        };
        cached.known = answer.offsets;
        if answer.is_error {
            // So that the client is told of the partition when the error is gone.
            cached.known.high_watermark = -1;
        }
        if answer.has_records {
            cached.place = self.next_place;
            self.next_place += 1;
        }
        match answer.idle {
            // It was watched before it was read, so no change can be missed.
            Some(partition) if cached.watches(&partition) => cached.is_marked = false,
            // It may have changed since it was read, so the next fetch reads it once more.
            Some(partition) => self.watch(&answer.marked, &partition),
            None => {}
        }
    }
}

impl Drop for CachedPartitions {
    fn drop(&mut self) {
        for (key, cached) in self.partitions.iter_mut() {
            cached.unwatch(key as u32, &self.wakeup);
        }
    }
}

impl TopicKey {
    /// The memory of the name, with its reference count, bytes. A name that was found by an id is shared with its topic.
    fn bytes(&self) -> usize {
        match self {
            Self::Id(_) => 0,
            Self::Name(name) => 48 + name.len() + name.len() / 4,
        }
    }
}

/// The memory of a slab, which does not shrink.
fn slab_bytes<T>(slab: &Slab<T>) -> usize {
    slab.capacity() * size_of::<Option<T>>()
}

/// The memory of a hash table, which has eight slots for every seven entries and a byte more for each.
fn table_bytes<K, V>(table: &HashMap<K, V>) -> usize {
    (table.capacity() * 8 / 7).next_power_of_two() * (size_of::<(K, V)>() + 1)
}

impl CachedTopic {
    /// Look up the name of a topic with an id. Returns whether it exists.
    fn find(&mut self, name_of: impl Fn(TopicId) -> Option<Arc<str>>) -> bool {
        let TopicKey::Id(id) = self.key else {
            return false;
        };
        let name = name_of(id);
        let exists = name.is_some();
        self.name = name.or(self.name.take());
        exists
    }

    /// The topic without partitions, for those that are named or not.
    fn marked(&self, is_named: bool) -> MarkedTopic {
        let wanted = FetchTopic::default();
        MarkedTopic {
            wanted: match &self.key {
                TopicKey::Name(name) => wanted.with_topic(name.clone()),
                TopicKey::Id(id) => wanted.with_topic_id(id.0),
            },
            name: match is_named {
                true => self.name.clone(),
                false => None,
            },
        }
    }
}

impl CachedPartition {
    fn watches(&self, partition: &Arc<Partition>) -> bool {
        (self.watched.as_ref())
            .is_some_and(|watched| std::ptr::eq(watched.as_ptr(), Arc::as_ptr(partition)))
    }

    fn unwatch(&self, key: u32, wakeup: &Arc<Wakeup>) {
        if let Some(partition) = self.watched.as_ref().and_then(Weak::upgrade) {
            partition.waiters().unregister(key, wakeup);
        }
    }
}

impl From<&FetchPartition> for PartitionData {
    fn from(wanted: &FetchPartition) -> Self {
        let progress = FollowerProgress::from_partition(wanted);
        Self {
            fetch_offset: wanted.fetch_offset,
            progress: (progress != FollowerProgress::default()).then(|| Box::new(progress)),
            log_start_offset: wanted.log_start_offset,
            current_leader_epoch: wanted.current_leader_epoch,
            last_fetched_epoch: wanted.last_fetched_epoch,
            max_bytes: wanted.partition_max_bytes,
        }
    }
}

impl PartitionData {
    fn in_request(&self, index: i32) -> FetchPartition {
        let progress = self.progress.as_deref().copied().unwrap_or_default();
        progress
            .add_to(FetchPartition::default())
            .with_partition(index)
            .with_fetch_offset(self.fetch_offset)
            .with_log_start_offset(self.log_start_offset)
            .with_current_leader_epoch(self.current_leader_epoch)
            .with_last_fetched_epoch(self.last_fetched_epoch)
            .with_partition_max_bytes(self.max_bytes)
    }
}

/// The most bytes that a partition returns; at least one, as the first batch can exceed the limit.
fn limit(max_bytes: i32) -> u64 {
    u64::try_from(max_bytes).unwrap_or(0).max(1)
}
