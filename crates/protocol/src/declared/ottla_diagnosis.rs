//! Versions 1 and 2 of OttlaHealth. Version 1 is that of [`ottla_problems`](super::ottla_problems), byte by byte.
//! Version 2 adds the facts that the reader needs to find a common cause, which version 1 has only in the problems' texts.
//!
//! Nodes of 0.4.0 use tag 0 of the request and tags 3, 7 and 8 of the response, so these must not get another meaning.

use super::ottla_problems::{
    AbsentBroker, ListedProblem, NodeRelease, OpenTransaction, StalledPartition,
};
use super::ottla_status::OffsetStatus;
use crate::schema::{apis, messages};

messages! {
    /// What the node is to report.
    OttlaDiagnosisRequest {
        /// Its problems.
        lists_problems: bool [1+],
        /// What it knows that may keep consumers at these committed offsets.
        stalls: Vec<OffsetStatus> [1+],
    }

    /// The report of a node.
    OttlaDiagnosisResponse {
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
        /// The facts of those `problems` that have one. Null in version 1.
        facts: Option<Vec<ProblemFact>> [2+],
        /// Its version of Ottla.
        release: String [1+] tag 0,
        /// Those of the nodes that are only controllers, as far as it is connected to them.
        controller_releases: Vec<NodeRelease> [1+] tag 1,
        /// Whether it is a single node, whose controller has no listener.
        is_single_node: bool [2+] tag 2,
        /// What the consumers of `stalls` do in those partitions, as far as it can tell.
        consumers: Vec<StalledConsumer> [2+] tag 4,
        /// The id of its cluster. It is sent with `problems`.
        cluster_id: String [2+] tag 5,
        /// The brokers that are registered in its metadata. They are sent with `problems`.
        registered_brokers: Vec<i32> [2+] tag 6,
    }

    /// How a consumer fetches a partition in which its group is stalled.
    StalledConsumer {
        /// The id of the broker that has seen this.
        broker: i32 [2+],
        /// The topic.
        topic: String [2+],
        /// The index of the partition.
        partition: i32 [2+],
        /// Its `client.id`.
        client_id: String [2+],
        /// One of the constants `FETCHES_*`. Readers ignore other values.
        behavior: i8 [2+],
        /// The offset of its last fetch.
        offset: i64 [2+],
        /// The time since that fetch, ms.
        idle_ms: i64 [2+],
        /// Only 0.4.0 sends this: the batch at the committed offset, in words.
        batch: String [2+],
    }

    /// What a problem means for the connections between nodes.
    ProblemFact {
        /// The index of the problem.
        problem: i32 [2+],
        /// [`REFUSED_LINK`] or [`INVALID_CERTIFICATE`]. Readers ignore other types.
        fact_type: i8 [2+],
        /// The ends of a refused link whose ids are known. The first knows the reason best.
        nodes: Vec<i32> [2+],
        /// Whether that link leads to a broker, and not to a controller.
        is_to_broker: bool [2+],
        /// The listener of that link.
        listener: String [2+],
    }
}

/// One node refuses the login, the certificate or the requests of another.
pub const REFUSED_LINK: i8 = 1;
/// The certificate of a listener between nodes is not valid.
pub const INVALID_CERTIFICATE: i8 = 2;

/// The consumer goes on to later records.
pub const FETCHES_ON: i8 = 1;
/// It has stopped fetching, although there are more records.
pub const FETCHES_NO_MORE: i8 = 2;
/// It keeps getting the same records.
pub const FETCHES_AGAIN: i8 = 3;
/// Only 0.4.0 sends this: it keeps asking, but other partitions fill its responses.
pub const FETCHES_IN_VAIN: i8 = 4;
/// It has never asked this leader for the partition.
pub const FETCHES_NEVER: i8 = 5;
/// Only 0.4.0 sends this: it has stopped fetching this partition, but not others.
pub const FETCHES_OTHERS: i8 = 7;
/// Only 0.4.0 sends this: it keeps asking, but its limit for the partition is below the size of the next batch.
pub const FETCHES_TOO_LITTLE: i8 = 9;

apis! {
    OttlaDiagnosisRequest => OttlaDiagnosisResponse: key 20095, versions 1-2, flexible 0+;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::declared::ottla_problems::{OttlaProblemsRequest, OttlaProblemsResponse};
    use crate::schema::Message;

    fn in_version_1<M: Message>() -> Vec<(&'static str, Option<u32>)> {
        let fields = M::FIELDS.iter().filter(|field| field.since <= 1);
        fields.map(|field| (field.name, field.tag)).collect()
    }

    #[test]
    fn version_1_has_the_released_fields() {
        assert_eq!(
            in_version_1::<OttlaDiagnosisRequest>(),
            in_version_1::<OttlaProblemsRequest>()
        );
        assert_eq!(
            in_version_1::<OttlaDiagnosisResponse>(),
            in_version_1::<OttlaProblemsResponse>()
        );
    }
}
