//! The memory that the groups of a shard have reserved, of the two limits that all shards of a broker share.
//!
//! A request that makes a group grow is admitted first. Once the records of a request are replayed, the groups that it
//! has touched are measured again. A group with members keeps the most that it has had until the next check for expired
//! offsets, so that its rebalances and restarts succeed while others use up the limit.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_config::state_budget::{BudgetShare, StateKind};
use ottla_telemetry::memory_limit::{Claimant, LimitReached, MemoryLimit, Reservation};

use super::footprint::Footprint;
use super::timer::TimerKey;
use super::{Group, GroupShard};

/// From this size on, work in proportion to a group or a shard may take more than a millisecond, bytes.
const LARGE: usize = 256 * 1024;

/// The limits of all groups of a broker.
#[derive(Clone, Debug)]
pub(super) struct GroupLimits {
    pub(super) members: Arc<MemoryLimit>,
    pub(super) offsets: Arc<MemoryLimit>,
}

impl GroupLimits {
    /// Limits of this many bytes.
    pub(super) fn new(members: i64, offsets: i64) -> Self {
        Self::within(&|_| None, members, offsets)
    }

    /// The limits of a broker.
    pub(super) fn from_config(config: &BrokerConfig) -> Self {
        Self::within(
            &|kind| config.budget_share(kind),
            config.groups.ottla_group_members_memory_bytes,
            config.groups.ottla_group_offsets_memory_bytes,
        )
    }

    fn within(
        share: &dyn Fn(StateKind) -> Option<BudgetShare>,
        members: i64,
        offsets: i64,
    ) -> Self {
        Self {
            members: MemoryLimit::new(
                share(StateKind::GroupMembers),
                "members of groups",
                "ottla.group.members.memory.bytes",
                members,
            ),
            offsets: MemoryLimit::new(
                share(StateKind::GroupOffsets),
                "groups and offsets",
                "ottla.group.offsets.memory.bytes",
                offsets,
            ),
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Account {
    reserved: Footprint,
    /// False until the request that creates the group is complete.
    exists: bool,
    member_count: usize,
}

/// The reservations of a shard.
#[derive(Debug)]
pub(super) struct GroupMemory {
    members: Reservation,
    offsets: Reservation,
    accounts: HashMap<Arc<str>, Account>,
    /// The part of `offsets` that is for committed offsets.
    committed: usize,
    /// Whether the log is loaded. Until then nothing is noted, because all groups are measured at the end.
    is_loaded: bool,
    /// Groups to measure again.
    touched: HashSet<Arc<str>>,
    /// Members that may be gone, or may never have been stored: group and member.
    doubtful: Vec<(Arc<str>, Arc<str>)>,
}

impl GroupMemory {
    pub(super) fn new(limits: &GroupLimits) -> Self {
        Self {
            members: limits.members.reservation(),
            offsets: limits.offsets.reservation(),
            accounts: HashMap::new(),
            committed: 0,
            is_loaded: false,
            touched: HashSet::new(),
            doubtful: Vec::new(),
        }
    }

    /// Reserve what the group lacks to have this footprint.
    pub(super) fn admit(&mut self, id: &str, wanted: Footprint) -> Result<(), LimitReached> {
        let account = self.accounts.get(id).copied().unwrap_or_default();
        let reserved = account.reserved;
        let members = wanted.members.saturating_sub(reserved.members);
        let offsets = wanted.offsets.saturating_sub(reserved.offsets);
        if members == 0 && offsets == 0 {
            return Ok(());
        }
        let claimant = self.claimant(id);
        self.members.grow(members, claimant, id)?;
        if let Err(reached) = self.offsets.grow(offsets, claimant, id) {
            self.members.set(self.members.bytes() - members);
            return Err(reached);
        }
        let reserved = Footprint {
            members: reserved.members + members,
            offsets: reserved.offsets + offsets,
        };
        let account = Account {
            reserved,
            ..account
        };
        self.accounts.insert(id.into(), account);
        self.touch(id);
        Ok(())
    }

    /// Reserve `more` bytes for committed offsets of a group, which may be new.
    pub(super) fn admit_offsets(&mut self, id: &str, more: usize) -> Result<(), LimitReached> {
        if more > 0 {
            self.admit(id, Footprint::for_group(id, 0))?;
            let claimant = self.claimant(id);
            self.offsets.grow(more, claimant, id)?;
            self.committed += more;
        }
        Ok(())
    }

    /// Whether there is room for `more` bytes of committed offsets of a group.
    pub(super) fn has_room_for_offsets(&self, id: &str, more: usize) -> bool {
        self.offsets.limit().has_room(more, self.claimant(id))
    }

    fn claimant(&self, id: &str) -> Claimant {
        match self.accounts.get(id) {
            Some(account) if account.exists => Claimant::Existing,
            _ => Claimant::New,
        }
    }

    /// The group may have changed.
    pub(super) fn touch(&mut self, id: &str) {
        if self.is_loaded && !self.touched.contains(id) {
            self.touched.insert(id.into());
        }
    }

    /// The member may not exist once the records are replayed.
    pub(super) fn recheck_member(&mut self, id: &str, member: &str) {
        if self.is_loaded {
            self.doubtful.push((id.into(), member.into()));
        }
    }

    /// Whether work in proportion to the group is a long computation.
    pub(super) fn is_large(&self, id: &str) -> bool {
        let reserved = self.accounts.get(id).map(|account| account.reserved);
        reserved.is_some_and(|reserved| reserved.members + reserved.offsets >= LARGE)
    }

    /// Whether work in proportion to an average member of the group is a long computation.
    pub(super) fn has_large_members(&self, id: &str) -> bool {
        self.accounts.get(id).is_some_and(|account| {
            let Footprint { members, offsets } = account.reserved;
            members + offsets >= LARGE * account.member_count.max(1)
        })
    }

    /// Whether work in proportion to all groups and offsets of the shard is a long computation.
    pub(super) fn is_shard_large(&self) -> bool {
        self.members.bytes() + self.offsets.bytes() >= LARGE
    }

    /// Measure a group, or forget it if it is gone.
    fn measure(&mut self, id: &Arc<str>, group: Option<&mut Group>, keeps_most: bool) {
        let before = self.accounts.remove(id).unwrap_or_default().reserved;
        let mut reserved = Footprint::default();
        if let Some(group) = group {
            group.release_unused();
            reserved = group.footprint();
            if keeps_most && !group.is_empty() {
                reserved.members = reserved.members.max(before.members);
            }
            let account = Account {
                reserved,
                exists: true,
                member_count: group.member_count(),
            };
            self.accounts.insert(Arc::clone(id), account);
        }
        let (members, offsets) = (&mut self.members, &mut self.offsets);
        members.set(members.bytes() - before.members + reserved.members);
        offsets.set(offsets.bytes() - before.offsets + reserved.offsets);
    }

    fn measure_offsets(&mut self, committed: usize) {
        (self.offsets).set(self.offsets.bytes() - self.committed + committed);
        self.committed = committed;
    }
}

impl GroupShard {
    /// All effects are executed: measure what has changed, and cancel the timers of members that are gone.
    pub(super) fn settle_memory(&mut self) {
        let memory = &mut self.shard.memory;
        memory.measure_offsets(self.offsets.bytes());
        if !memory.touched.is_empty() {
            for id in std::mem::take(&mut memory.touched) {
                memory.measure(&id, self.groups.get_mut(&id), true);
            }
        }
        for (id, member) in std::mem::take(&mut memory.doubtful) {
            let group = self.groups.get(&id);
            if group.is_none() {
                self.shard.timers.cancel(&TimerKey::StreamsJoin(id.clone()));
            }
            for key in TimerKey::OF_MEMBER {
                let key = key(id.clone(), member.clone());
                if !group.is_some_and(|group| group.has_member(&member)) {
                    self.shard.timers.cancel(&key);
                }
            }
        }
    }

    /// Measure all groups, which gives back what they no longer use.
    pub(super) fn measure_all(&mut self) {
        let memory = &mut self.shard.memory;
        memory.is_loaded = true;
        for (id, group) in &mut self.groups {
            memory.measure(id, Some(group), false);
        }
        memory.measure_offsets(self.offsets.bytes());
        memory.accounts.shrink_to(2 * self.groups.len());
        self.groups.shrink_to(2 * self.groups.len());
    }
}
