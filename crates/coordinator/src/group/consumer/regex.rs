//! Resolution of the regular expressions that members subscribe to.

use std::sync::Arc;

use ottla_protocol::ids::Timestamp;
use ottla_runtime::expression;
use ottla_telemetry::log::Repeats;
use ottla_telemetry::memory_limit::shortened;

use crate::group::records::ConsumerGroupRegularExpressionValue;

/// The log lines of all shards: one every ten seconds.
static WARNINGS: Repeats = Repeats::new(10_000);

/// The topics in `names` that an expression of `group` matches, with the `version` of that list. An expression that cannot
/// be used keeps the topics from `before`. As in Kafka, internal topics are included.
pub(super) fn resolve(
    group: &str,
    expression: &str,
    names: &[Arc<str>],
    before: &[String],
    version: i64,
    now: Timestamp,
) -> ConsumerGroupRegularExpressionValue {
    let mut matching: Vec<String> = match expression::matching(expression, names) {
        Ok(matching) => matching.iter().map(|name| name.to_string()).collect(),
        Err(error) => {
            if let Some(suppressed) = WARNINGS.pass(now) {
                let (group, pattern) = (shortened(group), shortened(expression));
                ottla_runtime::warn!(
                    group,
                    pattern,
                    suppressed,
                    "a group gets no new topics: its pattern {error}"
                );
            }
            before.to_vec()
        }
    };
    matching.sort();
    ConsumerGroupRegularExpressionValue {
        topics: matching,
        version,
        timestamp: now.0,
    }
}
