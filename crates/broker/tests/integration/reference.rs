//! Keeps the references of configuration keys, metrics and files equal to the tables in the code. With
//! `OTTLA_REWRITE=1` these tests write the pages instead of comparing them.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

use ottla_config::client_metrics::CLIENT_METRICS_KEYS;
use ottla_config::{GROUP_KEYS, KEYS, TOPIC_KEYS, docs};
use ottla_storage::own_files;
use ottla_storage::own_files::{Backup, Place};
use ottla_telemetry::catalogue::{CATALOGUE, Kind, Metric};

const BEGIN: &str = "<!-- reference: begin -->\n";
const END: &str = "<!-- reference: end -->\n";
const COMMAND: &str = "OTTLA_REWRITE=1 cargo test --workspace --test integration reference::";

/// The sections of the page of metrics. A metric is in the first one that has the start of its name.
const SECTIONS: [(&str, &[&str]); 14] = [
    (
        "Tiered storage",
        &["kafka_server_brokertopicmetrics_remote", "ottla_remote_"],
    ),
    ("Throughput", &["kafka_server_brokertopicmetrics_"]),
    (
        "Requests",
        &[
            "kafka_network_",
            "kafka_server_kafkarequesthandlerpool_",
            "kafka_server_delayedoperation",
            "kafka_server_fetchsessioncache_",
        ],
    ),
    (
        "Quotas",
        &[
            "kafka_server_quota_",
            "kafka_server_produce_",
            "kafka_server_fetch_",
            "kafka_server_request_",
        ],
    ),
    (
        "Connections",
        &[
            "kafka_server_socket",
            "ottla_connections_",
            "ottla_certificate_",
        ],
    ),
    (
        "Replication",
        &[
            "kafka_server_replica",
            "kafka_server_leaderreplication_",
            "kafka_server_followerreplication_",
            "kafka_cluster_",
        ],
    ),
    ("Logs and disks", &["kafka_log_", "ottla_log_"]),
    ("Topics", &["kafka_topic_", "ottla_topic_"]),
    (
        "Groups and transactions",
        &[
            "kafka_consumer",
            "kafka_coordinator_",
            "kafka_server_group_",
            "kafka_server_share",
            "kafka_server_transaction",
        ],
    ),
    (
        "Cluster and metadata",
        &[
            "kafka_broker",
            "kafka_controller_",
            "kafka_server_raft",
            "kafka_server_brokermetadatametrics_",
            "ottla_cluster_",
        ],
    ),
    ("Clients", &["ottla_client"]),
    ("Process", &["process_", "ottla_build_"]),
    ("Other Kafka metrics", &["kafka_"]),
    ("Other Ottla metrics", &[""]),
];

#[test]
fn the_page_of_keys_is_current() {
    let text = docs::markdown();
    let (_title, tables) = text.split_once('\n').unwrap();
    let keys = KEYS.iter().chain(TOPIC_KEYS.iter());
    for key in keys.chain(GROUP_KEYS.iter()).chain(CLIENT_METRICS_KEYS) {
        let row = format!("\n| `{}` |", key.name);
        assert!(tables.contains(&row), "{} is missing", key.name);
    }
    keep_current("configuration-keys.md", tables);
}

#[test]
fn the_page_of_metrics_is_current() {
    let section_of = |metric: &Metric| {
        let has = |starts: &[&str]| starts.iter().any(|start| metric.name.starts_with(start));
        SECTIONS.iter().position(|(_, starts)| has(starts))
    };
    let mut text = String::new();
    for (index, (title, _)) in SECTIONS.iter().enumerate() {
        let head = "| Name and aliases | Type | Labels | Description |\n|---|---|---|---|";
        writeln!(text, "\n## {title}\n\n{head}").unwrap();
        let metrics = CATALOGUE.iter();
        for metric in metrics.filter(|metric| section_of(metric) == Some(index)) {
            let names: Vec<_> = metric.names().collect();
            let kind = match metric.kind {
                Kind::Summary => "summary",
                kind => kind.name(),
            };
            let (names, labels) = (as_code(&names), as_code(metric.labels));
            let help = metric.help.replace('|', "\\|").replace('_', "\\_");
            writeln!(text, "| {names} | {kind} | {labels} | {help} |").unwrap();
        }
    }
    keep_current("metrics.md", &text);
}

#[test]
fn the_table_of_files_is_current() {
    let mut text = "\n| File | In | Content | Copied by a backup |\n|---|---|---|---|\n".to_owned();
    for file in own_files::ALL {
        let place = match file.place {
            Place::DataDir => "data directory",
            Place::Log => "partition",
            Place::MetadataLog => "metadata log",
            Place::TrashNote => "trash",
        };
        let (name, content) = (file.name, file.content);
        let copied = if file.backup == Backup::Copied {
            "yes"
        } else {
            "no"
        };
        writeln!(text, "| `{name}` | {place} | {content} | {copied} |").unwrap();
    }
    keep_current("data-directory.md", &text);
}

fn as_code(names: &[&str]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("`{name}`")).collect();
    names.join(", ")
}

/// Compares what a page has between its markers with `tables`, or writes them there.
fn keep_current(page: &str, tables: &str) {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let text = std::fs::read_to_string(docs.join(page)).unwrap();
    let (before, rest) = text.split_once(BEGIN).unwrap();
    let (found, after) = rest.split_once(END).unwrap();
    let wanted = format!("{tables}\nWritten by `{COMMAND}`.\n");
    if std::env::var_os("OTTLA_REWRITE").is_some_and(|value| value == "1") {
        let text = format!("{before}{BEGIN}{wanted}{END}{after}");
        return std::fs::write(docs.join(page), text).unwrap();
    }
    let [found_lines, wanted_lines] =
        [found, wanted.as_str()].map(|text| text.lines().collect::<BTreeSet<_>>());
    let different: Vec<_> = found_lines.symmetric_difference(&wanted_lines).collect();
    assert!(
        found == wanted,
        "docs/{page} is out of date; run\n    {COMMAND}\nLines that differ: {different:#?}"
    );
}
