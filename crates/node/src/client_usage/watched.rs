//! Which clients have a streak that a success would end. The successes of all others cost one atomic load while no
//! client has one, and otherwise a hash of the client id.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use super::stable_words;

const SLOTS: usize = 1024;

/// Counts the streaks by a hash of their client. Clients that share a slot only pay for a lookup that finds nothing.
#[derive(Debug)]
pub(super) struct Watched {
    total: AtomicU32,
    slots: [AtomicU32; SLOTS],
}

/// Keeps a client watched until it is dropped.
#[derive(Debug)]
pub(super) struct Watch(Arc<Watched>, usize);

impl Default for Watched {
    fn default() -> Self {
        Self {
            total: AtomicU32::new(0),
            slots: [const { AtomicU32::new(0) }; SLOTS],
        }
    }
}

impl Watched {
    #[inline]
    pub(super) fn contains(&self, client_id: &str, address: IpAddr) -> bool {
        self.total.load(Ordering::Relaxed) > 0
            && self.slots[slot_of(client_id, address)].load(Ordering::Relaxed) > 0
    }

    pub(super) fn watch(self: &Arc<Self>, client_id: &str, address: IpAddr) -> Watch {
        let slot = slot_of(client_id, address);
        self.total.fetch_add(1, Ordering::Relaxed);
        self.slots[slot].fetch_add(1, Ordering::Relaxed);
        Watch(Arc::clone(self), slot)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.0.slots[self.1].fetch_sub(1, Ordering::Relaxed);
        self.0.total.fetch_sub(1, Ordering::Relaxed);
    }
}

fn slot_of(client_id: &str, address: IpAddr) -> usize {
    let address = match address {
        IpAddr::V4(address) => address.to_bits(),
        IpAddr::V6(address) => address.to_bits() as u32,
    };
    let add = |hash: u32, byte: &u8| hash.wrapping_mul(31).wrapping_add((*byte).into());
    stable_words(client_id).flatten().fold(address, add) as usize % SLOTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_watched_as_long_as_one_of_its_streaks_exists() {
        let watched = Arc::new(Watched::default());
        let address = IpAddr::from([10, 0, 0, 1]);
        let mapped = "::ffff:10.0.0.1".parse().unwrap();
        let mut watches = vec![watched.watch("a", address), watched.watch("a", address)];
        while !watches.is_empty() {
            assert!(watched.contains("a", mapped) && !watched.contains("b", address));
            watches.pop();
        }
        assert!(!watched.contains("a", address));
    }
}
