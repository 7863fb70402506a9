//! Which topics a client may describe. A regular expression matches only those, because a client that is assigned a
//! topic whose name it cannot learn waits for it forever.

use std::fmt;
use std::sync::Arc;

use ottla_protocol::ids::Offset;

/// The permissions of one client on topics.
#[derive(Clone)]
pub struct TopicAccess {
    /// The ACLs are at least as new as this offset of the metadata log.
    pub(super) known_offset: Offset,
    may_describe: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl TopicAccess {
    /// `may_describe` is asked when an expression is resolved, which is after the client has got its response.
    pub fn new(
        known_offset: Offset,
        may_describe: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            known_offset,
            may_describe: Arc::new(may_describe),
        }
    }

    pub(super) fn may_describe(&self, topic: &str) -> bool {
        (self.may_describe)(topic)
    }
}

impl fmt::Debug for TopicAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopicAccess").finish_non_exhaustive()
    }
}
