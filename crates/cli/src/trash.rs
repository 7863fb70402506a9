//! Reads the trash of an Ottla cluster.

use ottla_client::{Connection, check};
use ottla_metadata::trash::LISTING;
use ottla_protocol::ResponseError;
use serde_json::Value;

use crate::configs::{self, TOPIC};
use crate::connect::CommandError;

/// The content of the trash, each topic as a JSON object, or why the cluster has no trash.
pub(crate) type Trash = Result<Vec<Value>, String>;

/// The deleted topics with these names, or all if there are no names.
pub(crate) async fn read(connection: &Connection, names: &[String]) -> Result<Trash, CommandError> {
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let results = configs::describe(connection, TOPIC, &[LISTING.to_owned()], &names).await?;
    let result = results.into_iter().next().unwrap_or_default();
    let message = result.error_message.as_ref();
    match ResponseError::try_from_code(result.error_code) {
        Some(ResponseError::InvalidTopicException | ResponseError::TopicAuthorizationFailed) => {
            return Ok(Err(
                "there is no trash, because only Ottla keeps deleted topics".to_owned(),
            ));
        }
        Some(ResponseError::InvalidConfig) => {
            return Ok(Err(message.map(ToString::to_string).unwrap_or_default()));
        }
        _ => check(result.error_code, message, "deleted topics")?,
    }
    let texts = (result.configs.iter()).filter_map(|entry| entry.value.as_deref());
    Ok(Ok(texts
        .filter_map(|text| serde_json::from_str(text).ok())
        .collect()))
}
