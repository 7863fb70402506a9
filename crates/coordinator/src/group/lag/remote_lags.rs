//! What other leaders have answered about the lag of this coordinator's groups. `polling.rs` asks them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{PartitionIndex, TopicId};
use ottla_storage::lock::lock;
use tokio::time::Instant;

use super::PartitionLag;

/// A group and a partition.
type Key = (Arc<str>, TopicId, PartitionIndex);

/// The answers of the leaders, each with the time until which it is used.
#[derive(Default)]
pub(super) struct RemoteLags(Mutex<HashMap<Key, (PartitionLag, Instant)>>);

impl RemoteLags {
    pub(super) fn get(&self, key: &Key, now: Instant) -> Option<PartitionLag> {
        let known = lock(&self.0);
        let (lag, _) = known.get(key).filter(|(_, until)| now < *until)?;
        Some(lag.clone())
    }

    pub(super) fn insert(
        &self,
        lags: &mut dyn Iterator<Item = (Key, PartitionLag)>,
        until: Instant,
    ) {
        lock(&self.0).extend(lags.map(|(key, lag)| (key, (lag, until))));
    }

    pub(super) fn remove_expired(&self, now: Instant) {
        let mut known = lock(&self.0);
        known.retain(|_, (_, until)| now < *until);
        let room = 2 * known.len();
        known.shrink_to(room);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ottla_protocol::ids::Offset;

    use super::*;

    const GRACE: Duration = Duration::from_secs(6);

    #[test]
    fn an_old_answer_is_unknown_and_then_forgotten() {
        let (lags, now) = (RemoteLags::default(), Instant::now());
        let key: Key = ("g".into(), TopicId::ZERO, PartitionIndex(0));
        let lag = PartitionLag::reported(Offset(3), Offset(0), Offset(10), None);
        lags.insert(&mut [(key.clone(), lag)].into_iter(), now + GRACE);
        lags.remove_expired(now);
        assert_eq!(lags.get(&key, now).map(|it| it.lag.records), Some(7));
        assert!(lags.get(&key, now + GRACE).is_none());
        lags.remove_expired(now + GRACE);
        assert!(lock(&lags.0).is_empty());
    }
}
