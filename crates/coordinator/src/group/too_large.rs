//! Changes of a group that do not fit into one batch of `__consumer_offsets`.
//!
//! Apache Kafka answers UNKNOWN_SERVER_ERROR when the append fails. Here the answer is the same, but it has a message, and
//! comes before the work is done if the change is certain to be too large.

use ottla_protocol::ResponseError;
use ottla_telemetry::log::Repeats;
use ottla_telemetry::memory_limit::shortened;

use super::heartbeat_error::HeartbeatError;
use super::message::GroupResponse;
use super::shard_state::{ShardState, text};

/// The message for clients and for the log.
const MESSAGE: &str = "The assignment, subscription or offsets of the group do not fit into one batch of __consumer_offsets: use fewer partitions, topics or members, or raise max.message.bytes of that topic.";

/// Changes below this size are cheap to build, so that the append may as well refuse them, bytes.
const SMALL: usize = 64 * 1024;
/// A partition or task in the record of a target assignment, bytes.
const IN_TARGET: usize = 4;
/// The same in the record of a current assignment, which has its epoch.
const IN_CURRENT: usize = 8;

/// The log lines of all shards: one every ten seconds.
static WARNINGS: Repeats = Repeats::new(10_000);

impl ShardState {
    /// Refuse records that take at least `bytes`, if that is too much.
    pub(super) fn check_batch(&self, group: &str, bytes: usize) -> Result<(), HeartbeatError> {
        if bytes <= SMALL || bytes <= self.dynamic.max_batch_bytes() {
            return Ok(());
        }
        self.warn_too_large(group);
        let error = ResponseError::UnknownServerError;
        Err(HeartbeatError(error, MESSAGE.to_owned()))
    }

    /// Refuse to store `more` partitions or tasks than the group has now, if that is too much. If a single member receives
    /// them `at_once`, its current assignment is in the same batch.
    pub(super) fn check_assignment(
        &self,
        group: &str,
        more: usize,
        at_once: bool,
    ) -> Result<(), HeartbeatError> {
        let each = IN_TARGET + if at_once { IN_CURRENT } else { 0 };
        self.check_batch(group, more.saturating_mul(each))
    }

    /// Log that records of a group are too large.
    pub(super) fn warn_too_large(&self, group: &str) {
        let max = self.dynamic.max_batch_bytes();
        let reason = format!(
            "the state of the group exceeds max.message.bytes of __consumer_offsets ({max})"
        );
        (self.reasons).note_with_advice(
            group,
            ResponseError::UnknownServerError,
            (reason, Some(MESSAGE)),
        );
        if let Some(suppressed) = WARNINGS.pass(self.now.wall) {
            let (group, max_bytes) = (shortened(group), self.dynamic.max_batch_bytes());
            ottla_runtime::warn!(group, max_bytes, suppressed, "{MESSAGE}");
        }
    }
}

/// Tell the client why its request has failed, if the response has a message.
pub(super) fn explain(response: &mut GroupResponse) {
    match response {
        GroupResponse::ConsumerGroupHeartbeat(response) => {
            response.error_message = Some(text(MESSAGE));
        }
        GroupResponse::ShareGroupHeartbeat(response, _) => {
            response.error_message = Some(MESSAGE.to_owned());
        }
        GroupResponse::StreamsGroupHeartbeat(heartbeat) => {
            heartbeat.response.error_message = Some(MESSAGE.to_owned());
        }
        _ => {}
    }
}
