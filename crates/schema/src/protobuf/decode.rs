//! A Protobuf message to JSON, in Protobuf's own mapping with the field names of the `.proto` file.
//!
//! That mapping leaves out unknown fields, and fails on a value that it has no form for. Here such a value is shown as
//! an ordinary message, or as its bytes. prost-reflect's conversion is not used, because it drops -0.0 and turns a
//! wrapped NaN into null.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{Kind, MessageDescriptor};

use super::fields::{Field, UNEXPLAINED, Wire};
use super::well_known::{self, Form};
use crate::comparison::{Fault, Verdict, require};
use crate::json::Quoted;
use crate::json_output::{Output, Text};
use crate::limits::MAX_DEPTH;
use crate::number::float_json;

/// The fields of a message that are set.
#[derive(Default)]
struct Content<'a> {
    fields: BTreeMap<u32, (Field, Vec<Wire<'a>>)>,
    unexplained: Vec<u8>,
}

impl<'a> Content<'a> {
    /// A message can come in several parts, which are merged. `None` if these are no fields at all.
    fn from_fields(of_type: &MessageDescriptor, parts: &[Wire<'a>]) -> Option<Self> {
        let (mut content, mut oneofs) = (Self::default(), HashMap::new());
        for mut input in parts.iter().map(|it| it.bytes()) {
            while !input.is_empty() {
                let start = input;
                let (number, value) = Wire::read(&mut input, 0)?;
                let known = content.fields.remove(&number);
                let known = known.or_else(|| Some((Field::numbered(of_type, number)?, Vec::new())));
                let mut is_explained = false;
                if let Some((field, mut values)) = known {
                    is_explained = add(&field, value, &mut values).is_some();
                    if let Some(oneof) = field.oneof.filter(|_| is_explained)
                        && let Some(replaced) = oneofs.insert(oneof, number)
                    {
                        content.fields.remove(&replaced);
                    }
                    content.fields.insert(number, (field, values));
                }
                if !is_explained {
                    let whole = &start[..start.len() - input.len()];
                    content.unexplained.extend(whole);
                }
            }
        }
        content.fields.retain(|_, (field, values)| {
            let is_kept = field.is_repeated || field.has_presence;
            let last = values.last();
            last.is_some_and(|it| is_kept || *it != Wire::zero(&field.kind))
        });
        Some(content)
    }

    fn values(&self, number: u32) -> &[Wire<'a>] {
        self.fields.get(&number).map_or(&[], |(_, values)| values)
    }

    fn bytes(&self, number: u32) -> &'a [u8] {
        self.values(number).last().map_or(&[], |it| it.bytes())
    }
}

/// Add a value, or those of a packed list. `None` if the field cannot have it.
fn add<'a>(field: &Field, value: Wire<'a>, values: &mut Vec<Wire<'a>>) -> Option<()> {
    match value {
        _ if value.wire_type() == field.wire_type() => {
            if let Some(entry) = field.entry() {
                let content = Content::from_fields(entry, &[value]);
                content.filter(|it| it.unexplained.is_empty())?;
            }
            values.push(value);
        }
        Wire::Bytes(mut packed) if field.is_repeated && !field.is_group => {
            let mut all = Vec::new();
            while !packed.is_empty() {
                all.push(Wire::read_value(&mut packed, field.wire_type())?);
            }
            values.extend(all);
        }
        _ => return None,
    }
    Some(())
}

pub(super) fn message(of_type: &MessageDescriptor, bytes: &[u8]) -> Result<String, Fault> {
    let parts = [Wire::Bytes(bytes)];
    require!(
        Content::from_fields(of_type, &parts).is_some(),
        "the data are no Protobuf message, or are cut off"
    );
    let mut decoder = Decoder {
        out: Output::for_payload(bytes.len()),
    };
    decoder.message(of_type, &parts, 0)?;
    Ok(decoder.out.into())
}

#[derive(Default)]
struct Decoder {
    out: Output,
}

impl Decoder {
    fn message(
        &mut self,
        of_type: &MessageDescriptor,
        parts: &[Wire<'_>],
        depth: usize,
    ) -> Verdict {
        require!(
            depth < MAX_DEPTH,
            "the value is nested more than {MAX_DEPTH} levels deep"
        );
        let whole = || Vec::from_iter(parts.iter().flat_map(|it| it.bytes()).copied());
        // The form of a well-known message has no room for unknown fields.
        let (form, content) = (
            Form::from_descriptor(of_type),
            Content::from_fields(of_type, parts),
        );
        let content = content.filter(|it| form == Form::Ordinary || it.unexplained.is_empty());
        let Some(content) = content else {
            return self.unexplained(&whole());
        };
        match form {
            Form::Text => {
                if let Some(text) = well_known::to_text(of_type, &whole()) {
                    return self.out.put(&Quoted(&text));
                }
            }
            Form::Unwrapped => {
                let field = Field::numbered(of_type, 1).ok_or("the wrapper has no value")?;
                return self.field(&field, content.values(1), depth);
            }
            Form::Value => {
                return match content.fields.values().next() {
                    None | Some((Field { number: 1, .. }, _)) => self.out.push("null"),
                    // As a word, such a number would be taken for a string.
                    Some((_, values)) if values.last().is_some_and(is_not_finite) => {
                        self.unexplained(&whole())
                    }
                    Some((field, values)) => self.field(field, values, depth),
                };
            }
            Form::Any if !content.fields.is_empty() => return self.any(of_type, &content, depth),
            Form::Any | Form::Ordinary => {}
        }
        self.out.push("{")?;
        self.members(&content, depth)
    }

    fn any(&mut self, of_type: &MessageDescriptor, content: &Content<'_>, depth: usize) -> Verdict {
        let (url, bytes) = (content.bytes(1), content.bytes(2));
        self.out.put(&format_args!("{{\"@type\":{},", Text(url)))?;
        let inner = well_known::packed_type(of_type, &String::from_utf8_lossy(url));
        let parts = [Wire::Bytes(bytes)];
        if let Some(inner) = inner
            .as_ref()
            .filter(|it| Form::from_descriptor(it) != Form::Ordinary)
        {
            self.out.push("\"value\":")?;
            self.message(inner, &parts, depth + 1)?;
            return self.out.push("}");
        }
        match inner.and_then(|it| Content::from_fields(&it, &parts)) {
            Some(content) => self.members(&content, depth),
            None => self.close_with(Some(bytes)),
        }
    }

    /// The rest of an object.
    fn members(&mut self, content: &Content<'_>, depth: usize) -> Verdict {
        for (field, values) in content.fields.values() {
            self.out.name(&field.name)?;
            self.field(field, values, depth)?;
            self.out.push(",")?;
        }
        self.close_with(Some(&content.unexplained[..]).filter(|it| !it.is_empty()))
    }

    fn unexplained(&mut self, bytes: &[u8]) -> Verdict {
        self.out.push("{")?;
        self.close_with(Some(bytes))
    }

    fn close_with(&mut self, unexplained: Option<&[u8]>) -> Verdict {
        if let Some(bytes) = unexplained.map(|it| STANDARD.encode(it)) {
            self.out
                .put(&format_args!("\"{UNEXPLAINED}\":\"{bytes}\""))?;
        }
        self.out.close('}')
    }

    fn field(&mut self, field: &Field, values: &[Wire<'_>], depth: usize) -> Verdict {
        if let Some(entry) = field.entry() {
            return self.map(entry, values, depth);
        }
        if !field.is_repeated {
            return self.value(&field.kind, values, depth);
        }
        self.out.push("[")?;
        for value in values.chunks(1) {
            self.value(&field.kind, value, depth)?;
            self.out.push(",")?;
        }
        self.out.close(']')
    }

    /// The last entry with a key counts.
    fn map(&mut self, entry: &MessageDescriptor, values: &[Wire<'_>], depth: usize) -> Verdict {
        let (of_key, of_value) = (
            entry.map_entry_key_field().kind(),
            entry.map_entry_value_field().kind(),
        );
        let mut entries = BTreeMap::new();
        for content in values
            .chunks(1)
            .filter_map(|it| Content::from_fields(entry, it))
        {
            let mut key = Self::default();
            key.value(&of_key, content.values(1), depth)?;
            entries.insert(String::from(key.out), content.values(2).to_vec());
        }
        self.out.push("{")?;
        for (key, value) in entries {
            let quote = if key.starts_with('"') { "" } else { "\"" };
            self.out.put(&format_args!("{quote}{key}{quote}:"))?;
            self.value(&of_value, &value, depth)?;
            self.out.push(",")?;
        }
        self.out.close('}')
    }

    /// One value, from all its occurrences.
    fn value(&mut self, kind: &Kind, values: &[Wire<'_>], depth: usize) -> Verdict {
        let last = values.last().copied().unwrap_or(Wire::zero(kind));
        let bits = match last {
            Wire::Varint(bits) | Wire::Fixed64(bits) => bits,
            Wire::Fixed32(bits) => bits.into(),
            Wire::Bytes(_) | Wire::Group(_) => 0,
        };
        let zigzag = |bits: u64| (bits >> 1) as i64 ^ -((bits & 1) as i64);
        let quoted = |it: &dyn Display| format!("\"{it}\"");
        let json = match kind {
            Kind::Message(inner) => return self.message(inner, values, depth + 1),
            Kind::String => return self.out.text(last.bytes()),
            Kind::Bytes => quoted(&STANDARD.encode(last.bytes())),
            Kind::Bool => (bits != 0).to_string(),
            Kind::Float => float_json(f32::from_bits(bits as u32)),
            Kind::Double => float_json(f64::from_bits(bits)),
            Kind::Int32 | Kind::Sfixed32 => (bits as i32).to_string(),
            Kind::Uint32 | Kind::Fixed32 => (bits as u32).to_string(),
            Kind::Sint32 => zigzag((bits as u32).into()).to_string(),
            Kind::Int64 | Kind::Sfixed64 => quoted(&(bits as i64)),
            Kind::Uint64 | Kind::Fixed64 => quoted(&bits),
            Kind::Sint64 => quoted(&zigzag(bits)),
            Kind::Enum(known) if bits == 0 && well_known::is_null_value(known) => "null".to_owned(),
            Kind::Enum(known) => {
                // Of several names for one number, the first one is shown.
                let declared = &known.enum_descriptor_proto().value;
                match declared.iter().find(|it| it.number() == bits as i32) {
                    Some(value) => Quoted(value.name()).to_string(),
                    None => (bits as i32).to_string(),
                }
            }
        };
        self.out.push(&json)
    }
}

fn is_not_finite(value: &Wire<'_>) -> bool {
    matches!(value, Wire::Fixed64(bits) if !f64::from_bits(*bits).is_finite())
}
