//! `ottla topic list --deleted`: the topics in the trash of an Ottla broker.

use ottla_client::{Client, check};
use ottla_metadata::deleted_topic::LISTING;
use ottla_protocol::ResponseError;
use serde_json::Value;

use crate::configs;
use crate::configs::TOPIC;
use crate::connect::CommandError;
use crate::exit::Exit;
use crate::table::Table;

const COLUMNS: [&str; 5] = ["topic", "id", "bytes", "deleted", "keptUntil"];

pub(super) async fn list(client: &Client, json: bool) -> Result<Exit, CommandError> {
    let connection = client.any().await?;
    let mut table = Table::new(json, &COLUMNS);
    for result in configs::describe(&connection, TOPIC, &[LISTING.to_owned()], &[]).await? {
        let unknown = [
            ResponseError::InvalidTopicException,
            ResponseError::TopicAuthorizationFailed,
        ];
        if unknown
            .iter()
            .any(|error| error.code() == result.error_code)
        {
            let what = "this broker lists no deleted topics: only Ottla keeps them";
            return Err(CommandError::Failed(what.to_owned()));
        }
        let message = result.error_message.as_ref();
        check(result.error_code, message, "deleted topics")?;
        for entry in &result.configs {
            let text = entry.value.as_deref().unwrap_or_default();
            let topic: Value = serde_json::from_str(text).unwrap_or_default();
            table.row(COLUMNS.map(|column| topic[column].clone()));
        }
    }
    table.print()?;
    Ok(Exit::Success)
}
