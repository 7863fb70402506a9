//! The options of a file and of everything in it.
//!
//! The parser leaves options *uninterpreted*, as names with values, and that is what the printer takes. Linking makes
//! them fields of the `options` messages, which is how they are in the descriptors that clients send.

use prost_reflect::prost::Message;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, Kind, ReflectMessage, Value};
use protox::file::File;

use super::built_in::CONFLUENT_META;
use super::names::unmark;
use super::print::quoted;
use super::reflect;
use crate::comparison::{Fault, Verdict, require};
use crate::json::quoted_len;

const UNINTERPRETED: &str = "uninterpreted_option";
/// Levels in the name and the value of an option. The linker has no limit of its own.
const MAX_OPTION_DEPTH: usize = 32;

/// Gets an `options` message, and may change the list of its uninterpreted options.
type Edit<'a> = &'a mut dyn FnMut(&DynamicMessage, &mut Vec<UninterpretedOption>);

fn edit_file(
    pool: &DescriptorPool,
    bytes: &[u8],
    edit: Edit<'_>,
) -> Result<FileDescriptorProto, String> {
    let mut file = reflect(pool, bytes)?;
    edit_all(&mut file, edit);
    unmark(&mut file);
    file.transcode_to().map_err(|error| error.to_string())
}

fn edit_all(message: &mut DynamicMessage, edit: Edit<'_>) {
    if let Some(field) = message.descriptor().get_field_by_name(UNINTERPRETED)
        && let Kind::Message(of_option) = field.kind()
    {
        let old = message.get_field(&field);
        let mut list = each(&old)
            .iter()
            .filter_map(|it| it.as_message()?.transcode_to().ok())
            .collect();
        edit(message, &mut list);
        let new = list
            .iter()
            .filter_map(|it| DynamicMessage::decode(of_option.clone(), &*it.encode_to_vec()).ok());
        return message.set_field(&field, Value::List(new.map(Value::Message).collect()));
    }
    for (_, value) in message.fields_mut() {
        let values = match value {
            Value::List(values) => values,
            single => std::slice::from_mut(single),
        };
        values
            .iter_mut()
            .filter_map(Value::as_message_mut)
            .for_each(|it| edit_all(it, edit));
    }
}

/// The elements of a repeated field, or the value of another one.
pub(super) fn each(value: &Value) -> &[Value] {
    value.as_list().unwrap_or(std::slice::from_ref(value))
}

/// A linked file with its options uninterpreted again.
pub(super) fn as_written(file: &FileDescriptor) -> Result<FileDescriptorProto, String> {
    edit_file(
        file.parent_pool(),
        &file.encode_to_vec(),
        &mut |options, list| {
            for (part, value) in settings(options) {
                list.push(UninterpretedOption {
                    name: vec![part],
                    identifier_value: Some(value),
                    ..Default::default()
                });
            }
        },
    )
}

/// The name and the text of each value in a message.
fn settings(message: &DynamicMessage) -> Vec<(NamePart, String)> {
    let fields = message
        .fields()
        .map(|(it, value)| (it.name().to_owned(), false, it.kind(), value));
    let extensions = message
        .extensions()
        .map(|(it, value)| (it.full_name().to_owned(), true, it.kind(), value));
    let mut all = Vec::new();
    for (name_part, is_extension, kind, value) in fields.chain(extensions) {
        let texts = match (value, &kind) {
            // Sorted, because the same descriptor must always give the same text.
            (Value::Map(entries), Kind::Message(entry)) => {
                let of_value = entry.map_entry_value_field().kind();
                let text = |key: Value, value| {
                    format!(
                        "{{ key: {} value: {} }}",
                        literal(&key, &kind),
                        literal(value, &of_value)
                    )
                };
                let mut texts: Vec<_> = entries
                    .iter()
                    .map(|(key, value)| text(key.clone().into(), value))
                    .collect();
                texts.sort();
                texts
            }
            _ => each(value).iter().map(|it| literal(it, &kind)).collect(),
        };
        let name = NamePart {
            name_part,
            is_extension,
        };
        all.extend(texts.into_iter().map(|text| (name.clone(), text)));
    }
    all
}

fn literal(value: &Value, kind: &Kind) -> String {
    match (value, kind) {
        (Value::EnumNumber(number), Kind::Enum(values)) => values
            .get_value(*number)
            .map_or(number.to_string(), |it| it.name().to_owned()),
        (Value::String(text), _) => quoted(text.as_bytes()),
        (Value::Message(message), _) => {
            let fields =
                settings(message)
                    .into_iter()
                    .map(|(name, value)| match name.is_extension {
                        true => format!("[{}]: {value} ", name.name_part),
                        false => format!("{}: {value} ", name.name_part),
                    });
            format!("{{ {}}}", fields.collect::<String>())
        }
        _ => value.to_string(),
    }
}

/// The file without the options whose names are in brackets.
pub(super) fn without_custom(file: &File) -> Result<File, Fault> {
    let bytes = file.file_descriptor_proto().encode_to_vec();
    let is_standard =
        |option: &UninterpretedOption| !option.name.iter().any(|part| part.is_extension);
    Ok(edit_file(&DescriptorPool::new(), &bytes, &mut |_, list| {
        list.retain(is_standard)
    })?
    .into())
}

/// The file with the import that Confluent's options need. Their tags decide which fields a client encrypts.
pub(super) fn with_confluent_import(file: &File) -> Result<File, Fault> {
    let mut descriptor = file.file_descriptor_proto().clone();
    let is_mentioned = String::from_utf8_lossy(&descriptor.encode_to_vec()).contains("confluent.");
    if !is_mentioned || file.name() == CONFLUENT_META {
        return Ok(file.clone());
    }
    if !descriptor.dependency.iter().any(|it| it == CONFLUENT_META) {
        descriptor.dependency.push(CONFLUENT_META.to_owned());
    }
    let is_known = |part: &NamePart| {
        !part.is_extension
            || part
                .name_part
                .trim_start_matches('.')
                .starts_with("confluent.")
    };
    let bytes = descriptor.encode_to_vec();
    Ok(edit_file(&DescriptorPool::new(), &bytes, &mut |_, list| {
        list.retain(|it| it.name.iter().all(is_known))
    })?
    .into())
}

pub(super) fn check_depth(file: &FileDescriptorProto) -> Verdict {
    let (mut deepest, file) = (
        0,
        FileDescriptorProto {
            source_code_info: None,
            ..file.clone()
        },
    );
    edit_file(
        &DescriptorPool::new(),
        &file.encode_to_vec(),
        &mut |_, list| {
            for option in list {
                deepest =
                    deepest.max(option.name.len() + depth_of(option.aggregate_value().as_bytes()));
            }
        },
    )?;
    require!(
        deepest <= MAX_OPTION_DEPTH,
        "an option is nested more than {MAX_OPTION_DEPTH} levels deep"
    );
    Ok(())
}

/// The deepest nesting of brackets in Protobuf's text format.
fn depth_of(mut text: &[u8]) -> usize {
    let (mut depth, mut deepest) = (0_usize, 0);
    while let [first, ..] = text {
        let mut len = 1;
        match first {
            b'{' | b'<' | b'[' => depth += 1,
            b'}' | b'>' | b']' => depth = depth.saturating_sub(1),
            b'"' | b'\'' => len = quoted_len(text),
            b'#' => len = text.iter().take_while(|it| **it != b'\n').count(),
            _ => {}
        }
        (text, deepest) = (&text[len..], deepest.max(depth));
    }
    deepest
}
