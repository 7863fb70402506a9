//! The 61-byte header of a record batch, which can be read and changed in place.
//!
//! Layout, big-endian (`DefaultRecordBatch.java`):
//!
//! | at | type | field |
//! |---|---|---|
//! | 0 | i64 | base offset |
//! | 8 | i32 | batch length: size of everything after this field |
//! | 12 | i32 | partition leader epoch |
//! | 16 | i8 | magic (2) |
//! | 17 | u32 | CRC-32C of all bytes from 21 on |
//! | 21 | i16 | attributes: 0-2 codec, 3 timestamp type, 4 transactional, 5 control, 6 delete horizon |
//! | 23 | i32 | last offset delta |
//! | 27 | i64 | base timestamp (delete horizon if bit 6 is set) |
//! | 35 | i64 | max timestamp |
//! | 43 | i64 | producer id |
//! | 51 | i16 | producer epoch |
//! | 53 | i32 | base sequence |
//! | 57 | i32 | number of records |
//!
//! The first 21 bytes are not covered by the CRC, so the broker can set offset and leader epoch without computing it
//! again.

use crate::compression::Compression;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// Size of the header in bytes.
pub const HEADER_LEN: usize = 61;
/// Size of base offset and batch length, which the batch length does not include (`Records.LOG_OVERHEAD`).
pub const LOG_OVERHEAD: usize = 12;
/// The only magic that the broker writes.
pub const MAGIC_V2: i8 = 2;
pub(super) const MAGIC_AT: usize = 16;
/// Position of the CRC, which covers everything from [`CRC_START`] on.
pub const CRC_AT: usize = 17;
/// First byte covered by the CRC.
pub const CRC_START: usize = 21;

const CODEC: i16 = 0b111;
const TIMESTAMP_TYPE: i16 = 1 << 3;
pub(super) const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;
const DELETE_HORIZON: i16 = 1 << 6;

/// CRC-32C, the checksum of record batches.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

/// The header of a batch, with typed access to its fields.
///
/// The values are not validated: any 61 bytes are a `BatchHeader`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader([u8; HEADER_LEN]);

impl BatchHeader {
    /// The first 61 bytes of `bytes`, or `None` if there are fewer.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        bytes.first_chunk::<HEADER_LEN>().map(|head| Self(*head))
    }

    /// A header with magic 2 and zeros in all other fields.
    pub(super) fn blank() -> Self {
        let mut header = Self([0; HEADER_LEN]);
        header.0[MAGIC_AT] = MAGIC_V2 as u8;
        header
    }

    /// A header for a message of format v0 or v1, with zeros in all other fields.
    pub(super) fn for_message(magic: i8, crc: u32, codec_id: u8) -> Self {
        let mut header = Self([0; HEADER_LEN]);
        header.0[MAGIC_AT] = magic as u8;
        header.put(CRC_AT, crc.to_be_bytes());
        header.put(21, i16::from(codec_id).to_be_bytes());
        header
    }

    /// The raw bytes, as stored on disk.
    pub fn as_bytes(&self) -> &[u8; HEADER_LEN] {
        &self.0
    }

    /// Offset of the first record.
    pub fn base_offset(&self) -> Offset {
        Offset(i64::from_be_bytes(self.at(0)))
    }

    /// Size of the batch after the length field, in bytes.
    pub(crate) fn batch_length(&self) -> i32 {
        i32::from_be_bytes(self.at(8))
    }

    /// Size of the whole batch in bytes, or `None` if the length field is too small for a header.
    pub fn size(&self) -> Option<usize> {
        let after = usize::try_from(self.batch_length()).ok()?;
        (after >= HEADER_LEN - LOG_OVERHEAD).then_some(after + LOG_OVERHEAD)
    }

    /// Epoch of the leader that appended the batch.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(i32::from_be_bytes(self.at(12)))
    }

    /// Magic, the version of the format.
    pub fn magic(&self) -> i8 {
        self.0[MAGIC_AT] as i8
    }

    /// The stored CRC.
    pub fn crc(&self) -> u32 {
        u32::from_be_bytes(self.at(CRC_AT))
    }

    /// The attributes.
    pub fn attributes(&self) -> i16 {
        i16::from_be_bytes(self.at(21))
    }

    /// Compression type: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd; 5 to 7 are unassigned.
    pub fn codec_id(&self) -> u8 {
        (self.attributes() & CODEC) as u8
    }

    /// Whether the broker set the timestamps (`LogAppendTime`) instead of the producer (`CreateTime`).
    pub fn is_log_append_time(&self) -> bool {
        self.attributes() & TIMESTAMP_TYPE != 0
    }

    /// Whether the batch is part of a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes() & TRANSACTIONAL != 0
    }

    /// Whether the batch contains control records (transaction markers or KRaft control records) instead of data.
    pub fn is_control(&self) -> bool {
        self.attributes() & CONTROL != 0
    }

    /// Whether the base timestamp is the delete horizon (KIP-534).
    pub fn has_delete_horizon(&self) -> bool {
        self.attributes() & DELETE_HORIZON != 0
    }

    /// Last offset minus base offset.
    pub fn last_offset_delta(&self) -> i32 {
        i32::from_be_bytes(self.at(23))
    }

    /// Offset of the last record. Compaction may have removed that record.
    pub fn last_offset(&self) -> Offset {
        self.base_offset().plus(self.last_offset_delta().into())
    }

    /// The offset after the batch.
    pub fn next_offset(&self) -> Offset {
        self.last_offset().plus(1)
    }

    /// Base of the timestamp deltas of the records.
    pub fn base_timestamp(&self) -> Timestamp {
        Timestamp(i64::from_be_bytes(self.at(27)))
    }

    /// Max timestamp.
    pub fn max_timestamp(&self) -> Timestamp {
        Timestamp(i64::from_be_bytes(self.at(35)))
    }

    /// Producer id, or [`ProducerId::NONE`].
    pub fn producer_id(&self) -> ProducerId {
        ProducerId(i64::from_be_bytes(self.at(43)))
    }

    /// Producer epoch, or [`ProducerEpoch::NONE`].
    pub fn producer_epoch(&self) -> ProducerEpoch {
        ProducerEpoch(i16::from_be_bytes(self.at(51)))
    }

    /// Sequence of the first record, or [`Sequence::NONE`].
    pub fn base_sequence(&self) -> Sequence {
        Sequence(i32::from_be_bytes(self.at(53)))
    }

    /// Sequence of the last record, or [`Sequence::NONE`].
    pub fn last_sequence(&self) -> Sequence {
        match self.base_sequence() {
            Sequence::NONE => Sequence::NONE,
            base => base.plus(self.last_offset_delta()),
        }
    }

    /// Number of records.
    pub fn records_count(&self) -> i32 {
        i32::from_be_bytes(self.at(57))
    }

    /// Set the base offset, which the CRC does not cover.
    pub fn set_base_offset(&mut self, offset: Offset) {
        self.put(0, offset.0.to_be_bytes());
    }

    /// Set the leader epoch, which the CRC does not cover.
    pub fn set_leader_epoch(&mut self, epoch: LeaderEpoch) {
        self.put(12, epoch.0.to_be_bytes());
    }

    /// Set the producer id. The batch then needs [`Self::seal`].
    pub fn set_producer_id(&mut self, id: ProducerId) {
        self.put(43, id.0.to_be_bytes());
    }

    /// Set the timestamp type to `LogAppendTime`, with `timestamp` for all records. The caller must then update the CRC
    /// with [`Self::seal`].
    pub(crate) fn set_log_append_time(&mut self, timestamp: Timestamp) {
        self.put(21, (self.attributes() | TIMESTAMP_TYPE).to_be_bytes());
        self.put(35, timestamp.0.to_be_bytes());
    }

    /// Set the timestamp type to `CreateTime`, with `max` as the max timestamp. The CRC must then be updated.
    pub(crate) fn set_create_time(&mut self, max: Timestamp) {
        self.put(21, (self.attributes() & !TIMESTAMP_TYPE).to_be_bytes());
        self.put(35, max.0.to_be_bytes());
    }

    /// Set the producer. The CRC must then be updated.
    pub(super) fn set_producer(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        sequence: Sequence,
    ) {
        self.put(43, id.0.to_be_bytes());
        self.put(51, epoch.0.to_be_bytes());
        self.put(53, sequence.0.to_be_bytes());
    }

    /// The CRC must then be updated.
    pub(super) fn set_transactional(&mut self, on: bool) {
        self.set_attribute(TRANSACTIONAL, on);
    }

    /// The CRC must then be updated.
    pub(super) fn set_control(&mut self, on: bool) {
        self.set_attribute(CONTROL, on);
    }

    /// The CRC must then be updated.
    pub(super) fn set_delete_horizon(&mut self) {
        self.set_attribute(DELETE_HORIZON, true);
    }

    /// The CRC must then be updated.
    pub(super) fn set_codec(&mut self, codec: Compression) {
        self.put(
            21,
            (self.attributes() & !CODEC | i16::from(codec.id())).to_be_bytes(),
        );
    }

    /// Set the length field.
    pub(super) fn set_batch_length(&mut self, length: i32) {
        self.put(8, length.to_be_bytes());
    }

    /// The CRC must then be updated.
    pub(super) fn set_last_offset_delta(&mut self, delta: i32) {
        self.put(23, delta.to_be_bytes());
    }

    /// The CRC must then be updated.
    pub(super) fn set_base_timestamp(&mut self, at: Timestamp) {
        self.put(27, at.0.to_be_bytes());
    }

    /// The CRC must then be updated.
    pub(super) fn set_records_count(&mut self, count: i32) {
        self.put(57, count.to_be_bytes());
    }

    fn set_attribute(&mut self, bit: i16, on: bool) {
        let others = self.attributes() & !bit;
        self.put(21, (if on { others | bit } else { others }).to_be_bytes());
    }

    /// Update the CRC. `body` is the batch after the header.
    pub fn seal(&mut self, body: &[u8]) {
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        digest.update(&self.0[CRC_START..]);
        digest.update(body);
        self.put(CRC_AT, (digest.finalize() as u32).to_be_bytes());
    }

    fn at<const N: usize>(&self, at: usize) -> [u8; N] {
        let mut field = [0; N];
        field.copy_from_slice(&self.0[at..at + N]);
        field
    }

    fn put<const N: usize>(&mut self, at: usize, field: [u8; N]) {
        self.0[at..at + N].copy_from_slice(&field);
    }
}

impl std::fmt::Debug for BatchHeader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BatchHeader")
            .field("base_offset", &self.base_offset())
            .field("batch_length", &self.batch_length())
            .field("leader_epoch", &self.leader_epoch())
            .field("magic", &self.magic())
            .field("crc", &self.crc())
            .field("attributes", &self.attributes())
            .field("last_offset_delta", &self.last_offset_delta())
            .field("base_timestamp", &self.base_timestamp())
            .field("max_timestamp", &self.max_timestamp())
            .field("producer_id", &self.producer_id())
            .field("producer_epoch", &self.producer_epoch())
            .field("base_sequence", &self.base_sequence())
            .field("records_count", &self.records_count())
            .finish()
    }
}
