//! `ottla topic`: lists, describes, creates, alters, trims and deletes topics.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

use clap::Subcommand;
use ottla_client::{
    Client, ClientError, OffsetQuery, broker_ids, check, is_unknown, topic_name, topic_partition,
};
use ottla_metadata::deleted_topic::ONLY;
use ottla_metadata::expired_records::ExpiredRecords;
use ottla_metadata::internal_topic;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, MetadataResponse,
};
use serde_json::{Value, json};

use super::configs::{OF_TOPIC, TOPIC, key_and_value, text};
use super::connect::{CommandError, Common};
use super::exit::Exit;
use super::place::Place;
use super::retention_change::{Alteration, check_harmless};
use super::table::{Table, report};
use super::{configs, connect, place};

mod deleted;
mod expired;
mod id;
mod replicas;
mod replication_factor;
mod stale_elr;
mod trim;

/// How long the controller may take.
pub(super) const TIMEOUT_MS: i32 = 30_000;
/// How long brokers may take to learn of a new partition.
const PROPAGATION: Duration = Duration::from_secs(5);

/// Subcommands of `ottla topic`.
#[derive(Debug, Subcommand)]
pub(super) enum TopicCommand {
    /// List topics
    List {
        #[command(flatten)]
        common: Common,
        /// Include internal topics, which hold group and transaction state
        #[arg(long)]
        internal: bool,
        /// List only deleted topics that `undelete` can restore
        #[arg(long, conflicts_with = "internal")]
        deleted: bool,
    },
    /// Show partitions, offsets, config overrides, and when expired records will be deleted
    Describe {
        #[command(flatten)]
        common: Common,
        /// Include configs that have their default value
        #[arg(long)]
        all_configs: bool,
        /// Topic names
        #[arg(required = true)]
        topics: Vec<String>,
    },
    /// Create topics
    Create {
        #[command(flatten)]
        common: Common,
        /// Number of partitions; defaults to the broker's num.partitions
        #[arg(short, long, default_value_t = -1, hide_default_value = true)]
        partitions: i32,
        /// Replication factor; defaults to the broker's default.replication.factor
        #[arg(short, long, default_value_t = -1, hide_default_value = true)]
        replication_factor: i16,
        /// Topic config, such as cleanup.policy=compact; repeatable
        #[arg(short, long = "config", value_name = "KEY=VALUE", value_parser = key_and_value)]
        configs: Vec<(String, String)>,
        /// Succeed if a topic already exists, regardless of its configs
        #[arg(long)]
        if_not_exists: bool,
        /// Topics to create
        #[arg(required = true)]
        topics: Vec<String>,
    },
    /// Restore deleted topics and their records from the trash. Requires an Ottla broker with
    /// ottla.topic.trash.retention.ms set
    Undelete {
        #[command(flatten)]
        common: Common,
        /// Topic ID, or `latest` for the most recently deleted. Required if the trash holds several topics with this
        /// name
        #[arg(long, default_value = ONLY, hide_default_value = true, allow_hyphen_values = true)]
        id: String,
        /// Topic names
        #[arg(required = true)]
        topics: Vec<String>,
    },
    /// Add partitions, alter configs or change the replication factor
    Alter {
        #[command(flatten)]
        common: Common,
        /// New partition count, which can only increase. Existing keys may then map to different partitions
        #[arg(short, long)]
        partitions: Option<i32>,
        /// New replication factor. New replicas catch up in the background; `topic describe` shows when they are in
        /// sync. Also balances partition leaders across brokers
        #[arg(short, long, value_parser = clap::value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// Config to set; repeatable
        #[arg(short, long = "config", value_name = "KEY=VALUE", value_parser = key_and_value)]
        configs: Vec<(String, String)>,
        /// Config to reset to its default; repeatable
        #[arg(long = "delete-config", value_name = "KEY")]
        deleted: Vec<String>,
        /// Apply the change even if it breaks an internal topic and loses committed offsets or transactions
        #[arg(long)]
        force: bool,
        /// Apply a change of retention or cleanup policy even if it deletes existing records
        #[arg(long)]
        yes: bool,
        /// Topic name
        topic: String,
    },
    /// Preview deleting the records before an offset or time. Apply it with --execute
    Trim {
        #[command(flatten)]
        common: Common,
        /// Delete records before this position: `end` or `latest`, an offset, -N to keep the last N records per
        /// partition, or a time: 2026-01-31T12:30:00Z (UTC), @MILLISECONDS since the epoch, or relative, such as -7d
        #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = place::parse)]
        before: Place,
        /// Trim only this partition; repeatable
        #[arg(short, long = "partition", value_name = "INDEX")]
        partitions: Vec<i32>,
        /// Fail unless the topic has this ID (see `describe --json`). A recreated topic has a different ID
        #[arg(long, allow_hyphen_values = true)]
        id: Option<String>,
        /// Delete the records. They can be recovered only from a backup
        #[arg(long)]
        execute: bool,
        /// Topic name
        topic: String,
    },
    /// Delete topics and all their records
    Delete {
        #[command(flatten)]
        common: Common,
        /// Fail unless the topic has this ID (see `describe --json`). A recreated topic has a different ID
        #[arg(long, allow_hyphen_values = true, conflicts_with = "if_exists")]
        id: Option<String>,
        /// Succeed if a topic does not exist
        #[arg(long)]
        if_exists: bool,
        /// Allow deleting internal topics, including the committed offsets or transactions they hold
        #[arg(long)]
        force: bool,
        /// Topic names
        #[arg(required = true)]
        topics: Vec<String>,
    },
}

/// Runs the subcommand.
pub(super) fn run(command: TopicCommand) -> Exit {
    match command {
        TopicCommand::List {
            common,
            internal,
            deleted,
        } => connect::run(&common.connect, async |client| match deleted {
            true => deleted::list(&client, common.json).await,
            false => list(&client, internal, common.json).await,
        }),
        TopicCommand::Trim {
            common,
            before,
            partitions,
            id,
            execute,
            topic,
        } => connect::run(&common.connect, async |client| {
            let id = id::expect(&client, &topic, id.as_deref()).await?;
            trim::run(
                &client,
                &topic,
                id,
                &partitions,
                before,
                execute,
                common.json,
            )
            .await
        }),
        TopicCommand::Describe {
            common,
            all_configs,
            topics,
        } => connect::run(&common.connect, async |client| {
            describe(&client, &topics, all_configs, common.json).await
        }),
        TopicCommand::Create {
            common,
            partitions,
            replication_factor,
            configs,
            if_not_exists,
            topics,
        } => connect::run(&common.connect, async |client| {
            let configs: Vec<_> = configs
                .iter()
                .map(|(key, value)| creatable_config(key, value))
                .collect();
            let wanted = topics.iter().map(|name| {
                CreatableTopic::default()
                    .with_name(topic_name(name))
                    .with_num_partitions(partitions)
                    .with_replication_factor(replication_factor)
                    .with_configs(configs.clone())
            });
            let report = |result: &str, name: &str| done(result, name, common.json);
            let wait = common.connect.wait();
            create(&client, wanted.collect(), if_not_exists, wait, &report).await
        }),
        TopicCommand::Undelete { common, id, topics } => {
            connect::run(&common.connect, async |client| {
                let wanted = topics.iter().map(|name| {
                    CreatableTopic::default()
                        .with_name(topic_name(name))
                        .with_num_partitions(-1)
                        .with_replication_factor(-1)
                        .with_configs(vec![creatable_config(UNDELETE, &id)])
                });
                let report = |_: &str, name: &str| done("undeleted", name, common.json);
                create(&client, wanted.collect(), false, None, &report).await
            })
        }
        TopicCommand::Alter {
            common,
            partitions,
            replication_factor,
            configs,
            deleted,
            force,
            yes,
            topic,
        } => connect::run(&common.connect.forcing(force), async |client| {
            let is_same = partitions.is_none() && replication_factor.is_none();
            if is_same && configs.is_empty() && deleted.is_empty() {
                return Err(CommandError::Config(
                    "nothing to change: give --partitions, --replication-factor, --config or --delete-config"
                        .to_owned(),
                ));
            }
            let changes = configs::changes(&configs, &deleted);
            if !yes {
                let alteration = Alteration {
                    source: OF_TOPIC,
                    changes: &changes,
                };
                check_harmless(&client, &*client.any().await?, &topic, alteration).await?;
            }
            if let Some(count) = partitions {
                add_partitions(&client, &topic, count).await?;
            }
            if let Some(factor) = replication_factor {
                replication_factor::change(&client, &topic, factor.unsigned_abs().into()).await?;
            }
            if !changes.is_empty() {
                configs::alter(&*client.any().await?, TOPIC, &[(topic.clone(), changes)]).await?;
            }
            done("altered", &topic, common.json)
        }),
        TopicCommand::Delete {
            common,
            id,
            if_exists,
            force,
            topics,
        } => connect::run(&common.connect.forcing(force), async |client| {
            let mut refusals = topics
                .iter()
                .filter_map(|name| internal_topic::check_deletion(name).err());
            if let Some(refusal) = refusals.next().filter(|_| !force) {
                return Err(CommandError::Failed(refusal));
            }
            let report = |result: &str, name: &str| done(result, name, common.json);
            match (id, &topics[..]) {
                (None, _) => delete(&client, &topics, if_exists, &report).await,
                (Some(id), [topic]) => {
                    let state = DeleteTopicState::default()
                        .with_name(None)
                        .with_topic_id(id::expect(&client, topic, Some(&id)).await?);
                    let request = DeleteTopicsRequest::default().with_topics(vec![state]);
                    send_deletion(&client, request, false, &report).await
                }
                (Some(_), _) => Err(CommandError::Config("--id is for one topic".to_owned())),
            }
        }),
    }
}

pub(super) fn creatable_config(key: &str, value: &str) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(text(key))
        .with_value(Some(text(value)))
}

pub(super) fn replication_factor(topic: &MetadataResponseTopic) -> usize {
    let replicas = topic.partitions.iter();
    let replicas = replicas.map(|partition| partition.replica_nodes.len());
    replicas.max().unwrap_or_default()
}

pub(super) fn name_of(topic: &MetadataResponseTopic) -> String {
    topic
        .name
        .as_ref()
        .map(|name| name.0.to_string())
        .unwrap_or_default()
}

async fn list(client: &Client, internal: bool, json: bool) -> Result<Exit, CommandError> {
    let mut topics = client.metadata(None, false).await?.topics;
    topics.retain(|topic| internal || !topic.is_internal);
    topics.sort_by_key(name_of);
    let mut table = Table::new(json, &["topic", "partitions", "replicationFactor"]);
    for topic in &topics {
        let replicas = replication_factor(topic);
        table.row([
            name_of(topic).into(),
            topic.partitions.len().into(),
            replicas.into(),
        ]);
    }
    table.print()?;
    Ok(Exit::Success)
}

async fn describe(
    client: &Client,
    names: &[String],
    all_configs: bool,
    json: bool,
) -> Result<Exit, CommandError> {
    let mut partitions = Table::new(
        false,
        &[
            "topic",
            "partition",
            "leader",
            "replicas",
            "inSyncReplicas",
            "startOffset",
            "endOffset",
        ],
    );
    let mut configs = Table::new(false, &["topic", "config", "value"]);
    let mut notes = Vec::new();
    let metadata = client.metadata(Some(names), false).await?;
    let logs = client.current_logs(names, OffsetQuery::EARLIEST).await?;
    for topic in &metadata.topics {
        let name = name_of(topic);
        check(topic.error_code, None, format!("topic {name}"))?;
        let set = configs_of(client, &name, all_configs).await?;
        let mut details = Vec::new();
        let mut known: Vec<_> = topic.partitions.iter().collect();
        known.sort_by_key(|known| known.partition_index);
        let log_of = |index| logs.get(&topic_partition(&name, index));
        let answering = (known.iter().copied()).filter(|it| log_of(it.partition_index).is_some());
        let expired = expired::expired_by_partition(client, &name, answering).await;
        let told = Vec::from_iter(expired.values().copied());
        notes.extend(ExpiredRecords::explain(&name, known.len(), &told));
        for known in known {
            let log = log_of(known.partition_index);
            let mut detail = json!({
                "partition": known.partition_index,
                "leader": Some(known.leader_id.0).filter(|leader| *leader >= 0),
                "replicas": broker_ids(&known.replica_nodes),
                "inSyncReplicas": broker_ids(&known.isr_nodes),
                "startOffset": log.map(|log| log.start.0),
                "endOffset": log.map(|log| log.end.0),
            });
            if let Some(Some(expired)) = expired.get(&known.partition_index) {
                detail["expiredRecords"] = json!({
                    "deletedIfIdleMs": expired.if_idle_ms,
                    "deletedWithinMs": expired.at_most_ms,
                });
            }
            partitions.row([
                name.clone().into(),
                detail["partition"].clone(),
                detail["leader"].clone(),
                detail["replicas"].clone(),
                detail["inSyncReplicas"].clone(),
                detail["startOffset"].clone(),
                detail["endOffset"].clone(),
            ]);
            details.push(detail);
        }
        if json {
            let object = json!({
                "topic": name,
                "id": Some(TopicId(topic.topic_id))
                    .filter(|id| *id != TopicId::ZERO)
                    .map(|id| id.to_string()),
                "internal": topic.is_internal,
                "replicationFactor": replication_factor(topic),
                "partitions": details,
                "configs": set,
            });
            writeln!(stdout(), "{object}")?;
        }
        for (config, value) in set {
            configs.row([name.clone().into(), config.into(), value]);
        }
    }
    if !json {
        let to_terminal = stdout().is_terminal();
        let mut shown = partitions.text(to_terminal);
        if !configs.is_empty() {
            shown += &format!("\n{}", configs.text(to_terminal));
        }
        for note in notes {
            shown += &format!("\n{note}\n");
        }
        stdout().write_all(shown.as_bytes())?;
    }
    let all: usize = metadata
        .topics
        .iter()
        .map(|topic| topic.partitions.len())
        .sum();
    if let unknown @ 1.. = all.saturating_sub(logs.len()) {
        connect::notice(&format!(
            "the offsets of {unknown} of {all} partitions are unknown: no leader answers"
        ));
    }
    Ok(Exit::Success)
}

/// The configs of a topic with their values: those that are set for the topic, or all. The value of a secret is null.
pub(super) async fn configs_of(
    client: &Client,
    topic: &str,
    all: bool,
) -> Result<BTreeMap<String, Value>, CommandError> {
    let described = match configs::resource_configs(&*client.any().await?, TOPIC, topic).await {
        // Who may see the topic need not be allowed to see its configs.
        Err(error) if error.code() == Some(ResponseError::TopicAuthorizationFailed) => Vec::new(),
        described => described?,
    };
    let mut shown = BTreeMap::new();
    for config in described {
        if all || config.config_source == OF_TOPIC {
            shown.insert(config.name.to_string(), json!(config.value.as_deref()));
        }
    }
    Ok(shown)
}

/// The config with which CreateTopics brings a deleted topic back.
const UNDELETE: &str = "ottla.topic.undelete";

/// Is told what has happened to a topic, such as `created`, and its name.
type Report<'a> = &'a dyn Fn(&str, &str) -> Result<Exit, CommandError>;

/// With `wait`, gives the brokers of a starting cluster that long to become enough for the replicas.
pub(super) async fn create(
    client: &Client,
    topics: Vec<CreatableTopic>,
    if_not_exists: bool,
    wait: Option<Duration>,
    report: Report<'_>,
) -> Result<Exit, CommandError> {
    let replicas = topics.iter().map(|topic| topic.replication_factor).max();
    if let (Some(limit), Some(replicas @ 2..)) = (wait, replicas) {
        let count = replicas.unsigned_abs().into();
        client.wait_for_brokers(count, limit).await?;
    }
    let mut all_configs = topics.iter().flat_map(|topic| &topic.configs);
    let is_undelete = all_configs.any(|config| &*config.name == UNDELETE);
    let request = CreateTopicsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(TIMEOUT_MS);
    let mut response = client.to_controller(&request, 7).await?;
    response
        .topics
        .sort_by(|one, other| one.name.cmp(&other.name));
    let mut outcome = Ok(Exit::Success);
    for topic in response.topics {
        let name = topic.name.0.to_string();
        let exists = topic.error_code == ResponseError::TopicAlreadyExists.code();
        if exists && if_not_exists {
            report("exists", &name)?;
            continue;
        }
        let message = topic.error_message.as_ref();
        // The answer to an undelete says what the trash has.
        if let Some(message) = message.filter(|_| exists && is_undelete) {
            let refused = ClientError::Refused {
                what: format!("topic {name}"),
                code: ResponseError::TopicAlreadyExists,
                message: message.to_string(),
            };
            outcome = Err(refused.into());
            continue;
        }
        match check(topic.error_code, message, format!("topic {name}")) {
            Ok(()) => {
                wait_for_partitions(client, &name, 1).await?;
                outcome = report("created", &name).and(outcome);
            }
            Err(error) => outcome = Err(error.into()),
        }
    }
    outcome
}

pub(super) async fn add_partitions(
    client: &Client,
    topic: &str,
    count: i32,
) -> Result<(), CommandError> {
    let wanted = CreatePartitionsTopic::default()
        .with_name(topic_name(topic))
        .with_count(count)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![wanted])
        .with_timeout_ms(TIMEOUT_MS);
    for result in client.to_controller(&request, 3).await?.results {
        let message = result.error_message.as_ref();
        check(result.error_code, message, format!("topic {topic}"))?;
    }
    wait_for_partitions(client, topic, usize::try_from(count).unwrap_or(0)).await
}

/// Wait until the brokers know the new partitions, so that the next command can use them. The controller of Apache Kafka
/// answers earlier.
pub(super) async fn wait_for_partitions(
    client: &Client,
    topic: &str,
    count: usize,
) -> Result<(), CommandError> {
    let are_led = |metadata: &MetadataResponse| {
        let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.filter(|it| it.leader_id.0 >= 0).count() >= count
    };
    client
        .metadata_until(&[topic.to_owned()], PROPAGATION, &are_led)
        .await?;
    Ok(())
}

pub(super) async fn delete(
    client: &Client,
    topics: &[String],
    if_exists: bool,
    report: Report<'_>,
) -> Result<Exit, CommandError> {
    // From version 6 on, topics are listed in another field.
    let names = topics.iter().map(|name| topic_name(name));
    let states = names
        .clone()
        .map(|name| DeleteTopicState::default().with_name(Some(name)));
    let request = DeleteTopicsRequest::default();
    let request = match client.any().await?.version::<DeleteTopicsRequest>(6)? {
        6.. => request.with_topics(states.collect()),
        _ => request.with_topic_names(names.collect()),
    };
    send_deletion(client, request, if_exists, report).await
}

async fn send_deletion(
    client: &Client,
    request: DeleteTopicsRequest,
    if_exists: bool,
    report: Report<'_>,
) -> Result<Exit, CommandError> {
    let request = request.with_timeout_ms(TIMEOUT_MS);
    let mut outcome = Ok(Exit::Success);
    let mut responses = client.to_controller(&request, 6).await?.responses;
    responses.sort_by(|one, other| one.name.cmp(&other.name));
    for topic in responses {
        let name = topic
            .name
            .map(|name| name.0.to_string())
            .unwrap_or_default();
        if is_unknown(topic.error_code) && if_exists {
            report("missing", &name)?;
            continue;
        }
        // The messages of other errors only repeat their names.
        let is_policy = topic.error_code == ottla_protocol::ResponseError::PolicyViolation.code();
        let reason = topic.error_message.filter(|_| is_policy);
        match check(topic.error_code, reason.as_ref(), format!("topic {name}")) {
            Ok(()) => outcome = report("deleted", &name).and(outcome),
            Err(error) => outcome = Err(error.into()),
        }
    }
    outcome
}

/// Prints what happened to a topic.
fn done(what: &str, topic: &str, json: bool) -> Result<Exit, CommandError> {
    let object = json!({"topic": topic, "result": what});
    report(json, &object, &format!("{what} {topic}"))?;
    Ok(Exit::Success)
}
