//! Follows each rebalance of a shard's groups from its first cause to its end, and then reports it as one event.
//!
//! A classic group names the causes where it decides on a rebalance. For the other kinds they are read from the records
//! that raise the group's epoch (`modern_causes.rs`). Such a rebalance ends when all members have their assignment.

use std::collections::{HashMap, VecDeque};
use std::fmt::Display;
use std::sync::Arc;

use ottla_telemetry::events::words::{counted, quoted, span};
use ottla_telemetry::events::{Action, EventLog, NewEvent};

use crate::shard::Deadline;

/// Number of causes that an event names.
const NAMED: usize = 5;
/// Number of rebalances that a shard follows at a time. Further ones are reported when they begin.
const MAX_OPEN: usize = 100;
/// A long rebalance is also reported at this interval, because the member that it waits for can change.
const LONG_MS: u64 = 30_000;
/// Minimum time between two reports of a group's commits.
const COMMIT_PAUSE_MS: u64 = 5_000;
/// Number of refused commits that a shard remembers.
const MAX_OUTDATED: usize = 32;
/// A member that rejoins within this time of a refused commit does so because of it.
const REJOIN_MS: u64 = 5_000;
/// Number of evicted members that a shard remembers.
const MAX_EVICTED: usize = 32;

/// The rebalances that are under way.
#[derive(Debug, Default)]
pub(super) struct Rebalances {
    events: Option<Arc<EventLog>>,
    open: HashMap<Arc<str>, Rebalance>,
    /// The group whose commit was reported last, and when.
    last_commit: Option<(Box<str>, Deadline)>,
    /// The members whose commits were last refused for their generation, and when. The latest comes first.
    outdated_commits: VecDeque<(Box<str>, Deadline)>,
    /// The members that were last removed for a timeout, each with that cause. The latest comes first.
    evicted: VecDeque<(Box<str>, String)>,
}

#[derive(Debug)]
struct Rebalance {
    began: Deadline,
    causes: Vec<String>,
    /// Number of causes that are not named.
    more: usize,
    /// When it is reported next, unless it has ended.
    due: Deadline,
    has_lost_member: bool,
    outcome: Outcome,
}

/// What is unusual about the assignment of a classic group.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Every member has the same one as before.
    pub(super) is_unchanged: bool,
    /// A sentence about the members that have got no partitions.
    pub(super) idle_members: Option<String>,
}

impl Rebalance {
    fn causes(&self) -> String {
        match self.more {
            0 => self.causes.join("; "),
            more => format!("{}; and {more} more", self.causes.join("; ")),
        }
    }
}

/// A member as its operator knows it. The end of its id tells it from others with the same client id.
pub(super) fn member_name(id: &str, client_id: &str, host: &str) -> String {
    let end = &id[id.ceil_char_boundary(id.len().saturating_sub(8))..];
    let host = host.trim_start_matches('/');
    format!(
        "{} at {} (member …{})",
        quoted(client_id),
        quoted(host),
        quoted(end)
    )
}

/// The reason that a client has given (KIP-800), to be appended to a cause.
pub(super) fn said(reason: Option<&str>) -> String {
    let reason = reason.filter(|it| !it.is_empty());
    reason.map_or_else(String::new, |it| format!(", saying {}", quoted(it)))
}

impl Rebalances {
    pub(super) fn reporting_to(events: Arc<EventLog>) -> Self {
        Self {
            events: Some(events),
            ..Self::default()
        }
    }

    /// `group` if it is rebalancing. An empty id stands for all groups.
    pub(super) fn open_groups(&self, group: &str) -> Vec<Arc<str>> {
        if group.is_empty() {
            return self.open.keys().cloned().collect();
        }
        Vec::from_iter(self.open.get_key_value(group).map(|(id, _)| Arc::clone(id)))
    }

    /// A group begins to rebalance, or has one more reason for it.
    pub(super) fn cause(&mut self, group: &Arc<str>, now: Deadline, cause: impl Display) {
        if self.open.len() >= MAX_OPEN && !self.open.contains_key(group) {
            let text = format!("group {} rebalances: {cause}", quoted(group));
            return self.report(NewEvent::new(Action::Rebalanced, &text).group(group));
        }
        let rebalance = self.open.entry(Arc::clone(group)).or_insert(Rebalance {
            began: now,
            causes: Vec::new(),
            more: 0,
            due: Deadline(now.0 + LONG_MS),
            has_lost_member: false,
            outcome: Outcome::default(),
        });
        let cause = cause.to_string();
        match rebalance.causes.len() {
            _ if rebalance.causes.contains(&cause) => {}
            ..NAMED => rebalance.causes.push(cause),
            _ => rebalance.more += 1,
        }
    }

    /// A member has left a classic group, or was removed.
    pub(super) fn lost_member(&mut self, group: &str) {
        if let Some(rebalance) = self.open.get_mut(group) {
            rebalance.has_lost_member = true;
        }
    }

    /// The leader of a group has sent its assignment.
    pub(super) fn assigned(&mut self, group: &str, outcome: Outcome) {
        if let Some(rebalance) = self.open.get_mut(group) {
            rebalance.outcome = outcome;
        }
    }

    /// The rebalance of a group is over, if it had one.
    pub(super) fn end(&mut self, group: &str, now: Deadline, members: usize) {
        let Some(rebalance) = self.open.remove(group) else {
            return;
        };
        let ms = now.0.saturating_sub(rebalance.began.0);
        let mut text = format!(
            "group {} has rebalanced in {} to {}: {}",
            quoted(group),
            span(ms),
            counted(members, "member"),
            rebalance.causes()
        );
        let Outcome {
            is_unchanged,
            idle_members,
        } = rebalance.outcome;
        let is_needless = is_unchanged && !rebalance.has_lost_member;
        if is_needless {
            text += ". No assignment has changed";
        }
        if let Some(sentence) = idle_members {
            text += &format!(". {sentence}");
        }
        let event = NewEvent::new(Action::Rebalanced, &text).group(group);
        self.report(event.took(ms).warning_if(is_needless));
    }

    /// Whether the rebalance of a group takes long, and is due for a report.
    pub(super) fn is_overdue(&self, group: &str, now: Deadline) -> bool {
        let rebalance = self.open.get(group);
        rebalance.is_some_and(|it| now.0 >= it.due.0)
    }

    /// Report a rebalance that is overdue. `late` says what it waits for.
    pub(super) fn report_delay(&mut self, group: &str, now: Deadline, late: Option<String>) {
        let Some(rebalance) = self.open.get_mut(group) else {
            return;
        };
        rebalance.due = Deadline(now.0 + LONG_MS);
        let ms = now.0 - rebalance.began.0;
        let text = format!(
            "group {} has been rebalancing for {}{}. It began because {}",
            quoted(group),
            span(ms),
            late.map_or_else(String::new, |it| format!(", and waits for {it}")),
            rebalance.causes()
        );
        self.report(
            NewEvent::new(Action::RebalanceDelayed, &text)
                .group(group)
                .took(ms),
        );
    }

    /// Report that an empty group has lost all its offsets, so that its next member starts anew.
    pub(super) fn report_expiry(&self, group: &str, has_own_retention: bool) {
        let retention = if has_own_retention {
            "the retention time in its client's commits, which overrides offsets.retention.minutes"
        } else {
            "offsets.retention.minutes"
        };
        let text = format!(
            "the committed offsets of group {} have expired after {retention}",
            quoted(group)
        );
        self.report(NewEvent::new(Action::OffsetsExpired, &text).group(group));
    }

    /// Report a commit that is accepted, but probably wrong.
    pub(super) fn report_commit(
        &mut self,
        action: Action,
        group: &str,
        now: Deadline,
        text: impl Display,
    ) {
        let last = self.last_commit.as_ref();
        if last.is_some_and(|(id, at)| **id == *group && now.0 < at.0 + COMMIT_PAUSE_MS) {
            return;
        }
        self.last_commit = Some((group.into(), now));
        self.report(NewEvent::new(action, &text.to_string()).group(group));
    }

    /// A commit of a member has failed with ILLEGAL_GENERATION.
    pub(super) fn note_outdated_commit(&mut self, member: &str, now: Deadline) {
        self.outdated_commits.truncate(MAX_OUTDATED - 1);
        self.outdated_commits.push_front((member.into(), now));
    }

    /// Whether that has just happened to this member.
    pub(super) fn has_outdated_commit(&self, member: &str, now: Deadline) -> bool {
        let mut all = self.outdated_commits.iter();
        all.any(|(id, at)| **id == *member && now.0 < at.0 + REJOIN_MS)
    }

    /// A timer has removed a member. `cause` begins with its name.
    pub(super) fn note_eviction(&mut self, member: &str, cause: String) {
        self.evicted.truncate(MAX_EVICTED - 1);
        self.evicted.push_front((member.into(), cause));
    }

    /// A member has sent a request. If it was evicted, it had not crashed after all, and that is reported.
    pub(super) fn check_evicted(&mut self, group: &str, member: &str) {
        let index = self.evicted.iter().position(|(id, _)| **id == *member);
        if let Some((_, cause)) = index.and_then(|it| self.evicted.remove(it)) {
            let text = format!(
                "group {} has removed a member that is still running: {cause}",
                quoted(group)
            );
            self.report(NewEvent::new(Action::ConsumerEvicted, &text).group(group));
        }
    }

    fn report(&self, event: NewEvent) {
        if let Some(events) = &self.events {
            events.record(event);
        }
    }
}
