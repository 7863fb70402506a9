//! `ottla topic delete`.

use std::cell::RefCell;
use std::collections::BTreeSet;

use clap::Args;
use ottla_client::{Client, check, is_unknown, topic_name};
use ottla_metadata::internal_topic;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::DeleteTopicsRequest;
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;

use super::{Report, TIMEOUT_MS, done, id, purge};
use crate::connect::{self, CommandError, Common};
use crate::exit::Exit;
use crate::progress::Progress;

/// Maximum number of topics in one request. A controller takes 10,000, but the answer waits for their logs.
const PER_REQUEST: usize = 500;

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    common: Common,
    /// Fail unless the topic has this ID (see `describe --json`). A recreated topic has a different ID
    #[arg(long, allow_hyphen_values = true, conflicts_with = "if_exists")]
    id: Option<String>,
    /// Succeed if a topic does not exist
    #[arg(long)]
    if_exists: bool,
    /// Delete permanently, without keeping the topics in the trash
    #[arg(long)]
    purge: bool,
    /// Allow deleting internal topics, including the committed offsets or transactions they hold
    #[arg(long)]
    force: bool,
    /// Topic names
    #[arg(required = true)]
    topics: Vec<String>,
}

pub(super) fn run(args: DeleteArgs) -> Exit {
    let DeleteArgs {
        common,
        id,
        if_exists,
        purge,
        force,
        topics,
    } = args;
    connect::run(
        &common.connect.forcing(force).destructive(),
        async |client| {
            let mut refusals = topics
                .iter()
                .filter_map(|name| internal_topic::check_deletion(name).err());
            if let Some(refusal) = refusals.next().filter(|_| !force) {
                return Err(CommandError::Failed(refusal));
            }
            let requests = match (id, &topics[..]) {
                (None, _) => requests_by_name(&client, &topics).await?,
                (Some(id), [topic]) => {
                    let state = DeleteTopicState::default()
                        .with_name(None)
                        .with_topic_id(id::expect(&client, topic, Some(&id)).await?);
                    vec![DeleteTopicsRequest::default().with_topics(vec![state])]
                }
                (Some(_), _) => {
                    return Err(CommandError::Config("--id is for one topic".to_owned()));
                }
            };
            let connection = client.any().await?;
            // A broker that cannot answer this may still delete.
            let trash = crate::trash::read(&connection, &topics[..1]).await.ok();
            let no_trash = trash.and_then(Result::err);
            if let Some(reason) = no_trash.as_ref().filter(|_| !purge) {
                connect::notice(&format!("deleting permanently: {reason}"));
            }
            let report = |result: &str, name: &str| done(result, name, common.json);
            let ids = RefCell::new(Vec::new());
            let note_id = |id: TopicId| ids.borrow_mut().push(id.to_string());
            let outcome = send_deletions(&client, requests, if_exists, &report, &note_id).await;
            if purge && no_trash.is_none() {
                purge::purge(&connection, &ids.take()).await?;
                // A user who erases data must not take `missing` or `deleted` to mean that no copy is left.
                let left = crate::trash::read(&connection, &topics)
                    .await?
                    .unwrap_or_default();
                for name in BTreeSet::from_iter(left.iter().filter_map(|it| it["topic"].as_str())) {
                    connect::notice(&format!(
                        "the trash still has an earlier topic {name}; `ottla topic purge {name}` deletes it"
                    ));
                }
            }
            outcome
        },
    )
}

pub(crate) async fn delete(
    client: &Client,
    topics: &[String],
    if_exists: bool,
    report: Report<'_>,
) -> Result<Exit, CommandError> {
    let requests = requests_by_name(client, topics).await?;
    send_deletions(client, requests, if_exists, report, &|_| {}).await
}

async fn requests_by_name(
    client: &Client,
    topics: &[String],
) -> Result<Vec<DeleteTopicsRequest>, CommandError> {
    let version = client.any().await?.version::<DeleteTopicsRequest>(6)?;
    let requests = topics.chunks(PER_REQUEST).map(|topics| {
        let names = topics.iter().map(|name| topic_name(name));
        let request = DeleteTopicsRequest::default();
        // From version 6 on, topics are listed in another field.
        if version < 6 {
            return request.with_topic_names(names.collect());
        }
        let states = names.map(|name| DeleteTopicState::default().with_name(Some(name)));
        request.with_topics(states.collect())
    });
    Ok(requests.collect())
}

/// `note_id` gets the id of each topic that is deleted.
async fn send_deletions(
    client: &Client,
    requests: Vec<DeleteTopicsRequest>,
    if_exists: bool,
    report: Report<'_>,
    note_id: &dyn Fn(TopicId),
) -> Result<Exit, CommandError> {
    let mut errors = Vec::new();
    let mut progress = Progress::new(true);
    // A request has only one of these lists.
    let len = |it: &DeleteTopicsRequest| it.topics.len() + it.topic_names.len();
    let total = requests.iter().map(len).sum();
    let mut sent = 0;
    let mut printed = Ok(Exit::Success);
    for request in requests {
        progress.count(sent, total, "topics");
        sent += len(&request);
        let request = request.with_timeout_ms(TIMEOUT_MS);
        let mut responses = client.to_controller(&request, 6).await?.responses;
        progress.clear();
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
            let is_policy =
                topic.error_code == ottla_protocol::ResponseError::PolicyViolation.code();
            let reason = topic.error_message.filter(|_| is_policy);
            match check(topic.error_code, reason.as_ref(), format!("topic {name}")) {
                Ok(()) => {
                    note_id(TopicId(topic.topic_id));
                    printed = report("deleted", &name).and(printed);
                }
                Err(error) => errors.push(error),
            }
        }
    }
    CommandError::outcome(errors).and(printed)
}
