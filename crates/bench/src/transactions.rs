//! The cost of idempotence and transactions: the same batches from plain, idempotent and transactional producers with
//! acks=all, and the same fetches with both isolation levels.
//!
//! Transactions of 16 MiB correspond to a producer with 160 MB/s that commits ten times per second, as in Kafka
//! Streams.

use std::cell::OnceCell;
use std::net::TcpStream;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use ottla_protocol::messages::{
    EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, TransactionalId,
};
use ottla_protocol::record::batch::{BatchHeader, HEADER_LEN};

use crate::batch;
use crate::case::{Case, Measure, Path};
use crate::client::{Client, check_error_code, connect};
use crate::drive::{Conversation, Until, drive};
use crate::error::{BenchError, Context, Result};
use crate::fetch_response;
use crate::frame_reader::FrameReader;
use crate::produce::ToBroker;
use crate::request::Template;
use crate::sample::{Sample, Target};
use crate::testbed::{Testbed, timestamp_ms};

const PRODUCE_LIMIT: Target = Target::TimesRaw(1.10);
const CONSUME_LIMIT: Target = Target::TimesRaw(1.05);
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;
/// How much smaller batches are than their nominal size. Batches of exactly 16 KiB would be aligned to pages of the log
/// file until the first transaction marker shifts them. Then only the plain side would avoid pages that two batches
/// share, which have to be looked up in the page cache again and are written by both flushes.
const SIZE_DIFFERENCE: usize = 100;
/// Size of the transactions to which the target applies.
const TARGET_SIZE: usize = 16 << 20;
/// Error codes after which clients retry: COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR,
/// CONCURRENT_TRANSACTIONS.
pub(crate) const RETRIABLE: [i16; 4] = [14, 15, 16, 51];

/// Counter for unique names of topics and transactional ids.
static NEXT: AtomicUsize = AtomicUsize::new(0);

/// The kind of producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guarantee {
    Plain,
    Idempotent,
    /// Transactions of `size` bytes. Every `aborts`-th one is aborted; none if 0.
    Transactional {
        size: usize,
        aborts: usize,
    },
}

/// Cases with batches of 16 KiB to 1 MiB, for three kinds of producers and both isolation levels.
pub(crate) fn cases<'a>(testbed: &'a Testbed) -> Result<Vec<Case<'a>>> {
    let mut cases = Vec::new();
    for batch_len in [16 << 10, 64 << 10, 1 << 20] {
        cases.push(produce_case(testbed, batch_len, Guarantee::Idempotent)?);
        for size in [1 << 20, TARGET_SIZE] {
            let guarantee = Guarantee::Transactional { size, aborts: 0 };
            cases.push(produce_case(testbed, batch_len, guarantee)?);
        }
    }
    for (batch_len, aborts) in [(16 << 10, 0), (64 << 10, 0), (64 << 10, 4), (1 << 20, 0)] {
        cases.push(consume_case(testbed, batch_len, aborts));
    }
    Ok(cases)
}

/// A batch of nearly `len` bytes, as real producers create them.
fn batch_of(len: usize) -> Result<Bytes> {
    let batch = batch::of_size(len - SIZE_DIFFERENCE, timestamp_ms());
    batch.ok_or_else(|| BenchError::Usage(format!("no batch has {len} bytes")))
}

fn produce_case<'a>(
    testbed: &'a Testbed,
    batch_len: usize,
    guarantee: Guarantee,
) -> Result<Case<'a>> {
    let batch = batch_of(batch_len)?;
    let plain = batch.clone();
    let kib = batch_len >> 10;
    let (name, how, targets) = match guarantee {
        Guarantee::Transactional { size, .. } => (
            "transactional",
            format!("transactions of {} MiB", size >> 20),
            (size == TARGET_SIZE).then_some(PRODUCE_LIMIT),
        ),
        _ => ("idempotent", "idempotence".into(), Some(PRODUCE_LIMIT)),
    };
    Ok(Case {
        path: Path::Transactions,
        label: format!("produce, {kib} KiB batches, {how}"),
        sides: vec![
            (
                "plain",
                Box::new(move || produce(testbed, &plain, Guarantee::Plain)) as _,
            ),
            (
                name,
                Box::new(move || produce(testbed, &batch, guarantee)) as _,
            ),
        ],
        targets: targets.into_iter().collect(),
    })
}

fn consume_case<'a>(testbed: &'a Testbed, batch_len: usize, aborts: usize) -> Case<'a> {
    // Both sides read the same topic, which the first one writes.
    let topic = Rc::new(OnceCell::new());
    let side = |isolation| -> Measure<'a> {
        let topic = Rc::clone(&topic);
        Box::new(move || {
            if topic.get().is_none() {
                topic
                    .set(write_transactions(testbed, batch_len, aborts)?)
                    .ok();
            }
            let topic = topic.get().expect("invariant: it has just been set");
            let consumer = Consumer::new(testbed, topic, batch_len, isolation)?;
            let until = Until::Elapsed(testbed.settings.slice);
            drive(testbed.broker.clock, vec![Box::new(consumer)], until)
        })
    };
    let aborted = match aborts {
        0 => String::new(),
        every => format!(", every {every}th transaction aborted"),
    };
    Case {
        path: Path::Transactions,
        label: format!("consume, {} KiB fetches{aborted}", batch_len >> 10),
        sides: vec![
            ("read_uncommitted", side(READ_UNCOMMITTED)),
            ("read_committed", side(READ_COMMITTED)),
        ],
        targets: vec![CONSUME_LIMIT],
    }
}

/// Fills a topic with transactions and returns its name.
fn write_transactions(testbed: &Testbed, batch_len: usize, aborts: usize) -> Result<String> {
    let topic = testbed.create_topic(&format!("bench-committed-{batch_len}-{aborts}"), 1)?;
    let guarantee = Guarantee::Transactional {
        size: TARGET_SIZE,
        aborts,
    };
    let mut producer = Producer::new(testbed, &topic, &batch_of(batch_len)?, guarantee)?;
    for _ in 0..testbed.settings.stored / batch_len {
        producer.turn()?;
    }
    producer.finish()?;
    Ok(topic)
}

fn next_name(what: &str) -> String {
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    format!("bench-{what}-{}-{number}", std::process::id())
}

fn produce(testbed: &Testbed, batch: &Bytes, guarantee: Guarantee) -> Result<Sample> {
    let topic = next_name("transactions");
    let mut client = testbed.client()?;
    client.create_topic(&topic, 1)?;
    let producer = Producer::new(testbed, &topic, batch, guarantee)?;
    let turns = testbed.settings.produced / batch.len();
    let sample = drive(
        testbed.broker.clock,
        vec![Box::new(producer)],
        Until::Turns(turns),
    )?;
    client.delete_topic(&topic)?;
    testbed.await_removal(&topic);
    Ok(sample)
}

/// A producer for one partition with up to five requests in flight.
struct Producer {
    connection: ToBroker,
    template: Template,
    batch_len: usize,
    records: i32,
    guarantee: Guarantee,
    coordinator: Client,
    identity: Identity,
    written: usize,
    transactions: usize,
}

/// The producer fields for the next batch.
struct Identity {
    transactional_id: TransactionalId,
    producer_id: i64,
    epoch: i16,
    sequence: i32,
}

impl Producer {
    fn new(testbed: &Testbed, topic: &str, batch: &Bytes, guarantee: Guarantee) -> Result<Self> {
        let mut coordinator = testbed.client()?;
        let transactional_id = TransactionalId(next_name("id").into());
        let is_transactional = matches!(guarantee, Guarantee::Transactional { .. });
        let own_id = is_transactional.then(|| transactional_id.clone());
        let (producer_id, epoch) = match guarantee {
            Guarantee::Plain => (-1, -1),
            _ => init_producer_id(&mut coordinator, own_id.as_ref())?,
        };
        let template = Template::produce_as(topic, batch, own_id)?;
        let header = BatchHeader::read(batch);
        Ok(Self {
            connection: ToBroker::with(testbed, template.clone())?,
            template,
            batch_len: batch.len(),
            records: header.map_or(0, |header| header.records_count()),
            guarantee,
            coordinator,
            identity: Identity {
                transactional_id,
                producer_id,
                epoch,
                sequence: if producer_id < 0 { -1 } else { 0 },
            },
            written: 0,
            transactions: 0,
        })
    }

    fn end_transaction(&mut self, aborts: usize) -> Result<()> {
        self.connection.finish()?;
        self.transactions += 1;
        let commits = aborts == 0 || !self.transactions.is_multiple_of(aborts);
        let request = EndTxnRequest::default()
            .with_transactional_id(self.identity.transactional_id.clone())
            .with_producer_id(self.identity.producer_id.into())
            .with_producer_epoch(self.identity.epoch)
            .with_committed(commits);
        let ended = loop {
            let response = self.coordinator.call(5, &request)?;
            if !RETRIABLE.contains(&response.error_code) {
                break response;
            }
        };
        check_error_code("EndTxn", ended.error_code)?;
        self.identity.producer_id = ended.producer_id.0;
        self.identity.epoch = ended.producer_epoch;
        self.identity.sequence = 0;
        self.written = 0;
        Ok(())
    }
}

impl Conversation for Producer {
    fn turn(&mut self) -> Result<u64> {
        let is_transactional = matches!(self.guarantee, Guarantee::Transactional { .. });
        let Identity {
            producer_id,
            epoch,
            sequence,
            ..
        } = self.identity;
        // Plain batches also get a new CRC, because the rate at which batches arrive affects how many share a flush.
        self.template
            .set_producer(is_transactional, producer_id, epoch, sequence);
        if self.guarantee != Guarantee::Plain {
            self.identity.sequence += self.records;
        }
        self.connection.turn_with(&mut self.template)?;
        self.written += self.batch_len;
        match self.guarantee {
            Guarantee::Transactional { size, aborts } if self.written >= size => {
                self.end_transaction(aborts)?;
            }
            _ => {}
        }
        Ok(self.batch_len as u64)
    }

    fn finish(&mut self) -> Result<()> {
        self.connection.finish()?;
        match self.guarantee {
            Guarantee::Transactional { aborts, .. } if self.written > 0 => {
                self.end_transaction(aborts)
            }
            _ => Ok(()),
        }
    }
}

/// A new producer id and its epoch.
pub(crate) fn init_producer_id(
    client: &mut Client,
    id: Option<&TransactionalId>,
) -> Result<(i64, i16)> {
    if let Some(id) = id {
        let find = FindCoordinatorRequest::default()
            .with_key_type(1)
            .with_coordinator_keys(vec![id.0.clone()]);
        client.call(4, &find)?;
    }
    let request = InitProducerIdRequest::default()
        .with_transactional_id(id.cloned())
        .with_transaction_timeout_ms(60_000)
        .with_producer_id((-1).into())
        .with_producer_epoch(-1);
    loop {
        let response = client.call(4, &request)?;
        if RETRIABLE.contains(&response.error_code) {
            std::thread::sleep(std::time::Duration::from_millis(5));
            continue;
        }
        check_error_code("InitProducerId", response.error_code)?;
        return Ok((response.producer_id.0, response.producer_epoch));
    }
}

/// A consumer of one partition, which starts again at the end.
struct Consumer {
    socket: TcpStream,
    responses: FrameReader,
    template: Template,
    offset: i64,
}

impl Consumer {
    fn new(testbed: &Testbed, topic: &str, fetch_len: usize, isolation: i8) -> Result<Self> {
        let socket = connect(testbed.broker.address)?;
        let responses = FrameReader::new(socket.try_clone().context("sharing a socket")?);
        Ok(Self {
            socket,
            responses,
            template: Template::fetch_isolated(topic, 1, fetch_len, isolation)?,
            offset: 0,
        })
    }

    /// Parses a Fetch response of version 12 for one partition. Returns the size of the complete batches.
    fn read_response(&mut self, correlation_id: i32) -> Result<u64> {
        let frame = &mut self.responses;
        fetch_response::begin(frame, correlation_id)?;
        // One topic with its name, and one partition.
        frame.compact_count()?;
        frame.skip_compact()?;
        frame.compact_count()?;
        let (_, mut left) = fetch_response::begin_partition(frame)?;
        let mut bytes = 0;
        while left >= HEADER_LEN {
            let header = BatchHeader::read(frame.peek(HEADER_LEN)?);
            let Some((size, next)) =
                header.and_then(|header| Some((header.size()?, header.next_offset().0)))
            else {
                return Err(BenchError::Malformed(
                    "invalid batch header in the records".into(),
                ));
            };
            if size > left {
                break;
            }
            frame.skip(size)?;
            left -= size;
            bytes += size as u64;
            self.offset = next;
        }
        if bytes == 0 {
            self.offset = 0;
        }
        frame.skip_rest()?;
        Ok(bytes)
    }
}

impl Conversation for Consumer {
    fn turn(&mut self) -> Result<u64> {
        self.template.set_offset(0, self.offset);
        let correlation_id = self.template.send(&self.socket)?;
        self.read_response(correlation_id)
    }
}
