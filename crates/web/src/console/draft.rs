//! The record that a form describes. What the user has not changed is taken from the stored record, and not from the form,
//! because neither a browser nor a schema returns the same bytes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_client::schema_decoder::Side;
use serde_json::Value;

use super::command_line::{CommandLine, Input};
use super::digest::digest;
use super::fields::{MAX_ITEMS, Values};
use super::stored_record::StoredRecord;
use super::{header_lines, line_ends};

/// The value with the record that is edited. It is read for each request, and is no field.
pub(super) const STORED: &str = "stored";
/// The most that a browser may have to send for a value, and for the key or the headers. Together they fit into a form.
const MAX_VALUE: usize = 3 << 20;
const MAX_OTHERS: usize = 400 << 10;

pub(super) struct Draft {
    pub(super) stored: Option<StoredRecord>,
    pub(super) key: Part,
    pub(super) value: Part,
    headers: Vec<Value>,
}

/// A key or a value.
pub(super) enum Part {
    Null,
    Bytes(Vec<u8>),
    /// To be encoded with the schema that the form names.
    Json(String),
}

pub(super) fn schema_field(side: Side) -> &'static str {
    ["key-schema", "value-schema"][side as usize]
}

/// Also the option of `ottla produce`.
pub(super) fn message_field(side: Side) -> &'static str {
    ["key-message", "message"][side as usize]
}

/// Whether the field of `side` can show `text`, and a browser can send it back.
pub(super) fn can_show(side: Side, text: &str) -> bool {
    match side {
        Side::Key => !text.contains(char::is_control) && sent_size(text) <= MAX_OTHERS,
        Side::Value => {
            let is_hidden = |it: char| it.is_control() && !"\t\n\r".contains(it);
            !text.contains(is_hidden) && sent_size(text) <= MAX_VALUE
        }
    }
}

fn sent_size(text: &str) -> usize {
    let size = |byte: u8| match byte {
        b'\n' | b'\r' => "%0D%0A".len(),
        _ if byte.is_ascii_alphanumeric() || byte == b' ' => 1,
        _ => "%00".len(),
    };
    text.bytes().map(size).sum()
}

/// The headers of a record from `topic` as their field shows them. `None` if it cannot.
pub(super) fn shown_headers(record: &StoredRecord, topic: &str) -> Option<String> {
    let (own, _) = record.own_and_failure_headers(topic);
    let lines = String::from_iter(own.iter().map(header_lines::line));
    (own.len() <= MAX_ITEMS && sent_size(&lines) <= MAX_OTHERS).then_some(lines)
}

/// Notes that the fields of `side` now stand for the stored bytes.
pub(super) fn mark_untouched(form: &mut Values, side: Side) {
    form.set(
        &format!("untouched-{}", side.name()),
        fingerprint(form, side),
    );
}

pub(super) fn is_untouched(form: &Values, side: Side) -> bool {
    form.get(&format!("untouched-{}", side.name())) == fingerprint(form, side)
}

fn fingerprint(form: &Values, side: Side) -> String {
    let text = form.exact(side.name());
    let encoding = [schema_field(side), message_field(side)].map(|it| form.get(it));
    digest((text, (!text.is_empty()).then_some(encoding))).to_string()
}

impl Draft {
    pub(super) fn from_values(form: &Values) -> Result<Self, String> {
        let stored = serde_json::from_str(form.get(STORED))
            .ok()
            .map(StoredRecord);
        let original = |side| stored.as_ref().and_then(|it| it.part(side));
        let is_kept = |side| stored.is_some() && is_untouched(form, side);
        let key = match original(Side::Key) {
            Some(bytes) if is_kept(Side::Key) => Part::Bytes(bytes),
            _ if form.exact("key").is_empty() => Part::Null,
            _ => typed(form, Side::Key, None)?,
        };
        let is_typed = form.has("value")
            && form.exact("value") != form.exact("example")
            && !is_kept(Side::Value);
        let value = match original(Side::Value) {
            _ if form.has("null") && is_typed => {
                return Err("type a value or choose null, but not both".to_owned());
            }
            _ if form.has("null") => Part::Null,
            Some(bytes) if is_kept(Side::Value) => Part::Bytes(bytes),
            original => typed(form, Side::Value, original.as_deref())?,
        };
        let headers = headers(form, stored.as_ref())?;
        Ok(Self {
            stored,
            key,
            value,
            headers,
        })
    }

    /// The command that writes it to `topic`.
    pub(super) fn command(&self, form: &Values, topic: &str) -> CommandLine {
        let mut line = CommandLine::on("produce --json", topic);
        let mut members = Vec::new();
        for (side, part) in [(Side::Key, &self.key), (Side::Value, &self.value)] {
            members.push(part.member(side.name()));
            if matches!(part, Part::Json(_)) {
                for option in [schema_field(side), message_field(side)] {
                    line = line.option(option, form.get(option));
                }
            }
        }
        if !self.headers.is_empty() {
            members.push(format!(r#""headers":{}"#, Value::from(&self.headers[..])));
        }
        let timestamp = self
            .stored
            .as_ref()
            .and_then(|it| it.0["timestamp"].as_i64());
        let timestamp = timestamp.filter(|_| form.has("keeps-time"));
        members.extend(timestamp.map(|it| format!(r#""timestamp":{it}"#)));
        line.reading(Input::Text(format!("{{{}}}", members.join(","))))
    }
}

impl Part {
    /// As a member of a record for `ottla produce --json`.
    fn member(&self, name: &str) -> String {
        match self {
            Self::Null => format!(r#""{name}":null"#),
            Self::Json(json) => format!(r#""{name}":{json}"#),
            Self::Bytes(bytes) => match str::from_utf8(bytes) {
                Ok(text) => format!(r#""{name}":{}"#, Value::from(text)),
                Err(_) => format!(r#""{name}Base64":"{}""#, STANDARD.encode(bytes)),
            },
        }
    }
}

/// What is typed into the field of `side`, in place of `original`.
fn typed(form: &Values, side: Side, original: Option<&[u8]>) -> Result<Part, String> {
    let text = form.exact(side.name());
    if !form.has(schema_field(side)) {
        let original = original.and_then(|it| str::from_utf8(it).ok());
        let original = original.filter(|it| can_show(side, it)).unwrap_or_default();
        return Ok(Part::Bytes(
            line_ends::restored(original, text).into_bytes(),
        ));
    }
    serde_json::from_str::<Value>(text)
        .map_err(|error| format!("with a schema, the {} must be JSON: {error}", side.name()))?;
    // The text is kept, because parsing rounds long numbers.
    Ok(Part::Json(text.replace(['\n', '\t'], " ")))
}

fn headers(form: &Values, stored: Option<&StoredRecord>) -> Result<Vec<Value>, String> {
    let lines = form.list("headers", &['\n'])?.into_iter();
    let typed = lines
        .map(header_lines::parse)
        .collect::<Result<Vec<_>, _>>()?;
    let Some(stored) = stored else {
        return Ok(typed);
    };
    let topic = form.get("topic");
    let (own, of_failure) = stored.own_and_failure_headers(topic);
    let headers = if shown_headers(stored, topic).is_some() {
        typed
    } else {
        [own.clone(), typed].concat()
    };
    // A letter that stays among the dead ones still needs its origin.
    if !form.has("keeps-failure") && form.get("to-topic") != topic {
        return Ok(headers);
    }
    Ok(if headers == own {
        stored.headers().to_vec()
    } else {
        [headers, of_failure].concat()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The options and the record of a form for `stored`, which shows `shown` and then gets `changes`.
    fn sent(stored: &Value, shown: &[(&str, &str)], changes: &[(&str, &str)]) -> (usize, Value) {
        let mut form = Values::default();
        form.set(STORED, stored);
        form.set("topic", "dlq");
        form.set("to-topic", "t");
        let headers = shown_headers(&StoredRecord(stored.clone()), "dlq");
        form.set("headers", headers.unwrap_or_default());
        shown.iter().for_each(|(name, text)| form.set(name, text));
        Side::BOTH
            .into_iter()
            .for_each(|side| mark_untouched(&mut form, side));
        changes.iter().for_each(|(name, text)| form.set(name, text));
        let line = Draft::from_values(&form).unwrap().command(&form, "t");
        let Input::Text(text) = &line.input else {
            panic!("{line}");
        };
        (line.options.len(), serde_json::from_str(text).unwrap())
    }

    #[test]
    fn only_a_changed_part_is_encoded() {
        let stored = json!({"keyBase64": "AP8=", "value": "a\r\nb"});
        let shown = [("key", "7"), ("key-schema", "1"), ("value", "a\nb")];
        assert_eq!(sent(&stored, &shown, &[]), (0, stored.clone()));
        assert_eq!(
            sent(&stored, &shown, &[("value", "a\nc")]),
            (0, json!({"keyBase64": "AP8=", "value": "a\r\nc"}))
        );
        for change in [("key", " 7"), ("key-schema", "2")] {
            let expected = (1, json!({"key": 7, "value": "a\r\nb"}));
            assert_eq!(sent(&stored, &shown, &[change]), expected);
        }
    }

    #[test]
    fn empty_and_null_stay_apart() {
        for key in [json!(""), json!(null)] {
            let stored = json!({"key": key, "value": ""});
            assert_eq!(sent(&stored, &[], &[("key-schema", "1")]).1, stored);
            let deleted = sent(&stored, &[], &[("null", "on")]).1;
            assert_eq!(deleted, json!({"key": key, "value": null}));
            assert_eq!(sent(&deleted, &[], &[]).1, stored);
        }
    }

    #[test]
    fn only_a_dead_letter_that_leaves_its_topic_loses_headers() {
        let origin = json!({"key": "x-original-topic", "value": "t"});
        let own = json!({"key": "h", "value": null});
        let record = |headers: Value| json!({"key": null, "value": "", "headers": headers});
        let letter = record(json!([origin, own]));
        assert_eq!(sent(&letter, &[], &[]).1, record(json!([own])));
        for change in [("keeps-failure", "on"), ("to-topic", "dlq")] {
            assert_eq!(sent(&letter, &[], &[change]).1, letter);
        }
        let url = json!({"key": "x-original-url", "value": "/"});
        for headers in [json!([url, own]), json!(vec![own; MAX_ITEMS + 1])] {
            assert_eq!(sent(&record(headers.clone()), &[], &[]).1, record(headers));
        }
    }
}
