//! Records whose dead letters have to be written before they are archived (KIP-1191).

use super::SharePartition;
use crate::share_partition::dead_letters::DeadLetters;
use crate::share_partition::in_flight::{Settled, State};

impl SharePartition {
    /// Request the dead letters of the records between two offsets that are archiving now.
    pub(super) fn begin_archiving(&mut self, from: i64, to: i64) {
        let runs = self.records.range(from, to);
        let letters = runs.filter_map(|(first, end, record)| match record.state {
            State::Archiving(cause) => Some(DeadLetters {
                first,
                last: end - 1,
                deliveries: record.deliveries,
                cause,
            }),
            _ => None,
        });
        self.dead_letters.extend(letters);
    }

    /// The dead letters to write next, in order, unless others are being written. [`Self::dead_letters_written`] must follow.
    pub(crate) fn take_dead_letters(&mut self) -> Vec<DeadLetters> {
        if self.archiving > 0 {
            return Vec::new();
        }
        let mut letters = std::mem::take(&mut self.dead_letters);
        letters.sort_by_key(|letters| letters.first);
        self.archiving = letters.len();
        letters
    }

    /// Archive the records, whose dead letters are written. True if changes must be written.
    pub(crate) fn dead_letters_written(&mut self, letters: &[DeadLetters]) -> bool {
        self.archiving = self.archiving.saturating_sub(letters.len());
        let mut changes = false;
        for letters in letters {
            let end = letters.last + 1;
            let runs = self.records.range(letters.first, end);
            let runs = runs.filter(|(_, _, record)| matches!(record.state, State::Archiving(_)));
            let runs: Vec<_> = runs
                .map(|(first, end, record)| (first, end, record.deliveries))
                .collect();
            for (first, end, deliveries) in runs {
                self.settle_run((first, end), Settled::Archived, None, deliveries);
                changes = true;
            }
        }
        changes
    }
}
