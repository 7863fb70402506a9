//! A schema as it is registered. Equal definitions have one id in all subjects of a context.

use std::collections::HashSet;
use std::sync::Arc;

use md5::{Digest, Md5};
use uuid::Uuid;

use crate::error::{Code, Error};
use crate::json::{Json, object};
use crate::limits::{MAX_DEPTH, MAX_REFERENCED_BYTES, MAX_REFERENCES};
use crate::schema::{Format, Schema};
use crate::subject::Subject;

/// The text of a schema with its references, metadata and rules. `equality.rs` decides when two are equal.
#[derive(Clone, Debug)]
pub struct Definition {
    /// Another registry may have stored a format that this one does not have.
    pub(crate) format: String,
    pub(crate) text: String,
    pub(crate) references: Vec<Reference>,
    /// Null if there are none. Only clients interpret these two.
    pub(crate) metadata: Json,
    pub(crate) rule_set: Json,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reference {
    /// What the text calls the other schema: a type, a file or a URL.
    pub(crate) name: String,
    /// Without a context, it is in that of the schema with the reference.
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// Finds a version of a subject.
type Lookup<'a> = &'a dyn Fn(&Subject, i32) -> Result<Arc<Definition>, Error>;

/// The members of a record or a request that make up a definition.
pub(crate) const MEMBERS: [&str; 5] = ["schemaType", "references", "metadata", "ruleSet", "schema"];

impl Definition {
    /// The definition in a request or an answer of the API.
    pub fn from_body(body: &[u8]) -> Result<Self, Error> {
        Self::from_json(&Json::parse(body).map_err(Error::invalid_schema)?)
    }

    pub(crate) fn from_json(json: &Json) -> Result<Self, Error> {
        for name in MEMBERS {
            let fits = matches!(
                (name, &json[name]),
                (_, Json::Null)
                    | ("schemaType" | "schema", Json::Text(_))
                    | ("references", Json::Array(_))
                    | ("metadata" | "ruleSet", Json::Object(_))
            );
            if !fits {
                return Err(Error::invalid_schema(format!(
                    "\"{name}\" has the wrong type. \"schema\" must be a string, even if the schema itself is JSON"
                )));
            }
        }
        let references = json["references"].items().iter().map(|it| {
            let (name, subject) = (
                it["name"].text()?.to_owned(),
                it["subject"].text()?.to_owned(),
            );
            Some(Reference {
                name,
                subject,
                version: it["version"].number()?,
            })
        });
        let references: Option<_> = references.collect();
        let format = json["schemaType"].text().filter(|it| !it.is_empty());
        Ok(Self {
            format: format.unwrap_or(Format::Avro.name()).to_ascii_uppercase(),
            text: json["schema"].text().unwrap_or_default().to_owned(),
            references: references.ok_or_else(|| {
                Error::invalid_schema("a reference needs a name, a subject and a version")
            })?,
            metadata: json["metadata"].sorted(),
            rule_set: json["ruleSet"].sorted(),
        })
    }

    pub(crate) fn to_json(&self) -> Json {
        let references = self.references.iter().map(|it| {
            object([
                ("name", it.name.clone().into()),
                ("subject", it.subject.clone().into()),
                ("version", it.version.into()),
            ])
        });
        object([
            (
                "schemaType",
                Some(self.format.as_str())
                    .filter(|it| *it != Format::Avro.name())
                    .into(),
            ),
            (
                "references",
                (!self.references.is_empty())
                    .then(|| Json::from_iter(references))
                    .into(),
            ),
            ("metadata", self.metadata.clone()),
            ("ruleSet", self.rule_set.clone()),
            ("schema", self.text.clone().into()),
        ])
    }

    pub(crate) fn has_contract(&self) -> bool {
        !self.metadata.is_null() || !self.rule_set.is_null()
    }

    /// The guid of a new schema. Without metadata and rules, it is the same as in Confluent's registry.
    pub fn hash(&self) -> Uuid {
        let mut hash = Md5::new_with_prefix(&self.text);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        if self.has_contract() {
            hash.update(format!("{}{}", self.metadata, self.rule_set));
        }
        Uuid::from_bytes(hash.finalize().into())
    }

    /// An estimate of the memory that it takes, in bytes.
    pub(crate) fn footprint(&self) -> usize {
        let references = self
            .references
            .iter()
            .map(|it| 256 + it.name.len() + 2 * it.subject.len());
        self.format.len()
            + self.text.len()
            + references.sum::<usize>()
            + self.metadata.footprint()
            + self.rule_set.footprint()
    }

    /// The versions that it refers to, if it is in `context`.
    pub(crate) fn targets<'a>(
        &'a self,
        context: &'a str,
    ) -> impl Iterator<Item = (Subject, i32)> + 'a {
        self.references
            .iter()
            .map(move |it| (Subject::in_context(context, &it.subject), it.version))
    }

    /// Parse it in `context`, with all schemas that it refers to.
    pub fn parse(&self, context: &str, lookup: Lookup<'_>) -> Result<Schema, Error> {
        let unknown = || {
            Error::invalid_schema(format!(
                "schemaType must be AVRO, JSON or PROTOBUF, not {}",
                self.format
            ))
        };
        let format = Format::named(&self.format).ok_or_else(unknown)?;
        let mut imports = Imports::default();
        imports.collect(self, context, lookup)?;
        let texts: Vec<_> = imports
            .found
            .iter()
            .map(|(name, it)| (name.as_str(), it.text.as_str()))
            .collect();
        Schema::parse(format, &self.text, &texts)
    }
}

/// The schemas that a definition refers to. Each comes after those that it needs.
#[derive(Default)]
struct Imports {
    found: Vec<(String, Arc<Definition>)>,
    names: HashSet<String>,
    /// The versions whose references are being collected.
    path: Vec<(Subject, i32)>,
    bytes: usize,
}

impl Imports {
    fn collect(
        &mut self,
        definition: &Definition,
        context: &str,
        lookup: Lookup<'_>,
    ) -> Result<(), Error> {
        // If two references have the same name, the nearer one wins.
        let references = definition
            .references
            .iter()
            .map(|it| (&it.name, self.names.insert(it.name.clone())));
        for ((name, is_new), target) in references
            .collect::<Vec<_>>()
            .into_iter()
            .zip(definition.targets(context))
        {
            if self.path.contains(&target) {
                return Err(Error::invalid_schema(format!(
                    "the reference {name} is circular"
                )));
            }
            if !is_new {
                continue;
            }
            let imported = lookup(&target.0, target.1)?;
            self.bytes += imported.text.len();
            if self.names.len() > MAX_REFERENCES
                || self.bytes > MAX_REFERENCED_BYTES
                || self.path.len() >= MAX_DEPTH
            {
                return Err(Code::TooLarge.because(format!(
                    "A schema can refer to {MAX_REFERENCES} others, with {} MiB of text and {MAX_DEPTH} levels of references",
                    MAX_REFERENCED_BYTES >> 20
                )));
            }
            if imported.format != definition.format {
                return Err(Error::invalid_schema(format!(
                    "the reference {name} has the type {}",
                    imported.format
                )));
            }
            self.path.push(target.clone());
            self.collect(&imported, target.0.context(), lookup)?;
            self.path.pop();
            self.found.push((name.clone(), imported));
        }
        Ok(())
    }
}
