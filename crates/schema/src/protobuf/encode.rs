//! JSON to a Protobuf message. It takes Protobuf's own mapping, and what `decode.rs` writes. prost-reflect's conversion
//! is not used, because it rounds numbers.

use std::collections::{BTreeMap, HashMap, HashSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost_reflect::{EnumDescriptor, Kind, MessageDescriptor, Syntax};

use super::fields::{Field, UNEXPLAINED, Wire};
use super::well_known::{self, Form};
use crate::comparison::{Fault, Verdict, require};
use crate::json::Json;
use crate::number::{Number, float};

/// The depth of the JSON limits that of the calls.
pub(super) fn message(of_type: &MessageDescriptor, json: &Json) -> Result<Vec<u8>, Fault> {
    if let [(name, bytes)] = json.members()
        && name == UNEXPLAINED
    {
        require!(
            !matches!(
                of_type.full_name(),
                "google.protobuf.Struct" | "google.protobuf.Value"
            ),
            "\"{UNEXPLAINED}\" alone could be a key or the bytes of the {}",
            of_type.name()
        );
        return base64(bytes);
    }
    let only = |number| {
        let (field, mut out) = (Field::numbered(of_type, number), Vec::new());
        let field = field.ok_or_else(|| misfit(of_type.full_name(), json))?;
        write_field(&field, json, &mut out).map(|()| out)
    };
    match (Form::from_descriptor(of_type), json) {
        (Form::Text, Json::Text(text)) => well_known::from_text(of_type, text),
        (Form::Unwrapped, _) => only(1),
        (Form::Value, Json::Null) => only(1),
        (Form::Value, Json::Number(_)) => only(2),
        (Form::Value, Json::Text(_)) => only(3),
        (Form::Value, Json::Bool(_)) => only(4),
        (Form::Value, Json::Object(_)) => only(5),
        (Form::Value, Json::Array(_)) => only(6),
        (Form::Any, Json::Object(members)) if !members.is_empty() => any(of_type, json),
        (_, Json::Object(members)) => ordinary(of_type, members),
        _ => Err(misfit(of_type.full_name(), json)),
    }
}

fn ordinary(of_type: &MessageDescriptor, members: &[(String, Json)]) -> Result<Vec<u8>, Fault> {
    let (mut fields, mut oneofs, mut unexplained) = (BTreeMap::new(), HashMap::new(), Vec::new());
    for (name, json) in members {
        if name == UNEXPLAINED {
            unexplained = base64(json)?;
            check_unknown(of_type, &unexplained)?;
            continue;
        }
        let field = Field::named(of_type, name);
        let (field, mut out) = (
            field.ok_or_else(|| format!("the schema has no field {name}"))?,
            Vec::new(),
        );
        if !json.is_null() || (!field.is_repeated && takes_null(&field.kind)) {
            write_field(&field, json, &mut out).map_err(|fault| fault.within(name))?;
            if let Some(other) = field.oneof.and_then(|it| oneofs.insert(it, name)) {
                return Err(format!("{other} and {name} are in one oneof").into());
            }
        }
        require!(
            fields.insert(field.number, out).is_none(),
            "the field {} occurs twice",
            field.name
        );
    }
    Ok(fields.into_values().flatten().chain(unexplained).collect())
}

/// A field in these bytes would replace one that is given by its name.
fn check_unknown(of_type: &MessageDescriptor, mut bytes: &[u8]) -> Verdict {
    while !bytes.is_empty() {
        let (number, _) = Wire::read(&mut bytes, 0)
            .ok_or_else(|| format!("\"{UNEXPLAINED}\" has no Protobuf fields"))?;
        if let Some(Field { name, .. }) = Field::numbered(of_type, number) {
            return Err(
                format!("\"{UNEXPLAINED}\" has the field {name}. Give that by its name").into(),
            );
        }
    }
    Ok(())
}

fn any(of_type: &MessageDescriptor, json: &Json) -> Result<Vec<u8>, Fault> {
    let url = json["@type"].text().ok_or("an Any needs \"@type\"")?;
    let rest = json.without(&["@type"]);
    let bytes = match (well_known::packed_type(of_type, url), rest.members()) {
        (None, [(name, bytes)]) if name == UNEXPLAINED => base64(bytes)?,
        (Some(inner), members) if Form::from_descriptor(&inner) == Form::Ordinary => {
            ordinary(&inner, members)?
        }
        (Some(inner), [(name, value)]) if name == "value" => message(&inner, value)?,
        (Some(_), _) => return Err(format!("an Any of {url} needs only \"value\"").into()),
        (None, _) => {
            return Err(format!(
                "the schema does not import {url}. Give the message in base64, as \"{UNEXPLAINED}\""
            )
            .into());
        }
    };
    let mut out = Vec::new();
    for (number, content) in [(1, url.as_bytes()), (2, &bytes)] {
        if !content.is_empty() {
            Wire::Bytes(content).write(number, &mut out);
        }
    }
    Ok(out)
}

fn takes_null(kind: &Kind) -> bool {
    match kind {
        Kind::Message(inner) => Form::from_descriptor(inner) == Form::Value,
        Kind::Enum(values) => well_known::is_null_value(values),
        _ => false,
    }
}

fn write_field(field: &Field, json: &Json, out: &mut Vec<u8>) -> Verdict {
    let write = |value: Wire<'_>, out: &mut Vec<u8>| match field.is_group {
        true => Wire::Group(value.bytes()).write(field.number, out),
        false => value.write(field.number, out),
    };
    let (mut buffer, mut packed) = (Vec::new(), Vec::new());
    match (field.entry(), json) {
        (Some(entry), Json::Object(members)) => {
            let mut keys = HashSet::new();
            for (key, json) in members {
                let bytes = map_entry(entry, key, json, &mut keys);
                write(Wire::Bytes(&bytes.map_err(|fault| fault.within(key))?), out);
            }
        }
        (Some(_), _) => return Err(misfit("an object", json)),
        (None, Json::Array(items)) if field.is_repeated => {
            for (index, item) in items.iter().enumerate() {
                let value = value(&field.kind, item, &mut buffer);
                match value.map_err(|fault| fault.within(&index.to_string()))? {
                    value if field.is_packed => value.write_value(&mut packed),
                    value => write(value, out),
                }
            }
            if !packed.is_empty() {
                write(Wire::Bytes(&packed), out);
            }
        }
        (None, _) if field.is_repeated => return Err(misfit("an array", json)),
        (None, _) => {
            let value = value(&field.kind, json, &mut buffer)?;
            if field.has_presence || value != Wire::zero(&field.kind) {
                write(value, out);
            }
        }
    }
    Ok(())
}

/// `keys` has those of the earlier entries, as they are encoded.
fn map_entry(
    entry: &MessageDescriptor,
    key: &str,
    json: &Json,
    keys: &mut HashSet<Vec<u8>>,
) -> Result<Vec<u8>, Fault> {
    let (of_key, mut buffer, mut out) = (entry.map_entry_key_field().kind(), vec![], vec![]);
    let key = match (&of_key, key.parse()) {
        (Kind::Bool, Ok(flag)) => Json::Bool(flag),
        _ => key.into(),
    };
    value(&of_key, &key, &mut buffer)?.write(1, &mut out);
    require!(keys.insert(out.clone()), "the key occurs twice");
    value(&entry.map_entry_value_field().kind(), json, &mut buffer)?.write(2, &mut out);
    Ok(out)
}

/// `buffer` holds the bytes that the value refers to.
fn value<'a>(kind: &Kind, json: &'a Json, buffer: &'a mut Vec<u8>) -> Result<Wire<'a>, Fault> {
    let zigzag = |it: i64| Wire::Varint(((it << 1) ^ (it >> 63)) as u64);
    let value = match (kind, json) {
        (Kind::Message(inner), _) => {
            *buffer = message(inner, json)?;
            Some(Wire::Bytes(buffer))
        }
        (Kind::Bytes, _) => {
            *buffer = base64(json)?;
            Some(Wire::Bytes(buffer))
        }
        (Kind::String, Json::Text(text)) => Some(Wire::Bytes(text.as_bytes())),
        (Kind::Bool, Json::Bool(flag)) => Some(Wire::Varint((*flag).into())),
        (Kind::Float, Json::Number(text) | Json::Text(text)) => {
            Some(Wire::Fixed32(float::<f32>(text)?.to_bits()))
        }
        (Kind::Double, Json::Number(text) | Json::Text(text)) => {
            Some(Wire::Fixed64(float::<f64>(text)?.to_bits()))
        }
        (Kind::Enum(values), _) => symbol(values, json).map(|it| Wire::Varint(it as u64)),
        (Kind::Int32, _) => integer::<i32>(json).map(|it| Wire::Varint(it as u64)),
        (Kind::Int64, _) => integer::<i64>(json).map(|it| Wire::Varint(it as u64)),
        (Kind::Uint32, _) => integer::<u32>(json).map(|it| Wire::Varint(it.into())),
        (Kind::Uint64, _) => integer(json).map(Wire::Varint),
        (Kind::Sint32, _) => integer::<i32>(json).map(|it| zigzag(it.into())),
        (Kind::Sint64, _) => integer(json).map(zigzag),
        (Kind::Fixed32, _) => integer(json).map(Wire::Fixed32),
        (Kind::Fixed64, _) => integer(json).map(Wire::Fixed64),
        (Kind::Sfixed32, _) => integer::<i32>(json).map(|it| Wire::Fixed32(it as u32)),
        (Kind::Sfixed64, _) => integer::<i64>(json).map(|it| Wire::Fixed64(it as u64)),
        (Kind::String | Kind::Bool | Kind::Float | Kind::Double, _) => None,
    };
    value.ok_or_else(|| misfit(&format!("{kind:?}"), json))
}

/// Readers drop a number that an enum of proto2 does not have.
fn symbol(values: &EnumDescriptor, json: &Json) -> Option<i32> {
    let is_open = values.parent_file().syntax() == Syntax::Proto3;
    match json {
        Json::Null => well_known::is_null_value(values).then_some(0),
        Json::Text(name) => Some(values.get_value_by_name(name)?.number()),
        _ => integer(json).filter(|it| is_open || values.get_value(*it).is_some()),
    }
}

fn integer<T: TryFrom<i128>>(json: &Json) -> Option<T> {
    let (Json::Number(text) | Json::Text(text)) = json else {
        return None;
    };
    Number::parse(text)?.integer()?.try_into().ok()
}

/// In either alphabet, with or without padding.
fn base64(json: &Json) -> Result<Vec<u8>, Fault> {
    let standard = |it: &str| it.trim_end_matches('=').replace('-', "+").replace('_', "/");
    json.text()
        .and_then(|it| STANDARD_NO_PAD.decode(standard(it)).ok())
        .ok_or_else(|| misfit("bytes in base64", json))
}

fn misfit(expected: &str, json: &Json) -> Fault {
    format!("expected {expected}, found {}", json.description()).into()
}
