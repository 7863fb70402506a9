//! `ottla group`: lists and describes groups with their lag, resets their offsets, configures and deletes them.

use std::collections::BTreeMap;

use clap::Subcommand;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_describe::StreamsGroupDescribeRequest;
use ottla_protocol::ids::{PartitionIndex, TopicPartition};
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
};
use serde_json::{Value, json};

use super::configs::{self, ChangeArgs, GROUP, OF_GROUP};
use super::connect::{self, CommandError, Common};
use super::exit::Exit;
use super::place::{Place, Readers};
use super::table::{Table, report};
use crate::client::membership::assigned_partitions;
use crate::client::{Client, ClientError, GroupMember, OffsetSpec, check, group_id};
use crate::computation::sort::ColdCollect;

mod share;

/// Subcommands of `ottla group`.
#[derive(Debug, Subcommand)]
pub(super) enum GroupCommand {
    /// List groups with their state
    List {
        #[command(flatten)]
        common: Common,
    },
    /// Show for each partition what groups have committed, how far that is behind, and who reads it
    Describe {
        #[command(flatten)]
        common: Common,
        /// Names of groups; the default is all
        groups: Vec<String>,
    },
    /// Show where a group would continue from another place; with --execute, commit that
    ResetOffsets {
        #[command(flatten)]
        common: Common,
        /// The place: beginning, end, an offset, -N for the last N of each partition, a time such as
        /// 2026-01-31T12:30:00Z (UTC) or @MILLISECONDS, or a time ago such as -2h
        #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = Place::parse)]
        to: Place,
        /// Only this topic, or a partition of it as TOPIC:PARTITION; repeatable. The default is every topic in which the
        /// group has committed offsets
        #[arg(short, long = "topic", value_name = "TOPIC")]
        topics: Vec<String>,
        /// Commit the new offsets. The group must have no members
        #[arg(long)]
        execute: bool,
        /// Name of the group
        group: String,
    },
    /// Show or change the configs of a group, such as share.auto.offset.reset. The group need not exist yet
    Config {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        change: ChangeArgs,
        /// Name of the group
        group: String,
    },
    /// Delete groups with their offsets
    Delete {
        #[command(flatten)]
        common: Common,
        /// Names of groups
        #[arg(required = true)]
        groups: Vec<String>,
    },
}

/// Runs the subcommand.
pub(super) fn run(command: GroupCommand) -> Exit {
    match command {
        GroupCommand::List { common } => connect::run(&common.connect, async |client| {
            let mut table = Table::new(common.json, &["group", "state", "type", "protocol"]);
            for (group, listed) in list(&client).await? {
                let Listed {
                    state,
                    kind,
                    protocol,
                } = listed;
                table.row([group.into(), state.into(), kind.into(), protocol.into()]);
            }
            table.print()?;
            Ok(Exit::Success)
        }),
        GroupCommand::Describe { common, groups } => {
            connect::run(&common.connect, async |client| {
                describe(&client, groups, common.json).await
            })
        }
        GroupCommand::ResetOffsets {
            common,
            to,
            topics,
            execute,
            group,
        } => connect::run(&common.connect, async |client| {
            reset_offsets(&client, &group, to, &topics, execute, common.json).await
        }),
        GroupCommand::Config {
            common,
            change,
            group,
        } => connect::run(&common.connect, async |client| {
            config(&client, &group, &change, common.json).await
        }),
        GroupCommand::Delete { common, groups } => connect::run(&common.connect, async |client| {
            let mut outcome = Ok(Exit::Success);
            for group in groups {
                let request =
                    DeleteGroupsRequest::default().with_groups_names(vec![group_id(&group)]);
                let coordinator = client.coordinator(&group).await?;
                for result in coordinator.call(&request, 2).await?.results {
                    match check(result.error_code, None, format!("group {group}")) {
                        Ok(()) => {
                            let object = json!({"group": group, "result": "deleted"});
                            report(common.json, &object, &format!("deleted {group}"))?;
                        }
                        Err(error) => outcome = Err(error.into()),
                    }
                }
            }
            outcome
        }),
    }
}

async fn config(
    client: &Client,
    group: &str,
    args: &ChangeArgs,
    json: bool,
) -> Result<Exit, CommandError> {
    let (connection, changes) = (
        client.any().await?,
        configs::changes(&args.set, &args.delete),
    );
    if !changes.is_empty() {
        configs::alter(&connection, GROUP, &[(group.to_owned(), changes)]).await?;
        let object = json!({"group": group, "result": "altered"});
        report(json, &object, &format!("altered {group}"))?;
        return Ok(Exit::Success);
    }
    let mut table = Table::new(json, &["group", "config", "value"]);
    for config in configs::of(&connection, GROUP, group).await? {
        if args.all_configs || config.config_source == OF_GROUP {
            let value = json!(config.value.as_deref());
            table.row([group.into(), config.name.to_string().into(), value]);
        }
    }
    table.print()?;
    Ok(Exit::Success)
}

/// What a broker says about a group in a list.
struct Listed {
    state: String,
    kind: String,
    protocol: String,
}

/// The groups of all brokers, by name.
async fn list(client: &Client) -> Result<BTreeMap<String, Listed>, ClientError> {
    let request = ListGroupsRequest::default();
    let mut groups = BTreeMap::new();
    for broker in client.metadata(Some(&[]), false).await?.brokers {
        let response = client
            .broker(broker.node_id)
            .await?
            .call(&request, 5)
            .await?;
        check(response.error_code, None, "groups")?;
        for group in response.groups {
            let listed = Listed {
                state: group.group_state.to_string(),
                kind: group.group_type.to_string(),
                protocol: group.protocol_type.to_string(),
            };
            groups.insert(group.group_id.0.to_string(), listed);
        }
    }
    Ok(groups)
}

async fn describe(
    client: &Client,
    mut groups: Vec<String>,
    json: bool,
) -> Result<Exit, CommandError> {
    let is_all = groups.is_empty();
    if is_all {
        groups = list(client).await?.into_keys().collect();
    }
    let mut table = Table::new(
        json,
        &[
            "group",
            "topic",
            "partition",
            "committedOffset",
            "endOffset",
            "lag",
            "clientId",
            "host",
        ],
    );
    for group in groups {
        let (exists, members, committed, lags) = match share::describe(client, &group).await? {
            Some(share) => (true, share.members, share.offsets, Some(share.lags)),
            None => {
                let (exists, members) = members(client, &group).await?;
                (
                    exists,
                    members,
                    client.committed_offsets(&group).await?,
                    None,
                )
            }
        };
        if !exists && committed.is_empty() && !is_all {
            return Err(CommandError::Failed(format!(
                "there is no group {group}; `ottla group list` shows the groups"
            )));
        }
        let partitions = committed.keys().chain(members.keys()).cloned().distinct();
        let topics = partitions.iter().map(|one| one.topic.clone()).distinct();
        let ends = client.current_offsets(&topics, OffsetSpec::Latest).await?;
        for partition in partitions {
            let offset = committed.get(&partition).map(|offset| offset.0);
            let end = ends.get(&partition).map(|offset| offset.0);
            let lag = match &lags {
                Some(lags) => lags.get(&partition).copied(),
                None => offset.zip(end).map(|(offset, end)| (end - offset).max(0)),
            };
            let member = members.get(&partition);
            table.row([
                group.clone().into(),
                partition.topic.into(),
                partition.partition.0.into(),
                json!(offset),
                json!(end),
                json!(lag),
                json!(member.map(|member| &member.client_id)),
                json!(member.map(|member| &member.host)),
            ]);
        }
    }
    table.print()?;
    Ok(Exit::Success)
}

/// Who reads a partition.
#[derive(Clone, Debug, Default)]
struct Member {
    client_id: String,
    host: String,
}

/// Whether a group exists, and the members that read its partitions. There is a request for the groups of each protocol.
async fn members(
    client: &Client,
    group: &str,
) -> Result<(bool, BTreeMap<TopicPartition, Member>), ClientError> {
    let coordinator = client.coordinator(group).await?;
    let key = |topic: String, partition: i32| TopicPartition {
        topic,
        partition: PartitionIndex(partition),
    };
    let mut members = BTreeMap::new();
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
    if coordinator
        .version::<ConsumerGroupDescribeRequest>(1)
        .is_ok()
    {
        for found in coordinator.call(&request, 1).await?.groups {
            if found.error_code == ResponseError::GroupIdNotFound.code() {
                continue;
            }
            check(
                found.error_code,
                found.error_message.as_ref(),
                format!("group {group}"),
            )?;
            for member in found.members {
                let reader = Member {
                    client_id: member.client_id.to_string(),
                    host: member.client_host.to_string(),
                };
                for topic in member.assignment.topic_partitions {
                    let name = topic.topic_name.0.to_string();
                    let partitions = topic.partitions.into_iter();
                    let partitions = partitions.map(|partition| key(name.clone(), partition));
                    members.extend(partitions.map(|partition| (partition, reader.clone())));
                }
            }
            return Ok((true, members));
        }
    }
    if coordinator
        .version::<StreamsGroupDescribeRequest>(1)
        .is_ok()
    {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![group.to_owned()],
            ..StreamsGroupDescribeRequest::default()
        };
        // Other errors than an unknown group: the cluster does not serve streams groups, and has none.
        let found = coordinator.call(&request, 1).await?.groups;
        if let Some(found) = found.iter().find(|found| found.error_code == 0) {
            for member in &found.members {
                let reader = Member {
                    client_id: member.client_id.clone(),
                    host: member.client_host.clone(),
                };
                for (topic, partitions) in found.source_partitions(member) {
                    let partitions = partitions.into_iter();
                    let partitions = partitions.map(|partition| key(topic.to_owned(), partition));
                    members.extend(partitions.map(|partition| (partition, reader.clone())));
                }
            }
            return Ok((true, members));
        }
    }
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id(group)]);
    let mut exists = false;
    for found in coordinator.call(&request, 6).await?.groups {
        if found.error_code == ResponseError::GroupIdNotFound.code() {
            continue;
        }
        check(
            found.error_code,
            found.error_message.as_ref(),
            format!("group {group}"),
        )?;
        exists |= &*found.group_state != "Dead";
        for member in found.members {
            let reader = Member {
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
            };
            for partition in assigned_partitions(member.member_assignment) {
                members.insert(partition, reader.clone());
            }
        }
    }
    Ok((exists, members))
}

async fn reset_offsets(
    client: &Client,
    group: &str,
    to: Place,
    topics: &[String],
    execute: bool,
    json: bool,
) -> Result<Exit, CommandError> {
    let (is_share, committed) = match share::describe(client, group).await? {
        Some(share) => (true, share.offsets),
        None => (false, client.committed_offsets(group).await?),
    };
    let mut wanted = BTreeMap::new();
    for topic in topics {
        let (name, partition) = selected(topic)?;
        let partitions: &mut Vec<i32> = wanted.entry(name).or_default();
        partitions.extend(partition);
    }
    if wanted.is_empty() {
        let topics = committed.keys().map(|partition| partition.topic.clone());
        wanted = topics.map(|topic| (topic, Vec::new())).collect_map();
    }
    if wanted.is_empty() {
        return Err(CommandError::Failed(format!(
            "group {group} has committed no offsets: name the topics with --topic"
        )));
    }
    let names: Vec<_> = wanted.keys().cloned().collect();
    let is_wanted = |partition: &TopicPartition| {
        let selected = wanted.get(&partition.topic);
        selected.is_some_and(|only| only.is_empty() || only.contains(&partition.partition.0))
    };
    let located = to
        .locate_for(client, &names, Readers::Unknown, &is_wanted)
        .await?;
    let mut table = Table::new(
        json,
        &[
            "group",
            "topic",
            "partition",
            "committedOffset",
            "newOffset",
        ],
    );
    let mut offsets = BTreeMap::new();
    for (partition, located) in located {
        if !is_wanted(&partition) {
            continue;
        }
        let old = committed.get(&partition).map(|offset| offset.0);
        table.row([
            group.into(),
            partition.topic.clone().into(),
            partition.partition.0.into(),
            json!(old),
            Value::from(located.offset.0),
        ]);
        offsets.insert(partition, located.offset);
    }
    if offsets.is_empty() {
        return Err(CommandError::Failed(
            "there is no such partition".to_owned(),
        ));
    }
    if execute && is_share {
        share::set_offsets(client, group, &offsets).await?;
    } else if execute {
        client
            .commit_offsets(group, &GroupMember::NONE, &offsets)
            .await?;
    }
    table.print()?;
    if !execute {
        eprintln!("Nothing is changed yet; --execute commits these offsets.");
    }
    Ok(Exit::Success)
}

/// The topic and partition of `TOPIC` or `TOPIC:PARTITION`. Names of topics have no colon.
fn selected(text: &str) -> Result<(String, Option<i32>), CommandError> {
    let Some((topic, partition)) = text.split_once(':') else {
        return Ok((text.to_owned(), None));
    };
    match partition.parse() {
        Ok(partition) => Ok((topic.to_owned(), Some(partition))),
        Err(_) => Err(CommandError::Config(format!(
            "--topic {text}: it must be TOPIC or TOPIC:PARTITION"
        ))),
    }
}
