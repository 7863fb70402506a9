//! `ottla metadata export`, `rollback`, `import` and `standalone`: the metadata of a stopped node goes to Apache Kafka's controllers, and
//! comes back to a quorum of Ottla or to a single node.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;

use ottla_cli::exit::{Exit, fail};
use ottla_cli::node_command::{ConfigArgs, ExportArgs, ImportArgs, voter};
use ottla_cli::printable::printable;
use ottla_cli::{data_owner, load, print};
use ottla_config::BrokerConfig;
use ottla_metadata::format::METADATA_DIR;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::fs::{Fs, OsFs};

use super::serve;
use crate::server;
use crate::server::{
    CONTROLLER_PROPERTIES, ControllerMigrationError, NewController, RollbackSummary,
    export_metadata, import_metadata, make_standalone,
};

/// Imports the metadata and prints what to do next.
pub(super) fn import(args: &ImportArgs) -> Exit {
    run(&args.config, |fs, config| {
        let (done, from) = import_metadata(fs, config, &args.dirs, SystemClock.now())?;
        Ok(format!(
            "imported cluster {} from controller {from}: topics {}\n\n\
             1. Keep Apache Kafka's controllers stopped: they must not run again.\n\
             2. Run `ottla quorum leave` on the other brokers that are to be voters.\n\
             3. Give all voters the role controller and the same controller.quorum.voters, and start them.\n\
             4. Restart the remaining brokers with the addresses of the voters.\n",
            done.cluster_id, done.topics
        ))
    })
}

/// Exports the metadata and prints what to do next.
pub(super) fn export(args: &ExportArgs) -> Exit {
    if args.is_in_place() {
        return roll_back(&args.config);
    }
    let controllers = match controllers(&args.voters) {
        Ok(controllers) => controllers,
        Err(error) => return fail(Exit::Config, &format!("--voters: {error}")),
    };
    run(&args.config, |fs, config| {
        let (dir, now) = (&args.dir, SystemClock.now());
        let done = export_metadata(fs, config, &controllers, dir, args.empty_trash, now)?;
        let head = format!(
            "exported cluster {}: topics {}, controllers {}\n",
            done.cluster_id,
            done.topics,
            controllers.len()
        );
        let caution = match config.controls_cluster() {
            true => {
                "If this node was stopped while the others went on, or was cut off from them, one of them has more: do not go on \
                 then, and export there. `ottla quorum recover` without --execute shows how much each has.\n"
            }
            false => "",
        };
        Ok(head
            + caution
            + &next_steps(&controllers, dir, &done.delayed, config.controls_cluster()))
    })
}

/// Prepares the node's own directories for Apache Kafka.
fn roll_back(args: &ConfigArgs) -> Exit {
    run(args, |fs, config| {
        let done = server::roll_back(fs, config, SystemClock.now())?;
        let paragraphs = |lines: &[String]| {
            let lines = lines.iter().map(|line| format!("\n{}\n", printable(line)));
            Vec::from_iter(lines).concat()
        };
        let (has, warnings) = match done {
            RollbackSummary::Metadata {
                summary,
                version,
                warnings,
            } => (
                format!(
                    "cluster {}, topics {}, metadata.version {version}",
                    summary.cluster_id, summary.topics
                ),
                paragraphs(&warnings) + &delay_warning(&summary.delayed),
            ),
            RollbackSummary::KeptFiles => (
                "it has the files that were kept for it".to_owned(),
                String::new(),
            ),
            RollbackSummary::NoMetadata => {
                ("it fetches the metadata again".to_owned(), String::new())
            }
            RollbackSummary::Unchanged { warnings } => (
                "its metadata log needed no change".to_owned(),
                paragraphs(&warnings),
            ),
        };
        Ok(format!(
            "node {} is ready for Apache Kafka: {has}\n\
             Do the same on all other nodes. Then start Apache Kafka on them.\n{warnings}",
            config.node_id(),
        ))
    })
}

/// What to add to the settings of a node that they have stopped, if it is a voter of one of Kafka's dynamic quorums.
pub(super) fn missing_voters(args: &ConfigArgs) -> Option<String> {
    let mut args = args.clone();
    (args.overrides).push("controller.quorum.bootstrap.servers=".to_owned());
    let config = load::from_args(&args).ok()?.config.ok()?;
    let lacks_list = !config.joins_cluster() && config.static_voters().is_empty();
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    let list = lacks_list.then(|| server::voter_list(&fs, &config, SystemClock.now()))??;
    Some(format!(
        "this node is a voter of a dynamic quorum of Apache Kafka. To take that over, give all its voters these lines:\n\
         controller.quorum.voters={list}\n\
         ottla.metadata.import.enable=true"
    ))
}

/// Takes the metadata back and prints what to do next.
pub(super) fn standalone(args: &ConfigArgs) -> Exit {
    run(args, |fs, config| {
        let done = make_standalone(fs, config, SystemClock.now())?;
        Ok(format!(
            "cluster {} is a single node again: topics {}\n\n\
             1. Remove the data directories of its controllers and other brokers: they must not run again.\n\
             2. Remove process.roles, controller.quorum.bootstrap.servers, controller.quorum.voters, \
             default.replication.factor and min.insync.replicas from the settings of this node, and start it.\n",
            done.cluster_id, done.topics
        ))
    })
}

/// Loads the configuration of a stopped node, changes its files, and prints the result.
pub(super) fn run(
    args: &ConfigArgs,
    change: impl FnOnce(&Arc<dyn Fs>, &BrokerConfig) -> Result<String, ControllerMigrationError>,
) -> Exit {
    let loaded = load::from_args(args);
    let config = loaded.and_then(|loaded| loaded.config.map_err(|error| error.to_string()));
    let config = match config {
        Ok(config) => config,
        Err(error) => return fail(Exit::Config, &error),
    };
    let log = config.metadata_log_dir().join(METADATA_DIR);
    if log.try_exists().unwrap_or(true)
        && let Err((exit, reason)) = data_owner::check(&log)
    {
        return fail(exit, &reason);
    }
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    match change(&fs, &config) {
        Ok(text) => print(&text),
        Err(error) => fail(exit_code(&error), &error.to_string()),
    }
}

fn exit_code(error: &ControllerMigrationError) -> Exit {
    match error {
        ControllerMigrationError::Running(_) => Exit::Locked,
        ControllerMigrationError::Io { .. } => Exit::Io,
        ControllerMigrationError::Start(error) => serve::exit_code(error),
        ControllerMigrationError::IsBroker(_) | ControllerMigrationError::NoMetadata(_) => {
            Exit::Config
        }
        ControllerMigrationError::NotCleanlyStopped
        | ControllerMigrationError::HasControllers(_)
        | ControllerMigrationError::InTrash(_)
        | ControllerMigrationError::IsStandalone
        | ControllerMigrationError::TransactionsUndecided
        | ControllerMigrationError::OtherReplicas { .. }
        | ControllerMigrationError::NotEmpty(_) => Exit::Failure,
    }
}

/// Parses the list of controllers. Each must have an id and an address of its own.
fn controllers(text: &str) -> Result<Vec<NewController>, String> {
    let controllers = text
        .split(',')
        .map(|item| voter(item.trim()).map(|(id, endpoint)| NewController { id, endpoint }));
    let controllers = controllers.collect::<Result<Vec<_>, _>>()?;
    let (mut ids, mut addresses) = (BTreeSet::new(), BTreeSet::new());
    for NewController { id, endpoint } in &controllers {
        if !ids.insert(*id) {
            return Err(format!("two controllers have the id {id}"));
        }
        if !addresses.insert(endpoint.to_string()) {
            return Err(format!("two controllers have the address {endpoint}"));
        }
    }
    Ok(controllers)
}

fn next_steps(
    controllers: &[NewController],
    dir: &Path,
    delayed: &[String],
    was_voter: bool,
) -> String {
    let mut text = String::from(
        "\n1. Copy each directory to the machine of its controller, enter its path as log.dirs in the file, and start Apache Kafka \
         there:\n",
    );
    for controller in controllers {
        let file = dir.join(controller.id.to_string());
        let file = file.join(CONTROLLER_PROPERTIES);
        let _ = writeln!(
            text,
            "   KAFKA_HEAP_OPTS=-Xmx256m kafka-server-start.sh {}",
            file.display()
        );
    }
    let addresses = controllers.iter().map(|one| one.endpoint.to_string());
    let addresses = addresses.collect::<Vec<_>>().join(",");
    let _ = match was_voter {
        true => write!(
            text,
            "2. Run `ottla quorum leave` on the other voters that are brokers. Those without a broker must not run again.\n\
             3. On all brokers remove controller.quorum.voters and the controller listener, set these, and start them:\n   \
             process.roles=broker\n   \
             controller.quorum.bootstrap.servers={addresses}\n\
             The way back: ottla metadata import\n"
        ),
        false => write!(
            text,
            "2. Change the settings of this node, and start it:\n   \
         process.roles=broker\n   \
         controller.quorum.bootstrap.servers={addresses}\n   \
         controller.listener.names=CONTROLLER\n   \
         Before three brokers run, clients that use groups or transactions for the first time need these as well:\n   \
         offsets.topic.replication.factor=1\n   \
         transaction.state.log.replication.factor=1\n   \
         share.coordinator.state.topic.replication.factor=1\n\
         3. When the topics have three replicas, let acks=all wait for two of them. The value in the metadata outranks settings \
         files:\n   \
         ottla cluster config -b HOST:PORT --set min.insync.replicas=2\n\
         To take it back before step 1: ottla metadata standalone\n"
        ),
    };
    text + &delay_warning(delayed)
}

fn delay_warning(topics: &[String]) -> String {
    if topics.is_empty() {
        return String::new();
    }
    format!(
        "\nApache Kafka does not know ottla.delivery.delay.ms: its controllers refuse other changes to the configs of these \
         topics, and its brokers deliver their records at once: {}\n",
        topics.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_list_of_controllers_is_refused_with_its_reason() {
        for (text, reason) in [
            ("", "is not like"),
            ("controller-1:9093", "is not like"),
            ("x@controller-1:9093", "is not like"),
            ("-1@controller-1:9093", "is not like"),
            ("101@controller-1", "is not like"),
            ("101@a:9093,", "is not like"),
            ("101@a:9093:JEXY6aqzQY-32P5TStzaFg", "is not like"),
            ("101@a:9093,101@b:9093", "two controllers have the id 101"),
            (
                "101@a:9093, 102@a:9093",
                "two controllers have the address a:9093",
            ),
            ("101@0.0.0.0:9093", "nobody can connect to 0.0.0.0:9093"),
            ("101@a:0", "nobody can connect to a:0"),
        ] {
            let error = controllers(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
            assert_eq!(error.lines().count(), 1);
        }
    }

    #[test]
    fn controllers_are_read_as_apache_kafka_writes_them() {
        let found = controllers("101@a:9093, 102@[::1]:9094").unwrap();
        let found: Vec<_> = found
            .iter()
            .map(|one| (one.id.0, one.endpoint.to_string()))
            .collect();
        assert_eq!(
            found,
            [(101, "a:9093".to_owned()), (102, "[::1]:9094".to_owned())]
        );
    }
}
