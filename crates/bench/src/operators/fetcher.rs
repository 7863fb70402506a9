//! Fetches some partitions from their leader in a fetch session, with the defaults of Apache Kafka's consumer.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::record::batch::{BatchHeader, CRC_START, crc32c};

use crate::client::{Client, check_error_code};
use crate::error::{BenchError, Result};
use crate::request::{FETCH_VERSION, topic_name};

pub(super) struct Fetcher<'a> {
    client: Client,
    topic: &'a str,
    /// The next offset of every partition of the topic.
    positions: &'a [AtomicI64],
    /// Its own partitions, each with the offset that the session has.
    partitions: Vec<(i32, i64)>,
    session: i32,
    epoch: i32,
}

impl<'a> Fetcher<'a> {
    pub(super) fn new(
        client: Client,
        topic: &'a str,
        positions: &'a [AtomicI64],
        partitions: &[i32],
    ) -> Self {
        let partitions = partitions.iter().map(|index| (*index, 0)).collect();
        Self {
            client,
            topic,
            positions,
            partitions,
            session: 0,
            epoch: 0,
        }
    }

    /// Fetches once, and passes each batch to `take`. Fails if one is damaged or not at the next offset.
    pub(super) fn fetch(&mut self, mut take: impl FnMut(&[u8])) -> Result<()> {
        let request = self.request();
        let response = self.client.call(FETCH_VERSION, &request)?;
        check_error_code("Fetch", response.error_code)?;
        self.session = response.session_id;
        self.epoch = if self.session == 0 { 0 } else { self.epoch + 1 };
        for partition in response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            check_error_code("Fetch", partition.error_code)?;
            let index = partition.partition_index;
            let wrong = || {
                BenchError::Server(format!(
                    "{}-{index} has a gap or a damaged batch",
                    self.topic
                ))
            };
            let position = self.positions.get(index as usize).ok_or_else(wrong)?;
            let mut rest = partition.records.as_deref().unwrap_or_default();
            while let Some(header) = BatchHeader::read(rest)
                && let Some((batch, after)) =
                    header.size().and_then(|len| rest.split_at_checked(len))
            {
                let expected = position.swap(header.next_offset().0, Relaxed);
                if header.base_offset().0 != expected || header.crc() != crc32c(&batch[CRC_START..])
                {
                    return Err(wrong());
                }
                take(batch);
                rest = after;
            }
        }
        Ok(())
    }

    fn request(&mut self) -> FetchRequest {
        let mut changed = Vec::new();
        for (index, known) in &mut self.partitions {
            let offset = self.positions[*index as usize].load(Relaxed);
            if std::mem::replace(known, offset) != offset || self.session == 0 {
                changed.push(
                    FetchPartition::default()
                        .with_partition(*index)
                        .with_fetch_offset(offset)
                        .with_partition_max_bytes(1 << 20),
                );
            }
        }
        let topic = (!changed.is_empty()).then(|| {
            FetchTopic::default()
                .with_topic(topic_name(self.topic))
                .with_partitions(changed)
        });
        FetchRequest::default()
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_max_bytes(50 << 20)
            .with_session_id(self.session)
            .with_session_epoch(self.epoch)
            .with_topics(Vec::from_iter(topic))
    }
}
