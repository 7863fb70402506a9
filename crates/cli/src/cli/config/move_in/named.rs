//! Short lists of names for the output of the check.

use std::fmt::Display;

/// A list names this many items.
const MAX_NAMED: usize = 5;

/// Such as `a, b, c, d, e and 7 more`.
pub(super) fn named<T: Display>(items: impl IntoIterator<Item = T>) -> Option<String> {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    let first = items[..items.len().min(MAX_NAMED)].join(", ");
    match items.len() {
        0 => None,
        1..=MAX_NAMED => Some(first),
        all => Some(format!("{first} and {} more", all - MAX_NAMED)),
    }
}
