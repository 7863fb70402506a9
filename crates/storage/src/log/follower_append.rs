//! Appends the batches that a follower has fetched from its leader (`UnifiedLog.appendAsFollower`). They are stored as
//! received, with the leader's offsets and leader epochs, so that all replicas have the same bytes. That includes
//! messages of the formats v0 and v1.

use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerId, Timestamp};
use ottla_protocol::record::batch::HEADER_LEN;
use ottla_protocol::record::stored::Prefix;
use ottla_protocol::record::{BatchHeader, EndTxnMarker, LegacyBatch};

use crate::error::AppendError;
use crate::log::Log;
use crate::log::leader_epoch::LeaderEpochs;
use crate::segment::batch_scan::{parse_marker, plausible};

/// A whole batch with a valid CRC.
struct FetchedBatch<'a> {
    header: BatchHeader,
    bytes: &'a [u8],
}

impl FetchedBatch<'_> {
    fn size(&self) -> u32 {
        self.bytes.len() as u32
    }

    /// Base offset of a segment that begins with this batch, in a log with the end offset `end`.
    fn segment_base(&self, end: Offset) -> Offset {
        if !self.header.is_wrapper() {
            return self.header.base_offset();
        }
        let lowest = end.max(self.header.last_offset().plus(-i64::from(i32::MAX)));
        LegacyBatch::parse(self.bytes).map_or(lowest, |it| it.header().base_offset().max(lowest))
    }

    fn marker(&self) -> Option<EndTxnMarker> {
        let may_have_one =
            self.header.is_control() && self.header.producer_id() != ProducerId::NONE;
        may_have_one
            .then(|| parse_marker(&self.header, &self.bytes[HEADER_LEN..]))
            .flatten()
    }
}

impl Log {
    /// Append the whole batches in `records`, which a follower has fetched from the leader of epoch `epoch`. Returns their
    /// size in bytes.
    ///
    /// Two kinds of batches are left out, together with all later ones. An incomplete batch at the end, because leaders cut
    /// a response at its maximum size. And a batch with a newer epoch than `epoch`: the leader has become a follower while
    /// it was sending the response, and has overwritten the end of its log in the meantime.
    ///
    /// # Errors
    /// If a batch is corrupt or does not follow the log, nothing is appended. After any other error, some of the batches may
    /// be in the log.
    pub fn append_as_follower(
        &mut self,
        records: &[u8],
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<usize, AppendError> {
        self.check_online()?;
        let batches = whole_batches(records, self.end, epoch)?;
        let (mut next, mut position) = (&batches[..], 0);
        while let Some(first) = next.first() {
            let is_roll_due = self.should_roll(&first.header, first.size(), 0, now);
            if is_roll_due.map_err(|error| self.io_error(error))? {
                // The leader's log may have gaps. Between two segments, one would look like a lost segment.
                let is_near = first.header.last_offset().0 - self.end.0 <= i64::from(i32::MAX);
                let base = if is_near {
                    self.end
                } else {
                    first.segment_base(self.end)
                };
                self.roll_for(base, now)?;
            }
            let (together, later) = next.split_at(self.fitting(next, now)?);
            let size: usize = together.iter().map(|batch| batch.bytes.len()).sum();
            let mut at = self.write(&[&records[position..position + size]])?;
            for batch in together {
                // As in Kafka: a leader that wrote an old format kept no epochs, so the last one has no known end.
                if batch.header.is_legacy() && self.epochs.latest().is_some() {
                    self.epochs = LeaderEpochs::default();
                    self.publish_epochs();
                }
                self.after_write(&batch.header, batch.marker(), at, batch.size())
                    .map_err(|error| self.fail(error))?;
                at += batch.size();
            }
            position += size;
            next = later;
        }
        Ok(position)
    }

    /// How many of the batches fit into the active segment, at least one.
    fn fitting(
        &mut self,
        batches: &[FetchedBatch<'_>],
        now: Timestamp,
    ) -> Result<usize, AppendError> {
        let mut size = 0;
        for (count, batch) in batches.iter().enumerate() {
            if count == 0 && self.active.size() == 0 {
                self.roll.first_timestamp = Some(batch.header.max_timestamp());
            } else if count > 0 {
                let is_roll_due = self.should_roll(&batch.header, batch.size(), size, now);
                if is_roll_due.map_err(|error| self.io_error(error))? {
                    return Ok(count);
                }
            }
            size += batch.size();
        }
        Ok(batches.len())
    }
}

/// The batches that can be appended to a log with the end offset `end`.
fn whole_batches(
    mut records: &[u8],
    end: Offset,
    epoch: LeaderEpoch,
) -> Result<Vec<FetchedBatch<'_>>, AppendError> {
    let mut found = Vec::new();
    let mut next_offset = end;
    while let Some(prefix) = Prefix::read(records) {
        let corrupt = AppendError::CorruptBatch { after: next_offset };
        let Some(size) = prefix.size() else {
            return Err(corrupt);
        };
        let Some((bytes, rest)) = records.split_at_checked(size) else {
            break;
        };
        let is_valid = |header: &BatchHeader| {
            plausible(*header, 0, size as u64, Offset(0)).is_some() && header.matches_crc(bytes)
        };
        let Some(header) = BatchHeader::read_stored(bytes).filter(is_valid) else {
            return Err(corrupt);
        };
        if header.leader_epoch() > epoch {
            tracing::info!(batch = %header.leader_epoch(), leader = %epoch, offset = %header.base_offset(), "fetched a batch of a newer leader epoch, leaving it out");
            break;
        }
        if header.base_offset() < next_offset {
            return Err(AppendError::OffsetsOutOfOrder {
                found: header.base_offset(),
                end: next_offset,
            });
        }
        next_offset = header.next_offset();
        found.push(FetchedBatch { header, bytes });
        records = rest;
    }
    Ok(found)
}
