//! Where the replicas of a cluster are, and how large they are.

use std::collections::BTreeMap;

use ottla_client::{Client, ClientError, broker_ids, check, topic_partition};
use ottla_controller::planner::Broker;
use ottla_protocol::declared::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult};
use ottla_protocol::ids::TopicPartition;
use ottla_protocol::messages::{BrokerId, DescribeClusterRequest, MetadataResponse};

use crate::connect::CommandError;
use crate::log_dirs;
use crate::log_dirs::CORDONS;

/// The metadata of all topics.
pub(super) struct Layout {
    /// The brokers that are running, by id.
    pub(super) brokers: Vec<Broker>,
    pub(super) partitions: BTreeMap<TopicPartition, Placed>,
}

/// The brokers of a partition.
pub(super) struct Placed {
    /// Negative if there is none.
    pub(super) leader: i32,
    pub(super) replicas: Vec<i32>,
    pub(super) in_sync: Vec<i32>,
}

impl Placed {
    fn is_whole(&self) -> bool {
        self.leader >= 0 && self.in_sync.len() >= self.replicas.len()
    }
}

impl Layout {
    pub(super) async fn read(client: &Client) -> Result<Self, ClientError> {
        Ok(Self::from_metadata(&client.metadata(None, false).await?))
    }

    /// Whether some replica is not in sync.
    pub(super) fn lacks_replicas(&self) -> bool {
        self.partitions.values().any(|it| !it.is_whole())
    }

    /// Take the partitions that have had replicas out of sync from a `newer` layout, if they have none there.
    pub(super) fn adopt_recovered(&mut self, mut newer: Self) {
        for (id, placed) in self.partitions.iter_mut().filter(|(_, it)| !it.is_whole()) {
            if let Some(recovered) = newer.partitions.remove(id).filter(Placed::is_whole) {
                *placed = recovered;
            }
        }
    }

    pub(super) fn from_metadata(metadata: &MetadataResponse) -> Self {
        let mut partitions = BTreeMap::new();
        for topic in &metadata.topics {
            let name = topic.name.clone().unwrap_or_default();
            for one in &topic.partitions {
                let placed = Placed {
                    leader: one.leader_id.0,
                    replicas: broker_ids(&one.replica_nodes),
                    in_sync: broker_ids(&one.isr_nodes),
                };
                partitions.insert(topic_partition(&name, one.partition_index), placed);
            }
        }
        Self {
            brokers: running_brokers(metadata),
            partitions,
        }
    }

    pub(super) fn is_running(&self, id: i32) -> bool {
        self.brokers.iter().any(|broker| broker.id == id)
    }

    pub(super) fn replicas_on(&self, id: i32) -> usize {
        let all = self.partitions.values();
        all.filter(|placed| placed.replicas.contains(&id)).count()
    }

    /// Fails for a broker that seems to be mistyped.
    pub(super) fn check_known<'a>(
        &self,
        mut ids: impl Iterator<Item = &'a i32>,
    ) -> Result<(), CommandError> {
        match ids.find(|id| !self.is_running(**id) && self.replicas_on(**id) == 0) {
            Some(id) => Err(CommandError::Failed(format!(
                "broker {id} is not running and has no replicas; `ottla cluster status` shows the brokers"
            ))),
            None => Ok(()),
        }
    }

    /// The names of the topics, in order.
    pub(super) fn topics(&self) -> Vec<String> {
        let mut names = Vec::new();
        for partition in self.partitions.keys() {
            if names.last() != Some(&partition.topic) {
                names.push(partition.topic.clone());
            }
        }
        names
    }
}

/// The brokers in metadata, by id.
pub(crate) fn running_brokers(metadata: &MetadataResponse) -> Vec<Broker> {
    let mut brokers = Vec::new();
    for broker in &metadata.brokers {
        let (id, rack) = (broker.node_id.0, broker.rack.as_deref().map(str::to_owned));
        let at = brokers.partition_point(|other: &Broker| other.id < id);
        brokers.insert(
            at,
            Broker {
                id,
                rack,
                ..Broker::default()
            },
        );
    }
    brokers
}

/// The ids of the registered brokers, also of those that are down. `None` if the cluster is too old to name those.
pub(crate) async fn registered_brokers(client: &Client) -> Result<Option<Vec<i32>>, ClientError> {
    const WITH_FENCED: i16 = 2;
    let any = client.any().await?;
    if any.version::<DescribeClusterRequest>(WITH_FENCED).ok() != Some(WITH_FENCED) {
        return Ok(None);
    }
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
    let response = any.call(&request, WITH_FENCED).await?;
    check(
        response.error_code,
        response.error_message.as_ref(),
        "brokers",
    )?;
    Ok(Some(
        response.brokers.iter().map(|one| one.broker_id.0).collect(),
    ))
}

/// Whether all directories that work are cordoned, so that the controllers give the broker no replicas.
pub(super) fn are_cordoned(dirs: &[DescribeLogDirsResult]) -> bool {
    let mut online = dirs.iter().filter(|dir| dir.error_code == 0).peekable();
    online.peek().is_some() && online.all(|dir| dir.is_cordoned)
}

/// Whether a running broker can be cordoned.
pub(super) async fn knows_cordons(client: &Client, broker: i32) -> Result<bool, ClientError> {
    let connection = client.broker(BrokerId(broker)).await?;
    Ok(connection.version::<DescribeLogDirsRequest>(CORDONS)? == CORDONS)
}

/// Whether a running broker is known to take no replicas.
pub(crate) async fn is_drained(client: &Client, broker: i32) -> bool {
    let dirs = log_dirs::describe(client, broker, false).await;
    dirs.is_ok_and(|dirs| are_cordoned(&dirs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_partition_that_has_become_whole_is_adopted() {
        let layout = |partitions: [(&[i32], &[i32]); 3]| {
            let placed = partitions.map(|(replicas, in_sync)| Placed {
                leader: 1,
                replicas: replicas.to_vec(),
                in_sync: in_sync.to_vec(),
            });
            let ids = (0..).map(|index| topic_partition("t", index));
            Layout {
                brokers: Default::default(),
                partitions: ids.zip(placed).collect(),
            }
        };
        let mut first = layout([(&[1, 2, 3], &[1, 2]), (&[1, 2], &[1]), (&[1, 2], &[1, 2])]);
        first.adopt_recovered(layout([
            (&[1, 3], &[1, 3]),
            (&[1, 2], &[1]),
            (&[1, 2, 3], &[1, 2]),
        ]));
        let whole = Vec::from_iter(first.partitions.values().map(Placed::is_whole));
        assert_eq!(whole, [true, false, true]);
    }
}
