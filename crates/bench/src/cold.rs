//! Measures a consumer at the end of a topic, alone and while another consumer reads a topic from the beginning from
//! disk.
//!
//! The latency is the time from sending a record until the waiting Fetch request returns it. Also measures how much of
//! both files is in the page cache afterwards (with `fincore(1)`; 0 if that is missing). The topic that is read from
//! the beginning is dropped from the page cache first.

use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path as FilePath, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::record::BatchHeader;

use crate::batch;
use crate::case::{Case, Path};
use crate::client::connect;
use crate::clock::now;
use crate::drive::nanos;
use crate::error::{BenchError, Context, Result};
use crate::frame_reader::FrameReader;
use crate::produce::fill;
use crate::request::Template;
use crate::sample::{Metric, Sample, Target};
use crate::stats::percentile;
use crate::testbed::{Testbed, timestamp_ms};

/// Size of batches and fetches for the topic that is read from the beginning.
const COLD_BATCH: usize = 1 << 20;
/// Recently written data, which a broker may assume to be in the page cache. It is not read.
const RECENT: usize = 64 << 20;
/// Size of a record's value in the topic that is read at the end.
const VALUE_LEN: usize = 100;
/// Time between two records.
const PAUSE: Duration = Duration::from_millis(1);

/// The two topics.
pub(crate) struct Topics {
    hot: Tail,
    cold: String,
    cold_batch: Bytes,
    cold_batches: usize,
    hot_file: PathBuf,
    cold_file: PathBuf,
}

impl Topics {
    /// Creates both topics and fills the one that is read from the beginning.
    pub(crate) fn create(testbed: &Testbed) -> Result<Option<Self>> {
        let hot = Tail::create(testbed)?;
        let cold = testbed.create_topic("bench-backfill", 1)?;
        let files = testbed
            .segment(&hot.topic, 0)
            .zip(testbed.segment(&cold, 0));
        let Some((hot_file, cold_file)) = files else {
            return Ok(None);
        };
        let cold_batch = batch::of_size(COLD_BATCH, timestamp_ms()).ok_or_else(unexpected)?;
        let stored = 2 * testbed.settings.stored;
        fill(
            testbed,
            &cold,
            1,
            &cold_batch,
            (stored + RECENT) / COLD_BATCH,
        )?;
        Ok(Some(Self {
            hot,
            cold,
            cold_batch,
            cold_batches: stored / COLD_BATCH,
            hot_file,
            cold_file,
        }))
    }
}

/// The consumer alone, and during the backfill.
pub(crate) fn cases<'a>(testbed: &'a Testbed, topics: &'a Topics) -> Vec<Case<'a>> {
    vec![Case {
        path: Path::Cold,
        label: format!(
            "tail during a backfill of {} MiB",
            (topics.cold_batches * COLD_BATCH) >> 20
        ),
        sides: vec![
            (
                "tail alone",
                Box::new(move || measure(testbed, topics, false)),
            ),
            (
                "with backfill",
                Box::new(move || measure(testbed, topics, true)),
            ),
        ],
        targets: vec![
            Target::AtMost(Metric::P99, 10_000.0),
            Target::AtMost(Metric::HotEvicted, 0.0),
        ],
    }]
}

fn measure(testbed: &Testbed, topics: &Topics, with_backfill: bool) -> Result<Sample> {
    evict(&topics.cold_file)?;
    let hot_before = resident(&topics.hot_file);
    let address = testbed.broker.address;
    let backfill = || backfill(Peer::connect(address)?, topics);
    let sample = (topics.hot).measure(testbed, with_backfill.then_some(&backfill))?;
    let percentage = |file: &FilePath, bytes: u64| {
        let len = file.metadata().map_or(0, |metadata| metadata.len());
        100.0 * bytes as f64 / len.max(1) as f64
    };
    let cold = resident(&topics.cold_file);
    let hot_lost = hot_before.saturating_sub(resident(&topics.hot_file));
    Ok(Sample {
        hot_evicted: percentage(&topics.hot_file, hot_lost),
        cold_resident: percentage(&topics.cold_file, cold),
        ..sample
    })
}

/// The topic that is read at its end.
pub(crate) struct Tail {
    topic: String,
    next_offset: AtomicU64,
}

impl Tail {
    /// Creates the topic.
    pub(crate) fn create(testbed: &Testbed) -> Result<Self> {
        Ok(Self {
            topic: testbed.create_topic("bench-tail", 1)?,
            next_offset: AtomicU64::new(0),
        })
    }

    /// Measures the latency for a fixed time, or as long as `backfill` takes, which returns the bytes that it has read.
    pub(crate) fn measure(
        &self,
        testbed: &Testbed,
        backfill: Option<&(dyn Fn() -> Result<usize> + Sync)>,
    ) -> Result<Sample> {
        let (cpu, start) = (testbed.broker.clock.read()?, now());
        let (mut latencies, bytes) = std::thread::scope(|scope| {
            let backfill = backfill.map(|work| scope.spawn(work));
            let latencies = self.latencies(testbed, &|| match &backfill {
                Some(thread) => thread.is_finished(),
                None => now() - start >= 5 * testbed.settings.slice,
            });
            let bytes = backfill.map_or(Ok(0), |thread| thread.join().map_err(|_| unexpected())?);
            Ok::<_, BenchError>((latencies?, bytes?))
        })?;
        Ok(Sample {
            cpu: testbed.broker.clock.read()?.saturating_sub(cpu),
            wall: now() - start,
            bytes: bytes as u64,
            requests: latencies.len() as u64,
            p50: percentile(&mut latencies, 50),
            p99: percentile(&mut latencies, 99),
            ..Sample::default()
        })
    }

    /// Sends one record after the other, each while a Fetch request waits for it.
    fn latencies(&self, testbed: &Testbed, is_done: &dyn Fn() -> bool) -> Result<Vec<u32>> {
        let record = batch::of_one_record(VALUE_LEN, timestamp_ms()).ok_or_else(unexpected)?;
        let mut produce = Template::produce(&self.topic, 1, &record)?;
        let mut fetch = Template::fetch(&self.topic, 1, COLD_BATCH)?;
        let address = testbed.broker.address;
        let (mut producer, mut consumer) = (Peer::connect(address)?, Peer::connect(address)?);
        let mut latencies = Vec::new();
        while latencies.is_empty() || !is_done() {
            let next = self.next_offset.fetch_add(1, Ordering::Relaxed);
            fetch.set_offset(0, next as i64);
            fetch.send(&consumer.socket)?;
            std::thread::sleep(PAUSE);
            let sent = now();
            produce.send(&producer.socket)?;
            consumer.receive()?;
            latencies.push(nanos(sent, now()));
            producer.receive()?;
        }
        Ok(latencies)
    }
}

/// Reads the whole topic once, from the beginning.
fn backfill(mut peer: Peer, topics: &Topics) -> Result<usize> {
    let mut fetch = Template::fetch(&topics.cold, 1, COLD_BATCH)?;
    let records = BatchHeader::read(&topics.cold_batch).map_or(0, |header| header.records_count());
    for number in 0..topics.cold_batches {
        fetch.set_offset(0, number as i64 * i64::from(records));
        fetch.send(&peer.socket)?;
        let len = peer.receive()?;
        if len < COLD_BATCH {
            return Err(BenchError::Malformed(format!(
                "a fetch of 1 MiB returned {len} bytes"
            )));
        }
    }
    Ok(topics.cold_batches * COLD_BATCH)
}

/// A connection that does not parse responses.
struct Peer {
    socket: TcpStream,
    frames: FrameReader,
}

impl Peer {
    fn connect(address: SocketAddr) -> Result<Self> {
        let socket = connect(address)?;
        let clone = socket.try_clone().context("sharing a socket")?;
        Ok(Self {
            socket,
            frames: FrameReader::new(clone),
        })
    }

    /// The size of the next response.
    fn receive(&mut self) -> Result<usize> {
        let len = self.frames.begin()?;
        self.frames.skip_rest()?;
        Ok(len)
    }
}

/// Drops a file from the page cache. Syncs it first, because only data on disk can be dropped.
pub(crate) fn evict(path: &FilePath) -> Result<()> {
    let file = File::open(path).context(format!("opening {}", path.display()))?;
    file.sync_data().context("syncing a segment")?;
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)
        .map_err(std::io::Error::from)
        .context("dropping a segment from the page cache")
}

/// Bytes of a file in the page cache; 0 if unknown.
fn resident(path: &FilePath) -> u64 {
    let mut command = Command::new("fincore");
    let output = command
        .args(["--bytes", "--noheadings", "--output", "RES"])
        .arg(path)
        .output();
    let text = output.map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&text).trim().parse().unwrap_or(0)
}

fn unexpected() -> BenchError {
    BenchError::Usage("cannot create a batch of that size, or a client panicked".into())
}
