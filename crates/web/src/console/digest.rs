//! Recognizes a command line or a record again without keeping it.

use std::hash::{DefaultHasher, Hash, Hasher};

pub(super) fn digest(line: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    line.hash(&mut hasher);
    hasher.finish()
}
