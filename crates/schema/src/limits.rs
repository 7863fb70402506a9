//! The limits on schemas and on the work that they cause. JSON can be nested 127 levels deep, which is its parser's limit.

/// Bytes in the text of a schema.
pub(crate) const MAX_SCHEMA_BYTES: usize = 1 << 20;
/// Bytes in the body of a request. JSON escapes can make a schema's text several times as long.
pub const MAX_BODY_BYTES: usize = 4 << 20;
/// Bytes in a list of whole schemas.
pub const MAX_LIST_BYTES: usize = 32 << 20;
/// Bytes in the name of a subject.
pub(crate) const MAX_SUBJECT_BYTES: usize = 1024;
/// Contexts that have had schemas. One record has the highest id of each.
pub(crate) const MAX_CONTEXTS: usize = 1000;
/// Schemas that one schema refers to, directly or through others, and the bytes in their texts.
pub(crate) const MAX_REFERENCES: usize = 1000;
pub(crate) const MAX_REFERENCED_BYTES: usize = 8 << 20;
/// Levels of references, of types within types, and of values within values.
pub(crate) const MAX_DEPTH: usize = 120;
/// Steps in the comparison of two schemas.
pub(crate) const MAX_STEPS: usize = 2_000_000;
/// Digits of an Avro decimal.
pub(crate) const MAX_DECIMAL_DIGITS: usize = 1000;
/// Bytes of the JSON that one record is decoded to.
pub(crate) const MAX_DECODED_BYTES: usize = 16 << 20;
/// Bytes of a Protobuf message or a JSON document that is decoded. Its tree takes many times as much memory.
pub(crate) const MAX_MESSAGE_BYTES: usize = 4 << 20;
