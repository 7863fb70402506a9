//! OttlaMissingDirs, which Apache Kafka does not have: asks a broker which of its replicas wait for a data directory that
//! is missing, and has it give that directory up.

use crate::ids::PartitionIndex;
use crate::schema::{apis, messages};

messages! {
    /// What the broker is to do. By default it only reports.
    OttlaMissingDirsRequest {
        /// Stop waiting, and go on without the records in the missing directories.
        gives_up: bool [0+],
    }

    /// The report of a broker.
    OttlaMissingDirsResponse {
        /// Error code; 0 if there is none.
        error_code: i16 [0+],
        /// The missing directories, in words.
        directories: Vec<String> [0+],
        /// The replicas that were waiting when the request arrived.
        replicas: Vec<WaitingReplica> [0+],
    }

    /// A replica that is offline, because its log may be in a missing directory.
    WaitingReplica {
        /// Topic.
        topic: String [0+],
        /// The partition.
        partition: PartitionIndex [0+],
        /// The other brokers that have a replica of the partition.
        other_replicas: Vec<i32> [0+],
        /// The broker has a log from before it used the missing directory, with which it would go on.
        has_older_log: bool [0+],
    }
}

apis! {
    OttlaMissingDirsRequest => OttlaMissingDirsResponse: key 20110, versions 0-0, flexible 0+;
}
