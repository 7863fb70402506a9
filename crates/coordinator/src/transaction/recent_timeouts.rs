//! The transactional ids whose transactions have timed out lately. Their producers are only told that they are fenced,
//! like those that another instance has replaced.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use ottla_protocol::ids::Timestamp;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::streak::{Pattern, Streak};

use super::metadata::TransactionMetadata;

/// Maximum number of ids. Beyond it, the one whose last timeout is the oldest is forgotten.
const MAX_IDS: usize = 1000;
/// Number of bytes of an id that are kept.
const MAX_ID_LEN: usize = 250;

#[derive(Debug)]
struct Timeouts {
    streak: Streak,
    timeout_ms: i32,
    /// The start of the last transaction. Its abort may take several attempts.
    started_at: Timestamp,
    /// A producer has been initialized since.
    is_replaced: bool,
}

/// Shared by the shards of a broker. Times are those of the monotonic clock.
#[derive(Debug, Default)]
pub struct RecentTimeouts(Mutex<HashMap<Box<str>, Timeouts>>);

fn cut(id: &str) -> &str {
    &id[..id.floor_char_boundary(MAX_ID_LEN)]
}

impl RecentTimeouts {
    pub(super) fn timed_out(&self, id: &str, transaction: &TransactionMetadata, now: Duration) {
        let mut all = lock(&self.0);
        let mut streak = Streak::new(Pattern::Fenced, now);
        if let Some(known) = all.get(cut(id)) {
            streak = known.streak;
            if known.started_at != transaction.started_at {
                streak.add(Pattern::Fenced, now);
            }
        } else if all.len() >= MAX_IDS
            && let Some((oldest, _)) = all.iter().min_by_key(|(_, it)| it.streak.last())
        {
            let oldest = oldest.clone();
            all.remove(&oldest);
        }
        let timeouts = Timeouts {
            streak,
            timeout_ms: transaction.timeout_ms,
            started_at: transaction.started_at,
            is_replaced: false,
        };
        all.insert(cut(id).into(), timeouts);
    }

    pub(super) fn initialized(&self, id: &str) {
        if let Some(timeouts) = lock(&self.0).get_mut(cut(id)) {
            timeouts.is_replaced = true;
        }
    }

    /// The timeout in ms, if a transaction has exceeded it since a producer was last initialized.
    pub fn for_current_producer(&self, id: &str) -> Option<i32> {
        let all = lock(&self.0);
        let timeouts = all.get(cut(id)).filter(|it| !it.is_replaced)?;
        Some(timeouts.timeout_ms)
    }

    /// The ids whose transactions keep timing out, sorted, with their timeouts in ms.
    pub fn lasting(&self, now: Duration) -> Vec<(Box<str>, i32)> {
        let all = lock(&self.0);
        let lasting = all.iter().filter(|(_, it)| it.streak.is_lasting(now));
        let mut lasting = Vec::from_iter(lasting.map(|(id, it)| (id.clone(), it.timeout_ms)));
        lasting.sort();
        lasting
    }

    /// The other ids whose transactions have timed out in the last minutes, the latest first, with their timeouts in ms.
    pub fn isolated(&self, now: Duration) -> Vec<(Box<str>, i32)> {
        let all = lock(&self.0);
        let recent = all
            .iter()
            .filter(|(_, it)| it.streak.is_recent_but_not_lasting(now));
        let mut isolated = Vec::from_iter(recent);
        isolated.sort_by_key(|(id, it)| (Reverse(it.streak.last()), *id));
        Vec::from_iter(
            isolated
                .into_iter()
                .map(|(id, it)| (id.clone(), it.timeout_ms)),
        )
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::ProducerId;

    use super::*;

    fn time_out(timeouts: &RecentTimeouts, id: &str, started_at: i64, second: u64) {
        let transaction = TransactionMetadata {
            started_at: Timestamp(started_at),
            ..TransactionMetadata::new(ProducerId(1), 5000)
        };
        timeouts.timed_out(id, &transaction, Duration::from_secs(second));
    }

    #[test]
    fn only_the_timeouts_of_different_transactions_add_up() {
        let timeouts = RecentTimeouts::default();
        for second in [0, 6, 12] {
            time_out(&timeouts, "stuck", 0, second);
            time_out(&timeouts, "slow", second as i64, second);
        }
        assert_eq!(
            timeouts.lasting(Duration::from_secs(12)),
            [("slow".into(), 5000)]
        );
        let isolated = |second| timeouts.isolated(Duration::from_secs(second));
        assert_eq!(isolated(12), [("stuck".into(), 5000)]);
        assert_eq!(isolated(400), []);
        assert_eq!(timeouts.for_current_producer("slow"), Some(5000));
        timeouts.initialized("slow");
        assert_eq!(timeouts.for_current_producer("slow"), None);
        (0..2 * MAX_IDS).for_each(|id| time_out(&timeouts, &id.to_string(), 0, 13));
        assert_eq!(lock(&timeouts.0).len(), MAX_IDS);
    }
}
