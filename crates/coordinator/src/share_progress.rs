//! Keeps the share coordinator's state in step with the share groups. The group coordinator decides which partitions need
//! state; this creates or deletes it, and reports back.

use std::collections::{HashMap, HashSet};

use futures_util::future::join_all;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;

use super::group::coordinator::GroupCoordinator;
use super::group::message::{GroupRequest, GroupResponse};
use super::group::share::{DeletedOffsets, InitializeState, StateChange};
use super::share::coordinator::ShareCoordinator;
use super::share::message::{SharePartitionKey, StateError};

/// Partitions that are initialized or deleted at the same time.
const CONCURRENT: usize = 64;

/// As [`initialize`], for a heartbeat. Its client does not wait, so new groups can arrive faster than their state is
/// written. If a request does not get its turn, the group coordinator repeats it later.
pub async fn initialize_in_turn(
    groups: &GroupCoordinator,
    shares: &ShareCoordinator,
    request: &InitializeState,
) {
    let at_once = request.partitions.len().min(CONCURRENT);
    let Some(_room) = shares.room_to_initialize(at_once as u32).await else {
        let group = &*request.group;
        return ottla_runtime::warn!(
            group,
            "the share coordinator is busy: the state of this share group is created later"
        );
    };
    // Boxed, so that a request that waits needs no room for it.
    Box::pin(initialize(groups, shares, request)).await;
}

/// Create the state of partitions, and tell the group coordinator. Returns the errors.
///
/// If it fails for a partition of a topic that is new to the group, all partitions of the topic are created again later:
/// those that the group finds in a known topic would start at offset 0.
pub async fn initialize(
    groups: &GroupCoordinator,
    shares: &ShareCoordinator,
    request: &InitializeState,
) -> HashMap<(TopicId, i32), StateError> {
    let keys: Vec<_> = request.keys().collect();
    let (mut done, mut errors) = (Vec::new(), HashMap::new());
    for keys in keys.chunks(CONCURRENT) {
        let created = keys.iter().map(|(key, start_offset)| async move {
            let created = shares.initialize(key.clone(), request.state_epoch, *start_offset);
            ((key.topic_id, key.partition), created.await)
        });
        for (partition, outcome) in join_all(created).await {
            match outcome {
                Ok(()) => done.push(partition),
                Err(error) => {
                    errors.insert(partition, error);
                }
            }
        }
    }
    if let Some(error) = errors.values().next() {
        let (group, failed) = (&*request.group, errors.len());
        ottla_runtime::warn!(group, failed, %error, "cannot create the state of a share group's partitions");
    }
    let new = keys.iter().filter(|(key, start_offset)| {
        let partition = (key.topic_id, key.partition);
        *start_offset < 0 && errors.contains_key(&partition)
    });
    let incomplete: HashSet<TopicId> = new.map(|(key, _)| key.topic_id).collect();
    let (again, done): (Vec<_>, Vec<_>) =
        (done.into_iter()).partition(|(topic, _)| incomplete.contains(topic));
    let failed = errors.keys().copied().chain(again).collect::<Vec<_>>();
    let stored = stored_epochs(shares, request, &errors).await;
    let changes = [
        (!done.is_empty()).then_some(StateChange::Initialized(done, request.state_epoch)),
        (!failed.is_empty()).then_some(StateChange::Failed(failed)),
    ];
    let mut group_epoch = None;
    for change in changes.into_iter().flatten() {
        group_epoch = report(groups, &request.group, change).await.or(group_epoch);
    }
    let Some(group_epoch) = group_epoch else {
        return errors;
    };
    // The group was deleted in the meantime, or has been deleted before and left this state behind. It would fence a new
    // group with the same id, whose epochs start again.
    for (key, state_epoch) in stored {
        let is_left_behind = |epoch: Option<i32>| epoch.is_none_or(|epoch| epoch < state_epoch);
        // It may have replaced the state of the new group, which has to create that again.
        let replaced = StateChange::Initialized(vec![(key.topic_id, key.partition)], state_epoch);
        if is_left_behind(group_epoch)
            && report(groups, &request.group, replaced)
                .await
                .is_some_and(is_left_behind)
            && let Err(error) = shares.delete(key.clone(), state_epoch).await
        {
            ottla_runtime::warn!(partition = %key, %error, "cannot delete the state of a deleted share group");
        }
    }
    errors
}

/// The state epochs of the partitions that were initialized, and of those that have a higher one already.
async fn stored_epochs(
    shares: &ShareCoordinator,
    request: &InitializeState,
    errors: &HashMap<(TopicId, i32), StateError>,
) -> Vec<(SharePartitionKey, i32)> {
    let mut stored = Vec::new();
    for (key, _) in request.keys() {
        match errors.get(&(key.topic_id, key.partition)) {
            None => stored.push((key, request.state_epoch)),
            Some(error) if error.code() == ResponseError::FencedStateEpoch => {
                if let Ok(summary) = shares.summarize(key.clone()).await {
                    stored.push((key, summary.state_epoch));
                }
            }
            Some(_) => {}
        }
    }
    stored
}

/// Delete the state of partitions, and tell the group coordinator. Returns the errors by topic.
pub async fn delete(
    groups: &GroupCoordinator,
    shares: &ShareCoordinator,
    group: &str,
    deleted: &DeletedOffsets,
) -> HashMap<TopicId, StateError> {
    let keys: Vec<_> = deleted.topics.values().flat_map(|(_, keys)| keys).collect();
    let mut errors = HashMap::new();
    for keys in keys.chunks(CONCURRENT) {
        let outcomes = keys.iter().map(|key| async move {
            let outcome = shares.delete((*key).clone(), deleted.state_epoch);
            (key.topic_id, outcome.await)
        });
        for (topic, outcome) in join_all(outcomes).await {
            if let Err(error) = outcome {
                errors.insert(topic, error);
            }
        }
    }
    let done: Vec<TopicId> = (deleted.topics.keys().copied())
        .filter(|topic| !errors.contains_key(topic))
        .collect();
    if !done.is_empty() {
        let change = StateChange::Deleted(done, deleted.state_epoch);
        report(groups, group, change).await;
    }
    errors
}

/// Tell the group coordinator of a change. If that fails, it repeats its request later. Returns the epoch of the group,
/// if there still is one.
async fn report(
    groups: &GroupCoordinator,
    group: &str,
    change: StateChange,
) -> Option<Option<i32>> {
    let request = GroupRequest::ShareStateChanged(group.into(), change);
    let error = match groups.ask(group, request).await {
        Ok(GroupResponse::ShareStateChanged(Ok(epoch))) => return Some(epoch),
        Ok(GroupResponse::ShareStateChanged(Err(error))) | Err(error) => error,
        Ok(_) => ResponseError::UnknownServerError,
    };
    ottla_runtime::warn!(
        group,
        ?error,
        "cannot record the state of a share group's partitions"
    );
    None
}
