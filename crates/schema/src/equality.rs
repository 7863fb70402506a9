//! When two schemas are the same.
//!
//! Clients spell metadata and rules in many ways: they leave out an empty list or send it, and state a default or not. A
//! definition is stored as it came, and compared in a normal form.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::definition::Definition;
use crate::error::Error;
use crate::json::{Json, object};
use crate::schema::Schema;
use crate::subject::Subject;

/// The property of the metadata in which Confluent's registry records the number of a version.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";

/// Equal definitions have one id. Their texts are the same byte for byte.
impl PartialEq for Definition {
    fn eq(&self, other: &Self) -> bool {
        self.format == other.format
            && self.text == other.text
            && self.references == other.references
            && Contract::new(self) == Contract::new(other)
    }
}

impl Eq for Definition {}

impl Definition {
    /// A hash that equal definitions share.
    pub(crate) fn fingerprint(&self) -> Uuid {
        let contract = Contract::new(self);
        let normal = Self {
            metadata: contract
                .metadata
                .and(object([(VERSION_PROPERTY, contract.version.into())])),
            rule_set: contract.rule_set,
            ..self.clone()
        };
        normal.hash()
    }
}

/// The metadata and the rules of a definition in their normal form.
#[derive(PartialEq)]
pub(crate) struct Contract {
    /// Without [`VERSION_PROPERTY`].
    pub(crate) metadata: Json,
    pub(crate) rule_set: Json,
    version: Option<String>,
}

impl Contract {
    pub(crate) fn new(definition: &Definition) -> Self {
        let Definition {
            metadata,
            rule_set: rules,
            ..
        } = definition;
        let properties = strings(&metadata["properties"]);
        let tags = metadata["tags"].members().iter();
        let tags = tags.map(|(path, tags)| (path.clone(), set(tags)));
        let list = |name: &str| rules[name].items().iter().map(rule).collect::<Json>();
        Self {
            metadata: object([
                ("properties", properties.without(&[VERSION_PROPERTY])),
                ("sensitive", set(&metadata["sensitive"])),
                ("tags", Json::Object(tags.collect())),
            ]),
            rule_set: with_defaults(
                rules,
                [
                    ("domainRules", list("domainRules")),
                    ("encodingRules", list("encodingRules")),
                    ("migrationRules", list("migrationRules")),
                ],
            ),
            version: properties[VERSION_PROPERTY].text().map(str::to_owned),
        }
    }

    /// Whether a request with this contract means the version `number`, which has `stored`.
    pub(crate) fn means(&self, stored: &Self, number: i32) -> bool {
        let number = stored.version.clone().unwrap_or_else(|| number.to_string());
        self.metadata == stored.metadata
            && self.rule_set == stored.rule_set
            && self.version.as_ref().is_none_or(|it| *it == number)
    }
}

fn rule(rule: &Json) -> Json {
    let or = |name: &str, default: &str| rule[name].text().unwrap_or(default).into();
    with_defaults(
        rule,
        [
            ("disabled", Json::Bool(rule["disabled"].is_true())),
            ("kind", or("kind", "TRANSFORM")),
            ("mode", or("mode", "WRITEREAD")),
            ("params", strings(&rule["params"])),
            ("tags", set(&rule["tags"])),
        ],
    )
}

/// The members of `given` that are neither null nor an empty string, with `normal` in place of those of their names.
fn with_defaults<const N: usize>(given: &Json, normal: [(&str, Json); N]) -> Json {
    let members = given.members().iter();
    let members = members.filter(|(_, value)| !value.is_null() && value.text() != Some(""));
    let others =
        Json::Object(members.cloned().collect()).without(&normal.each_ref().map(|it| it.0));
    others.and(object(normal)).sorted()
}

/// A list whose order and repetitions have no meaning.
fn set(list: &Json) -> Json {
    let items: BTreeSet<_> = list.items().iter().map(string).collect();
    items.into_iter().collect()
}

/// A map whose values are strings, although a request may give a number or a boolean.
fn strings(map: &Json) -> Json {
    let members = map.members().iter().filter(|(_, value)| !value.is_null());
    Json::Object(
        members
            .map(|(name, value)| (name.clone(), string(value).into()))
            .collect(),
    )
}

fn string(value: &Json) -> String {
    value
        .text()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Hashes of a schema's text that do not depend on its layout.
#[derive(Clone, Copy)]
pub(crate) struct NormalForm {
    /// Of the text and the references.
    referring: Uuid,
    /// Of what a client without the references sends, such as a class that Avro's compiler has generated.
    inlined: Option<Uuid>,
    has_references: bool,
    /// Whether the text is printed as this registry would print it.
    is_our_print: bool,
}

impl NormalForm {
    pub(crate) fn new(
        definition: &Definition,
        context: &str,
        schema: &Schema,
    ) -> Result<Self, Error> {
        let hash = |text, references| {
            Definition {
                format: String::new(),
                text,
                references,
                metadata: Json::Null,
                rule_set: Json::Null,
            }
            .hash()
        };
        let mut references = definition.references.clone();
        references.sort_by(|one, other| one.name.cmp(&other.name));
        for reference in &mut references {
            reference.subject = Subject::in_context(context, &reference.subject).to_string();
        }
        let has_references = !references.is_empty();
        let inlined = if has_references {
            schema.inlined()
        } else {
            None
        };
        Ok(Self {
            referring: hash(schema.comparable()?, references),
            inlined: inlined.map(|text| hash(text, Vec::new())),
            has_references,
            is_our_print: schema.text() == definition.text,
        })
    }

    /// Whether a request with this form means a `stored` schema whose text or references are spelt in another way. The
    /// layout counts unless `is_loose`, or another registry has printed the text.
    pub(crate) fn means(&self, stored: &Self, is_loose: bool) -> bool {
        if self.has_references == stored.has_references {
            self.referring == stored.referring && (is_loose || !stored.is_our_print)
        } else {
            Some(self.referring) == stored.inlined
        }
    }
}
