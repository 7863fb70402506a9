//! What a voter has applied. All of it is committed.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::raft_batch::LogState;
use ottla_metadata::record::control::Voter;
use ottla_protocol::ids::BrokerId;

use super::entry::LogEnd;
use crate::raft_log::CommittedLog;

/// The state after an entry or a snapshot.
#[derive(Debug)]
pub struct Applied {
    pub image: Arc<MetadataImage>,
    /// The changes that have led to the image, if they are known.
    pub(super) delta: Option<MetadataDelta>,
    pub end: LogEnd,
    /// The node that has claimed the last epoch.
    pub leader: Option<BrokerId>,
    /// Level of `kraft.version`.
    pub(crate) kraft_version: i16,
    /// Those of the last VotersRecord.
    pub voters: Vec<Voter>,
    pub(super) state: LogState,
    /// The node had more before its start, and is applying that again.
    pub(super) is_replaying: bool,
    pub log: CommittedLog,
}

impl Applied {
    /// The changes for a reader that has `previous`; `None` if there are none. A reader that is slow gets those of many
    /// entries at once, so it holds up nobody.
    pub fn since(&self, previous: &Arc<MetadataImage>) -> Option<Cow<'_, MetadataDelta>> {
        match &self.delta {
            _ if previous.provenance == self.image.provenance => None,
            Some(delta) if delta.previous().provenance == previous.provenance => {
                Some(Cow::Borrowed(delta))
            }
            _ => Some(Cow::Owned(MetadataDelta::between(
                Arc::clone(previous),
                MetadataImage::clone(&self.image),
            ))),
        }
    }

    pub fn voter(&self, id: BrokerId) -> Option<&Voter> {
        self.voters.iter().find(|voter| voter.voter_id == id)
    }
}
