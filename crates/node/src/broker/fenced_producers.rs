//! Why transactional producers are fenced. Only their coordinator knows whether a transaction has timed out, or another
//! instance has taken over.

use ottla_telemetry::events::words::span;
use ottla_telemetry::problem::{Kind, Problem, Problems, Severity, Subject, Text};

use super::Broker;
use super::open_transactions::Initialization;
use crate::client_usage::failing::Failing;

const COMMIT_SOONER: &str = "Let the producer commit sooner, or raise its transaction.timeout.ms.";

impl Broker {
    /// Add the transactions that have timed out, unless their producer is among the `failing` clients for that. A producer
    /// that does not come back gets no error, and the leaders of its partitions do not know the reason.
    pub fn find_timed_out_transactions(&self, failing: &[Failing], found: &mut Problems) {
        let timeouts = self.transactions().timeouts();
        let is_listed = |id: &str| {
            (failing.iter()).any(|it| it.subject == id && it.advice == Some(COMMIT_SOONER))
        };
        let problem = |id: &str, what: &'static str, state: &'static str, timeout_ms| {
            let client = self.transactional_clients.in_brackets(id);
            let text =
                Text::from(what) + " of transactional id " + Text::name(id) + client + " " + state;
            Problem::from_text(Kind::RequestsRefused, Subject::Client(id.into()), text)
                .with_detail(timed_out(timeout_ms))
                .with_advice(COMMIT_SOONER)
        };
        for (id, timeout_ms) in timeouts.lasting(found.monotonic) {
            if !is_listed(&id) {
                found.add(problem(
                    &id,
                    "the transactions",
                    "keep timing out",
                    timeout_ms,
                ));
            }
        }
        let mut isolated = timeouts.isolated(found.monotonic).into_iter();
        if let Some((id, timeout_ms)) = isolated.find(|(id, _)| !is_listed(id)) {
            let note = problem(&id, "a transaction", "has timed out recently", timeout_ms);
            found.add(note.with_severity(Severity::Note));
        }
    }

    /// The reason and the advice for a producer that is fenced, if this broker is its coordinator and knows them. `sent`
    /// is the producer's epoch.
    pub fn why_fenced(
        &self,
        id: &str,
        sent: Option<i16>,
    ) -> Option<(String, Option<&'static str>)> {
        if let Some(timeout_ms) = self.transactions().timeouts().for_current_producer(id) {
            return Some((timed_out(timeout_ms), Some(COMMIT_SOONER)));
        }
        let coordinator = self
            .transactions()
            .coordinator_of(&self.metadata.image(), id);
        coordinator.filter(|it| *it == self.metadata.node_id())?;
        let Initialization { client, epoch } = self.transactional_clients.initialization(id)?;
        if let Some(sent) = sent.filter(|it| *it >= epoch.0) {
            let reason = format!(
                "its epoch {sent} is not the coordinator's, although no other producer has been initialized since"
            );
            let advice = "Unless another instance is just starting, restart the producer and upgrade its library.";
            return Some((reason, Some(advice)));
        }
        let sent = sent.map_or_else(String::new, |it| format!(" {it}"));
        Some((
            format!(
                "its epoch{sent} is outdated, because {client} has initialized the same transactional.id with epoch {}",
                epoch.0
            ),
            Some(
                "Give each instance its own transactional.id, and restart this one if it should run.",
            ),
        ))
    }
}

fn timed_out(timeout_ms: i32) -> String {
    format!(
        "its transaction was aborted, because it was open for longer than its transaction.timeout.ms of {}",
        span(timeout_ms.unsigned_abs().into())
    )
}
