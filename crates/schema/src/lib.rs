//! Avro, Protobuf and JSON Schema, and a schema registry with Confluent's API and records. There is no I/O and no clock.
//!
//! The modules, the highest layer first:
//!
//! | Module | Content |
//! |---|---|
//! | [`api`] | the REST API: a request and a [`State`] give an answer, and the records to write before it is sent |
//! | `state` | what the records of the topic `_schemas` amount to |
//! | `record` | the keys and values in that topic |
//! | `definition` | a schema as it is registered: its text, references, metadata and rules |
//! | `schema` | a parsed schema of any format |
//! | `avro`, `protobuf`, `json_schema` | each format's parser, printer, compatibility rules and data |
//! | [`wire`] | how a record names its schema |
//! | `subject`, `comparison`, `json` | names with contexts; the work of a comparison; JSON that keeps order and digits |
//! | `number`, `json_output` | decimal numbers without rounding; the JSON that a record is decoded to |
//! | `error`, [`limits`] | the error codes of the API, and all limits |

mod admission;
pub mod api;
mod avro;
mod comparison;
mod definition;
mod equality;
mod error;
mod example;
mod json;
mod json_output;
mod json_schema;
pub mod limits;
mod number;
mod protobuf;
mod record;
mod schema;
mod state;
mod subject;
#[cfg(test)]
mod tests;
pub mod wire;

pub use admission::SubjectStrategy;
pub use definition::Definition;
pub use error::{Code, Error};
pub use json::plain_json_len;
pub use record::{PLACEHOLDER, Record, TOPIC};
pub use schema::{Format, Schema};
pub use state::State;
pub use subject::Subject;
