//! The settings that are different for applications after a move. `plan`, `start` and `promote` name them.

use std::collections::{BTreeMap, HashMap};

use ottla_client::configs::{BROKER, TOPIC};
use ottla_client::mirror::source_topic::{SourceTopic, is_copied, name_of};
use ottla_client::mirror::topic_settings::{Configs, Settings, values};
use ottla_client::{Client, ClientError, configs};
use ottla_config::topic::topic_key;
use ottla_protocol::messages::DescribeClientQuotasRequest;
use serde_json::{Value, json};

use super::acls;

/// The configs of brokers that decide what clients may do, or how long their state is kept.
const OF_BROKERS: [&str; 12] = [
    "auto.create.topics.enable",
    "default.replication.factor",
    "group.consumer.session.timeout.ms",
    "group.max.session.timeout.ms",
    "group.max.size",
    "group.min.session.timeout.ms",
    "num.partitions",
    "offset.metadata.max.bytes",
    "offsets.retention.minutes",
    "producer.id.expiration.ms",
    "transaction.max.timeout.ms",
    "transactional.id.expiration.ms",
];
/// The names that one line of text has.
const MAX_NAMED: usize = 10;

/// A setting, with its values at the source and here.
type Change = [String; 3];

/// Each change, and whom it concerns.
#[derive(Default)]
pub(super) struct Changes(BTreeMap<Change, Vec<String>>);

impl Changes {
    pub(super) fn add(&mut self, setting: &str, there: &str, here: &str, whom: String) {
        self.0
            .entry([setting, there, here].map(str::to_owned))
            .or_default()
            .push(whom);
    }

    pub(super) fn compare_topic(&mut self, topic: &SourceTopic, here: &Settings) {
        let (there, whom) = (&topic.settings, || format!("topic {}", topic.name));
        if there.replicas != here.replicas && there.replicas.min(here.replicas) > 0 {
            self.add(
                "replicas",
                &there.replicas.to_string(),
                &here.replicas.to_string(),
                whom(),
            );
        }
        match (there.configs.is_empty(), here.configs.is_empty()) {
            (true, _) => return self.add("configs", "unknown", "not copied", whom()),
            (_, true) => return self.add("configs", "known", "hidden from this user", whom()),
            _ => {}
        }
        for (name, text) in &there.configs {
            match (topic_key(name), here.configs.get(name)) {
                (Some(key), Some(local)) if key.parse(text).ok() != key.parse(local).ok() => {
                    self.add(name, text, local, whom());
                }
                (None, _) if topic.own_configs.contains_key(name) => {
                    self.add(name, text, "not supported", whom())
                }
                _ => {}
            }
        }
    }

    /// As [`Self::compare_topic`] for a mirror that exists. The brokers are about to copy what follows the source, but a standby
    /// can have its own retention.
    pub(super) fn compare_mirror(&mut self, topic: &SourceTopic, here: &Settings) {
        let mut here = here.clone();
        for (key, text) in topic.configs.iter().flatten() {
            if let Some(local) = here.configs.get_mut(key)
                && !here.is_without_configs
                && is_copied(key)
                && !key.starts_with("retention.")
            {
                local.clone_from(text);
            }
        }
        self.compare_topic(topic, &here);
    }

    /// Adds the configs of brokers, ACLs and quotas, as far as both clusters tell them.
    pub(super) async fn compare_clusters(
        &mut self,
        client: &Client,
        source: &Client,
        copies_acls: bool,
    ) {
        let here = broker_configs(client).await.unwrap_or_default();
        for (key, text) in broker_configs(source).await.unwrap_or_default() {
            if let Some(local) = here.get(&key).filter(|local| **local != text) {
                self.add(&key, &text, local, "the brokers".to_owned());
            }
        }
        if !copies_acls && let missing @ 1.. = acls::count_missing(client, source).await {
            let whom = "all users; see `start --acls`".to_owned();
            self.add("ACLs", &missing.to_string(), "not copied", whom);
        }
        let (here, there) = (count_quotas(client).await, count_quotas(source).await);
        if let (Some(here), Some(there)) = (here, there)
            && here < there
        {
            let whom = "all clients; see `ottla quota`".to_owned();
            self.add("client quotas", &there.to_string(), &here.to_string(), whom);
        }
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let lines = self.0.iter().map(|([setting, there, here], whom)| {
            let whom = ottla_text::first_of(whom, MAX_NAMED);
            format!("{setting}: {there} at the source, {here} here, for {whom}")
        });
        lines.collect()
    }

    pub(super) fn to_json(&self) -> Value {
        let changes = self.0.iter();
        changes
            .map(|([setting, there, here], whom)| json!({"setting": setting, "source": there, "here": here, "for": whom}))
            .collect()
    }
}

/// The settings of topics of this cluster, by name.
pub(super) async fn local_settings(
    client: &Client,
    names: &[String],
) -> Result<HashMap<String, Settings>, ClientError> {
    let described = configs::describe(&*client.any().await?, TOPIC, names, &[]).await?;
    let described: HashMap<_, _> = described
        .iter()
        .map(|it| (&*it.resource_name, &it.configs[..]))
        .collect();
    let topics = client.metadata(Some(names), false).await?.topics;
    let settings = topics.iter().map(|topic| {
        let configs = described.get(name_of(topic)).copied().unwrap_or_default();
        (
            name_of(topic).to_owned(),
            Settings::from_described(topic, configs),
        )
    });
    Ok(settings.collect())
}

async fn broker_configs(cluster: &Client) -> Option<Configs> {
    let id = cluster
        .metadata(Some(&[]), false)
        .await
        .ok()?
        .brokers
        .first()?
        .node_id;
    let connection = cluster.broker(id).await.ok()?;
    let described = configs::describe(&connection, BROKER, &[id.0.to_string()], &OF_BROKERS)
        .await
        .ok()?;
    let mut configs = values(&described.first()?.configs);
    configs.retain(|key, _| OF_BROKERS.contains(&&**key));
    Some(configs)
}

async fn count_quotas(cluster: &Client) -> Option<usize> {
    let response = cluster
        .any()
        .await
        .ok()?
        .call(&DescribeClientQuotasRequest::default(), 1)
        .await
        .ok()?;
    let entries = response.entries.filter(|_| response.error_code == 0)?;
    Some(entries.iter().map(|it| it.values.len()).sum())
}
