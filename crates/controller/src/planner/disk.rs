//! A data directory, and how much it may get.

/// No plan fills a disk beyond this percentage.
pub const MAX_FILL: u8 = 80;

/// More than any disk has, and small enough to be added up.
const UNLIMITED: i64 = 1 << 52;

/// A data directory that works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    /// The size of its file system in bytes, or 0 if that is unknown.
    pub size: u64,
    /// The bytes that it may get. If this is negative, so much has to leave before it gets anything.
    pub room: i64,
    /// Whether it is kept from new replicas.
    pub is_cordoned: bool,
}

impl Disk {
    /// Brokers before Apache Kafka 3.3 do not tell their space.
    pub const UNKNOWN: Self = Self {
        size: 0,
        room: UNLIMITED,
        is_cordoned: false,
    };

    /// A disk that may be filled up to `percent`. Of its `used` bytes, replicas take `own`.
    ///
    /// Other files can have filled it further, as on a developer's machine. Replicas may then take a hundredth of what is
    /// free, because that makes no difference to it.
    pub fn new(size: u64, used: u64, own: u64, percent: u8) -> Self {
        let below_limit = signed(size / 100 * u64::from(percent)) - signed(used);
        let negligible = signed(size.saturating_sub(used) / 100) - signed(own);
        let room = if below_limit < 0 {
            below_limit.max(negligible)
        } else {
            below_limit
        };
        Self {
            size,
            room,
            is_cordoned: false,
        }
    }

    /// Whether it can take a further replica of this size.
    pub fn takes(&self, bytes: u64) -> bool {
        !self.is_cordoned && signed(bytes) <= self.room
    }

    /// Counts a further replica of this size.
    pub fn add(&mut self, bytes: u64) {
        self.room -= signed(bytes);
    }

    /// Counts a replica of this size as gone.
    pub fn remove(&mut self, bytes: u64) {
        self.room += signed(bytes);
    }
}

/// What a broker with these disks may get.
pub(super) fn room(disks: &[Disk]) -> i64 {
    let open = disks.iter().filter(|disk| !disk.is_cordoned);
    let sum = open.map(|disk| disk.room).reduce(i64::saturating_add);
    sum.unwrap_or(-UNLIMITED)
}

pub(super) fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).map_or(UNLIMITED, |bytes| bytes.min(UNLIMITED))
}
