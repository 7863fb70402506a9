//! Startup with existing data: the time until all partitions respond, after a kill and after a clean shutdown.
//!
//! The data directories are created here in Apache Kafka's layout. One has ten thousand partitions. Each log starts
//! with a large batch that is a hole in the file, followed by some real batches, the last of which is after the
//! recovery point. The other has one partition with a segment of 1 GiB and no recovery point. The broker may use all
//! CPUs regardless of `--pin`, because its parallelism is what is measured.

use std::cell::OnceCell;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path as FilePath, PathBuf};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::record::BatchHeader;
use ottla_protocol::record::batch::{HEADER_LEN, crc32c};

use crate::affinity::Placement;
use crate::batch;
use crate::case::{Case, Measure, Path};
use crate::clock::now;
use crate::error::{BenchError, Context, Result};
use crate::sample::{Metric, Sample, Target};
use crate::server::Server;
use crate::testbed::{Settings, timestamp_ms};

/// Partitions per topic. A single request does not create more.
const TOPIC_PARTITIONS: u64 = 1000;
const MIB: u64 = 1 << 20;
/// Size of the batches after the hole.
const BATCH: usize = 4 << 10;
/// Number of batches after the hole. The last one is after the recovery point.
const BATCHES: u64 = 3;
/// Size of the batches in the large segment.
const LARGE_BATCH: usize = 64 << 10;

/// Cases with a new process for every sample. The directory is the same before and after each sample.
pub(crate) fn cases<'a>(
    program: &'a FilePath,
    placement: &Placement,
    scratch: &'a FilePath,
    settings: &Settings,
) -> Vec<Case<'a>> {
    let partitions = if settings.quick { 1000 } else { 10_000 };
    let many = Shape::many(partitions);
    let case = |label: String, shape: Shape, clean: bool, limit: f64| {
        let start = Start::new(program, placement, &scratch.join("recovery"), shape, clean);
        let measure: Measure<'a> = Box::new(move || start.measure());
        Case {
            path: Path::Recovery,
            label,
            sides: vec![("ottla", measure)],
            targets: vec![Target::AtMost(Metric::Millis, limit)],
        }
    };
    let label = |how: &str| format!("{partitions} partitions, 100 GiB, {how}");
    vec![
        case(label("killed"), many, false, 2000.0),
        case(label("stopped cleanly"), many, true, 1000.0),
        case(
            "1 segment of 1 GiB, all of it dirty".into(),
            Shape::Large,
            false,
            1000.0,
        ),
    ]
}

/// The content of the data directory.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    /// Many partitions, each with a batch of `hole` bytes that takes no disk space.
    Many { partitions: u64, hole: u64 },
    /// One partition with a segment of 1 GiB.
    Large,
}

impl Shape {
    /// Partitions with 100 GiB in all.
    pub(crate) fn many(partitions: u64) -> Self {
        Self::Many {
            partitions,
            hole: 100 * 1024 * MIB / partitions,
        }
    }

    fn partitions(self) -> u64 {
        match self {
            Self::Many { partitions, .. } => partitions,
            Self::Large => 1,
        }
    }

    /// The topics with their number of partitions.
    fn topics(self) -> impl Iterator<Item = (String, usize)> {
        let partitions = self.partitions();
        let each = partitions.min(TOPIC_PARTITIONS);
        (0..partitions / each).map(move |number| (topic(number), each as usize))
    }
}

/// The name of a topic in the directories. They are numbered from 0.
pub(crate) fn topic(number: u64) -> String {
    format!("topic{number:03}")
}

/// A data directory on which the broker is started again and again.
pub(crate) struct Start<'a> {
    program: &'a FilePath,
    placement: Placement,
    dir: PathBuf,
    shape: Shape,
    clean: bool,
    prepared: OnceCell<()>,
}

impl<'a> Start<'a> {
    /// The directory's path begins with `prefix`. It is written when it is first needed.
    pub(crate) fn new(
        program: &'a FilePath,
        placement: &Placement,
        prefix: &FilePath,
        shape: Shape,
        clean: bool,
    ) -> Self {
        Self {
            program,
            placement: placement.unpinned(),
            // The baseline has the same cases, and needs directories of its own.
            dir: prefix.with_extension(format!("{}.data", uuid::Uuid::new_v4())),
            shape,
            clean,
            prepared: OnceCell::new(),
        }
    }

    /// Starts the broker. Also returns the time until all partitions responded.
    pub(crate) fn broker(&self, placement: &Placement) -> Result<(Server, Duration)> {
        self.broker_with(placement, self.shape.topics())
    }

    /// Starts the broker. Also returns the time until all partitions of `topics` responded.
    fn broker_with(
        &self,
        placement: &Placement,
        topics: impl IntoIterator<Item = (String, usize)>,
    ) -> Result<(Server, Duration)> {
        if self.prepared.get().is_none() {
            self.prepare()?;
            self.prepared.get_or_init(|| ());
        }
        let start = now();
        let server = Server::broker(self.program, &self.dir, placement)?;
        let mut client = crate::client::Client::connect(server.address)?;
        for (topic, partitions) in topics {
            client.look_up(&topic)?;
            client.await_leaders(&topic, partitions)?;
        }
        Ok((server, now() - start))
    }

    /// Measures a start.
    pub(crate) fn measure(&self) -> Result<Sample> {
        self.sample(self.broker(&self.placement)?)
    }

    /// Measures a start until a client can use the topic that is the last by name.
    pub(crate) fn measure_last_topic(&self) -> Result<Sample> {
        self.sample(self.broker_with(&self.placement, self.shape.topics().last())?)
    }

    fn sample(&self, (server, wall): (Server, Duration)) -> Result<Sample> {
        let sample = server.with_usage(Sample {
            cpu: server.clock.read()?,
            wall,
            requests: 1,
            ..Sample::default()
        })?;
        match self.clean {
            true => drop(server),
            false => server.kill()?,
        }
        Ok(sample)
    }

    /// Lets the broker create the topics, replaces their logs, and removes the marker of the clean shutdown.
    fn prepare(&self) -> Result<()> {
        let server = Server::broker(self.program, &self.dir, &self.placement)?;
        let mut client = crate::client::Client::connect(server.address)?;
        for (topic, partitions) in self.shape.topics() {
            client.create_topic(&topic, partitions)?;
        }
        drop(server);
        let mut recovery_points = format!("0\n{}\n", self.shape.partitions());
        for (topic, partitions) in self.shape.topics() {
            for partition in 0..partitions {
                let dir = self.dir.join(format!("{topic}-{partition}"));
                let recovery_point = match self.shape {
                    Shape::Many { hole, .. } => sparse_log(&dir, hole)?,
                    Shape::Large => large_log(&dir)?,
                };
                recovery_points += &format!("{topic} {partition} {recovery_point}\n");
            }
        }
        write(
            &self.dir.join("recovery-point-offset-checkpoint"),
            recovery_points.as_bytes(),
        )?;
        let marker = self.dir.join(".kafka_cleanshutdown");
        fs::remove_file(&marker).context("removing the clean shutdown marker")?;
        if self.clean {
            drop(Server::broker(self.program, &self.dir, &self.placement)?);
        }
        Ok(())
    }
}

/// Writes a hole followed by real batches. Returns the recovery point, which does not cover the last batch.
fn sparse_log(dir: &FilePath, hole: u64) -> Result<i64> {
    let file = new_log(dir)?;
    let first = hole_batch(hole)?;
    put(&file, &first, 0)?;
    let (mut position, mut next) = (hole, 1);
    let (mut index, mut recovery_point) = (Vec::new(), 0);
    for number in 0..BATCHES {
        recovery_point = next;
        let last = put_batch(&file, BATCH, position, next)?;
        if number + 1 < BATCHES {
            index.extend_from_slice(&(last as i32).to_be_bytes());
            index.extend_from_slice(&(position as i32).to_be_bytes());
        }
        position += BATCH as u64;
        next = last + 1;
    }
    write(&dir.join("00000000000000000000.index"), &index)?;
    let mut snapshot = vec![0, 1];
    snapshot.extend_from_slice(&crc32c(&[0; 4]).to_be_bytes());
    snapshot.extend_from_slice(&[0; 4]);
    write(
        &dir.join(format!("{recovery_point:020}.snapshot")),
        &snapshot,
    )?;
    Ok(recovery_point)
}

/// Writes as many batches as fit into 1 GiB.
fn large_log(dir: &FilePath) -> Result<i64> {
    let file = new_log(dir)?;
    let mut next = 0;
    for number in 0..(1 << 30) / LARGE_BATCH as u64 - 1 {
        next = put_batch(&file, LARGE_BATCH, number * LARGE_BATCH as u64, next)? + 1;
    }
    Ok(0)
}

/// Replaces the empty log of a new topic, and removes its producer snapshots.
fn new_log(dir: &FilePath) -> Result<File> {
    let listing = || format!("listing {}", dir.display());
    for entry in fs::read_dir(dir).context(listing())? {
        let path = entry.context(listing())?.path();
        if path.extension().is_some_and(|kind| kind == "snapshot") {
            fs::remove_file(&path).context("removing a snapshot")?;
        }
    }
    write(&dir.join("leader-epoch-checkpoint"), b"0\n1\n0 0\n")?;
    let path = dir.join("00000000000000000000.log");
    File::create(&path).context(format!("creating {}", path.display()))
}

/// Writes a batch of `size` bytes and returns the offset of its last record.
fn put_batch(file: &File, size: usize, position: u64, base: i64) -> Result<i64> {
    let batch = batch::of_size(size, timestamp_ms()).ok_or_else(invalid_batch)?;
    let batch = with_base_offset(&batch, base)?;
    put(file, &batch, position)?;
    let header = BatchHeader::read(&batch).ok_or_else(invalid_batch)?;
    Ok(header.last_offset().0)
}

/// The header of a batch of `size` bytes. Its content is zeros that are not written, so they are a hole in the file.
fn hole_batch(size: u64) -> Result<Bytes> {
    let whole = batch::of_one_record(0, timestamp_ms()).ok_or_else(invalid_batch)?;
    let mut head = BytesMut::from(&whole[..HEADER_LEN]);
    let len = i32::try_from(size - 12).map_err(|_| invalid_batch())?;
    head[8..12].copy_from_slice(&len.to_be_bytes());
    with_base_offset(&head, 0)
}

fn with_base_offset(batch: &[u8], base: i64) -> Result<Bytes> {
    let mut header = BatchHeader::read(batch).ok_or_else(invalid_batch)?;
    header.set_base_offset(Offset(base));
    header.set_leader_epoch(LeaderEpoch(0));
    let mut with_base_offset = BytesMut::from(batch);
    with_base_offset[..HEADER_LEN].copy_from_slice(header.as_bytes());
    Ok(with_base_offset.freeze())
}

fn put(file: &File, bytes: &[u8], at: u64) -> Result<()> {
    file.write_all_at(bytes, at).context("writing a log")
}

fn write(path: &FilePath, bytes: &[u8]) -> Result<()> {
    fs::write(path, bytes).context(format!("writing {}", path.display()))
}

fn invalid_batch() -> BenchError {
    BenchError::Malformed("cannot create the batch".into())
}
