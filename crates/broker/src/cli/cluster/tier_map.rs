//! The check of `ottla cluster status` that tiered topics do not depend on fewer disks than they have replicas.

use std::collections::BTreeMap;

use ottla_protocol::ids::TopicPartition;
use ottla_tiering::record::TOPIC;

use super::layout::{Layout, Placed};
use crate::cli::configs;
use crate::client::{Client, ClientError, Move};
use crate::config::topic::REMOTE_STORAGE_ENABLE;

/// This many replicas are enough for `__remote_log_metadata`, however many a tiered topic has.
const ENOUGH: usize = 3;

/// The problem, if `__remote_log_metadata` has fewer replicas than a tiered topic.
pub(super) async fn problem(
    client: &Client,
    layout: &Layout,
    moves: &[Move],
) -> Result<Option<String>, ClientError> {
    let mut before = BTreeMap::new();
    for one in moves {
        before.insert(&one.partition, one.before.len());
    }
    // Replicas that a move adds do not have the records yet.
    let factor = |(partition, placed): (&TopicPartition, &Placed)| {
        before
            .get(partition)
            .copied()
            .unwrap_or(placed.replicas.len())
    };
    let of_map = layout
        .partitions
        .iter()
        .filter(|(one, _)| one.topic == TOPIC);
    let Some(fewest) = of_map.map(factor).min().filter(|fewest| *fewest < ENOUGH) else {
        return Ok(None);
    };
    let better = (layout.partitions.iter()).filter(|one| factor(*one) > fewest);
    let mut names: Vec<String> = better.map(|(one, _)| one.topic.clone()).collect();
    names.dedup();
    let described = configs::describe(
        &*client.any().await?,
        configs::TOPIC,
        &names,
        &[REMOTE_STORAGE_ENABLE],
    )
    .await?;
    let tiered = (described.iter())
        .find(|topic| configs::value(&topic.configs, REMOTE_STORAGE_ENABLE) == Some("true"));
    Ok(tiered.map(|topic| {
        format!(
            "topic {TOPIC} has fewer replicas ({fewest}) than the tiered topic {}, whose remote records cannot be read \
             without it; if the brokers do not add replicas: `ottla topic alter {TOPIC} --replication-factor N`",
            &*topic.resource_name
        )
    }))
}
