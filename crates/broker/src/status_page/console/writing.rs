//! The forms that write one record: a new one, a stored one as it is, or a stored one with changes.

use ottla_schema::wire::SchemaId;
use ottla_schema::{Code, Schema, Subject};
use serde_json::{Value, json};

use super::action::{About, Action, Guard};
use super::command_line::{CommandLine, Input, joined};
use super::fields::Kind::{self, Checkbox, Hidden, Line, Text};
use super::fields::{Field, Values};
use super::session::Session;
use super::stored_record::StoredRecord;
use crate::client::schema_decoder::{Side, is_of_record};
use crate::client::schema_registry::versions_path;
use crate::status_page::indent::indent;
use crate::status_page::layout::records_url;

const LATEST: &str = "latest";
const SCHEMA_HINT: &str = "latest, a subject or an id; then type JSON above";
/// A larger key or value would not fit into a form on its way back.
const MAX_EDITED: usize = 1 << 20;

pub(super) const TO_TOPIC: Field = Field("to-topic", Kind::Topic, "To the topic", "");
pub(super) const KEEPS_TIME: Field = Field(
    "keeps-time",
    Checkbox,
    "Keep the timestamp",
    "retention then counts from that time",
);
const PARTITION: Field = Field(
    "to-partition",
    Line,
    "Partition",
    "by default, the key decides",
);
const KEY: Field = Field("key", Line, "Key", "empty for null");
const VALUE: Field = Field("value", Text(8), "Value", "");
const NULL: Field = Field(
    "null",
    Checkbox,
    "Write a null value",
    "in a compacted topic, it deletes the key",
);
const HEADERS: Field = Field("headers", Text(2), "Headers", "one KEY=VALUE on each line");
const VALUE_SCHEMA: Field = Field(
    "value-schema",
    Kind::Schema,
    "Schema of the value",
    SCHEMA_HINT,
);
const KEY_SCHEMA: Field = Field("key-schema", Kind::Schema, "Schema of the key", SCHEMA_HINT);
const MESSAGE: Field = Field(
    "message",
    Kind::Schema,
    "Protobuf message",
    "by default, the first of the schema",
);

pub(super) const WRITE: Action = Action {
    title: "Write a record",
    about: About::Topic,
    explanation: "",
    fields: &[
        KEY,
        VALUE,
        NULL,
        HEADERS,
        PARTITION,
        VALUE_SCHEMA,
        KEY_SCHEMA,
        MESSAGE,
        Field("example", Hidden, "", ""),
    ],
    guard: Guard::None,
    prepare: |session, form| {
        let topic = form.get("topic").to_owned();
        let newest = std::cell::LazyCell::new(|| session.newest_record(&topic));
        for side in Side::BOTH {
            let of_newest = || {
                newest
                    .as_ref()
                    .and_then(|it| decoded(session, it, side, &topic))
            };
            let found = of_subject(session, side, &topic)
                .or_else(|| of_newest().map(|it| (it.id, Some(it.schema))));
            if let Some((name, schema)) = found {
                // The first message of a file is often only a part of the others.
                let has_messages =
                    side == Side::Value && schema.as_ref().is_some_and(Schema::has_messages);
                let message = has_messages.then(|| of_newest()?.message).flatten();
                let example = schema.map(|it| shown(side, it.example(message.as_deref())));
                form.set(&schema_field(side), name);
                form.set(side.name(), example.unwrap_or_default());
                form.set("message", message.unwrap_or_default());
            }
        }
        form.set("example", form.exact("value").to_owned());
        Ok(())
    },
    command: |form| produce(form, form.get("topic")),
    done: "The record is written.",
    result: |form| records_url(form.get("topic")),
};

pub(super) const SEND_AGAIN: Action = Action {
    title: "Send again",
    about: About::Record,
    explanation: "Key, value and headers are copied byte for byte, also if the transaction of the record was aborted.",
    fields: &[TO_TOPIC, PARTITION, KEEPS_TIME],
    guard: Guard::None,
    // If the record cannot be read, sending the form says why.
    prepare: |session, form| {
        let record = stored(session, form).ok();
        form.set(
            "to-topic",
            record
                .map(|it| it.destination(form.get("topic")).to_owned())
                .unwrap_or_default(),
        );
        Ok(())
    },
    command: |form| {
        Ok(CommandLine::on("produce --json", form.get("to-topic"))
            .flag("now", !form.has("keeps-time"))
            .flag("repartition", !form.has("to-partition"))
            .option("partition", form.get("to-partition"))
            .reading(Input::Records(Box::new(source(form)?), None)))
    },
    done: "The record is written.",
    result: |form| records_url(form.get("to-topic")),
};

pub(super) const EDIT: Action = Action {
    title: "Edit and send",
    about: About::Record,
    explanation: "This writes a changed copy. A key or a header that is no line of text is kept as it is. The headers that \
                  describe the failure of a dead letter are left out.",
    fields: &[
        TO_TOPIC,
        KEY,
        VALUE,
        NULL,
        HEADERS,
        PARTITION,
        VALUE_SCHEMA,
        KEY_SCHEMA,
        MESSAGE,
        Field("kept", Hidden, "", ""),
    ],
    guard: Guard::None,
    prepare: fill_in_record,
    command: |form| produce(form, form.get("to-topic")),
    done: "The record is written.",
    result: |form| records_url(form.get("to-topic")),
};

fn schema_field(side: Side) -> String {
    format!("{}-schema", side.name())
}

/// JSON as its field shows it. That of the key has one line.
fn shown(side: Side, json: String) -> String {
    indent(&json)
        .filter(|_| side == Side::Value)
        .unwrap_or(json)
}

/// The latest schema of a topic's usual subject, with its name for the form. If the registry does not answer, the topic
/// may have one, so the form then fails rather than writing plain JSON.
fn of_subject(session: &Session, side: Side, topic: &str) -> Option<(String, Option<Schema>)> {
    let registry = session.schemas.as_ref()?;
    let subject = side.subject(topic);
    let latest = registry.look_up(&format!("{}/{LATEST}", versions_path(subject.as_str())));
    if latest
        .as_ref()
        .is_err_and(|it| is_of_record(it) && it.code != Code::Forbidden)
    {
        return None;
    }
    let id = latest
        .ok()
        .and_then(|it| it["id"].as_i64()?.try_into().ok());
    Some((
        LATEST.to_owned(),
        id.and_then(|id| registry.schema(SchemaId::Id(id), &subject).ok()),
    ))
}

/// Whether the registry says that the schema with this id is not in `subject`.
fn lacks_schema(session: &Session, subject: &Subject, id: &str) -> bool {
    let path = format!("/schemas/ids/{id}/subjects?deleted=true");
    let subjects = session
        .schemas
        .as_ref()
        .and_then(|it| it.look_up(&path).ok());
    let subjects = subjects.as_ref().and_then(Value::as_array);
    subjects.is_some_and(|all| all.iter().all(|it| it != subject.as_str()))
}

/// A key or value that its schema has decoded.
struct Decoded {
    /// As the field of the schema takes it.
    id: String,
    schema: Schema,
    json: String,
    message: Option<String>,
}

fn decoded(session: &Session, record: &StoredRecord, side: Side, topic: &str) -> Option<Decoded> {
    let registry = session.schemas.as_ref()?;
    let (named, payload) = record.payload(side)?;
    let subject: Subject = side.subject(topic);
    let schema = registry.schema(named, &subject).ok()?;
    let id = match named {
        SchemaId::Id(id) => id.into(),
        SchemaId::Guid(guid) => registry
            .look_up(&format!("/schemas/guids/{guid}/ids"))
            .ok()?[0]["id"]
            .as_i64()?,
    };
    Some(Decoded {
        id: id.to_string(),
        json: schema.decode(&payload).ok()?,
        message: schema.message_name(&payload),
        schema,
    })
}

/// The command that prints the record of a form.
fn source(form: &Values) -> Result<CommandLine, String> {
    let number = |name| {
        (form.get(name).parse::<u64>()).map_err(|_| format!("the {name} of the record is missing"))
    };
    Ok(
        CommandLine::on("consume --json --uncommitted", form.get("topic"))
            .option("partition", number("partition")?)
            .option("from", number("offset")?)
            .option("until", number("offset")?.saturating_add(1)),
    )
}

fn stored(session: &Session, form: &Values) -> Result<StoredRecord, String> {
    let record = session.first_record(&source(form)?)?;
    record.ok_or_else(|| "there is no record at this offset any more".to_owned())
}

/// Whether a field of one line shows a text, and sends it back unchanged.
fn is_line(text: &str) -> bool {
    !text.is_empty() && text == text.trim() && !text.contains(char::is_control)
}

/// Puts the stored record into the form. What no field can show is in `kept`, as members for `ottla produce --json`.
fn fill_in_record(session: &Session, form: &mut Values) -> Result<(), String> {
    let record = stored(session, form)?;
    let topic = form.get("topic").to_owned();
    if record.0.to_string().len() > MAX_EDITED {
        return Err(format!(
            "a record with more than {} MiB cannot be edited here",
            MAX_EDITED >> 20
        ));
    }
    let destination = record.destination(&topic);
    let mut kept = json!({});
    form.set("to-topic", destination);
    for side in Side::BOTH {
        let name = side.name();
        let text = record.0[side.name()].as_str();
        if let Some(decoded) = decoded(session, &record, side, record.origin().unwrap_or(&topic)) {
            form.set(name, shown(side, decoded.json));
            let is_foreign = lacks_schema(session, &side.subject(destination), &decoded.id);
            let latest = is_foreign
                .then(|| of_subject(session, side, destination))
                .flatten();
            form.set(
                &schema_field(side),
                latest.map_or(decoded.id, |(name, _)| name),
            );
            form.set(
                "message",
                decoded
                    .message
                    .filter(|_| side == Side::Value)
                    .unwrap_or_default(),
            );
            continue;
        }
        let is_editable = |text: &&str| match side {
            Side::Key => is_line(text),
            Side::Value => !text.contains(|it: char| it.is_control() && !"\t\n\r".contains(it)),
        };
        match (text.filter(is_editable), record.part(side), side) {
            (Some(text), ..) => form.set(name, text),
            (None, None, _) => {}
            (None, Some(_), Side::Key) => {
                let field = if text.is_some() { "key" } else { "keyBase64" };
                kept[field] = record.0[field].clone();
                continue;
            }
            (None, Some(_), Side::Value) => {
                return Err(
                    "the value is no text, and no known schema can read it, so it cannot be edited"
                        .to_owned(),
                );
            }
        }
        // A dead letter often is one because it lacks the schema of its topic.
        if let Some((name, _)) = of_subject(session, side, destination) {
            form.set(&schema_field(side), name);
        }
    }
    form.set(
        "null",
        if record.part(Side::Value).is_none() {
            "on"
        } else {
            ""
        },
    );
    let mut lines = String::new();
    let mut others = Vec::new();
    for header in record.own_headers() {
        match (header["key"].as_str(), header["value"].as_str()) {
            (Some(key), Some(value)) if is_line(key) && is_line(value) && !key.contains('=') => {
                lines += &format!("{key}={value}\n")
            }
            _ => others.push(header.clone()),
        }
    }
    if !others.is_empty() {
        kept["headers"] = others.into();
    }
    form.set("headers", lines);
    form.set("kept", kept);
    Ok(())
}

/// The command that writes what is typed into a form.
fn produce(form: &Values, topic: &str) -> Result<CommandLine, String> {
    if form.has("null") && form.has("value") && form.exact("value") != form.exact("example") {
        return Err("type a value or choose null, but not both".to_owned());
    }
    let kept = serde_json::from_str::<Value>(form.get("kept")).unwrap_or_default();
    let member = |name: &str| kept.get(name).map(|value| format!(r#""{name}":{value}"#));
    let has_key = !form.exact("key").is_empty();
    let value = json_of(form, Side::Value, form.has("null"))?;
    let key = match member("key")
        .or_else(|| member("keyBase64"))
        .filter(|_| !has_key)
    {
        Some(key) => key,
        None => format!(r#""key":{}"#, json_of(form, Side::Key, !has_key)?),
    };
    let headers = member("headers")
        .map(|it| format!(",{it}"))
        .unwrap_or_default();
    Ok(CommandLine::on("produce --json", topic)
        .options("header", form.pairs("headers")?.iter().map(joined))
        .option("partition", form.get("to-partition"))
        .option("key-schema", form.get("key-schema"))
        .option("value-schema", form.get("value-schema"))
        .option(
            "message",
            if form.has("value-schema") {
                form.get("message")
            } else {
                ""
            },
        )
        .reading(Input::Text(format!(
            r#"{{{key},"value":{value}{headers}}}"#
        ))))
}

/// The key or the value of a record for `ottla produce --json`: a string, or the typed JSON if it has a schema.
fn json_of(form: &Values, side: Side, is_null: bool) -> Result<String, String> {
    let text = form.exact(side.name());
    if is_null {
        return Ok("null".to_owned());
    }
    if !form.has(&schema_field(side)) {
        return Ok(Value::from(text).to_string());
    }
    serde_json::from_str::<Value>(text)
        .map_err(|error| format!("with a schema, the {} must be JSON: {error}", side.name()))?;
    // The text is kept, because parsing rounds long numbers.
    Ok(text.replace(['\n', '\t'], " "))
}
