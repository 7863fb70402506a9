//! The state that a classic group takes over from a consumer group, beyond what its record has.

use std::sync::Arc;

use super::group::ClassicGroup;
use super::member::Protocol;
use crate::group::records::ClassicProtocol;

/// The id of each member, with its protocols in order of preference.
pub(in crate::group) type MemberProtocols = Vec<(Arc<str>, Vec<ClassicProtocol>)>;

impl ClassicGroup {
    /// Give the members all their protocols back. With only the chosen one, the group would refuse a member that has
    /// another protocol in common with them.
    pub(in crate::group) fn restore_protocols(&mut self, protocols: MemberProtocols) {
        for (id, supported) in protocols {
            if let Some(mut member) = self.members.get_mut(&id) {
                let supported = supported.into_iter().map(|protocol| Protocol {
                    name: protocol.name.into(),
                    metadata: protocol.metadata.0.into(),
                });
                member.protocols = supported.collect();
            }
        }
    }
}
