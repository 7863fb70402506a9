//! Turns the batches of a source into those of its mirror. Leader epoch, producer id and CRC change; records do not.
//!
//! Both clusters count producer ids from 0. With the source's ids in its log, the mirror would take the first batches of
//! its own producers for duplicates, and acknowledge them without writing them. So copied ids move to 2^62 and above,
//! where no cluster hands out any. The mapping is part of the stored data: a marker must get the id of its transaction,
//! also from a later release.

use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerId, Timestamp};
use ottla_protocol::record::batch::HEADER_LEN;
use ottla_protocol::record::stored::{Prefix, split_stored};
use ottla_protocol::record::{BatchBuilder, BatchHeader, ValidBatch};
use sha2::{Digest, Sha256};

const FIRST_MIRRORED_ID: i64 = 1 << 62;

/// Whether this producer wrote to another cluster.
pub fn is_mirrored(id: ProducerId) -> bool {
    id.0 >= FIRST_MIRRORED_ID
}

/// Maps the producer ids of one source. No two of them get the same id.
#[derive(Clone, Copy, Debug)]
pub struct ProducerIds(i64);

impl ProducerIds {
    pub fn for_cluster(cluster_id: &str) -> Self {
        let hash = Sha256::digest(cluster_id)
            .iter()
            .take(8)
            .fold(0, |hash, byte| hash << 8 | i64::from(*byte));
        Self(hash & i64::MAX | FIRST_MIRRORED_ID)
    }

    /// Ids that were mapped before stay, so that a mirror can be the source of another one.
    pub fn map(self, id: ProducerId) -> ProducerId {
        if id.0 < 0 || is_mirrored(id) {
            id
        } else {
            ProducerId(id.0 ^ self.0)
        }
    }
}

/// A whole batch with a valid CRC.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    pub header: BatchHeader,
    pub body: &'a [u8],
}

impl Batch<'_> {
    /// Whether compaction has removed some of its records.
    pub(crate) fn is_thinned(&self) -> bool {
        self.header.records_count() <= self.header.last_offset_delta()
    }
}

/// Why a batch cannot be copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("a message in the format of Kafka before 0.11")]
    OldFormat,
    #[error("a batch that is damaged or in an unknown format")]
    Damaged,
}

/// The whole batches in `records` that have offsets from `from` on, up to the first unusable one. That is an error only
/// if no other comes before it.
pub fn split(mut records: &[u8], from: Offset) -> Result<Vec<Batch<'_>>, Unusable> {
    let mut batches: Vec<Batch<'_>> = Vec::new();
    loop {
        let lowest = batches
            .last()
            .map_or(Offset(0), |last| last.header.next_offset());
        match next(&mut records) {
            // The CRC does not cover the base offset, so either of the two can be the damaged one.
            Ok(Some(batch)) if batch.header.base_offset() < lowest => {
                batches.pop();
                return if batches.is_empty() {
                    Err(Unusable::Damaged)
                } else {
                    Ok(batches)
                };
            }
            Ok(Some(batch)) if batch.header.last_offset() < from => {}
            Ok(Some(batch)) => batches.push(batch),
            Err(unusable) if batches.is_empty() => return Err(unusable),
            Ok(None) | Err(_) => return Ok(batches),
        }
    }
}

/// `None` at the end, where a response can be cut within a batch.
fn next<'a>(records: &mut &'a [u8]) -> Result<Option<Batch<'a>>, Unusable> {
    match Prefix::read(records).map(|prefix| prefix.size()) {
        None => return Ok(None),
        Some(Some(size)) if size > records.len() => return Ok(None),
        Some(_) => {}
    }
    let (header, bytes, rest) = split_stored(records)
        .filter(|(header, bytes, _)| header.matches_crc(bytes))
        .ok_or(Unusable::Damaged)?;
    if header.is_legacy() {
        return Err(Unusable::OldFormat);
    }
    if !(0..i64::MAX / 2).contains(&header.base_offset().0) || header.last_offset_delta() < 0 {
        return Err(Unusable::Damaged);
    }
    *records = rest;
    Ok(Some(Batch {
        header,
        body: &bytes[HEADER_LEN..],
    }))
}

/// Whether any offset from `from` to the end of `batches` has no record.
pub fn have_gaps(batches: &[Batch<'_>], mut from: Offset) -> bool {
    batches.iter().any(|batch| {
        std::mem::replace(&mut from, batch.header.next_offset()) < batch.header.base_offset()
            || batch.is_thinned()
    })
}

/// Whether compaction can have removed a marker from `from` on, before the first marker of `producer` in `batches`.
pub fn may_lack_marker(
    batches: &[Batch<'_>],
    mut from: Offset,
    ids: ProducerIds,
    producer: ProducerId,
) -> bool {
    for Batch { header, .. } in batches {
        if std::mem::replace(&mut from, header.next_offset()) < header.base_offset() {
            return true;
        }
        if header.is_control() && ids.map(header.producer_id()) == producer {
            return header.records_count() == 0;
        }
    }
    false
}

/// Adds the mirror's form of `batches` to `out`.
pub fn rewrite(batches: &[Batch<'_>], ids: ProducerIds, epoch: LeaderEpoch, out: &mut Vec<u8>) {
    for &Batch { mut header, body } in batches {
        header.set_leader_epoch(epoch);
        let id = ids.map(header.producer_id());
        if id != header.producer_id() {
            header.set_producer_id(id);
            header.seal(body);
        }
        out.extend_from_slice(header.as_bytes());
        out.extend_from_slice(body);
    }
}

/// Adds batches to `out` that take a log from `end` to `to`, over offsets whose records the source has deleted.
///
/// The markers of open transactions may be among those, so `aborts` come first. The rest are batches without records.
/// One of them stands in each 2^30 offsets, because a wider gap would fall between two segments, where recovery takes it
/// for damage.
pub fn bridge(
    end: Offset,
    to: Offset,
    aborts: Vec<ValidBatch>,
    (epoch, now): (LeaderEpoch, Timestamp),
    out: &mut Vec<u8>,
) {
    const STEP: usize = 1 << 30;
    const MAX_STEPS: usize = 1 << 16;
    let mut put = |batch: &ValidBatch, offset: i64| {
        let mut header = *batch.header();
        header.set_base_offset(Offset(offset));
        header.set_leader_epoch(epoch);
        out.extend_from_slice(header.as_bytes());
        out.extend_from_slice(batch.body());
    };
    let mut offsets = end.0..to.0;
    aborts
        .iter()
        .zip(&mut offsets)
        .for_each(|(abort, offset)| put(abort, offset));
    let empty = BatchBuilder::new()
        .last_offset_delta(0)
        .max_timestamp(now)
        .build();
    let empty = empty.expect("invariant: a batch with a last offset needs no records");
    let last = offsets.next_back();
    let steps = offsets
        .step_by(STEP)
        .skip(1)
        .take(if end == Offset(0) { 0 } else { MAX_STEPS });
    steps.chain(last).for_each(|offset| put(&empty, offset));
}
