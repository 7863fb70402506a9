//! Registers a schema in a subject, or finds it there.

use uuid::Uuid;

use super::call::{Action, Answer, Call};
use crate::definition::Definition;
use crate::error::{Code, Error};
use crate::json::{Json, object};
use crate::limits::{MAX_CONTEXTS, MAX_SCHEMA_BYTES};
use crate::record::{Key, Setting, schema_value, stated_guid, with_guid};
use crate::schema::{Format, Schema};
use crate::state::{IndexKey, Version, missing_reference};
use crate::subject::{DEFAULT_CONTEXT, Subject};

/// The schema of a request.
pub(super) struct Candidate {
    /// With the text that would be stored.
    pub(super) definition: Definition,
    pub(super) schema: Schema,
    normal_form: Uuid,
    is_normalized: bool,
}

fn check_size(text: &str) -> Result<(), Error> {
    let too_large = || {
        format!(
            "The schema has {} bytes, and the limit is {MAX_SCHEMA_BYTES}",
            text.len()
        )
    };
    (text.len() <= MAX_SCHEMA_BYTES)
        .then_some(())
        .ok_or_else(|| Code::TooLarge.because(too_large()))
}

/// The hash of the comparable text and the sorted references, without metadata and rules.
fn normal_form(definition: &Definition, schema: &Schema) -> Result<Uuid, Error> {
    let mut normal = Definition {
        text: schema.comparable()?,
        metadata: Json::Null,
        rule_set: Json::Null,
        ..definition.clone()
    };
    sort_references(&mut normal);
    Ok(normal.hash())
}

fn sort_references(definition: &mut Definition) {
    definition
        .references
        .sort_by(|one, other| one.name.cmp(&other.name));
}

/// A positive number in a request. Some clients send 0 or -1 for none.
fn given(body: &Json, name: &str) -> Option<i32> {
    body[name].number().filter(|it| *it > 0)
}

impl<'a> Call<'a> {
    pub(super) fn candidate(&self, subject: &Subject, body: &Json) -> Result<Candidate, Error> {
        let mut definition = Definition::from_json(body)?;
        check_size(&definition.text)?;
        // A request with only metadata or rules keeps the schema of the latest version.
        if let Some(latest) = self
            .state
            .live(subject)
            .next()
            .filter(|_| definition.text.is_empty() && definition.has_contract())
        {
            let Definition {
                metadata, rule_set, ..
            } = definition;
            definition = Definition {
                metadata,
                rule_set,
                ..(*latest.definition).clone()
            };
        }
        for reference in &mut definition.references {
            let target = Subject::in_context(subject.context(), &reference.subject);
            self.require(Action::Read(&target))?;
            if reference.version == -1 {
                reference.version = self.state.live(&target).next().map_or(-1, |it| it.number);
            }
        }
        let schema = self.state.parse_in(subject.context(), &definition)?;
        let normal_form = normal_form(&definition, &schema)?;
        let is_normalized = self.flag("normalize")
            || self
                .state
                .effective(Setting::Config, subject, "normalize")
                .is_true();
        match is_normalized {
            true => {
                definition.text = schema.normalized()?;
                sort_references(&mut definition);
            }
            false => definition.text = schema.text().to_owned(),
        }
        check_size(&definition.text)?;
        Ok(Candidate {
            definition,
            schema,
            normal_form,
            is_normalized,
        })
    }

    /// The first of `versions` that has this schema. Normalized forms are compared if `is_loose`, and for texts that another
    /// registry has printed. A request without metadata or rules fits a version with any.
    fn find(
        &self,
        candidate: &Candidate,
        mut versions: Vec<&'a Version>,
        is_loose: bool,
    ) -> Result<Option<&'a Version>, Error> {
        let wanted = &candidate.definition;
        versions.retain(|it| {
            let parts = [
                (&wanted.metadata, &it.definition.metadata),
                (&wanted.rule_set, &it.definition.rule_set),
            ];
            it.definition.format == wanted.format
                && parts
                    .iter()
                    .all(|(own, other)| own.is_null() || own == other)
        });
        let is_equal = |it: &&&Version| {
            it.definition.text == wanted.text && it.definition.references == wanted.references
        };
        if let Some(equal) = versions.iter().find(is_equal) {
            return Ok(Some(equal));
        }
        for version in versions {
            self.check_time()?;
            let known = version.normal_form.get_or_init(|| {
                let schema = self.state.parse(version).ok()?;
                Some((
                    normal_form(&version.definition, &schema).ok()?,
                    schema.text() == version.definition.text,
                ))
            });
            if known.is_some_and(|(form, is_our_print)| {
                form == candidate.normal_form && (is_loose || !is_our_print)
            }) {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    pub(super) fn look_up(&self, subject: &str) -> Result<Json, Error> {
        let (subject, body) = (self.subject(subject), self.json()?);
        let mut versions = self.shown(&subject)?;
        versions.reverse();
        let found = match self.candidate(&subject, &body) {
            Ok(candidate) => self.find(&candidate, versions, true)?,
            Err(error) => Some(verbatim(&body, versions).ok_or(error)?),
        };
        self.describe(found.ok_or_else(|| Code::SchemaNotFound.because("Schema not found"))?)
    }

    pub(super) fn register(&self, subject: &str) -> Result<Answer, Error> {
        let subject = self.subject(subject);
        self.require(Action::Register(&subject))?;
        let body = self.json()?;
        let (id, number) = (given(&body, "id"), given(&body, "version"));
        let is_importing = self.mode(&subject) == "IMPORT";
        if let Some(id) = id.filter(|_| is_importing) {
            return self.import(&subject, id, number, &body);
        }
        let live = || {
            self.state
                .live(&subject)
                .filter(|it| {
                    id.unwrap_or(it.id) == it.id && number.unwrap_or(it.number) == it.number
                })
                .collect()
        };
        let mut candidate = match self.candidate(&subject, &body) {
            Ok(candidate) => candidate,
            Err(error) => {
                return self
                    .describe(verbatim(&body, live()).ok_or(error)?)
                    .map(Answer::from);
            }
        };
        let mut known = self.find(&candidate, live(), candidate.is_normalized)?;
        if known.is_none() {
            self.complete_contract(&subject, &mut candidate.definition);
            known = self.find(&candidate, live(), candidate.is_normalized)?;
        }
        if let Some(known) = known {
            return self.describe(known).map(Answer::from);
        }
        self.check_writable(&subject)?;
        if is_importing {
            return Err(Code::NotPermitted.because(format!(
                "The subject '{subject}' is in the mode IMPORT, so a new schema needs an id"
            )));
        }
        let next = self.next_number(&subject)?;
        if id.is_some() || number.is_some_and(|it| it != next) {
            return Err(Code::NotPermitted
                .because("A client can choose an id or a version only in the mode IMPORT"));
        }
        self.add(&subject, next, &candidate)
    }

    /// A subject that another registry has begun with invalid names can keep them.
    pub(super) fn check_new(&self, subject: &Subject, candidate: &Candidate) -> Result<(), Error> {
        candidate.schema.check_new().or_else(|error| {
            let latest = self
                .state
                .live(subject)
                .next()
                .and_then(|it| self.state.parse(it).ok());
            latest
                .filter(|it| it.check_new().is_err())
                .map(drop)
                .ok_or(error)
        })
    }

    fn add(&self, subject: &Subject, number: i32, candidate: &Candidate) -> Result<Answer, Error> {
        let (definition, context) = (&candidate.definition, subject.context());
        self.check_new(subject, candidate)?;
        // A fault of the printer must not store a text that nobody can use.
        if definition.format == Format::Protobuf.name() {
            self.state.parse_in(context, definition)?;
        }
        for (target, number) in definition.targets(context) {
            self.state
                .version(&target, number)
                .filter(|it| !it.is_deleted)
                .ok_or_else(|| missing_reference(&target, number))?;
        }
        if let Some(reason) = self.conflict(subject, candidate, None)? {
            return Err(Code::Incompatible.because(format!(
                "Schema being registered is incompatible with an earlier schema of the subject '{subject}'. {reason}"
            )));
        }
        let hash = definition.hash();
        let mut equal = self.state.with(IndexKey::Hash(hash));
        if let Some(equal) =
            equal.find(|it| it.subject.context() == context && *it.definition == *definition)
        {
            return self.store(subject, number, equal.id, equal.guid, definition);
        }
        let id = self.state.highest_id(context).checked_add(1);
        let id = id
            .ok_or_else(|| Code::WrongId.because("All ids of this context are used"))?
            .max(self.host.first_id);
        Ok(Answer {
            new_id: Some(id),
            ..self.store(subject, number, id, hash, definition)?
        })
    }

    /// Store a schema of another registry as it is. Nothing that exists is replaced.
    fn import(
        &self,
        subject: &Subject,
        id: i32,
        number: Option<i32>,
        body: &Json,
    ) -> Result<Answer, Error> {
        self.require(Action::Administer)?;
        let definition = Definition::from_json(body)?;
        check_size(&definition.text)?;
        if definition.text.trim().is_empty() {
            return Err(Error::invalid_schema("it is empty"));
        }
        if let Some(other) = self
            .state
            .with_id(subject.context(), id)
            .next()
            .filter(|it| *it.definition != definition)
        {
            let (subject, number) = (&other.subject, other.number);
            return Err(Code::WrongId.because(format!(
                "The id {id} belongs to another schema: version {number} of the subject '{subject}'"
            )));
        }
        let former = self.state.former_holder(subject.context(), id);
        if former.is_some_and(|it| it != definition.hash()) && !self.flag("force") {
            return Err(Code::WrongId.because(format!(
                "The id {id} belonged to another schema, which was deleted permanently. If no record has that id, add force=true"
            )));
        }
        let existing = match number {
            Some(number) => self.state.version(subject, number),
            None => self.state.live(subject).find(|it| it.id == id),
        };
        match existing {
            Some(other) if other.id != id => Err(Code::NotPermitted.because(format!(
                "Version {} of the subject '{subject}' has the id {}",
                other.number, other.id
            ))),
            Some(same) => self.describe(same).map(Answer::from),
            None => {
                let number = number.map_or_else(|| self.next_number(subject), Ok)?;
                self.store(
                    subject,
                    number,
                    id,
                    stated_guid(body).unwrap_or_else(|| definition.hash()),
                    &definition,
                )
            }
        }
    }

    fn next_number(&self, subject: &Subject) -> Result<i32, Error> {
        let last = self
            .state
            .versions(subject)
            .next_back()
            .map_or(0, |it| it.number.max(0));
        last.checked_add(1).ok_or_else(|| {
            Code::InvalidVersion.because("All version numbers of this subject are used")
        })
    }

    fn store(
        &self,
        subject: &Subject,
        number: i32,
        id: i32,
        guid: Uuid,
        definition: &Definition,
    ) -> Result<Answer, Error> {
        subject.check()?;
        if subject.name().is_empty() {
            return Err(Code::InvalidSubject.because("The subject has only a context, and no name"));
        }
        self.check_memory(definition.footprint())?;
        let (context, mut records) = (subject.context(), Vec::new());
        if context != DEFAULT_CONTEXT && self.state.highest_id(context) == 0 {
            if !self.has_room(self.state.context_count(), 1, MAX_CONTEXTS) {
                return Err(Code::TooLarge.because(format!("There are too many contexts: the limit is {MAX_CONTEXTS}, with a tenth for operators")));
            }
            records.push(Key::Context(context.to_owned()).with(object([])));
        }
        let stated = Some(guid).filter(|it| definition.has_contract() || *it != definition.hash());
        records.push(Key::Schema(subject.clone(), number).with(schema_value(
            id,
            definition,
            with_guid(stated),
            false,
        )));
        let names = object([
            ("subject", subject.as_str().into()),
            ("version", number.into()),
            ("id", id.into()),
            ("guid", guid.to_string().into()),
        ]);
        Ok(Answer::after(records, names.and(definition.to_json())))
    }
}

/// The version with the very text of a request. Another registry may have accepted a text that this one cannot parse.
fn verbatim<'a>(body: &Json, versions: Vec<&'a Version>) -> Option<&'a Version> {
    let wanted = Definition::from_json(body).ok()?;
    versions.into_iter().find(|it| *it.definition == wanted)
}
