//! Fetchers with real partitions, against a source in memory.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::topic_name;
use ottla_config::mirror_topic::{ORIGIN, SOURCE};
use ottla_partition::Partition;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::{FetchRequest, FetchResponse, ListOffsetsResponse};
use ottla_protocol::record::ValidBatch;
use ottla_runtime::clock::{Clock, ManualClock};
use ottla_storage::fs::read_up_to;
use uuid::Uuid;

use super::fetcher::{Assigned, Fetcher};
use super::progress::{Condition, LedPartition};

mod scenarios;
mod simulation;

const AS_MIRROR: [(&str, &str); 2] = [(SOURCE, "old"), (ORIGIN, "cluster::0")];

/// What a consumer sees of partition 0 of the topic `t`.
#[derive(Clone, Default)]
struct Visible {
    start: i64,
    end: i64,
    batches: Vec<ValidBatch>,
}

impl Visible {
    fn from_partition(partition: &Partition) -> Self {
        let offsets = partition.offsets();
        let (mut next, mut batches) = (offsets.log_start, Vec::new());
        while next < offsets.high_watermark {
            let slice = partition
                .reader()
                .read(next, offsets.high_watermark, 1, true)
                .unwrap();
            let mut bytes = vec![0; slice.len as usize];
            read_up_to(&*slice.ranges[0].file, &mut bytes, slice.ranges[0].position).unwrap();
            batches.push(ValidBatch::from_trusted_bytes(bytes.into()).unwrap());
            next = batches.last().unwrap().header().next_offset();
        }
        Self {
            start: offsets.log_start.0,
            end: offsets.high_watermark.0,
            batches,
        }
    }

    fn records(&self) -> Vec<(Offset, Timestamp, Bytes)> {
        self.batches
            .iter()
            .map(|it| {
                (
                    it.header().base_offset(),
                    it.header().max_timestamp(),
                    it.body().clone(),
                )
            })
            .collect()
    }

    /// Like a broker, it cuts the response within a batch.
    fn fetch(&self, request: &FetchRequest) -> PartitionData {
        let from = request.topics[0].partitions[0].fetch_offset;
        if !(self.start..=self.end).contains(&from) {
            return failed(ResponseError::OffsetOutOfRange);
        }
        let mut wanted = self
            .batches
            .iter()
            .filter(|it| it.header().last_offset().0 >= from)
            .peekable();
        let limit = wanted
            .peek()
            .map_or(0, |first| first.size())
            .max(request.max_bytes as usize);
        let records = wanted.flat_map(ValidBatch::to_bytes).take(limit).collect();
        PartitionData::default()
            .with_log_start_offset(self.start)
            .with_high_watermark(self.end)
            .with_records(Some(records))
    }
}

fn failed(error: ResponseError) -> PartitionData {
    PartitionData::default().with_error_code(error.code())
}

/// The leader of a mirror's partition.
struct Leader {
    led: Arc<LedPartition>,
    fetcher: Fetcher,
    clock: Arc<ManualClock>,
}

impl Leader {
    fn new(partition: &Arc<Partition>, clock: &Arc<ManualClock>) -> Self {
        let mirror = partition.rules().mirror.clone().unwrap();
        let led = Arc::new(LedPartition::new(
            partition,
            &mirror,
            &Arc::default(),
            clock.now(),
        ));
        let mut leader = Self {
            led,
            fetcher: Fetcher::new(clock.clone(), true),
            clock: clock.clone(),
        };
        leader.follow(LeaderEpoch(0));
        leader
    }

    fn follow(&mut self, source_epoch: LeaderEpoch) {
        self.fetcher.assign(&[Assigned {
            led: Arc::clone(&self.led),
            source_id: Uuid::nil(),
            source_epoch,
        }]);
    }

    fn ask(&mut self, source: &Visible) -> Option<PartitionData> {
        self.clock.advance(Duration::from_secs(1));
        if self.fetcher.range_requests().is_some() {
            self.fetcher
                .handle_ranges([source.start, source.end].map(|offset| {
                    let partitions =
                        vec![ListOffsetsPartitionResponse::default().with_offset(offset)];
                    ListOffsetsResponse::default().with_topics(vec![
                        ListOffsetsTopicResponse::default()
                            .with_name(topic_name("t"))
                            .with_partitions(partitions),
                    ])
                }));
        }
        Some(source.fetch(&self.fetcher.next_request(200)?))
    }

    fn receive(&mut self, data: PartitionData) {
        let topic = FetchableTopicResponse::default()
            .with_topic(topic_name("t"))
            .with_partitions(vec![data]);
        self.fetcher
            .handle(&FetchResponse::default().with_responses(vec![topic]))
            .unwrap();
    }

    /// Runs for longer than any pause.
    fn copy(&mut self, source: &Visible) -> Condition {
        for _ in 0..60 {
            if let Some(data) = self.ask(source) {
                self.receive(data);
            }
            self.led.partition.run_flushes();
            let start = self.led.progress().start;
            self.led
                .partition
                .follow_log_start(start, self.led.leader_epoch);
        }
        self.led.progress().condition.clone()
    }
}
