//! Finds the retention configs that a client removes from a topic in passing. AlterConfigs resets every config that a request
//! leaves out, which tools that change a single config often overlook. No I/O.

use std::collections::BTreeMap;

use ottla_metadata::image::MetadataImage;
use ottla_telemetry::problem::{Kind, Problem, Severity, Subject, Text};

use super::{Client, ClientUsage};

/// The configs that decide when records are deleted.
const RETENTION_CONFIGS: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];

impl ClientUsage {
    /// Record that a client has replaced the configs of a topic, which were `before`, and are now `after`.
    pub fn replaced_configs(
        &self,
        client: Client,
        topic: &str,
        before: &BTreeMap<String, String>,
        after: &BTreeMap<String, String>,
    ) {
        let mut dropped = before.clone();
        dropped
            .retain(|key, _| RETENTION_CONFIGS.contains(&key.as_str()) && !after.contains_key(key));
        if !dropped.is_empty() {
            let name = topic.to_owned();
            self.notice(Kind::DoubtfulSetting, topic, move |image| {
                dropped_configs_problem(&client, &name, &dropped, image)
            });
        }
    }
}

/// `None` if the topic has all these configs again, or is gone.
fn dropped_configs_problem(
    client: &Client,
    topic: &str,
    dropped: &BTreeMap<String, String>,
    image: &MetadataImage,
) -> Option<Problem> {
    image.topics.by_name(topic)?;
    let configs = image.configs.topic(topic);
    let lost = Vec::from_iter(
        dropped
            .iter()
            .filter(|(key, _)| !configs.contains_key(*key)),
    );
    let was_compacted = lost.iter().any(|(_, value)| value.contains("compact"));
    let lost = Vec::from_iter(lost.iter().map(|(key, value)| format!("{key}={value}")));
    let id = &client.id;
    let text = "client "
        + Text::name(id)
        + " has removed "
        + Text::words(lost.join(", "))
        + " from topic "
        + Text::topic(topic);
    let detail = format!(
        "its AlterConfigs request has reset all configs that it left out; last from {}",
        client.address
    );
    let advice = "Set these configs again with `ottla topic alter`, and let the client use IncrementalAlterConfigs.";
    let problem = Problem::from_text(Kind::DoubtfulSetting, Subject::Client(id.to_string()), text);
    (!lost.is_empty()).then(|| Problem {
        severity: if was_compacted {
            Severity::Warning
        } else {
            Severity::Note
        },
        ..problem.with_detail(detail).with_advice(advice)
    })
}
