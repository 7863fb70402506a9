//! OttlaRaft, which Apache Kafka does not have: a message from one voter of Ottla to another.

use crate::schema::{Blob, apis, messages};

messages! {
    /// Carries a message to a voter.
    OttlaRaftRequest {
        /// The message, in the encoding of the quorum.
        message: Blob [0+],
    }

    /// The answer of the voter.
    OttlaRaftResponse {
        /// Error code; 0 if there is none.
        error_code: i16 [0+],
        /// Why the message is refused.
        error_message: Option<String> [0+] = None,
        /// The answer, in the encoding of the quorum.
        message: Blob [0+],
    }
}

apis! {
    OttlaRaftRequest => OttlaRaftResponse: key 20079, versions 0-0, flexible 0+;
}
