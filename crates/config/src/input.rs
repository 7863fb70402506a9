//! The sources of a configuration, and the values that they set.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::Setting;

/// The values that are set, by key.
pub(super) type Settings = BTreeMap<String, Setting>;

/// The sources of a configuration.
pub struct Input<'a> {
    /// Path and content of the properties file.
    pub file: Option<(PathBuf, Vec<u8>)>,
    /// All environment variables.
    pub environment: Vec<(String, String)>,
    /// The `key=value` arguments of `--override`.
    pub overrides: Vec<String>,
    /// Whether to reject keys that would otherwise be ignored.
    pub strict: bool,
    /// Reads the files that the settings name: those of `${file:...}` and `${dir:...}`, and the JAAS file.
    pub read: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
}

impl Default for Input<'_> {
    fn default() -> Self {
        let read = &|_: &Path| Err(io::ErrorKind::Unsupported.into());
        Self {
            file: None,
            environment: Vec::new(),
            overrides: Vec::new(),
            strict: false,
            read,
        }
    }
}

impl Input<'_> {
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        let found = self.environment.iter().find(|(other, _)| other == name);
        found.map(|(_, value)| value.clone())
    }
}

/// Maximum size of a configuration or secret file, bytes.
const MAX_FILE: u64 = 4 * 1024 * 1024;

/// Reads a properties file, or a file that one names.
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(MAX_FILE + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            "larger than 4 MiB",
        ));
    }
    Ok(bytes)
}
