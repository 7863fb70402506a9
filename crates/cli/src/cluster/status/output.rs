//! The verdict as text and as JSON.

use std::io::{IsTerminal, Write, stdout};

use ottla_health::{Cause, Controllers, Severity, assess, count_quiet, explain};
use ottla_telemetry::problem::Problem;
use serde_json::{Value, json};

use super::Status;
use crate::printable::printable;
use crate::table::Table;

/// Number of consequences that the text lists under a cause.
const CONSEQUENCES: usize = 10;

/// Returns whether the cluster is healthy.
pub(super) fn print(status: &Status, json: bool, is_verbose: bool) -> std::io::Result<bool> {
    let Status {
        cluster,
        brokers,
        versions,
        cluster_id,
        ..
    } = status;
    let mut controllers = Table::new(false, &["controller", "address", "state", "lag", "version"]);
    if let Controllers::Active(voters) = &cluster.controllers {
        for voter in voters {
            let (address, lag) = (json!(voter.address), json!(voter.lag));
            controllers.row([
                voter.id.into(),
                address,
                voter.word().into(),
                lag,
                json!(versions.get(&voter.id)),
            ]);
        }
    }
    let (findings, impact, causes) = (assess(cluster), cluster.impact(), explain(cluster));
    let is_healthy = findings
        .iter()
        .all(|it| it.problem.severity != Severity::Problem);
    if json {
        let texts = |label| {
            let problems = findings.iter().map(|it| &it.problem);
            Vec::from_iter(
                problems
                    .filter(|it| label_of(it) == label)
                    .map(|it| &it.text),
            )
        };
        let listed = findings.iter().map(|it| {
            let mut object = object_of(&it.problem, &it.brokers);
            object["text"] = json!(it.problem.text);
            object
        });
        let object = json!({
            "clusterId": cluster_id,
            "healthy": is_healthy,
            "clientsAffected": (impact.is_affected || !cluster.is_hidden).then_some(impact.is_affected),
            "impact": impact.text,
            "causes": Vec::from_iter(causes.iter().map(object_of_cause)),
            "findings": Vec::from_iter(listed),
            "brokers": brokers.objects(),
            "controllers": controllers.objects(),
            "problems": texts("problem"),
            "warnings": texts("warning"),
            "notes": texts("note"),
        });
        return writeln!(stdout(), "{object}").map(|()| is_healthy);
    }
    let is_shown = |it: &&Cause| is_verbose || !it.problem.severity.is_quiet();
    let shown = Vec::from_iter(causes.iter().filter(is_shown));
    let mut text = format!("{}\n\n", printable(&impact.text));
    for table in [brokers, &controllers] {
        if (is_verbose || shown.is_empty()) && !table.is_empty() {
            text += &format!("{}\n", table.text(stdout().is_terminal()));
        }
    }
    text.extend(shown.iter().map(|it| lines_of(it, is_verbose)));
    let state = if is_healthy { "healthy" } else { "unhealthy" };
    let id = printable(cluster_id.as_deref().unwrap_or("-"));
    if !is_verbose && let Some(quiet) = count_quiet(&findings) {
        text += &format!("--verbose also shows {quiet}\n");
    }
    writeln!(stdout(), "{text}cluster {id} is {state}").map(|()| is_healthy)
}

fn label_of(problem: &Problem) -> &'static str {
    match problem.severity {
        Severity::Unknown => Severity::Note.name(),
        severity => severity.name(),
    }
}

fn object_of(problem: &Problem, brokers: &[i32]) -> Value {
    let (of, name) = problem.subject.parts();
    json!({
        "kind": problem.kind.name(),
        "severity": problem.severity.name(),
        "urgent": problem.is_urgent,
        "subject": {"type": of, "name": name},
        "brokers": brokers,
        "next": problem.advice,
        "evidence": problem.evidence,
    })
}

fn object_of_cause(cause: &Cause) -> Value {
    let mut object = object_of(&cause.problem, &cause.brokers);
    object["cause"] = json!(cause.problem.text);
    object["consequences"] = json!(cause.consequences);
    object
}

/// A cause and the next step. The verbose form has its evidence and its consequences in between.
fn lines_of(cause: &Cause, is_verbose: bool) -> String {
    let problem = &cause.problem;
    let mut lines = vec![format!("{}: {}", label_of(problem), problem.text)];
    if is_verbose && !cause.effect.is_empty() {
        lines.push(format!("  effect: {}", cause.effect));
    }
    for all in [&problem.evidence, &cause.consequences]
        .into_iter()
        .filter(|_| is_verbose)
    {
        lines.extend(all.iter().take(CONSEQUENCES).map(|it| format!("  - {it}")));
        if let more @ 1.. = all.len().saturating_sub(CONSEQUENCES) {
            lines.push(format!("  - and {more} more, which --json lists"));
        }
    }
    if !problem.advice.is_empty() {
        lines.push(format!("  next: {}", problem.advice));
    }
    printable(&(lines.join("\n") + "\n")).into_owned()
}
