//! A schema in a file, with its format and its references.

use std::path::PathBuf;

use clap::Args;
use ottla_schema::Format;
use serde_json::{Value, json};

use crate::connect::CommandError;
use crate::load::read;

#[derive(Args, Debug)]
pub(crate) struct SchemaFile {
    /// Schema file
    file: PathBuf,
    /// Schema type: avro, protobuf or json. Inferred from the file extension by default: .avsc, .proto or .json
    #[arg(long = "type", value_name = "FORMAT", value_parser = format)]
    format: Option<Format>,
    /// Schema reference; repeatable. NAME is the Avro type, .proto file or $ref. VERSION defaults to the latest
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    references: Vec<Value>,
}

fn format(name: &str) -> Result<Format, &'static str> {
    Format::named(name).ok_or("use avro, protobuf or json")
}

fn reference(text: &str) -> Result<Value, &'static str> {
    let (name, target) = text.rsplit_once('=').ok_or("it has no =")?;
    let numbered = target
        .rsplit_once(':')
        .and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
    let (subject, version) = numbered.unwrap_or((target.trim_end_matches(":latest"), -1));
    Ok(json!({"name": name, "subject": subject, "version": version}))
}

impl SchemaFile {
    /// The body of a request with this schema.
    pub(super) fn request(&self) -> Result<Value, CommandError> {
        let failed =
            |reason: &str| CommandError::Config(format!("{}: {reason}", self.file.display()));
        let bytes = read(&self.file).map_err(|error| failed(&error.to_string()))?;
        let text = ottla_text::decode(&bytes).strict();
        let text = &*text.map_err(|error| failed(&error.to_string()))?;
        let extension = self
            .file
            .extension()
            .unwrap_or_default()
            .to_ascii_lowercase();
        let content = serde_json::from_str::<Value>(text).unwrap_or_default();
        if content["schema"].is_string() && content["type"].is_null() {
            return Err(failed(
                "this is a request or a response of the REST API. Save only the text of its member \"schema\"",
            ));
        }
        let is_avro = content.is_string()
            || content.is_array()
            || matches!(
                content["type"].as_str(),
                Some("record" | "enum" | "fixed" | "map")
            );
        let format = match (self.format, extension.to_str()) {
            (Some(format), _) => format,
            (None, Some("avsc" | "avro")) => Format::Avro,
            (None, Some("proto")) => Format::Protobuf,
            _ if is_avro => Format::Avro,
            (None, Some("json")) => Format::Json,
            _ => return Err(failed("name its format with --type avro, protobuf or json")),
        };
        Ok(json!({"schema": text, "schemaType": format.name(), "references": self.references}))
    }
}
