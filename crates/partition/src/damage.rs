//! What a replica knows about damage in its log.
//!
//! A reader that fails, the scrubber or a follower makes a segment *suspect*. `replica/repair.rs` examines it, and repairs it
//! from the other replicas. Meanwhile a leader steps down (`write_health.rs`), and nobody reads the damaged offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use ottla_config::topic_name::is_internal;
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_storage::lock::order::Rank;
use ottla_storage::scrub::{Damage, DamageKind, Examined, gaps_at_start};

use crate::Partition;

/// Maximum number of suspect offsets in a partition. The scrubber finds what is left out.
const MAX_SUSPECTS: usize = 1024;
/// A segment that was found to be whole is not examined again for this long, however many reads fail.
const TRUST_TIME: Duration = Duration::from_secs(30);
/// The leader of an internal topic steps down even if it is repaired sooner than this, because its coordinator may have
/// failed to load.
const STEP_DOWN_TIME: Duration = Duration::from_secs(5);
/// The pause after the first failed attempt to repair a segment. It doubles, because each attempt reads the segment.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(900);
/// Consumers wait at a gap until the pauses have grown beyond this.
const GAP_TIMEOUT: Duration = Duration::from_secs(16);

/// Whether damage can be repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// The other replicas were not asked yet.
    Unknown,
    /// They have a copy.
    Mending,
    /// Those that answer have no copy.
    Waiting,
    /// None has a copy that fits.
    NoCopy,
}

#[derive(Clone, Copy, Debug)]
struct Known {
    damage: Damage,
    outlook: Outlook,
    due_at: Duration,
    backoff: Duration,
}

impl Known {
    fn new(damage: Damage, outlook: Outlook) -> Self {
        Self {
            damage,
            outlook,
            due_at: Duration::ZERO,
            backoff: FIRST_BACKOFF,
        }
    }

    /// Whether other replicas are known or likely to serve consumers better.
    fn is_reason_to_step_down(&self) -> bool {
        self.damage.kind != DamageKind::Gap || self.outlook == Outlook::Mending
    }
}

/// The suspects and the damage of one replica.
#[derive(Debug, Default)]
pub(super) struct DamageState {
    suspects: BTreeSet<Offset>,
    /// By their first offsets.
    known: BTreeMap<Offset, Known>,
    /// The segment that was last found to be whole, and when.
    trusted: Option<(Range<Offset>, Duration)>,
    steps_down_until: Option<Duration>,
    /// The ISR at the last attempt.
    isr: Vec<BrokerId>,
}

impl DamageState {
    fn suspect(&mut self, offset: Offset, now: Duration) -> bool {
        let is_known = |it: &Known| (it.damage.from..it.damage.below).contains(&offset);
        let is_trusted = (self.trusted.as_ref())
            .is_some_and(|(offsets, at)| offsets.contains(&offset) && now < *at + TRUST_TIME);
        self.suspects.len() < MAX_SUSPECTS
            && !is_trusted
            && !self.known.values().any(is_known)
            && self.suspects.insert(offset)
    }

    /// Replace what is known about the segment with these offsets. `asked` is the offset for which it was examined.
    fn record(&mut self, asked: Offset, offsets: Range<Offset>, found: &[Damage], now: Duration) {
        self.suspects.retain(|it| !offsets.contains(it));
        let is_here = |from: &Offset, _: &mut Known| *from == asked || offsets.contains(from);
        let before: Vec<Known> = self.known.extract_if(.., is_here).map(|it| it.1).collect();
        let was_mending = before.iter().any(|it| it.outlook == Outlook::Mending);
        for damage in found {
            let same = before.iter().find(|known| known.damage == *damage);
            let outlook = if was_mending {
                Outlook::Mending
            } else {
                Outlook::Unknown
            };
            let known = same.copied().unwrap_or(Known::new(*damage, outlook));
            self.known.insert(damage.from, known);
        }
        if found.is_empty() && before.is_empty() {
            self.trusted = Some((offsets, now));
        }
    }

    /// An offset in the next segment to examine.
    fn next_due(&mut self, isr: &[BrokerId], now: Duration) -> Option<Offset> {
        // A replica that has returned may have a copy.
        if isr.iter().any(|broker| !self.isr.contains(broker)) {
            for known in self.known.values_mut() {
                *known = Known::new(known.damage, known.outlook);
            }
        }
        isr.clone_into(&mut self.isr);
        let due = self.known.values().find(|known| known.due_at <= now);
        let due = due.map(|known| known.damage.from);
        self.suspects.pop_first().or(due)
    }

    fn steps_down(&self, now: Duration) -> bool {
        self.known.values().any(Known::is_reason_to_step_down)
            || self.steps_down_until.is_some_and(|until| now < until)
    }

    /// A leader also waits a little for replicas that are starting, before it lets consumers skip a gap. A follower does not,
    /// so that its leader can learn that it has the same gap. A compacted log withholds it until it knows more, because
    /// other repairs would take the gap for one of compaction, and copy it.
    fn withheld(&self, leads: bool, is_compacted: bool) -> Vec<Range<Offset>> {
        let soon = self.known.values().filter(|it| match it.outlook {
            Outlook::Unknown | Outlook::Mending => true,
            Outlook::Waiting => {
                it.damage.kind == DamageKind::Gap
                    && (is_compacted || leads && it.backoff <= GAP_TIMEOUT)
            }
            Outlook::NoCopy => false,
        });
        let ranges = soon.map(|it| it.damage.from..it.damage.below);
        ranges.filter(|offsets| !offsets.is_empty()).collect()
    }
}

impl Partition {
    /// Have the segment with this offset examined soon.
    pub fn suspect(&self, offset: Offset) {
        let is_new = Rank::Leaf
            .lock(&self.damage)
            .suspect(offset, self.context().now());
        if is_new {
            self.context().add_suspect(&self.id);
        }
    }

    /// Note what is missing from a log that was just opened, before it gets readers.
    pub(super) fn note_gaps_at_start(&self) {
        for gap in gaps_at_start(&self.log) {
            if (self.log.lost_ranges().iter()).any(|it| it.contains(&gap.from)) {
                ottla_runtime::warn!(partition = %self.id, "{gap}: asking the other replicas for them");
            }
            let known = Known::new(gap, Outlook::Unknown);
            self.change_damage(|state| state.known.insert(gap.from, known));
            self.context().add_suspect(&self.id);
        }
    }

    fn change_damage<T>(&self, change: impl FnOnce(&mut DamageState) -> T) -> T {
        let mut state = Rank::Leaf.lock(&self.damage);
        let stepped_down = state.known.values().any(Known::is_reason_to_step_down);
        let result = change(&mut state);
        if !stepped_down
            && is_internal(&self.id.topic)
            && state.known.values().any(Known::is_reason_to_step_down)
        {
            state.steps_down_until = Some(self.context().now() + STEP_DOWN_TIME);
        }
        let withheld = state.withheld(self.assignment().is_leader(), self.rules().compact);
        self.reader().withhold(withheld);
        result
    }

    /// An offset in the next segment that has to be examined now. `isr` is the current one.
    pub fn next_suspect(&self, isr: &[BrokerId]) -> Option<Offset> {
        let (start, now) = (self.reader().local_start_offset(), self.context().now());
        self.change_damage(|state| {
            let is_deleted = |it: &Damage| it.from < start && it.below <= start;
            state.known.retain(|_, known| !is_deleted(&known.damage));
            state.next_due(isr, now)
        })
    }

    /// Record what was found in the segment with the offset `asked`.
    pub fn record_damage(&self, asked: Offset, examined: &Examined) {
        let (offsets, now) = (offsets_of(examined), self.context().now());
        let end = self.reader().log_end_offset();
        self.change_damage(|state| {
            state.record(asked, offsets, &examined.damage, now);
            // What is appended later was not examined.
            if let Some((trusted, _)) = &mut state.trusted {
                trusted.end = trusted.end.min(end);
            }
        });
    }

    /// Set the outlook for the damage in a segment. Gaps that no replica can fill are no damage, and are forgotten.
    pub fn set_outlook(&self, examined: &Examined, outlook: Outlook) {
        let offsets = offsets_of(examined);
        self.change_damage(|state| {
            let here = state.known.range_mut(offsets.clone());
            here.for_each(|(_, known)| known.outlook = outlook);
            if examined.damage.iter().all(|it| it.kind == DamageKind::Gap)
                && outlook == Outlook::NoCopy
            {
                state.known.retain(|from, _| !offsets.contains(from));
                self.log.forget_lost(offsets.clone());
            }
        });
        self.waiters.wake_all();
    }

    /// Wait longer before the next attempt to repair the damage at these offsets.
    pub fn postpone_mend(&self, offsets: Range<Offset>) {
        let now = self.context().now();
        for (_, known) in Rank::Leaf.lock(&self.damage).known.range_mut(offsets) {
            known.due_at = now + known.backoff;
            known.backoff = (known.backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Whether the replica still needs the attention of `replica/repair.rs`.
    pub fn is_suspect(&self) -> bool {
        let state = Rank::Leaf.lock(&self.damage);
        !state.suspects.is_empty()
            || !state.known.is_empty()
            || state.steps_down(self.context().now())
    }

    /// Whether other replicas should lead because of damage.
    pub(super) fn is_damaged(&self) -> bool {
        Rank::Leaf
            .lock(&self.damage)
            .steps_down(self.context().now())
    }

    /// Whether records at the start of the log are missing, and another replica may have them. Retention cannot tell their
    /// age, and the followers would delete what it gives up.
    pub(super) fn lacks_first_records(&self) -> bool {
        let start = self.reader().local_start_offset();
        let state = Rank::Leaf.lock(&self.damage);
        let first = state.known.values().next().map(|known| known.damage);
        first.is_some_and(|it| it.kind == DamageKind::Gap && it.from <= start)
    }

    /// The damage that is known. A gap counts once the other replicas were asked, and only if it has held records.
    pub fn damage(&self) -> Vec<(Damage, Outlook)> {
        let lost = self.log.lost_ranges();
        let state = Rank::Leaf.lock(&self.damage);
        let is_lost = |damage: &Damage| lost.iter().any(|it| it.contains(&damage.from));
        let known = state.known.values().filter(|it| {
            it.is_reason_to_step_down() || it.outlook != Outlook::Unknown && is_lost(&it.damage)
        });
        known.map(|it| (it.damage, it.outlook)).collect()
    }

    /// Whether the segment with this base offset has damage of which no replica has a good copy.
    pub fn is_beyond_repair(&self, base: Offset) -> bool {
        let segments = self.reader().local_segments().unwrap_or_default();
        let segment = segments.iter().find(|it| it.base_offset == base);
        let offsets = base..segment.map_or(base, |it| it.end_offset);
        let state = Rank::Leaf.lock(&self.damage);
        let mut here = state.known.range(offsets);
        here.any(|(_, known)| known.outlook == Outlook::NoCopy)
    }
}

/// The offsets of the segment that was examined.
pub fn offsets_of(examined: &Examined) -> Range<Offset> {
    examined.from..examined.below.unwrap_or(Offset(i64::MAX))
}
