//! The voters of the metadata quorum, and whether it can do without one of them.

use std::fmt;

use ottla_client::{Client, ClientError, check};
use ottla_protocol::messages::RemoveRaftVoterRequest;
use ottla_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use uuid::Uuid;

use super::status::{MAX_LAG_MS, describe_quorum};

/// The voters as their leader sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Voters {
    pub(crate) leader: i32,
    pub(crate) ids: Vec<i32>,
    /// Those that are down or behind.
    pub(crate) down: Vec<i32>,
}

/// Why a voter has to stay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Needed {
    /// It is the only one.
    Last,
    /// It works, and this other one does not.
    OtherIsDown(i32),
    /// The quorum survives a failure with it, and none without it.
    NoReserve,
}

impl Voters {
    pub(crate) fn from_quorum(log: &PartitionData) -> Self {
        let (leader, voters) = (log.leader_id.0, &log.current_voters);
        // The leader's own entry has its clock, so that ours does not matter.
        let own = voters.iter().find(|voter| voter.replica_id.0 == leader);
        let now = own.map_or(-1, |own| own.last_caught_up_timestamp);
        let is_behind =
            |it: &&ReplicaState| now.saturating_sub(it.last_caught_up_timestamp) > MAX_LAG_MS;
        let id = |voter: &ReplicaState| voter.replica_id.0;
        Self {
            leader,
            ids: voters.iter().map(id).collect(),
            down: voters.iter().filter(is_behind).map(id).collect(),
        }
    }

    /// How many more may fail.
    pub(crate) fn survives(&self) -> usize {
        (self.ids.len() - self.down.len()).saturating_sub(self.ids.len() / 2 + 1)
    }

    /// The quorum without the voter `id`, if that is safe. Removing a voter that is down always is. With `force`, a quorum whose
    /// voters all work may lose its last reserve.
    pub(super) fn without(&self, id: i32, force: bool) -> Result<Self, Needed> {
        let mut rest = self.clone();
        rest.ids.retain(|other| *other != id);
        rest.down.retain(|other| *other != id);
        let has_reserve = rest.survives() > 0;
        match rest.down.first() {
            _ if rest.ids.is_empty() => Err(Needed::Last),
            _ if self.down.contains(&id) || has_reserve => Ok(rest),
            Some(other) => Err(Needed::OtherIsDown(*other)),
            None if self.survives() > 0 && !force => Err(Needed::NoReserve),
            None => Ok(rest),
        }
    }
}

/// As in `voters 1 2 3, survives 1 failure`.
impl fmt::Display for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(" ");
        write!(f, "voters {}, ", words(&self.ids))?;
        if !self.down.is_empty() {
            write!(f, "down or behind {}, ", words(&self.down))?;
        }
        match self.survives() {
            0 => f.write_str("survives no failure"),
            1 => f.write_str("survives 1 failure"),
            count => write!(f, "survives {count} failures"),
        }
    }
}

/// What the leader says about the metadata log. The broker `avoided` is only asked if there is no other.
pub(super) async fn describe(
    client: &Client,
    avoided: Option<i32>,
) -> Result<PartitionData, ClientError> {
    let mut metadata = client.metadata(Some(&[]), false).await?;
    if metadata.brokers.len() > 1 {
        (metadata.brokers).retain(|broker| Some(broker.node_id.0) != avoided);
    }
    let topics = describe_quorum(client, &metadata).await?.topics;
    let mut logs = topics.into_iter().flat_map(|topic| topic.partitions);
    let log = logs.find(|log| log.error_code == 0 && log.leader_id.0 >= 0);
    log.ok_or_else(|| ClientError::NotAvailable("no controller is active".to_owned()))
}

/// The ids of the voters, for advice. There are none if the cluster does not tell them.
pub(super) async fn ids_if_known(client: &Client) -> Vec<i32> {
    let log = describe(client, None).await;
    log.map(|log| Voters::from_quorum(&log).ids)
        .unwrap_or_default()
}

/// For those who remove a broker and might forget its voter.
pub(super) fn reminder(id: i32) -> String {
    format!(
        "Node {id} is also a voter: while it is stopped, the quorum counts it as failed. `ottla cluster decommission {id} --execute` \
         removes it as a broker and as a voter."
    )
}

/// Asks the leader to remove a voter.
pub(crate) async fn remove(
    client: &Client,
    log: &PartitionData,
    id: i32,
) -> Result<(), ClientError> {
    let mut voters = log.current_voters.iter();
    let voter = voters.find(|voter| voter.replica_id.0 == id);
    // Our controllers also give up the seat that a recovery has kept for a lost voter, whatever its directory was.
    let directory = voter.map_or(Uuid::max(), |voter| voter.replica_directory_id);
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(id)
        .with_voter_directory_id(directory);
    let response = client.to_controller(&request, 0).await?;
    let what = format!("voter {id}");
    check(response.error_code, response.error_message.as_ref(), what)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(count: i32, down: &[i32]) -> Voters {
        Voters {
            leader: 1,
            ids: (1..=count).collect(),
            down: down.to_vec(),
        }
    }

    #[test]
    fn a_voter_leaves_if_a_reserve_remains_or_it_is_down() {
        let survives = |count, down: &[i32], force| {
            let rest = voters(count, down).without(count, force);
            rest.map(|rest| rest.survives())
        };
        assert_eq!(survives(1, &[], true), Err(Needed::Last));
        assert_eq!(survives(2, &[], false), Ok(0));
        assert_eq!(survives(3, &[], false), Err(Needed::NoReserve));
        assert_eq!(survives(3, &[], true), Ok(0));
        assert_eq!(survives(3, &[3], false), Ok(0));
        assert_eq!(survives(3, &[2], true), Err(Needed::OtherIsDown(2)));
        assert_eq!(survives(4, &[], false), Ok(1));
        assert_eq!(survives(4, &[2], false), Err(Needed::OtherIsDown(2)));
        assert_eq!(survives(4, &[4], false), Ok(1));
        assert_eq!(survives(5, &[], false), Ok(1));
    }

    #[test]
    fn no_removal_costs_the_majority_and_only_a_forced_one_the_last_reserve() {
        for count in 1..=7 {
            for failed in 0..1_u32 << count {
                let down: Vec<_> = (1..=count)
                    .filter(|id| failed >> (id - 1) & 1 == 1)
                    .collect();
                let now = voters(count, &down);
                if 2 * down.len() >= now.ids.len() {
                    continue;
                }
                for (id, force) in (1..=count).flat_map(|id| [(id, false), (id, true)]) {
                    if let Ok(rest) = now.without(id, force) {
                        assert!(2 * rest.down.len() < rest.ids.len(), "{now} without {id}");
                        assert!(force || rest.survives() >= now.survives().min(1));
                    }
                }
            }
        }
    }
}
