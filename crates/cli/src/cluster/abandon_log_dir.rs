//! `ottla cluster abandon-log-dir`: lets a broker go on without a data directory that it has had.

use ottla_client::{Client, check};
use ottla_protocol::declared::ottla_missing_dirs::{OttlaMissingDirsRequest, WaitingReplica};
use ottla_protocol::messages::BrokerId;

use crate::connect::{CommandError, notice};
use crate::exit::Exit;
use crate::table::Table;

const COLUMNS: &[&str] = &["topic", "partition", "otherReplicas", "outcome"];

/// Lists the replicas that wait on `broker`. With `execute`, they stop waiting.
pub(super) async fn run(
    client: &Client,
    broker: i32,
    execute: bool,
    json: bool,
) -> Result<Exit, CommandError> {
    client.metadata(Some(&[]), false).await?;
    let request = OttlaMissingDirsRequest { gives_up: execute };
    let connection = client.broker(BrokerId(broker)).await?;
    let response = connection.call(&request, 0).await?;
    check(response.error_code, None, "the missing data directories")?;
    if response.directories.is_empty() {
        notice(&format!("broker {broker} waits for no data directory"));
        return Ok(Exit::Success);
    }
    let mut table = Table::new(json, COLUMNS);
    for replica in &response.replicas {
        table.row([
            replica.topic.as_str().into(),
            replica.partition.0.into(),
            replica.other_replicas.clone().into(),
            outcome(replica).into(),
        ]);
    }
    if !table.is_empty() {
        table.print()?;
    }
    let directories = response.directories.join(", ");
    if execute {
        notice(&format!(
            "broker {broker} has given up the data directory {directories}"
        ));
    } else {
        notice(&format!(
            "nothing has changed: add --execute if the data directory {directories} is lost for good"
        ));
    }
    Ok(Exit::Success)
}

fn outcome(replica: &WaitingReplica) -> &'static str {
    if !replica.other_replicas.is_empty() {
        "loses the records that the other replicas lack"
    } else if replica.has_older_log {
        "goes on with an older log"
    } else {
        "loses all its records"
    }
}
