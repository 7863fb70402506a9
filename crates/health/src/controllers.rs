//! The voters of a cluster, from the answer to DescribeQuorum.

use std::time::Duration;

use ottla_config::topic_name::CLUSTER_METADATA;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::describe_quorum_response::PartitionData as Log;
use ottla_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

/// A controller that has not caught up for longer is behind or down. It fetches twice a second.
pub const MAX_LAG_MS: i64 = 5000;

/// What is known about the controllers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Controllers {
    /// Nothing.
    #[default]
    Unchecked,
    /// None is active, perhaps with what shows that.
    Inactive(Option<String>),
    /// One is active, and has described these voters. By id.
    Active(Vec<Voter>),
}

/// A controller that votes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voter {
    pub id: i32,
    /// Of its first listener, if the answer has that.
    pub address: Option<String>,
    pub(crate) is_active: bool,
    /// Whether it has not caught up for [`MAX_LAG_MS`].
    pub is_behind: bool,
    /// The committed records of the metadata log that it lacks, if that is known.
    pub lag: Option<i64>,
}

impl Controllers {
    /// See [`Self::heard_between`].
    pub const PROOF_OF_LIFE: Duration = Duration::from_secs(2);

    /// Whether this node is a voter that is not behind.
    pub(super) fn has_caught_up(&self, id: i32) -> bool {
        matches!(self, Self::Active(voters) if voters.iter().any(|it| it.id == id && !it.is_behind))
    }

    /// The request for [`Self::from_quorum`].
    pub fn request() -> DescribeQuorumRequest {
        let topic = TopicData::default()
            .with_topic_name(StrBytes::from_static_str(CLUSTER_METADATA).into())
            .with_partitions(vec![PartitionData::default()]);
        DescribeQuorumRequest::default().with_topics(vec![topic])
    }

    pub fn from_quorum(response: &DescribeQuorumResponse) -> Self {
        let Some(log) = led_log(response) else {
            return Self::Inactive(None);
        };
        // The leader's own entry has its clock, so that ours does not matter.
        let leader = (log.current_voters.iter()).find(|voter| voter.replica_id == log.leader_id);
        let now = leader.map_or(-1, |leader| leader.last_caught_up_timestamp);
        let voters = log.current_voters.iter().map(|voter| {
            let node = (response.nodes.iter()).find(|node| node.node_id == voter.replica_id);
            let listener = node.and_then(|node| node.listeners.first());
            Voter {
                id: voter.replica_id.0,
                address: listener.map(|one| format!("{}:{}", &*one.host, one.port)),
                is_active: voter.replica_id == log.leader_id,
                is_behind: now.saturating_sub(voter.last_caught_up_timestamp) > MAX_LAG_MS,
                lag: (voter.log_end_offset >= 0)
                    .then(|| (log.high_watermark - voter.log_end_offset).max(0)),
            }
        });
        let mut voters: Vec<_> = voters.collect();
        voters.sort_by_key(|voter| voter.id);
        Self::Active(voters)
    }

    /// The voters and observers that the active controller has heard from between two answers, which proves that they run.
    /// The answers must be [`Self::PROOF_OF_LIFE`] apart.
    pub fn heard_between(
        before: &DescribeQuorumResponse,
        after: &DescribeQuorumResponse,
    ) -> Vec<i32> {
        let logs = led_log(before).zip(led_log(after));
        let Some((before, after)) = logs.filter(|(a, b)| a.leader_id == b.leader_id) else {
            return Vec::new();
        };
        let leader = (before.current_voters.iter()).find(|it| it.replica_id == before.leader_id);
        // A fetch that was waiting when its sender died may still be answered.
        let margin = Self::PROOF_OF_LIFE.as_millis() as i64 / 2;
        let since = leader.map_or(i64::MAX, |it| {
            it.last_caught_up_timestamp.saturating_add(margin)
        });
        let nodes = after.current_voters.iter().chain(&after.observers);
        let heard = nodes.filter(|it| it.last_caught_up_timestamp > since);
        heard.map(|it| it.replica_id.0).collect()
    }
}

fn led_log(response: &DescribeQuorumResponse) -> Option<&Log> {
    let mut logs = response.topics.iter().flat_map(|topic| &topic.partitions);
    logs.find(|log| log.error_code == 0 && log.leader_id.0 >= 0)
}

impl Voter {
    /// The word for its state in tables.
    pub const fn word(&self) -> &'static str {
        match (self.is_active, self.is_behind) {
            (true, _) => "active",
            (false, true) => "behind",
            (false, false) => "standby",
        }
    }
}
