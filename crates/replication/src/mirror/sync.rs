//! The job that copies what is not a record: new topics and partitions, configs, and the offsets of groups.
//!
//! The running broker with the lowest id changes the topics. Each broker copies the groups that it coordinates, so a
//! group has a single writer. Every step can be repeated.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::ClientError;
use ottla_protocol::declared::ottla_mirror::MirrorSync;
use ottla_storage::lock::lock;

use super::dependencies::Dependencies;
use super::source::Source;
use pass::Pass;
use steps::{Occasion, Steps};
use topics::Unconfirmed;

mod groups;
mod pass;
mod steps;
pub(super) mod topics;

const PERIOD: Duration = Duration::from_secs(5);
/// Problems that one pass reports. The last pass reports all, because the operator can accept some.
const MAX_REPORTED: usize = 20;

#[derive(Default)]
struct LastPass {
    has_reached_source: bool,
    unconfirmed: Unconfirmed,
}

pub(super) async fn run(broker: Arc<Dependencies>, source: Arc<Source>) {
    let mut last = LastPass::default();
    let mut has_failed = false;
    loop {
        let mut problems = once(&broker, &source, None, &mut last).await.problems;
        // A single pass can fail because of an election.
        if !std::mem::replace(&mut has_failed, !problems.is_empty()) {
            problems.clear();
        }
        let known = std::mem::replace(&mut *lock(&source.problems), problems.clone());
        for problem in problems.iter().filter(|it| !known.contains(it)) {
            ottla_runtime::warn!(
                source = source.name,
                "topics, configs or offsets are not copied: {problem}"
            );
        }
        tokio::time::sleep(PERIOD).await;
    }
}

/// The last pass for `topics`.
pub(super) async fn before_promotion(
    broker: &Dependencies,
    source: &Source,
    topics: &[String],
) -> MirrorSync {
    once(broker, source, Some(topics), &mut LastPass::default()).await
}

async fn once(
    broker: &Dependencies,
    source: &Source,
    promoted: Option<&[String]>,
    last: &mut LastPass,
) -> MirrorSync {
    let _permit = source.sync_lock.acquire().await;
    let mut outcome = MirrorSync::default();
    if let Err(error) = Box::pin(copy(broker, source, promoted, last, &mut outcome)).await {
        outcome
            .problems
            .push(source.failed(&error, broker.clock.now()));
    }
    outcome.problems.sort();
    if promoted.is_none() && outcome.problems.len() > MAX_REPORTED {
        let more = outcome.problems.split_off(MAX_REPORTED).len();
        outcome.problems.push(format!("and {more} more"));
    }
    outcome
}

async fn copy(
    broker: &Dependencies,
    source: &Source,
    promoted: Option<&[String]>,
    last: &mut LastPass,
    outcome: &mut MirrorSync,
) -> Result<(), ClientError> {
    let occasion = match (promoted, std::mem::take(&mut last.has_reached_source)) {
        (Some(_), _) => Occasion::Promotion,
        (None, true) => Occasion::Regular,
        (None, false) => Occasion::FirstContact,
    };
    let steps = Steps::for_occasion(
        occasion,
        has_lowest_id(broker),
        !source.settings.topics.is_empty(),
    );
    let only: Option<HashSet<&str>> =
        promoted.map(|names| names.iter().map(String::as_str).collect());
    let mirrors = broker.mirrors().filter(|(topic, mirror)| {
        mirror.source == source.name && only.as_ref().is_none_or(|only| only.contains(&*topic.name))
    });
    let names: Vec<_> = mirrors.map(|(topic, _)| topic.name.to_string()).collect();
    if names.is_empty() && !steps.creates_topics {
        // A mirror that is started later has nothing to compare.
        last.has_reached_source = true;
        if promoted.is_none() {
            lock(&source.groups).listed(&HashSet::new(), broker.clock.monotonic());
        }
        return source.client_config().await.map(drop);
    }
    if promoted.is_none() {
        outcome.problems.extend(source.retry_unused_file());
    }
    let (client, metadata) = source
        .metadata((!steps.creates_topics).then_some(&names))
        .await?;
    let pass = Pass::new(broker, source, client, metadata, promoted.is_some());
    last.has_reached_source = true;
    if steps.copies_groups {
        groups::copy(&pass, outcome).await?;
    }
    if steps.updates_topics {
        topics::update(&pass, &mut last.unconfirmed, &mut outcome.problems).await?;
    }
    if steps.creates_topics {
        topics::create(&pass, &mut outcome.problems).await?;
        outcome.problems.extend(topics::find_shadowed(&pass).await?);
    }
    Ok(())
}

/// Whether this broker has the lowest id of those that run.
fn has_lowest_id(broker: &Dependencies) -> bool {
    let image = broker.metadata.image();
    let running = image.cluster.brokers().filter(|it| it.is_active());
    running.map(|it| it.id()).min() == Some(broker.metadata.node_id())
}
