//! The routes that read subjects and schemas. Lists leave out what the client may not read.

use std::collections::BTreeSet;

use super::call::{Action, Answer, Call};
use crate::error::{Code, Error};
use crate::json::{Json, object};
use crate::limits::MAX_LIST_BYTES;
use crate::state::{IndexKey, Version, schema_not_found};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use crate::wire::SchemaId;

/// A prefix that begins with this applies in all contexts.
const ANY_CONTEXT: &str = ":*:";

pub(super) fn id(text: &str) -> Result<SchemaId, Error> {
    text.parse()
        .map(SchemaId::Id)
        .map_err(|_| Code::NoRoute.because("The id of a schema is a number"))
}

pub(super) fn guid(text: &str) -> Result<SchemaId, Error> {
    text.parse()
        .map(SchemaId::Guid)
        .map_err(|_| Code::NoRoute.because("The guid of a schema is a UUID"))
}

fn place(version: &Version) -> Json {
    object([
        ("subject", version.subject.as_str().into()),
        ("version", version.number.into()),
    ])
}

impl<'a> Call<'a> {
    /// The text of a schema in the `format` of the request.
    pub(super) fn text_of(&self, version: &Version) -> Result<String, Error> {
        let formatted = match (self.parameter("format"), version.definition.format.as_str()) {
            (Some(form @ "serialized"), "PROTOBUF") | (Some(form @ "resolved"), "AVRO") => {
                self.check_time()?;
                if form == "resolved" {
                    self.require_references(version)?;
                }
                self.state.parse(version)?.formatted(form)
            }
            _ => None,
        };
        Ok(formatted.unwrap_or_else(|| version.definition.text.clone()))
    }

    /// Refuse unless the client may read all that a version refers to, directly or not.
    fn require_references(&self, version: &Version) -> Result<(), Error> {
        let (mut open, mut seen) = (vec![version], BTreeSet::new());
        while let Some(version) = open.pop() {
            let targets = version.definition.targets(version.subject.context());
            for (subject, number) in targets.filter(|it| seen.insert(it.clone())) {
                self.require(Action::Read(&subject))?;
                open.extend(self.state.version(&subject, number));
            }
        }
        Ok(())
    }

    fn content(&self, version: &Version) -> Result<Json, Error> {
        let mut json =
            object([("guid", version.guid.to_string().into())]).and(version.definition.to_json());
        json.set("schema", self.text_of(version)?.into());
        Ok(json)
    }

    pub(super) fn describe(&self, version: &Version) -> Result<Json, Error> {
        let deleted = object([("deleted", version.is_deleted.then_some(true).into())]);
        Ok(place(version)
            .and(object([("id", version.id.into())]))
            .and(self.content(version)?)
            .and(deleted))
    }

    /// The versions with this id that the client may read. There is at least one.
    fn holders(&self, id: SchemaId) -> Result<impl Iterator<Item = &'a Version>, Error> {
        let subject = self.subject(self.parameter("subject").unwrap_or_default());
        let mut all = self.state.holders(id, &subject).peekable();
        all.peek().ok_or_else(|| schema_not_found(id))?;
        let mut readable = all.filter(|it| self.may_read(&it.subject)).peekable();
        let denial = || {
            Code::Forbidden.because(format!(
                "Schema {id} is in no subject whose topic this user may read or write"
            ))
        };
        readable.peek().ok_or_else(denial)?;
        Ok(readable)
    }

    pub(super) fn holder(&self, id: SchemaId) -> Result<&'a Version, Error> {
        self.holders(id)?.next().ok_or_else(|| schema_not_found(id))
    }

    pub(super) fn schema(&self, id: SchemaId) -> Result<Json, Error> {
        let version = self.holder(id)?;
        let highest = self
            .flag("fetchMaxId")
            .then(|| self.state.highest_id(version.subject.context()));
        Ok(self
            .content(version)?
            .and(object([("maxId", highest.into())])))
    }

    pub(super) fn schema_by_id(&self, id: SchemaId) -> Result<Answer, Error> {
        let subject = self.subject(self.parameter("subject").unwrap_or_default());
        Ok(Answer {
            is_provisional: subject.may_be_elsewhere() && !self.state.has_id_in(id, &subject),
            ..self.schema(id)?.into()
        })
    }

    pub(super) fn subjects_of(&self, id: SchemaId) -> Result<Json, Error> {
        let subjects = self
            .holders(id)?
            .filter(|it| self.shows(it))
            .map(|it| it.subject.as_str());
        Ok(self.page(BTreeSet::from_iter(subjects))?.collect())
    }

    pub(super) fn versions_of(&self, id: SchemaId) -> Result<Json, Error> {
        Ok(self
            .page(self.holders(id)?.filter(|it| self.shows(it)))?
            .map(place)
            .collect())
    }

    pub(super) fn ids_of(&self, guid: SchemaId) -> Result<Json, Error> {
        let ids = BTreeSet::from_iter(self.holders(guid)?.map(|it| (it.subject.context(), it.id)));
        Ok(self
            .page(ids)?
            .map(|(context, id)| object([("context", context.into()), ("id", id.into())]))
            .collect())
    }

    /// The versions under `subjectPrefix`, or else under `usual`.
    fn listed(&self, usual: &str) -> Vec<&'a Version> {
        let usual = if self.context == DEFAULT_CONTEXT {
            usual
        } else {
            ""
        };
        let prefix = self.parameter("subjectPrefix").unwrap_or(usual);
        let exact = Subject::in_context(&self.context, prefix);
        let has_prefix = |subject: &Subject| match prefix.strip_prefix(ANY_CONTEXT) {
            Some(start) => subject.name().starts_with(start),
            None => {
                subject.context() == exact.context() && subject.name().starts_with(exact.name())
            }
        };
        self.state
            .all()
            .filter(|it| has_prefix(&it.subject) && self.shows(it) && self.may_read(&it.subject))
            .collect()
    }

    pub(super) fn subjects(&self) -> Result<Json, Error> {
        let mut subjects: Vec<_> = self
            .listed(ANY_CONTEXT)
            .into_iter()
            .map(|it| &it.subject)
            .collect();
        subjects.dedup();
        subjects.retain(|it| !self.flag("deletedOnly") || self.state.live(it).next().is_none());
        Ok(self.page(subjects)?.map(Subject::as_str).collect())
    }

    pub(super) fn contexts(&self) -> Result<Json, Error> {
        let readable = self.state.all().filter(|it| self.may_read(&it.subject));
        Ok(self
            .page(BTreeSet::from_iter(
                readable
                    .map(|it| it.subject.context())
                    .chain([DEFAULT_CONTEXT]),
            ))?
            .collect())
    }

    pub(super) fn schemas(&self) -> Result<Json, Error> {
        let mut versions = self.listed("");
        if self.flag("latestOnly") {
            versions = versions
                .chunk_by(|one, other| one.subject == other.subject)
                .filter_map(|it| it.last().copied())
                .collect();
        }
        let mut bytes = 0;
        let described = self.page(versions)?.map(|version| {
            let json = match self.flag("brief") {
                true => place(version).and(object([
                    ("id", version.id.into()),
                    ("schemaType", version.definition.format.as_str().into()),
                ])),
                false => self.describe(version)?,
            };
            bytes += json.footprint();
            let too_long = || {
                format!(
                    "The list has more than {} MiB. Ask for its parts with offset and limit",
                    MAX_LIST_BYTES >> 20
                )
            };
            (bytes <= MAX_LIST_BYTES)
                .then_some(json)
                .ok_or_else(|| Code::TooLarge.because(too_long()))
        });
        described.collect()
    }

    pub(super) fn versions(&self, subject: &str) -> Result<Json, Error> {
        Ok(self
            .page(self.shown(&self.subject(subject))?)?
            .map(|it| it.number)
            .collect())
    }

    /// The latest version whose metadata have all the properties of the request.
    pub(super) fn with_metadata(&self, subject: &str) -> Result<Json, Error> {
        let has_all = |version: &&Version| {
            let properties = &version.definition.metadata["properties"];
            self.values("key")
                .zip(self.values("value"))
                .all(|(key, value)| properties[key].text() == Some(value))
        };
        let found = self
            .shown(&self.subject(subject))?
            .into_iter()
            .rfind(has_all);
        self.describe(
            found.ok_or_else(|| {
                Code::SchemaNotFound.because("Schema with these metadata not found")
            })?,
        )
    }

    pub(super) fn referrers(&self, version: &Version) -> Result<Json, Error> {
        let referrers = self
            .state
            .with(IndexKey::RefersTo(version.subject.clone(), version.number));
        Ok(self
            .page(BTreeSet::from_iter(
                referrers.filter(|it| self.shows(it)).map(|it| it.id),
            ))?
            .collect())
    }
}
