//! `ottla cluster config`: the configs of brokers that are set in the metadata, for all of them or for one.

use ottla_client::{Client, Connection};
use ottla_protocol::messages::BrokerId;
use serde_json::{Value, json};

use super::layout::running_brokers;
use crate::configs;
use crate::configs::{BROKER, ChangeArgs, OF_BROKER, OF_CLUSTER, OF_FILE};
use crate::connect::CommandError;
use crate::exit::Exit;
use crate::retention_change::{Alteration, check_harmless};
use crate::table::{Table, report};

pub(super) async fn run(
    client: &Client,
    broker: Option<i32>,
    args: &ChangeArgs,
    is_confirmed: bool,
    json: bool,
) -> Result<Exit, CommandError> {
    let running = running_brokers(&client.metadata(Some(&[]), false).await?);
    let ids = match broker {
        Some(id) => vec![id],
        None => running.iter().map(|broker| broker.id).collect(),
    };
    let changes = configs::changes(&args.set, &args.delete);
    if changes.is_empty() {
        return show(client, &ids, args.all_configs, json).await;
    }
    let asked = ids.first().copied().unwrap_or_default();
    let connection = client.broker(BrokerId(asked)).await?;
    check_keys(&connection, asked, args).await?;
    let name = broker.map(|id| id.to_string()).unwrap_or_default();
    if !is_confirmed {
        let alteration = Alteration {
            source: broker.map_or(OF_CLUSTER, |_| OF_BROKER),
            changes: &changes,
        };
        check_harmless(client, &connection, &name, alteration).await?;
    }
    let line = format!("altered {}", configs::resource(BROKER, &name));
    configs::alter(&connection, BROKER, &[(name, changes)]).await?;
    report(json, &json!({"broker": broker, "result": "altered"}), &line)?;
    Ok(Exit::Success)
}

/// Brokers store any key, also a misspelt one, because a plugin might read it.
async fn check_keys(
    connection: &Connection,
    broker: i32,
    args: &ChangeArgs,
) -> Result<(), CommandError> {
    for key in args.set.iter().map(|(key, _)| key).chain(&args.delete) {
        if key.starts_with("listener.name.") || ottla_config::key(key).is_some() {
            continue;
        }
        let known = configs::resource_configs(connection, BROKER, &broker.to_string()).await?;
        if !known.iter().any(|config| &*config.name == key) {
            let hint = match ottla_config::topic::topic_key(key) {
                Some(_) => "it is one of topics, for `ottla topic alter`",
                None => "--all-configs shows the keys",
            };
            let what = format!("brokers have no config {key}: {hint}");
            return Err(CommandError::Config(what));
        }
    }
    Ok(())
}

async fn show(client: &Client, ids: &[i32], all: bool, json: bool) -> Result<Exit, CommandError> {
    let mut table = Table::new(json, &["broker", "config", "value", "source"]);
    let defaults = (!all).then_some(None);
    for id in defaults.into_iter().chain(ids.iter().copied().map(Some)) {
        let (connection, name) = match id {
            Some(id) => (client.broker(BrokerId(id)).await?, id.to_string()),
            None => (client.any().await?, String::new()),
        };
        for config in configs::resource_configs(&connection, BROKER, &name).await? {
            let source = match config.config_source {
                OF_BROKER => "broker",
                OF_CLUSTER => "cluster",
                OF_FILE => "file",
                _ => "default",
            };
            if all || id.is_none() || config.config_source == OF_BROKER {
                table.row([
                    json!(id),
                    Value::from(&*config.name),
                    json!(config.value.as_deref()),
                    source.into(),
                ]);
            }
        }
    }
    table.print()?;
    Ok(Exit::Success)
}
