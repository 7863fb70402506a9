//! Names of keys that are checked when the code is compiled.

use super::key::Key;
use super::{SUBJECTS, dynamic_group, topic};

/// The name of a broker, topic or group config. A name that no table declares does not compile.
///
/// Read a key through its field in the settings if it has one. This is for keys without a field, and for dynamic values.
///
/// ```
/// assert_eq!(ottla_config::key_name!("log.dirs"), "log.dirs");
/// ```
/// ```compile_fail
/// ottla_config::key_name!("log.dirz");
/// ```
#[macro_export]
macro_rules! key_name {
    ($name:literal) => {{
        const NAME: &str = $crate::checked_names::declared($name);
        NAME
    }};
}

/// Returns `name`.
///
/// # Panics
/// No table declares it.
pub const fn declared(name: &str) -> &str {
    let mut is_declared = has(topic::KEYS, name) || has(dynamic_group::KEYS, name);
    let mut subject = 0;
    while !is_declared && subject < SUBJECTS.len() {
        is_declared = has(SUBJECTS[subject].1, name);
        subject += 1;
    }
    assert!(is_declared, "no table declares a key with this name");
    name
}

const fn has(mut keys: &[Key], name: &str) -> bool {
    while let [key, rest @ ..] = keys {
        if is_equal(key.name.as_bytes(), name.as_bytes()) {
            return true;
        }
        keys = rest;
    }
    false
}

/// `==` is not available in constants.
const fn is_equal(one: &[u8], other: &[u8]) -> bool {
    let mut at = 0;
    while one.len() == other.len() && at < one.len() && one[at] == other[at] {
        at += 1;
    }
    at == one.len() && at == other.len()
}
