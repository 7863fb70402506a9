//! The cost of flushing with acks=all, for 1 to 1000 partitions: against a loop of group-committed writes to as many files,
//! and against the same requests with acks=1.
//!
//! With `ottla.flush.on.acks.all=false` acks=all takes the same code path as acks=1, so that side also shows this setting.
//! Each side has its own files and begins without dirty pages, so that none flushes what another one wrote.

use bytes::Bytes;

use crate::batch;
use crate::case::{Case, Measure, Path};
use crate::clock::CpuClock;
use crate::drive::{Conversation, Until, drive};
use crate::error::Result;
use crate::produce::{RESPONSE_LEN, ToBroker, ToRaw};
use crate::raw::{Job, Writing};
use crate::request::Template;
use crate::sample::{Sample, Target};
use crate::testbed::{Testbed, timestamp_ms};

const BATCH_LEN: usize = 16 << 10;
/// Numbers of partitions and of producers. Each producer sends one request at a time, to one partition after the other.
const LOADS: [(usize, usize); 6] = [(1, 2), (1, 4), (1, 16), (16, 16), (64, 16), (1000, 16)];
/// Duration of a measurement in slices. Longer than for others, because disk performance varies more slowly than that
/// of the CPU.
const SLICES: u32 = 5;

const ACKS_ALL: i16 = -1;
const ACKS_LEADER: i16 = 1;

/// One case for each of [`LOADS`].
pub(crate) fn cases<'a>(testbed: &'a Testbed, broker_name: &'static str) -> Result<Vec<Case<'a>>> {
    let batch = batch::sized(BATCH_LEN, timestamp_ms())?;
    LOADS
        .into_iter()
        .filter(|(partitions, _)| !testbed.settings.quick || *partitions <= 64)
        .map(|load @ (partitions, connections)| {
            let broker = |acks| -> Result<Measure<'a>> {
                let name = format!("bench-durability-{partitions}-{connections}-{acks}");
                let (topic, batch) = (testbed.create_topic(&name, partitions)?, batch.clone());
                Ok(Box::new(move || {
                    produce(testbed, &topic, load, &batch, acks)
                }))
            };
            let batch = batch.clone();
            Ok(Case {
                path: Path::Durability,
                label: format!("{broker_name}, {partitions} part., {connections} conn."),
                sides: vec![
                    (
                        "raw group commit",
                        Box::new(move || commit(testbed, load, &batch)),
                    ),
                    ("acks=all", broker(ACKS_ALL)?),
                    ("acks=1", broker(ACKS_LEADER)?),
                ],
                targets: (partitions == 1000)
                    .then_some(Target::ThroughputTimesRaw(0.8))
                    .into_iter()
                    .collect(),
            })
        })
        .collect()
}

fn produce(
    testbed: &Testbed,
    topic: &str,
    (partitions, connections): (usize, usize),
    batch: &Bytes,
    acks: i16,
) -> Result<Sample> {
    let conversations = (0..connections)
        .map(|first| {
            Ok(Box::new(RoundRobinProducer::new(
                testbed, topic, partitions, first, batch, acks,
            )?) as _)
        })
        .collect::<Result<Vec<Box<dyn Conversation>>>>()?;
    measure(testbed, testbed.broker.clock, conversations)
}

fn commit(
    testbed: &Testbed,
    (files, connections): (usize, usize),
    batch: &Bytes,
) -> Result<Sample> {
    let template = Template::produce("bench-durability", 1, batch)?;
    let conversation = |connection| -> Result<Box<dyn Conversation>> {
        let file = |index| {
            testbed
                .scratch
                .join(format!("bench-durability-{files}-{connections}-{index}"))
        };
        let files: Vec<_> = round(connection, files).map(file).collect();
        let job = Job::Commit(Writing {
            frame_len: template.len(),
            batch_len: batch.len(),
            response_len: RESPONSE_LEN,
            reserve: 0,
            batches_at: template.positions_of(batch).repeat(files.len()),
            files,
        });
        Ok(Box::new(ToRaw::one_at_a_time(
            testbed,
            &job,
            template.clone(),
            batch.len(),
        )?))
    };
    let conversations = (0..connections).map(conversation).collect::<Result<_>>()?;
    measure(testbed, testbed.raw.clock, conversations)
}

fn measure(
    testbed: &Testbed,
    clock: CpuClock,
    conversations: Vec<Box<dyn Conversation>>,
) -> Result<Sample> {
    testbed.sync()?;
    drive(
        clock,
        conversations,
        Until::Elapsed(testbed.settings.slice * SLICES),
    )
}

/// The partitions to which a connection writes in turn. Each starts at a different one, and together they reach all.
fn round(connection: usize, partitions: usize) -> impl Iterator<Item = usize> {
    (0..partitions.min(128)).map(move |at| (connection * 61 + at) % partitions)
}

/// A producer that sends each request to the next partition.
struct RoundRobinProducer {
    connection: ToBroker,
    templates: Vec<Template>,
    next: usize,
    batch_len: u64,
}

impl RoundRobinProducer {
    fn new(
        testbed: &Testbed,
        topic: &str,
        partitions: usize,
        first: usize,
        batch: &Bytes,
        acks: i16,
    ) -> Result<Self> {
        let templates = round(first, partitions)
            .map(|index| Template::produce_to(topic, index..index + 1, batch, acks))
            .collect::<Result<Vec<_>>>()?;
        Ok(Self {
            connection: ToBroker::one_at_a_time(testbed, templates[0].clone())?,
            templates,
            next: 0,
            batch_len: batch.len() as u64,
        })
    }
}

impl Conversation for RoundRobinProducer {
    fn turn(&mut self) -> Result<u64> {
        self.next = (self.next + 1) % self.templates.len();
        self.connection.turn_with(&mut self.templates[self.next])?;
        Ok(self.batch_len)
    }

    fn finish(&mut self) -> Result<()> {
        self.connection.finish()
    }
}
