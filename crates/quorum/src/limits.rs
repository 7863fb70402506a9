//! The limits of a quorum. What exceeds them is refused before anything is changed.

/// Maximum number of nodes in a quorum, with those that are being added.
pub const MAX_VOTERS: usize = 15;
/// Maximum size of an entry in bytes.
pub(crate) const MAX_ENTRY_LEN: usize = 64 << 20;
/// Maximum size of a request in bytes, which a transport has to carry. Responses are below 1 MiB.
pub const MAX_MESSAGE_LEN: usize = MAX_ENTRY_LEN + (1 << 20);
/// Maximum size of a snapshot that is sent to another node, in bytes.
pub(crate) const MAX_SNAPSHOT_LEN: u64 = 64 << 30;
/// Maximum size of an address, a cluster id, or any other text in a message or file, in bytes.
pub const MAX_TEXT_LEN: usize = 1024;
/// Maximum size of [`Contact::details`](crate::Contact::details) in bytes.
pub(crate) const MAX_DETAILS_LEN: usize = 4096;

/// Maximum number of elements of a list in a message, such as entries.
pub(crate) const MAX_LIST_LEN: usize = 256;
/// Entries are sent and written together up to this number of bytes. A larger one goes alone.
pub(crate) const BATCH_LEN: usize = 4 << 20;
/// Number of bytes of a snapshot in one message.
pub(crate) const PIECE_LEN: usize = 1 << 20;
