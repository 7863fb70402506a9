//! A set of topic names in two allocations. A set of strings would take ten times the bytes that a client has sent.

use std::collections::BTreeSet;

/// Topic names.
#[derive(Debug, Default)]
pub(super) struct TopicNames {
    /// All names in order, without separators.
    text: Box<str>,
    /// Where each name starts and ends.
    ranges: Box<[(u32, u32)]>,
}

impl TopicNames {
    /// The set with these names; `None` if they have more than 4 GiB.
    pub(super) fn new(names: &BTreeSet<String>) -> Option<Self> {
        let (mut text, mut ranges) = (String::new(), Vec::with_capacity(names.len()));
        for name in names {
            let start = u32::try_from(text.len()).ok()?;
            text.push_str(name);
            ranges.push((start, u32::try_from(text.len()).ok()?));
        }
        Some(Self {
            text: text.into(),
            ranges: ranges.into(),
        })
    }

    /// The names, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        (self.ranges.iter()).map(|(start, end)| &self.text[*start as usize..*end as usize])
    }

    /// Whether the set has the name.
    pub(super) fn contains(&self, name: &str) -> bool {
        let compare =
            |(start, end): &(u32, u32)| self.text[*start as usize..*end as usize].cmp(name);
        self.ranges.binary_search_by(compare).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_names_are_found() {
        let names = ["", "a", "ab", "é"].map(str::to_owned);
        let set = TopicNames::new(&names.clone().into()).unwrap();
        assert!(names.iter().all(|name| set.contains(name)));
        assert!(!["b", "aa", "aab"].iter().any(|name| set.contains(name)));
        assert!(!TopicNames::default().contains(""));
    }
}
