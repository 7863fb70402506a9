//! Where the latest consumers of a replica fetch. That tells why a group does not get past its committed offset. No I/O.

use std::sync::Mutex;
use std::time::Duration;

use ottla_storage::lock::lock;

/// Number of connections that a replica remembers.
const MAX_POSITIONS: usize = 8;
/// A consumer that has got none of the waiting records for this long has stopped.
const STOPPED: Duration = Duration::from_secs(30);
/// A consumer repeats itself if it has returned to one offset this often, the last time within [`REPEATING_FOR`].
const RETURNS: u8 = 2;
const REPEATING_FOR: Duration = Duration::from_secs(60);

/// What one Fetch request has asked of the replica.
#[derive(Clone, Copy, Debug)]
pub struct ConsumerFetch {
    /// A hash of the client id.
    pub client: u64,
    /// It tells the connections of a client apart.
    pub port: u16,
    pub offset: i64,
    pub outcome: FetchOutcome,
    /// On the monotonic clock.
    pub time: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchOutcome {
    Records,
    /// There were records, but the response had no room for them.
    NoRoom,
    /// There were no records to get.
    Empty,
    /// The consumer has got an error, or may fetch from another replica.
    Unknown,
}

/// What a consumer does in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetching {
    /// It goes on to later records, or waits for them.
    Advancing,
    /// It keeps returning to one offset, however far it prefetches in between.
    Repeating,
    /// It gets no records, although some are waiting.
    Stopped,
}

/// The fetches of one connection.
#[derive(Clone, Copy, Debug)]
pub struct ConsumerPosition {
    pub last: ConsumerFetch,
    began: Duration,
    /// When a response last had room for this partition.
    served: Duration,
    start: Start,
}

/// The offset at which a consumer has last connected, or to which it has last gone back.
#[derive(Clone, Copy, Debug)]
struct Start {
    offset: i64,
    time: Duration,
    /// How often it had started there before, in a row.
    returns: u8,
}

impl Start {
    fn new(fetch: &ConsumerFetch, previous: Option<Self>) -> Self {
        let same = previous.filter(|it| it.offset == fetch.offset);
        Self {
            offset: fetch.offset,
            time: fetch.time,
            returns: same.map_or(0, |it| it.returns.saturating_add(1)),
        }
    }
}

impl ConsumerPosition {
    /// What it does, and at which offset. `end` is the last stable offset. `None` if this replica cannot tell.
    pub fn fetching(&self, end: i64, now: Duration) -> Option<(Fetching, i64)> {
        if self.last.outcome == FetchOutcome::Unknown {
            None
        } else if self.start.returns >= RETURNS && now < self.start.time + REPEATING_FOR {
            Some((Fetching::Repeating, self.start.offset))
        } else if self.last.offset < end && now >= self.served + STOPPED {
            // Only below the end, because a fetch session does not read a partition again until it has new records.
            Some((Fetching::Stopped, self.last.offset))
        } else {
            Some((Fetching::Advancing, self.last.offset))
        }
    }
}

/// What a replica knows about a client id.
#[derive(Clone, Copy, Debug)]
pub enum Seen {
    At(ConsumerPosition),
    Never,
    /// Several consumers have that id, or it may have been forgotten.
    Unknown,
}

#[derive(Debug, Default)]
pub struct ConsumerPositions(Mutex<Vec<ConsumerPosition>>);

impl ConsumerPositions {
    #[inline]
    pub fn record(&self, fetch: ConsumerFetch) {
        let mut all = lock(&self.0);
        let is_own = |it: &&mut ConsumerPosition| {
            it.last.client == fetch.client && it.last.port == fetch.port
        };
        if let Some(own) = all.iter_mut().find(is_own) {
            let has_got_it = own.last.outcome == FetchOutcome::Records;
            if fetch.offset < own.last.offset || (fetch.offset == own.last.offset && has_got_it) {
                own.start = Start::new(&fetch, Some(own.start));
            }
            if fetch.outcome != FetchOutcome::NoRoom {
                own.served = fetch.time;
            }
            own.last = fetch;
            return;
        }
        let earlier = all.iter().filter(|it| it.last.client == fetch.client);
        let previous = earlier.max_by_key(|it| it.last.time).map(|it| it.start);
        let new = ConsumerPosition {
            last: fetch,
            began: fetch.time,
            served: fetch.time,
            start: Start::new(&fetch, previous),
        };
        if all.len() < MAX_POSITIONS {
            all.reserve_exact(1);
            all.push(new);
        } else if let Some(oldest) = all.iter_mut().min_by_key(|it| it.last.time) {
            *oldest = new;
        }
    }

    /// Many applications keep the default client id of their library. Only connections that follow each other count as one
    /// consumer.
    pub fn for_client(&self, client: u64) -> Seen {
        let all = lock(&self.0);
        let mut own = Vec::from_iter(all.iter().filter(|it| it.last.client == client));
        own.sort_by_key(|it| it.last.time);
        match own[..] {
            [] if all.len() < MAX_POSITIONS => Seen::Never,
            [] => Seen::Unknown,
            [.., earlier, latest] if earlier.last.time > latest.began => Seen::Unknown,
            [.., latest] => Seen::At(*latest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The positions after these fetches, which are a second apart. Each has a client, a port and an offset.
    fn after(fetches: &[(u64, u16, i64)]) -> ConsumerPositions {
        let positions = ConsumerPositions::default();
        for (second, &(client, port, offset)) in (0..).zip(fetches) {
            positions.record(ConsumerFetch {
                client,
                port,
                offset,

                outcome: FetchOutcome::Records,
                time: Duration::from_secs(second),
            });
        }
        positions
    }

    #[test]
    fn a_consumer_advances_repeats_or_has_stopped() {
        let at = |fetches: &[(u64, u16, i64)], end, second| {
            let Seen::At(position) = after(fetches).for_client(1) else {
                panic!("{fetches:?}");
            };
            position.fetching(end, Duration::from_secs(second)).unwrap()
        };
        let reading = [5, 7, 9].map(|offset| (1, 1, offset));
        assert_eq!(at(&reading, 9, 600), (Fetching::Advancing, 9));
        assert_eq!(at(&reading, 10, 31), (Fetching::Advancing, 9));
        assert_eq!(at(&reading, 10, 32), (Fetching::Stopped, 9));
        let prefetching = [5, 9, 5, 10, 5, 11].map(|offset| (1, 1, offset));
        assert_eq!(at(&prefetching, 11, 6), (Fetching::Repeating, 5));
        let crashing = [1, 2, 3].map(|port| (1, port, 5));
        assert_eq!(at(&crashing, 9, 3), (Fetching::Repeating, 5));
        let pausing = [5, 9, 6, 10, 7, 11].map(|offset| (1, 1, offset));
        assert_eq!(at(&pausing, 11, 6), (Fetching::Advancing, 11));
        assert!(matches!(after(&reading).for_client(2), Seen::Never));
    }

    #[test]
    fn a_restart_continues_a_client_but_concurrent_connections_do_not() {
        let restarted = after(&[(1, 1, 9), (1, 2, 5)]).for_client(1);
        assert!(matches!(restarted, Seen::At(it) if it.last.offset == 5));
        let shared = after(&[(1, 1, 9), (1, 2, 5), (1, 1, 10)]).for_client(1);
        assert!(matches!(shared, Seen::Unknown));
    }

    #[test]
    fn a_client_that_was_pushed_out_is_not_said_to_be_absent() {
        let positions = after(&Vec::from_iter((0..100).map(|client| (client, 1, 0))));
        assert_eq!(lock(&positions.0).len(), MAX_POSITIONS);
        assert!(matches!(positions.for_client(0), Seen::Unknown));
        assert!(matches!(positions.for_client(99), Seen::At(_)));
    }
}
