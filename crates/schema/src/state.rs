//! What the records of `_schemas` amount to. Schemas are parsed only when they are needed.
//!
//! A copy costs nothing, so each request works on one that does not change.

use std::sync::{Arc, OnceLock};

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use uuid::Uuid;

use crate::definition::{self, Definition};
use crate::equality::NormalForm;
use crate::error::{Code, Error};
use crate::json::{Json, object};
use crate::record::{HIGHEST_IDS, Key, Record, Setting, stated_guid};
use crate::schema::{RecordName, Schema};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use crate::wire::SchemaId;

/// The bytes of a version's or a setting's entries in the maps.
const ENTRY_BYTES: usize = 1024;
/// The same for a permanently deleted id.
pub(crate) const DELETED_ID_BYTES: usize = 160;

/// The subjects, configs and modes of a registry.
#[derive(Clone, Default)]
pub struct State {
    versions: RedBlackTreeMapSync<(Subject, i32), Version>,
    index: RedBlackTreeSetSync<(IndexKey, Subject, i32)>,
    settings: RedBlackTreeMapSync<(Setting, Subject), Json>,
    /// Keys as other registries have spelt them. A tombstone removes only the records with its very bytes.
    spellings: RedBlackTreeSetSync<(Key, String)>,
    /// By context: the highest id that was ever given.
    highest_ids: RedBlackTreeMapSync<String, i32>,
    /// The same, as the last NOOP has it.
    noted_ids: Arc<Json>,
    /// By context and id: the hash of the schema that had it until it was deleted permanently.
    deleted_ids: RedBlackTreeMapSync<(String, i32), Uuid>,
    bytes: usize,
}

/// What versions are looked up by.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IndexKey {
    Named(SchemaId),
    Hash(Uuid),
    RefersTo(Subject, i32),
}

/// One version of a subject.
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) subject: Subject,
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) guid: Uuid,
    pub(crate) is_deleted: bool,
    pub(crate) definition: Arc<Definition>,
    /// The other members of its record, which are kept when that is written again.
    pub(crate) others: Json,
    /// Equal definitions have the same one.
    hash: Uuid,
    /// Once it has been parsed.
    pub(crate) normal_form: OnceLock<Option<NormalForm>>,
    /// Once a topic has asked for them.
    pub(crate) record_names: OnceLock<Vec<RecordName>>,
}

impl Version {
    pub(crate) fn key(&self) -> Key {
        Key::Schema(self.subject.clone(), self.number)
    }

    fn entries(&self) -> impl Iterator<Item = (IndexKey, Subject, i32)> {
        let own = [
            IndexKey::Named(SchemaId::Id(self.id)),
            IndexKey::Named(SchemaId::Guid(self.guid)),
            IndexKey::Hash(self.hash),
        ];
        let targets = self
            .definition
            .targets(self.subject.context())
            .map(|(subject, number)| IndexKey::RefersTo(subject, number));
        own.into_iter()
            .chain(targets)
            .map(|it| (it, self.subject.clone(), self.number))
    }

    fn footprint(&self) -> usize {
        ENTRY_BYTES
            + self.subject.as_str().len()
            + self.definition.footprint()
            + self.others.footprint()
    }
}

impl State {
    /// Apply the record at `offset`. One that is not understood is skipped, and the error says why.
    pub fn apply(&mut self, offset: i64, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        let json = Json::parse(key).map_err(|error| format!("its key is no JSON: {error}"))?;
        let parsed =
            Key::from_json(&json).ok_or("its key has an unknown type, or is incomplete")?;
        // Redpanda writes the offset that it expects into the key. A record at another offset has lost a race.
        if value.is_some() && json["seq"].number::<i64>().is_some_and(|it| it != offset) {
            return Ok(());
        }
        let value = value
            .filter(|it| !it.is_empty())
            .map(Json::parse)
            .transpose();
        let value = value.map_err(|error| format!("its value is no JSON: {error}"))?;
        if matches!(parsed, Key::Schema(..) | Key::Setting(..)) && key != parsed.text().as_bytes() {
            let spelling = (parsed.clone(), String::from_utf8_lossy(key).into_owned());
            match value {
                Some(_) => self.spellings.insert_mut(spelling),
                None => drop(self.spellings.remove_mut(&spelling)),
            }
        }
        match (parsed, value) {
            (Key::Schema(subject, number), Some(value)) => {
                self.read_version(subject, number, &value)?
            }
            (Key::Schema(subject, number), None) => self.remove(&(subject, number)),
            (Key::Setting(kind, subject), value) => self.set((kind, subject), value),
            (Key::DeleteSubject(subject), Some(value)) => {
                let last = value["version"].number().ok_or("it has no version")?;
                for version in self
                    .clone()
                    .versions(&subject)
                    .filter(|it| it.number <= last)
                {
                    self.insert(Version {
                        is_deleted: true,
                        ..version.clone()
                    });
                }
            }
            (Key::ClearSubject(scope), Some(_)) => {
                for version in self
                    .clone()
                    .within(&scope)
                    .filter(|it| it.is_deleted && it.subject.context() == scope.context())
                {
                    self.remove(&(version.subject.clone(), version.number));
                }
            }
            (Key::Noop, value) => {
                let noted = value.unwrap_or_default()[HIGHEST_IDS].clone();
                noted
                    .members()
                    .iter()
                    .for_each(|(context, id)| self.reserve(context, id.number().unwrap_or(0)));
                self.noted_ids = Arc::new(noted);
            }
            (Key::DeletedId(context, id), Some(value)) => {
                let hash = value["hash"].text().and_then(|it| it.parse().ok());
                self.deleted_ids
                    .insert_mut((context, id), hash.ok_or("it has no hash")?);
            }
            (Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::DeletedId(..), None)
            | (Key::Context(_), _) => {}
        }
        Ok(())
    }

    fn read_version(&mut self, subject: Subject, number: i32, value: &Json) -> Result<(), String> {
        let id = value["id"].number().ok_or("it has no id")?;
        self.reserve(subject.context(), id);
        let definition = Definition::from_json(value).map_err(|error| error.message)?;
        self.insert(Version {
            subject,
            number,
            id,
            guid: stated_guid(value).unwrap_or_else(|| definition.hash()),
            hash: definition.fingerprint(),
            is_deleted: value["deleted"].is_true(),
            definition: Arc::new(definition),
            others: value
                .without(&definition::MEMBERS)
                .without(&["subject", "version", "id", "deleted"]),
            normal_form: OnceLock::new(),
            record_names: OnceLock::new(),
        });
        Ok(())
    }

    fn insert(&mut self, version: Version) {
        let place = (version.subject.clone(), version.number);
        self.remove(&place);
        version.entries().for_each(|it| self.index.insert_mut(it));
        self.bytes += version.footprint();
        self.versions.insert_mut(place, version);
    }

    fn remove(&mut self, place: &(Subject, i32)) {
        if let Some(old) = self.versions.get(place) {
            for entry in old.entries() {
                self.index.remove_mut(&entry);
            }
            self.bytes -= old.footprint();
            self.versions.remove_mut(place);
        }
    }

    fn set(&mut self, place: (Setting, Subject), value: Option<Json>) {
        let footprint = |value: Option<&Json>| value.map_or(0, |it| ENTRY_BYTES + it.footprint());
        self.bytes = self.bytes + footprint(value.as_ref()) - footprint(self.settings.get(&place));
        match value {
            Some(value) => self.settings.insert_mut(place, value),
            None => drop(self.settings.remove_mut(&place)),
        }
    }

    fn reserve(&mut self, context: &str, id: i32) {
        if id > self.highest_id(context) {
            self.highest_ids.insert_mut(context.to_owned(), id);
        }
    }

    /// Never give out an id that `earlier` has given. Returns whether this state had lost any of them.
    pub fn keep_ids_of(&mut self, earlier: &Self) -> bool {
        let before = self.clone();
        earlier
            .highest_ids
            .iter()
            .for_each(|(context, id)| self.reserve(context, *id));
        !self.has_ids_of(&before)
    }

    /// Whether both states have the same highest ids.
    pub fn has_ids_of(&self, other: &Self) -> bool {
        self.highest_ids == other.highest_ids
    }

    /// Whether compaction could remove the last trace of a highest id. [`Self::noop`] prevents that.
    pub fn needs_noop(&self) -> bool {
        self.highest_ids.iter().any(|(context, id)| {
            self.with_id(context, *id).next().is_none()
                && self.noted_ids[context].number() < Some(*id)
        })
    }

    /// A record that changes nothing, and has the highest ids.
    pub fn noop(&self) -> Record {
        let ids = self
            .highest_ids
            .iter()
            .map(|(context, id)| (context.clone(), (*id).into()));
        Key::Noop.with(object([(HIGHEST_IDS, Json::Object(ids.collect()))]))
    }

    /// An estimate of the memory that the state takes, in bytes.
    pub fn footprint(&self) -> usize {
        self.bytes + self.deleted_ids.size() * DELETED_ID_BYTES
    }

    /// The number of versions in all subjects, with those that are soft-deleted.
    pub fn version_count(&self) -> usize {
        self.versions.size()
    }

    /// The schema that a record names. `subject` is the one that its producer has probably used.
    pub fn schema(&self, id: SchemaId, subject: &Subject) -> Result<Schema, Error> {
        self.parse(
            self.holders(id, subject)
                .next()
                .ok_or_else(|| schema_not_found(id))?,
        )
    }

    pub(crate) fn parse(&self, version: &Version) -> Result<Schema, Error> {
        self.parse_in(version.subject.context(), &version.definition)
    }

    pub(crate) fn parse_in(&self, context: &str, definition: &Definition) -> Result<Schema, Error> {
        definition.parse(context, &|subject, number| {
            let found = self
                .version(subject, number)
                .ok_or_else(|| missing_reference(subject, number))?;
            Ok(Arc::clone(&found.definition))
        })
    }

    pub(crate) fn highest_id(&self, context: &str) -> i32 {
        self.highest_ids.get(context).copied().unwrap_or(0)
    }

    /// The hash of the schema that had an id, if that was deleted permanently and no schema has the id now.
    pub(crate) fn former_holder(&self, context: &str, id: i32) -> Option<Uuid> {
        let hash = self.deleted_ids.get(&(context.to_owned(), id)).copied();
        hash.filter(|_| self.with_id(context, id).next().is_none())
    }

    /// Each such id with its context and that hash.
    pub(crate) fn deleted_ids(&self) -> impl Iterator<Item = (&str, i32, Uuid)> {
        let all = self.deleted_ids.keys();
        all.filter_map(|(context, id)| {
            Some((context.as_str(), *id, self.former_holder(context, *id)?))
        })
    }

    /// The number of contexts that have had schemas.
    pub(crate) fn context_count(&self) -> usize {
        self.highest_ids.size()
    }

    /// By subject and number.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Version> {
        self.versions.values()
    }

    /// The versions of a subject, a context or the whole registry.
    pub(crate) fn within<'a>(&'a self, scope: &'a Subject) -> impl Iterator<Item = &'a Version> {
        let from = self
            .versions
            .range((scope.clone(), i32::MIN)..)
            .map(|(_, it)| it);
        from.take_while(move |it| {
            it.subject == *scope
                || (scope.name().is_empty() && it.subject.as_str().starts_with(scope.as_str()))
        })
    }

    pub(crate) fn versions<'a>(
        &'a self,
        subject: &Subject,
    ) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        self.versions
            .range((subject.clone(), i32::MIN)..=(subject.clone(), i32::MAX))
            .map(|(_, it)| it)
    }

    /// The versions that are not deleted, the latest first.
    pub(crate) fn live<'a>(
        &'a self,
        subject: &Subject,
    ) -> impl Iterator<Item = &'a Version> + use<'a> {
        self.versions(subject).rev().filter(|it| !it.is_deleted)
    }

    pub(crate) fn version(&self, subject: &Subject, number: i32) -> Option<&Version> {
        self.versions.get(&(subject.clone(), number))
    }

    pub(crate) fn with(&self, wanted: IndexKey) -> impl Iterator<Item = &Version> {
        let entries = self
            .index
            .range((wanted.clone(), Subject::default(), i32::MIN)..);
        entries
            .take_while(move |it| it.0 == wanted)
            .filter_map(|(_, subject, number)| self.version(subject, *number))
    }

    pub(crate) fn with_id<'a>(
        &'a self,
        context: &'a str,
        id: i32,
    ) -> impl Iterator<Item = &'a Version> {
        self.with(IndexKey::Named(SchemaId::Id(id)))
            .filter(move |it| it.subject.context() == context)
    }

    /// Whether a version of this subject has the id.
    pub(crate) fn has_id_in(&self, id: SchemaId, subject: &Subject) -> bool {
        let [first, last] =
            [i32::MIN, i32::MAX].map(|it| (IndexKey::Named(id), subject.clone(), it));
        self.index.range(first..=last).next().is_some()
    }

    /// The subject for which `named` is an alias, or else `named` itself.
    pub(crate) fn without_alias(&self, named: Subject) -> Subject {
        let alias = (self.setting(Setting::Config, &named)).and_then(|it| it["alias"].text());
        let alias = alias.filter(|it| !it.is_empty());
        alias
            .map(|it| Subject::in_context(named.context(), it))
            .unwrap_or(named)
    }

    /// `subject`, and then the subjects of its name that a lookup falls back to, in the order of their contexts.
    pub(crate) fn namesakes<'a>(&'a self, subject: &'a Subject) -> impl Iterator<Item = Subject> {
        let contexts = self
            .highest_ids
            .keys()
            .take_while(|_| subject.may_be_elsewhere());
        let others = contexts
            .filter(|it| *it != DEFAULT_CONTEXT)
            .map(|it| Subject::in_context(it, subject.name()));
        std::iter::once(subject.clone()).chain(others)
    }

    /// The versions that an id means. Consumers name a subject without its context, so the context is that of the first
    /// namesake with this id, and only otherwise that of `subject`. A guid means the same in all contexts.
    pub(crate) fn holders<'a>(
        &'a self,
        id: SchemaId,
        subject: &Subject,
    ) -> impl Iterator<Item = &'a Version> + use<'a> {
        let namesake = self.namesakes(subject).find(|it| self.has_id_in(id, it));
        let subject = namesake.unwrap_or_else(|| subject.clone());
        let in_context = move |wanted: bool| {
            let subject = subject.clone();
            self.with(IndexKey::Named(id))
                .filter(move |it| (it.subject.context() == subject.context()) == wanted)
        };
        let others = matches!(id, SchemaId::Guid(_)).then(|| in_context(false));
        in_context(true).chain(others.into_iter().flatten())
    }

    /// The config or mode that `scope` has of its own.
    pub(crate) fn setting(&self, kind: Setting, scope: &Subject) -> Option<&Json> {
        self.settings.get(&(kind, scope.clone()))
    }

    /// One member of the config or mode that applies to a subject. Null if no scope has it.
    pub(crate) fn effective(&self, kind: Setting, subject: &Subject, name: &str) -> &Json {
        let mut values = subject
            .scopes()
            .into_iter()
            .filter_map(|it| self.setting(kind, &it)?.get(name));
        values.find(|it| !it.is_null()).unwrap_or(&Json::Null)
    }

    /// The records that remove a key in all its spellings.
    pub(crate) fn tombstones(&self, key: &Key) -> Vec<Record> {
        let others = self
            .spellings
            .range((key.clone(), String::new())..)
            .take_while(|it| it.0 == *key);
        let keys = others.map(|it| it.1.clone()).chain([key.text()]);
        keys.map(|key| Record { key, value: None }).collect()
    }
}

pub(crate) fn schema_not_found(id: SchemaId) -> Error {
    Code::SchemaNotFound.because(format!("Schema {id} not found"))
}

pub(crate) fn missing_reference(subject: &Subject, number: i32) -> Error {
    Error::invalid_schema(format!(
        "it refers to version {number} of the subject '{subject}', which does not exist"
    ))
}
