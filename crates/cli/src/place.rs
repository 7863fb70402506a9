//! Finds a [`Place`] in the partitions of a cluster, for `ottla consume`, `topic trim` and `group reset-offsets`.

use std::collections::BTreeMap;

use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};

use super::connect::CommandError;
use super::timestamp_unit::WrongUnit;
pub(super) use ottla_client::place::Place;
use ottla_client::{Client, OffsetQuery, OffsetSpec, Selection};
use ottla_runtime::clock::{Clock, SystemClock};

/// The log of a partition, and a place in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Located {
    /// The first offset.
    pub(super) start: Offset,
    /// The offset after the last record.
    pub(super) end: Offset,
    /// The offset of the place, from `start` to `end`.
    pub(super) offset: Offset,
}

/// Who is going to read from a place. That decides where a log ends, and which records count for `-N`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readers {
    /// They read committed records only, and wait for the end of transactions.
    Committed,
    /// They read all records.
    Uncommitted,
    /// They may be of both kinds. The log ends at the high watermark, but only committed records count for `-N`, so that
    /// each reader finds at least N.
    Unknown,
    /// As `Unknown`, but they may also be at expired records, which new readers skip. The log ends where a deletion can
    /// reach.
    Any,
}

/// A time on the command line.
pub(super) fn time(text: &str) -> Result<Timestamp, String> {
    ottla_client::place::parse_time(text, SystemClock.now())
}

/// A place on the command line. A number after `@` has to be a plausible time in milliseconds.
pub(super) fn parse(text: &str) -> Result<Place, String> {
    let place = Place::parse(text)?;
    if let Place::At(time) = place
        && text.trim_start().starts_with('@')
        && let Some(unit) = WrongUnit::from_timestamp(time)
    {
        return Err(format!("{}, or write a date", unit.explain(time)));
    }
    Ok(place)
}

/// Find `place` in all partitions of `topics`. `committed` is for readers that wait for the end of transactions.
pub(super) async fn locate(
    place: Place,
    client: &Client,
    topics: &[String],
    committed: bool,
) -> Result<BTreeMap<TopicPartition, Located>, CommandError> {
    let readers = Readers::from_isolation(committed);
    let all = Selection::from_topics(topics);
    locate_for(place, client, &all, readers, &|_| true).await
}

/// Find `place` for `readers`. The result has all partitions of `selection`, but records are only read in those that
/// are wanted. In the others, `-N` means the start.
pub(super) async fn locate_for(
    place: Place,
    client: &Client,
    selection: &Selection,
    readers: Readers,
    is_wanted: &dyn Fn(&TopicPartition) -> bool,
) -> Result<BTreeMap<TopicPartition, Located>, CommandError> {
    let committed = readers == Readers::Committed;
    // An offset may be that of an expired record, and the records before the end include those.
    let with_expired = readers == Readers::Any || matches!(place, Place::Offset(_) | Place::End);
    let offsets = async |spec| {
        let query = OffsetQuery::new(spec, committed)
            .with_expired(with_expired && spec != OffsetSpec::Latest)
            .for_deletion(readers == Readers::Any);
        client.offsets_in(selection, query).await
    };
    let starts = offsets(OffsetSpec::Earliest).await?;
    let ends = offsets(OffsetSpec::Latest).await?;
    let since = match place.time(SystemClock.now()) {
        Some(time) => Some(offsets(OffsetSpec::Since(time)).await?),
        None => None,
    };
    let mut located = BTreeMap::new();
    for (partition, start) in starts {
        let start = start.unwrap_or_default();
        let end = ends.get(&partition).copied().flatten();
        let end = end.unwrap_or_default().max(start);
        let found = match &since {
            // A missing answer must not be taken for "all records are older".
            Some(since) => *since.get(&partition).ok_or_else(|| {
                CommandError::Unreachable(format!("the leader of {partition} has not answered"))
            })?,
            None => (place == Place::Last(0)).then_some(end),
        };
        let offset = place.offset(start, end, found);
        located.insert(partition, Located { start, end, offset });
    }
    if let Place::Last(count @ 1..) = place {
        let stable = match readers {
            Readers::Unknown | Readers::Any => {
                let query = OffsetQuery::new(OffsetSpec::Latest, true);
                client.offsets_in(selection, query).await?
            }
            Readers::Committed | Readers::Uncommitted => ends,
        };
        let wanted = located.iter().filter(|(partition, _)| is_wanted(partition));
        let logs = wanted.map(|(partition, log)| {
            let end = stable.get(partition).copied().flatten().unwrap_or_default();
            (partition.clone(), log.start..end.clamp(log.start, log.end))
        });
        let found = client.last_records(logs.collect(), count, readers != Readers::Uncommitted);
        for (partition, offset) in found.await? {
            located
                .entry(partition)
                .and_modify(|log| log.offset = offset);
        }
    }
    Ok(located)
}

impl Readers {
    /// The readers of one isolation level.
    pub(super) fn from_isolation(committed: bool) -> Self {
        match committed {
            true => Self::Committed,
            false => Self::Uncommitted,
        }
    }
}
