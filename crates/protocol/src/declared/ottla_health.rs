//! OttlaHealth, which Apache Kafka does not have: asks a broker for its clock, and for the state of its replicas. Brokers
//! send it to each other, and `ottla cluster` sends it to all of them.

use crate::ids::{BrokerId, Offset, PartitionIndex, TopicId};
use crate::schema::{apis, messages};

messages! {
    /// What the broker is to do before it reports. By default it only reports.
    OttlaHealthRequest {
        /// Begin to scrub all logs now.
        starts_scrub: bool [0+],
        /// Places at which the broker has sent a follower a corrupt batch.
        suspects: Vec<SuspectOffset> [0+],
        /// Look for offline replicas, which takes a pass over all partitions.
        lists_offline: bool [0+] tag 0,
        /// The broker that asks, if it has something to say about its disks.
        disk_reports: Vec<DiskReport> [0+] tag 10,
    }

    /// What a broker says about its disks.
    DiskReport {
        /// The broker.
        broker_id: BrokerId [0+],
        /// Why commits should not wait for it, in words; empty if they may again.
        problem: String [0+],
    }

    /// A place in a log.
    SuspectOffset {
        /// Id of the topic.
        topic_id: TopicId [0+],
        /// The partition.
        partition: PartitionIndex [0+],
        /// The offset.
        offset: Offset [0+],
    }

    /// The report of a broker.
    OttlaHealthResponse {
        /// Error code; 0 if there is none.
        error_code: i16 [0+],
        /// Its clock, in ms since the epoch.
        now_ms: i64 [0+],
        /// Its damaged replicas, a slow disk and a wrong clock, in words.
        problems: Vec<String> [0+],
        /// Number of its replicas that are damaged.
        damaged_replicas: i64 [0+],
        /// Number of segments that it has repaired since its start.
        mended_segments: i64 [0+],
        /// Bytes that the current pass of its scrubber has read since the broker's start.
        scrubbed_bytes: i64 [0+],
        /// Bytes that this pass still has to read; -1 if there is no pass.
        unscrubbed_bytes: i64 [0+] = -1,
        /// Time since the end of the last pass, ms; -1 if that is unknown.
        since_scrub_ms: i64 [0+] = -1,
        /// What is doubtful about its settings, in words.
        warnings: Vec<String> [0+] tag 0,
        /// What it waits for, if it has not started or has no active controller; else empty.
        waits_for: String [0+] tag 1,
        /// Its offline replicas in words, if they were asked for; else empty.
        offline: String [0+] tag 2,
        /// The typical time of a flush on its slowest disk, µs; -1 if that is unknown.
        flush_us: i64 [0+] tag 10 = -1,
        /// How long the current flush on one of its disks has waited, ms.
        stalled_ms: i64 [0+] tag 11,
        /// The problems that brokers have told it. One whose disk hangs cannot be asked itself.
        slow_brokers: Vec<DiskReport> [0+] tag 12,
    }
}

apis! {
    OttlaHealthRequest => OttlaHealthResponse: key 20095, versions 0-0, flexible 0+;
}
