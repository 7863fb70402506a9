//! Fences all transactional producers after a restore.
//!
//! The epoch in the backup may belong to a producer that was fenced later, and any higher one may be in use. So each
//! transactional id gets a new producer id, which no client has. An open transaction is aborted, because its producer may be
//! in a later one by now, and would commit a mixture of both. One whose outcome was decided is completed.

use std::io;
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_coordinator::transaction::TransactionShard;
use ottla_coordinator::transaction::coordinator::transaction_config;
use ottla_coordinator::transaction::metadata::{EPOCH_BUMP_LEVEL, TransactionMetadata};
use ottla_coordinator::transaction::state::TransactionState;
use ottla_protocol::ids::{ProducerEpoch, ProducerId, Timestamp};

use super::ShardLog;

/// The version of the record that has a field for the next producer id.
const RECORD_VERSION: i16 = 1;

/// Fence the producers of one shard. `reserve` returns the first of a number of new producer ids.
pub(super) fn fence(
    log: &ShardLog<'_>,
    config: &BrokerConfig,
    reserve: &mut impl FnMut(i64) -> io::Result<ProducerId>,
) -> io::Result<()> {
    let config = Arc::new(transaction_config(&config.transactions));
    let mut shard = TransactionShard::new(config, Arc::new(|| EPOCH_BUMP_LEVEL));
    log.load(&mut shard)?;
    let count = shard.transactions().count();
    if count == 0 {
        return Ok(());
    }
    let new_ids = reserve(i64::try_from(count).map_err(io::Error::other)?)?.0..;
    let records = shard
        .transactions()
        .zip(new_ids)
        .map(|((id, old), new_id)| {
            fenced(old, ProducerId(new_id), log.now).to_record(id, RECORD_VERSION)
        });
    let records: Vec<_> = records.collect();
    (records.into_iter()).try_for_each(|record| log.append(&mut shard, vec![record]))
}

/// The state that continues with `new_id`: at once, or when the markers are written, as after the last epoch of an id.
fn fenced(old: &TransactionMetadata, new_id: ProducerId, now: Timestamp) -> TransactionMetadata {
    match old.state {
        // The markers get an epoch of their own, which ends the transaction in both versions of the protocol.
        state if state == TransactionState::Ongoing || state.is_prepared() => {
            let is_committed = state == TransactionState::PrepareCommit;
            old.prepare(is_committed, EPOCH_BUMP_LEVEL, new_id, now)
        }
        _ => TransactionMetadata {
            producer_epoch: ProducerEpoch(0),
            updated_at: old.updated_at,
            ..TransactionMetadata::new(new_id, old.timeout_ms)
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use TransactionState::*;

    #[test]
    fn every_state_ends_with_the_new_id_and_keeps_a_decided_outcome() {
        let now = Timestamp(9);
        for (before, after) in [
            (Empty, Empty),
            (Ongoing, CompleteAbort),
            (PrepareAbort, CompleteAbort),
            (PrepareCommit, CompleteCommit),
            (CompleteAbort, Empty),
            (CompleteCommit, Empty),
        ] {
            let old = TransactionMetadata {
                state: before,
                producer_epoch: ProducerEpoch(5),
                ..TransactionMetadata::new(ProducerId(1), 1000)
            };
            let mut new = fenced(&old, ProducerId(2), now);
            if new.state.is_prepared() {
                let markers = (new.producer_id, new.producer_epoch);
                assert_eq!(markers, (ProducerId(1), ProducerEpoch(6)));
                new = new.complete(now);
            }
            assert_eq!((new.state, new.producer_id), (after, ProducerId(2)));
        }
    }
}
