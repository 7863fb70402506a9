//! What requests do with resources.

use std::fmt;

use ottla_metadata::image::acls::Operations;

/// What a request wants to do (`AclOperation`). The discriminants are Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i8)]
pub enum Operation {
    /// Read records or offsets.
    Read = 3,
    /// Write records.
    Write = 4,
    /// Create the resource.
    Create = 5,
    /// Delete the resource.
    Delete = 6,
    /// Change the resource.
    Alter = 7,
    /// See that the resource exists.
    Describe = 8,
    /// Act as a broker.
    ClusterAction = 9,
    /// Read configs.
    DescribeConfigs = 10,
    /// Change configs.
    AlterConfigs = 11,
    /// Write with an idempotent producer that has no transactional id.
    IdempotentWrite = 12,
    /// Create delegation tokens for another user.
    CreateTokens = 13,
    /// Describe the delegation tokens of another user.
    DescribeTokens = 14,
    /// Commit or abort a transaction of a two-phase commit participant.
    TwoPhaseCommit = 15,
}

/// `AclOperation.ALL`.
const ALL: i8 = 2;

impl Operation {
    /// This operation and `ALL`, without the operations that imply it.
    pub(super) const fn exact_or_all(self) -> u16 {
        Operations::only(self as i8) | Operations::only(ALL)
    }

    /// The operations whose ACLs allow this one. Who may read or change a resource may also see it.
    pub(crate) const fn allowed_by(self) -> u16 {
        let implying: &[Self] = match self {
            Self::Describe => &[Self::Read, Self::Write, Self::Delete, Self::Alter],
            Self::DescribeConfigs => &[Self::AlterConfigs],
            _ => &[],
        };
        let mut operations = self.exact_or_all();
        let mut index = 0;
        while index < implying.len() {
            operations |= Operations::only(implying[index] as i8);
            index += 1;
        }
        operations
    }
}

/// The name of the operation with this code, as `AclOperation` prints it.
pub const fn operation_name(code: i8) -> &'static str {
    const NAMES: [&str; 16] = [
        "UNKNOWN",
        "ANY",
        "ALL",
        "READ",
        "WRITE",
        "CREATE",
        "DELETE",
        "ALTER",
        "DESCRIBE",
        "CLUSTER_ACTION",
        "DESCRIBE_CONFIGS",
        "ALTER_CONFIGS",
        "IDEMPOTENT_WRITE",
        "CREATE_TOKENS",
        "DESCRIBE_TOKENS",
        "TWO_PHASE_COMMIT",
    ];
    match code {
        0..16 => NAMES[code as usize],
        _ => NAMES[0],
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(operation_name(*self as i8))
    }
}
