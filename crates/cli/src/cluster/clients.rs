//! `ottla cluster clients`: what the clients of all brokers write and read, and why they are refused or throttled.

use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::topic_rates::TopicRates;
use ottla_client::{Client, ClientError, check, usage_rows};
use ottla_protocol::declared::ottla_usage::{OttlaUsageRequest, OttlaUsageResponse, UsageRow};
use ottla_protocol::messages::BrokerId;
use ottla_telemetry::events::words::span;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::connect::{CommandError, notice};
use crate::exit::Exit;
use crate::printable::printable;
use crate::table::Table;

/// How long a broker may take.
const LIMIT: Duration = Duration::from_secs(5);

const COLUMNS: &[&str] = &[
    "clientId",
    "principal",
    "address",
    "topic",
    "inPerSecond",
    "outPerSecond",
    "bytesIn",
    "bytesOut",
    "throttledMs",
    "refusals",
    "lastReason",
    "lastReasonAgeMs",
    "idleMs",
];

/// Prints the rows of one topic or of all, the busiest first. Fails if no broker has answered.
pub(super) async fn run(
    client: &Client,
    topic: Option<&str>,
    json: bool,
) -> Result<Exit, CommandError> {
    let brokers = client.metadata(Some(&[]), false).await?.brokers;
    let mut rates = TopicRates::default();
    let asked = brokers.iter().map(|it| ask(client, it.node_id, topic));
    let (mut all, mut errors) = (Vec::new(), Vec::new());
    for (broker, answer) in brokers.iter().zip(join_all(asked).await) {
        match answer {
            Ok(mut report) => {
                all.append(&mut report.rows);
                rates.add(&report.partitions);
                if report.has_dropped_rows {
                    notice(&format!(
                        "broker {} has had more clients than its table holds, and has forgotten the least active",
                        broker.node_id.0
                    ));
                }
            }
            Err(error) => errors.push(error),
        }
    }
    if errors.len() == brokers.len() {
        let error = errors.pop().unwrap_or("no broker is running".to_owned());
        return Err(CommandError::Failed(error));
    }
    for error in &errors {
        notice(&format!("clients may be missing: {error}"));
    }
    let mut table = Table::new(json, COLUMNS).with_json_only(2);
    for row in usage_rows::merge(all, true) {
        table.row(cells(&row, json));
    }
    table.print()?;
    // Only for a topic with traffic, because to ask for a missing one would count as a refusal.
    if let Some(topic) = topic.filter(|_| errors.is_empty() && !rates.is_idle()) {
        let known = client
            .metadata(Some(&[topic.to_owned()]), false)
            .await?
            .topics;
        let partitions = known.first().map_or(0, |topic| topic.partitions.len());
        if let Some(text) = rates.explain_hot(partitions) {
            notice(&text);
        }
    }
    Ok(Exit::Success)
}

async fn ask(
    client: &Client,
    id: BrokerId,
    topic: Option<&str>,
) -> Result<OttlaUsageResponse, String> {
    let request = OttlaUsageRequest {
        topic: topic.map(str::to_owned),
    };
    let asked = async {
        let response = client.broker(id).await?.call(&request, 1).await?;
        check(response.error_code, None, "the clients")?;
        Ok::<_, ClientError>(response)
    };
    match timeout(LIMIT, asked).await {
        Ok(Ok(report)) => Ok(report),
        Ok(Err(ClientError::Unsupported { .. })) => Err(format!(
            "broker {} runs Apache Kafka or an older Ottla, which do not tell what clients do",
            id.0
        )),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("broker {} does not answer", id.0)),
    }
}

fn cells(row: &UsageRow, json: bool) -> [Value; 13] {
    // Even a client that cannot log in chooses these texts, and a pipe often ends in a terminal.
    let shown = |text: &str| {
        if json {
            return text.to_owned();
        }
        printable(&text.replace(char::is_control, "\u{fffd}")).into_owned()
    };
    let unless_empty = |text: &str| json!((!text.is_empty()).then(|| shown(text)));
    let age_ms = u64::try_from(row.reason_age_ms).ok();
    let reason = match age_ms.filter(|_| !json) {
        Some(ms) => format!("{} ago: {}", span((ms / 1000).max(1) * 1000), row.reason),
        None => row.reason.clone(),
    };
    [
        json!(shown(&row.client_id)),
        json!((!row.user.is_empty()).then(|| format!("User:{}", shown(&row.user)))),
        json!(row.address),
        unless_empty(&row.topic),
        json!(row.rate_in.round() as u64),
        json!(row.rate_out.round() as u64),
        json!(row.bytes_in),
        json!(row.bytes_out),
        json!(row.throttled_ms),
        json!(row.refusals),
        unless_empty(&reason),
        json!(age_ms),
        json!(row.idle_ms),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_id_can_neither_break_nor_reverse_its_row() {
        let row = UsageRow {
            client_id: "a\n\u{202e}b".to_owned(),
            ..UsageRow::default()
        };
        assert_eq!(cells(&row, false)[0], "a\u{fffd}\\u{202e}b");
        assert_eq!(cells(&row, true)[0], row.client_id);
    }
}
