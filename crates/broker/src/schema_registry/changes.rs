//! Puts the records that the registry writes into words, for the events of the cluster. No event has the text of a schema.

use ottla_schema::Record;
use serde_json::Value;

use crate::telemetry::events::words::quoted;
use crate::telemetry::events::{Action, NewEvent};

/// The event of a record, unless that is only bookkeeping. `before` gets a path of the API from the earlier state.
pub(super) fn event(record: &Record, before: &dyn Fn(&str) -> Option<Value>) -> Option<NewEvent> {
    let key: Value = serde_json::from_str(&record.key).ok()?;
    let value = record
        .value
        .as_deref()
        .and_then(|it| serde_json::from_str::<Value>(it).ok());
    let subject = key["subject"].as_str();
    let whose = subject.map_or("the registry".to_owned(), |it| {
        format!("subject {}", quoted(it))
    });
    let setting = |what: &str, path: &str, member: &str| {
        let subject = crate::client::schema_registry::escaped(subject.unwrap_or_default());
        let old = before(&format!("/{path}/{subject}"));
        let [old, new] = [&old, &value].map(|it| it.as_ref()?[member].as_str());
        let [from, to] = [old, new].map(|it| it.map_or("the default".to_owned(), quoted));
        let text = format!("changed the {what} of {whose} from {from} to {to}");
        NewEvent::new(Action::SchemaChanged, &text).values(old, new)
    };
    let version = &key["version"];
    let text = match (key["keytype"].as_str()?, &value) {
        ("SCHEMA", None) => format!("permanently deleted version {version} of {whose}"),
        ("SCHEMA", Some(it)) if it["deleted"] == true => {
            format!("deleted version {version} of {whose}")
        }
        ("SCHEMA", Some(it)) => format!(
            "registered schema {} as version {version} of {whose}",
            it["id"]
        ),
        ("DELETE_SUBJECT", Some(_)) => format!("deleted {whose}"),
        ("CONFIG", _) => return Some(setting("compatibility", "config", "compatibilityLevel")),
        ("MODE", _) => return Some(setting("mode", "mode", "mode")),
        _ => return None,
    };
    Some(NewEvent::new(Action::SchemaChanged, &text))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changes_are_named_without_their_schemas() {
        let said = |key: Value, value: Value| {
            let record = Record {
                key: key.to_string(),
                value: (!value.is_null()).then(|| value.to_string()),
            };
            let before =
                |path: &str| (path == "/config/a").then(|| json!({"compatibilityLevel": "FULL"}));
            event(&record, &before)
                .map(|it| it.text().to_owned())
                .unwrap_or_default()
        };
        let version = json!({"keytype": "SCHEMA", "subject": "a", "version": 2});
        assert_eq!(
            said(
                version.clone(),
                json!({"id": 7, "schema": "\"int\"", "deleted": false})
            ),
            "registered schema 7 as version 2 of subject a"
        );
        assert_eq!(
            said(version, Value::Null),
            "permanently deleted version 2 of subject a"
        );
        assert_eq!(
            said(
                json!({"keytype": "CONFIG", "subject": "a"}),
                json!({"compatibilityLevel": "NONE"})
            ),
            "changed the compatibility of subject a from FULL to NONE"
        );
        assert_eq!(said(json!({"keytype": "NOOP"}), json!({})), "");
    }
}
