//! Finds other brokers for single replicas, one at a time, as a controller that heals needs them.
//!
//! A command spreads a partition over fewer racks or fills a disk if its user leaves it no choice. This never does.

use super::counts::Counts;
use super::{Broker, Disk, Partition, Plan, Scope};

/// Why a replica cannot move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    /// All brokers with an open disk have the partition.
    NoBroker,
    /// The partition would be spread less evenly over the racks.
    Racks,
    NoRoom,
}

/// A cluster with the replacements so far.
pub(crate) struct Replacements<'a> {
    plan: Plan<'a>,
    counts: Counts,
    /// The disks of each broker. A replica that leaves makes no room, because it stays until the new one is in sync.
    disks: Vec<Vec<Disk>>,
}

impl<'a> Replacements<'a> {
    /// As for [`super::plan`], but `brokers` include those that replicas leave.
    pub(crate) fn new(partitions: &[Partition<'_>], brokers: &'a [Broker]) -> Self {
        let plan = Plan::new(&Vec::from_iter(partitions), brokers, Scope::Leaving);
        Self {
            counts: Counts::from_plan(&plan),
            disks: brokers.iter().map(|one| one.disks.clone()).collect(),
            plan,
        }
    }

    /// Chooses a broker and one of its disks for the replica that `from` has of a partition. All of these are indexes.
    pub(crate) fn replace(
        &mut self,
        partition: usize,
        from: usize,
    ) -> Result<(usize, usize), Obstacle> {
        let plan = &self.plan;
        let counts = &self.counts;
        let bytes = plan.bytes[partition].unsigned_abs();
        let is_open = |to: &usize| self.disks[*to].iter().any(|disk| !disk.is_cordoned);
        let others = (0..self.disks.len()).filter(|to| !plan.now[partition].contains(to));
        let others = others.filter(is_open);
        others.clone().next().ok_or(Obstacle::NoBroker)?;
        let in_good_racks = others.filter(|to| plan.keeps_racks(partition, from, *to));
        in_good_racks.clone().next().ok_or(Obstacle::Racks)?;
        let with_disks = in_good_racks.filter_map(|to| {
            let disks = self.disks[to].iter().enumerate();
            let fitting = disks.filter(|(_, disk)| disk.takes(bytes));
            Some((to, fitting.max_by_key(|(_, disk)| disk.room)?.0))
        });
        let crowding = |(to, _): &(usize, usize)| {
            let neighbours =
                plan.in_rack(partition, *to) - usize::from(plan.racks[*to] == plan.racks[from]);
            (
                !plan.keeps_leader(partition, from, *to),
                neighbours,
                counts.in_topic(partition, *to),
                counts.in_total(partition, *to),
            )
        };
        let (to, disk) = with_disks.min_by_key(crowding).ok_or(Obstacle::NoRoom)?;
        self.plan.replace(partition, from, to);
        self.counts.record_move(partition, from, to);
        self.disks[to][disk].add(bytes);
        Ok((to, disk))
    }
}
