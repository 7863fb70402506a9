//! State shared by all parts of a group shard: time, settings, timers and pending effects.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::assignor::Assignor;
use super::config::{DynamicConfigs, GroupConfig};
use super::memory::GroupMemory;
use super::message::{AfterAppend, GroupResponse};
use super::rebalances::Rebalances;
use super::records::GroupRecord;
use super::refusal_reasons::RefusalReasons;
use super::sample::Counts;
use super::timer::TimerKey;
use super::topic_access::TopicAccess;
use super::topics::Topics;
use crate::shard::{Effect, Now, ReplyTo, TimerTable};

/// An effect of a group shard.
pub type GroupEffect = Effect<GroupRecord, AfterAppend, GroupResponse>;

/// Generates new member ids.
pub type NewId = Box<dyn FnMut() -> Uuid + Send>;

/// Regular expressions to resolve, each with the permissions of a member that subscribes to it, if ACLs are in force.
pub(super) type DueRegexes = BTreeMap<Arc<str>, Option<TopicAccess>>;

/// State shared by all parts of a group shard.
pub(super) struct ShardState {
    pub(super) config: Arc<GroupConfig>,
    pub(super) dynamic: Arc<dyn DynamicConfigs>,
    /// The time of the current request or timeout.
    pub(super) now: Now,
    pub(super) timers: TimerTable<TimerKey>,
    pub(super) effects: VecDeque<GroupEffect>,
    pub(super) new_id: NewId,
    pub(super) topics: Arc<dyn Topics>,
    pub(super) counts: Counts,
    pub(super) memory: GroupMemory,
    /// `group.consumer.assignors`; the first is the default.
    pub(super) assignors: Vec<Assignor>,
    pub(super) rebalances: Rebalances,
    pub(super) reasons: Arc<RefusalReasons>,
    /// The permissions of the client whose ConsumerGroupHeartbeat is being handled, if ACLs are in force.
    pub(super) sender_access: Option<TopicAccess>,
    /// By group. A timer that is due at once takes them.
    pub(super) due_regexes: HashMap<Arc<str>, DueRegexes>,
}

impl ShardState {
    /// Respond to a request.
    pub(super) fn reply(&mut self, to: ReplyTo, response: impl Into<GroupResponse>) {
        let response = response.into();
        self.effects.push_back(Effect::Reply { to, response });
    }

    /// Append records, if there are any, and continue with `then`.
    pub(super) fn append(&mut self, records: Vec<GroupRecord>, then: AfterAppend) {
        if records.is_empty() {
            if let AfterAppend::Reply(to, response) = then {
                self.reply(to, *response);
            }
            return;
        }
        self.counts.add_records(&records);
        self.effects.push_back(Effect::Append { records, then });
    }

    /// Set a timer to fire in `delay_ms`.
    pub(super) fn set_timer(&mut self, key: TimerKey, delay_ms: i64) {
        self.timers.set(key, self.now.monotonic.after_ms(delay_ms));
    }
}

impl fmt::Debug for ShardState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardState")
            .field("now", &self.now)
            .field("timers", &self.timers)
            .field("effects", &self.effects)
            .finish_non_exhaustive()
    }
}

/// A string field of a message.
pub(super) fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

/// A nullable string field of a message.
pub(super) fn optional_text(value: Option<&Arc<str>>) -> Option<StrBytes> {
    value.map(|value| text(value))
}
