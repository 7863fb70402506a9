//! Choices that have names in rules and requests.

/// A choice that users make by its name.
pub trait Named: Copy + PartialEq + 'static {
    const NAMES: &'static [(Self, &'static str)];

    fn name(self) -> &'static str {
        let found = Self::NAMES.iter().find(|(it, _)| *it == self);
        found.map_or("", |(_, name)| name)
    }

    fn all() -> Vec<Self> {
        Self::NAMES.iter().map(|(it, _)| *it).collect()
    }

    /// Case does not matter, nor whether words are joined by `-` or `_`.
    fn by_name(text: &str) -> Option<Self> {
        let plain = |text: &str| text.trim().to_lowercase().replace('_', "-");
        let found = Self::NAMES
            .iter()
            .find(|(_, name)| plain(name) == plain(text));
        found.map(|(it, _)| *it)
    }

    /// The one among `allowed` with this name, or a message that lists them.
    fn choose(what: &str, text: &str, allowed: &[Self]) -> Result<Self, String> {
        Self::by_name(text)
            .filter(|it| allowed.contains(it))
            .ok_or_else(|| {
                let names: Vec<_> = allowed.iter().map(|it| it.name()).collect();
                format!("{what} cannot be '{text}'. Allowed: {}", names.join(", "))
            })
    }
}
