//! The statuses of a heartbeat response, which tell a member why it does not process everything.

use ottla_protocol::declared::streams_group_heartbeat::Status;

use super::topology::TopologyError;

/// A status, with Kafka's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::group) enum StatusCode {
    /// The group runs a newer topology than this member.
    StaleTopology = 0,
    /// Topics that the application reads do not exist.
    MissingSourceTopics = 1,
    /// Topics have the wrong number of partitions.
    IncorrectlyPartitionedTopics = 2,
    /// Internal topics do not exist yet; they are being created.
    MissingInternalTopics = 3,
    /// A member asked all others to shut down.
    ShutdownApplication = 4,
    /// Tasks are assigned later, when more members have joined or the assignment interval has passed.
    AssignmentDelayed = 5,
    /// The member lacks tags that the group is configured to use.
    MissingClientTags = 6,
}

impl StatusCode {
    /// The status with a text for the log of the client.
    pub(in crate::group) fn with(self, detail: impl Into<String>) -> Status {
        Status {
            status_code: self as i8,
            status_detail: detail.into(),
        }
    }
}

/// The status for a topology whose tasks cannot be assigned; an invalid one is an error instead.
pub(super) fn topology_status(error: &TopologyError) -> Option<Status> {
    let (code, detail) = match error {
        TopologyError::Invalid(_) => return None,
        TopologyError::MissingSourceTopics(detail) => (StatusCode::MissingSourceTopics, detail),
        TopologyError::IncorrectlyPartitionedTopics(detail) => {
            (StatusCode::IncorrectlyPartitionedTopics, detail)
        }
    };
    Some(code.with(detail))
}
