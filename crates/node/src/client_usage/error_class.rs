//! What an error code means for the client that gets it: whose fault it is, and when it is reported. No I/O.
//!
//! A code that is not named here is still reported. Only those of [`is_about_existence`] and [`is_expected`] never are.

use ottla_protocol::ResponseError as E;
use ottla_telemetry::problem::streak::Pattern;

use super::refusal::Cause;

/// What a client uses an API for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Write,
    Read,
    /// Joining a classic group, and staying in it.
    ClassicMembership,
    /// Anything else that goes to the coordinator of its group or its transactions.
    Coordination,
    /// Finding the brokers, which any of them can answer.
    Discovery,
    /// An admin request that changes nothing.
    Inquiry,
    Change,
}

impl Work {
    pub fn from_api(api: &str) -> Self {
        match api {
            "Produce" => Self::Write,
            "Fetch"
            | "ListOffsets"
            | "OffsetForLeaderEpoch"
            | "ShareFetch"
            | "ShareAcknowledge" => Self::Read,
            "JoinGroup" | "SyncGroup" | "Heartbeat" => Self::ClassicMembership,
            "ConsumerGroupHeartbeat"
            | "ShareGroupHeartbeat"
            | "StreamsGroupHeartbeat"
            | "OffsetCommit"
            | "OffsetFetch"
            | "InitProducerId"
            | "AddPartitionsToTxn"
            | "AddOffsetsToTxn"
            | "TxnOffsetCommit"
            | "EndTxn" => Self::Coordination,
            "Metadata" | "FindCoordinator" | "ApiVersions" | "SaslHandshake" => Self::Discovery,
            _ if api.contains("Describe")
                || api.starts_with("List")
                || api.starts_with("Ottla") =>
            {
                Self::Inquiry
            }
            _ => Self::Change,
        }
    }

    /// Whether a retry comes back to the same node, which then sees it succeed.
    fn has_one_address(self) -> bool {
        !matches!(self, Self::Discovery | Self::Inquiry | Self::Change)
    }
}

/// Whether the error only tells an admin client that something exists, or that it does not. Idempotent scripts expect that.
fn is_about_existence(api: &str, work: Work, error: E) -> bool {
    match error {
        E::TopicAlreadyExists | E::TransactionalIdNotFound | E::DelegationTokenNotFound => true,
        E::UnknownTopicOrPartition | E::UnknownTopicId => {
            work == Work::Inquiry || api.contains("Delete")
        }
        // Tools try the APIs for the other types of groups first.
        E::GroupIdNotFound => matches!(api, "DescribeGroups" | "DeleteGroups" | "OffsetDelete"),
        _ => false,
    }
}

/// Whether the error is a step of the protocol, or an answer that monitoring tools get all the time.
fn is_expected(api: &str, work: Work, error: E) -> bool {
    let is_admin = matches!(work, Work::Inquiry | Work::Change);
    match error {
        E::MemberIdRequired
        | E::OperationNotAttempted
        | E::DuplicateSequenceNumber
        | E::ElectionNotNeeded
        | E::NoReassignmentInProgress
        | E::ResourceNotFound
        | E::DuplicateVoter
        | E::VoterNotFound => true,
        E::GroupIdNotFound => is_admin || api == "OffsetFetch",
        E::UnsupportedVersion => work == Work::Inquiry || api == "ApiVersions",
        E::DelegationTokenAuthDisabled
        | E::DelegationTokenRequestNotAllowed
        | E::KafkaStorageError => work == Work::Inquiry,
        // The member is gone either way.
        _ => api == "LeaveGroup" && !is_denial(error),
    }
}

/// Whether the client lacks a permission.
pub fn is_denial(error: E) -> bool {
    matches!(
        error,
        E::TopicAuthorizationFailed
            | E::GroupAuthorizationFailed
            | E::ClusterAuthorizationFailed
            | E::TransactionalIdAuthorizationFailed
    )
}

/// Whether the error says that a transactional id has a newer epoch than the producer.
pub fn is_fencing(error: E) -> bool {
    matches!(error, E::ProducerFenced | E::InvalidProducerEpoch)
}

/// Whether the error says that another broker is the leader or the coordinator.
pub fn is_redirect(error: E) -> bool {
    matches!(error, E::NotLeaderOrFollower | E::NotCoordinator)
}

/// Whether the error shows a fault in the state that the client keeps. A success in between does not disprove that.
pub(super) fn is_of_client_state(api: &str, error: E) -> bool {
    match error {
        E::OutOfOrderSequenceNumber | E::InvalidTxnState | E::TransactionAbortable => {
            api == "Produce"
        }
        E::InvalidFetchSessionEpoch | E::InvalidShareSessionEpoch => true,
        _ => false,
    }
}

/// Whether a healthy client always recovers from the error on the same node. Many libraries treat it as fatal instead.
pub(super) fn needs_recovery(api: &str, error: E) -> bool {
    match error {
        E::OffsetOutOfRange => api == "Fetch",
        E::StaleMemberEpoch | E::UnstableOffsetCommit => api == "OffsetFetch",
        E::OutOfOrderSequenceNumber
        | E::UnknownProducerId
        | E::InvalidTxnState
        | E::TransactionAbortable
        | E::GroupIdNotFound => true,
        _ => false,
    }
}

/// The cause of an error, as far as its code tells, and how it behaves. `None` if it is expected.
pub fn classify(api: &str, error: E) -> Option<(Cause, Pattern)> {
    let work = Work::from_api(api);
    if is_about_existence(api, work, error) || is_expected(api, work, error) {
        return None;
    }
    let retried = if work.has_one_address() {
        Pattern::Retried
    } else {
        Pattern::Redirected
    };
    if work == Work::Write
        && let Some(cause) = batch_cause(error)
    {
        return Some((cause, Pattern::Refused));
    }
    Some(match error {
        // Other APIs have these codes for conditions that pass.
        E::InvalidUpdateVersion if api == "UpdateFeatures" => (Cause::Request, Pattern::Refused),
        E::OffsetOutOfRange if api == "DeleteRecords" => (Cause::Request, Pattern::Refused),

        E::ProducerFenced
        | E::InvalidProducerEpoch
        | E::FencedInstanceId
        | E::StreamsTopologyFenced => (Cause::Request, Pattern::Fenced),

        E::NotLeaderOrFollower
        | E::NotCoordinator
        | E::FencedLeaderEpoch
        | E::UnknownTopicId
        | E::InconsistentTopicId
        | E::RebootstrapRequired
        | E::NonEmptyGroup
        | E::GroupSubscribedToTopic
        | E::ReassignmentInProgress => (Cause::Request, Pattern::Redirected),
        E::NotController
        | E::UnknownLeaderEpoch
        | E::LeaderNotAvailable
        | E::PreferredLeaderNotAvailable => (Cause::Cluster, Pattern::Redirected),

        E::OffsetOutOfRange
        | E::UnknownTopicOrPartition
        | E::IllegalGeneration
        | E::UnknownMemberId
        | E::RebalanceInProgress
        | E::FencedMemberEpoch
        | E::StaleMemberEpoch
        | E::GroupIdNotFound
        | E::OutOfOrderSequenceNumber
        | E::UnknownProducerId
        | E::InvalidTxnState
        | E::TransactionAbortable
        | E::UnstableOffsetCommit
        | E::ThrottlingQuotaExceeded
        | E::FetchSessionIdNotFound
        | E::InvalidFetchSessionEpoch
        | E::FetchSessionTopicIdError
        | E::ShareSessionNotFound
        | E::InvalidShareSessionEpoch
        | E::ShareSessionLimitReached
        | E::UnknownSubscriptionId
        // Apache Kafka's brokers get these in a healthy cluster.
        | E::StaleBrokerEpoch
        | E::InvalidUpdateVersion
        | E::IneligibleReplica
        | E::NewLeaderElected
        | E::DuplicateBrokerRegistration
        | E::BrokerIdNotRegistered
        | E::SnapshotNotFound
        | E::FencedStateEpoch
        | E::TransactionCoordinatorFenced
        | E::OffsetMovedToTieredStorage => (Cause::Request, retried),

        E::UnknownServerError if !work.has_one_address() => (Cause::Cluster, Pattern::Refused),
        E::UnknownServerError | E::BrokerNotAvailable | E::ConcurrentTransactions => {
            (Cause::Cluster, retried)
        }
        _ if error.is_retriable() => (Cause::Cluster, retried),
        _ => (Cause::Request, Pattern::Refused),
    })
}

fn batch_cause(error: E) -> Option<Cause> {
    match error {
        E::MessageTooLarge | E::RecordListTooLarge => Some(Cause::TooLarge),
        E::InvalidTimestamp => Some(Cause::Timestamp),
        E::InvalidRecord
        | E::CorruptMessage
        | E::UnsupportedCompressionType
        | E::InvalidRequiredAcks => Some(Cause::InvalidBatch),
        E::InvalidTopicException => Some(Cause::ReadOnly),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_failovers_and_rebalances_end_with_a_success() {
        for (api, error) in [
            ("Produce", E::NotLeaderOrFollower),
            ("Produce", E::NotEnoughReplicas),
            ("Produce", E::OutOfOrderSequenceNumber),
            ("Fetch", E::FencedLeaderEpoch),
            ("Fetch", E::FetchSessionIdNotFound),
            ("Fetch", E::OffsetOutOfRange),
            ("Heartbeat", E::RebalanceInProgress),
            ("OffsetCommit", E::IllegalGeneration),
            ("OffsetCommit", E::StaleMemberEpoch),
            ("JoinGroup", E::CoordinatorLoadInProgress),
            ("AddPartitionsToTxn", E::ConcurrentTransactions),
            ("CreateTopics", E::RequestTimedOut),
        ] {
            let (_, pattern) = classify(api, error).unwrap();
            assert!(pattern.ends_with_success(), "{api} {error}");
        }
    }

    #[test]
    fn idempotent_scripts_get_expected_errors_and_a_code_of_the_future_is_reported() {
        for (api, error) in [
            ("CreateTopics", E::TopicAlreadyExists),
            ("DeleteTopics", E::UnknownTopicOrPartition),
            ("DeleteGroups", E::GroupIdNotFound),
            ("ConsumerGroupDescribe", E::GroupIdNotFound),
            ("DescribeDelegationToken", E::DelegationTokenAuthDisabled),
        ] {
            assert_eq!(classify(api, error), None, "{api} {error}");
        }
        let refused = Some((Cause::Request, Pattern::Refused));
        assert_eq!(classify("CreateTopics", E::InvalidPartitions), refused);
        assert_eq!(classify("CreateAcls", E::SecurityDisabled), refused);
        assert_eq!(classify("UpdateFeatures", E::InvalidUpdateVersion), refused);
        assert_eq!(classify("Produce", E::Unknown(999)), refused);
        assert!(classify("CreatePartitions", E::UnknownTopicOrPartition).is_some());
        assert!(classify("ElectLeaders", E::PreferredLeaderNotAvailable).is_some());
    }
}
