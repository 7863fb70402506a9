//! Reads the dynamic config that lists the demoted brokers.

use ottla_protocol::messages::BrokerId;

use crate::cli::configs::{self, BROKER};
use crate::client::{Client, ClientError};
use crate::config::healing::{DEMOTED_BROKERS, demoted_brokers};
use crate::planner::Broker;

/// The brokers that are demoted. Those of Apache Kafka hide a config that they do not know, so the others are asked too.
pub(in crate::cli) async fn demoted(
    client: &Client,
    running: &[Broker],
) -> Result<Vec<i32>, ClientError> {
    for (at, broker) in running.iter().enumerate() {
        let connection = match at {
            0 => client.any().await?,
            _ => client.broker(BrokerId(broker.id)).await?,
        };
        let defaults = configs::of(&connection, BROKER, "").await?;
        let list = configs::value(&defaults, DEMOTED_BROKERS);
        if list.is_some() || defaults.iter().all(|it| &*it.name != DEMOTED_BROKERS) {
            return Ok(demoted_brokers(list));
        }
    }
    eprintln!("No broker tells the value of {DEMOTED_BROKERS}, so earlier demotions are ignored.");
    Ok(Vec::new())
}
