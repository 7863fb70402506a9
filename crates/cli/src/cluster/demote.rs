//! `ottla cluster demote`: takes the leaderships from brokers without copying anything, by putting these last in each list
//! of replicas. A dynamic config remembers them, so that a rebalance and new topics leave them there.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{Client, Move, TIMEOUT};
use ottla_config::healing::DEMOTED_BROKERS;
use ottla_controller::planner;
use ottla_controller::planner::{Broker, Partition, Scope};
use ottla_protocol::ids::TopicPartition;
use ottla_telemetry::events::words::counted;
use ottla_text::first_of;
use serde_json::json;

use super::demoted_brokers::demoted;
use super::layout::{Layout, Placed};
use super::listed;
use super::reassignment::only_shown;
use crate::configs;
use crate::configs::BROKER;
use crate::connect::CommandError;
use crate::exit::Exit;
use crate::table::Table;

/// A partition, and the brokers that it has after its running move.
type Current<'a> = (&'a TopicPartition, &'a Placed, &'a [i32]);

pub(super) async fn run(
    client: &Client,
    brokers: &[i32],
    execute: bool,
    cancel: bool,
    json: bool,
) -> Result<Exit, CommandError> {
    let running = client.running_moves().await?;
    let running = BTreeMap::from_iter(running.iter().map(|it| (&it.partition, it)));
    let layout = Layout::read(client).await?;
    let mut all = BTreeSet::from_iter(demoted(client, &layout.brokers).await?);
    layout.check_known(brokers.iter().filter(|id| !all.contains(id)))?;
    if cancel {
        all.retain(|id| !brokers.contains(id));
    } else {
        all.extend(brokers);
        if layout.brokers.iter().all(|it| all.contains(&it.id)) {
            return Err(CommandError::Failed(
                "no running broker would be left to lead".to_owned(),
            ));
        }
    }
    let current = layout
        .partitions
        .iter()
        .filter(|(_, placed)| !placed.replicas.is_empty());
    let current = current.map(|(partition, placed)| {
        let replicas = running
            .get(partition)
            .map_or(&placed.replicas, |it| &it.after);
        (partition, placed, replicas.as_slice())
    });
    let current: Vec<Current<'_>> = current.collect();
    let orders = if cancel {
        evened_out(&current, &all)
    } else {
        with_demoted_last(&current, &all)
    };
    let mut moves = Vec::new();
    let mut leaders = BTreeMap::new();
    let mut stuck = Vec::new();
    let mut table = Table::new(json, &["topic", "partition", "replicas", "newReplicas"]);
    for ((partition, placed, before), after) in current.into_iter().zip(orders) {
        let is_led_by_named = !cancel && brokers.contains(&placed.leader);
        let can_lead = placed.in_sync.contains(&after[0]) && !all.contains(&after[0]);
        if can_lead && (is_led_by_named || before[0] != after[0]) {
            leaders.insert(partition.clone(), after[0]);
        } else if is_led_by_named {
            stuck.push(partition);
        }
        if before != after {
            table.row([
                json!(partition.topic),
                json!(partition.partition.0),
                json!(before),
                json!(after),
            ]);
            let before = running
                .get(partition)
                .map_or(before, |it| &it.before)
                .to_vec();
            moves.push(Move {
                partition: partition.clone(),
                before,
                after,
            });
        }
    }
    if !table.is_empty() {
        table.print()?;
    }
    eprintln!(
        "The leader changes for {}; nothing is copied.",
        counted(leaders.len(), "partition")
    );
    let stuck = (!stuck.is_empty()).then(|| {
        format!(
            "{}: no other replica is in sync that may lead",
            first_of(&stuck, 10)
        )
    });
    if !execute && !cancel {
        stuck.inspect(|it| eprintln!("The leader stays for {it}."));
        return Ok(only_shown(true));
    }
    let list = Vec::from_iter(all.iter().map(i32::to_string)).join(",");
    let change = (
        DEMOTED_BROKERS.to_owned(),
        (!list.is_empty()).then_some(list),
    );
    configs::alter(
        &*client.any().await?,
        BROKER,
        &[(String::new(), vec![change])],
    )
    .await?;
    client.reassign(&moves, false).await?;
    if let left @ 1.. = client.elect_preferred(&leaders, TIMEOUT).await? {
        let what = format!("{left} partitions still have their old leader: run the command again");
        return Err(CommandError::Failed(what));
    }
    if let Some(stuck) = stuck {
        return Err(CommandError::Failed(format!(
            "the other leaderships have moved, but not those of {stuck}"
        )));
    }
    let named = listed(brokers);
    if cancel {
        eprintln!("Broker {named} may lead again.");
    } else {
        let ids = Vec::from_iter(brokers.iter().map(i32::to_string)).join(" ");
        eprintln!(
            "Broker {named} leads no partition. `ottla cluster demote {ids} --cancel` takes that back."
        );
    }
    Ok(Exit::Success)
}

/// The new orders. A partition that a demoted broker leads, or would, goes to the replica in sync that leads the fewest.
fn with_demoted_last(current: &[Current<'_>], demoted: &BTreeSet<i32>) -> Vec<Vec<i32>> {
    let mut led = BTreeMap::<i32, usize>::new();
    for (_, _, replicas) in current {
        *led.entry(replicas[0]).or_default() += 1;
    }
    let orders = current.iter().map(|(_, placed, replicas)| {
        let mut order = replicas.to_vec();
        order.sort_by_key(|id| demoted.contains(id));
        let may_lead = |id: &i32| placed.in_sync.contains(id) && !demoted.contains(id);
        let needs_leader = demoted.contains(&replicas[0])
            || demoted.contains(&placed.leader) && !may_lead(&order[0]);
        let candidates = (0..order.len()).filter(|at| needs_leader && may_lead(&order[*at]));
        if let Some(at) = candidates.min_by_key(|at| led.get(&order[*at])) {
            order[..=at].rotate_right(1);
            *led.entry(order[0]).or_default() += 1;
        }
        order
    });
    orders.collect()
}

/// The orders that spread the leaders over all brokers that are not demoted.
fn evened_out(current: &[Current<'_>], demoted: &BTreeSet<i32>) -> Vec<Vec<i32>> {
    let ids = BTreeSet::from_iter(current.iter().flat_map(|(_, _, replicas)| *replicas));
    let brokers = ids.into_iter().map(|id| Broker {
        id: *id,
        is_demoted: demoted.contains(id),
        ..Broker::default()
    });
    let partitions = current.iter().map(|(partition, _, replicas)| Partition {
        topic: &partition.topic,
        replicas: replicas.to_vec(),
        bytes: 0,
    });
    planner::plan(
        &Vec::from_iter(partitions),
        &Vec::from_iter(brokers),
        Scope::Leaders,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::topic_partition;

    #[test]
    fn leaderships_are_spread_over_the_replicas_in_sync() {
        // Broker 4 is down.
        let cases: [(i32, &[i32], &[i32]); 6] = [
            (1, &[1, 2, 3], &[2, 3, 1]),
            (1, &[1, 2, 3], &[3, 2, 1]),
            (1, &[4, 1, 3], &[3, 4, 1]),
            (1, &[1, 4], &[4, 1]),
            (3, &[4, 1, 3], &[4, 3, 1]),
            (1, &[1], &[1]),
        ];
        let placed = cases.map(|(leader, replicas, _)| Placed {
            leader,
            replicas: replicas.to_vec(),
            in_sync: replicas.iter().copied().filter(|id| *id != 4).collect(),
        });
        let partition = topic_partition("t", 0);
        let current = Vec::from_iter(
            placed
                .iter()
                .map(|it| (&partition, it, it.replicas.as_slice())),
        );
        assert_eq!(
            with_demoted_last(&current, &[1].into()),
            cases.map(|case| case.2)
        );
    }
}
