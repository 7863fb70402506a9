//! Finds the reference that an `import` means. Its name should be the imported path, but registries also have references
//! that are named after another path of the file, or after a message in it.

use std::collections::{BTreeSet, HashMap};

use protox::file::{File, FileResolver};

use super::{Files, read};
use crate::comparison::Fault;

/// The `references`, each a name and a text, by the paths under which `own` and the references themselves import them.
///
/// A path that no reference has as its name gets the only one with that file name. Failing that, the only missing path gets
/// the only reference that nothing imports.
pub(super) fn by_path(
    own: &File,
    references: &[(&str, &str)],
) -> Result<HashMap<String, File>, Fault> {
    let mut files = HashMap::new();
    for (name, text) in references {
        files.insert((*name).to_owned(), read(name, text)?);
    }
    let imported: BTreeSet<_> = files
        .values()
        .chain([own])
        .flat_map(|it| it.file_descriptor_proto().dependency.clone())
        .collect();
    let mut unused: Vec<_> = references
        .iter()
        .filter(|(name, _)| !imported.contains(*name))
        .collect();
    if unused.is_empty() {
        return Ok(files);
    }
    let built_in = Files(HashMap::new());
    let mut missing = Vec::new();
    for path in &imported {
        if files.contains_key(path) || built_in.open_file(path).is_ok() {
            continue;
        }
        let mut alike = (0..unused.len()).filter(|at| file_name(unused[*at].0) == file_name(path));
        match (alike.next(), alike.next()) {
            (Some(at), None) => _ = files.insert(path.clone(), read(path, unused.remove(at).1)?),
            _ => missing.push(path),
        }
    }
    if let ([path], [(_, text)]) = (&missing[..], &unused[..]) {
        files.insert((*path).clone(), read(path, text)?);
    }
    Ok(files)
}

fn file_name(path: &str) -> &str {
    let name = path.rsplit(['/', '\\']).next().unwrap_or(path);
    name.strip_suffix(".proto").unwrap_or(name)
}
