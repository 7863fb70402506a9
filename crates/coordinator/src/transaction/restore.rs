//! Fences the transactional producers of a cluster that was restored from backups.
//!
//! The backup of a partition may be older or newer than that of its coordinator. What is open there may be another
//! transaction than the one that the coordinator knows, and any later epoch may have been used. So the coordinator writes
//! markers only for a prepared commit, and only where that transaction is the open one (`restored_commit.rs`). Then it gives
//! each transactional id a new producer id, and refuses its requests until then. The leaders of the partitions abort what is left open
//! (`node/housekeeping/hanging_transactions.rs`).

use std::sync::Arc;

use ottla_metadata::restore::ClusterRestore;
use ottla_protocol::ids::{ProducerEpoch, ProducerId};

use super::message::{AfterAppend, RestoredCommit, Task};
use super::metadata::TransactionMetadata;
use super::state::TransactionState;
use super::{TimerKey, TransactionShard, current_producer, markers_of};
use crate::shard::Effect;

/// Delay before the next attempt, if there was no new producer id or the write has failed, ms.
const RETRY_MS: i64 = 2_000;

impl TransactionShard {
    /// The same empty shard, in a cluster that may have been restored.
    pub(super) fn after(mut self, restore: Option<ClusterRestore>) -> Self {
        self.restore = restore;
        self
    }

    /// Whether the transactional id still has the producer id from a backup.
    pub(super) fn is_restored(&self, id: &str) -> bool {
        self.restore.is_some_and(|restore| {
            let metadata = self.transactions.get(id);
            metadata.is_some_and(|it| restore.has_restored(it.producer_id, it.updated_at))
        })
    }

    /// Call this before the metadata of `id` is replaced by `new`.
    pub(super) fn note_previous_end(&mut self, id: &str, new: &TransactionMetadata) {
        if self.is_restored(id)
            && let Some((id, old)) = self.transactions.get_key_value(id)
            && old.producer_id == new.producer_id
        {
            // Compaction may have removed the last end. The oldest record that is left comes closest.
            let end = self
                .previous_ends
                .entry(Arc::clone(id))
                .or_insert(old.updated_at);
            if old.state.is_prepared() || old.state == TransactionState::Empty {
                *end = old.updated_at;
            }
        }
    }

    /// Begin to replace a restored producer id. The leaders abort nothing that a prepared commit lists, so that comes first.
    pub(super) fn end_restored(&mut self, id: &Arc<str>) {
        let metadata = self.transactions.get(id);
        let Some(prepared) = metadata.filter(|it| it.state == TransactionState::PrepareCommit)
        else {
            return self.request_producer_id(id);
        };
        let since = self.previous_ends.get(id).unwrap_or(&prepared.started_at);
        let commit = RestoredCommit {
            markers: markers_of(id, prepared),
            written_in: *since..prepared.updated_at,
        };
        self.effects
            .push_back(Effect::Spawn(Task::FinishCommit(commit)));
    }

    /// Ask for the producer id that [`Self::replace_restored`] needs.
    pub(super) fn request_producer_id(&mut self, id: &Arc<str>) {
        if let Some(metadata) = self.transactions.get(id) {
            let task = Task::NewProducerId(current_producer(id, metadata));
            self.effects.push_back(Effect::Spawn(task));
            self.set_timer(TimerKey::Abort(Arc::clone(id)), RETRY_MS);
        }
    }

    /// Continue with `new_id` and without a transaction.
    pub(super) fn replace_restored(&mut self, id: &str, new_id: ProducerId) {
        let Some(old) = self.transactions.get(id) else {
            return;
        };
        let new = TransactionMetadata {
            // Without an epoch, any producer could continue as this one.
            producer_epoch: ProducerEpoch(0),
            updated_at: self.now.wall,
            ..TransactionMetadata::new(new_id, old.timeout_ms)
        };
        let version = i16::from((self.level)() >= 1);
        self.effects.push_back(Effect::Append {
            records: vec![new.to_record(id, version)],
            // The old state is gone as that of an expired id, and nothing waits for the outcome.
            then: AfterAppend::Expired,
        });
    }
}
