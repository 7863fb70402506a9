//! Reads the topic of `ottla produce` to learn where its keys are.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use ottla_client::Client;
use ottla_client::consumer::{Consumer, Position};
use ottla_client::key_sample::KeySample;
use ottla_protocol::ids::{Offset, TopicPartition};
use tokio::time::timeout;

use super::key_layout::{KeyLayout, StrayKeys};
use crate::connect::CommandError;
use crate::place;
use crate::place::Place;

/// The offsets at the end of each partition that show the partitioner, and the most partitions that are read for it.
const SAMPLED_OFFSETS: i64 = 50;
const SAMPLED_PARTITIONS: usize = 20;
/// The limits of the search for keys in other partitions.
const SEARCH_LIMIT: Duration = Duration::from_secs(5);
const MAX_STRAY_KEYS: usize = 1_000_000;

type Positions = BTreeMap<TopicPartition, Position>;

/// Reads the recent records of a topic with `count` partitions.
pub(super) async fn sample(
    client: &Client,
    topic: &str,
    count: usize,
) -> Result<KeyLayout, CommandError> {
    let all = whole_logs(client, topic).await?;
    let mut recent = Positions::from_iter(all.clone().into_iter().take(SAMPLED_PARTITIONS));
    for position in recent.values_mut() {
        let end = position.end.unwrap_or_default();
        position.next = position.next.max(Offset(end.0 - SAMPLED_OFFSETS));
    }
    let is_whole = recent == all;
    let mut keys = Vec::new();
    read(client, recent, &mut |key, partition, _| {
        keys.push((key.to_vec(), partition));
        ControlFlow::Continue(())
    })
    .await?;
    let sample = KeySample::from_keys(keys.into_iter(), count);
    Ok(KeyLayout::new(&sample, is_whole, count))
}

/// Reads a topic from its start, as far as the limits allow.
pub(super) async fn search(
    client: &Client,
    topic: &str,
    layout: KeyLayout,
) -> Result<StrayKeys, CommandError> {
    let positions = whole_logs(client, topic).await?;
    let mut strays = StrayKeys::new(layout);
    let mut add = |key: &[u8], partition, has_value| {
        if strays.add(key, partition, has_value) < MAX_STRAY_KEYS {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    };
    let outcome = timeout(SEARCH_LIMIT, read(client, positions, &mut add)).await;
    strays.is_complete = outcome.unwrap_or(Ok(false))?;
    Ok(strays)
}

/// The partitions that have records.
async fn whole_logs(client: &Client, topic: &str) -> Result<Positions, CommandError> {
    let logs = place::locate(Place::End, client, &[topic.to_owned()], false).await?;
    let filled = logs.into_iter().filter(|(_, log)| log.start < log.end);
    let positions = filled.map(|(partition, log)| {
        let position = Position {
            next: log.start,
            end: Some(log.end),
        };
        (partition, position)
    });
    Ok(positions.collect())
}

/// Is given the key of a record, its partition, and whether it has a value.
type Visit<'a> = &'a mut dyn FnMut(&[u8], usize, bool) -> ControlFlow<()>;

/// Returns whether it has reached the end.
async fn read(
    client: &Client,
    positions: Positions,
    visit: Visit<'_>,
) -> Result<bool, CommandError> {
    let mut consumer = Consumer::new(client, positions, false);
    while let Some(fetched) = consumer.next().await? {
        for part in fetched {
            let partition = part.partition.partition.0.unsigned_abs() as usize;
            let flow = part.records(|_, _, record| match record.key {
                Some(key) => visit(key, partition, record.value.is_some()),
                None => ControlFlow::Continue(()),
            });
            let flow = flow.map_err(|error| CommandError::Failed(error.to_string()))?;
            if flow.is_break() {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
