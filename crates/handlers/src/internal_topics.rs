//! Starts the coordinators, and creates their topics when they are first needed.

use std::time::Duration;

use ottla_config::key_name;
use ottla_config::topic_name::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_coordinator::internal_topic;
use ottla_coordinator::internal_topic::config;
use ottla_node::broker::Broker;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_telemetry::problem::{Kind, Problem, Subject};

/// How long a topic that could not be created stays in the list of problems. Clients that need it keep asking.
const MISSING_LASTS: Duration = Duration::from_secs(15);
const END_A_CORDON: &str = "Remove a directory from cordoned.log.dirs until the topic exists.";

/// Start the group coordinator, and create its topic if necessary.
///
/// # Errors
/// COORDINATOR_NOT_AVAILABLE when the topic cannot be created.
pub(super) async fn start_groups(broker: &Broker) -> Result<(), ResponseError> {
    broker
        .groups()
        .start_or_create(broker.metadata(), broker.now())
        .await
        .inspect_err(|_| {
            let key = key_name!("offsets.topic.replication.factor");
            note_missing(
                broker,
                OFFSETS_TOPIC,
                key,
                broker.config().groups.offsets_topic_replication_factor,
            );
        })
}

/// Add to the list of problems that `topic` cannot have the replicas that `key` asks for, if that is so.
fn note_missing(broker: &Broker, topic: &str, key: &str, replicas: i16) {
    let (config, image) = (broker.config(), broker.metadata().image());
    let wanted = usize::from(replicas.unsigned_abs());
    let active = || image.cluster.brokers().filter(|it| it.is_active());
    let running = active().count();
    let open = active().filter(|it| it.has_uncordoned_dirs()).count();
    let text = format!("clients wait for the topic {topic}, which cannot be created");
    let subject = Subject::Topic(topic.to_owned());
    let problem = Problem::new(Kind::CoordinatorTopicMissing, subject, text);
    let problem = if config.is_single_node() {
        let mut dirs = 0..config.log_dirs().len();
        if !dirs.all(|dir| broker.partitions().logs().is_cordoned(dir)) {
            return;
        }
        (problem.with_detail("all data directories are cordoned")).with_advice(END_A_CORDON)
    } else if wanted > running {
        problem.with_detail(format!(
            "{key} is {wanted}, but the number of running brokers is {running}"
        ))
    } else if wanted > open {
        let detail =
            format!("{key} is {wanted}, but the number of brokers without a cordon is {open}");
        problem.with_detail(detail).with_advice(END_A_CORDON)
    } else {
        return;
    };
    let recent = &broker.telemetry().recent_problems;
    recent.note(problem, MISSING_LASTS);
}

/// Start the transaction coordinator, and create its topic if necessary.
///
/// # Errors
/// COORDINATOR_NOT_AVAILABLE when the topic cannot be created.
pub(super) async fn start_transactions(broker: &Broker) -> Result<(), ResponseError> {
    if broker.transactions().start() {
        return Ok(());
    }
    let settings = &broker.config().transactions;
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from_static_str(TRANSACTIONS_TOPIC).into())
        .with_num_partitions(settings.transaction_state_log_num_partitions)
        .with_replication_factor(settings.transaction_state_log_replication_factor)
        .with_configs(vec![
            config("unclean.leader.election.enable", "false"),
            config("compression.type", "uncompressed"),
            config("cleanup.policy", "compact"),
            config(
                "min.insync.replicas",
                settings.transaction_state_log_min_isr,
            ),
            config(
                "segment.bytes",
                settings.transaction_state_log_segment_bytes,
            ),
        ]);
    let key = key_name!("transaction.state.log.replication.factor");
    let replicas = settings.transaction_state_log_replication_factor;
    let created = internal_topic::create(broker.metadata(), broker.now(), topic).await;
    created.inspect_err(|_| note_missing(broker, TRANSACTIONS_TOPIC, key, replicas))?;
    match broker.transactions().start() {
        true => Ok(()),
        false => Err(ResponseError::CoordinatorNotAvailable),
    }
}
