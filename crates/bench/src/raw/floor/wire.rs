//! Produce and Fetch as Apache Kafka's clients send them, read in place.

use std::ops::RangeInclusive;

use super::unsupported;
use crate::error::Result;

pub(super) const PRODUCE: u16 = 0;
pub(super) const FETCH: u16 = 1;
pub(super) const DELETE_TOPICS: u16 = 20;
const TOPIC_ID_LEN: usize = 16;

/// Appends a batch to a partition, and returns its offset.
type Append<'a> = dyn FnMut(usize, &mut [u8]) -> Result<i64> + 'a;

/// The length, with its prefix, and the API of the first request, if all of it is there.
pub(super) fn whole_frame(bytes: &[u8]) -> Option<(usize, u16)> {
    let [a, b, c, d, high, low, ..] = *bytes else {
        return None;
    };
    let len = 4 + u32::from_be_bytes([a, b, c, d]) as usize;
    (len <= bytes.len()).then_some((len, u16::from_be_bytes([high, low])))
}

/// Appends the batches of a request, and adds its response to `out`.
pub(super) fn produce(frame: &mut [u8], out: &mut Vec<u8>, append: &mut Append<'_>) -> Result<()> {
    let (mut request, correlation_id) = Reader::after_header(frame, 13..=13)?;
    // No transactional id, acks=all, any timeout, one topic.
    if !matches!(request.take(8)?, [0, 0xff, 0xff, .., 2]) {
        return Err(unsupported(
            "a Produce request other than with acks=all to one topic",
        ));
    }
    let start = begin(out, correlation_id);
    out.push(2);
    out.extend_from_slice(request.take(TOPIC_ID_LEN)?);
    let partitions = request.count()?;
    put_count(out, partitions);
    for _ in 0..partitions {
        let (index, len) = (request.number(4)?, request.count()?);
        let offset = append(index as usize, request.take(len)?)?;
        request.take(1)?;
        // Index, no error, offset, no append time, start offset, no record errors, no message, no tags.
        out.extend_from_slice(&(index << 32).to_be_bytes()[..6]);
        out.extend_from_slice(&offset.to_be_bytes());
        out.extend_from_slice(b"\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\0\0\0\0\0\x01\0\0");
    }
    // Tags, throttle time, tags.
    out.extend_from_slice(&[0; 6]);
    finish(out, start);
    Ok(())
}

/// A fetch of one partition. It never gets a session, so each request names the partition.
pub(super) struct Fetch {
    correlation_id: u32,
    topic_id: [u8; TOPIC_ID_LEN],
    pub(super) partition: usize,
    pub(super) offset: i64,
    /// False with `fetch.max.wait.ms=0`, which `kafka-e2e-latency` sets.
    pub(super) may_wait: bool,
}

impl Fetch {
    /// `None` for the fetch of nothing with which a consumer closes.
    pub(super) fn read(frame: &mut [u8]) -> Result<Option<Self>> {
        let (mut request, correlation_id) = Reader::after_header(frame, 15..=18)?;
        let may_wait = request.number(4)? > 0;
        // Sizes, isolation level and session.
        request.take(17)?;
        let (topics, mut topic_id) = (request.count()?, [0; TOPIC_ID_LEN]);
        if topics == 0 {
            return Ok(None);
        }
        topic_id.copy_from_slice(request.take(TOPIC_ID_LEN)?);
        if (topics, request.count()?) != (1, 1) {
            return Err(unsupported("a fetch of several partitions"));
        }
        let (partition, _leader_epoch) = (request.number(4)? as usize, request.take(4)?);
        Ok(Some(Self {
            correlation_id,
            topic_id,
            partition,
            offset: request.number(8)? as i64,
            may_wait,
        }))
    }

    /// The response for a log that ends at the offset `end`.
    pub(super) fn response(&self, end: i64, batch: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(128 + batch.len());
        begin(&mut out, self.correlation_id);
        // Throttle time, no error, no session, one topic.
        out.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]);
        out.extend_from_slice(&self.topic_id);
        put_count(&mut out, 1);
        out.extend_from_slice(&(self.partition as u32).to_be_bytes());
        out.extend_from_slice(&[0; 2]);
        // High watermark, last stable offset, start offset.
        for offset in [end, end, 0] {
            out.extend_from_slice(&offset.to_be_bytes());
        }
        // No aborted transactions and no preferred replica.
        out.extend_from_slice(&[0, 0xff, 0xff, 0xff, 0xff]);
        put_count(&mut out, batch.len());
        out.extend_from_slice(batch);
        out.extend_from_slice(&[0; 3]);
        finish(&mut out, 0);
        out
    }
}

/// The rest of a request.
struct Reader<'a>(&'a mut [u8]);

impl<'a> Reader<'a> {
    /// The body of a request, and its correlation id.
    fn after_header(frame: &'a mut [u8], versions: RangeInclusive<u64>) -> Result<(Self, u32)> {
        let mut reader = Self(frame);
        reader.take(6)?;
        let version = reader.number(2)?;
        if !versions.contains(&version) {
            return Err(unsupported(&format!(
                "version {version}, only {versions:?}"
            )));
        }
        let (correlation_id, client_id_len) = (reader.number(4)?, reader.number(2)?);
        reader.take(client_id_len as usize + 1)?;
        Ok((reader, correlation_id as u32))
    }

    fn take(&mut self, len: usize) -> Result<&'a mut [u8]> {
        let Some((taken, rest)) = std::mem::take(&mut self.0).split_at_mut_checked(len) else {
            return Err(unsupported("a request that ends early"));
        };
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self, len: usize) -> Result<u64> {
        Ok(self
            .take(len)?
            .iter()
            .fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// The length of a compact array.
    fn count(&mut self) -> Result<usize> {
        let mut value = 0;
        for shift in [0, 7, 14, 21] {
            let byte = self.take(1)?[0];
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value.saturating_sub(1));
            }
        }
        Err(unsupported("so long an array"))
    }
}

/// Adds the header of a response, and returns where it starts.
fn begin(out: &mut Vec<u8>, correlation_id: u32) -> usize {
    let (start, [a, b, c, d]) = (out.len(), correlation_id.to_be_bytes());
    out.extend_from_slice(&[0, 0, 0, 0, a, b, c, d, 0]);
    start
}

/// Sets the length of the response that begins at `start`.
fn finish(out: &mut [u8], start: usize) {
    let len = out.len() - start;
    crate::raw::put_frame_len(&mut out[start..], len);
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    let mut left = count + 1;
    while left >= 0x80 {
        out.push(left as u8 | 0x80);
        left >>= 7;
    }
    out.push(left as u8);
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ottla_protocol::api::{decode_response, encode_request};
    use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use ottla_protocol::messages::{FetchRequest, ProduceRequest};

    use super::*;

    #[test]
    fn a_client_can_read_the_response_to_produce() {
        let data = PartitionProduceData::default()
            .with_index(7)
            .with_records(Some(vec![1; 300].into()));
        let topic = TopicProduceData::default().with_partition_data(vec![data; 2]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_topic_data(vec![topic]);
        let mut frame = encode_request(13, 9, "test", &request).unwrap().to_vec();
        assert_eq!(whole_frame(&frame), Some((frame.len(), PRODUCE)));
        assert_eq!(whole_frame(&frame[..99]), None);
        let mut out = Vec::new();
        produce(&mut frame, &mut out, &mut |index, batch| {
            Ok((index + batch.len()) as i64)
        })
        .unwrap();
        let (id, response) =
            decode_response::<ProduceRequest>(&mut Bytes::from(out).slice(4..), 13).unwrap();
        let second = &response.responses[0].partition_responses[1];
        assert_eq!((id, second.index, second.base_offset), (9, 7, 307));
    }

    #[test]
    fn a_client_can_read_the_response_to_fetch() {
        let partition = FetchPartition::default()
            .with_partition(3)
            .with_fetch_offset(5);
        let request = FetchRequest::default()
            .with_topics(vec![FetchTopic::default().with_partitions(vec![partition])]);
        let fetch =
            Fetch::read(&mut encode_request(17, 9, "test", &request).unwrap().to_vec()).unwrap();
        let fetch = fetch.unwrap();
        assert_eq!((fetch.partition, fetch.offset), (3, 5));
        let out = Bytes::from(fetch.response(6, &[1; 200]));
        let (_, response) = decode_response::<FetchRequest>(&mut out.slice(4..), 17).unwrap();
        let only = &response.responses[0].partitions[0];
        assert_eq!(
            (only.high_watermark, only.records.as_deref()),
            (6, Some(&[1; 200][..]))
        );
    }
}
