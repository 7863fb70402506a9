//! Finds the offset at which the last N records of a partition begin.
//!
//! That offset cannot be computed from the end of the log. Transaction markers and aborted records take offsets, and
//! compaction leaves gaps. So the log is read from its end in windows of offsets, until enough records have been seen.
//! The first window has N offsets, which is enough for a log without any of these.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use ottla_protocol::ids::{Offset, TopicPartition};

use super::cluster::Client;
use super::consumer::{Consumer, Position};
use super::error::ClientError;

/// Each window after the first has at least this many offsets.
const MIN_WINDOW: i64 = 64;

impl Client {
    /// For each of `logs`, the offset from which a consumer reads exactly `count` records up to the end of the range. It
    /// is the start of the range if there are fewer. With `committed`, records of aborted transactions do not count, and
    /// the ranges must not go beyond the last stable offset.
    pub async fn last_records(
        &self,
        logs: Vec<(TopicPartition, Range<Offset>)>,
        count: i64,
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let searches = logs.into_iter();
        let mut searches = searches
            .map(|(partition, log)| (partition, Search::new(log.start.0..log.end.0, count)))
            .collect::<BTreeMap<_, _>>();
        loop {
            let windows = searches.iter().filter_map(|(partition, search)| {
                let window = search.window()?;
                let (next, end) = (Offset(window.start), Some(Offset(window.end)));
                Some((partition.clone(), Position { next, end }))
            });
            let windows = windows.collect::<BTreeMap<_, _>>();
            if windows.is_empty() {
                let found = searches.into_iter();
                let found = found.map(|(partition, search)| (partition, Offset(search.unread.end)));
                return Ok(found.collect::<BTreeMap<_, _>>());
            }
            let mut consumer = Consumer::new(self, windows, committed);
            while let Some(fetched) = consumer.next().await? {
                for part in fetched {
                    let Some(search) = searches.get_mut(&part.partition) else {
                        continue;
                    };
                    let read = part.records::<()>(|offset, _, _| {
                        search.saw(offset.0);
                        ControlFlow::Continue(())
                    });
                    let _all = read.map_err(|error| ClientError::Invalid(error.to_string()))?;
                }
            }
            searches.values_mut().for_each(Search::finish_window);
        }
    }
}

/// The search in one partition. It does no I/O.
#[derive(Debug)]
struct Search {
    /// The offsets that no window has covered yet. When the search is over, the end of this range is its result.
    unread: Range<i64>,
    /// How many more records have to be found.
    missing: i64,
    /// The number of offsets in the current window.
    width: i64,
    /// The offsets of the records in the current window, as ascending runs.
    seen: Vec<Range<i64>>,
}

impl Search {
    fn new(log: Range<i64>, count: i64) -> Self {
        // A log with so few offsets cannot have more records than wanted, and need not be read.
        let is_whole = log.end - log.start <= count;
        Self {
            unread: log.start..if is_whole { log.start } else { log.end },
            missing: count,
            width: count,
            seen: Vec::new(),
        }
    }

    /// The offsets to read next, or `None` if the search is over.
    fn window(&self) -> Option<Range<i64>> {
        let Range { start, end } = self.unread;
        (self.missing > 0 && start < end).then(|| end.saturating_sub(self.width).max(start)..end)
    }

    /// Notes a record of the current window. An offset that does not ascend is not counted.
    fn saw(&mut self, offset: i64) {
        match self.seen.last_mut() {
            Some(run) if offset < run.end => {}
            Some(run) if offset == run.end => run.end += 1,
            _ => self.seen.push(offset..offset + 1),
        }
    }

    /// Counts the records of the current window from its end.
    fn finish_window(&mut self) {
        let Some(window) = self.window() else {
            return;
        };
        self.unread.end = window.start;
        self.width = self.width.saturating_mul(2).max(MIN_WINDOW);
        for run in std::mem::take(&mut self.seen).into_iter().rev() {
            let taken = self.missing.min(run.end - run.start);
            self.missing -= taken;
            if self.missing == 0 {
                self.unread.end = run.end - taken;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    /// The result of a search in a log with records at these offsets, and the number of windows that it has read.
    fn search(log: Range<i64>, records: &[i64], count: i64) -> (i64, usize) {
        let (mut search, mut windows) = (Search::new(log, count), 0);
        while let Some(window) = search.window() {
            let inside = records.iter().filter(|offset| window.contains(offset));
            inside.for_each(|offset| search.saw(*offset));
            search.finish_window();
            windows += 1;
        }
        (search.unread.end, windows)
    }

    #[test]
    fn exactly_the_last_records_follow_the_result() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let mut below = |limit| random.below_i64(limit);
            let start = below(50);
            let (log, density, count) = (start..start + below(600), below(11), below(40));
            let records: Vec<_> = log.clone().filter(|_| below(10) < density).collect();
            let (found, _) = search(log.clone(), &records, count);
            let kept = records.iter().filter(|offset| **offset >= found).count();
            assert_eq!(kept, records.len().min(count as usize), "seed {seed}");
            if records.len() < count as usize {
                assert_eq!(found, log.start, "seed {seed}");
            }
        }
    }

    #[test]
    fn few_windows_are_read() {
        let plain: Vec<_> = (0..1000).collect();
        assert_eq!(search(0..1000, &plain, 10), (990, 1));
        assert_eq!(search(0..1000, &plain, 0), (1000, 0));
        assert_eq!(search(0..1000, &plain, i64::MAX), (0, 0));
        // Compaction has left one record before a gap of a billion offsets.
        let (found, windows) = search(0..1_000_000_000, &[7], 1);
        assert!(found == 7 && windows < 30, "{found} after {windows}");
    }
}
