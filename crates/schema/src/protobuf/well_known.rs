//! The messages of `google.protobuf` that have a JSON form of their own.

use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, EnumDescriptor, MessageDescriptor};
use serde::de::value::{Error, StrDeserializer};

use crate::comparison::{Fault, require};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// An object of its fields.
    Ordinary,
    /// `@type`, and the fields of the message in it.
    Any,
    /// A string.
    Text,
    /// The value of its only field: a wrapper, a `Struct` or a `ListValue`.
    Unwrapped,
    /// Any JSON.
    Value,
}

impl Form {
    pub(super) fn from_descriptor(of_type: &MessageDescriptor) -> Self {
        match of_type.full_name().strip_prefix("google.protobuf.") {
            Some("Any") => Self::Any,
            Some("Timestamp" | "Duration" | "FieldMask") => Self::Text,
            Some("Value") => Self::Value,
            Some(
                "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value"
                | "UInt64Value" | "Int32Value" | "UInt32Value" | "BoolValue" | "StringValue"
                | "BytesValue",
            ) => Self::Unwrapped,
            _ => Self::Ordinary,
        }
    }
}

pub(super) fn is_null_value(values: &EnumDescriptor) -> bool {
    values.full_name() == "google.protobuf.NullValue"
}

/// The type of the message in an `Any`, if the schema has it.
pub(super) fn packed_type(any: &MessageDescriptor, url: &str) -> Option<MessageDescriptor> {
    any.parent_pool()
        .get_message_by_name(url.rsplit('/').next()?)
}

/// The string for a message, if there is one that gives the same message again.
pub(super) fn to_text(of_type: &MessageDescriptor, bytes: &[u8]) -> Option<String> {
    let message = DynamicMessage::decode(of_type.clone(), bytes).ok()?;
    let text = serde_json::to_value(&message).ok()?.as_str()?.to_owned();
    (from_text(of_type, &text).ok()? == message.encode_to_vec()).then_some(text)
}

pub(super) fn from_text(of_type: &MessageDescriptor, text: &str) -> Result<Vec<u8>, Fault> {
    if of_type.name() != "FieldMask" {
        let fraction = text.split_once('.').map_or("", |(_, it)| it);
        require!(
            fraction.bytes().take_while(u8::is_ascii_digit).count() <= 9,
            "{text} has more digits than nanoseconds"
        );
        require!(
            text.get(16..19) != Some(":60"),
            "{text} is a leap second, which a Timestamp cannot hold"
        );
    }
    // The parser of times cuts its input at fixed places.
    require!(text.is_ascii(), "\"{text}\" is no {}", of_type.name());
    let message = DynamicMessage::deserialize(of_type.clone(), StrDeserializer::<Error>::new(text));
    let message = message.map_err(|error| format!("\"{text}\" is no {}: {error}", of_type.name()));
    Ok(message?.encode_to_vec())
}
