//! The number of records in a partition. Transaction markers take offsets, but are no records.

use std::cell::OnceCell;
use std::time::Duration;

use ottla_protocol::ids::Offset;
use ottla_runtime::clock::Clock;
use ottla_storage::error::ReadError;

use super::Partition;

/// How long all counts of one scrape, page or request may search for the markers that were written before the broker started.
const SEARCH_TIME: Duration = Duration::from_millis(100);

/// The time that is left for that search. The next scrape continues where this one has stopped.
pub struct MarkerSearch<'a> {
    clock: &'a dyn Clock,
    left: Duration,
}

impl<'a> MarkerSearch<'a> {
    pub fn new(clock: &'a dyn Clock) -> Self {
        let left = SEARCH_TIME;
        Self { clock, left }
    }
}

impl Partition {
    /// The number of records from offset `from` up to `below`, without transaction markers. May wait for the disk. Use one
    /// `search` for all partitions of a pass. [`ottla_storage::LogReader::count_records`] says what else counts.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn count_records(
        &self,
        from: Offset,
        below: Offset,
        search: &mut MarkerSearch<'_>,
    ) -> Result<i64, ReadError> {
        // Counts that need no search use none of the time, so that the last partition of a long pass gets its turn.
        let began = OnceCell::new();
        let since = |began: &Duration| search.clock.monotonic().saturating_sub(*began);
        let may_search = || since(began.get_or_init(|| search.clock.monotonic())) < search.left;
        let records = self.reader().count_records(from, below, &may_search);
        let spent = began.get().map_or(Duration::ZERO, since);
        search.left = search.left.saturating_sub(spent);
        records
    }
}
