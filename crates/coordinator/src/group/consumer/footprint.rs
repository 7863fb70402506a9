//! The memory of the parts of a consumer group.

use super::member::Member;
use crate::group::footprint;
use crate::group::footprint::{bytes, texts};
use crate::group::records::ConsumerGroupRegularExpressionValue;

/// A member of `group`, without its partitions.
pub(super) fn member_bytes(group: &str, member: &Member) -> usize {
    let optional = [&member.instance_id, &member.rack_id, &member.regex];
    let classic = member.classic.iter();
    let protocols = classic.flat_map(|classic| &classic.supported_protocols);
    let protocols = protocols.map(|of| bytes(of.name.len()) + bytes(of.metadata.0.len()));
    footprint::member(group, &member.id)
        + texts(optional.into_iter().flatten())
        + texts([&member.client_id, &member.client_host])
        + texts(&member.topics)
        + protocols.sum::<usize>()
}

/// A regular expression with the topics that it matches.
pub(super) fn regex_bytes(regex: &str, resolved: &ConsumerGroupRegularExpressionValue) -> usize {
    2 * bytes(regex.len()) + texts(&resolved.topics)
}
