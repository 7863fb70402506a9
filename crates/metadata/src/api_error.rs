//! The error of one resource in a request, and the default messages of error codes (`Errors.java`).

use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;

/// An error of one topic or resource of a request (`ApiError`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The error.
    pub error: ResponseError,
    /// Details beyond the error code, if any.
    pub message: Option<String>,
}

impl ApiError {
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self {
            error,
            message: Some(message.into()),
        }
    }

    /// Use the default message of the error code.
    pub fn with_default_message(error: ResponseError) -> Self {
        Self {
            error,
            message: Some(error_text(error)),
        }
    }

    /// Without a message, as in Kafka where an exception has none.
    pub fn without_message(error: ResponseError) -> Self {
        Self {
            error,
            message: None,
        }
    }

    /// The message as responses have it.
    pub fn text(&self) -> Option<StrBytes> {
        self.message.clone().map(StrBytes::from_string)
    }
}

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
