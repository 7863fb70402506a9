//! Version 1 of OttlaHealth: asks a broker for its list of problems. It shares no field with version 0, which is in
//! [`ottla_health`](super::ottla_health) and has only sentences.

use super::ottla_status::OffsetStatus;
use crate::schema::{apis, messages};

messages! {
    /// What the broker is to report.
    OttlaProblemsRequest {
        /// Its problems.
        lists_problems: bool [1+],
        /// What it knows that may keep consumers at these committed offsets.
        stalls: Vec<OffsetStatus> [1+],
    }

    /// The report of a broker.
    OttlaProblemsResponse {
        /// Error code; 0 if there is none.
        error_code: i16 [1+],
        /// Its `node.id`, which shows where an advertised address leads.
        node_id: i32 [1+] = -1,
        /// Its problems, the worst first.
        problems: Vec<ListedProblem> [1+],
        /// The brokers that have told it why their disks keep them out of the cluster.
        absent: Vec<AbsentBroker> [1+],
        /// The partitions of `stalls` that it leads.
        partitions: Vec<StalledPartition> [1+],
        /// The open transactions that it coordinates and that include a partition of `stalls`.
        transactions: Vec<OpenTransaction> [1+],
        /// Its version of Ottla.
        release: String [1+] tag 0,
        /// Those of the nodes that are only controllers, as far as it is connected to them.
        controller_releases: Vec<NodeRelease> [1+] tag 1,
    }

    /// The version of Ottla that a node runs.
    NodeRelease {
        /// Its `node.id`.
        node_id: i32 [1+],
        /// The version, such as `1.2.3`.
        release: String [1+],
    }

    /// A problem of a node. Kinds and subjects are names, so that a later release can add more.
    ListedProblem {
        /// Its kind, such as `disk_full`.
        kind: String [1+],
        /// `problem`, `warning`, `unknown` or `note`.
        severity: String [1+],
        /// Whether clients are affected or data is in danger.
        is_urgent: bool [1+],
        /// What it is about, such as `directory`.
        subject_type: String [1+],
        /// The name of that.
        subject: String [1+],
        /// What is wrong.
        text: String [1+],
        /// The figures or the error.
        detail: String [1+],
        /// What to do.
        advice: String [1+],
        /// The principal of the client that it is about.
        principal: Option<String> [1+],
        /// What has happened, in sentences.
        evidence: Vec<String> [1+],
        /// The committed offsets that it is about.
        offsets: Vec<OffsetStatus> [1+],
        /// If it stands for problems that were only counted, their number.
        unlisted: i64 [1+] tag 0,
        /// The topics that `text` and `advice` name. Null if they may name any, as those of 0.4.0 do.
        topics: Option<Vec<String>> [1+] tag 1 = None,
    }

    /// A broker that has left the cluster because of a disk.
    AbsentBroker {
        /// Its `node.id`.
        node_id: i32 [1+],
        /// What it has said.
        reason: String [1+],
    }

    /// What the leader knows of a partition in which a group does not get further.
    StalledPartition {
        /// Topic.
        topic: String [1+],
        /// Partition number.
        partition: i32 [1+],
        /// The committed offset that was asked about.
        committed: i64 [1+],
        /// What a consumer with `read_committed` gets there: [`NEXT_RECORD`] or another of the `NEXT_` constants.
        next: i8 [1+],
        /// The first offset of its oldest open transaction; -1 if there is none.
        first_open_offset: i64 [1+] = -1,
        /// The producer of that transaction.
        producer_id: i64 [1+] = -1,
        /// The first offset on the leader's disk. Earlier ones are in the remote tier.
        local_start_offset: i64 [1+],
        /// Whether some records of the leader cannot be read.
        is_damaged: bool [1+],
    }

    /// A transaction on its coordinator.
    OpenTransaction {
        /// `transactional.id`.
        id: String [1+],
        /// The id of its producer.
        producer_id: i64 [1+],
        /// The client id and the address of that producer, in words; empty if they are unknown.
        client: String [1+],
        /// How long it has been open, ms.
        open_ms: i64 [1+],
        /// `transaction.timeout.ms`.
        timeout_ms: i32 [1+],
    }
}

/// The leader cannot tell, or the record may have been behind a transaction until a moment ago.
pub const NEXT_UNKNOWN: i8 = 0;
/// There is a record that the consumer could have read.
pub const NEXT_RECORD: i8 = 1;
/// Only markers and aborted records lie before the last stable offset.
pub const NEXT_NOTHING: i8 = 2;
/// There are records to read, but compaction has left a gap at or next to the offset.
pub const NEXT_COMPACTED: i8 = 3;
/// The offset is below the start of the log.
pub const NEXT_DELETED: i8 = 4;

apis! {
    OttlaProblemsRequest => OttlaProblemsResponse: key 20095, versions 1-1, flexible 0+;
}
