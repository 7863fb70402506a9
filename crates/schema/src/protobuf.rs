//! Protobuf schemas. protox parses and links them.
//!
//! Clients send a schema either as the text of a `.proto` file, or as a `FileDescriptorProto` in base64. A descriptor is
//! first printed, so everything else deals with text.

mod built_in;
mod compatibility;
mod data;
mod decode;
mod encode;
mod example;
mod fields;
mod imports;
mod lenient;
mod names;
mod options;
mod print;
mod well_known;

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, ReflectMessage, Value};
use protox::Compiler;
use protox::file::{File, FileResolver, GoogleFileResolver};

use crate::comparison::{Fault, require};

/// A schema has no file name of its own. Clients know this one from Confluent's registry.
const OWN_NAME: &str = "default";

const NO_EDITIONS: &str = "Protobuf editions are not supported. Use the syntax proto2 or proto3";

pub(crate) struct Protobuf {
    /// The file with its type names and options as they are written.
    written: FileDescriptorProto,
    linked: FileDescriptor,
    /// Whether it could be linked as it is.
    has_all_options: bool,
}

impl Protobuf {
    pub(crate) fn parse(text: &str, imports: &[(&str, &str)]) -> Result<Self, Fault> {
        let mut own = read(OWN_NAME, text)?;
        let files = imports::by_path(&own, imports)?;
        if descriptor_bytes(text).is_some() {
            let written = options::as_written(&link(&own, &files)?.0)?;
            own = read(OWN_NAME, &print::file(&written, None))?;
        }
        let (linked, has_all_options) = link(&own, &files)?;
        Ok(Self {
            written: own.into(),
            linked,
            has_all_options,
        })
    }

    pub(crate) fn print(&self, is_normalized: bool) -> String {
        match is_normalized {
            true => print::file(&self.uniform(), Some(self.linked.parent_pool())),
            false => print::file(&self.written, None),
        }
    }

    /// The normalized text with all map fields before the nested messages, which is where other registries put them,
    /// and with `optional` fields in place of their synthetic oneofs.
    pub(crate) fn comparable(&self) -> String {
        let mut file = self.uniform();
        let is_proto3 = file.syntax() == "proto3";
        let mut messages = Vec::from_iter(&mut file.message_type);
        while let Some(message) = messages.pop() {
            for index in (0..message.oneof_decl.len()).filter(|_| is_proto3) {
                let mut members = message
                    .field
                    .iter_mut()
                    .filter(|it| it.oneof_index == i32::try_from(index).ok());
                if let (Some(field), None) = (members.next(), members.next())
                    && names::is_synthetic(message.oneof_decl[index].name(), field.name())
                {
                    field.proto3_optional = Some(true);
                }
            }
            message
                .nested_type
                .sort_by_key(|it| !it.options.as_ref().is_some_and(|it| it.map_entry()));
            messages.extend(&mut message.nested_type);
        }
        print::file(&file, Some(self.linked.parent_pool()))
    }

    /// An option can be spelt in many ways, but has only one form once it is linked.
    fn uniform(&self) -> FileDescriptorProto {
        let linked = self
            .has_all_options
            .then(|| options::as_written(&self.linked).ok());
        linked.flatten().unwrap_or_else(|| self.written.clone())
    }

    /// The descriptor in base64.
    pub(crate) fn serialized(&self) -> String {
        let bytes = self.linked.encode_to_vec();
        let shortened =
            reflect(self.linked.parent_pool(), &bytes).map(|mut file: DynamicMessage| {
                file.clear_field_by_name("source_code_info");
                names::unmark(&mut file);
                file.encode_to_vec()
            });
        STANDARD.encode(shortened.unwrap_or(bytes))
    }
}

fn descriptor_bytes(text: &str) -> Option<Vec<u8>> {
    STANDARD
        .decode(text.trim())
        .ok()
        .filter(|it| !it.is_empty())
}

/// Parse a file in either form.
fn read(name: &str, text: &str) -> Result<File, Fault> {
    let file = match descriptor_bytes(text) {
        Some(bytes) => {
            let file = reflect(&Default::default(), &bytes);
            let mut file = file.map_err(
                |_| "it is neither the text of a .proto file nor a descriptor in base64",
            )?;
            file.set_field_by_name("name", Value::String(name.to_owned()));
            file.clear_field_by_name("source_code_info");
            names::mark(&mut file);
            File::decode_file_descriptor_proto(&*file.encode_to_vec())
                .map_err(|error| error.to_string())?
        }
        None => {
            // For the parser, only a line feed ends a comment.
            let text = text.replace("\r\n", "\n").replace('\r', "\n");
            require!(!has_edition(&text), "{NO_EDITIONS}");
            File::from_source(name, &text)
                .or_else(|error| lenient::read(name, &text).ok_or_else(|| explain(error)))?
        }
    };
    let syntax = file.file_descriptor_proto().syntax();
    require!(syntax != "editions", "{NO_EDITIONS}");
    require!(
        matches!(syntax, "" | "proto2" | "proto3"),
        "the syntax must be proto2 or proto3, not {syntax}"
    );
    options::check_depth(file.file_descriptor_proto())?;
    Ok(file)
}

/// Whether the first word after the comments is `edition`.
fn has_edition(mut text: &str) -> bool {
    loop {
        text = text.trim_start();
        let end = match text.get(..2) {
            Some("//") => "\n",
            Some("/*") => "*/",
            _ => return text.starts_with("edition"),
        };
        text = text[2..].split_once(end).map_or("", |(_, rest)| rest);
    }
}

/// Resolve all names. Other registries accept custom options that no import defines, so these are no error. The
/// flag is false if there are any.
fn link(own: &File, imports: &HashMap<String, File>) -> Result<(FileDescriptor, bool), Fault> {
    let attempt = |change: fn(&File) -> Result<File, Fault>| {
        let files = imports.values().chain([own]);
        let files = files.map(|file| Ok((file.name().to_owned(), names::linkable(change(file)?)?)));
        let mut compiler =
            Compiler::with_file_resolver(Files(files.collect::<Result<_, Fault>>()?));
        let pool = compiler
            .open_file(OWN_NAME)
            .map_err(explain)?
            .descriptor_pool();
        pool.get_file_by_name(OWN_NAME)
            .ok_or_else(|| Fault::from("it cannot be linked"))
    };
    attempt(|file| Ok(file.clone()))
        .map(|it| (it, true))
        .or_else(|_| {
            let linked = attempt(options::with_confluent_import)
                .or_else(|_| attempt(options::without_custom));
            linked.map(|it| (it, false))
        })
}

/// Only the debug form of an error has line and column.
fn explain(error: protox::Error) -> Fault {
    let text = format!("{error:?}");
    match text
        .strip_prefix(OWN_NAME)
        .and_then(|it| it.strip_prefix(':'))
    {
        Some(rest) if rest.starts_with(|it: char| it.is_ascii_digit()) => {
            format!("line {rest}").into()
        }
        Some(rest) => rest.trim().into(),
        None => text.into(),
    }
}

/// The files that an import can name. None is read from a disk.
struct Files(HashMap<String, File>);

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        // Some clients register Google's files too, but the conversion to JSON relies on their usual content.
        GoogleFileResolver::new()
            .open_file(name)
            .or_else(|missing| match self.0.get(name) {
                Some(file) => Ok(file.clone()),
                None => File::from_source(name, &built_in::source(name).ok_or(missing)?),
            })
    }
}

/// An encoded descriptor as a message that knows the custom options of `pool`.
fn reflect(pool: &DescriptorPool, bytes: &[u8]) -> Result<DynamicMessage, String> {
    let usual = FileDescriptorProto::default().descriptor();
    let own = pool.get_message_by_name(usual.full_name());
    let own = own.filter(|it| it.parent_file().name() == usual.parent_file().name());
    DynamicMessage::decode(own.unwrap_or(usual), bytes).map_err(|error| error.to_string())
}
