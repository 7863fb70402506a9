//! Finds files of one directory that import each other, directly or in a ring.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

type Files = BTreeSet<PathBuf>;
/// The code of each file of a crate.
type Sources = BTreeMap<PathBuf, String>;

/// The groups of such files. `files` are the sources of a crate, each with its path below `src` and its text.
pub(crate) fn cycles(files: impl IntoIterator<Item = (PathBuf, String)>) -> BTreeSet<Files> {
    let is_test = |path: &Path| {
        path.iter()
            .any(|part| part.to_string_lossy().starts_with("test"))
    };
    let sources: Sources = files
        .into_iter()
        .filter(|(path, _)| !is_test(path))
        .map(|(path, text)| (path, top_level_code(&text)))
        .collect();
    let graph: BTreeMap<PathBuf, Files> = sources
        .keys()
        .map(|path| (path.clone(), imported_siblings(path, &sources)))
        .collect();
    let reach = BTreeMap::from_iter(graph.keys().map(|file| (file, reachable(&graph, file))));
    let groups = reach.iter().map(|(file, reached)| {
        let leads_back = |other: &&PathBuf| reach.get(other).is_some_and(|it| it.contains(*file));
        Files::from_iter(reached.iter().filter(leads_back).cloned())
    });
    groups.filter(|group| group.len() > 1).collect()
}

fn reachable(graph: &BTreeMap<PathBuf, Files>, from: &Path) -> Files {
    let mut reached = Files::new();
    let mut open = vec![from];
    while let Some(file) = open.pop() {
        for next in graph.get(file).into_iter().flatten() {
            if reached.insert(next.clone()) {
                open.push(next);
            }
        }
    }
    reached
}

/// `text` without its comments and its inline modules, in which `super` has another meaning.
fn top_level_code(text: &str) -> String {
    let mut code = String::new();
    let mut in_module = false;
    for line in text.lines() {
        let is_module =
            line.starts_with("mod ") || (line.starts_with("pub") && line.contains(" mod "));
        in_module |= is_module && line.ends_with('{');
        if !in_module {
            code.push_str(line.split("//").next().unwrap_or(line));
            code.push('\n');
        }
        in_module &= line != "}";
    }
    code
}

/// The files beside `path` that it names, in a `use` declaration or in any other path. An item that it takes from its
/// parent counts for the file from which the parent has it.
fn imported_siblings(path: &Path, sources: &Sources) -> Files {
    let folder = path.parent().expect("a file in a folder");
    let parent = if folder.as_os_str().is_empty() {
        PathBuf::from("lib.rs")
    } else {
        folder.with_extension("rs")
    };
    let sibling = |name: &str| {
        Some(folder.join(format!("{name}.rs"))).filter(|file| sources.contains_key(file))
    };
    let mut origins = BTreeMap::new();
    let declarations = sources.get(&parent).map_or("", String::as_str);
    for declaration in after(declarations, "use ") {
        let declaration = declaration.strip_prefix("self::").unwrap_or(declaration);
        let module = first_name(declaration);
        if let Some(tree) = declaration[module.len()..].strip_prefix("::")
            && let Some(file) = sibling(module)
        {
            for name in first_names(tree) {
                origins.insert(name, file.clone());
            }
        }
    }

    // At the root of a crate, this is just `crate::`.
    let mut absolute = String::from("crate::");
    for part in folder {
        absolute.push_str(&part.to_string_lossy());
        absolute.push_str("::");
    }
    let code = &sources[path];
    let mut siblings = Files::new();
    for prefix in ["super::", absolute.as_str()] {
        for name in after(code, prefix).into_iter().flat_map(first_names) {
            let file = sibling(name).or_else(|| origins.get(name).cloned());
            // A macro is at the root of its crate, even if a module has the same name.
            let definition = format!("macro_rules! {name} ");
            siblings.extend(file.filter(|file| !sources[file].contains(&definition)));
        }
    }
    siblings
}

/// The rest of `code` after each `prefix` that does not continue a name or a path.
fn after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let continues = |last: char| is_in_name(last) || last == ':' || last == '$';
    code.match_indices(prefix)
        .filter(|(at, _)| !code[..*at].ends_with(continues))
        .map(|(at, _)| &code[at + prefix.len()..])
        .collect()
}

/// `a` and `d` for a text that begins with `{a::{b, c}, d}`, and `a` for one that begins with `a::b`.
fn first_names(tree: &str) -> Vec<&str> {
    if !tree.starts_with('{') {
        return vec![first_name(tree)];
    }
    let mut names = Vec::new();
    let mut depth = 0;
    for (at, next) in tree.char_indices() {
        depth += i32::from(next == '{') - i32::from(next == '}');
        if depth == 0 {
            break;
        }
        if depth == 1 && matches!(next, '{' | ',') {
            names.push(first_name(tree[at + 1..].trim_start()));
        }
    }
    names
}

fn first_name(text: &str) -> &str {
    let end = text.find(|next: char| !is_in_name(next));
    &text[..end.unwrap_or(text.len())]
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[test]
fn a_ring_is_found_in_every_spelling_and_nothing_else_is() {
    let files = [
        ("log/a.rs", "use super::{\n    d::{e, f},\n    b::B,\n};\n"),
        ("log/b.rs", "pub(crate) use crate::log::c::inner::C;\n"),
        ("log/c.rs", "use super::a;\n"),
        (
            "log/d.rs",
            "use crate::other::a;\nmod tests {\n    use super::a;\n}\n",
        ),
        ("log/e.rs", "use super::a::A;\n"),
        ("log/f.rs", "use super::a::A;\n"),
    ];
    let found = cycles(files.map(|(path, text)| (path.into(), text.to_owned())));
    let ring = Files::from(["log/a.rs", "log/b.rs", "log/c.rs"].map(PathBuf::from));
    assert_eq!(found, BTreeSet::from([ring]));
}

#[test]
fn inline_paths_and_items_of_the_parent_count() {
    let files = [
        ("lib.rs", "pub use c::{C, Other};\n"),
        ("a.rs", "fn a() {\n    crate::b::run(crate::m!());\n}\n"),
        ("b.rs", "use super::C;\n// crate::d::D\n"),
        ("c.rs", "const C: u8 = super::a::A;\n"),
        ("d.rs", "use crate::a;\n"),
        ("m.rs", "use crate::a;\nmacro_rules! m {}\n"),
    ];
    let found = cycles(files.map(|(path, text)| (path.into(), text.to_owned())));
    let ring = Files::from(["a.rs", "b.rs", "c.rs"].map(PathBuf::from));
    assert_eq!(found, BTreeSet::from([ring]));
}
