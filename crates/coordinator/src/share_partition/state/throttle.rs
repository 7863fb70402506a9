//! Records that have failed several times come in smaller portions, and alone for the last time, so that one bad record
//! does not use up the deliveries of the others (`SharePartition.acquireSubsetBatchRecords`).
//!
//! From half of `share.delivery.count.limit` on, a portion is half of the in-flight batch, then a quarter, and so on. A
//! member gets nothing else of the partition with it.

use std::ops::Range;

use super::ShareLimits;
use crate::share_partition::in_flight::{InFlight, State};

/// Limits what one request acquires of an in-flight batch.
#[derive(Debug)]
pub(super) struct Throttle {
    batch: Range<i64>,
    /// The size of the portion. The first record that has failed often enough decides it.
    portion: Option<i64>,
}

impl Throttle {
    /// `None` unless an available record of the batch has failed often enough.
    pub(super) fn for_range(
        batch: &Range<i64>,
        records: &InFlight,
        limits: &ShareLimits,
    ) -> Option<Self> {
        let mut runs = records.range(batch.start, batch.end);
        let has_failed = runs.any(|(_, _, record)| {
            record.state == State::Available && record.deliveries >= threshold(limits)
        });
        has_failed.then(|| Self {
            batch: batch.clone(),
            portion: None,
        })
    }

    /// How many records with these `deliveries` may follow the `acquired` ones.
    pub(super) fn allowed(&mut self, deliveries: i16, acquired: i64, limits: &ShareLimits) -> i64 {
        if limits.deliveries > 2 && deliveries >= limits.deliveries - 1 {
            self.portion = Some(1);
        } else if self.portion.is_none() && deliveries >= threshold(limits) {
            let halvings = (deliveries - threshold(limits) + 1).min(62);
            self.portion = Some(((self.batch.end - self.batch.start) >> halvings).max(1));
        }
        self.portion.map_or(i64::MAX, |portion| portion - acquired)
    }
}

/// The number of deliveries from which on a record is throttled.
fn threshold(limits: &ShareLimits) -> i16 {
    ((limits.deliveries + 1) / 2).max(2)
}
