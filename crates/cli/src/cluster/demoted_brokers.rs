//! Reads the dynamic config that lists the demoted brokers.

use ottla_client::{Client, ClientError};
use ottla_config::healing::{DEMOTED_BROKERS, demoted_brokers};
use ottla_controller::planner::Broker;
use ottla_protocol::messages::BrokerId;

use crate::configs;
use crate::configs::BROKER;

/// The brokers that are demoted. Those of Apache Kafka hide a config that they do not know, so the others are asked too.
pub(crate) async fn demoted(client: &Client, running: &[Broker]) -> Result<Vec<i32>, ClientError> {
    for (at, broker) in running.iter().enumerate() {
        let connection = match at {
            0 => client.any().await?,
            _ => client.broker(BrokerId(broker.id)).await?,
        };
        let defaults = configs::resource_configs(&connection, BROKER, "").await?;
        let list = configs::value(&defaults, DEMOTED_BROKERS);
        if list.is_some() || defaults.iter().all(|it| &*it.name != DEMOTED_BROKERS) {
            return Ok(demoted_brokers(list));
        }
    }
    eprintln!("No broker tells the value of {DEMOTED_BROKERS}, so earlier demotions are ignored.");
    Ok(Vec::new())
}
