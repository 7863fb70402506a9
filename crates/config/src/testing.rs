//! Loads configurations for tests, from text.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::load::{Input, load};
use super::{BrokerConfig, Value};

/// A configuration and the notes and warnings about it.
pub(super) struct Loaded {
    pub(super) config: BrokerConfig,
    pub(super) notable: String,
    /// The findings for which `--strict` would refuse the start.
    strict: String,
}

/// Loads `lines`: those that begin with a capital letter are variables, the others the properties file. `files` are paths
/// and contents. The error has the reasons. Neither it nor the notes may quote the secret `hunter2`.
pub(super) fn loaded(lines: &str, files: &[(&str, &str)]) -> Result<Loaded, String> {
    let lines = lines.lines().map(str::trim).filter(|line| !line.is_empty());
    let (variables, keys): (Vec<_>, Vec<_>) =
        lines.partition(|line| line.starts_with(char::is_uppercase));
    let mut environment: Vec<(String, String)> = Vec::new();
    for (name, value) in variables.iter().map(|line| line.split_once('=').unwrap()) {
        environment.retain(|(other, _)| other != name);
        environment.push((name.to_owned(), value.to_owned()));
    }
    let read = |path: &Path| match files.iter().find(|(name, _)| Path::new(name) == path) {
        Some((_, text)) => Ok(text.as_bytes().to_vec()),
        None => Err(ErrorKind::NotFound.into()),
    };
    let file = (PathBuf::from("file"), keys.join("\n").into_bytes());
    let (report, config) = load(&Input {
        file: (!keys.is_empty()).then_some(file),
        environment,
        read: &read,
        ..Input::default()
    });
    assert!(
        !format!("{report:?} {config:?}").contains("hunter2"),
        "{report:?}"
    );
    Ok(Loaded {
        config: config.map_err(|error| error.to_string())?,
        strict: report.fatal(true).map(ToString::to_string).collect(),
        notable: report
            .notable()
            .map(|finding| format!("{finding}\n"))
            .collect(),
    })
}

/// Asserts that the broker starts with a warning about `key`, and that `--strict` refuses the key.
#[track_caller]
pub(super) fn assert_only_strict_refuses(lines: &str, key: &str) {
    let loaded = loaded(lines, &[]).unwrap_or_else(|error| panic!("{lines}: {error}"));
    assert!(
        loaded.notable.contains(key) && loaded.strict.contains(key),
        "{lines}"
    );
}

/// Asserts that the broker does not start, and says `words`.
#[track_caller]
pub(super) fn assert_refused(lines: &str, files: &[(&str, &str)], words: &str) {
    let error = loaded(lines, files)
        .err()
        .unwrap_or_else(|| panic!("starts with {lines}"));
    assert!(error.contains(words), "{lines}\n{error}");
}

impl Loaded {
    /// The value of a key for a listener, even if it is a secret; empty if there is none.
    pub(super) fn text(&self, listener: &str, key: &str) -> String {
        match self.config.value_for_listener(listener, key) {
            Some(Value::Password(text)) => text.reveal().to_owned(),
            value => value.map(|value| value.to_string()).unwrap_or_default(),
        }
    }

    /// The users of PLAIN, as `name:password name:password`.
    pub(super) fn users(&self, listener: &str) -> String {
        let users = self
            .config
            .sasl_listener(listener)
            .unwrap()
            .plain_users
            .iter();
        let users = users.map(|(name, password)| format!("{name}:{}", password.reveal()));
        users.collect::<Vec<_>>().join(" ")
    }

    /// As whom the node logs in at others, as `name:password`.
    pub(super) fn login(&self, listener: &str, mechanism: &str) -> String {
        let context = self
            .config
            .jaas_context(listener, mechanism)
            .unwrap()
            .unwrap();
        let options = ["username", "password"].map(|name| context.option(name).unwrap().reveal());
        options.join(":")
    }
}
