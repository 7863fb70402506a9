//! Deletes records above the high watermark while commits have stalled (`leader_state/stalled_commits.rs`).
//!
//! Producers with acks=1 go on writing when the followers' disks are full. Those records keep the last segment on every
//! replica, and may be more than the followers can ever copy.

use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::retention::{LocalLog, RetainedLog};

use super::ExpireError;
use crate::Partition;

impl Partition {
    /// The log end offset, if DeleteRecords can reach it although it is above the high watermark.
    pub fn uncommitted_deletable_end(&self) -> Option<Offset> {
        let rules = self.rules();
        if !rules.log.delete || rules.mirror.is_some() || rules.delivery_delay_ms > 0 {
            return None;
        }
        let cluster = self.context().cluster();
        let inputs = self.decision_inputs(&cluster);
        let leader = self.replication.lock_leader();
        let can_delete = leader.as_ref()?.can_delete_uncommitted(&inputs);
        (can_delete && inputs.leader_end > self.offsets().high_watermark)
            .then_some(inputs.leader_end)
    }

    fn deletes_uncommitted(&self, upto: Offset) -> bool {
        upto > self.offsets().high_watermark && Some(upto) <= self.uncommitted_deletable_end()
    }

    /// Ask the controller for what the deletion of the records below `upto` needs. True while that has to wait.
    pub fn prepare_deletion(self: &Arc<Self>, upto: Offset) -> bool {
        if !self.deletes_uncommitted(upto) {
            return false;
        }
        let cluster = self.context().cluster();
        let mut leader = self.replication.lock_leader();
        let must_wait = leader.as_ref().is_some_and(|it| it.has_elr());
        let proposal = leader.as_mut().and_then(|it| it.clear_elr(&cluster));
        drop(leader);
        self.submit(proposal);
        must_wait
    }

    /// Commit the records below `upto`, which the caller deletes next, if [`Self::prepare_deletion`] is done. It blocks.
    pub fn commit_for_deletion(&self, upto: Offset) {
        if !self.deletes_uncommitted(upto) {
            return;
        }
        // Followers begin again at the new start, so a power cut must not set this log back.
        if let Err(error) = self.log.flush() {
            return self.write_failed(&error);
        }
        let cluster = self.context().cluster();
        let inputs = self.decision_inputs(&cluster);
        if let Some(leader) = self.replication.lock_leader().as_mut() {
            leader.commit_for_deletion(upto, &inputs);
        }
        self.commit_replicated();
    }

    /// Let retention reach the expired segments above the high watermark, if a disk is full. That takes two checks while the
    /// partition has an ELR.
    pub(super) fn commit_expired(self: &Arc<Self>, now: Timestamp) -> Result<(), ExpireError> {
        let Some(end) = self.uncommitted_deletable_end() else {
            return Ok(());
        };
        let lacks_space = self.space.load().is_full()
            || (self.replication.lock_leader().as_ref())
                .is_some_and(|it| it.has_unwritable_follower());
        if lacks_space && !self.is_remote(self.reader().log_start_offset()) {
            let limits = self.rules().retention_limits();
            let start = LocalLog::new(self.reader(), end, now).first_segment(&limits)?;
            if !self.prepare_deletion(start) {
                self.commit_for_deletion(start);
            }
        }
        Ok(())
    }
}
