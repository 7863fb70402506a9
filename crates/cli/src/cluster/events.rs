//! `ottla cluster events`, and the rebalances in `ottla group describe`: the recent events that the brokers have in memory.

use std::collections::BTreeMap;
use std::io::{Write, stdout};
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::{Client, ClientError, Connection, check};
use ottla_protocol::declared::ottla_events::OttlaEventsRequest;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::messages::BrokerId;
use ottla_telemetry::events::Event;
use ottla_telemetry::events::words::quoted;
use ottla_telemetry::log::rfc3339;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::connect::{CommandError, notice};
use crate::exit::Exit;
use crate::printable::printable;

/// How long a broker may take. The others have copies of nearly all its events.
const LIMIT: Duration = Duration::from_secs(3);

/// Prints the events of all brokers, the oldest first. Fails if none has answered.
pub(super) async fn run(client: &Client, json: bool) -> Result<Exit, CommandError> {
    let brokers = client.metadata(Some(&[]), false).await?.brokers;
    let ask_broker = async |id: BrokerId| {
        let asked = timeout(LIMIT, async { ask(&*client.broker(id).await?, None).await });
        let late = || ClientError::NotAvailable(format!("broker {} does not answer", id.0));
        asked.await.unwrap_or_else(|_| Err(late()))
    };
    let (mut events, mut errors) = (BTreeMap::new(), Vec::new());
    for answer in join_all(brokers.iter().map(|it| ask_broker(it.node_id))).await {
        match answer {
            Ok(reported) => events.extend(
                reported
                    .into_iter()
                    .map(|it| ((it.time_ms, it.process, it.number), it)),
            ),
            Err(ClientError::Unsupported { endpoint, .. }) => {
                errors.push(format!(
                    "{endpoint} runs Apache Kafka or an older Ottla, which keep no events"
                ));
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    if errors.len() == brokers.len() {
        return Err(CommandError::Failed(
            errors.pop().unwrap_or("no broker is running".to_owned()),
        ));
    }
    for error in errors {
        notice(&format!("events may be missing: {error}"));
    }
    let mut out = stdout().lock();
    for event in events.values() {
        match json {
            true => writeln!(out, "{}", object(event))?,
            false => writeln!(out, "{}", line(event))?,
        }
    }
    Ok(Exit::Success)
}

/// The events that a broker knows, or the rebalances of one group among them. The newest comes first.
pub(crate) async fn ask(
    broker: &Connection,
    group: Option<&str>,
) -> Result<Vec<Event>, ClientError> {
    let request = OttlaEventsRequest {
        known: Vec::new(),
        rebalances_of: group.map(str::to_owned),
    };
    let response = broker.call(&request, 0).await?;
    check(response.error_code, None, "the events")?;
    Ok(response.events)
}

pub(crate) fn line(event: &Event) -> String {
    let by = event.client.as_ref().map_or_else(String::new, |it| {
        let with = match it.id.as_str() {
            "" => String::new(),
            id => format!(" with {}", quoted(id)),
        };
        format!(" (by {}{with} at {})", quoted(&it.principal), it.address)
    });
    printable(&format!(
        "{}  {}{by}",
        rfc3339(Timestamp(event.time_ms)),
        event.text
    ))
    .into_owned()
}

fn object(event: &Event) -> Value {
    let client = event.client.as_ref();
    json!({
        "time": rfc3339(Timestamp(event.time_ms)),
        "node": event.node,
        "kind": event.kind,
        "action": event.action,
        "text": event.text,
        "topic": event.topic,
        "group": event.group,
        "before": event.before,
        "after": event.after,
        "durationMs": (event.duration_ms >= 0).then_some(event.duration_ms),
        "principal": client.map(|it| &it.principal),
        "clientId": client.map(|it| &it.id),
        "address": client.map(|it| &it.address),
    })
}
