//! `ottla cluster scrub`: shows how far the brokers have checked their logs, and starts a pass.

use std::collections::BTreeSet;

use ottla_client::{Client, ClientError, check};
use ottla_protocol::declared::ottla_health::{OttlaHealthRequest, OttlaHealthResponse};
use ottla_protocol::messages::BrokerId;
use serde_json::json;

use super::layout::Layout;
use crate::connect::CommandError;
use crate::exit::Exit;
use crate::printable::printable;
use crate::table::Table;

const COLUMNS: &[&str] = &[
    "broker",
    "state",
    "bytesRead",
    "bytesLeft",
    "secondsSincePass",
    "damaged",
    "mended",
];

/// Exits with 1 if a broker has a problem, or was not reached.
pub(super) async fn run(client: &Client, starts: bool, json: bool) -> Result<Exit, CommandError> {
    let metadata = client.metadata(None, false).await?;
    let layout = Layout::from_metadata(&metadata);
    let with_replicas = layout
        .partitions
        .values()
        .flat_map(|it| it.replicas.iter().copied());
    let running = metadata.brokers.iter().map(|broker| broker.node_id.0);
    let (mut table, mut problems) = (Table::new(json, COLUMNS), Vec::new());
    for id in running.chain(with_replicas).collect::<BTreeSet<_>>() {
        if !layout.is_running(id) {
            problems.push(format!("broker {id} is not running"));
            continue;
        }
        let health = match ask(client, id, starts).await {
            Ok(health) => health,
            Err(error) => {
                problems.push(format!("broker {id}: {error}"));
                continue;
            }
        };
        if !health.offline.is_empty() {
            problems.push(format!(
                "broker {id} cannot check all its replicas: {}",
                health.offline
            ));
        }
        let is_scrubbing = health.unscrubbed_bytes >= 0;
        table.row([
            id.into(),
            if is_scrubbing { "scrubbing" } else { "idle" }.into(),
            health.scrubbed_bytes.into(),
            json!(is_scrubbing.then_some(health.unscrubbed_bytes)),
            json!((health.since_scrub_ms >= 0).then_some(health.since_scrub_ms / 1000)),
            health.damaged_replicas.into(),
            health.mended_segments.into(),
        ]);
        problems.extend(
            health
                .problems
                .iter()
                .map(|it| format!("broker {id}: {it}")),
        );
    }
    table.print()?;
    for problem in &problems {
        eprintln!("problem: {}", printable(problem));
    }
    Ok(match problems.is_empty() {
        true => Exit::Success,
        false => Exit::Failure,
    })
}

/// The report of a broker, after it has begun a pass if `starts_scrub`.
async fn ask(
    client: &Client,
    id: i32,
    starts_scrub: bool,
) -> Result<OttlaHealthResponse, ClientError> {
    let request = OttlaHealthRequest {
        starts_scrub,
        lists_offline: true,
        ..Default::default()
    };
    let response = client.broker(BrokerId(id)).await?.call(&request, 0).await?;
    check(response.error_code, None, "the state of the replicas")?;
    Ok(response)
}
