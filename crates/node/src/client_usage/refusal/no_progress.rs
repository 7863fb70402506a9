//! What shows that a client makes no progress, although it gets no error. No I/O.

use ottla_security::ResourceType;
use ottla_telemetry::problem::streak::Pattern;

use super::{Cause, Refusal};

impl<'a> Refusal<'a> {
    /// A producer has aborted a transaction. That is normal as long as it commits others.
    pub(crate) fn for_abort(id: &'a str) -> Self {
        let reason =
            "it commits none in between, so consumers with read_committed get none of its records";
        Self {
            resource_type: ResourceType::TransactionalId,
            pattern: Pattern::Retried,
            ..Self::new(Cause::Aborted, id, reason.to_owned())
        }
    }

    /// A producer has asked for a new epoch while its transaction was open.
    pub fn for_epoch_bump(id: &'a str) -> Self {
        let reason = "it asks for a new epoch in the middle of a transaction, which aborts what it has written so far";
        Self {
            resource_type: ResourceType::TransactionalId,
            pattern: Pattern::Fenced,
            advice: Some(
                "Check that the application repeats the whole transaction after an error, or upgrade its library.",
            ),
            ..Self::new(Cause::Aborted, id, reason.to_owned())
        }
    }

    /// A Streams group gets no tasks, for the reason in its heartbeat's status. A new application sees that briefly.
    pub fn for_topology(group: &'a str, detail: &str) -> Self {
        let reason = format!("its topology cannot run: {}", detail.trim_end_matches('.'));
        Self {
            resource_type: ResourceType::Group,
            pattern: Pattern::Occasional,
            advice: Some(
                "Create the missing source topics or correct their partition counts, but leave internal topics to the application.",
            ),
            ..Self::new(Cause::Request, group, reason)
        }
    }
}
