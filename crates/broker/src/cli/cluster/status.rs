//! `ottla cluster status`: brokers, controllers, and what is wrong with them or with partitions. It finds out the state of
//! the cluster with Kafka's own requests, and asks Ottla's brokers for damaged replicas; `cluster_health` has the verdict.

use std::collections::{BTreeMap, HashMap};
use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_status::{NodeProblem, OttlaStatusRequest};
use ottla_protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeQuorumResponse, MetadataResponse,
};
use ottla_storage::TailKind;
use serde_json::{Value, json};

use super::layout::{self, Layout};
use super::scrub;
use super::throttle::Throttle;
use crate::cli::configs::{self, BROKER, TOPIC};
use crate::cli::connect::CommandError;
use crate::cli::exit::Exit;
use crate::cli::printable::printable;
use crate::cli::table::Table;
use crate::client::{Client, ClientError, Move, check};
pub(in crate::cli) use crate::cluster_health::MAX_LAG_MS;
use crate::cluster_health::{
    BrokerState, Cause, ClusterState, Controllers, DefaultReplicas, KeptTails, PartitionState,
    Severity, Standing, TopicState, assess, explain, replica_counts,
};
use crate::computation::in_order::InOrder;
use crate::config::topic::REMOTE_STORAGE_ENABLE;
use crate::partition::kept_tail::LISTING;

/// How long the active controller may take to answer. Brokers hold the request while there is none.
const QUORUM_LIMIT: Duration = Duration::from_secs(10);
/// How long a broker may take to say what only it can see.
const REPORT_LIMIT: Duration = Duration::from_secs(3);
/// Number of consequences that the text lists under a cause.
const CONSEQUENCES: usize = 10;
const MIN_IN_SYNC: &str = "min.insync.replicas";

struct Status {
    cluster: ClusterState,
    brokers: Table,
    has_stale_throttles: bool,
    /// What brokers have told the others about their disks.
    slow_brokers: BTreeMap<i32, String>,
}

pub(super) async fn run(client: &Client, json: bool) -> Result<Exit, CommandError> {
    let metadata = client.metadata(None, false).await?;
    let layout = Layout::of(&metadata);
    let columns = &[
        "broker", "address", "rack", "state", "replicas", "leaders", "bytes",
    ];
    let mut status = Status {
        cluster: ClusterState::default(),
        brokers: Table::new(false, columns),
        has_stale_throttles: false,
        slow_brokers: BTreeMap::new(),
    };
    let quorum = describe_quorum(client, &metadata).await;
    let refusal = quorum.as_ref().err().and_then(ClientError::code);
    status.cluster.is_hidden = refusal == Some(ResponseError::ClusterAuthorizationFailed);
    status.cluster.controllers = match status.allowed(quorum, "the controllers") {
        Ok(Some(quorum)) => Controllers::of(&quorum),
        Ok(None) => Controllers::Unchecked,
        Err(error) => Controllers::Inactive(Some(error.to_string())),
    };
    let mut moves = Vec::new();
    if !matches!(status.cluster.controllers, Controllers::Inactive(_)) {
        let running = client.running_moves().await;
        moves = (status.allowed(running, "moves of replicas")?).unwrap_or_default();
        status.has_stale_throttles =
            moves.is_empty() && Throttle::find(client, &layout).await?.is_set();
    }
    status.cluster.moving = moves.len();
    status.cluster.topics = topics(&layout, &moves);
    status.add_brokers(client, &metadata, &layout).await?;
    status.add_topic_configs(client).await?;
    Ok(match status.print(metadata.cluster_id.as_deref(), json)? {
        true => Exit::Success,
        false => Exit::Failure,
    })
}

/// Asks on a connection of its own, because later requests would wait behind this one.
pub(in crate::cli) async fn describe_quorum(
    client: &Client,
    metadata: &MetadataResponse,
) -> Result<DescribeQuorumResponse, ClientError> {
    let brokers = metadata.brokers.iter().map(|broker| broker.node_id);
    let (connection, request) = (client.open_first(brokers).await?, Controllers::request());
    let response = connection.send(&request, 2, QUORUM_LIMIT)?;
    let response = client
        .waiting_for_controller(connection.endpoint(), response)
        .await;
    // The broker has just answered the requests that open a connection, so it is not the one that is silent.
    let response = response.map_err(|error| match error {
        ClientError::Timeout { endpoint, seconds } => ClientError::NotAvailable(format!(
            "the broker at {endpoint} has got no answer from the controllers for {seconds} s"
        )),
        error => error,
    })?;
    check(
        response.error_code,
        response.error_message.as_ref(),
        "quorum",
    )?;
    Ok(response)
}

/// The topics without their configs.
fn topics(layout: &Layout, moves: &[Move]) -> Vec<TopicState> {
    let factors = moves.iter().map(|one| (&one.partition, one.before.len()));
    let factors: HashMap<_, _> = factors.collect();
    let partitions: Vec<_> = layout.partitions.iter().collect();
    let topics = partitions.chunk_by(|one, next| one.0.topic == next.0.topic);
    let topics = topics.map(|of_topic| {
        let partitions = of_topic.iter().map(|(id, placed)| PartitionState {
            index: id.partition.0,
            leader: placed.leader,
            replicas: placed.replicas.clone(),
            in_sync: placed.in_sync.clone(),
            factor: factors.get(id).copied().unwrap_or(placed.replicas.len()),
        });
        TopicState {
            name: of_topic[0].0.topic.clone(),
            partitions: partitions.collect(),
            ..TopicState::default()
        }
    });
    topics.collect()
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
                self.cluster.unchecked.push(format!("{what}: {error}"));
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
        // Address and rack.
        let mut brokers = BTreeMap::<i32, (Value, Value)>::new();
        let mut add = |id: i32, host: &str, port: i32, rack: Option<&str>| {
            brokers.insert(id, (format!("{host}:{port}").into(), json!(rack)));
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
        let counts = replica_counts(&self.cluster.topics);
        for id in counts.keys() {
            brokers.entry(*id).or_default();
        }
        for (id, (address, rack)) in brokers {
            let mut broker = BrokerState {
                id,
                standing: Standing::Down,
                address: address.as_str().map(str::to_owned),
                ..BrokerState::default()
            };
            let bytes = match layout.is_running(id) {
                true => self.ask_broker(client, &mut broker).await,
                false => None,
            };
            let [replicas, leaders] = counts.get(&id).copied().unwrap_or_default();
            self.brokers.row([
                id.into(),
                address,
                rack,
                broker.standing.word().into(),
                replicas.into(),
                leaders.into(),
                json!(bytes),
            ]);
            self.cluster.brokers.push(broker);
        }
        (self.cluster).explain_absences(std::mem::take(&mut self.slow_brokers));
        if self.cluster.brokers.len() > 1
            && let Err(error) = self.add_default_replicas(client).await
        {
            let what = format!("the default number of replicas: {error}");
            self.cluster.unchecked.push(what);
        }
        Ok(())
    }

    /// Find out the state of a broker that the controllers count as running. Returns the size of its replicas.
    async fn ask_broker(&mut self, client: &Client, broker: &mut BrokerState) -> Option<u64> {
        let id = broker.id;
        broker.standing = Standing::Running;
        let dirs = layout::log_dirs(client, id, true).await;
        let dirs = match self.allowed(dirs, "disks") {
            Ok(dirs) => dirs?,
            Err(error) => {
                broker.standing = Standing::Unreachable(error.to_string());
                return None;
            }
        };
        let offline = dirs.iter().filter(|dir| dir.error_code != 0);
        broker.offline_dirs = offline.map(|dir| dir.log_dir.clone()).collect();
        match kept_tails(client, id).await {
            Ok(tails) => broker.kept_tails = tails,
            Err(error) => {
                (self.cluster.unchecked).push(format!("truncations on broker {id}: {error}"));
            }
        }
        match scrub::ask(client, id, false).await {
            Ok(health) => {
                (broker.problems, broker.warnings) = (health.problems, health.warnings);
                let reports = health.slow_brokers.into_iter();
                (self.slow_brokers).extend(reports.map(|it| (it.broker_id.0, it.problem)));
            }
            // Apache Kafka and earlier releases do not look for damage.
            Err(ClientError::Unsupported { .. }) => {}
            Err(error) => {
                (self.cluster.unchecked).push(format!("replicas of broker {id}: {error}"))
            }
        }
        match urgent_problems(client, broker).await {
            Ok(problems) => broker.reported = problems,
            Err(ClientError::Unsupported { .. }) => {}
            Err(error) => {
                (self.cluster.unchecked).push(format!("disk space of broker {id}: {error}"))
            }
        }
        if layout::are_cordoned(&dirs) {
            broker.standing = Standing::Cordoned;
        }
        let mut total = 0;
        layout::sizes(&dirs, &mut |_, bytes| total += bytes);
        Some(total)
    }

    /// Each broker knows only its own configs.
    async fn add_default_replicas(&mut self, client: &Client) -> Result<(), ClientError> {
        for broker in &self.cluster.brokers {
            if matches!(broker.standing, Standing::Running | Standing::Cordoned) {
                let connection = client.broker(BrokerId(broker.id)).await?;
                let configs = configs::of(&connection, BROKER, &broker.id.to_string()).await?;
                let value = |key| configs::value(&configs, key)?.parse().ok();
                let values = DefaultReplicas::KEYS.map(|key| value(key).unwrap_or(0));
                self.cluster.default_replicas.add(values);
            }
        }
        Ok(())
    }

    /// Asks only for the topics whose configs can change the verdict.
    async fn add_topic_configs(&mut self, client: &Client) -> Result<(), ClientError> {
        let topics = self.cluster.topics.iter();
        let ill = topics.filter(|topic| topic.partitions.iter().any(PartitionState::is_ill));
        let (_, better) = self.cluster.better_than_tier_map().unwrap_or_default();
        let names = ill.chain(better).map(|topic| topic.name.clone()).distinct();
        let keys = [MIN_IN_SYNC, REMOTE_STORAGE_ENABLE];
        let topics = &mut self.cluster.topics;
        for described in configs::describe(&*client.any().await?, TOPIC, &names, &keys).await? {
            let name = described.resource_name.as_str();
            if let Ok(at) = topics.binary_search_by(|topic| topic.name.as_str().cmp(name)) {
                let [minimum, tiered] = keys.map(|key| configs::value(&described.configs, key));
                topics[at].min_in_sync = minimum.and_then(|text| text.parse().ok()).unwrap_or(1);
                topics[at].is_tiered = tiered == Some("true");
            }
        }
        Ok(())
    }

    /// Returns whether the cluster is healthy.
    fn print(&self, cluster_id: Option<&str>, json: bool) -> std::io::Result<bool> {
        let mut controllers = Table::new(false, &["controller", "address", "state", "lag"]);
        if let Controllers::Active(voters) = &self.cluster.controllers {
            for voter in voters {
                let (address, lag) = (json!(voter.address), json!(voter.lag));
                controllers.row([voter.id.into(), address, voter.word().into(), lag]);
            }
        }
        let (mut problems, mut warnings, mut notes) = (Vec::new(), Vec::new(), Vec::new());
        for finding in assess(&self.cluster) {
            match finding.severity {
                Severity::Problem => problems.push(finding.text),
                Severity::Warning => warnings.push(finding.text),
                Severity::Unknown | Severity::Note => notes.push(finding.text),
            }
        }
        let stale_throttles = self.has_stale_throttles.then_some(
            "throttles of finished moves are left: run the interrupted command again to complete it; `ottla cluster rebalance --cancel` only removes them",
        );
        notes.extend(stale_throttles.map(str::to_owned));
        let (impact, causes) = (self.cluster.impact(), explain(&self.cluster));
        let is_healthy = problems.is_empty();
        if json {
            let object = json!({
                "clusterId": cluster_id,
                "healthy": is_healthy,
                "clientsAffected": (impact.is_affected || !self.cluster.is_hidden).then_some(impact.is_affected),
                "impact": impact.text,
                "causes": causes.iter().map(object_of).collect::<Vec<_>>(),
                "brokers": self.brokers.objects(),
                "controllers": controllers.objects(),
                "problems": problems,
                "warnings": warnings,
                "notes": notes,
            });
            return writeln!(stdout(), "{object}").map(|()| is_healthy);
        }
        let mut text = format!("{}\n\n", printable(&impact.text));
        for table in [&self.brokers, &controllers] {
            if !table.is_empty() {
                text += &format!("{}\n", table.text(stdout().is_terminal()));
            }
        }
        text.extend(causes.iter().map(lines_of));
        text.extend(stale_throttles.map(|what| format!("note: {what}\n")));
        let state = if is_healthy { "healthy" } else { "unhealthy" };
        let id = printable(cluster_id.unwrap_or("-"));
        writeln!(stdout(), "{text}cluster {id} is {state}").map(|()| is_healthy)
    }
}

fn object_of(cause: &Cause) -> Value {
    json!({
        "cause": cause.text,
        "urgent": cause.is_urgent,
        "next": cause.advice,
        "consequences": cause.consequences,
    })
}

/// A cause with its consequences under it, and the next step.
fn lines_of(cause: &Cause) -> String {
    let kind = match cause.severity {
        Severity::Problem => "problem",
        Severity::Warning => "warning",
        Severity::Unknown | Severity::Note => "note",
    };
    let mut lines = vec![format!("{kind}: {}", cause.text)];
    if !cause.effect.is_empty() {
        lines.push(format!("  effect: {}", cause.effect));
    }
    let listed = cause.consequences.iter().take(CONSEQUENCES);
    lines.extend(listed.map(|it| format!("  - {it}")));
    if let more @ 1.. = cause.consequences.len().saturating_sub(CONSEQUENCES) {
        lines.push(format!("  - and {more} more, which --json lists"));
    }
    if !cause.advice.is_empty() {
        lines.push(format!("  next: {}", cause.advice));
    }
    printable(&(lines.join("\n") + "\n")).into_owned()
}

/// What else a broker knows of that its clients may notice, such as a full disk. Only Ottla tells it.
async fn urgent_problems(
    client: &Client,
    broker: &BrokerState,
) -> Result<Vec<NodeProblem>, ClientError> {
    let request = OttlaStatusRequest {
        node: true,
        ..Default::default()
    };
    let connection = client.open(broker.id.into()).await?;
    let mut problems = connection
        .send(&request, 0, REPORT_LIMIT)?
        .await?
        .node
        .unwrap_or_default()
        .problems;
    let is_known = |what: &str| {
        broker
            .problems
            .iter()
            .any(|it| it.eq_ignore_ascii_case(what.trim_end_matches('.')))
    };
    problems.retain(|it| it.is_urgent && !is_known(&it.what));
    Ok(problems)
}

/// The replicas of a broker that have kept truncated records in files. Apache Kafka lists none.
async fn kept_tails(client: &Client, id: i32) -> Result<Vec<KeptTails>, ClientError> {
    let connection = client.open(id.into()).await?;
    let listed = configs::describe(&connection, TOPIC, &[LISTING.to_owned()], &[]).await?;
    let entries = listed.iter().flat_map(|result| &result.configs);
    let tails = entries.filter_map(|entry| {
        let mut kinds = [TailKind::Committed, TailKind::Doubtful].into_iter();
        let kind = kinds.find(|kind| entry.value.as_deref() == Some(kind.suffix().as_str()))?;
        Some((entry.name.to_string(), kind))
    });
    Ok(KeptTails::of(&tails.collect::<Vec<_>>()))
}
