//! A controller that runs, but that the quorum does not count as a voter, as after its old disk was put back.
//!
//! Only that node knows the reason, and the page and the command cannot ask it. So it lists a note, which the brokers pass
//! on. The note may be a few seconds old, and is shown only as the reason why the node is missing. A node with the id of
//! another one is missed by nobody, so the active controller lists a warning for it. A node that runs in another cluster
//! misses nothing itself, so whoever asks it makes the note.

use ottla_protocol::declared::ottla_diagnosis::OttlaDiagnosisResponse;

use super::{Kind, Problem, Severity, Subject, named};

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

/// The same from the active controller, whose messages node `id` refuses for `reason`. A node that has not joined the
/// quorum since its start cannot be asked. This note's kind sorts before that of a node's own.
pub fn note_of_leader(id: i32, reason: &str) -> Problem {
    Problem {
        kind: Kind::BrokerDown,
        ..note(id, reason)
    }
}

/// The note for a fenced broker of the cluster `cluster_id`, if its `answer` shows that it has become part of another
/// cluster. `running` are the brokers that are not fenced.
pub(crate) fn other_cluster_problem(
    answer: &OttlaDiagnosisResponse,
    cluster_id: &str,
    running: &[i32],
) -> Option<Problem> {
    let (id, registered) = (answer.node_id, &answer.registered_brokers);
    // An older release tells neither, and a node that has not registered yet has no clients.
    if !registered.contains(&id) || running.is_empty() {
        return None;
    }
    let reason = if answer.cluster_id != cluster_id {
        format!("its cluster id is {}", named(&answer.cluster_id))
    } else if running.iter().all(|it| !registered.contains(it)) {
        "it has the same cluster id, but knows none of the running brokers".to_owned()
    } else {
        return None;
    };
    let text = format!("broker {id} runs, but as part of a separate cluster");
    let problem = Problem::new(Kind::BrokerDown, Subject::Broker(id), text).with_detail(reason);
    Some(Problem {
        severity: Severity::Note,
        ..problem.with_advice(
            "Clients that bootstrap there read and write other data than the rest. If its address now leads to a broker that \
             belongs to that other cluster, correct the DNS or the proxy. Otherwise stop it, and keep its data directory, \
             which has the only copy of what they wrote. Then start it with an empty one, and with the cluster id and \
             the controller.quorum settings of the other nodes.",
        )
    })
}

/// The warning for a node at `address` that cannot join, because a running node has its `id`.
pub fn duplicate(id: i32, address: &str) -> Problem {
    let text = format!("a second node with node.id {id} cannot join the cluster");
    Problem::new(Kind::DoubtfulSetting, Subject::Broker(id), text)
        .with_detail(format!("it is at {}", named(address)))
        .with_advice("If it is a new node, give it an unused node.id. Otherwise stop it.")
}

/// Whether `problem` is such a warning.
pub fn is_duplicate(problem: &Problem) -> bool {
    problem.kind == Kind::DoubtfulSetting && matches!(problem.subject, Subject::Broker(_))
}

/// Whether `problem` is such a note.
pub fn is_note(problem: &Problem) -> bool {
    matches!(problem.kind, Kind::VoterBehind | Kind::BrokerDown)
        && problem.severity == Severity::Note
}
