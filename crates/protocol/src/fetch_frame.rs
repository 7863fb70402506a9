//! Encodes a Fetch response (versions 4 to 18) without its records.
//!
//! The records are sent from the segment files by `sendfile`. This encodes the pieces around them: piece 0, the records
//! of the first partition that has any, piece 1, the records of the next one, ..., last piece. The size of the records
//! is passed separately, and `PartitionData::records` is ignored. A partition without records gets an empty record set
//! instead of null, which librdkafka would log as an error.
//!
//! All pieces are slices of one buffer, and no memory is allocated per partition.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::fetch_response::{
    FetchResponse, FetchableTopicResponse, PartitionData,
};
use kafka_protocol::protocol::Encodable;

use crate::api::EncodeError;
use crate::frame::PREFIX_LEN;
use crate::varint;

const API_KEY: i16 = 1;
/// First version with the log start offset.
const LOG_START: i16 = 5;
/// First version with compact lengths and tagged fields.
const FLEXIBLE: i16 = 12;
/// First version that identifies topics by id.
const TOPIC_IDS: i16 = 13;
/// First version with the endpoints of the leaders.
const NODE_ENDPOINTS: i16 = 16;
/// Tag of `node_endpoints`.
const NODE_ENDPOINTS_TAG: u32 = 0;
/// Tags of a partition, in the order on the wire.
const DIVERGING_EPOCH_TAG: u32 = 0;
const CURRENT_LEADER_TAG: u32 = 1;
const SNAPSHOT_ID_TAG: u32 = 2;
/// Maximum size of a partition in bytes, without aborted transactions and tagged fields.
const PARTITION_LEN: usize = 48;
/// Size of the fields before the aborted transactions, in bytes.
const FIXED_LEN: usize = 30;
/// Maximum size of a topic in bytes, without its name and partitions.
const TOPIC_LEN: usize = 24;
/// Maximum size in bytes of the fields outside the topics.
const RESPONSE_LEN: usize = 32;
/// Maximum size of an aborted transaction in bytes.
const ABORTED_LEN: usize = 17;

/// The pieces of an encoded Fetch response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchFrame {
    bytes: Bytes,
    /// Where the records of each partition belong: position in `bytes`, and size.
    gaps: Vec<Gap>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Gap {
    at: u32,
    records_len: u32,
}

impl FetchFrame {
    /// Number of pieces: one more than the partitions with records.
    pub fn piece_count(&self) -> usize {
        self.gaps.len() + 1
    }

    /// The pieces in order. Piece `i` precedes the records of the `i`-th partition that has records. The last piece
    /// ends the frame.
    pub fn pieces(&self) -> impl ExactSizeIterator<Item = Bytes> + '_ {
        (0..self.piece_count()).map(|index| self.piece(index))
    }

    /// The piece at `index`.
    ///
    /// # Panics
    /// If `index` is out of range.
    pub fn piece(&self, index: usize) -> Bytes {
        assert!(
            index < self.piece_count(),
            "piece {index} of {}",
            self.piece_count()
        );
        let start = index
            .checked_sub(1)
            .map_or(0, |before| self.gaps[before].at as usize);
        let end = self
            .gaps
            .get(index)
            .map_or(self.bytes.len(), |gap| gap.at as usize);
        self.bytes.slice(start..end)
    }

    /// Size of the frame in bytes: length prefix, pieces and records.
    pub fn len(&self) -> u64 {
        self.bytes.len() as u64
            + self
                .gaps
                .iter()
                .map(|gap| u64::from(gap.records_len))
                .sum::<u64>()
    }

    /// Always false: even a response without partitions has a header.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }
}

/// Encode `response`. `lengths` has the size of the records of each partition, in the order of the response; 0 is an
/// empty record set. The frame starts with its length, which includes the records.
///
/// Fields that the version does not have are omitted.
pub fn encode(
    correlation_id: i32,
    version: i16,
    response: &FetchResponse,
    record_lens: &[u32],
) -> Result<FetchFrame, EncodeError> {
    let partitions = response
        .responses
        .iter()
        .map(|topic| topic.partitions.len())
        .sum();
    if partitions != record_lens.len() {
        return Err(EncodeError::RecordLengths {
            lengths: record_lens.len(),
            partitions,
        });
    }
    let with_records = record_lens.iter().filter(|len| **len > 0).count();
    let mut writer = Writer {
        out: Vec::with_capacity(estimate(response)),
        gaps: Vec::with_capacity(with_records),
        flexible: version >= FLEXIBLE,
        version,
    };
    writer.response(correlation_id, response, record_lens)?;
    writer.finish()
}

/// Buffer size that is usually enough, so that the buffer does not grow.
fn estimate(response: &FetchResponse) -> usize {
    let topics = response.responses.iter().map(|topic| {
        let aborted =
            |partition: &PartitionData| partition.aborted_transactions.as_ref().map_or(0, Vec::len);
        let aborted: usize = topic.partitions.iter().map(aborted).sum();
        TOPIC_LEN
            + topic.topic.len()
            + PARTITION_LEN * topic.partitions.len()
            + ABORTED_LEN * aborted
    });
    RESPONSE_LEN + topics.sum::<usize>()
}

struct Writer {
    /// Unlike `BytesMut`, it takes a number without a call.
    out: Vec<u8>,
    gaps: Vec<Gap>,
    version: i16,
    flexible: bool,
}

impl Writer {
    fn response(
        &mut self,
        correlation_id: i32,
        response: &FetchResponse,
        lens: &[u32],
    ) -> Result<(), EncodeError> {
        self.out.put_i32(0);
        self.out.put_i32(correlation_id);
        self.no_tags();
        self.out.put_i32(response.throttle_time_ms);
        if self.version >= 7 {
            self.out.put_i16(response.error_code);
            self.out.put_i32(response.session_id);
        }
        self.count(response.responses.len());
        let mut lens = lens;
        for topic in &response.responses {
            let (of_topic, rest) = lens.split_at(topic.partitions.len());
            self.topic(topic, of_topic)?;
            lens = rest;
        }
        if self.version >= NODE_ENDPOINTS && !response.node_endpoints.is_empty() {
            let mut endpoints = BytesMut::new();
            varint::put_u32(&mut endpoints, response.node_endpoints.len() as u32 + 1);
            for endpoint in &response.node_endpoints {
                self.encode(endpoint, &mut endpoints)?;
            }
            varint::put_u32(&mut self.out, 1);
            self.tag(NODE_ENDPOINTS_TAG, &endpoints);
        } else {
            self.no_tags();
        }
        Ok(())
    }

    fn topic(&mut self, topic: &FetchableTopicResponse, lens: &[u32]) -> Result<(), EncodeError> {
        if self.version >= TOPIC_IDS {
            self.out.put_slice(topic.topic_id.as_bytes());
        } else {
            self.name(&topic.topic)?;
        }
        self.count(topic.partitions.len());
        for (partition, len) in topic.partitions.iter().zip(lens) {
            self.partition(partition, *len)?;
        }
        self.no_tags();
        Ok(())
    }

    fn partition(
        &mut self,
        partition: &PartitionData,
        records_len: u32,
    ) -> Result<(), EncodeError> {
        // Written at once, which is faster than field by field.
        let mut fixed = [0; FIXED_LEN];
        fixed[..4].copy_from_slice(&partition.partition_index.to_be_bytes());
        fixed[4..6].copy_from_slice(&partition.error_code.to_be_bytes());
        fixed[6..14].copy_from_slice(&partition.high_watermark.to_be_bytes());
        fixed[14..22].copy_from_slice(&partition.last_stable_offset.to_be_bytes());
        fixed[22..].copy_from_slice(&partition.log_start_offset.to_be_bytes());
        self.out.put_slice(match self.version {
            LOG_START.. => &fixed,
            _ => &fixed[..22],
        });
        self.aborted_transactions(partition);
        if self.version >= 11 {
            self.out.put_i32(partition.preferred_read_replica.0);
        }
        if self.flexible {
            varint::put_u32(
                &mut self.out,
                records_len
                    .checked_add(1)
                    .ok_or(EncodeError::TooLarge(records_len.into()))?,
            );
        } else {
            self.out.put_i32(
                records_len
                    .try_into()
                    .map_err(|_| EncodeError::TooLarge(records_len.into()))?,
            );
        }
        if records_len > 0 {
            let at = u32::try_from(self.out.len())
                .map_err(|_| EncodeError::TooLarge(self.out.len() as u64))?;
            self.gaps.push(Gap { at, records_len });
        }
        self.partition_tags(partition)
    }

    fn aborted_transactions(&mut self, partition: &PartitionData) {
        match &partition.aborted_transactions {
            None if self.flexible => self.out.put_u8(0),
            None => self.out.put_i32(-1),
            Some(aborted) => {
                self.count(aborted.len());
                for transaction in aborted {
                    self.out.put_i64(transaction.producer_id.0);
                    self.out.put_i64(transaction.first_offset);
                    self.no_tags();
                }
            }
        }
    }

    fn partition_tags(&mut self, partition: &PartitionData) -> Result<(), EncodeError> {
        if !self.flexible {
            return Ok(());
        }
        // Comparing whole structures would create a default one for each partition.
        let is_set = |epoch: i32, number: i64| epoch != -1 || number != -1;
        let diverging = &partition.diverging_epoch;
        let diverging = is_set(diverging.epoch, diverging.end_offset);
        let leader = &partition.current_leader;
        let leader = is_set(leader.leader_epoch, leader.leader_id.0.into());
        let snapshot = &partition.snapshot_id;
        let snapshot = is_set(snapshot.epoch, snapshot.end_offset);
        varint::put_u32(
            &mut self.out,
            u32::from(diverging) + u32::from(leader) + u32::from(snapshot),
        );
        if diverging {
            self.tagged(DIVERGING_EPOCH_TAG, &partition.diverging_epoch)?;
        }
        if leader {
            self.tagged(CURRENT_LEADER_TAG, &partition.current_leader)?;
        }
        if snapshot {
            self.tagged(SNAPSHOT_ID_TAG, &partition.snapshot_id)?;
        }
        Ok(())
    }

    fn tagged(&mut self, tag: u32, value: &impl Encodable) -> Result<(), EncodeError> {
        let mut encoded = BytesMut::new();
        self.encode(value, &mut encoded)?;
        self.tag(tag, &encoded);
        Ok(())
    }

    fn tag(&mut self, tag: u32, encoded: &[u8]) {
        varint::put_u32(&mut self.out, tag);
        varint::put_u32(&mut self.out, encoded.len() as u32);
        self.out.put_slice(encoded);
    }

    fn encode(&self, value: &impl Encodable, out: &mut BytesMut) -> Result<(), EncodeError> {
        let rejected = |reason: String| EncodeError::Message {
            api_key: API_KEY,
            api_version: self.version,
            reason,
        };
        value
            .encode(out, self.version)
            .map_err(|error| rejected(error.to_string()))
    }

    fn name(&mut self, name: &str) -> Result<(), EncodeError> {
        let len =
            i16::try_from(name.len()).map_err(|_| EncodeError::TooLarge(name.len() as u64))?;
        if self.flexible {
            varint::put_u32(&mut self.out, len as u32 + 1);
        } else {
            self.out.put_i16(len);
        }
        self.out.put_slice(name.as_bytes());
        Ok(())
    }

    fn count(&mut self, count: usize) {
        if self.flexible {
            varint::put_u32(&mut self.out, count as u32 + 1);
        } else {
            self.out.put_i32(count as i32);
        }
    }

    fn no_tags(&mut self) {
        if self.flexible {
            self.out.put_u8(0);
        }
    }

    fn finish(mut self) -> Result<FetchFrame, EncodeError> {
        set_length(&mut self.out, &self.gaps)?;
        Ok(FetchFrame {
            bytes: self.out.into(),
            gaps: self.gaps,
        })
    }
}

/// Set the length prefix of a frame with these gaps.
fn set_length(frame: &mut [u8], gaps: &[Gap]) -> Result<(), EncodeError> {
    let records: u64 = gaps.iter().map(|gap| u64::from(gap.records_len)).sum();
    let len = frame.len() as u64 - PREFIX_LEN as u64 + records;
    let prefix = i32::try_from(len).map_err(|_| EncodeError::TooLarge(len))?;
    frame[..PREFIX_LEN].copy_from_slice(&prefix.to_be_bytes());
    Ok(())
}

/// Writes a response in the flexible encoding, with gaps for records.
pub(crate) struct FrameWriter {
    out: Vec<u8>,
    gaps: Vec<Gap>,
}

impl FrameWriter {
    /// A frame with a response header.
    pub(crate) fn new(correlation_id: i32) -> Self {
        let mut out = vec![0; PREFIX_LEN];
        out.put_i32(correlation_id);
        // No tagged fields.
        out.put_u8(0);
        Self {
            out,
            gaps: Vec::new(),
        }
    }

    /// The frame so far, to append to it.
    pub(crate) fn out(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    /// Append the length of records, and leave a gap for them.
    pub(crate) fn records(&mut self, records_len: u32) -> Result<(), EncodeError> {
        let too_large = |len: u64| EncodeError::TooLarge(len);
        let plus_one = records_len.checked_add(1);
        varint::put_u32(
            &mut self.out,
            plus_one.ok_or(too_large(records_len.into()))?,
        );
        if records_len > 0 {
            let at = u32::try_from(self.out.len()).map_err(|_| too_large(self.out.len() as u64))?;
            self.gaps.push(Gap { at, records_len });
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<FetchFrame, EncodeError> {
        set_length(&mut self.out, &self.gaps)?;
        Ok(FetchFrame {
            bytes: self.out.into(),
            gaps: self.gaps,
        })
    }
}

#[cfg(test)]
mod tests;
