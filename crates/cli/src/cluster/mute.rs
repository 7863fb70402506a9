//! `ottla cluster mute`: takes a warning or a note out of the status for a while.

use std::time::Duration;

use clap::Args;
use ottla_client::Client;
use ottla_config::units;
use ottla_protocol::ids::Timestamp;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_telemetry::events::words::{quoted, rough_span};
use ottla_telemetry::problem::mutes::{MUTES, Mute, Mutes};
use ottla_telemetry::problem::{Kind, Problem};
use serde_json::json;

use super::status;
use crate::configs;
use crate::configs::BROKER;
use crate::connect::CommandError;
use crate::exit::Exit;
use crate::table::report;

#[derive(Args, Debug)]
pub(crate) struct MuteArgs {
    /// Kind of warning or note, such as group_stuck. `ottla cluster status --json` shows kinds and subjects
    #[arg(value_parser = kind)]
    kind: Kind,
    /// Subject of the entry, which for a failing client is its client id. A trailing * matches any suffix
    #[arg(default_value = "*", value_parser = subject)]
    subject: String,
    /// How long to mute it, such as 2h or 30d
    #[arg(long = "for", value_name = "DURATION", value_parser = units::duration, required_unless_present = "cancel")]
    duration: Option<Duration>,
    /// Remove this mute
    #[arg(long, conflicts_with = "duration")]
    cancel: bool,
}

fn kind(name: &str) -> Result<Kind, &'static str> {
    match Kind::ALL.iter().find(|it| it.name() == name) {
        Some(kind) if Mutes::can_mute(*kind) => Ok(*kind),
        Some(_) => Err("only warnings and notes can be muted"),
        None => Err("there is no such kind; docs/problems.md lists them"),
    }
}

fn subject(name: &str) -> Result<String, &'static str> {
    if name.contains(',') || name.trim_end() != name {
        return Err("it cannot have a comma or end in a space, so end it with * before that");
    }
    Ok(name.to_owned())
}

pub(super) async fn run(
    client: &Client,
    args: &MuteArgs,
    json: bool,
) -> Result<Exit, CommandError> {
    let connection = client.any().await?;
    let defaults = configs::resource_configs(&connection, BROKER, "").await?;
    let value = configs::value(&defaults, MUTES);
    if value.is_none() && defaults.iter().any(|it| &*it.name == MUTES) {
        let what = format!("this broker does not know {MUTES}, so upgrade it or ask another one");
        return Err(CommandError::Config(what));
    }
    let now = SystemClock.now();
    let mut mutes = Mutes::parse(value.unwrap_or_default(), now);
    let kind = args.kind.name();
    let what = format!("{kind} for {}", quoted(&args.subject));
    let earlier = mutes
        .0
        .extract_if(.., |it| it.kind == kind && it.subject == args.subject)
        .count();
    if args.cancel && earlier == 0 {
        return Err(CommandError::Config(format!(
            "{what} is not muted; `ottla cluster config` shows the mutes"
        )));
    }
    let ms = args
        .duration
        .map(|it| i64::try_from(it.as_millis()).unwrap_or(i64::MAX));
    let until = ms.map(|it| now.0.saturating_add(it));
    let mute = until.map(|until| Mute {
        kind: kind.to_owned(),
        until: Timestamp(until),
        subject: args.subject.clone(),
    });
    mutes.0.extend(mute.clone());
    let change = (
        MUTES.to_owned(),
        (!mutes.0.is_empty()).then(|| mutes.to_string()),
    );
    configs::alter(&connection, BROKER, &[(String::new(), vec![change])]).await?;
    let mut line = match ms {
        Some(ms) => format!("muted {what}, expiring in {}", rough_span(ms)),
        None => format!("unmuted {what}"),
    };
    let is_unmatched = match &mute {
        Some(mute) => matches_nothing(client, mute).await,
        None => false,
    };
    if is_unmatched {
        line += "\nno entry that this user sees matches it at present; `ottla cluster status --json` shows the subjects";
    }
    report(
        json,
        &json!({"kind": kind, "subject": args.subject, "untilMs": until, "matchesNothing": is_unmatched}),
        &line,
    )?;
    Ok(Exit::Success)
}

/// `false` if that is unknown, because the status has failed, or has only counted some entries of the kind.
async fn matches_nothing(client: &Client, mute: &Mute) -> bool {
    let may_match =
        |it: &Problem| mute.covers(it) || (it.unlisted > 0 && it.kind.name() == mute.kind);
    let findings = status::findings(client).await;
    findings.is_ok_and(|all| !all.iter().any(|it| may_match(&it.problem)))
}
