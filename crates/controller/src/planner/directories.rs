//! Chooses among the data directories of one broker. They trade like brokers, but their counts do not matter.

use std::cmp::Reverse;

use super::{Broker, Disk, LEAVING, Partition, Plan, Scope, VACANT, shares};

/// The index of the disk for each replica of a broker. A replica is given by its size and by its disk, unless it is new.
///
/// What is on a cordoned disk stays there. Other replicas move only if `evens_out` is set. A new one has no disk if all are
/// cordoned.
pub fn plan_directories(
    replicas: &[(u64, Option<usize>)],
    disks: &[Disk],
    evens_out: bool,
) -> Vec<Option<usize>> {
    let mut planned: Vec<_> = replicas.iter().map(|(_, disk)| *disk).collect();
    let open = (0..).zip(disks).filter(|(_, disk)| !disk.is_cordoned);
    let open = open.map(|(id, disk)| Broker {
        id,
        disks: vec![*disk],
        ..Broker::default()
    });
    let open: Vec<_> = open.collect();
    let is_movable = |at: &usize| replicas[*at].1.is_none_or(|disk| !disks[disk].is_cordoned);
    let mut order: Vec<_> = (0..replicas.len()).filter(is_movable).collect();
    // Large replicas are the hardest to place.
    order.sort_by_key(|at| Reverse(replicas[*at].0));
    let partitions = order.iter().map(|at| Partition {
        topic: "",
        replicas: vec![replicas[*at].1.map_or(VACANT, |disk| disk as i32)],
        bytes: replicas[*at].0,
    });
    let partitions: Vec<_> = partitions.collect();
    let mut plan = Plan::new(&Vec::from_iter(&partitions), &open, Scope::All);
    if !place_new(&mut plan) {
        return planned;
    }
    if evens_out {
        shares::even_out(&mut plan, false);
    }
    for (at, now) in order.into_iter().zip(plan.now) {
        planned[at] = Some(open[now[0]].id as usize);
    }
    planned
}

/// Puts each new replica on the disk with the lowest share that has room for it. False if there is no disk.
fn place_new(plan: &mut Plan<'_>) -> bool {
    // The bytes and the number of replicas on each disk. Empty replicas are spread by their number.
    let mut loads = vec![(0, 0); plan.brokers.len()];
    let (new, old): (Vec<_>, Vec<_>) =
        (0..plan.now.len()).partition(|at| plan.now[*at] == [LEAVING]);
    for partition in old.into_iter().chain(new) {
        let bytes = plan.bytes[partition];
        if plan.now[partition] == [LEAVING] {
            let rank = |disk: &usize| {
                let (load, count) = loads[*disk];
                let share = (load + bytes) as f64 / plan.brokers[*disk].disks[0].size.max(1) as f64;
                let share = if bytes == 0 { 0 } else { share.to_bits() };
                (!plan.fits(partition, *disk), share, count)
            };
            let Some(disk) = (0..loads.len()).min_by_key(rank) else {
                return false;
            };
            plan.replace(partition, LEAVING, disk);
        }
        let (load, count) = &mut loads[plan.now[partition][0]];
        *load += bytes;
        *count += 1;
    }
    true
}
