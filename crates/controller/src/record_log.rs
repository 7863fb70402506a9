//! What the embedded controller needs of the metadata log. Tests have a log in memory.

use ottla_metadata::record::MetadataRecord;
use ottla_metadata::record::control::Voter;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};

/// The metadata log as the controller uses it.
pub trait RecordLog: Send + 'static {
    /// Error type. After an error the log must not be used again.
    type Error: std::error::Error + Send + Sync + 'static;

    /// The epoch in which this node is the leader.
    fn epoch(&self) -> LeaderEpoch;

    /// Offset of the next record.
    fn end_offset(&self) -> Offset;

    /// The only voter, if the log records the voters.
    fn voter(&self) -> Option<Voter>;

    /// Append `records` atomically and sync them.
    ///
    /// # Errors
    /// It is unknown whether the records were written.
    fn append(&mut self, records: &[MetadataRecord], now: Timestamp) -> Result<(), Self::Error>;

    /// Whether the log can still be used after a failed append, because the disk was full and nothing was written.
    fn is_usable(&self) -> bool;

    /// Whether a snapshot is due.
    fn should_snapshot(&self, now: Timestamp) -> bool;

    /// Write a snapshot of the state at the end of the log.
    ///
    /// # Errors
    /// No snapshot was written; the log can still be used.
    fn snapshot(&mut self, records: Vec<MetadataRecord>, now: Timestamp)
    -> Result<(), Self::Error>;

    /// Close the log at a clean shutdown.
    ///
    /// # Errors
    /// The log is not marked as cleanly closed, and will be recovered at the next start.
    fn close(self) -> Result<(), Self::Error>;
}
