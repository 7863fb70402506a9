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
    /// The state with this code in a record.
    pub(super) fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::Unrevoked,
            2 => Self::Unreleased,
            _ => Self::Unknown,
        }
    }

    /// The code in records.
    pub(super) fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::Unrevoked => 1,
            Self::Unreleased => 2,
            Self::Unknown => 127,
        }
    }
}
