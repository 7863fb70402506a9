//! Asks one broker for its state and its problems.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{Client, ClientError, Connection, TIMEOUT, check};
use ottla_config::Endpoint;
use ottla_health::Standing;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_diagnosis::{OttlaDiagnosisRequest, OttlaDiagnosisResponse};
use ottla_protocol::declared::ottla_problems::OttlaProblemsRequest;
use ottla_protocol::messages::{BrokerId, MetadataResponse};
use ottla_telemetry::problem::log_dirs::offline_directory;
use ottla_telemetry::problem::{Kind, Problem, Subject, wire};
use tokio::time::{Instant, timeout};

use crate::cluster::layout;
use crate::log_dirs;

/// How long a broker may take to list its problems.
const REPORT_LIMIT: Duration = Duration::from_secs(10);
/// The same for a fenced broker, whose machine may be gone.
const FENCED_LIMIT: Duration = Duration::from_secs(2);

/// What was found out about a broker that the controllers count as running.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) standing: Standing,
    /// Whether no connection to its advertised address came about.
    pub(super) is_unconnected: bool,
    /// Whether that attempt has taken so long that another one would tell nothing new.
    pub(super) has_waited: bool,
    /// Whether that address has accepted the connection, and closed it without an answer.
    pub(super) is_turned_away: bool,
    /// The size of its replicas.
    pub(super) bytes: Option<u64>,
    /// The problems that it lists, or that were found from outside.
    pub(super) problems: Vec<Problem>,
    /// What other brokers have told it about their disks.
    pub(super) absent: Vec<(i32, String)>,
    /// Its version of Ottla, and those that it knows of other nodes, by node id.
    pub(super) versions: BTreeMap<i32, String>,
    /// Whether it is its own controller, and has no listener for that.
    pub(super) is_single_node: bool,
    pub(super) unchecked: Vec<String>,
}

/// Whether the user may not ask, or the cluster is too old for the question.
pub(super) fn is_not_allowed(error: &ClientError) -> bool {
    matches!(error, ClientError::Unsupported { .. })
        || error.code() == Some(ResponseError::ClusterAuthorizationFailed)
}

pub(super) async fn ask(client: &Client, id: i32) -> Report {
    let mut report = Report::default();
    let began = Instant::now();
    // A connection of its own, because later requests would wait behind one that is not answered.
    let connection = match client.open(BrokerId(id)).await {
        Ok(connection) => connection,
        Err(error) => {
            report.has_waited = began.elapsed() >= TIMEOUT / 2;
            report.is_unconnected = !matches!(
                error,
                ClientError::Timeout { .. } | ClientError::Login { .. }
            );
            report.is_turned_away = matches!(error, ClientError::Closed { .. });
            report.standing = Standing::Unreachable(error.to_string());
            return report;
        }
    };
    if let Err(error) = report.add_all(client, &connection, id).await {
        report.standing = Standing::Unreachable(error.to_string());
    }
    report
}

/// The problems of a fenced broker, if its process runs and answers at `address`.
pub(super) async fn ask_fenced(
    client: &Client,
    metadata: &MetadataResponse,
    id: i32,
    address: &str,
) -> Option<Vec<Problem>> {
    let asked = async {
        let connection = client.open_at(&Endpoint::parse(address).ok()?).await.ok()?;
        ask_for_list(&connection).await.ok()
    };
    let answer = timeout(FENCED_LIMIT, asked).await.ok()??;
    let running = Vec::from_iter(metadata.brokers.iter().map(|it| it.node_id.0));
    let cluster_id = metadata.cluster_id.as_deref()?;
    Some(wire::decode_of_fenced(answer, id, cluster_id, &running))
}

async fn ask_for_list(connection: &Connection) -> Result<OttlaDiagnosisResponse, ClientError> {
    let request = OttlaDiagnosisRequest {
        lists_problems: true,
        ..OttlaDiagnosisRequest::default()
    };
    let answer = connection
        .send(&request, wire::WITH_FACTS, REPORT_LIMIT)?
        .await?;
    check(answer.error_code, None, "its problems")?;
    Ok(answer)
}

/// The id of the broker that answers at the bootstrap address, if that can be found out.
pub(super) async fn bootstrap_broker(
    connection: &Connection,
    metadata: &MetadataResponse,
) -> Option<i32> {
    match connection.send(&OttlaProblemsRequest::default(), 1, REPORT_LIMIT) {
        Ok(answer) => Some(answer.await.ok()?.node_id),
        Err(_) => (metadata.brokers.len() == 1).then(|| metadata.brokers[0].node_id.0),
    }
}

/// The problem of a running broker whose address closes new connections. That does not show that the address is wrong.
pub(super) fn turned_away(reason: &str) -> Problem {
    let text = "it runs, but its address accepts new connections and closes them";
    Problem::new(Kind::AddressUnreachable, Subject::Node, text)
        .with_detail(reason)
        .with_advice(
            "A broker does that when it is out of file descriptors (ulimit -n, LimitNOFILE) or at a connection limit, \
             and its log then says so. Otherwise check the listener's security protocol, advertised.listeners, and any \
             proxy or port mapping in front of the broker.",
        )
}

impl Report {
    pub(super) fn is_cut_off(&self) -> bool {
        self.problems.iter().any(|it| it.kind == Kind::CutOff)
    }

    async fn add_all(
        &mut self,
        client: &Client,
        connection: &Connection,
        id: i32,
    ) -> Result<(), ClientError> {
        let dirs = match log_dirs::describe(client, id, true).await {
            Err(error) if is_not_allowed(&error) => {
                self.unchecked.push(format!("disks: {error}"));
                return Ok(());
            }
            dirs => dirs?,
        };
        if layout::are_cordoned(&dirs) {
            self.standing = Standing::Cordoned;
        }
        let mut total = 0;
        log_dirs::sizes(&dirs, &mut |_, bytes| total += bytes);
        self.bytes = Some(total);
        match self.add_list(connection, id).await {
            Err(ClientError::Unsupported { .. }) => {
                let offline = dirs.iter().filter(|dir| dir.error_code != 0);
                (self.problems).extend(offline.map(|dir| offline_directory(&dir.log_dir)));
                Ok(())
            }
            listed => listed,
        }
    }

    pub(super) async fn add_list(
        &mut self,
        connection: &Connection,
        id: i32,
    ) -> Result<(), ClientError> {
        let answer = ask_for_list(connection).await?;
        if answer.node_id == id {
            let controllers = answer.controller_releases.into_iter();
            self.versions = controllers.map(|it| (it.node_id, it.release)).collect();
            self.versions.insert(id, answer.release);
            self.is_single_node = answer.is_single_node;
            self.problems
                .extend(wire::decode(answer.problems, answer.facts));
            self.absent = answer
                .absent
                .into_iter()
                .map(|it| (it.node_id, it.reason))
                .collect();
        } else {
            let reason = format!(
                "broker {} answers at {}",
                answer.node_id,
                connection.endpoint()
            );
            (self.standing, self.bytes) = (Standing::Misdirected(reason), None);
        }
        Ok(())
    }
}
