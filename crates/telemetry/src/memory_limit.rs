//! Limits on the memory of structures that clients can make grow (`docs/limits.md`).
//!
//! The owner of a structure estimates its size from above, and reserves the bytes before it allocates them. What is
//! loaded from a log is counted, but never refused. New entries may fill three quarters of a limit; the rest is kept for
//! those that exist, so that a flood of new ones does not stop them. On a node with a limit on its memory, all kinds also
//! share one budget (`config/state_budget.rs`).

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_config::state_budget::{BudgetShare, Urgency};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::lock::lock;

use crate::log::Repeats;
use crate::{LimitUsage, Page};

/// Time between two log lines about the same limit, ms.
const WARN_EVERY_MS: i64 = 10_000;
/// How long a refusal stays in the list of problems.
const REFUSAL_LASTS: Duration = Duration::from_secs(120);
/// Longest name in a log line, characters. Clients may send thousands.
const MAX_LOGGED: usize = 200;

/// For whom memory is reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claimant {
    /// An entry that does not exist yet, such as a group.
    New,
    /// An entry that grows.
    Existing,
}

/// The memory that all structures of one kind share.
#[derive(Debug)]
pub struct MemoryLimit {
    what: &'static str,
    key: &'static str,
    max: usize,
    used: AtomicUsize,
    share: Option<BudgetShare>,
    /// False if the budget learns of this kind by measurements, and not from reservations.
    reports_reservations: bool,
    warnings: Repeats,
    /// The last refusal that was logged, and its time.
    refusal: Mutex<Option<(LimitReached, Duration)>>,
}

/// There is no room. The text is for the client and for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("The broker has no memory left for {}{what}: {key} is {max}{}.", if *.is_new { "new " } else { "more " }, .larger.map(|kind| format!(", and {kind} use the largest part")).unwrap_or_default())]
pub struct LimitReached {
    what: &'static str,
    key: &'static str,
    max: usize,
    is_new: bool,
    /// Another kind that has filled the node's budget.
    larger: Option<&'static str>,
}

impl MemoryLimit {
    /// A limit of `max` bytes for `what`, a plural, which is configured by `key`. The reservations also count towards
    /// the budget of the node, if it has one.
    pub fn new(
        share: Option<BudgetShare>,
        what: &'static str,
        key: &'static str,
        max: i64,
    ) -> Arc<Self> {
        Arc::new(Self::from_share(share, what, key, max))
    }

    /// As [`Self::new`], for a kind whose size somebody else measures for the budget.
    pub fn measured_within(
        share: Option<BudgetShare>,
        what: &'static str,
        key: &'static str,
        max: i64,
    ) -> Arc<Self> {
        Arc::new(Self {
            reports_reservations: false,
            ..Self::from_share(share, what, key, max)
        })
    }

    fn from_share(
        share: Option<BudgetShare>,
        what: &'static str,
        key: &'static str,
        max: i64,
    ) -> Self {
        Self {
            what,
            key,
            max: usize::try_from(max).unwrap_or(usize::MAX),
            used: AtomicUsize::new(0),
            share,
            reports_reservations: true,
            warnings: Repeats::new(WARN_EVERY_MS),
            refusal: Mutex::default(),
        }
    }

    /// A reservation of no bytes yet.
    pub fn reservation(self: &Arc<Self>) -> Reservation {
        Reservation {
            limit: Arc::clone(self),
            bytes: 0,
        }
    }

    /// The limit, bytes.
    pub fn max(&self) -> usize {
        self.max
    }

    /// The bytes of all reservations.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// The bytes in use, and those from which on new entries are refused.
    pub fn usage(&self) -> LimitUsage {
        self.usage_for(Claimant::New)
    }

    /// The bytes in use, and those from which on `claimant` is refused.
    pub fn usage_for(&self, claimant: Claimant) -> LimitUsage {
        LimitUsage {
            used: self.used(),
            capacity: self.ceiling(claimant),
        }
    }

    /// Adds the series of this limit, which is called `limit` there.
    pub fn write(&self, limit: &str, page: &mut Page) {
        (self.usage()).write_with_refusal(limit, self.recent_refusal(), page);
    }

    /// The error that clients have got lately, if any.
    pub fn recent_refusal(&self) -> Option<String> {
        let (reached, at) = (*lock(&self.refusal))?;
        (SystemClock.monotonic() < at + REFUSAL_LASTS).then(|| reached.to_string())
    }

    /// Whether `more` bytes could be reserved now.
    pub fn has_room(&self, more: usize, claimant: Claimant) -> bool {
        more == 0 || self.used().saturating_add(more) <= self.ceiling(claimant)
    }

    fn ceiling(&self, claimant: Claimant) -> usize {
        match claimant {
            Claimant::New => self.left_by_others(Urgency::New).min(self.max / 4 * 3),
            Claimant::Existing => self.left_by_others(Urgency::Existing).min(self.max),
        }
    }

    /// How many bytes of the node's budget this kind may use in all.
    pub fn left_by_others(&self, urgency: Urgency) -> usize {
        (self.share.as_ref()).map_or(usize::MAX, |share| share.ceiling(urgency))
    }

    fn report(&self, before: usize, after: usize) {
        if let Some(share) = self.share.as_ref().filter(|_| self.reports_reservations) {
            share.resize(before, after);
        }
    }

    /// Log that `name` is refused, and return the error.
    pub fn refuse(&self, claimant: Claimant, name: &str) -> LimitReached {
        let share = self.share.as_ref();
        let (key, max, larger) = match share.and_then(BudgetShare::limiting_memory) {
            Some(memory) => (
                "ottla.memory.bytes",
                memory,
                share.and_then(BudgetShare::larger_kind),
            ),
            None => (self.key, self.max, None),
        };
        let reached = LimitReached {
            what: self.what,
            key,
            max,
            larger,
            is_new: claimant == Claimant::New,
        };
        if let Some(suppressed) = self.warnings.pass(SystemClock.now()) {
            *lock(&self.refusal) = Some((reached, SystemClock.monotonic()));
            let (refused, used) = (shortened(name), self.used());
            ottla_runtime::warn!(refused, used, suppressed, "{reached}");
        }
        reached
    }
}

/// A part of a limit. It is given back when this is dropped.
#[derive(Debug)]
pub struct Reservation {
    limit: Arc<MemoryLimit>,
    bytes: usize,
}

impl Reservation {
    /// The reserved bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The limit that this is a part of.
    pub fn limit(&self) -> &MemoryLimit {
        &self.limit
    }

    /// Reserve `more` bytes for `name`.
    ///
    /// # Errors
    /// There is no room, which is logged. No bytes always fit.
    pub fn grow(
        &mut self,
        more: usize,
        claimant: Claimant,
        name: &str,
    ) -> Result<(), LimitReached> {
        if more == 0 {
            return Ok(());
        }
        let ceiling = self.limit.ceiling(claimant);
        let add = |used: usize| used.checked_add(more).filter(|used| *used <= ceiling);
        (self.limit.used)
            .try_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .map_err(|_| self.limit.refuse(claimant, name))?;
        self.limit.report(0, more);
        self.bytes += more;
        Ok(())
    }

    /// Count the bytes that are in use, whether or not there is room.
    pub fn set(&mut self, bytes: usize) {
        let used = &self.limit.used;
        if bytes > self.bytes {
            used.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else if bytes < self.bytes {
            used.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        } else {
            return;
        }
        self.limit.report(self.bytes, bytes);
        self.bytes = bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The beginning of a name from a client, for a log line.
pub fn shortened(name: &str) -> &str {
    let end = name.char_indices().nth(MAX_LOGGED);
    end.map_or(name, |(end, _)| &name[..end])
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::BrokerConfig;
    use ottla_config::state_budget::StateKind;

    #[test]
    fn the_last_quarter_is_for_existing_entries() {
        let limit = MemoryLimit::new(None, "things", "things.bytes", 100);
        let (mut a, mut b) = (limit.reservation(), limit.reservation());
        assert_eq!(a.grow(75, Claimant::New, "a"), Ok(()));
        let refused = b.grow(1, Claimant::New, "b").unwrap_err();
        let text = "The broker has no memory left for new things: things.bytes is 100.";
        assert_eq!(refused.to_string(), text);
        assert_eq!(limit.recent_refusal().as_deref(), Some(text));
        assert_eq!(a.grow(25, Claimant::Existing, "a"), Ok(()));
        assert!(a.grow(1, Claimant::Existing, "a").is_err());
        assert!(a.grow(usize::MAX, Claimant::Existing, "a").is_err());
        assert_eq!((a.bytes(), b.bytes(), limit.used()), (100, 0, 100));
        drop(a);
        assert_eq!(b.grow(1, Claimant::New, "b"), Ok(()));
        assert_eq!(limit.used(), 1);
    }

    #[test]
    fn what_exists_is_counted_beyond_the_limit() {
        let limit = MemoryLimit::new(None, "things", "things.bytes", 100);
        let mut loaded = limit.reservation();
        loaded.set(500);
        assert_eq!(loaded.grow(0, Claimant::New, "a"), Ok(()));
        assert!(!limit.has_room(1, Claimant::Existing));
        loaded.set(50);
        assert!(limit.has_room(25, Claimant::New));
    }

    #[test]
    fn kinds_within_a_budget_take_room_from_each_other() {
        let config = BrokerConfig::with_overrides([("ottla.memory.bytes", "1GiB")]).unwrap();
        let [mut members, mut offsets] = [StateKind::GroupMembers, StateKind::GroupOffsets]
            .map(|kind| MemoryLimit::new(config.budget_share(kind), "things", "key", i64::MAX))
            .map(|limit| limit.reservation());
        assert_eq!(members.grow(600 << 20, Claimant::New, "a"), Ok(()));
        let refused = offsets.grow(170 << 20, Claimant::New, "b").unwrap_err();
        let text = "new things: ottla.memory.bytes is 1073741824, and members of groups use the largest part.";
        assert!(refused.to_string().ends_with(text), "{refused}");
        assert!(offsets.limit().has_room(170 << 20, Claimant::Existing));
        drop(members);
        assert_eq!(offsets.grow(400 << 20, Claimant::New, "b"), Ok(()));
    }

    #[test]
    fn long_names_are_cut_between_characters() {
        assert_eq!(shortened("ab"), "ab");
        assert_eq!(shortened(&"é".repeat(300)), "é".repeat(MAX_LOGGED));
    }
}
