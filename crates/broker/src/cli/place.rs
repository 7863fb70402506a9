//! Finds a [`Place`] in the partitions of a cluster, for `ottla consume` and `ottla group reset-offsets`.

use std::collections::BTreeMap;

use ottla_protocol::ids::{Offset, TopicPartition};

use super::connect::CommandError;
pub(super) use crate::client::place::Place;
use crate::client::{Client, OffsetSpec};
use crate::clock::{Clock, SystemClock};
use crate::computation::sort::ColdCollect;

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

impl Place {
    /// Find the place in all partitions of `topics`. `committed` is for readers that wait for the end of transactions.
    pub(super) async fn locate(
        self,
        client: &Client,
        topics: &[String],
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Located>, CommandError> {
        let offsets = async |spec| client.offsets_of(topics, spec, committed).await;
        let starts = offsets(OffsetSpec::Earliest).await?;
        let ends = offsets(OffsetSpec::Latest).await?;
        let since = match self.time(SystemClock.now()) {
            Some(time) => offsets(OffsetSpec::Since(time)).await?,
            None => BTreeMap::new(),
        };
        let located = starts.into_iter().map(|(partition, start)| {
            let start = start.unwrap_or_default();
            let end = ends.get(&partition).copied().flatten();
            let end = end.unwrap_or_default().max(start);
            let offset = self.offset(start, end, since.get(&partition).copied().flatten());
            (partition, Located { start, end, offset })
        });
        Ok(located.collect_map())
    }
}
