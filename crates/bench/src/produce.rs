//! Produce: Produce requests against a loop that receives the same requests, checks the CRC and writes.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use bytes::Bytes;

use crate::batch;
use crate::case::{Case, Path};
use crate::client::{check_error_code, connect};
use crate::clock::now;
use crate::drive::{Conversation, Until, drive, nanos};
use crate::error::{BenchError, Result};
use crate::frame_reader::FrameReader;
use crate::raw::{self, Job, Writing};
use crate::request::Template;
use crate::sample::{Metric, Sample, Target};
use crate::stream::{Security, Stream};
use crate::testbed::{Testbed, timestamp_ms};

/// Maximum number of requests in flight per connection, as in the Java producer and in librdkafka with idempotence.
pub(crate) const IN_FLIGHT: usize = 5;
/// Bytes that the raw server reserves at a time with `fallocate`.
const RESERVE: usize = 16 << 20;
/// Size of the raw server's response, which is that of a Produce response for one partition.
pub(crate) const RESPONSE_LEN: usize = 64;

/// Counter for unique names of topics and files.
static NEXT: AtomicUsize = AtomicUsize::new(0);

/// Cases with batches of 16 KiB to 1 MiB, to 1 and 6 partitions, over 1 and 4 connections.
pub(crate) fn cases<'a>(testbed: &'a Testbed, broker_name: &'static str) -> Result<Vec<Case<'a>>> {
    let reserves = broker_reserves(testbed)?;
    let mut cases = Vec::new();
    for batch_len in [16 << 10, 64 << 10, 1 << 20] {
        for partitions in [1, 6] {
            for connections in [1, 4] {
                if testbed.settings.quick && partitions * connections > 6 {
                    continue;
                }
                let load = Load::new(testbed, batch_len, partitions, connections)?;
                cases.push(case(testbed, load, reserves, broker_name));
            }
        }
    }
    Ok(cases)
}

fn case<'a>(
    testbed: &'a Testbed,
    load: Load,
    reserves: bool,
    broker_name: &'static str,
) -> Case<'a> {
    let (broker_load, growing_load, reserved_load) = (load.clone(), load.clone(), load.clone());
    let broker = (
        broker_name,
        Box::new(move || broker_load.with_broker(testbed)) as _,
    );
    let growing = (
        "raw growing",
        Box::new(move || growing_load.with_raw(testbed, 0)) as _,
    );
    let reserved = (
        "raw fallocate",
        Box::new(move || reserved_load.with_raw(testbed, RESERVE)) as _,
    );
    let limit = match load.batch.len() {
        65536 => Some(1.4),
        1_048_576 => Some(1.5),
        _ => None,
    };
    Case {
        path: Path::Produce,
        label: label(load.batch.len(), load.partitions, load.connections),
        // The first side must grow its files in the same way as the broker.
        sides: if reserves {
            vec![reserved, broker, growing]
        } else {
            vec![growing, broker, reserved]
        },
        targets: limit.map(Target::TimesRaw).into_iter().collect(),
    }
}

/// The label of a case.
pub(crate) fn label(batch_len: usize, partitions: usize, connections: usize) -> String {
    let kib = batch_len >> 10;
    format!("{kib} KiB batches, {partitions} part., {connections} conn.")
}

/// Whether the broker preallocates disk space, according to the blocks of a segment after writing 4 MiB. It may not do
/// so for smaller ones.
fn broker_reserves(testbed: &Testbed) -> Result<bool> {
    let load = Load::new(testbed, 16 << 10, 1, 1)?;
    let topic = next_name(&load);
    let mut client = testbed.client()?;
    client.create_topic(&topic, 1)?;
    fill(testbed, &topic, 1, &load.batch, 256)?;
    let metadata = testbed
        .segment(&topic, 0)
        .and_then(|path| path.metadata().ok());
    client.delete_topic(&topic)?;
    Ok(metadata.is_some_and(|file| file.blocks() * 512 > file.size() + (64 << 10)))
}

/// Writes `batch` to each partition of `topic`, `rounds` times.
pub(crate) fn fill(
    testbed: &Testbed,
    topic: &str,
    partitions: usize,
    batch: &Bytes,
    rounds: usize,
) -> Result<()> {
    repeat(
        testbed,
        Template::produce(topic, partitions, batch)?,
        rounds,
    )
}

/// Sends a Produce request `rounds` times, and waits for the responses.
pub(crate) fn repeat(testbed: &Testbed, template: Template, rounds: usize) -> Result<()> {
    let mut conversation = ToBroker::with(testbed, template)?;
    for _ in 0..rounds {
        conversation.turn()?;
    }
    conversation.finish()
}

/// The requests of a case.
#[derive(Clone)]
pub(crate) struct Load {
    batch: Bytes,
    partitions: usize,
    connections: usize,
    turns: usize,
    security: Security,
}

impl Load {
    fn new(
        testbed: &Testbed,
        batch_len: usize,
        partitions: usize,
        connections: usize,
    ) -> Result<Self> {
        let batch = batch::sized(batch_len, timestamp_ms())?;
        Ok(Self::of(testbed, batch, partitions, connections))
    }

    /// Sends `batch` to each partition of a new topic, from each of `connections` producers.
    pub(crate) fn of(
        testbed: &Testbed,
        batch: Bytes,
        partitions: usize,
        connections: usize,
    ) -> Self {
        let frame_len = batch.len() * partitions;
        let turns = testbed.settings.produced.div_ceil(frame_len * connections);
        Self {
            batch,
            partitions,
            connections,
            turns,
            security: Security::Plaintext,
        }
    }

    /// The same over TLS.
    pub(crate) fn over_tls(self) -> Self {
        Self {
            security: Security::Tls,
            ..self
        }
    }

    /// The same with this fraction of the batches.
    pub(crate) fn fraction(self, fraction: usize) -> Self {
        Self {
            turns: self.turns.div_ceil(fraction),
            ..self
        }
    }

    /// Record bytes per request.
    fn bytes(&self) -> usize {
        self.batch.len() * self.partitions
    }

    /// Measures the testbed's broker.
    pub(crate) fn with_broker(&self, testbed: &Testbed) -> Result<Sample> {
        let topic = next_name(self);
        let mut client = testbed.client()?;
        client.create_topic(&topic, self.partitions)?;
        let template = Template::produce(&topic, self.partitions, &self.batch)?;
        let conversations = (0..self.connections)
            .map(|_| {
                let stream = testbed.connect(self.security)?;
                Ok(Box::new(ToBroker::new(stream, template.clone(), self.bytes())) as _)
            })
            .collect::<Result<_>>()?;
        testbed.warm_memory(2 * testbed.settings.produced)?;
        let sample = drive(
            testbed.broker.clock,
            conversations,
            Until::Turns(self.turns),
        )?;
        client.delete_topic(&topic)?;
        testbed.await_removal(&topic);
        Ok(sample)
    }

    fn with_raw(&self, testbed: &Testbed, reserve: usize) -> Result<Sample> {
        let name = next_name(self);
        let files: Vec<PathBuf> = (0..self.partitions)
            .map(|partition| testbed.scratch.join(format!("{name}-{partition}")))
            .collect();
        let template = Template::produce(&name, self.partitions, &self.batch)?;
        let job = Job::Produce(Writing {
            frame_len: template.len(),
            batch_len: self.batch.len(),
            response_len: RESPONSE_LEN,
            reserve,
            batches_at: template.positions_of(&self.batch),
            files: files.clone(),
        });
        let conversations = (0..self.connections)
            .map(|_| Ok(Box::new(ToRaw::new(testbed, &job, template.clone(), self.bytes())?) as _))
            .collect::<Result<_>>()?;
        testbed.warm_memory(2 * testbed.settings.produced)?;
        let sample = drive(testbed.raw.clock, conversations, Until::Turns(self.turns));
        for file in files {
            std::fs::remove_file(file).ok();
        }
        sample
    }
}

fn next_name(load: &Load) -> String {
    format!(
        "bench-produce-{}-{}-{}",
        load.batch.len(),
        std::process::id(),
        NEXT.fetch_add(1, Ordering::Relaxed)
    )
}

/// A producer with up to [`IN_FLIGHT`] outstanding requests.
pub(crate) struct ToBroker {
    responses: FrameReader<Stream>,
    template: Template,
    /// Correlation id and send time of each outstanding request.
    outstanding: VecDeque<(i32, Instant)>,
    /// Latencies, ns.
    latencies: Vec<u32>,
    in_flight: usize,
    bytes: u64,
}

impl ToBroker {
    /// Sends `template`, which has `bytes` of records, again and again.
    pub(crate) fn new(stream: Stream, template: Template, bytes: usize) -> Self {
        Self {
            responses: FrameReader::new(stream),
            template,
            outstanding: VecDeque::new(),
            latencies: Vec::new(),
            in_flight: IN_FLIGHT,
            bytes: bytes as u64,
        }
    }

    /// A producer for [`Self::turn_with`].
    pub(crate) fn with(testbed: &Testbed, template: Template) -> Result<Self> {
        let stream = testbed.connect(Security::Plaintext)?;
        Ok(Self::new(stream, template, 0))
    }

    /// A producer with one request at a time, for latency.
    pub(crate) fn one_at_a_time(testbed: &Testbed, template: Template) -> Result<Self> {
        Self::one_at_a_time_to(testbed.broker.address, template)
    }

    /// The same for another broker than the testbed's.
    pub(crate) fn one_at_a_time_to(broker: SocketAddr, template: Template) -> Result<Self> {
        Ok(Self {
            in_flight: 1,
            ..Self::new(Stream::Tcp(connect(broker)?), template, 0)
        })
    }

    /// Sends the request `template` instead of its own, and receives the responses that are due.
    pub(crate) fn turn_with(&mut self, template: &mut Template) -> Result<()> {
        let start = now();
        self.outstanding
            .push_back((template.send(self.responses.socket())?, start));
        if self.outstanding.len() >= self.in_flight {
            self.receive()?;
        }
        Ok(())
    }

    fn receive(&mut self) -> Result<()> {
        let Some((sent, start)) = self.outstanding.pop_front() else {
            return Ok(());
        };
        let got = read_response(&mut self.responses)?;
        self.latencies.push(nanos(start, now()));
        if got == sent {
            Ok(())
        } else {
            Err(BenchError::Malformed(format!(
                "response to request {got} instead of {sent}"
            )))
        }
    }
}

impl Conversation for ToBroker {
    fn turn(&mut self) -> Result<u64> {
        let start = now();
        let sent = self.template.send(self.responses.socket())?;
        self.outstanding.push_back((sent, start));
        if self.outstanding.len() >= self.in_flight {
            self.receive()?;
        }
        Ok(self.bytes)
    }

    fn finish(&mut self) -> Result<()> {
        while !self.outstanding.is_empty() {
            self.receive()?;
        }
        Ok(())
    }

    fn take_latencies(&mut self) -> Option<Vec<u32>> {
        Some(std::mem::take(&mut self.latencies))
    }
}

/// Parses a Produce response of version 9 to 12 and returns its correlation id.
fn read_response(frame: &mut FrameReader<Stream>) -> Result<i32> {
    frame.begin()?;
    let correlation_id = frame.i32()?;
    frame.skip_tags()?;
    for _ in 0..frame.compact_count()? {
        frame.skip_compact()?;
        for _ in 0..frame.compact_count()? {
            frame.i32()?;
            check_error_code("Produce", frame.i16()?)?;
            // Base offset, append time, log start offset.
            frame.skip(24)?;
            for _ in 0..frame.compact_count()? {
                frame.i32()?;
                frame.skip_compact()?;
                frame.skip_tags()?;
            }
            frame.skip_compact()?;
            frame.skip_tags()?;
        }
        frame.skip_tags()?;
    }
    frame.i32()?;
    frame.skip_tags()?;
    frame.finish()?;
    Ok(correlation_id)
}

/// Sends the same requests to the raw server.
pub(crate) struct ToRaw {
    socket: TcpStream,
    responses: FrameReader,
    template: Template,
    outstanding: usize,
    in_flight: usize,
    bytes: u64,
}

impl ToRaw {
    fn new(testbed: &Testbed, job: &Job, template: Template, bytes: usize) -> Result<Self> {
        let socket = connect(testbed.raw.address)?;
        raw::request(&socket, job)?;
        let responses = FrameReader::new(clone(&socket)?);
        Ok(Self {
            socket,
            responses,
            template,
            outstanding: 0,
            in_flight: IN_FLIGHT,
            bytes: bytes as u64,
        })
    }

    /// A client with one request at a time, each with `bytes` of records.
    pub(crate) fn one_at_a_time(
        testbed: &Testbed,
        job: &Job,
        template: Template,
        bytes: usize,
    ) -> Result<Self> {
        Ok(Self {
            in_flight: 1,
            ..Self::new(testbed, job, template, bytes)?
        })
    }

    fn receive(&mut self) -> Result<()> {
        self.outstanding -= 1;
        self.responses.begin()?;
        self.responses.skip_rest()
    }
}

impl Conversation for ToRaw {
    fn turn(&mut self) -> Result<u64> {
        self.template.send(&self.socket)?;
        self.outstanding += 1;
        if self.outstanding >= self.in_flight {
            self.receive()?;
        }
        Ok(self.bytes)
    }

    fn finish(&mut self) -> Result<()> {
        while self.outstanding > 0 {
            self.receive()?;
        }
        Ok(())
    }
}

fn clone(socket: &TcpStream) -> Result<TcpStream> {
    use crate::error::Context;
    socket.try_clone().context("sharing a socket")
}

/// The CPU time limit for the unmodified librdkafka producer, seconds per GiB.
pub(crate) const STOCK_LIMIT: Target = Target::AtMost(Metric::CpuPerGib, 1.0);
