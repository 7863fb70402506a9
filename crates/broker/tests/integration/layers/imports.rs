//! Finds imports that violate the layers of a crate.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The imports of modules from their own layer or one above, for the sources in `root`. `layers` are the crate's modules
/// by layer, the lowest first.
pub(crate) fn upward_imports(root: &Path, layers: &[&[&str]]) -> BTreeSet<String> {
    let layer = |module: &str| {
        let found = layers.iter().position(|layer| layer.contains(&module));
        found.unwrap_or_else(|| panic!("{module} has no layer"))
    };
    let mut wrong = BTreeSet::new();
    for path in sources(root) {
        let inside = path.strip_prefix(root).expect("a path below the root");
        let parts: Vec<&str> = inside.iter().filter_map(|part| part.to_str()).collect();
        let module = parts[0].trim_end_matches(".rs");
        if module == "lib" || parts.iter().any(|part| part.starts_with("test")) {
            continue;
        }
        let text = fs::read_to_string(&path).expect("a readable source file");
        for import in imports(&text) {
            if import != module && layer(import) >= layer(module) {
                wrong.insert(format!("{} imports {import}", inside.display()));
            }
        }
    }
    wrong
}

/// The Rust files in `dir` and below it.
pub(crate) fn sources(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("a readable directory");
    let paths = entries.map(|entry| entry.expect("a readable entry").path());
    let files = paths.flat_map(|path| {
        if path.is_dir() {
            sources(&path)
        } else {
            vec![path]
        }
    });
    files
        .filter(|path| path.extension().is_some_and(|end| end == "rs"))
        .collect()
}

/// The first name of each `crate::` path in code outside the tests.
fn imports(text: &str) -> BTreeSet<&str> {
    let code = text
        .split("#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or(text);
    let code = code
        .lines()
        .map(|line| line.split("//").next().unwrap_or(line));
    let paths = code.flat_map(|line| line.split("crate::").skip(1));
    let names = paths.filter_map(|path| {
        let end = path.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let (name, rest) = path.split_at(end.unwrap_or(path.len()));
        // An exported macro is at the root of its crate, and in no module.
        (!rest.starts_with('!')).then_some(name)
    });
    names.filter(|name| !name.is_empty()).collect()
}
