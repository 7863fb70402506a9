//! Copies the offsets of the source's groups that this broker coordinates here.
//!
//! An offset never moves back or past the mirror's high watermark. It gets no leader epoch, because those of the source
//! mean nothing here. The coordinator itself refuses the change while the group has members.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures_util::future::join_all;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::declared::ottla_mirror::MirrorSync;
use ottla_protocol::ids::{Offset, PartitionIndex};
use ottla_protocol::messages::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

use super::pass::Pass;
use crate::client::configs::text;
use crate::client::{ClientError, group_id, topic_name};
use crate::config::mirror_source::pattern;
use crate::coordinator::group::lag::Position;
use crate::coordinator::group::message::{GroupRequest, GroupResponse, Origin};
use crate::coordinator::share::message::SharePartitionKey;
use crate::coordinator::share_progress;
use crate::metadata::topic_name::OFFSETS_TOPIC;
use crate::mirror::dependencies::Dependencies;
use crate::mirror::source_group::{self, SourceGroup};
use crate::partition::topic::Topic;
use crate::response_budget::ResponseBudget;

/// Groups that are copied at the same time.
const CONCURRENT: usize = 64;
/// Offsets in one commit, whose records must fit into a batch even with the longest metadata.
const PER_COMMIT: usize = 200;

/// An offset of a group at the source.
struct Copied {
    topic: Arc<Topic>,
    partition: i32,
    offset: i64,
    metadata: String,
    /// The group's offset in this cluster; -1 if it has none.
    local: i64,
    /// That offset has no leader epoch, so it was probably copied rather than committed by a consumer.
    was_copied: bool,
}

pub(super) async fn copy(pass: &Pass<'_>, outcome: &mut MirrorSync) -> Result<(), ClientError> {
    let broker = pass.broker;
    let mut groups = list(pass, &mut outcome.problems).await?;
    if groups.is_empty() {
        return Ok(());
    }
    if broker
        .groups
        .start_or_create(&broker.metadata, broker.clock.now())
        .await
        .is_err()
    {
        outcome
            .problems
            .push(format!("{OFFSETS_TOPIC} cannot be created"));
        return Ok(());
    }
    let shards = broker.groups.led_shards();
    groups.retain(|group| {
        broker
            .groups
            .shard_of(&group.id)
            .is_some_and(|shard| shards.contains(&shard))
    });
    for groups in groups.chunks(CONCURRENT) {
        let copied: Vec<_> = groups.iter().map(|group| copy_group(pass, group)).collect();
        for (group, copied) in groups.iter().zip(join_all(copied).await) {
            match copied {
                Ok(note) => outcome
                    .notes
                    .extend(note.map(|note| format!("group {} {note}", group.id))),
                Err(problem) => outcome
                    .problems
                    .push(format!("group {}: {problem}", group.id)),
            }
        }
    }
    outcome.shards = shards.into_iter().map(|shard| shard as i32).collect();
    outcome.shard_count = broker.groups.shard_count() as i32;
    Ok(())
}

async fn list(
    pass: &Pass<'_>,
    problems: &mut Vec<String>,
) -> Result<Vec<SourceGroup>, ClientError> {
    if pass.source.settings.groups.is_empty() {
        return Ok(Vec::new());
    }
    let wanted = pattern(&pass.source.settings.groups).map_err(ClientError::Invalid)?;
    let before = coordinators(pass).await?;
    let asked: Vec<_> = pass
        .metadata
        .brokers
        .iter()
        .map(|it| source_group::list(&pass.client, it.node_id, &wanted))
        .collect();
    let mut groups = BTreeMap::new();
    for listed in join_all(asked).await {
        match listed {
            Ok(listed) => groups.extend(listed.into_iter().map(|group| (group.id.clone(), group))),
            Err(error) => problems.push(pass.failed(&error)),
        }
    }
    // No broker lists the groups of a coordinator that is down or moving.
    let was_asked = |id: i32| pass.metadata.brokers.iter().any(|it| it.node_id.0 == id);
    if !before.values().all(|(leader, _)| was_asked(*leader)) || coordinators(pass).await? != before
    {
        problems.push("some groups have no coordinator at the source".to_owned());
    }
    Ok(groups.into_values().collect())
}

/// The leader and its epoch for each partition of the source's offsets topic, if this user may see it.
async fn coordinators(pass: &Pass<'_>) -> Result<BTreeMap<i32, (i32, i32)>, ClientError> {
    // The source logs each denial, so only the last pass asks.
    if !pass.is_last {
        return Ok(BTreeMap::new());
    }
    let topics = pass
        .client
        .metadata(Some(&[OFFSETS_TOPIC.to_owned()]), false)
        .await?
        .topics;
    Ok(topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|it| (it.partition_index, (it.leader_id.0, it.leader_epoch)))
        .collect())
}

/// Returns what the operator should know about the group before a promotion.
async fn copy_group(pass: &Pass<'_>, group: &SourceGroup) -> Result<Option<String>, String> {
    let mut offsets = Vec::new();
    for ((name, partition), found) in group
        .offsets(&pass.client, pass.is_last)
        .await
        .map_err(|error| pass.failed(&error))?
    {
        if let Some((topic, mirror)) = pass.mirror(&name)
            && topic.assignment(PartitionIndex(partition)).is_some()
            && !mirror.diverged.contains(&partition)
        {
            let (offset, metadata) = found.map_err(|error| {
                format!("the source answers for {name}-{partition} with the error {error:?}")
            })?;
            offsets.push(Copied {
                topic,
                partition,
                offset,
                metadata,
                local: -1,
                was_copied: false,
            });
        }
    }
    if offsets.is_empty() {
        return Ok(None);
    }
    let read = match group.is_share_group {
        true => read_share_starts(pass.broker, &group.id, &mut offsets).await,
        false => read_committed(pass.broker, &group.id, &mut offsets).await,
    };
    read.map_err(|error| format!("its offsets cannot be read here: {error:?}"))?;
    if let Some(it) = offsets
        .iter()
        .find(|it| pass.is_last && it.was_copied && it.local > it.offset)
        && !has_members(pass.broker, &group.id).await
    {
        return Err(format!(
            "it would skip records, because it is at offset {} of {}-{} here, and at {} at the source. Reset it in one of the clusters",
            it.local, it.topic.name, it.partition, it.offset
        ));
    }
    match store(pass, group, offsets).await {
        Ok(None) if group.has_members => Ok(Some(
            "still has members at the source. What they commit from now on is not copied"
                .to_owned(),
        )),
        Ok(note) => Ok(note),
        Err(ResponseError::UnknownMemberId | ResponseError::NonEmptyGroup) => Ok(Some(
            "has members here, so it keeps its own offsets".to_owned(),
        )),
        Err(error) => Err(format!("its offsets cannot be stored here: {error:?}")),
    }
}

async fn store(
    pass: &Pass<'_>,
    group: &SourceGroup,
    mut offsets: Vec<Copied>,
) -> Result<Option<String>, ResponseError> {
    let broker = pass.broker;

    let note = offsets.iter().find(|it| it.local > it.offset).map(|it| {
        format!(
            "stays at offset {} in {}-{}, although it is at {} at the source",
            it.local, it.topic.name, it.partition, it.offset
        )
    });
    // The last pass also commits what has not moved, so that the metadata is current and no offset expires early.
    let is_news = |it: &Copied| {
        it.offset > it.local || it.offset == it.local && pass.is_last && !group.is_share_group
    };
    offsets.retain(is_news);
    let positions: Vec<_> = offsets
        .iter()
        .map(|it| Position {
            topic: it.topic.id,
            partition: PartitionIndex(it.partition),
            offset: Offset(it.offset),
        })
        .collect();
    let mut outcome = Ok(note);
    for (copied, answer) in offsets
        .iter_mut()
        .zip(broker.leaders.ask_all(&positions).await)
    {
        match answer {
            Ok(found) => copied.offset = copied.offset.min(found.end.0),
            Err(error) => (copied.offset, outcome) = (i64::MIN, Err(error)),
        }
    }
    offsets.retain(|it| is_news(it) && pass.mirror(&it.topic.name).is_some());
    for offsets in offsets.chunks(PER_COMMIT) {
        match group.is_share_group {
            true => set_share_starts(broker, &group.id, offsets).await?,
            false => commit(broker, &group.id, offsets).await?,
        }
    }
    outcome
}

async fn has_members(broker: &Dependencies, group: &str) -> bool {
    let Ok(GroupResponse::ListGroups(listed)) = broker
        .groups
        .ask(group, GroupRequest::ListGroups(Arc::default()))
        .await
    else {
        return false;
    };
    listed
        .groups
        .iter()
        .any(|it| it.group_id.as_str() == group && &*it.group_state != "Empty")
}

fn first_error(codes: impl IntoIterator<Item = i16>) -> Result<(), ResponseError> {
    codes
        .into_iter()
        .find_map(ResponseError::try_from_code)
        .map_or(Ok(()), Err)
}

fn by_topic(offsets: &[Copied]) -> impl Iterator<Item = (&Topic, &[Copied])> {
    offsets
        .chunk_by(|one, other| one.topic.id == other.topic.id)
        .map(|run| (&*run[0].topic, run))
}

async fn read_committed(
    broker: &Dependencies,
    group: &str,
    offsets: &mut [Copied],
) -> Result<(), ResponseError> {
    let all = OffsetFetchRequestGroup::default()
        .with_group_id(group_id(group))
        .with_topics(None);
    let GroupResponse::OffsetFetch(found) = broker
        .groups
        .ask(
            group,
            GroupRequest::OffsetFetch(all, false, ResponseBudget::default()),
        )
        .await?
    else {
        return Err(ResponseError::UnknownServerError);
    };
    first_error([found.error_code])?;
    let local = found.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            (
                (topic.name.as_str(), it.partition_index),
                (it.committed_offset, it.committed_leader_epoch < 0),
            )
        })
    });
    let local: HashMap<_, _> = local.collect();
    for copied in offsets {
        (copied.local, copied.was_copied) = local
            .get(&(&*copied.topic.name, copied.partition))
            .copied()
            .unwrap_or((-1, false));
    }
    Ok(())
}

async fn commit(
    broker: &Dependencies,
    group: &str,
    offsets: &[Copied],
) -> Result<(), ResponseError> {
    let topics = by_topic(offsets).map(|(topic, offsets)| {
        let partitions = offsets.iter().map(|it| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(it.partition)
                .with_committed_offset(it.offset)
                .with_committed_metadata(Some(text(&it.metadata)))
        });
        OffsetCommitRequestTopic::default()
            .with_name(topic_name(&topic.name))
            .with_topic_id(topic.id.0)
            .with_partitions(partitions.collect())
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_topics(topics.collect());
    let origin = Origin {
        version: 9,
        client_id: "mirror".into(),
        client_host: "".into(),
    };
    match broker
        .groups
        .ask(group, GroupRequest::OffsetCommit(origin, request))
        .await?
    {
        GroupResponse::OffsetCommit(done) => first_error(
            done.topics
                .iter()
                .flat_map(|it| &it.partitions)
                .map(|it| it.error_code),
        ),
        _ => Err(ResponseError::UnknownServerError),
    }
}

async fn read_share_starts(
    broker: &Dependencies,
    group: &str,
    offsets: &mut [Copied],
) -> Result<(), ResponseError> {
    if broker.metadata.image().features.level("share.version") < 1 {
        return Err(ResponseError::UnsupportedVersion);
    }
    broker.shares.start_or_create().await?;
    for copied in offsets {
        let key = SharePartitionKey {
            group: group.into(),
            topic_id: copied.topic.id,
            partition: copied.partition,
        };
        copied.local = broker
            .shares
            .summarize(key)
            .await
            .map_err(|error| error.code())?
            .start_offset;
    }
    Ok(())
}

async fn set_share_starts(
    broker: &Dependencies,
    group: &str,
    offsets: &[Copied],
) -> Result<(), ResponseError> {
    let topics = by_topic(offsets).map(|(topic, offsets)| AlterShareGroupOffsetsRequestTopic {
        topic_name: topic.name.to_string(),
        partitions: offsets
            .iter()
            .map(|it| AlterShareGroupOffsetsRequestPartition {
                partition_index: it.partition,
                start_offset: it.offset,
            })
            .collect(),
    });
    let request = AlterShareGroupOffsetsRequest {
        group_id: group.to_owned(),
        topics: topics.collect(),
    };
    let GroupResponse::AlterShareGroupOffsets(altered) = broker
        .groups
        .ask(group, GroupRequest::AlterShareGroupOffsets(request))
        .await?
    else {
        return Err(ResponseError::UnknownServerError);
    };
    let altered = altered?;
    let errors =
        share_progress::initialize(&broker.groups, &broker.shares, &altered.initialize).await;
    altered
        .initialize
        .keys()
        .for_each(|(key, _)| broker.share_partitions.deleted(&key));
    let refused = altered
        .response
        .responses
        .iter()
        .flat_map(|it| &it.partitions)
        .map(|it| it.error_code);
    first_error(refused.chain(errors.values().map(|error| error.code().code())))
}
