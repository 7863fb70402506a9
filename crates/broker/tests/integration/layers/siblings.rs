//! Finds files of one directory that import each other, directly or in a ring.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

type Files = BTreeSet<PathBuf>;

/// The groups of such files. `files` are the sources of a crate, each with its path below `src` and its text.
pub(crate) fn cycles(files: impl IntoIterator<Item = (PathBuf, String)>) -> BTreeSet<Files> {
    let is_test = |path: &Path| {
        path.iter()
            .any(|part| part.to_string_lossy().starts_with("test"))
    };
    let files = files.into_iter().filter(|(path, _)| !is_test(path));
    let graph = BTreeMap::from_iter(files.map(|(path, text)| {
        let imported = imported_siblings(&path, &text);
        (path, imported)
    }));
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

/// The files beside `path` that the `use` declarations at its top level name. Some of them may not exist.
fn imported_siblings(path: &Path, text: &str) -> Files {
    let folder = path.parent().into_iter().flatten();
    let parent = String::from_iter(folder.map(|part| format!("{}::", part.to_string_lossy())));
    let prefixes = ["super::".to_owned(), format!("crate::{parent}")];
    let mut siblings = Files::new();
    let mut rest = text;
    for line in text.split_inclusive('\n') {
        let start = line
            .find("use ")
            .filter(|at| *at == 0 || line.starts_with("pub"));
        let declaration = start.and_then(|at| rest[at + "use ".len()..].split(';').next());
        let tree =
            declaration.and_then(|it| prefixes.iter().find_map(|prefix| it.strip_prefix(prefix)));
        let names = tree.into_iter().flat_map(first_names);
        siblings.extend(names.map(|name| path.with_file_name(format!("{name}.rs"))));
        rest = &rest[line.len()..];
    }
    siblings
}

/// `a` and `d` for `{a::{b, c}, d}`.
fn first_names(tree: &str) -> Vec<String> {
    let mut depth = 0;
    let items = tree.strip_prefix('{').unwrap_or(tree).split(|next| {
        depth += i32::from(next == '{') - i32::from(next == '}');
        next == ',' && depth == 0
    });
    let is_of_name = |next: &char| next.is_alphanumeric() || *next == '_';
    items
        .map(|item| item.trim_start().chars().take_while(is_of_name).collect())
        .collect()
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
