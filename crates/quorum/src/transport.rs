//! How the requests of one voter reach another, which the caller supplies.

use bytes::Bytes;
use futures_util::future::BoxFuture;

/// A kind of traffic. Each should have its own connection, so that a large message cannot delay a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Heartbeats, votes and formation.
    Control,
    /// Entries.
    Log,
    /// Pieces of snapshots.
    Snapshot,
}

/// Why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node answers, but does not have our Raft API.
    #[error("it is not a controller of Ottla")]
    NotOttla,
    /// Anything else, in words for an operator. It is logged whenever the words change.
    #[error("{0}")]
    Failed(String),
}

/// Why a new connection was not established.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    /// The machine answers that nothing listens at the address.
    #[error("it refuses connections")]
    Refused,
    /// Anything else, in words for an operator.
    #[error("{0}")]
    Failed(String),
}

/// Carries requests to other voters.
pub trait Transport: Send + Sync {
    /// Give `request` to [`Quorum::handle`](crate::Quorum::handle) of the node at `address`, and return its response.
    ///
    /// Names must be resolved for each new connection. Calls may overlap, also in one lane, and may be lost or overtake
    /// each other. The voter has its own timeouts, and drops the future after them.
    fn call<'a>(
        &'a self,
        address: &'a str,
        lane: Lane,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CallError>>;

    /// Open a new connection to `address` as a broker would, with its handshake and login, and close it again. A
    /// transport without connections has nothing to try.
    fn try_connection<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<(), ConnectError>> {
        let _ = address;
        Box::pin(async { Ok(()) })
    }
}
