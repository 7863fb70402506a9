//! The aborted transactions among remote batches. Their markers may be in any later segment, remote or local.
//!
//! A transaction index that is missing or empty looks like a sound one, and that of a remote segment is never repaired. So
//! a transaction that no index names counts as committed only once its marker has been read.

use std::collections::{BTreeMap, HashMap};

use ottla_protocol::ids::Offset;
use ottla_storage::{AbortedTransaction, LogSlice, ReadError};

use super::{Attempt, Interrupt};
use crate::marker_search::Searches;
use crate::open_segments::OpenSegment;

/// By the offsets of their markers, because segments that overlap repeat those.
type Aborted = BTreeMap<Offset, AbortedTransaction>;

impl Attempt<'_> {
    /// The aborted transactions that overlap `slice`, which was read from offset `from` of the segment `first`.
    pub(super) fn aborted(
        &self,
        first: &OpenSegment,
        from: Offset,
        slice: &LogSlice,
    ) -> Result<Vec<AbortedTransaction>, Interrupt> {
        let end = slice.next_offset;
        let mut aborted = self.indexed(from, end)?;
        // The first offset of each transaction whose marker has not come yet.
        let mut open = HashMap::new();
        let mut found = Vec::new();
        let visited = slice.visit_batches(self.source, &mut |header, marker| {
            let producer = header.producer_id();
            if header.is_control() {
                let begin = open
                    .remove(&producer)
                    .filter(|_| marker.is_some_and(|it| !it.committed));
                found.extend(begin.map(|begin| (producer, begin, header.base_offset())));
            } else if header.is_transactional() && header.records_count() > 0 {
                open.entry(producer).or_insert(header.base_offset());
            }
            true
        });
        visited.map_err(|error| self.download(error, true))?;
        for txn in aborted.range(end..).map(|(_, txn)| txn) {
            if open.get(&txn.producer_id) >= Some(&txn.first_offset) {
                open.remove(&txn.producer_id);
            }
        }
        if !open.is_empty() {
            let mut searches = first.searches.take(open.keys().copied(), end);
            let searched = self.search(&mut searches);
            found.extend(
                searches
                    .aborts()
                    .map(|(id, marker)| (id, open[&id], marker)),
            );
            first.searches.keep(searches);
            searched?;
        }
        for (producer_id, first_offset, last_offset) in found {
            let txn = aborted.entry(last_offset).or_insert(AbortedTransaction {
                producer_id,
                first_offset,
                last_offset,
            });
            txn.first_offset = txn.first_offset.min(first_offset);
        }
        Ok(aborted.into_values().collect())
    }

    /// What the transaction indexes have for the offsets from `from` to `to`.
    fn indexed(&self, from: Offset, to: Offset) -> Result<Aborted, Interrupt> {
        let mut found = Vec::new();
        // The local segments first: one that leaves the disk afterwards is in the tier by then.
        let first_local = (self.log).collect_aborted(self.source, (from, to), &mut found)?;
        let mut next = from;
        let mut is_complete = false;
        let mut used = Vec::new();
        while !is_complete
            && let Some(span) = self.look(|segments| segments.aborts_from(&self.history, next))?
            && span.from < first_local
        {
            let open = self.tier.open.get(&span.segment, Some(self.waker))?;
            if open.objects.places.transaction.is_none() {
                self.tier.known_mut().catalog.has_no_aborts(&span.segment);
            }
            is_complete = (open.segment)
                .collect_aborted(self.source, (from, to), span.until, &mut found)
                .map_err(|error| self.download(error, true))?;
            next = span.until;
            used.push(open);
        }
        (used.iter()).for_each(|open| self.tier.cache.release(&open.objects.indexes));
        let transactions = found.iter().map(|txn| AbortedTransaction {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
            last_offset: txn.last_offset,
        });
        Ok(transactions.map(|txn| (txn.last_offset, txn)).collect())
    }

    /// Read on until all markers are found, or the log ends. If batches are damaged, the indexes are all that is known.
    fn search(&self, searches: &mut Searches) -> Result<(), Interrupt> {
        while let Some(from) = searches.next_offset() {
            let rest = from..Offset(i64::MAX);
            let read = match searches
                .advance(|visit| self.log.visit_batches(self.source, rest, visit))
            {
                Ok(true) => return Ok(()),
                Ok(false) => {
                    let span = self.look(|segments| segments.span_at(&self.history, from))?;
                    let not_in_tier = || {
                        self.tier
                            .not_in_tier(self.log, self.request.partition, from)
                    };
                    let span = span.ok_or_else(not_in_tier)?;
                    let open = self.tier.open.get(&span.segment, Some(self.waker))?;
                    let offsets = from..span.until;
                    let read = searches
                        .advance(|visit| open.segment.visit_batches(self.source, offsets, visit));
                    read.map(|()| {
                        self.tier.cache.release(&open.objects.indexes);
                        searches.pass(span.until);
                    })
                }
                Err(error) => Err(error),
            };
            match read {
                Ok(()) => {}
                Err(error @ ReadError::Io(_)) => return Err(self.download(error, true)),
                Err(_) => searches.give_up(),
            }
        }
        Ok(())
    }
}
