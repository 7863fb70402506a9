//! The types of groups, and their names in ListGroups, metrics and the reports of the status page (`GroupType`).

/// The protocol by which the members of a group share their work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
    /// Another broker has named no type, or one of a later release.
    Unknown,
}

impl GroupType {
    const KNOWN: [Self; 4] = [Self::Classic, Self::Consumer, Self::Share, Self::Streams];

    /// The type with this name, in upper or lower case.
    pub fn parse(name: &str) -> Self {
        let mut known = Self::KNOWN.into_iter();
        let found = known.find(|it| it.name().eq_ignore_ascii_case(name));
        found.unwrap_or(Self::Unknown)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
            Self::Unknown => "unknown",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_parsed_in_any_case() {
        for known in GroupType::KNOWN {
            assert_eq!(GroupType::parse(known.name()), known);
        }
        assert_eq!(GroupType::parse("Share"), GroupType::Share);
        assert_eq!(GroupType::parse("shared"), GroupType::Unknown);
        assert_eq!(GroupType::parse(""), GroupType::Unknown);
    }
}
