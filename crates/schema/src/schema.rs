//! A parsed schema of any format.

use crate::avro::Avro;
use crate::comparison::Work;
use crate::error::{Code, Error};
use crate::example::Room;
use crate::json::Json;
use crate::json_schema::{self, JsonSchema};
use crate::limits::{MAX_DEPTH, MAX_STEPS};
use crate::protobuf::Protobuf;

/// The name of a record, and what its payloads begin with. Only those of Protobuf tell their name.
pub(crate) type RecordName = (Vec<u8>, String);

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Apache Avro.
    Avro,
    /// JSON Schema.
    Json,
    /// Protocol Buffers.
    Protobuf,
}

impl Format {
    /// All formats.
    pub const ALL: [Self; 3] = [Self::Avro, Self::Json, Self::Protobuf];

    /// The value of `schemaType`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// The format with this name, in any case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(name))
    }
}

/// A schema together with those that it refers to.
pub struct Schema {
    parsed: Parsed,
    text: String,
}

enum Parsed {
    Avro(Avro),
    Json(JsonSchema),
    Protobuf(Box<Protobuf>),
}

impl Schema {
    /// Parse a schema. `imports` has the name and the text of each schema that it refers to, directly or not.
    pub fn parse(format: Format, text: &str, imports: &[(&str, &str)]) -> Result<Self, Error> {
        let text = ottla_text::trim_bom(text);
        let parsed = match format {
            _ if text.trim().is_empty() => Err("it is empty".into()),
            Format::Avro => Avro::parse(text, imports).map(Parsed::Avro),
            Format::Json => JsonSchema::parse(text, imports).map(Parsed::Json),
            Format::Protobuf => {
                Protobuf::parse(text, imports).map(|it| Parsed::Protobuf(Box::new(it)))
            }
        };
        let parsed = parsed.map_err(Error::invalid_schema)?;
        let text = parsed.print(false)?;
        Ok(Self { parsed, text })
    }

    /// Refuse what only a schema that is already stored may have.
    pub(crate) fn check_new(&self) -> Result<(), Error> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.check_new().map_err(Error::invalid_schema),
            Parsed::Json(_) | Parsed::Protobuf(_) => Ok(()),
        }
    }

    /// The text as it is stored: without comments, and in a fixed layout.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The text with everything sorted whose order has no meaning.
    pub(crate) fn normalized(&self) -> Result<String, Error> {
        self.parsed.print(true)
    }

    /// A text that is the same whichever registry has printed the schema.
    pub(crate) fn comparable(&self) -> Result<String, Error> {
        match &self.parsed {
            Parsed::Protobuf(schema) => Ok(schema.comparable()),
            _ => self.normalized(),
        }
    }

    /// As [`Self::comparable`], for a client that sends no references: with all Avro types written out.
    pub(crate) fn inlined(&self) -> Option<String> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.resolved(true).ok(),
            _ => self.comparable().ok(),
        }
    }

    /// The text for the parameter `format` of the API, if the schema has such a form.
    pub(crate) fn formatted(&self, form: &str) -> Option<String> {
        match (&self.parsed, form) {
            (Parsed::Protobuf(schema), "serialized") => Some(schema.serialized()),
            (Parsed::Avro(schema), "resolved") => schema.resolved(false).ok(),
            _ => None,
        }
    }

    /// Why this schema cannot read all data of `writer`, if it cannot. Fails if that takes too much work to find out.
    pub fn cannot_read(&self, writer: &Self) -> Result<Option<String>, Error> {
        let mut work = Work::default();
        let verdict = match (&self.parsed, &writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.reads(writer, &mut work),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.reads(writer, &mut work),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.reads(writer, &mut work),
            _ => Err(OTHER_FORMAT.into()),
        };
        match work.is_exhausted() {
            true => Err(Code::TooLarge.because(format!(
                "The schemas are too complex to compare: the limits are {MAX_STEPS} steps and {MAX_DEPTH} levels of types"
            ))),
            false => Ok(verdict.err().map(|fault| fault.to_string())),
        }
    }

    /// Check that this schema reads one payload that was written with `writer`.
    pub fn read(&self, writer: &Self, payload: &[u8]) -> Result<(), String> {
        let verdict = match (&self.parsed, &writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.read(writer, payload),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.read(writer, payload),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.read(writer, payload),
            _ => Err(OTHER_FORMAT.into()),
        };
        verdict.map_err(|fault| fault.to_string())
    }

    /// The patterns of a JSON Schema that values are not checked against, such as those with look-ahead.
    pub fn unchecked_patterns(&self) -> Vec<&str> {
        match &self.parsed {
            Parsed::Json(schema) => schema.unchecked_patterns().collect(),
            Parsed::Avro(_) | Parsed::Protobuf(_) => Vec::new(),
        }
    }

    /// Whether it can have several kinds of messages, as Protobuf does.
    pub fn has_messages(&self) -> bool {
        matches!(self.parsed, Parsed::Protobuf(_))
    }

    /// A value as JSON that a person can fill in. For Protobuf it is one of the message with this full name, or else of
    /// the first message.
    pub fn example(&self, message: Option<&str>) -> String {
        let room = &mut Room::default();
        let example = match &self.parsed {
            Parsed::Avro(schema) => schema.example(room),
            Parsed::Json(schema) => schema.example(room),
            Parsed::Protobuf(schema) => schema.example(message, room),
        };
        example.to_string()
    }

    /// The names of its records, as the strategies for subjects use them.
    pub(crate) fn record_names(&self) -> Vec<RecordName> {
        let name = match &self.parsed {
            Parsed::Avro(schema) => Some(schema.name()),
            Parsed::Json(schema) => schema.title(),
            Parsed::Protobuf(schema) => return schema.message_names(),
        };
        Vec::from_iter(name.map(|it| (Vec::new(), it.to_owned())))
    }

    /// The name of the message in a Protobuf payload. `None` for other formats.
    pub fn message_name(&self, payload: &[u8]) -> Option<String> {
        let mut names = self.record_names().into_iter();
        Some(
            names
                .find(|(start, _)| !start.is_empty() && payload.starts_with(start))?
                .1,
        )
    }

    /// A payload as one line of JSON. The payload is what follows the id of the schema.
    pub fn decode(&self, payload: &[u8]) -> Result<String, String> {
        let decoded = match &self.parsed {
            Parsed::Avro(schema) => schema.decode(payload),
            Parsed::Json(_) => json_schema::show(payload),
            Parsed::Protobuf(schema) => schema.decode(payload),
        };
        decoded.map_err(|fault| fault.to_string())
    }

    /// The payload for a value in JSON. For Protobuf, `message` names its type; the default is the first one of the file.
    pub fn encode(&self, json: &[u8], message: Option<&str>) -> Result<Vec<u8>, String> {
        let encoded = match &self.parsed {
            Parsed::Protobuf(schema) => schema.encode(&Json::parse_value(json)?, message),
            _ if message.is_some() => {
                Err("only a Protobuf schema has messages to choose from".into())
            }
            Parsed::Avro(schema) => schema.encode(&Json::parse_value(json)?),
            Parsed::Json(schema) => schema.check_given(json).map(|()| json.to_vec()),
        };
        encoded.map_err(|fault| fault.to_string())
    }
}

const OTHER_FORMAT: &str = "the schemas have different formats";

impl Parsed {
    fn print(&self, is_normalized: bool) -> Result<String, Error> {
        match self {
            Self::Avro(schema) => schema.print(is_normalized).map_err(Error::invalid_schema),
            Self::Json(schema) => Ok(schema.print(is_normalized)),
            Self::Protobuf(schema) => Ok(schema.print(is_normalized)),
        }
    }
}
