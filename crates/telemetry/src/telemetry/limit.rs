//! How full the limits are that all clients share (`docs/limits.md`). Every limit has the same two series, so that one
//! alert covers them all.

use super::{Name, Page};

/// The state of one limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitUsage {
    /// What is in use.
    pub used: usize,
    /// The use from which on clients are refused or have to wait.
    pub capacity: usize,
}

impl LimitUsage {
    /// Adds the series of the limit called `limit`, whose name ends with `_bytes` unless it is a number of things.
    pub fn write(self, limit: &str, page: &mut Page) {
        page.integer(Name::LimitUsed, &[limit], self.used as u64);
        page.integer(Name::LimitCapacity, &[limit], self.capacity as u64);
    }
}
