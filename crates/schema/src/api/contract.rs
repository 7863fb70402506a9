//! The metadata and the rules that a new version gets: those of its request or else of its predecessor, between the
//! defaults and the overrides of the config. Rules can demand encryption, so a request that omits them does not drop them.

use std::collections::HashMap;

use super::call::Call;
use crate::definition::Definition;
use crate::equality::VERSION_PROPERTY;
use crate::json::{Json, object};
use crate::record::Setting;
use crate::subject::Subject;

impl Call<'_> {
    /// Whether the config of a subject has defaults or overrides.
    pub(super) fn has_contract_config(&self, subject: &Subject) -> bool {
        [
            "defaultMetadata",
            "overrideMetadata",
            "defaultRuleSet",
            "overrideRuleSet",
        ]
        .iter()
        .any(|name| {
            !self
                .state
                .effective(Setting::Config, subject, name)
                .is_null()
        })
    }

    /// Returns whether a new version has to record its number. The number of its predecessor is not inherited.
    pub(super) fn complete_contract(&self, subject: &Subject, definition: &mut Definition) -> bool {
        let has_number = |it: &Definition| !it.metadata["properties"][VERSION_PROPERTY].is_null();
        let is_number_given = has_number(definition);
        let previous = self.state.live(subject).next().map(|it| &it.definition);
        for (own, inherited, name) in [
            (
                &mut definition.metadata,
                previous.map(|it| &it.metadata),
                "Metadata",
            ),
            (
                &mut definition.rule_set,
                previous.map(|it| &it.rule_set),
                "RuleSet",
            ),
        ] {
            let [below, above] = ["default", "override"].map(|it| {
                self.state
                    .effective(Setting::Config, subject, &format!("{it}{name}"))
            });
            let specific = inherited.filter(|_| own.is_null()).unwrap_or(own);
            *own = merged(&merged(below, specific), above).sorted();
        }
        let is_numbered = has_number(definition);
        if is_numbered && !is_number_given {
            let others = definition.metadata["properties"].without(&[VERSION_PROPERTY]);
            definition.metadata.set("properties", others);
        }
        is_numbered
    }
}

/// Put the number of a version into its metadata, which gives it an id of its own.
pub(super) fn record_number(definition: &mut Definition, number: i32) {
    let properties = object([(VERSION_PROPERTY, number.to_string().into())]);
    definition.metadata =
        merged(&definition.metadata, &object([("properties", properties)])).sorted();
}

/// Merges two metadata or two rule sets.
fn merged(below: &Json, above: &Json) -> Json {
    merged_to(2, below, above)
}

/// `above` wins. Within `depth` levels, members of objects and rules in lists are told apart by their names.
fn merged_to(depth: u8, below: &Json, above: &Json) -> Json {
    match (below, above) {
        (_, Json::Null) => below.clone(),
        _ if depth == 0 => above.clone(),
        (Json::Object(old), Json::Object(new)) => {
            let mut all: HashMap<_, _> = old.iter().cloned().collect();
            for (name, value) in new {
                let entry = all.entry(name.clone()).or_default();
                *entry = merged_to(depth - 1, entry, value);
            }
            Json::Object(all.into_iter().collect())
        }
        (Json::Array(old), Json::Array(new)) => {
            let name = |item: &Json| item.get("name").unwrap_or(item).to_string();
            let last: HashMap<_, _> = old.iter().chain(new).map(name).zip(0..).collect();
            let kept = old
                .iter()
                .chain(new)
                .zip(0..)
                .filter(|(item, index)| last[&name(item)] == *index);
            kept.map(|(item, _)| item.clone()).collect()
        }
        _ => above.clone(),
    }
}
