//! How far a member of a consumer or streams group is on the way to its target assignment.

/// Progress of a member towards its target assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MemberState {
    /// It has its complete target assignment.
    #[default]
    Stable,
    /// It has to revoke partitions or tasks first.
    Unrevoked,
    /// Other members still own parts of its target.
    Unreleased,
    /// A state written by a later release.
    Unknown,
}

impl MemberState {
    /// The state with this code in a record of a consumer group.
    pub(super) fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::Unrevoked,
            2 => Self::Unreleased,
            _ => Self::Unknown,
        }
    }

    /// The code in the records of a consumer group.
    pub(super) fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::Unrevoked => 1,
            Self::Unreleased => 2,
            Self::Unknown => 127,
        }
    }

    /// The state with this code in a record of a streams group, whose codes begin at 1.
    ///
    /// Ottla 0.3 and earlier wrote those of consumer groups. Whether the record has tasks to revoke tells them apart. An
    /// unrevoked member without any is a static one that has left, and goes on as an unreleased one does.
    pub(super) fn from_streams_code(code: i8, has_to_revoke: bool) -> Self {
        match code {
            1 | 2 if has_to_revoke => Self::Unrevoked,
            0 | 1 => Self::Stable,
            2 | 3 => Self::Unreleased,
            _ => Self::Unknown,
        }
    }

    /// The code in the records of a streams group.
    pub(super) fn streams_code(self) -> i8 {
        match self {
            Self::Stable => 1,
            Self::Unrevoked => 2,
            Self::Unreleased => 3,
            Self::Unknown => 127,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MemberState::{self, *};

    #[test]
    fn a_streams_member_has_kafkas_codes_and_those_of_earlier_releases_are_read() {
        for (state, of_kafka) in [(Stable, 1), (Unrevoked, 2), (Unreleased, 3), (Unknown, 127)] {
            assert_eq!(state.streams_code(), of_kafka);
            for code in [of_kafka, state.code()] {
                assert_eq!(
                    MemberState::from_streams_code(code, state == Unrevoked),
                    state
                );
            }
        }
    }
}
