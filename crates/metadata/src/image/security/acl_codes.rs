//! The codes of Kafka's enums in an ACL.

use std::ops::RangeInclusive;

/// The codes of `ResourceType` without UNKNOWN and ANY.
pub const RESOURCE_TYPES: RangeInclusive<i8> = 2..=7;
/// The codes of `AclOperation` without UNKNOWN and ANY.
pub const OPERATIONS: RangeInclusive<i8> = 2..=15;
/// `AclPermissionType.DENY`.
pub const DENY: i8 = 2;
/// `AclPermissionType.ALLOW`.
pub const ALLOW: i8 = 3;
