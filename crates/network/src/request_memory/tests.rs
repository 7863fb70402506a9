use super::*;
use crate::receive_rate::SLOW_AFTER;

const MIB: usize = 1 << 20;

/// A ledger with a clock controlled by the test.
struct Memory {
    ledger: Ledger,
    now: Instant,
    connections: Vec<Arc<ConnectionHandle>>,
    paces: Vec<Pace>,
}

impl Memory {
    fn new(limit: usize) -> Self {
        Self {
            ledger: Ledger::new(limit),
            now: Instant::now(),
            connections: Vec::new(),
            paces: Vec::new(),
        }
    }

    fn begin(&mut self) -> u64 {
        let connection = Arc::new(ConnectionHandle::new(self.now));
        self.connections.push(Arc::clone(&connection));
        self.paces.push(Pace::new(self.now, 0));
        self.ledger.begin(connection, self.now)
    }

    fn reserve(&mut self, id: u64, bytes: usize) -> Reserved {
        self.ledger.reserve(id, bytes, self.now, Waker::noop())
    }

    /// Read `bytes` of a request; returns false if the memory runs out first.
    fn read(&mut self, id: u64, bytes: usize) -> bool {
        let mut left = bytes;
        while left > 0 {
            let Reserved::Bytes(reserved) = self.reserve(id, left) else {
                return false;
            };
            let held = self.ledger.unfinished[&id].held + reserved;
            let pace = &mut self.paces[id as usize];
            pace.advance(self.now, held);
            self.ledger.read(id, reserved, reserved, *pace);
            left -= reserved;
        }
        true
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
    }

    fn evicted(&self) -> Vec<usize> {
        let connections = self.connections.iter().enumerate();
        let evicted = connections.filter(|(_, connection)| connection.is_evicted());
        evicted.map(|(index, _)| index).collect()
    }
}

#[test]
fn reserved_bytes_that_were_not_read_are_released() {
    let mut memory = Memory::new(4 * MIB);
    let id = memory.begin();
    assert_eq!(memory.reserve(id, 50 * MIB), Reserved::Bytes(MAX_READ));
    memory
        .ledger
        .read(id, MAX_READ, 10, Pace::new(memory.now, 10));
    assert_eq!(memory.ledger.used, 10);
    memory.ledger.end(id, 10);
    assert_eq!(memory.ledger.used, 0);
}

#[test]
fn requests_that_wait_for_each_other_complete_one_by_one() {
    let mut memory = Memory::new(8 * MIB);
    let requests: Vec<_> = (0..4).map(|_| memory.begin()).collect();
    // Each has 2 of its 4 MiB: no memory is left.
    assert!(requests.iter().all(|id| memory.read(*id, 2 * MIB)));
    let mut most = 0;
    for (index, id) in requests.iter().enumerate() {
        assert!(memory.read(*id, 2 * MIB), "the oldest continues");
        if let Some(next) = requests.get(index + 1).filter(|_| index == 0) {
            assert_eq!(memory.reserve(*next, MIB), Reserved::FirstInQueue);
        }
        most = most.max(memory.ledger.used);
        memory.ledger.arrived(*id);
        memory.ledger.end(*id, 4 * MIB);
        memory.wait(SEARCH_EVERY);
    }
    assert_eq!(most, 10 * MIB, "the limit plus the rest of one request");
    assert_eq!(memory.ledger.used, 0);
    assert!(memory.evicted().is_empty());
}

#[test]
fn only_one_request_at_a_time_exceeds_the_limit() {
    let mut memory = Memory::new(4 * MIB);
    let (first, second) = (memory.begin(), memory.begin());
    assert!(memory.read(first, 6 * MIB));
    assert!(!memory.read(second, MIB));
    memory.ledger.arrived(first);
    memory.wait(SEARCH_EVERY);
    assert!(!memory.read(second, MIB), "it is still being handled");
    memory.ledger.end(first, 6 * MIB);
    assert!(memory.read(second, MIB));
}

#[test]
fn slow_requests_are_evicted_until_they_hold_half_of_the_memory() {
    let mut memory = Memory::new(32 * MIB);
    // They hold all memory and send nothing more.
    for _ in 0..32 {
        let id = memory.begin();
        assert!(memory.read(id, MIB));
        memory.wait(Duration::from_millis(1));
    }
    memory.wait(SLOW_AFTER);
    let good = memory.begin();
    assert_eq!(memory.reserve(good, MIB), Reserved::FirstInQueue);
    assert_eq!(memory.evicted(), [0, 1], "the ones that stopped earliest");
    for id in 0..2 {
        memory.ledger.end(id, MIB);
    }
    assert!(memory.read(good, 2 * MIB));
    while memory.reserve(good, MIB) == Reserved::FirstInQueue && memory.evicted().len() < 16 {
        let evicted = memory.evicted().len();
        memory.wait(SEARCH_EVERY);
        memory.reserve(good, MIB);
        assert!(memory.evicted().len() > evicted);
    }
    assert_eq!(memory.evicted().len(), 16);
    memory.wait(SEARCH_EVERY);
    memory.reserve(good, MIB);
    assert_eq!(
        memory.evicted().len(),
        16,
        "slow requests may hold half of it"
    );
}

#[test]
fn stopped_requests_are_evicted_before_slow_ones() {
    let mut memory = Memory::new(16 * MIB);
    let slow_link = memory.begin();
    assert!(memory.read(slow_link, MIB));
    memory.wait(SLOW_AFTER);
    for _ in 0..14 {
        let id = memory.begin();
        assert!(memory.read(id, MIB));
    }
    for _ in 0..3 {
        memory.wait(Duration::from_millis(200));
        assert!(memory.read(slow_link, 10 * 1024));
    }
    let good = memory.begin();
    assert!(!memory.read(good, 2 * MIB));
    assert_eq!(memory.evicted(), [1]);
}

#[test]
fn requests_wait_while_others_are_handled() {
    let mut memory = Memory::new(8 * MIB);
    let slow = memory.begin();
    assert!(memory.read(slow, MIB));
    let handled = memory.begin();
    assert!(memory.read(handled, 7 * MIB));
    memory.ledger.arrived(handled);
    memory.wait(SLOW_AFTER);
    let (older, younger) = (memory.begin(), memory.begin());
    assert_eq!(memory.reserve(older, MIB), Reserved::FirstInQueue);
    assert_eq!(memory.reserve(younger, MIB), Reserved::Queued);
    assert!(memory.evicted().is_empty(), "a slow client is not to blame");
    memory.ledger.end(handled, 7 * MIB);
    assert_eq!(memory.reserve(younger, MIB), Reserved::Queued);
    // A request that stops waiting does not block the queue.
    memory.ledger.leave_queue(older);
    assert!(memory.read(younger, MIB));
}

#[test]
fn whole_buffers_are_limited_and_go_to_requests_that_do_not_wait() {
    let mut memory = Memory::new(2 * MIB);
    let [a, b, c, d] = [(); 4].map(|()| memory.begin());
    let allowed = [a, b, c].map(|id| memory.ledger.allocate(id, MIB));
    assert_eq!(allowed, [true, true, false]);
    assert!(memory.read(a, MIB) && memory.read(b, MIB));
    for id in [a, b] {
        memory.ledger.arrived(id);
    }
    assert!(!memory.read(c, MIB));
    assert!(!memory.ledger.allocate(d, MIB), "an older request waits");
    assert!(memory.ledger.allocate(c, MIB));
    memory.ledger.end(c, 0);
    assert_eq!(memory.ledger.allocated, 0);
}

#[test]
fn followers_and_groups_do_not_wait_for_producers_or_for_each_other() {
    let (memory, now) = (RequestMemory::new(MIB), Instant::now());
    let connection = Arc::new(ConnectionHandle::new(now));
    let mut charges = Vec::new();
    for api in [ApiKey::Produce, ApiKey::JoinGroup, ApiKey::Fetch] {
        let [mut first, second] = [(); 2].map(|()| memory.begin(api as i16, &connection, now));
        assert_eq!(first.reserve(MIB, now, Waker::noop()), Reserved::Bytes(MIB));
        first.read(MIB, MIB, Pace::new(now, MIB));
        first.arrived();
        let waiting = second.reserve(MIB, now, Waker::noop());
        assert_eq!(waiting, Reserved::FirstInQueue);
        charges.extend([first, second]);
    }
    assert_eq!(memory.usage().used, MIB);
}
