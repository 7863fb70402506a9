//! Puts the records that the registry writes into words, for the events of the cluster. No event has the text of a schema.

use std::collections::BTreeSet;

use ottla_schema::Record;
use ottla_telemetry::events::words::quoted;
use ottla_telemetry::events::{Action, NewEvent};
use serde_json::Value;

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
    let settings = |path: &str| {
        let subject = ottla_client::schema_registry::escaped(subject.unwrap_or_default());
        changed_settings(
            &whose,
            [
                before(&format!("/{path}/{subject}")).as_ref(),
                value.as_ref(),
            ],
        )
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
        ("CONFIG", _) => return settings("config"),
        ("MODE", _) => return settings("mode"),
        _ => return None,
    };
    Some(NewEvent::new(Action::SchemaChanged, &text))
}

/// The members in which a config or a mode differs before and after, if any. Rules and metadata are only named.
fn changed_settings(whose: &str, states: [Option<&Value>; 2]) -> Option<NewEvent> {
    let objects = states.into_iter().flatten().filter_map(Value::as_object);
    let members: BTreeSet<_> = objects.flat_map(|it| it.keys()).collect();
    let (mut changes, mut values) = (Vec::new(), [None, None]);
    for member in members.into_iter().filter(|it| *it != "subject") {
        let both = states.map(|it| it?.get(member).filter(|it| !it.is_null()));
        if both[0] == both[1] {
            continue;
        }
        values = both.map(|it| {
            Some(match it? {
                Value::String(text) => text.clone(),
                Value::Array(_) | Value::Object(_) => "...".to_owned(),
                other => other.to_string(),
            })
        });
        let [from, to] = values
            .each_ref()
            .map(|it| it.as_deref().map_or("the default".to_owned(), quoted));
        let what = quoted(member.trim_end_matches("Level"));
        changes.push(format!("the {what} of {whose} from {from} to {to}"));
    }
    let event = NewEvent::new(
        Action::SchemaChanged,
        &format!("changed {}", changes.join(", and ")),
    );
    match changes.len() {
        0 => None,
        1 => Some(event.values(values[0].as_deref(), values[1].as_deref())),
        _ => Some(event),
    }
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
        assert_eq!(
            said(
                json!({"keytype": "CONFIG", "subject": "a"}),
                json!({"subject": "a", "compatibilityLevel": "FULL", "alias": "b"})
            ),
            "changed the alias of subject a from the default to b"
        );
        assert_eq!(said(json!({"keytype": "NOOP"}), json!({})), "");
    }
}
