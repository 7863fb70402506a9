//! Encodes the keys and values of `ottla produce` from JSON, as a serializer with a schema registry does.

use std::path::Path;

use clap::Args;
use ottla_schema::wire::{self, SchemaId};
use ottla_schema::{Schema, Subject};

use crate::cli::connect::{CommandError, notice};
use crate::cli::registry::RegistryArgs;
use crate::client::schema_decoder::{SchemaSource, Side};
use crate::client::schema_registry::versions_path;

const LATEST: &str = "latest";

#[derive(Args, Debug)]
pub(super) struct SchemaArgs {
    #[command(flatten)]
    registry: RegistryArgs,
    /// Read each value as JSON, and encode it with a schema of the registry: `latest` for that of the subject
    /// TOPIC-value, or an id, or another subject. --schema-registry alone implies `latest`. A value may span several
    /// lines. Each element of an array becomes a record, unless the array itself fits the schema
    #[arg(long, value_name = "SCHEMA")]
    value_schema: Option<String>,
    /// The same for each key, with the subject TOPIC-key
    #[arg(long, value_name = "SCHEMA")]
    key_schema: Option<String>,
    /// The Protobuf message of the values. The default is the first message of the schema
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    message: Option<String>,
}

/// The ids and schemas of the key and the value.
pub(super) struct Schemas {
    sides: [Option<(i32, Schema)>; 2],
    message: Option<String>,
}

impl SchemaArgs {
    pub(super) fn fetch(
        &self,
        topic: &str,
        config: Option<&Path>,
    ) -> Result<Schemas, CommandError> {
        let implied = (self.registry.schema_registry.is_some() && self.key_schema.is_none())
            .then_some(LATEST);
        let wanted = [
            (Side::Key, self.key_schema.as_deref()),
            (Side::Value, self.value_schema.as_deref().or(implied)),
        ];
        let [key, value] = wanted.map(|(side, which)| {
            which
                .map(|it| fetch(&*self.registry.source(config)?, it, side.subject(topic)))
                .transpose()
        });
        let sides = [key?, value?];
        for (_, schema) in sides.iter().flatten() {
            for pattern in schema.unchecked_patterns() {
                notice(&format!(
                    "warning: values are not checked against the pattern {pattern}"
                ));
            }
        }
        Ok(Schemas {
            sides,
            message: self.message.clone(),
        })
    }
}

fn fetch(
    client: &dyn SchemaSource,
    which: &str,
    usual: Subject,
) -> Result<(i32, Schema), CommandError> {
    if let Ok(id) = which.parse() {
        return Ok((id, client.schema(SchemaId::Id(id), &usual)?));
    }
    let subject = if which == LATEST {
        usual
    } else {
        Subject::new(which)
    };
    let found = client.look_up(&format!("{}/{LATEST}", versions_path(subject.as_str())))?;
    let id = found["id"].as_i64().and_then(|it| it.try_into().ok());
    let id =
        id.ok_or_else(|| CommandError::Failed(format!("the registry names no id for {subject}")))?;
    Ok((id, client.schema(SchemaId::Id(id), &subject)?))
}

impl Schemas {
    pub(super) fn has(&self, side: Side) -> bool {
        self.sides[side as usize].is_some()
    }

    /// `None` for a side without a schema, and for null.
    pub(super) fn encode(
        &self,
        side: Side,
        json: Option<&[u8]>,
    ) -> Result<Option<Vec<u8>>, String> {
        let Some(((id, schema), json)) = self.sides[side as usize].as_ref().zip(json) else {
            return Ok(None);
        };
        let payload = schema.encode(
            json,
            self.message.as_deref().filter(|_| side == Side::Value),
        );
        let payload = payload.map_err(|reason| {
            format!(
                "the {} is no JSON that fits schema {id}: {reason}",
                side.name()
            )
        })?;
        Ok(Some(wire::join(*id, &payload)))
    }
}
