//! `ottla cluster events`, and the events that other commands show or use.

use std::io::{Write, stdout};
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use ottla_client::{Client, ClientError, Connection, check};
use ottla_protocol::declared::ottla_events::{EventFilter, OttlaEventsRequest};
use ottla_protocol::ids::Timestamp;
use ottla_protocol::messages::BrokerId;
use ottla_telemetry::events::search::{Found, MAX_LIMIT, OFFSET_CHANGES, principal};
use ottla_telemetry::events::words::quoted;
use ottla_telemetry::events::{Action, Event, to_json};
use ottla_telemetry::log::rfc3339;
use tokio::time::timeout;

use crate::connect::{CommandError, notice};
use crate::exit::Exit;
use crate::place::time;
use crate::printable::printable;

/// How long a broker may take. It searches for three seconds at most.
const LIMIT: Duration = Duration::from_secs(6);

/// Which events `ottla cluster events` shows.
#[derive(Debug, Args)]
pub(crate) struct FilterArgs {
    /// Show only events from this time on: 2026-01-31T12:30:00Z (UTC), @MILLISECONDS since the epoch, or relative, such
    /// as -2h
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time)]
    since: Option<Timestamp>,
    /// Show only events up to this time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time)]
    until: Option<Timestamp>,
    /// Show only this topic's events, including who read it, wrote it or was denied
    #[arg(short, long)]
    topic: Option<String>,
    /// Show only this group's events
    #[arg(short, long)]
    group: Option<String>,
    /// Show only what this user did, including reads, writes and denials
    #[arg(long, value_name = "USER")]
    principal: Option<String>,
    /// Show only events with this action, such as topic-deleted, topic-read or denied; repeatable
    #[arg(long = "action", value_name = "ACTION", value_parser = Action::parse)]
    actions: Vec<Action>,
    /// Show at most this many events, the newest ones
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_LIMIT)))]
    limit: u16,
}

/// Prints the events, the oldest first.
pub(super) async fn run(
    client: &Client,
    args: &FilterArgs,
    json: bool,
) -> Result<Exit, CommandError> {
    let filter = EventFilter {
        since_ms: args.since.map_or(0, |it| it.0),
        until_ms: args.until.map_or(i64::MAX, |it| it.0),
        topic: args.topic.clone(),
        group: args.group.clone(),
        principal: args.principal.as_deref().map(principal),
        actions: args.actions.iter().map(|it| it.name().to_owned()).collect(),
        limit: args.limit.into(),
    };
    let found = search(client, filter).await?;
    found.caveats().for_each(|caveat| notice(&caveat));
    if let Some(time) = found.older() {
        notice(&format!("for older events, add --until {time}"));
    }
    let mut out = stdout().lock();
    for event in found.events.iter().rev() {
        if json {
            writeln!(out, "{}", to_json(event))?;
        } else {
            writeln!(out, "{}", line(event))?;
        }
    }
    Ok(Exit::Success)
}

/// Asks all brokers. Fails if none has answered.
async fn search(client: &Client, filter: EventFilter) -> Result<Found, CommandError> {
    let brokers = client.metadata(Some(&[]), false).await?.brokers;
    let request = OttlaEventsRequest {
        filter: Some(filter.clone()),
        ..OttlaEventsRequest::default()
    };
    let ask_broker = async |id: BrokerId| {
        let asked = timeout(LIMIT, async {
            let response = client.broker(id).await?.call(&request, 1).await?;
            check(response.error_code, None, "the events").map(|()| response)
        });
        match asked.await {
            Ok(Err(ClientError::Unsupported { endpoint, .. })) => Err(format!(
                "{endpoint} runs Apache Kafka or an older Ottla, which keep no events"
            )),
            Ok(answer) => answer.map_err(|error| error.to_string()),
            Err(_) => Err(format!("broker {} does not answer", id.0)),
        }
    };
    let mut answers = join_all(brokers.iter().map(|it| ask_broker(it.node_id))).await;
    if answers.iter().all(Result::is_err) {
        let reason = answers.pop().and_then(Result::err);
        return Err(CommandError::Failed(
            reason.unwrap_or("no broker is running".to_owned()),
        ));
    }
    Ok(Found::merge(&filter, answers))
}

/// The last changes of a group's offsets, the newest first. Fails if a newer one may be missing.
pub(crate) async fn offset_changes(
    client: &Client,
    group: &str,
) -> Result<Vec<Event>, CommandError> {
    let filter = EventFilter {
        group: Some(group.to_owned()),
        actions: OFFSET_CHANGES.map(|it| it.name().to_owned()).into(),
        limit: 500,
        ..EventFilter::default()
    };
    let found = search(client, filter).await?;
    match found.gaps.first() {
        Some(gap) => Err(CommandError::Failed(format!(
            "not all events can be searched: {gap}"
        ))),
        None => Ok(found.events),
    }
}

/// The recent rebalances of a group that its coordinator knows, the newest first.
pub(crate) async fn rebalances(
    coordinator: &Connection,
    group: &str,
) -> Result<Vec<Event>, ClientError> {
    let request = OttlaEventsRequest {
        rebalances_of: Some(group.to_owned()),
        ..OttlaEventsRequest::default()
    };
    let response = coordinator.call(&request, 0).await?;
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
