//! Lets the linker accept fields whose names differ only in case or underscores, such as `_id` and `id`.
//!
//! It has the rule of protoc before version 22, and that cannot be turned off. So the later one of two such fields is
//! linked under a name with a mark, which is taken off wherever a name is shown.

use std::collections::HashSet;

use prost_reflect::prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Value};
use protox::file::File;

use super::reflect;
use crate::comparison::Fault;

/// No name in a `.proto` file can have it.
const MARK: char = '\0';

pub(super) fn unmarked(name: &str) -> &str {
    name.split_once(MARK).map_or(name, |(own, _)| own)
}

/// Whether a oneof has the name that protoc gives the synthetic oneof of the `optional` field `field`.
pub(super) fn is_synthetic(oneof: &str, field: &str) -> bool {
    let name = oneof.trim_start_matches('X');
    let field = unmarked(field);
    name.strip_prefix('_') == Some(field) || name == field && name.starts_with('_')
}

/// The file as the linker accepts it.
pub(super) fn linkable(file: File) -> Result<File, Fault> {
    let bytes = file.file_descriptor_proto().encode_to_vec();
    let mut reflected = reflect(&DescriptorPool::new(), &bytes)?;
    match mark(&mut reflected) {
        true => File::decode_file_descriptor_proto(&*reflected.encode_to_vec())
            .map_err(|error| error.to_string().into()),
        false => Ok(file),
    }
}

/// Mark the names in a descriptor that need it. Returns whether there are any.
pub(super) fn mark(file: &mut DynamicMessage) -> bool {
    let (is_proto3, mut has_changed) = (text(file, "syntax") == "proto3", false);
    each_message(file, "message_type", &mut |message| {
        has_changed |= rename_hidden_oneofs(message);
        let [mut names, mut folded, mut json_names] = [(); 3].map(|()| HashSet::new());
        for (index, field) in children(message, "field").enumerate() {
            let name = text(field, "name");
            // What protoc refuses too stays as it is, so that the linker reports it.
            let is_new = names.insert(name.clone());
            let is_allowed = (json_names.insert(json_name(&name)) || !is_proto3) && is_new;
            if !folded.insert(name.replace('_', "").to_lowercase()) && is_allowed {
                for member in ["name", "json_name"] {
                    rename(field, member, &|old| format!("{old}{MARK}{index}"));
                }
                has_changed = true;
            }
        }
    });
    has_changed
}

pub(super) fn unmark(file: &mut DynamicMessage) {
    each_message(file, "message_type", &mut |message| {
        for field in children(message, "field").filter(|it| text(it, "name").contains(MARK)) {
            for member in ["name", "json_name"] {
                rename(field, member, &|old| unmarked(old).to_owned());
            }
        }
    });
}

/// The hidden oneof of `optional id` is called `_id`. As in protoc, it gets an X before it while that name is taken.
fn rename_hidden_oneofs(message: &mut DynamicMessage) -> bool {
    let number = |field: &DynamicMessage| field.get_field_by_name("oneof_index")?.as_i32();
    let is_optional = |it: &&mut DynamicMessage| it.has_field_by_name("proto3_optional");
    let hidden: HashSet<_> = children(message, "field")
        .filter(is_optional)
        .filter_map(|it| number(it))
        .collect();
    let mut taken: HashSet<_> = children(message, "field")
        .map(|it| unmarked(&text(it, "name")).to_owned())
        .collect();
    let mut has_changed = false;
    for (oneof, index) in children(message, "oneof_decl").zip(0..) {
        while !taken.insert(text(oneof, "name")) && hidden.contains(&index) {
            let name = format!("X{}", text(oneof, "name"));
            oneof.set_field_by_name("name", Value::String(name));
            has_changed = true;
        }
    }
    has_changed
}

/// The name that a field has in JSON unless it states another one.
fn json_name(name: &str) -> String {
    let mut words = name.split('_');
    let mut joined = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        joined.extend(letters.next().map(|it| it.to_ascii_uppercase()));
        joined.extend(letters);
    }
    joined
}

fn each_message(
    parent: &mut DynamicMessage,
    list: &str,
    visit: &mut dyn FnMut(&mut DynamicMessage),
) {
    for message in children(parent, list) {
        visit(message);
        each_message(message, "nested_type", visit);
    }
}

fn children<'a>(
    parent: &'a mut DynamicMessage,
    list: &str,
) -> impl Iterator<Item = &'a mut DynamicMessage> + use<'a> {
    let list = parent
        .get_field_by_name_mut(list)
        .and_then(Value::as_list_mut);
    list.into_iter().flatten().filter_map(Value::as_message_mut)
}

fn text(message: &DynamicMessage, member: &str) -> String {
    let value = message.get_field_by_name(member);
    let text = value.as_deref().and_then(Value::as_str);
    text.unwrap_or_default().to_owned()
}

fn rename(field: &mut DynamicMessage, member: &str, new: &dyn Fn(&str) -> String) {
    if field.has_field_by_name(member) {
        field.set_field_by_name(member, Value::String(new(&text(field, member))));
    }
}
