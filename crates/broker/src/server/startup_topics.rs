//! Creates the topics of `ottla.create.topics` that do not exist. The broker is not ready before they do.
//!
//! Each broker of a cluster tries that, and the controller lets one of them succeed. A topic that exists is never changed.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_config::startup_topics::{KEY, StartupTopic};
use ottla_node::broker::Broker;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::health::Verdict;
use tokio::sync::watch;

/// The pause after a failure that may pass.
const PAUSE: Duration = Duration::from_millis(250);
/// How long a node waits for the brokers of the other voters, so that they get their share of the partitions.
const OTHERS_LIMIT: Duration = Duration::from_secs(5);
/// How long the controller may take.
const TIMEOUT_MS: i32 = 30_000;

/// The topics of one broker.
pub(super) struct StartupTopics {
    broker: Arc<Broker>,
    topics: Vec<StartupTopic>,
    /// The result of the readiness check.
    verdict: Arc<Mutex<Verdict>>,
}

impl StartupTopics {
    /// Add the readiness check, if there are such topics.
    pub(super) fn register(broker: &Arc<Broker>) -> Self {
        let topics = broker.config.startup_topics().into_iter();
        let (left_out, topics): (Vec<_>, Vec<_>) =
            topics.partition(|it| broker.config.leaves_out(it));
        for StartupTopic { name, .. } in left_out {
            tracing::warn!(
                "{KEY} does not create the topic {name}, because it has several replicas and this broker runs alone. Ask for \
                 one replica, or set ottla.replication.factor.clamp=true"
            );
        }
        let reason = format!("the topics of {KEY} have not been created yet");
        let verdict = Arc::new(Mutex::new(Err(reason)));
        if !topics.is_empty() {
            let (health, verdict) = (&broker.telemetry.health, Arc::clone(&verdict));
            health.add("topics", move || lock(&verdict).clone());
        }
        Self {
            broker: Arc::clone(broker),
            topics,
            verdict,
        }
    }

    pub(super) fn are_missing(&self) -> bool {
        !self.topics.iter().all(|topic| self.exists(topic))
    }

    fn exists(&self, topic: &StartupTopic) -> bool {
        let image = self.broker.metadata.image();
        image.topics.by_name(&topic.name).is_some()
    }

    /// Create the topics once the logs are `loaded`. The result becomes true when they exist, or when the broker stops.
    pub(super) fn create_when(self, mut loaded: watch::Receiver<bool>) -> watch::Receiver<bool> {
        if self.topics.is_empty() {
            return loaded;
        }
        let (done, ready) = watch::channel(false);
        spawn::task(async move {
            let created = async {
                drop(loaded.wait_for(|loaded| *loaded).await);
                self.create_all().await
            };
            tokio::select! {
                biased;
                () = self.broker.shutdown.requested() => {}
                created = created => match created {
                    Ok(()) => *lock(&self.verdict) = Ok(()),
                    Err(reason) => {
                        tracing::error!("{reason}");
                        self.broker.shutdown.request();
                    }
                },
            }
            done.send_replace(true);
        });
        ready
    }

    async fn create_all(&self) -> Result<(), String> {
        if self.are_missing() {
            let _or_too_late =
                tokio::time::timeout(OTHERS_LIMIT, other_brokers(&self.broker)).await;
        }
        while self.are_missing() {
            let mut first_failure = None;
            for topic in self.topics.iter().filter(|topic| !self.exists(topic)) {
                let reason = create(&self.broker, topic).await?;
                first_failure = first_failure.or(reason.map(|reason| (topic, reason)));
            }
            if let Some((topic, reason)) = first_failure {
                self.report(topic, &reason);
            }
            if self.are_missing() {
                tokio::time::sleep(PAUSE).await;
            }
        }
        for topic in &self.topics {
            warn_of_differences(&self.broker, topic);
        }
        Ok(())
    }

    /// Say what is in the way, in the log only if that is news.
    fn report(&self, topic: &StartupTopic, reason: &str) {
        let reason = format!("the topic {} cannot be created yet: {reason}", topic.name);
        let mut verdict = lock(&self.verdict);
        if verdict.as_ref().err() != Some(&reason) {
            tracing::warn!("{reason}");
            *verdict = Err(reason);
        }
    }
}

/// Returns when as many brokers run as this node's quorum has voters.
async fn other_brokers(broker: &Broker) {
    let expected = match broker.config.controls_cluster() {
        true => broker.config.static_voters().len(),
        false => 0,
    };
    let running = || {
        let image = broker.metadata.image();
        image.cluster.brokers().filter(|it| it.is_active()).count()
    };
    let mut changes = broker.metadata.cache.subscribe();
    while running() < expected && changes.changed().await.is_ok() {}
}

/// Ask the controller for the topic. Returns what is in the way for now, if anything.
///
/// # Errors
/// The topic will never be created with this configuration.
async fn create(broker: &Broker, topic: &StartupTopic) -> Result<Option<String>, String> {
    let request = CreateTopicsRequest::default()
        .with_topics(vec![broker.config.with_own_defaults(topic.creatable())])
        .with_timeout_ms(TIMEOUT_MS);
    let response = broker.metadata.controller.create_topics(request).await;
    let Some(result) = response.ok().and_then(|mut response| response.topics.pop()) else {
        return Ok(Some("the controller does not answer".to_owned()));
    };
    let Some(error) = ResponseError::try_from_code(result.error_code) else {
        tracing::info!(topic = %topic.name, "created a topic of {KEY}");
        return Ok(None);
    };
    let reason = (result.error_message).map_or_else(|| error.to_string(), |text| text.to_string());
    let failed = format!("cannot create the topic {} of {KEY}: {reason}", topic.name);
    match error {
        ResponseError::TopicAlreadyExists => Ok(None),
        ResponseError::InvalidReplicationFactor if broker.config.is_single_node() => Err(format!(
            "{failed} Ask for one replica, or set ottla.replication.factor.clamp=true"
        )),
        // More brokers may still start.
        ResponseError::InvalidReplicationFactor => Ok(Some(reason)),
        _ if error.is_retriable() => Ok(Some(reason)),
        _ => Err(failed),
    }
}

fn warn_of_differences(broker: &Broker, topic: &StartupTopic) {
    let image = broker.metadata.image();
    let Some(found) = image.topics.by_name(&topic.name) else {
        return;
    };
    let replicas = found.partitions().map(|(_, it)| it.replicas.len()).min();
    let counts = [
        ("partitions", topic.partitions, found.partition_count()),
        (
            "replicas",
            topic.replicas.map(i32::from),
            replicas.unwrap_or(0),
        ),
    ];
    let counts = counts.into_iter().filter_map(|(what, wanted, found)| {
        let wanted = wanted.filter(|wanted| usize::try_from(*wanted) != Ok(found))?;
        Some(format!("it has {found} {what}, not {wanted}"))
    });
    let set = image.configs.topic(&topic.name);
    let configs = (topic.configs.iter()).filter(|(name, value)| set.get(*name) != Some(*value));
    let configs = configs.map(|(name, value)| format!("it lacks {name}={value}"));
    let differences: Vec<_> = counts.chain(configs).collect();
    if !differences.is_empty() {
        tracing::warn!(
            "the topic {} differs from {KEY}: {}. That setting does not change topics that exist; use `ottla topic alter`",
            topic.name,
            differences.join("; ")
        );
    }
}
