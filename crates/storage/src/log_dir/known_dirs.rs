//! The file `ottla.directories` in a data directory: the data directories that the node has had beside this one. From it a
//! start can tell a disk that is missing from one that was added. Apache Kafka ignores the file.
//!
//! ```text
//! [{"id":"Y_r6SGjUQEyzZVVtSHVKkg","path":"/mnt/disk2/ottla","missing":false}]
//! ```

use std::io;
use std::path::PathBuf;

use serde_json::{Value, json};
use uuid::Uuid;

use super::LogDir;
use crate::checkpoint::uuid_text;
use crate::fs::{read_small, write_atomically};
use crate::own_files::DIRECTORIES;

const MAX_FILE: usize = 1 << 20;

/// A data directory that the node has had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownDir {
    /// Its `directory.id`.
    pub id: Uuid,
    /// Where it was; empty if that is not known.
    pub path: PathBuf,
    /// The start that wrote the file did not find it.
    pub is_missing: bool,
}

impl LogDir {
    /// The directories in the file; `None` if there is no file.
    ///
    /// # Errors
    /// The file cannot be read, or is damaged.
    pub fn known_dirs(&self) -> io::Result<Option<Vec<KnownDir>>> {
        let bytes = read_small(&*self.fs, &self.path.join(DIRECTORIES), MAX_FILE)?;
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the file is damaged");
        bytes.map(|it| parse(&it).ok_or_else(damaged)).transpose()
    }

    /// Replace the file.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn save_known_dirs(&self, dirs: &[KnownDir]) -> io::Result<()> {
        let path = self.path.join(DIRECTORIES);
        write_atomically(&*self.fs, &path, format(dirs).as_bytes())
    }
}

fn format(dirs: &[KnownDir]) -> String {
    let entries = dirs.iter().map(|dir| {
        json!({
            "id": uuid_text::format(dir.id),
            "path": dir.path.to_string_lossy(),
            "missing": dir.is_missing,
        })
    });
    format!("{}\n", Value::from_iter(entries))
}

fn parse(bytes: &[u8]) -> Option<Vec<KnownDir>> {
    let entries: Vec<Value> = serde_json::from_slice(bytes).ok()?;
    let dir = |entry: &Value| {
        Some(KnownDir {
            id: uuid_text::parse(entry["id"].as_str()?)?,
            path: entry["path"].as_str()?.into(),
            is_missing: entry["missing"].as_bool()?,
        })
    };
    entries.iter().map(dir).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_path_is_read_back_and_no_part_of_a_file_is_taken_for_all() {
        let paths = ["", "/a b", "/\"x\"\n", "/\u{e4}\\"].into_iter().zip(1..);
        let dirs = Vec::from_iter(paths.map(|(path, number)| KnownDir {
            id: Uuid::from_u128(number << 70),
            path: path.into(),
            is_missing: number % 2 == 0,
        }));
        let text = format(&dirs);
        assert_eq!(parse(text.as_bytes()), Some(dirs));
        for end in 0..text.trim_end().len() {
            assert_eq!(parse(&text.as_bytes()[..end]), None);
        }
    }
}
