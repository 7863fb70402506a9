//! OttlaOpenTransactions, which Apache Kafka does not have: the leader of partitions asks a broker which of their open
//! transactions its coordinators will end. Unlike the answer to ListTransactions, this one does not depend on ACLs, and says
//! which coordinators it covers. So the answers of all brokers can prove that a transaction hangs.

use crate::ids::PartitionIndex;
use crate::schema::{apis, messages};

messages! {
    /// The question.
    OttlaOpenTransactionsRequest {
        /// The transactions to look for.
        transactions: Vec<PartitionTransaction> [0+],
    }

    /// A transaction that is open in a partition.
    PartitionTransaction {
        /// Topic.
        topic: String [0+],
        /// The partition.
        partition: PartitionIndex [0+],
        /// Producer id.
        producer_id: i64 [0+],
    }

    /// The answer of a broker.
    OttlaOpenTransactionsResponse {
        /// Error code; 0 if there is none.
        error_code: i16 [0+],
        /// The partitions of `__transaction_state` whose coordinators have answered.
        coordinators: Vec<i32> [0+],
        /// The transactions that they know, by their index in the request.
        known: Vec<i32> [0+],
    }
}

apis! {
    OttlaOpenTransactionsRequest => OttlaOpenTransactionsResponse: key 20117, versions 0-0, flexible 0+;
}
