//! A place in a log at which records cannot be read.

use std::fmt;
use std::ops::Range;

use ottla_protocol::ids::{Offset, Timestamp};

/// What is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DamageKind {
    /// The bytes are no valid batches, or the disk cannot read them.
    Corrupt,
    /// The file with the batches is gone or cannot be opened.
    MissingFile,
    /// An index file is gone, or the transaction index is wrong. It is rebuilt from the batches.
    MissingIndex,
    /// The log skips these offsets, although they have held records, or may have.
    Gap,
}

/// Damage within one segment, or between it and the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Damage {
    /// What is wrong.
    pub kind: DamageKind,
    /// The offset after the last good batch.
    pub from: Offset,
    /// The offset of the next good batch.
    pub below: Offset,
    /// Size of the batches that were there; 0 if that is unknown.
    pub bytes: u64,
    /// The timestamp of the last good batch before it; `None` if the log has no earlier one.
    pub(super) after: Option<Timestamp>,
}

impl Damage {
    pub(super) fn new(kind: DamageKind, offsets: Range<Offset>, bytes: u64) -> Self {
        Self {
            kind,
            from: offsets.start,
            below: offsets.end,
            bytes,
            after: Some(Timestamp::NONE),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, last) = (self.from, self.below.plus(-1));
        match self.kind {
            DamageKind::Corrupt => {
                write!(f, "the records at offsets {first} to {last} are corrupt")
            }
            DamageKind::MissingFile => {
                write!(f, "a file for the offsets {first} to {last} is missing")
            }
            DamageKind::MissingIndex => {
                write!(f, "an index of the segment {first} is missing or wrong")
            }
            DamageKind::Gap => write!(f, "the records at offsets {first} to {last} are missing"),
        }
    }
}
