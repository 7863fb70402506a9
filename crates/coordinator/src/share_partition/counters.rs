//! Counters of acknowledgements and dead letters, for the metrics of share groups.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ottla_storage::lock::lock;
use ottla_telemetry::{Name, Page};

use super::state::{AcknowledgeType, Acknowledgement};

/// Maximum number of exported share partitions, and of groups with dead letters.
pub(super) const MAX_SERIES: usize = 1000;

/// The types that Kafka counts, with their labels.
const TYPES: [(AcknowledgeType, &str); 4] = [
    (AcknowledgeType::Accept, "Accept"),
    (AcknowledgeType::Release, "Release"),
    (AcknowledgeType::Reject, "Reject"),
    (AcknowledgeType::Renew, "Renew"),
];

/// Numbers of acknowledged records, in the order of [`TYPES`].
#[derive(Debug, Default)]
pub(super) struct AcknowledgementCounters([AtomicU64; TYPES.len()]);

impl AcknowledgementCounters {
    pub(super) fn count(&self, acknowledgement: &Acknowledgement<'_>) {
        for (from, to, what) in acknowledgement.groups() {
            let counters = TYPES.iter().zip(&self.0);
            for (_, counter) in counters.filter(|((of, _), _)| *of == what) {
                counter.fetch_add((to - from).unsigned_abs(), Ordering::Relaxed);
            }
        }
    }

    pub(super) fn collect(&self, page: &mut Page) {
        for ((_, label), counter) in TYPES.iter().zip(&self.0) {
            let count = counter.load(Ordering::Relaxed);
            page.integer(Name::ShareRecordAcknowledgements, &[label], count);
        }
    }
}

/// Numbers of dead letters by group.
#[derive(Debug, Default)]
pub(super) struct DeadLetterCounters(Mutex<BTreeMap<Arc<str>, DeadLetterCounts>>);

#[derive(Clone, Copy, Debug, Default)]
struct DeadLetterCounts {
    requests: u64,
    failures: u64,
    records: u64,
}

impl DeadLetterCounters {
    fn change(&self, group: &Arc<str>, change: impl FnOnce(&mut DeadLetterCounts)) {
        change(lock(&self.0).entry(Arc::clone(group)).or_default());
    }

    /// Count an attempt to write a batch.
    pub(super) fn requested(&self, group: &Arc<str>) {
        self.change(group, |counts| counts.requests += 1);
    }

    /// Count dead letters that were written.
    pub(super) fn written(&self, group: &Arc<str>, records: u64) {
        self.change(group, |counts| counts.records += records);
    }

    /// Count a failed attempt.
    pub(super) fn failed(&self, group: &Arc<str>) {
        self.change(group, |counts| counts.failures += 1);
    }

    pub(super) fn collect(&self, page: &mut Page) {
        for (group, counts) in lock(&self.0).iter().take(MAX_SERIES) {
            let series = [
                (Name::DeadLetterRecords, counts.records),
                (Name::DeadLetterRequests, counts.requests),
                (Name::DeadLetterFailures, counts.failures),
            ];
            for (name, count) in series {
                page.integer(name, &[&**group], count);
            }
        }
    }
}
