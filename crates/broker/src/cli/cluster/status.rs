//! `ottla cluster status`: brokers, controllers, and what is wrong with them or with partitions.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::{
    DescribeClusterRequest, DescribeQuorumRequest, DescribeQuorumResponse, MetadataResponse,
};
use ottla_storage::TailKind;
use serde_json::{Value, json};

use super::layout::{self, Layout};
use super::listed;
use super::throttle::Throttle;
use crate::cli::configs::{self, TOPIC};
use crate::cli::connect::CommandError;
use crate::cli::exit::Exit;
use crate::cli::printable::printable;
use crate::cli::table::Table;
use crate::client::{Client, ClientError, Move, check, topic_name};
use crate::metadata::topic_name::CLUSTER_METADATA;
use crate::partition::kept_tail::LISTING;

/// How long the active controller may take to answer. Brokers hold the request while there is none.
const QUORUM_LIMIT: Duration = Duration::from_secs(10);
/// A controller that has not caught up for longer is behind or down. It fetches twice a second.
pub(in crate::cli) const MAX_LAG_MS: i64 = 5000;
const MIN_IN_SYNC: &str = "min.insync.replicas";

struct Status {
    brokers: Table,
    controllers: Table,
    /// What makes the cluster unhealthy.
    problems: Vec<String>,
    notes: Vec<String>,
}

pub(super) async fn run(client: &Client, json: bool) -> Result<Exit, CommandError> {
    let metadata = client.metadata(None, false).await?;
    let layout = Layout::of(&metadata);
    let columns = &[
        "broker", "address", "rack", "state", "replicas", "leaders", "bytes",
    ];
    let mut status = Status {
        brokers: Table::new(false, columns),
        controllers: Table::new(false, &["controller", "address", "state", "lag"]),
        problems: Vec::new(),
        notes: Vec::new(),
    };
    status.add_brokers(client, &metadata, &layout).await?;
    let mut moves = Vec::new();
    let quorum = describe_quorum(client, &metadata).await;
    let has_controller = match status.allowed(quorum, "the controllers") {
        Ok(Some(quorum)) => status.add_controllers(&quorum),
        Ok(None) => true,
        Err(error) => {
            (status.problems).push(format!("no controller is active: {error}"));
            false
        }
    };
    if has_controller {
        let running = client.running_moves().await;
        moves = (status.allowed(running, "moves of replicas")?).unwrap_or_default();
    }
    status.add_partitions(client, &layout, &moves).await?;
    (status.problems).extend(super::tier_map::problem(client, &layout, &moves).await?);
    if !moves.is_empty() {
        (status.notes).push(format!("{} partitions are moving", moves.len()));
    } else if has_controller && Throttle::find(client, &layout).await?.is_set() {
        let what =
            "throttles of finished moves are left: `ottla cluster rebalance --cancel` removes them";
        status.notes.push(what.to_owned());
    }
    status.print(metadata.cluster_id.as_deref(), json)?;
    Ok(match status.problems.is_empty() {
        true => Exit::Success,
        false => Exit::Failure,
    })
}

/// Asks on a connection of its own, because later requests would wait behind this one.
pub(in crate::cli) async fn describe_quorum(
    client: &Client,
    metadata: &MetadataResponse,
) -> Result<DescribeQuorumResponse, ClientError> {
    let topic = TopicData::default()
        .with_topic_name(topic_name(CLUSTER_METADATA))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let mut opened = Err(ClientError::NotAvailable("no broker is running".to_owned()));
    for broker in &metadata.brokers {
        opened = client.open(broker.node_id).await;
        if opened.is_ok() {
            break;
        }
    }
    let connection = opened?;
    let response = connection.send(&request, 2, QUORUM_LIMIT)?.await?;
    check(
        response.error_code,
        response.error_message.as_ref(),
        "quorum",
    )?;
    Ok(response)
}

impl Status {
    /// `None`, and a note, if the user may not ask or the cluster is too old for the question.
    fn allowed<T>(
        &mut self,
        answer: Result<T, ClientError>,
        what: &str,
    ) -> Result<Option<T>, ClientError> {
        match answer {
            Err(error)
                if matches!(error, ClientError::Unsupported { .. })
                    || error.code() == Some(ResponseError::ClusterAuthorizationFailed) =>
            {
                self.notes.push(format!("not checked: {what}: {error}"));
                Ok(None)
            }
            answer => answer.map(Some),
        }
    }

    async fn add_brokers(
        &mut self,
        client: &Client,
        metadata: &MetadataResponse,
        layout: &Layout,
    ) -> Result<(), ClientError> {
        // Address and rack, and the numbers of replicas and leaders.
        let mut brokers = BTreeMap::<i32, (Value, Value, [usize; 2])>::new();
        let mut add = |id: i32, host: &str, port: i32, rack: Option<&str>| {
            brokers.insert(id, (format!("{host}:{port}").into(), json!(rack), [0; 2]));
        };
        let any = client.any().await?;
        if any
            .version::<DescribeClusterRequest>(2)
            .is_ok_and(|version| version == 2)
        {
            let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
            for one in any.call(&request, 2).await?.brokers {
                add(one.broker_id.0, &one.host, one.port, one.rack.as_deref());
            }
        }
        for one in &metadata.brokers {
            add(one.node_id.0, &one.host, one.port, one.rack.as_deref());
        }
        for placed in layout.partitions.values() {
            for id in &placed.replicas {
                let (_, _, counts) = brokers.entry(*id).or_default();
                counts[0] += 1;
                counts[1] += usize::from(*id == placed.leader);
            }
        }
        for (id, (address, rack, [replicas, leaders])) in brokers {
            let (state, bytes) = match layout.is_running(id) {
                true => self.ask_broker(client, id).await,
                false => {
                    self.problems.push(match replicas {
                        0 => format!(
                            "broker {id} is not running; if it has left for good: `ottla cluster unregister {id}`"
                        ),
                        _ => format!("broker {id} is not running"),
                    });
                    ("down", None)
                }
            };
            self.brokers.row([
                id.into(),
                address,
                rack,
                state.into(),
                replicas.into(),
                leaders.into(),
                json!(bytes),
            ]);
        }
        Ok(())
    }

    /// The state of a broker that the controllers count as running, and the size of its replicas.
    async fn ask_broker(&mut self, client: &Client, id: i32) -> (&'static str, Option<u64>) {
        let dirs = layout::log_dirs(client, id, true).await;
        let dirs = match self.allowed(dirs, "disks") {
            Ok(Some(dirs)) => dirs,
            Ok(None) => return ("running", None),
            Err(error) => {
                (self.problems).push(format!("broker {id} does not answer: {error}"));
                return ("unreachable", None);
            }
        };
        for dir in dirs.iter().filter(|dir| dir.error_code != 0) {
            let what = format!("directory {} of broker {id} is offline", dir.log_dir);
            self.problems.push(what);
        }
        if let Err(error) = self.add_kept_tails(client, id).await {
            (self.notes).push(format!("not checked: truncations on broker {id}: {error}"));
        }
        let mut total = 0;
        layout::sizes(&dirs, &mut |_, bytes| total += bytes);
        match layout::are_cordoned(&dirs) {
            true => ("cordoned", Some(total)),
            false => ("running", Some(total)),
        }
    }

    /// Name the replicas of a broker that have kept truncated records in files. Apache Kafka lists none.
    async fn add_kept_tails(&mut self, client: &Client, id: i32) -> Result<(), ClientError> {
        const NAMED: usize = 10;
        let connection = client.open(id.into()).await?;
        let listed = configs::describe(&connection, TOPIC, &[LISTING.to_owned()], &[]).await?;
        for kind in [TailKind::Committed, TailKind::Doubtful] {
            let suffix = kind.suffix();
            let entries = listed.iter().flat_map(|result| &result.configs);
            let entries = entries.filter(|entry| entry.value.as_deref() == Some(suffix.as_str()));
            let names: Vec<&str> = entries.map(|entry| &*entry.name).collect();
            let partitions = match names.len() {
                0 => continue,
                1..=NAMED => names.join(", "),
                all => format!("{} and {} more", names[..NAMED].join(", "), all - NAMED),
            };
            let (lines, what) = match kind {
                TailKind::Committed => (&mut self.problems, "committed records"),
                TailKind::Doubtful => (&mut self.notes, "records that may have been committed"),
            };
            lines.push(format!(
                "broker {id} has removed {what} from {partitions}, because the leader did not have them. They are in the \
                 files *{suffix} of these replicas; delete the files when you no longer need them"
            ));
        }
        Ok(())
    }

    /// Returns whether one is active.
    fn add_controllers(&mut self, response: &DescribeQuorumResponse) -> bool {
        let mut logs = response.topics.iter().flat_map(|topic| &topic.partitions);
        let Some(log) = logs.find(|log| log.error_code == 0 && log.leader_id.0 >= 0) else {
            self.problems.push("no controller is active".to_owned());
            return false;
        };
        let mut voters = BTreeMap::new();
        for voter in &log.current_voters {
            voters.insert(voter.replica_id.0, voter);
        }
        // The leader's own entry has its clock, so that ours does not matter.
        let leader = voters.get(&log.leader_id.0);
        let now = leader.map_or(-1, |leader| leader.last_caught_up_timestamp);
        for (id, voter) in voters {
            let state = if id == log.leader_id.0 {
                "active"
            } else if now.saturating_sub(voter.last_caught_up_timestamp) > MAX_LAG_MS {
                (self.problems).push(format!("controller {id} is down or behind"));
                "behind"
            } else {
                "standby"
            };
            let node = response.nodes.iter().find(|node| node.node_id.0 == id);
            let listener = node.and_then(|node| node.listeners.first());
            let address = listener.map(|one| format!("{}:{}", &*one.host, one.port));
            let lag = (voter.log_end_offset >= 0)
                .then(|| (log.high_watermark - voter.log_end_offset).max(0));
            (self.controllers).row([id.into(), json!(address), state.into(), json!(lag)]);
        }
        true
    }

    async fn add_partitions(
        &mut self,
        client: &Client,
        layout: &Layout,
        moves: &[Move],
    ) -> Result<(), ClientError> {
        // Replicas that a move adds are not expected to be in sync.
        let mut factors = BTreeMap::new();
        for one in moves {
            factors.insert(&one.partition, one.before.len());
        }
        let (mut ill, mut names) = (Vec::new(), Vec::new());
        for (partition, placed) in &layout.partitions {
            let factor = factors.get(partition).copied();
            if placed.leader < 0 || placed.in_sync.len() < factor.unwrap_or(placed.replicas.len()) {
                ill.push((partition, placed));
                names.push(partition.topic.clone());
            }
        }
        names.dedup();
        let mut minimums = BTreeMap::new();
        for topic in configs::describe(&*client.any().await?, TOPIC, &names, &[MIN_IN_SYNC]).await?
        {
            let value = configs::value(&topic.configs, MIN_IN_SYNC);
            let minimum = value.and_then(|text| text.parse::<usize>().ok());
            minimums.insert(topic.resource_name.to_string(), minimum.unwrap_or(1));
        }
        for partitions in ill.chunk_by(|one, next| one.0.topic == next.0.topic) {
            let topic = &partitions[0].0.topic;
            let minimum = minimums.get(topic).copied().unwrap_or(1);
            let mut kinds = [
                ("no leader", Vec::new()),
                (
                    "fewer replicas in sync than min.insync.replicas",
                    Vec::new(),
                ),
                ("replicas that are not in sync", Vec::new()),
            ];
            for (partition, placed) in partitions {
                let kind = match placed.leader {
                    ..0 => 0,
                    _ if placed.in_sync.len() < minimum => 1,
                    _ => 2,
                };
                kinds[kind].1.push(partition.partition.0);
            }
            for (what, indexes) in kinds.iter().filter(|(_, indexes)| !indexes.is_empty()) {
                let indexes = listed(indexes);
                (self.problems).push(format!("topic {topic} has {what} in partitions {indexes}"));
            }
        }
        Ok(())
    }

    fn print(&self, cluster_id: Option<&str>, json: bool) -> std::io::Result<()> {
        let is_healthy = self.problems.is_empty();
        if json {
            let object = json!({
                "clusterId": cluster_id,
                "healthy": is_healthy,
                "brokers": self.brokers.objects(),
                "controllers": self.controllers.objects(),
                "problems": self.problems,
                "notes": self.notes,
            });
            return writeln!(stdout(), "{object}");
        }
        let mut text = String::new();
        for table in [&self.brokers, &self.controllers] {
            if !table.is_empty() {
                text += &format!("{}\n", table.text(stdout().is_terminal()));
            }
        }
        for (kind, lines) in [("problem", &self.problems), ("note", &self.notes)] {
            for line in lines {
                text += &format!("{kind}: {}\n", printable(line));
            }
        }
        let state = if is_healthy { "healthy" } else { "unhealthy" };
        let id = printable(cluster_id.unwrap_or("-"));
        writeln!(stdout(), "{text}cluster {id} is {state}")
    }
}
