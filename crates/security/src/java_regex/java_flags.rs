//! The flags of Java's regular expressions.

/// The flags that `(?i)` and the like set, by Java's names.
#[derive(Clone, Copy, Default)]
pub(super) struct Flags {
    pub(super) case_insensitive: bool,
    pub(super) unicode_character_class: bool,
    pub(super) unicode_case: bool,
    pub(super) unix_lines: bool,
    pub(super) multiline: bool,
    pub(super) dotall: bool,
    pub(super) comments: bool,
}
