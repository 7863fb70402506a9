//! How far readers have searched for the markers of the transactions that go on after their batches.
//!
//! A search may need many downloads, and the next reads of a long transaction need the same marker. So each open segment
//! keeps the latest searches of its readers.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Mutex;

use ottla_protocol::ids::{Offset, ProducerId};
use ottla_protocol::record::{BatchHeader, EndTxnMarker};
use ottla_storage::VisitBatch;
use ottla_storage::lock::lock;

/// A segment keeps this many searches besides those of its last read.
const KEPT: usize = 64;

struct Search {
    /// The producer has no marker at these offsets.
    passed: Range<Offset>,
    /// Set once the search has ended: whether an abort marker follows them.
    is_aborted: Option<bool>,
}

/// The searches of a segment, the latest last.
#[derive(Default)]
pub(crate) struct KeptSearches(Mutex<Vec<(ProducerId, Search)>>);

impl KeptSearches {
    /// Continue or begin the searches for the next markers of `producers` from offset `from` on.
    pub(crate) fn take(
        &self,
        producers: impl Iterator<Item = ProducerId>,
        from: Offset,
    ) -> Searches {
        let new = || Search {
            passed: from..from,
            is_aborted: None,
        };
        let mut searches: HashMap<_, _> = producers.map(|id| (id, new())).collect();
        let mut kept = lock(&self.0);
        let usable = kept.extract_if(.., |(id, search)| {
            searches.contains_key(id) && (search.passed.start..=search.passed.end).contains(&from)
        });
        let usable: Vec<_> = usable.collect();
        searches.extend(usable);
        Searches(searches)
    }

    pub(crate) fn keep(&self, searches: Searches) {
        let mut kept = lock(&self.0);
        let excess = kept.len().saturating_sub(KEPT);
        kept.drain(..excess);
        kept.extend(searches.0);
    }
}

/// The searches of one read, by producer.
pub(crate) struct Searches(HashMap<ProducerId, Search>);

impl Searches {
    fn running(&mut self) -> impl Iterator<Item = &mut Search> {
        self.0.values_mut().filter(|it| it.is_aborted.is_none())
    }

    /// Where to go on; `None` once all have ended.
    pub(crate) fn next_offset(&mut self) -> Option<Offset> {
        self.running().map(|it| it.passed.end).min()
    }

    /// Have `scan` visit the batches from [`Self::next_offset`] on. What it has visited counts even if it fails.
    pub(crate) fn advance<T>(&mut self, scan: impl FnOnce(VisitBatch<'_>) -> T) -> T {
        let mut running = self.running().count();
        let mut end = Offset(0);
        let result = scan(&mut |header: &BatchHeader, marker: Option<EndTxnMarker>| {
            end = header.next_offset();
            if header.is_control()
                && let Some(search) = self.0.get_mut(&header.producer_id())
                && search.is_aborted.is_none()
            {
                search.passed.end = header.base_offset();
                search.is_aborted = Some(marker.is_some_and(|it| !it.committed));
                running -= 1;
            }
            running > 0
        });
        self.pass(end);
        result
    }

    /// All markers below `end` were seen.
    pub(crate) fn pass(&mut self, end: Offset) {
        (self.running()).for_each(|it| it.passed.end = it.passed.end.max(end));
    }

    /// The next batch is damaged, so a later marker could be that of another transaction.
    pub(crate) fn give_up(&mut self) {
        self.running().for_each(|it| it.is_aborted = Some(false));
    }

    /// The producers whose next marker is an abort, with its offset.
    pub(crate) fn aborts(&self) -> impl Iterator<Item = (ProducerId, Offset)> {
        let aborted = self.0.iter().filter(|(_, it)| it.is_aborted == Some(true));
        aborted.map(|(id, search)| (*id, search.passed.end))
    }
}
