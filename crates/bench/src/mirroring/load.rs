//! The batches of an idempotent producer. In each round, every partition gets the same batch.

use std::time::Instant;

use bytes::Bytes;

use crate::batch;
use crate::client::Client;
use crate::clock::now;
use crate::error::Result;
use crate::request::set_producer_of;
use crate::testbed::timestamp_ms;
use crate::transactions::init_producer_id;

pub(super) const TOPIC: &str = "copied";
pub(super) const PARTITIONS: usize = 24;
pub(super) const BATCH_LEN: usize = 16 << 10;

/// The only producer of a topic.
pub(super) struct Load {
    batch: Bytes,
    id: i64,
    epoch: i16,
    /// Number of rounds so far.
    pub(super) rounds: usize,
}

impl Load {
    pub(super) fn new(client: &mut Client) -> Result<Self> {
        let (id, epoch) = init_producer_id(client, None)?;
        Ok(Self {
            batch: batch::sized(BATCH_LEN, timestamp_ms())?,
            id,
            epoch,
            rounds: 0,
        })
    }

    /// The number of records in a batch.
    pub(super) fn records(&self) -> usize {
        batch::records_in(&self.batch)
    }

    /// The end offset of each partition after the rounds so far.
    pub(super) fn end(&self) -> i64 {
        (self.rounds * self.records()) as i64
    }

    /// The batch of the next round.
    pub(super) fn next_batch(&mut self) -> Bytes {
        let mut batch = self.batch.to_vec();
        set_producer_of(&mut batch, false, self.id, self.epoch, self.end() as i32);
        self.rounds += 1;
        batch.into()
    }
}

/// Returns at once if `due` has passed, so a producer that is late catches up.
pub(super) fn sleep_until(due: Instant) {
    std::thread::sleep(due.saturating_duration_since(now()));
}
