//! The settings of a voter, and the times that follow from them.

use std::path::PathBuf;
use std::time::Duration;

use ottla_protocol::ids::BrokerId;

use crate::limits::{MAX_DETAILS_LEN, MAX_TEXT_LEN, MAX_VOTERS};
use crate::member::{Contact, Peer};

const MIN_FETCH_TIMEOUT: Duration = Duration::from_millis(100);
const MAX_FETCH_TIMEOUT: Duration = Duration::from_secs(3600);
/// The lowest speed at which a message is expected to be sent and stored.
const MIN_BYTES_PER_MS: u64 = 1000;

/// The settings of a voter.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `node.id`.
    pub node_id: BrokerId,
    /// What this node announces. If it has changed since the last start, the group takes it over.
    pub contact: Contact,
    /// `controller.quorum.voters`. These nodes found the cluster; after that, the list only supplies addresses. A node
    /// that is not in its own list never founds.
    pub voters: Vec<Peer>,
    /// The directory of the metadata log, in which the Raft files have the subdirectory [`crate::DIR_NAME`]. Both are
    /// created if needed. The caller keeps other processes out.
    pub dir: PathBuf,
    /// `controller.quorum.fetch.timeout.ms`. Followers elect a new leader after 0.8 to 1 times this silence, and a
    /// leader resigns after 1.5 times this without a quorum.
    pub fetch_timeout: Duration,
    /// A snapshot is taken after this many bytes of entries (`metadata.log.max.record.bytes.between.snapshots`).
    pub snapshot_bytes: u64,
}

/// When the followers replace a leader whose process is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elections {
    /// After [`Settings::fetch_timeout`], like any other leader that is silent.
    AfterTimeout,
    /// As soon as a majority finds that its connections are closed and new ones refused, or that it answers but does
    /// not lead any more.
    OnEvidence,
}

impl Settings {
    /// Check the limits, and sort the voters so that lists can be compared.
    pub(crate) fn checked(mut self) -> Result<Self, String> {
        self.voters.sort();
        let count = self.voters.len();
        if !(1..=MAX_VOTERS).contains(&count) {
            return Err(format!(
                "controller.quorum.voters has {count} voters, but a quorum has from 1 to {MAX_VOTERS}"
            ));
        }
        let mut pairs = self.voters.windows(2);
        if let Some(pair) = pairs.find(|pair| pair[0].node_id == pair[1].node_id) {
            let node_id = pair[0].node_id;
            return Err(format!("controller.quorum.voters has node {node_id} twice"));
        }
        let listed = self.voters.iter().map(|peer| &peer.address);
        let longest = listed.chain([&self.contact.address]).map(String::len).max();
        if longest > Some(MAX_TEXT_LEN) {
            return Err(format!(
                "the address of a voter has more than {MAX_TEXT_LEN} bytes"
            ));
        }
        if self.contact.details.len() > MAX_DETAILS_LEN {
            return Err(format!(
                "the endpoints of this voter take more than {MAX_DETAILS_LEN} bytes"
            ));
        }
        if !(MIN_FETCH_TIMEOUT..=MAX_FETCH_TIMEOUT).contains(&self.fetch_timeout) {
            return Err(format!(
                "controller.quorum.fetch.timeout.ms must be from {} to {}",
                MIN_FETCH_TIMEOUT.as_millis(),
                MAX_FETCH_TIMEOUT.as_millis()
            ));
        }
        Ok(self)
    }

    /// The time between two heartbeats, and between two attempts of anything else.
    pub(crate) fn interval(&self) -> Duration {
        self.fetch_timeout / 10
    }

    /// How long a leader goes on without a quorum.
    pub(crate) fn resign_after(&self) -> Duration {
        self.fetch_timeout * 3 / 2
    }

    /// How long to wait for a receiver that has to store `len` bytes.
    pub(crate) fn call_timeout(&self, len: u64) -> Duration {
        self.fetch_timeout + Duration::from_millis(len / MIN_BYTES_PER_MS)
    }
}
