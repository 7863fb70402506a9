//! Prints an Avro schema as Java's `Schema.toString` does. The guid of a schema is a hash of this text.

use super::parse::primitive;
use super::{Avro, Field, Kind, Type, TypeId, split_name};
use crate::comparison::{Fault, require};
use crate::json::{Json, object};
use crate::limits::MAX_DEPTH;

struct Printer<'a> {
    types: &'a [Type],
    /// The types for which the name is enough.
    is_known: Vec<bool>,
    is_normalized: bool,
}

impl Avro {
    pub(crate) fn print(&self, is_normalized: bool) -> Result<String, Fault> {
        self.print_with(
            self.types.iter().map(|it| it.is_imported).collect(),
            is_normalized,
        )
    }

    /// The text with the definitions of the imported types in it.
    pub(crate) fn resolved(&self, is_normalized: bool) -> Result<String, Fault> {
        self.print_with(vec![false; self.types.len()], is_normalized)
    }

    fn print_with(&self, is_known: Vec<bool>, is_normalized: bool) -> Result<String, Fault> {
        let mut printer = Printer {
            types: &self.types,
            is_known,
            is_normalized,
        };
        Ok(printer.print(self.root, "", 0)?.to_string())
    }
}

impl Printer<'_> {
    /// `depth` counts the levels of JSON.
    fn print(&mut self, id: TypeId, space: &str, depth: usize) -> Result<Json, Fault> {
        require!(
            depth < MAX_DEPTH,
            "it is nested more than {MAX_DEPTH} levels deep"
        );
        let it = &self.types[id];
        if it.is_named() && std::mem::replace(&mut self.is_known[id], true) {
            return Ok(relative(&it.name, space).into());
        }
        let (own_space, simple) = split_name(&it.name);
        let named = |word: &str| {
            let namespace = (own_space != space).then_some(own_space);
            object([
                ("type", word.into()),
                ("name", simple.into()),
                ("namespace", namespace.into()),
                ("doc", it.doc.clone().into()),
            ])
        };
        let word = Json::from(it.name.as_str());
        let json = match &it.kind {
            Kind::Union(branches) => {
                return branches
                    .iter()
                    .map(|it| self.print(*it, space, depth + 1))
                    .collect();
            }
            Kind::Array(items) => object([
                ("type", word),
                ("items", self.print(*items, space, depth + 1)?),
            ]),
            Kind::Map(values) => object([
                ("type", word),
                ("values", self.print(*values, space, depth + 1)?),
            ]),
            Kind::Record(record) => {
                let fields = record
                    .fields
                    .iter()
                    .map(|it| self.field(it, own_space, depth + 3));
                let fields = fields.collect::<Result<_, _>>()?;
                named(if record.is_error { "error" } else { "record" })
                    .and(object([("fields", fields)]))
            }
            Kind::Enum(values) => named("enum").and(object([
                ("symbols", values.symbols.iter().cloned().collect()),
                ("default", values.default.clone().into()),
            ])),
            Kind::Fixed(size) => {
                named("fixed").and(object([("size", Json::Number(size.to_string()))]))
            }
            _ if it.properties.members().is_empty() => return Ok(word),
            _ => object([("type", word)]),
        };
        let aliases = it
            .aliases
            .iter()
            .map(|alias| relative(alias, own_space).to_owned());
        Ok(json
            .and(self.value(&it.properties))
            .and(self.aliases(aliases.collect())))
    }

    fn field(&mut self, field: &Field, space: &str, depth: usize) -> Result<Json, Fault> {
        let of_type = self.print(field.of_type, space, depth)?;
        let mut json = object([
            ("name", field.name.clone().into()),
            ("type", of_type),
            ("doc", field.doc.clone().into()),
        ]);
        if let Some(default) = &field.default {
            json.set("default", self.value(default));
        }
        let order = object([("order", field.order.clone().into())]);
        Ok(json
            .and(order)
            .and(self.aliases(field.aliases.clone()))
            .and(self.value(&field.properties)))
    }

    fn aliases(&self, mut names: Vec<String>) -> Json {
        if self.is_normalized {
            names.sort();
        }
        object([(
            "aliases",
            (!names.is_empty()).then(|| Json::from_iter(names)).into(),
        )])
    }

    fn value(&self, json: &Json) -> Json {
        let mut json = if self.is_normalized {
            json.sorted()
        } else {
            json.clone()
        };
        respell_numbers(&mut json);
        json
    }
}

/// How a type is named within the namespace `space`.
fn relative<'a>(name: &'a str, space: &str) -> &'a str {
    let (own_space, simple) = split_name(name);
    let is_keyword = primitive(simple).is_some()
        || matches!(
            simple,
            "record" | "enum" | "array" | "map" | "union" | "fixed"
        );
    if own_space == space && !is_keyword {
        simple
    } else {
        name
    }
}

/// Write fractions as Java's `Double.toString` does.
fn respell_numbers(json: &mut Json) {
    match json {
        Json::Array(items) => items.iter_mut().for_each(respell_numbers),
        Json::Object(members) => members.iter_mut().for_each(|(_, it)| respell_numbers(it)),
        Json::Number(digits) if digits == "-0" => *digits = "0".to_owned(),
        Json::Number(digits) if digits.contains(['.', 'e', 'E']) => {
            let number: f64 = digits.parse().unwrap_or_default();
            *digits = match format!("{number:E}") {
                _ if number == 0.0 || (1e-3..1e7).contains(&number.abs()) => format!("{number:?}"),
                scientific if scientific.contains('.') => scientific,
                scientific => scientific.replace('E', ".0E"),
            };
        }
        _ => {}
    }
}
