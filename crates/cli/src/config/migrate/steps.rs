//! The steps of each way, with the lines that this cluster needs.

use ottla_metadata::record::MetadataVersion;

use super::cluster::Cluster;
use super::named::named;
use super::way::Way;

/// Apache Kafka 4.0 has lowered its default from no limit to one hour.
const FUTURE_LIMIT: &str = "log.message.timestamp.after.max.ms";
/// Before 4.0, this set the limit if the other key did not.
const OLD_LIMIT: &str = "log.message.timestamp.difference.max.ms";

pub(super) fn migration_steps(cluster: &Cluster, way: Way) -> Vec<String> {
    let texts = |steps: &[&str]| Vec::from_iter(steps.iter().map(ToString::to_string));
    let mut steps = Vec::new();
    if way != Way::Mirror {
        steps.extend(timestamp_limit(cluster));
    }
    match way {
        Way::Mirror => steps.extend(texts(&[
            "Start a new Ottla cluster, with ottla.mirror.old.config set to a client properties file for this cluster.",
            "Run `ottla mirror plan old` and `ottla mirror start old` against it, and wait until `ottla mirror status` shows low lag.",
            "Stop the applications, run `ottla mirror promote old`, and restart them with Ottla's bootstrap address.",
        ])),
        Way::Exchange => {
            steps.extend(texts(&[
                "Stop one broker with SIGTERM, and run `ottla serve --config server.properties` in its place.",
                "Wait until `ottla cluster status` exits 0, then replace the next broker at your own pace.",
                "To roll back, stop Ottla with SIGTERM and start Apache Kafka in its place.",
            ]));
            let lines = lines_of_voters(cluster).filter(|_| cluster.voters().len() > 1);
            steps.extend(lines.map(|lines| {
                format!("You can keep the Kafka controllers. To replace them after the last broker, stop them all together and start Ottla on each. {lines}")
            }));
        }
        Way::OneStop => {
            let others = cluster.brokers.iter().filter(|it| !cluster.voters().contains(&it.id));
            let old = others.filter(|it| it.is_before(MetadataVersion::IBP_3_9_IV0));
            steps.extend(named(old.map(|it| it.id)).map(|ids| {
                format!("Replace these brokers with Ottla first, one at a time, because their Kafka release does not work with Ottla's controllers: {ids}.")
            }));
            steps.extend(lines_of_voters(cluster));
            let voters = named(cluster.voters()).unwrap_or_default();
            steps.push(format!("Stop Apache Kafka with SIGTERM on all controller nodes at the same time: {voters}."));
            steps.extend(texts(&[
                "Run `ottla serve --config server.properties` on each, and wait until `ottla cluster status` exits 0.",
                "To roll back, stop all nodes, voters last. Then run `ottla metadata rollback --config server.properties` on each, and start Apache Kafka.",
            ]));
        }
    }
    steps
}

/// The step that keeps the records which older brokers take.
fn timestamp_limit(cluster: &Cluster) -> Option<String> {
    let mut old = cluster
        .brokers
        .iter()
        .filter(|it| it.is_before(MetadataVersion::IBP_4_0_IV1));
    let broker = old.find(|it| it.configs.is_ok() && it.config(FUTURE_LIMIT).is_none())?;
    let limit = broker
        .config(OLD_LIMIT)
        .map_or(i64::MAX.to_string(), str::to_owned);
    Some(format!(
        "Add this line to each broker's config. Without it, Ottla rejects timestamps more than an hour in the future, like Apache Kafka 4:\n\
         {FUTURE_LIMIT}={limit}"
    ))
}

fn lines_of_voters(cluster: &Cluster) -> Option<String> {
    let lines = match cluster.voters() {
        [_] if cluster.brokers.len() == 1 => return None,
        [_] => vec!["ottla.controller.listener.enable=true".to_owned()],
        _ => {
            let lacks_list = cluster.brokers.iter().any(|it| {
                it.config("controller.quorum.voters")
                    .is_none_or(str::is_empty)
            });
            let list = cluster.voters_line().filter(|_| lacks_list);
            list.into_iter()
                .chain(["ottla.metadata.import.enable=true".to_owned()])
                .collect()
        }
    };
    Some(format!(
        "Add this to each controller's config:\n{}",
        lines.join("\n")
    ))
}
