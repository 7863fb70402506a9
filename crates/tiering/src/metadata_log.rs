//! Follows the metadata topic, and writes to it (`TopicBasedRemoteLogMetadataManager`). The catalog changes only by what
//! is read back, so it never has a record that is not committed.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{Offset, TopicId};
use ottla_protocol::record::StoredRecords;
use ottla_protocol::record::batch::HEADER_LEN;
use ottla_protocol::record::stored::split_stored;
use ottla_storage::lock::lock;

use crate::host::MetadataTopic;
use crate::record::{MetadataRecord, TOPIC};
use crate::segment::PartitionId;
use crate::tier::Tier;

/// Limit for the records of one batch after decompression.
const MAX_CONTENT: usize = 64 << 20;

/// The next offset of each partition, which is locked while that is read.
type Positions = Arc<[Mutex<Offset>]>;

/// How far the topic was read.
#[derive(Default)]
pub(crate) struct MetadataLog {
    /// Its id, and the positions in it.
    topic: Mutex<Option<(TopicId, Positions)>>,
}

impl MetadataLog {
    /// Read all partitions to their ends. One that fails does not hold up the others.
    pub(crate) fn load(&self, tier: &Tier, topic: &dyn MetadataTopic) {
        let loaded = self.positions(tier, topic).and_then(|positions| {
            let all = positions.iter().enumerate();
            let read = all.map(|(index, next)| catch_up(tier, topic, index, next));
            read.fold(Ok(()), Result::and)
        });
        let error = loaded
            .err()
            .map(|error| format!("cannot read {TOPIC}: {error}"));
        let before = std::mem::replace(&mut tier.known_mut().error, error.clone());
        if let Some(error) = error.filter(|_| before.is_none()) {
            tracing::warn!("{error}");
        }
    }

    /// Read the records of a partition to their end.
    pub(crate) fn refresh(
        &self,
        tier: &Tier,
        topic: &dyn MetadataTopic,
        partition: PartitionId,
    ) -> io::Result<()> {
        let positions = self.positions(tier, topic)?;
        let index = partition.metadata_partition(positions.len().max(1));
        (positions.get(index)).map_or(Ok(()), |next| catch_up(tier, topic, index, next))
    }

    /// Commit records of a partition, and read them back.
    pub(crate) fn write(
        &self,
        tier: &Tier,
        topic: &dyn MetadataTopic,
        partition: PartitionId,
        records: &[MetadataRecord],
    ) -> io::Result<()> {
        if records.is_empty() {
            return Ok(());
        }
        if self.positions(tier, topic)?.is_empty() {
            topic.create()?;
        }
        let positions = self.positions(tier, topic)?;
        if positions.is_empty() {
            return Err(io::Error::other(format!("{TOPIC} does not exist yet")));
        }
        let values = records.iter().map(MetadataRecord::encode);
        let values: Vec<_> = values.collect::<Result<_, _>>().map_err(io::Error::other)?;
        let index = partition.metadata_partition(positions.len());
        let written = topic.append(index, &values);
        (written.and_then(|()| catch_up(tier, topic, index, &positions[index])))
            .map_err(|error| io::Error::other(format!("cannot write {TOPIC}: {error}")))
    }

    /// The number of partitions of the topic; 0 if it does not exist. See [`Self::positions`] for the error.
    pub(crate) fn partition_count(
        &self,
        tier: &Tier,
        topic: &dyn MetadataTopic,
    ) -> io::Result<usize> {
        Ok(self.positions(tier, topic)?.len())
    }

    /// The positions in the topic; none if it does not exist. An error if it is no longer the one that was read, and that
    /// one has segments: what is known would then be lost at the next start.
    fn positions(&self, tier: &Tier, topic: &dyn MetadataTopic) -> io::Result<Positions> {
        let mut read = lock(&self.topic);
        let described = topic.describe();
        if let Some((id, positions)) = &*read {
            if described == Some((*id, positions.len())) {
                return Ok(Arc::clone(positions));
            }
            if tier.known().catalog.has_segments() {
                return Err(io::Error::other(match described {
                    None => "the topic was deleted",
                    Some(_) => "the topic was replaced, or has got more partitions",
                }));
            }
            *read = None;
            tier.known_mut().loaded = None;
        }
        let loaded = &mut tier.known_mut().loaded;
        let Some((id, count)) = described else {
            loaded.get_or_insert_default();
            return Ok(Arc::new([]));
        };
        // In a topic that was created a moment ago, nothing is about records that have left the local disk.
        *loaded = Some(vec![loaded.is_some(); count]);
        let positions: Positions = (0..count).map(|_| Mutex::default()).collect();
        *read = Some((id, Arc::clone(&positions)));
        Ok(positions)
    }
}

fn catch_up(
    tier: &Tier,
    topic: &dyn MetadataTopic,
    index: usize,
    next: &Mutex<Offset>,
) -> io::Result<()> {
    let mut next = lock(next);
    loop {
        let fetched = topic.read(index, *next)?;
        if fetched.end < *next && *next > Offset(0) {
            // Otherwise the records that are written from now on would be skipped. Applying one twice changes nothing.
            tracing::error!(partition = index, read = %*next, end = %fetched.end, "{TOPIC} has lost records, reading it again: `ottla remote verify --rebuild` writes lost metadata again");
            *next = Offset(0);
            continue;
        }
        let (records, after) = decode(&fetched.batches, *next)?;
        let has_advanced = after > *next;
        let mut known = tier.known_mut();
        let applied = records.into_iter().map(|record| match record {
            Some(record) => known.catalog.apply(record),
            None => false,
        });
        let invalid = applied.filter(|is_valid| !is_valid).count() as u64;
        if invalid > 0 {
            (tier.counters.invalid_records).fetch_add(invalid, Ordering::Relaxed);
            tracing::warn!(partition = index, from = %*next, invalid, "skipped records of {TOPIC} that cannot be understood");
        }
        *next = after;
        if after >= fetched.end || fetched.batches.is_empty() {
            if let Some(loaded) = known.loaded.as_mut().and_then(|all| all.get_mut(index)) {
                *loaded = true;
            }
            return Ok(());
        }
        if !has_advanced {
            return Err(damaged(after));
        }
    }
}

/// The records from offset `from` on in whole batches, and the offset after them. `None` stands for an invalid one.
/// Tombstones and other types are left out.
pub(crate) fn decode(
    mut bytes: &[u8],
    from: Offset,
) -> io::Result<(Vec<Option<MetadataRecord>>, Offset)> {
    let (mut decoded, mut next) = (Vec::new(), from);
    while let Some((header, batch, rest)) = split_stored(bytes) {
        if header.is_legacy() || !header.matches_crc(batch) {
            return Err(damaged(next));
        }
        let records = StoredRecords::new(&header, &batch[HEADER_LEN..], MAX_CONTENT);
        let mut records = records.map_err(|_| damaged(next))?;
        while let Some((offset, record)) = records.next().map_err(|_| damaged(next))? {
            let value = record
                .value
                .filter(|_| offset >= from && !header.is_control());
            let record = value.and_then(|value| MetadataRecord::decode(value).transpose());
            decoded.extend(record.map(Result::ok));
        }
        (bytes, next) = (rest, next.max(header.next_offset()));
    }
    Ok((decoded, next))
}

fn damaged(offset: Offset) -> io::Error {
    io::Error::other(format!("the batch at offset {offset} is damaged"))
}
