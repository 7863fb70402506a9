//! A controller that runs, but that the quorum does not count as a voter, as after its old disk was put back.
//!
//! Only that node knows the reason, and the page and the command cannot ask it. So it lists a note, which the brokers pass
//! on. The note may be a few seconds old, and is shown only as the reason why the node is missing.

use super::{Kind, Problem, Severity, Subject};

/// The note of node `id`. The first sentence of `reason` is the cause, and any others are the remedy.
pub fn note(id: i32, reason: &str) -> Problem {
    let usual = (reason, "Its log has the details");
    let (cause, remedy) = reason.split_once(". ").unwrap_or(usual);
    let text = format!("node {id} runs, but is outside the quorum");
    let problem = Problem::new(Kind::VoterBehind, Subject::Broker(id), text);
    Problem {
        severity: Severity::Note,
        ..problem.with_detail(cause).with_advice(format!("{remedy}."))
    }
}

/// Whether `problem` is such a note.
pub fn is_note(problem: &Problem) -> bool {
    problem.kind == Kind::VoterBehind && problem.severity == Severity::Note
}
