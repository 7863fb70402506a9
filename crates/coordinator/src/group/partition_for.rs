//! Which partition of `__consumer_offsets` stores a group. Its leader is the group's coordinator.

/// The partition of `__consumer_offsets`, out of `count`, that stores a group: Java's `String.hashCode` and
/// `Utils.abs`.
pub fn partition_for(group: &str, count: usize) -> usize {
    let hash = ottla_text::java_hash(group);
    let positive = hash.checked_abs().unwrap_or(0);
    usize::try_from(positive).unwrap_or(0) % count.max(1)
}
