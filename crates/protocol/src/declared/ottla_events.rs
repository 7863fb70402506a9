//! OttlaEvents, which Apache Kafka does not have: asks a node for the recent events that it knows. Brokers send it to each
//! other and to the controllers, and keep copies. The commands send it too.

use crate::schema::{apis, messages};

messages! {
    /// Which events are wanted.
    OttlaEventsRequest {
        /// The events that the sender has already.
        known: Vec<KnownEvents> [0+],
        /// Only the rebalances of this group.
        rebalances_of: Option<String> [0+],
    }

    /// The events of one process, up to a number.
    KnownEvents {
        /// The process.
        process: i64 [0+],
        /// The highest number.
        number: i64 [0+],
    }

    /// The events of a node.
    OttlaEventsResponse {
        /// Error code; 0 if there is none.
        error_code: i16 [0+],
        /// Its own events, and its copies of those of others.
        events: Vec<Event> [0+],
    }

    /// Something that has happened in a cluster.
    Event {
        /// The node that has recorded it.
        node: i32 [0+],
        /// A random number that stands for the process of that node.
        process: i64 [0+],
        /// Counts the events of that process, from 1.
        number: i64 [0+],
        /// When it was recorded, in ms since the epoch.
        time_ms: i64 [0+],
        /// `change`, `rebalance` or `cluster`.
        kind: String [0+],
        /// What has happened, in a few fixed words.
        action: String [0+],
        /// Whether it is a fault.
        is_warning: bool [0+],
        /// Whether the text names principals or settings of brokers.
        is_private: bool [0+],
        /// What has happened, in full. It begins in lower case, and has no full stop.
        text: String [0+],
        /// The topic that it is about.
        topic: Option<String> [0+],
        /// The group that it is about.
        group: Option<String> [0+],
        /// The client that has asked for it.
        client: Option<EventClient> [0+],
        /// The value before a change of one value.
        before: Option<String> [0+],
        /// The value after it.
        after: Option<String> [0+],
        /// How long it took, ms; -1 if it has no duration.
        duration_ms: i64 [0+] = -1,
    }

    /// Who has asked for a change.
    EventClient {
        /// Its principal, with `User:`.
        principal: String [0+],
        /// `client.id`; empty if it has none.
        id: String [0+],
        /// Its IP address.
        address: String [0+],
    }
}

apis! {
    OttlaEventsRequest => OttlaEventsResponse: key 20101, versions 0-0, flexible 0+;
}
