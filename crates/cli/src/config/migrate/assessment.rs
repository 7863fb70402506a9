//! Decides which way fits a cluster, and collects what its operator has to know.

use std::collections::BTreeSet;

use ottla_config::report::Verdict;
use ottla_config::topic_key;
use ottla_metadata::record::MetadataVersion;

use super::cluster::{Cluster, NodeFile};
use super::named::named;
use super::way::Way;
use super::{obstacles, steps};

/// The releases with which `compat-tests` exchanges brokers and controllers.
const TESTED: [&str; 4] = ["3.6", "3.9", "4.1", "4.4"];
/// The answer of the check, in sentences.
#[derive(Debug)]
pub(super) struct Assessment {
    pub(super) summary: String,
    pub(super) way: Way,
    /// What keeps the cluster from moving in place.
    pub(super) obstacles: Vec<String>,
    pub(super) differences: Vec<String>,
    pub(super) not_checked: Vec<String>,
    pub(super) steps: Vec<String>,
}

pub(super) fn assess(cluster: &Cluster, file: Option<&NodeFile>) -> Assessment {
    let mut found = obstacles::kind_obstacles(cluster);
    let way = if !found.is_empty() {
        Way::Mirror
    } else if cluster.has_both_roles() {
        Way::OneStop
    } else {
        Way::Exchange
    };
    // Mirrors need nothing of the old cluster's settings.
    let is_in_place = way != Way::Mirror;
    if is_in_place {
        found.extend(obstacles::setting_obstacles(cluster, file));
        found.extend(obstacles::health_obstacles(cluster));
    }
    Assessment {
        summary: summary(cluster),
        way,
        obstacles: found,
        differences: Vec::from_iter(is_in_place.then(|| differences(cluster, file, way))).concat(),
        not_checked: not_checked(cluster, file, way),
        steps: steps::migration_steps(cluster, way),
    }
}

fn releases(cluster: &Cluster) -> BTreeSet<&'static str> {
    cluster
        .brokers
        .iter()
        .filter_map(|it| it.release())
        .collect()
}

fn summary(cluster: &Cluster) -> String {
    let parts = [
        named(releases(cluster)).map(|releases| format!("release {releases}")),
        (cluster.metadata_version()).map(|version| format!("metadata.version {version}")),
        named(cluster.brokers.iter().map(|it| it.id)).map(|ids| format!("brokers {ids}")),
        named(cluster.voters()).map(|ids| format!("controllers {ids}")),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join("; ")
}

fn differences(cluster: &Cluster, file: Option<&NodeFile>, way: Way) -> Vec<String> {
    let findings = file.iter().flat_map(|file| &file.findings);
    let ignored = findings.filter(|it| {
        matches!(
            it.verdict,
            Verdict::Unknown | Verdict::Removed | Verdict::Warning
        )
    });
    let mut lines: Vec<_> = ignored.map(ToString::to_string).collect();
    let set = cluster
        .topics
        .iter()
        .flat_map(|it| it.configs.iter().flatten());
    let unknown: BTreeSet<_> = set
        .map(|(key, _)| key)
        .filter(|key| topic_key(key).is_none())
        .collect();
    for key in unknown {
        let has_it = cluster
            .topics
            .iter()
            .filter(|it| it.configs.iter().any(|all| all.contains_key(key)));
        let topics = named(has_it.map(|it| &it.name)).unwrap_or_default();
        lines.push(format!(
            "the config {key} has no effect, as in Apache Kafka 4. It is set for {topics}"
        ));
    }
    if cluster.metadata_version() < Some(MetadataVersion::IBP_3_7_IV0) {
        lines.push(format!(
            "below metadata.version 3.7, a broker with empty data directories needs ottla.cluster.id={} to join Kafka's controllers",
            cluster.id
        ));
    }
    let tight = cluster
        .topics
        .iter()
        .filter(|it| way == Way::Exchange && !it.can_spare_a_replica);
    lines.extend(named(tight.map(|it| &it.name)).map(|topics| {
        format!("these topics have no replicas beyond min.insync.replicas, so they reject writes while one of their brokers is being replaced: {topics}")
    }));
    lines
}

fn not_checked(cluster: &Cluster, file: Option<&NodeFile>, way: Way) -> Vec<String> {
    let mut lines =
        vec!["client versions: Ottla does not support clients older than Kafka 0.11".to_owned()];
    if way == Way::Mirror {
        return lines;
    }
    lines
        .push("tools that read broker metrics over JMX: Ottla exposes Prometheus metrics on /metrics instead".to_owned());
    if file.is_some_and(|it| it.dry_run.is_none()) {
        lines.push("whether Ottla starts on this node's data directories: run this command on the node itself, with a valid config".to_owned());
    }
    lines.push(if file.is_some() {
        "certificates and credentials on the other nodes: run this command on each of them".to_owned()
    } else {
        "node config files, certificates and credentials: run this command on each node with its server.properties".to_owned()
    });
    let untested = releases(cluster)
        .into_iter()
        .filter(|it| !TESTED.contains(it));
    lines.extend(named(untested).map(|releases| {
        format!(
            "Apache Kafka {releases}: migration is tested only from {}",
            TESTED.join(", ")
        )
    }));
    let has_preview = ["share.version", "streams.version"]
        .iter()
        .any(|it| cluster.features.contains_key(*it));
    if has_preview && releases(cluster).contains("4.1") {
        lines.push(
            "share groups and streams groups, which are previews in Apache Kafka 4.1".to_owned(),
        );
    }
    let hidden = cluster.brokers.iter().filter(|it| it.configs.is_err());
    lines.extend(named(hidden.map(|it| it.id)).map(|ids| {
        format!("broker configs: this user needs DescribeConfigs on the cluster (brokers {ids})")
    }));
    let hidden = cluster.topics.iter().filter(|it| it.configs.is_none());
    lines.extend(named(hidden.map(|it| &it.name)).map(|names| {
        format!("the configs of {names}: this user needs DescribeConfigs on these topics")
    }));
    if !matches!(cluster.quorum, Some(Ok(_)))
        && cluster
            .brokers
            .iter()
            .any(|it| it.configs.is_err() || it.config("authorizer.class.name").is_some())
    {
        lines.push("topics that ACLs hide from this user".to_owned());
    }
    lines
}
