//! One group whose members all subscribe to the same topics. Each has its own connection, and one heartbeat is sent at a time.

use std::thread::sleep;
use std::time::Duration;

use super::{Node, Run};
use crate::error::Result;
use crate::groups::Member;
use crate::groups::await_coordinator;
use crate::groups::classic::Group;
use crate::versus::eventually;
use crate::versus::groups::enable;

const GROUP: &str = "bench-costs";
const TOPICS: usize = 20;
/// A little more than the time between two assignments.
const ASSIGNMENT_INTERVAL: Duration = Duration::from_millis(1100);
/// A sample has at least this many idle heartbeats.
const IDLE_HEARTBEATS: usize = 1000;

/// An idle heartbeat, one in a rebalance, and the whole rebalance after one more member has joined, for each member.
pub(super) fn heartbeats<M: Member>(run: &Run<'_>) -> Result<Vec<f64>> {
    let node = run.start()?;
    let mut client = node.client()?;
    enable(&mut client)?;
    let topics = Vec::from_iter((0..TOPICS).map(|number| format!("bench-costs-{number}")));
    for topic in &topics {
        client.create_topic(topic, (2 * run.size).div_ceil(TOPICS))?;
    }
    await_coordinator(&mut client, GROUP)?;
    let new = || node.client().map(|client| M::new(client, GROUP, &topics));
    let mut members = (1..run.size).map(|_| new()).collect::<Result<Vec<_>>>()?;
    let mut epoch = 0;
    run.medians(|| {
        settle(&node, &mut members, epoch)?;
        sleep(ASSIGNMENT_INTERVAL);
        let rounds = IDLE_HEARTBEATS.div_ceil(members.len());
        let idle = node.cpu(|| (0..rounds).try_for_each(|_| round(&mut members).map(drop)))?;
        let idle = idle / (rounds * members.len()) as f64;
        epoch = members[0].epoch();
        members.insert(0, new()?);
        let (rebalance, rounds) = settle(&node, &mut members, epoch)?;
        epoch = members[0].epoch();
        members.remove(0).leave()?;
        sleep(ASSIGNMENT_INTERVAL);
        let for_each = rebalance / run.size as f64;
        Ok([idle, for_each / rounds as f64, for_each])
    })
}

/// Sends a heartbeat of each member. True if nothing has changed for any of them.
fn round<M: Member>(members: &mut [M]) -> Result<bool> {
    (members.iter_mut()).try_fold(true, |are_idle, member| Ok(member.heartbeat()? && are_idle))
}

/// Sends heartbeats until all members are idle in an epoch after `epoch`. Returns the CPU time and the number of the rounds
/// before that.
fn settle<M: Member>(node: &Node, members: &mut [M], epoch: i32) -> Result<(f64, usize)> {
    let (mut cpu, mut rounds) = (0.0, 0);
    eventually("a stable group", || {
        let mut are_idle = false;
        let of_round = node.cpu(|| round(members).map(|idle| are_idle = idle))?;
        if are_idle && members.iter().all(|member| member.epoch() > epoch) {
            return Ok(Some((cpu, rounds)));
        }
        (cpu, rounds) = (cpu + of_round, rounds + 1);
        Ok(None)
    })
}

/// The whole rebalance of a classic group after one more member has joined, for each member.
pub(super) fn classic(run: &Run<'_>) -> Result<Vec<f64>> {
    let node = run.start()?;
    let mut group = Group::of(&node.server, run.size - 1)?;
    run.medians(|| {
        let rebalance = node.cpu(|| group.grow(&node.server))?;
        group.shrink()?;
        Ok([rebalance / run.size as f64])
    })
}
