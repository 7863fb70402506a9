//! The default messages of error codes (`Errors.java`), as far as responses include them.

use ottla_protocol::ResponseError;

/// The default message of an error code.
pub fn error_text(error: ResponseError) -> String {
    let text = match error {
        ResponseError::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ResponseError::CoordinatorNotAvailable => "The coordinator is not available.",
        ResponseError::ElectionNotNeeded => "Leader election not needed for topic partition.",
        ResponseError::EligibleLeadersNotAvailable => {
            "Eligible topic partition leaders are not available."
        }
        ResponseError::FencedStateEpoch => {
            "The coordinator rejected the request because the state epoch did not match."
        }
        ResponseError::GroupAuthorizationFailed => "Group authorization failed.",
        ResponseError::InvalidGroupId => "The group id is invalid.",
        ResponseError::InvalidRequest => {
            "This most likely occurs because of a request being malformed by the client library or the message was \
             sent to an incompatible broker. See the broker logs for more details."
        }
        ResponseError::NonEmptyGroup => "The group is not empty.",
        ResponseError::NotCoordinator => "This is not the correct coordinator.",
        ResponseError::PolicyViolation => {
            "Request parameters do not satisfy the configured policy."
        }
        ResponseError::PreferredLeaderNotAvailable => "The preferred leader was not available.",
        ResponseError::ThrottlingQuotaExceeded => "The throttling quota has been exceeded.",
        ResponseError::TopicAuthorizationFailed => "Topic authorization failed.",
        ResponseError::TopicDeletionDisabled => "Topic deletion is disabled.",
        ResponseError::TransactionalIdAuthorizationFailed => {
            "Transactional Id authorization failed."
        }
        ResponseError::UnknownTopicId => "This server does not host this topic ID.",
        ResponseError::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ResponseError::UnsupportedVersion => "The version of API is not supported.",
        other => return other.to_string(),
    };
    text.to_owned()
}
