//! Reads two things that protoc refuses, but that Confluent's parser accepts and registries have therefore stored: the
//! label `optional` inside a synthetic oneof, and an import path such as `./common.proto`.

use std::sync::LazyLock;

use prost_reflect::prost_types::FileDescriptorProto;
use protox::file::File;
use regex::{Captures, Regex};

static LABEL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(\boneof\s+X*_\w+\s*\{(?:\s|//.*\n)*)optional\s")
        .expect("invariant: the pattern is valid")
});
static IMPORT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(\bimport\s+(?:public\s+|weak\s+)?)(?:"([^"\n]*)"|'([^'\n]*)')"#)
        .expect("invariant: the pattern is valid")
});

/// The file, if nothing else is wrong with it. The parser gets a number in place of each import path.
pub(super) fn read(name: &str, text: &str) -> Option<File> {
    let text = LABEL.replace_all(text, "$1");
    let mut paths = Vec::new();
    let text = IMPORT.replace_all(&text, |found: &Captures<'_>| {
        let path = found.get(2).or(found.get(3)).map_or("", |it| it.as_str());
        paths.push(path.replace(r"\\", r"\"));
        format!("{}\"{}\"", &found[1], paths.len() - 1)
    });
    let mut file = FileDescriptorProto::from(File::from_source(name, &text).ok()?);
    for path in &mut file.dependency {
        *path = paths.get(path.parse::<usize>().ok()?)?.clone();
    }
    Some(file.into())
}
