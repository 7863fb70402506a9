//! Short lists of names for the output of the check.

use std::fmt::Display;

/// A list names this many items.
const MAX_NAMED: usize = 5;

/// Such as `a, b, c, d, e and 7 more`.
pub(super) fn named<T: Display>(items: impl IntoIterator<Item = T>) -> Option<String> {
    let items = Vec::from_iter(items);
    (!items.is_empty()).then(|| ottla_text::first_of(&items, MAX_NAMED))
}
