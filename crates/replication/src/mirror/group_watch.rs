//! What a broker remembers of the source's groups that it coordinates here. That decides which groups are read next, and
//! lets `status` and `promote --force` name those that would skip or repeat records, also when the source is gone.

use std::collections::{BTreeMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use ottla_client::mirror::group_mismatch::Mismatch;
use ottla_client::mirror::source_group::GroupOffsets;
use ottla_protocol::declared::ottla_mirror::MirrorSync;

/// A group counts as active for this long after its offsets have moved.
const ACTIVE: Duration = Duration::from_secs(60);
/// The idle groups that one pass reads from a source which needs a request for each.
const IDLE_PER_PASS: usize = 20;

#[derive(Debug)]
struct Seen {
    /// A hash of its offsets at the source.
    offsets: u64,
    read_at: Duration,
    moved_at: Option<Duration>,
    has_members: bool,
    mismatch: Option<Mismatch>,
}

impl Seen {
    fn has_moved(&self) -> bool {
        self.moved_at.is_some_and(|at| self.read_at < at + ACTIVE)
    }
}

#[derive(Debug, Default)]
pub(super) struct GroupWatch {
    groups: BTreeMap<String, Seen>,
    /// When the source last listed all groups.
    listed_at: Option<Duration>,
}

impl GroupWatch {
    /// Forgets all groups but `existing`.
    pub(super) fn listed(&mut self, existing: &HashSet<&str>, now: Duration) {
        self.groups.retain(|id, _| existing.contains(&**id));
        self.listed_at = Some(now);
    }

    /// Those of `ids` that can wait for a later pass. Idle groups take turns.
    pub(super) fn resting(&self, ids: &[&str]) -> HashSet<String> {
        let known = ids
            .iter()
            .filter_map(|id| Some((self.groups.get(*id)?, *id)));
        let mut idle: Vec<_> = known
            .filter(|(seen, _)| !seen.has_moved())
            .map(|(seen, id)| (seen.read_at, id))
            .collect();
        idle.sort_unstable();
        idle.iter()
            .skip(IDLE_PER_PASS)
            .map(|(_, id)| (*id).to_owned())
            .collect()
    }

    /// `offsets` are those in the topics of mirrors.
    pub(super) fn read(
        &mut self,
        id: &str,
        offsets: &GroupOffsets,
        has_members: bool,
        mismatch: Option<Mismatch>,
        now: Duration,
    ) {
        let mut hasher = DefaultHasher::new();
        offsets.hash(&mut hasher);
        let hash = hasher.finish();
        let moved_at = match self.groups.get(id) {
            Some(before) if before.offsets != hash && !offsets.is_empty() => Some(now),
            before => before.and_then(|it| it.moved_at),
        };
        let seen = Seen {
            offsets: hash,
            read_at: now,
            moved_at,
            has_members: has_members && !offsets.is_empty(),
            mismatch,
        };
        self.groups.insert(id.to_owned(), seen);
    }

    /// The problems are the groups that would skip records. The notes have the others that a promotion would now affect.
    pub(super) fn report(&self, now: Duration) -> MirrorSync {
        let (mut report, mut active) = (MirrorSync::default(), Vec::new());
        for (id, seen) in &self.groups {
            match &seen.mismatch {
                Some(it) if it.skips() => report.problems.push(format!("group {id} {it}")),
                Some(it) => report.notes.push(format!("group {id} {it}")),
                None if seen.has_members || seen.has_moved() => active.push(&**id),
                None => {}
            }
        }
        match self.listed_at {
            Some(at) if !active.is_empty() => report.notes.push(format!(
                "these groups were active at the source {} s ago, and would repeat what they have read there since: {}",
                now.saturating_sub(at).as_secs(),
                active.join(", ")
            )),
            Some(_) => {}
            None => report.notes.push(
                "a broker has not compared the groups with the source since its start, so any of them may skip or repeat records".to_owned(),
            ),
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::mirror::source_group::Committed;

    #[test]
    fn idle_groups_take_turns_and_active_ones_are_always_read() {
        let ids: Vec<_> = (0..500).map(|it| it.to_string()).collect();
        let ids: Vec<_> = ids.iter().map(String::as_str).collect();
        let (mut watch, mut read_again) = (GroupWatch::default(), HashSet::new());
        for pass in 0..30 {
            let (resting, now) = (watch.resting(&ids), Duration::from_secs(5 * pass));
            assert!(!resting.contains("0"));
            assert!(pass == 0 || ids.len() - resting.len() <= IDLE_PER_PASS + 1);
            watch.listed(&ids.iter().copied().collect(), now);
            for id in ids.iter().filter(|id| !resting.contains(**id)) {
                let offset = if *id == "0" { pass as i64 } else { 0 };
                let committed = Committed {
                    offset,
                    metadata: String::new(),
                    has_epoch: true,
                };
                watch.read(
                    id,
                    &[(("t".to_owned(), 0), committed)].into(),
                    false,
                    None,
                    now,
                );
                read_again.extend((pass > 0).then_some(*id));
            }
        }
        assert_eq!(read_again.len(), ids.len());
        let notes = watch.report(Duration::from_secs(200)).notes;
        assert!(
            matches!(&*notes, [only] if only.contains("55 s ago") && only.ends_with(": 0")),
            "{notes:?}"
        );
    }
}
