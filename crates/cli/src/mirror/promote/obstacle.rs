//! What the checks of topics and of groups have in common.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_protocol::ids::{Offset, TopicPartition};

/// For this long nothing must have been written to the source.
pub(super) const QUIET: Duration = Duration::from_secs(3);

pub(super) type Ends = BTreeMap<TopicPartition, Option<Offset>>;

/// Why the topics cannot be promoted now.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// The operator has to act.
    Lasting(String),
    /// It can end by itself.
    Passing(String),
    /// The source has not been watched for long enough.
    TooEarly,
}

impl Obstacle {
    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Lasting(text) | Self::Passing(text) => Some(text),
            Self::TooEarly => None,
        }
    }
}
