//! `KeyUpdate`, the only handshake message after the handshake.

/// A message of type `key_update` (RFC 8446, 4.6.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyUpdate {
    /// Only the sender changes its key.
    NotRequested,
    /// The receiver has to change its key, too.
    Requested,
}

impl KeyUpdate {
    /// The only message of a record. Clients send no other handshake messages after the handshake.
    pub(super) fn read(record: &[u8]) -> Option<Self> {
        [Self::NotRequested, Self::Requested]
            .into_iter()
            .find(|update| record == update.message())
    }

    pub(super) fn message(self) -> [u8; 5] {
        const KEY_UPDATE: u8 = 24;
        [KEY_UPDATE, 0, 0, 1, self as u8]
    }
}
