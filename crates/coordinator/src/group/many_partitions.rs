//! The size from which a shard treats work as a long computation.

/// From this number of partitions on, the work for a commit or for a member is a long computation.
pub(super) const MANY_PARTITIONS: usize = 1_000;
