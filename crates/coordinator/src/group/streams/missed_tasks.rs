//! Members that have missed a response with their tasks.
//!
//! Such a response need not change the member epoch, so the only sign is that the member reports other tasks than it was
//! assigned. Apache Kafka does not send them again.

use std::sync::Arc;

use super::member::Member;
use super::tasks::Tasks;
use crate::group::shared_map::SharedMap;

/// The members that have yet to be sent their tasks again. After a change of the coordinator, they report them anew.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct MissedTasks(SharedMap<Arc<str>, ()>);

impl MissedTasks {
    /// Whether to send the member its tasks again now. If a new assignment `is_imminent`, a member that only lacks tasks
    /// waits for it, because it might have to close them right away.
    pub(super) fn resend(
        &mut self,
        member: &Member,
        owned: Option<&Tasks>,
        is_imminent: bool,
    ) -> bool {
        let has_missed = owned.map_or_else(
            || self.contains(&member.id),
            |owned| *owned != member.assigned.to_tasks(),
        );
        let waits = has_missed
            && is_imminent
            && owned.is_none_or(|owned| member.assigned.contains_all(owned));
        self.0.set(member.id.clone(), waits.then_some(()));
        has_missed && !waits
    }

    pub(super) fn contains(&self, member: &str) -> bool {
        self.0.contains_key(member)
    }

    pub(super) fn remove(&mut self, member: &str) {
        self.0.remove(member);
    }
}
