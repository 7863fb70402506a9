//! What the Raft files of a stopped voter add to its metadata log.
//!
//! The metadata log has only what the voter knew to be committed. Other voters may have learned that more was, so the
//! log of a controller of Apache Kafka needs the rest as well, as records that an election can still remove.

use std::io;

use ottla_metadata::raft_batch::{Content, encode_control};
use ottla_metadata::record::control::{ControlRecord, Voter};
use ottla_metadata::snapshot::SnapshotId;
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_protocol::record::ValidBatch;
use ottla_quorum::Contents;

use super::details::VoterDetails;
use super::entry::{Entry, LogEnd};
use super::replica::parse_name;

/// The batches after the snapshot of Raft, and the voters.
pub struct RaftTail {
    /// Whether a controller has been active, as far as this voter knows.
    pub was_active: bool,
    pub voters: Vec<Voter>,
    batches: Vec<ValidBatch>,
    end: LogEnd,
}

impl RaftTail {
    /// Decodes the entries that take effect. `own` is the node's id.
    pub fn new(contents: Contents, own: BrokerId) -> io::Result<Self> {
        let (snapshot, leader) = parse_name(&contents.snapshot)?;
        let mut end = LogEnd {
            epoch: snapshot.epoch,
            offset: snapshot.end_offset,
        };
        let mut batches = Vec::new();
        for entry in contents.entries {
            let entry = Entry::decode(entry).map_err(io::Error::other)?;
            if entry.expected != end {
                continue;
            }
            for (batch, content) in entry.batches {
                end.epoch = batch.header().leader_epoch();
                end.offset = batch.header().next_offset();
                batches.push(match content {
                    Content::Control(records) => without_voters(&batch, records, own)?,
                    Content::Metadata(_) => batch,
                });
            }
        }
        let voters = contents.voters.iter().map(|(member, contact)| {
            let details = VoterDetails::decode(&contact.details).map_err(io::Error::other)?;
            Ok(details.voter(*member))
        });
        Ok(Self {
            was_active: leader.is_some() || !batches.is_empty(),
            voters: voters.collect::<io::Result<_>>()?,
            batches,
            end,
        })
    }

    /// Whether a metadata log that ends at `end` has records that did not come from these Raft files.
    pub fn is_behind(&self, end: SnapshotId) -> bool {
        end.end_offset > self.end.offset || end.epoch > self.end.epoch
    }

    /// The batches from `offset` on.
    pub fn after(self, offset: Offset) -> impl Iterator<Item = ValidBatch> {
        let batches = self.batches.into_iter();
        batches.filter(move |batch| batch.header().base_offset() >= offset)
    }
}

/// A control batch with the same offsets that does not name the voters. The snapshot has these, and Kafka before 3.9
/// cannot read such records.
fn without_voters(
    batch: &ValidBatch,
    records: Vec<ControlRecord>,
    own: BrokerId,
) -> io::Result<ValidBatch> {
    let records = records.into_iter().map(|record| match record {
        ControlRecord::LeaderChange(_) => record,
        _ => ControlRecord::sole_leader(own),
    });
    let old = batch.header();
    let new = encode_control(&Vec::from_iter(records), old.max_timestamp());
    let mut new = new.map_err(io::Error::other)?;
    new.header_mut().set_base_offset(old.base_offset());
    new.header_mut().set_leader_epoch(old.leader_epoch());
    Ok(new)
}
