//! Rate limits for log lines that clients can trigger: one line per second and client address, so that no client can
//! flood the log or hide the lines about other clients.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::net::IpAddr;

use ottla_telemetry::log::Repeats;

/// Addresses are hashed to this many limits, which bounds the number of log lines regardless of the number of addresses.
const LIMITS: usize = 64;
const EVERY_MS: i64 = 1000;

/// The limits for one kind of log line.
#[derive(Debug)]
pub struct RepeatsByPeer([Repeats; LIMITS]);

impl RepeatsByPeer {
    #[expect(clippy::new_without_default, reason = "it initializes statics")]
    pub const fn new() -> Self {
        Self([const { Repeats::new(EVERY_MS) }; LIMITS])
    }

    /// The limit for log lines about `peer`.
    pub fn for_peer(&self, peer: IpAddr) -> &Repeats {
        self.for_cause(peer, ())
    }

    /// Like [`Self::for_peer`], with a separate limit for each cause. Causes must come from a small set, so that a client
    /// cannot multiply its limit.
    pub fn for_cause(&self, peer: IpAddr, cause: impl Hash) -> &Repeats {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let hash = hasher.hash_one((peer.to_canonical(), cause));
        &self.0[hash as usize % LIMITS]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;

    #[test]
    fn a_client_is_limited_over_all_its_connections_and_does_not_hide_others() {
        let lines = RepeatsByPeer::new();
        let pass = |peer: &str| lines.for_peer(peer.parse().unwrap()).pass(Timestamp(0));
        assert_eq!(pass("10.0.0.1"), Some(0));
        assert_eq!(pass("10.0.0.1"), None);
        assert_eq!(pass("::ffff:10.0.0.1"), None);
        let others = (2..100).filter(|host| pass(&format!("10.0.0.{host}")).is_some());
        assert!(others.count() > 32);
    }
}
