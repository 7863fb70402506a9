//! Shows the keys and values that name a schema as JSON, for the commands and the status page.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use ottla_protocol::record::Record;
use ottla_schema::wire::{self, SchemaId};
use ottla_schema::{Code, Error, Schema, Subject};

use super::filter::Filter;

/// Schemas that are kept parsed, or known to be missing.
const MAX_SCHEMAS: usize = 256;

/// This broker's registry, or another one.
pub trait SchemaSource: Send + Sync {
    /// The schema with this id, which was probably registered in `subject`. May block.
    fn schema(&self, id: SchemaId, subject: &Subject) -> Result<Schema, Error>;

    /// The answer of its API to a GET of this path and query. May block.
    fn look_up(&self, path: &str) -> Result<serde_json::Value, Error>;
}

/// The part of a record that has a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Key,
    Value,
}

impl Side {
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    pub fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    pub fn header(self) -> &'static [u8] {
        [wire::KEY_HEADER, wire::VALUE_HEADER][self as usize]
    }

    /// The subject that serializers use by default.
    pub fn subject(self, topic: &str) -> Subject {
        Subject::new(&format!("{topic}-{}", self.name()))
    }

    #[inline]
    pub fn bytes_in<'a>(self, record: &Record<'a>) -> Option<&'a [u8]> {
        [record.key, record.value][self as usize]
    }

    /// The schema that this part seems to name, and its payload.
    pub fn split<'a>(self, record: &Record<'a>) -> Option<(SchemaId, Cow<'a, [u8]>)> {
        wire::split(self.bytes_in(record)?, self.header_of(record))
    }

    /// The value of the header that names its schema.
    #[inline]
    pub fn header_of<'a>(self, record: &Record<'a>) -> Option<&'a [u8]> {
        let headers = record.headers.filter(|(name, _)| *name == self.header());
        headers.last()?.1
    }
}

/// A key or value that names a schema.
#[derive(Debug)]
pub struct Encoded {
    pub id: SchemaId,
    /// `None` without a registry.
    pub json: Option<Result<String, Error>>,
}

/// What is known of the key and the value of a record.
#[derive(Debug, Default)]
pub struct Decoded {
    sides: [Option<Encoded>; 2],
    messages: [Option<String>; 2],
}

impl Decoded {
    pub fn get(&self, side: Side) -> Option<&Encoded> {
        self.sides[side as usize].as_ref()
    }

    /// The name of its Protobuf message, unless that is the first of the schema.
    pub fn message(&self, side: Side) -> Option<&str> {
        self.messages[side as usize].as_deref()
    }

    pub fn json(&self, side: Side) -> Option<&[u8]> {
        Some(self.get(side)?.json.as_ref()?.as_ref().ok()?.as_bytes())
    }

    pub fn error(&self, side: Side) -> Option<&Error> {
        self.get(side)?.json.as_ref()?.as_ref().err()
    }

    /// The record with JSON in place of what could be decoded.
    pub fn shown<'a>(&'a self, record: &Record<'a>) -> Record<'a> {
        let [key, value] = Side::BOTH.map(|side| self.json(side).or(side.bytes_in(record)));
        Record {
            key,
            value,
            ..*record
        }
    }

    /// Whether the filter finds the record as it is stored, or as it is shown. A key that is a string needs no quotes.
    pub fn matches(&self, filter: &Filter, record: &Record<'_>) -> bool {
        let is_decoded = || Side::BOTH.into_iter().any(|side| self.json(side).is_some());
        let without_quotes = || {
            let key = self
                .json(Side::Key)
                .and_then(|it| serde_json::from_slice::<String>(it).ok());
            key.is_some_and(|key| {
                filter.matches(&Record {
                    key: Some(key.as_bytes()),
                    ..self.shown(record)
                })
            })
        };
        filter.matches(record)
            || (is_decoded() && (filter.matches(&self.shown(record)) || without_quotes()))
    }
}

type Found = Result<Rc<Schema>, Error>;

/// The schema that a key or value of a topic has named.
struct Recent {
    id: SchemaId,
    topic: String,
    found: Found,
}

/// Decodes records, and asks for each schema once.
pub struct Decoder<'a> {
    source: Option<&'a dyn SchemaSource>,
    known: RefCell<HashMap<(SchemaId, Subject), Found>>,
    /// For each side. Most records have the schema of the one before, so no subject has to be built and hashed for them.
    recent: [RefCell<Option<Recent>>; 2],
}

impl<'a> Decoder<'a> {
    /// Without a source, it only finds the ids.
    pub fn new(source: Option<&'a dyn SchemaSource>) -> Self {
        Self {
            source,
            known: RefCell::default(),
            recent: Default::default(),
        }
    }

    pub fn schema(&self, id: SchemaId, subject: Subject) -> Option<Found> {
        let (source, mut known) = (self.source?, self.known.borrow_mut());
        if known.len() > MAX_SCHEMAS {
            known.clear();
        }
        Some(
            known
                .entry((id, subject))
                .or_insert_with_key(|(id, subject)| source.schema(*id, subject).map(Rc::new))
                .clone(),
        )
    }

    fn schema_in(&self, topic: &str, side: Side, id: SchemaId) -> Option<Found> {
        let mut recent = self.recent[side as usize].borrow_mut();
        if let Some(last) = recent.as_ref()
            && last.id == id
            && last.topic == topic
        {
            return Some(last.found.clone());
        }
        let found = self.schema(id, side.subject(topic))?;
        *recent = Some(Recent {
            id,
            topic: topic.to_owned(),
            found: found.clone(),
        });
        Some(found)
    }

    /// Once `is_late`, a key or value gets an error with [`Code::Timeout`].
    pub fn decode(&self, topic: &str, record: &Record<'_>, is_late: &dyn Fn() -> bool) -> Decoded {
        let mut messages = [None, None];
        let sides = Side::BOTH.map(|side| {
            let (id, payload) = side.split(record)?;
            let schema = if self.source.is_some() && is_late() {
                Some(Err(Code::Timeout.because("the time for decoding is up")))
            } else {
                self.schema_in(topic, side, id)
            };
            if let Some(Ok(schema)) = &schema
                && schema.has_messages()
                && !payload.starts_with(&[0])
            {
                messages[side as usize] = schema.message_name(&payload);
            }
            let json = schema.map(|it| {
                it?.decode(&payload)
                    .map_err(|reason| Code::InvalidRequest.because(reason))
            });
            // A key that is a long or a UUID can begin like one with a schema.
            let is_doubtful = json
                .as_ref()
                .is_none_or(|it| it.as_ref().is_err_and(is_of_record));
            let is_number = side == Side::Key && matches!(record.key?.len(), 8 | 16);
            (!(is_doubtful && is_number)).then_some(Encoded { id, json })
        });
        Decoded { sides, messages }
    }
}

/// Whether an error concerns a record or its schema, and not the way to the registry.
pub fn is_of_record(error: &Error) -> bool {
    !matches!(error.code, Code::Store | Code::Timeout | Code::Unauthorized)
}
