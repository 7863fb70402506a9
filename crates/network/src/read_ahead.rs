//! Keeps the disk busy for a client that reads cold records.
//!
//! The kernel only reads a little ahead, and within one file. So the disk would be idle whenever a response moves on to
//! the next partition, and while the client processes it. After a response has missed the page cache, background tasks
//! load the rest of it, and then what the client will probably fetch next.
//!
//! Each task has one read under way at a time. That keeps the queue of the disk short, which matters because the writes
//! of producers wait in the same queue.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use ottla_runtime::computation::spawn;
use ottla_storage::fs::File;
use ottla_storage::lock::lock;
use ottla_storage::read::FileRange;

use crate::cold_read::Loader;

/// Bytes that are loaded in one piece.
const WINDOW: u64 = 1 << 20;
/// How far the tasks get ahead of what was sent to the client.
const MAX_AHEAD: u64 = 24 << 20;
/// Number of windows of one file that are loaded beyond a response.
const MAX_DEPTH: usize = 8;
/// Number of loaded windows that a connection remembers until it sends them.
const MAX_LOADED: usize = 1024;

/// The read-ahead of one connection. It costs nothing until a response misses the page cache.
#[derive(Default)]
pub(super) struct ReadAhead(OnceLock<Arc<Mutex<State>>>);

#[derive(Default)]
struct State {
    /// What is left to load, each with the number of bytes before it in the plan.
    plan: VecDeque<(u64, Window)>,
    /// Bytes of the plan that the connection has sent or is sending.
    reached: u64,
    /// Windows that were read from disk and not sent yet, the oldest first.
    loaded: VecDeque<Window>,
    tasks: usize,
}

#[derive(Clone)]
struct Window {
    /// An idle connection must not keep the descriptor or the disk space of a deleted segment.
    file: Weak<dyn File>,
    range: Range<u64>,
}

impl ReadAhead {
    /// Replace the plan by one for a response with these ranges. [`Self::reach`] starts it.
    pub(super) fn plan(&self, ranges: &[&FileRange]) {
        let mut before = 0;
        let windows = windows_of(ranges).chain(windows_beyond(ranges));
        let plan = windows.map(|window| {
            let start = before;
            before += window.len();
            (start, window)
        });
        let plan = plan.collect();
        let mut state = lock(self.0.get_or_init(Arc::default));
        state.plan = plan;
        state.reached = 0;
    }

    /// Record that the connection takes care of the first `bytes` of the plan, and load what follows them.
    pub(super) fn reach(&self, bytes: u64, loader: &Arc<Loader>) {
        let Some(shared) = self.0.get() else { return };
        let mut state = lock(shared);
        state.reached = bytes;
        let missing = (loader.read_ahead_threads.min(state.plan.len())).saturating_sub(state.tasks);
        state.tasks += missing;
        drop(state);
        for _ in 0..missing {
            spawn::task(load(Arc::clone(shared), Arc::clone(loader)));
        }
    }

    /// Whether any of these bytes were read ahead from disk. They are about to be sent, and are then forgotten.
    pub(super) fn take(&self, file: &Arc<dyn File>, bytes: Range<u64>) -> bool {
        let Some(shared) = self.0.get() else {
            return false;
        };
        let mut was_loaded = false;
        lock(shared).loaded.retain(|window| {
            if !window.is_of(Arc::as_ptr(file)) {
                return window.file.strong_count() > 0;
            }
            was_loaded |= window.range.start < bytes.end && bytes.start < window.range.end;
            bytes.end < window.range.end
        });
        was_loaded
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        if let Some(shared) = self.0.get() {
            lock(shared).plan.clear();
        }
    }
}

impl fmt::Debug for ReadAhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadAhead").finish_non_exhaustive()
    }
}

/// One task. It ends when it is far enough ahead.
async fn load(shared: Arc<Mutex<State>>, loader: Arc<Loader>) {
    // The permit comes first, so that a connection that closes meanwhile leaves no reads in the queue.
    while let Ok(_permit) = loader.read_ahead_permit().await {
        let Some(window) = lock(&shared).next_or_end_task() else {
            return;
        };
        let Some(file) = window.file.upgrade() else {
            continue;
        };
        let position = window.range.start;
        let len = window.len();
        let on_miss = || lock(&shared).remember(window);
        // The response that needs these bytes meets the same error, and reports it.
        let _loaded = loader.read_ahead(&file, position, len, on_miss).await;
    }
}

impl State {
    fn next_or_end_task(&mut self) -> Option<Window> {
        let limit = self.reached + MAX_AHEAD;
        while let Some((start, window)) = self.plan.pop_front_if(|(start, _)| *start < limit) {
            if start >= self.reached && !self.loaded.iter().any(|it| it.contains(&window)) {
                return Some(window);
            }
        }
        self.tasks -= 1;
        None
    }

    fn remember(&mut self, window: Window) {
        if self.loaded.len() >= MAX_LOADED {
            self.loaded.pop_front();
        }
        self.loaded.push_back(window);
    }
}

impl Window {
    fn new(file: &Arc<dyn File>, range: Range<u64>) -> Self {
        let file = Arc::downgrade(file);
        Self { file, range }
    }

    fn len(&self) -> u64 {
        self.range.end - self.range.start
    }

    fn is_of(&self, file: *const dyn File) -> bool {
        std::ptr::addr_eq(self.file.as_ptr(), file)
    }

    fn contains(&self, other: &Self) -> bool {
        self.is_of(other.file.as_ptr())
            && self.range.start <= other.range.start
            && other.range.end <= self.range.end
    }
}

fn end_of(range: &FileRange) -> u64 {
    range.position + u64::from(range.len)
}

/// The windows of a response, in the order in which they are sent.
fn windows_of(ranges: &[&FileRange]) -> impl Iterator<Item = Window> {
    ranges.iter().flat_map(|range| {
        let starts = (range.position..end_of(range)).step_by(WINDOW as usize);
        starts.map(|at| Window::new(&range.file, at..end_of(range).min(at + WINDOW)))
    })
}

/// The windows that the next responses will probably have. Some clients go on with the same partitions, and others with
/// those that got no room, at which the empty ranges point. So both kinds take turns.
fn windows_beyond(ranges: &[&FileRange]) -> Vec<Window> {
    let mut left_out = ranges.iter().filter(|range| range.len == 0);
    let mut sent = ranges.iter().filter(|range| range.len > 0);
    let mut unread = Vec::new();
    while let pair @ ([Some(_), _] | [_, Some(_)]) = [left_out.next(), sent.next()] {
        let rests = pair.into_iter().flatten();
        unread.extend(rests.map(|it| (&it.file, end_of(it)..it.file.len().unwrap_or(0))));
    }
    let mut windows = Vec::new();
    let mut bytes = 0;
    for _ in 0..MAX_DEPTH {
        for (file, rest) in unread.iter_mut().filter(|(_, rest)| !rest.is_empty()) {
            if bytes >= MAX_AHEAD {
                return windows;
            }
            // Aligned, so that the plan of the next response has the same windows.
            let end = rest.end.min((rest.start + 1).next_multiple_of(WINDOW));
            windows.push(Window::new(file, rest.start..end));
            bytes += end - rest.start;
            rest.start = end;
        }
    }
    windows
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};
    use ottla_storage::fs::{Fs, OpenMode, OsFs};

    use super::*;
    use crate::cold_read::ColdReads;
    use ottla_config::BrokerConfig;
    use ottla_runtime::clock::SystemClock;
    use ottla_telemetry::Telemetry;

    fn file(dir: &tempfile::TempDir, name: usize, len: u64) -> Arc<dyn File> {
        let file = OsFs.open(&dir.path().join(name.to_string()), OpenMode::Create);
        let file = file.unwrap();
        file.set_len(len).unwrap();
        file
    }

    fn range(file: &Arc<dyn File>, position: u64, len: u64) -> FileRange {
        FileRange {
            file: Arc::clone(file),
            position,
            len: len as u32,
            recently_written: false,
            is_newest: false,
            has_cached_header: false,
        }
    }

    /// The windows that a task loads once the connection has reached `bytes`, if none is cached.
    fn loads(ahead: &ReadAhead, bytes: u64) -> Vec<Window> {
        let mut state = lock(ahead.0.get().unwrap());
        state.reached = bytes;
        state.tasks = 1;
        let mut windows = Vec::new();
        while let Some(window) = state.next_or_end_task() {
            state.remember(window.clone());
            windows.push(window);
        }
        assert_eq!(state.tasks, 0);
        windows
    }

    #[test]
    fn a_consumer_of_one_partition_has_each_byte_loaded_once_before_it_is_sent() {
        let dir = tempfile::tempdir().unwrap();
        for seed in seeds(20) {
            let mut random = Random(seed);
            let len = 1 + random.below(100 * WINDOW);
            let file = file(&dir, 0, len);
            let ahead = ReadAhead::default();
            let mut at = 0;
            let mut loaded_to = 0;
            while at < len {
                let end = len.min(at + 1 + random.below(WINDOW));
                assert_eq!(ahead.take(&file, at..end), at > 0, "seed {seed}");
                ahead.plan(&[&range(&file, at, end - at)]);
                loaded_to = end.max(loaded_to);
                for window in loads(&ahead, end - at) {
                    assert_eq!(window.range.start, loaded_to, "seed {seed}");
                    loaded_to = window.range.end;
                }
                assert!(loaded_to <= len.min(end + MAX_DEPTH as u64 * WINDOW));
                at = end;
            }
            assert!(lock(ahead.0.get().unwrap()).loaded.is_empty());
        }
    }

    #[test]
    fn a_large_response_is_loaded_in_order_and_not_far_ahead_of_a_stalled_client() {
        let dir = tempfile::tempdir().unwrap();
        let files = Vec::from_iter((0..60).map(|name| file(&dir, name, 3 * WINDOW)));
        let left_out = files[50..].iter().map(|file| range(file, 0, 0));
        let sent = files[..50].iter().map(|file| range(file, 0, WINDOW));
        let ranges = Vec::from_iter(left_out.chain(sent));
        let ahead = ReadAhead::default();
        ahead.plan(&Vec::from_iter(&ranges));
        let places = |bytes| {
            Vec::from_iter(loads(&ahead, bytes).iter().map(|window| {
                let name = files.iter().position(|it| window.is_of(Arc::as_ptr(it)));
                (name.unwrap(), window.range.start / WINDOW)
            }))
        };
        assert_eq!(places(WINDOW), Vec::from_iter((1..25).map(|it| (it, 0))));
        assert_eq!(places(WINDOW), []);
        // What the connection has passed is skipped.
        let beyond = places(50 * WINDOW);
        assert_eq!(beyond[..4], [(50, 0), (0, 1), (51, 0), (1, 1)]);
        assert_eq!(beyond.len() as u64, MAX_AHEAD / WINDOW);
    }

    #[tokio::test]
    async fn a_closed_connection_leaves_no_reads_in_the_queue() {
        let dir = tempfile::tempdir().unwrap();
        let telemetry = Telemetry::new(&BrokerConfig::default(), Arc::new(SystemClock));
        let cold_reads = ColdReads::new(2, Arc::new(telemetry)).unwrap();
        let loader = cold_reads.loader();
        let busy = loader.read_ahead_permit().await.unwrap();
        let file = file(&dir, 0, 100 * WINDOW);
        let ahead = ReadAhead::default();
        ahead.plan(&[&range(&file, 0, WINDOW)]);
        ahead.reach(WINDOW, loader);
        let state = Arc::clone(ahead.0.get().unwrap());
        tokio::task::yield_now().await;
        drop(ahead);
        assert_eq!(Arc::strong_count(&file), 1);
        drop(busy);
        while lock(&state).tasks > 0 {
            tokio::task::yield_now().await;
        }
        assert!(lock(&state).loaded.is_empty());
    }

    #[test]
    fn read_ahead_keeps_no_file_open() {
        let dir = tempfile::tempdir().unwrap();
        let file = file(&dir, 0, 100 * WINDOW);
        let ahead = ReadAhead::default();
        ahead.plan(&[&range(&file, 0, 50 * WINDOW)]);
        assert!(!loads(&ahead, WINDOW).is_empty());
        assert_eq!(Arc::strong_count(&file), 1);
    }
}
