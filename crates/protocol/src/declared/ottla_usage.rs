//! Version 1 of OttlaStatus: asks a broker what its clients do. It shares no field with version 0, which is in
//! [`ottla_status`](super::ottla_status).

use crate::schema::{apis, messages};

messages! {
    /// Which rows are wanted.
    OttlaUsageRequest {
        /// Only those of this topic, and the rates of its partitions.
        topic: Option<String> [1+],
    }

    /// The table of a broker.
    OttlaUsageResponse {
        /// Error code; 0 if there is none.
        error_code: i16 [1+],
        /// Its rows, in no order.
        rows: Vec<UsageRow> [1+],
        /// Whether rows have lately had to make room for others.
        has_dropped_rows: bool [1+],
        /// The partitions of the topic that producers have written to on this broker in the last seconds.
        partitions: Vec<PartitionRate> [1+],
    }

    /// What one client does in one topic.
    UsageRow {
        /// The name of its principal, or the name that it has claimed in a failed login; empty if there is none.
        user: String [1+],
        /// `client.id`; empty if not set.
        client_id: String [1+],
        /// IP address.
        address: String [1+],
        /// Topic; empty for what concerns no topic.
        topic: String [1+],
        /// Bytes of records that it has written per second, in the last seconds.
        rate_in: f64 [1+],
        /// The same for those that it has read.
        rate_out: f64 [1+],
        /// Bytes of records that it has written since the row was added.
        bytes_in: i64 [1+],
        /// The same for those that it has read.
        bytes_out: i64 [1+],
        /// How long quotas have muted its connections, ms.
        throttled_ms: i64 [1+],
        /// Number of refusals.
        refusals: i64 [1+],
        /// Why it was last refused or throttled.
        reason: String [1+],
        /// A more exact reason for those who may see principals; empty if there is none.
        private_reason: String [1+],
        /// Time since then, ms; -1 if there is no reason.
        reason_age_ms: i64 [1+] = -1,
        /// Time since the row has last changed, ms.
        idle_ms: i64 [1+],
    }

    /// How fast a partition is written.
    PartitionRate {
        /// Partition number.
        index: i32 [1+],
        /// Bytes per second.
        rate_in: f64 [1+],
    }
}

apis! {
    OttlaUsageRequest => OttlaUsageResponse: key 20091, versions 1-1, flexible 0+;
}
