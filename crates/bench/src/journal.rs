//! acks=all to many partitions at once, against the bare system calls of a journal: a write to each partition's file,
//! and one direct, synchronous write of all batches into a file that was written before.
//!
//! The bare loop runs in this process and has no socket. Each side ends with a sync of the file system, which counts,
//! so that none leaves work behind.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path as FilePath;

use bytes::Bytes;
use nix::fcntl::OFlag;
use nix::unistd::Pid;

use crate::batch;
use crate::case::{Case, Measure, Path};
use crate::clock::{CpuClock, now};
use crate::drive::{Conversation, Until, drive};
use crate::error::{Context, Result};
use crate::produce::ToBroker;
use crate::request::Template;
use crate::sample::{Sample, Target};
use crate::testbed::{Configs, Testbed, timestamp_ms};
use crate::versus::{FLUSHING, KAFKA_FLUSHING};

/// Size of the bare loop's journal.
const JOURNAL_LEN: usize = 64 << 20;
/// Alignment of direct writes.
const BLOCK: usize = 4096;
/// Duration of a measurement in slices.
const SLICES: u32 = 5;
const ACKS_ALL: i16 = -1;

/// What is written in a round, which is one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Round {
    partitions: usize,
    /// Number of partitions that get a batch.
    batches: usize,
    batch_len: usize,
}

/// All rounds, in the order of the table.
pub(crate) fn rounds() -> impl Iterator<Item = Round> {
    let shapes = [(24, 24), (1000, 80)].into_iter();
    shapes.flat_map(|(partitions, batches)| {
        [1 << 10, 16 << 10].map(|batch_len| Round {
            partitions,
            batches,
            batch_len,
        })
    })
}

/// The cases; with `kafka`, that is a third side, which flushes each batch.
pub(crate) fn cases<'a>(
    testbed: &'a Testbed,
    broker_name: &'static str,
    kafka: Option<&'a Testbed>,
) -> Result<Vec<Case<'a>>> {
    let case = |round: Round| {
        let batch = batch::sized(round.batch_len, timestamp_ms())?;
        let broker = |testbed: &'a Testbed, configs: Configs| -> Measure<'a> {
            let batch = batch.clone();
            Box::new(move || {
                let produce = |topic: &str| {
                    testbed.warm_memory(testbed.settings.produced)?;
                    round.produce(testbed, topic, &batch)
                };
                testbed.with_topic(round.partitions, configs, &produce)
            })
        };
        let bytes = batch.clone();
        let bare: Measure<'a> = Box::new(move || round.bare(testbed, &bytes));
        let mut sides = vec![("bare journal", bare), (broker_name, broker(testbed, &[]))];
        // The bare loop syncs its files only once, which no broker can match with a thousand of them.
        let is_comparable = round.partitions == round.batches;
        let mut targets = Vec::from_iter(is_comparable.then_some(Target::ThroughputTimesRaw(0.8)));
        if let Some(kafka) = kafka {
            sides.push((KAFKA_FLUSHING, broker(kafka, FLUSHING)));
            targets.push(Target::ThroughputTimesThird(4.0));
        }
        Ok(Case {
            path: Path::Journal,
            label: round.label(),
            sides,
            targets,
        })
    };
    rounds().map(case).collect()
}

impl Round {
    /// The label of its case.
    pub(crate) fn label(&self) -> String {
        let (kib, partitions) = (self.batch_len >> 10, self.partitions);
        match self.batches == partitions {
            true => format!("{kib} KiB to each of {partitions} partitions"),
            false => format!("{kib} KiB to {} of {partitions} partitions", self.batches),
        }
    }

    fn produce(&self, testbed: &Testbed, topic: &str, batch: &Bytes) -> Result<Sample> {
        let firsts = (0..self.partitions).step_by(self.batches);
        let templates = firsts.map(|first| {
            let first = first.min(self.partitions - self.batches);
            Template::produce_to(topic, first..first + self.batches, batch, ACKS_ALL)
        });
        let templates = templates.collect::<Result<Vec<_>>>()?;
        let producer = Producer {
            connection: ToBroker::with(testbed, templates[0].clone())?,
            templates,
            next: 0,
            bytes: (self.batches * batch.len()) as u64,
        };
        with_final_sync(testbed, testbed.broker.clock, Box::new(producer))
    }

    fn bare(&self, testbed: &Testbed, batch: &Bytes) -> Result<Sample> {
        let dir = tempfile::tempdir_in(&testbed.scratch).context("creating a directory")?;
        let bare = Bare::create(dir.path(), *self, batch.clone())?;
        testbed.sync()?;
        with_final_sync(testbed, CpuClock::of(Pid::this())?, Box::new(bare))
    }
}

fn with_final_sync(
    testbed: &Testbed,
    clock: CpuClock,
    conversation: Box<dyn Conversation>,
) -> Result<Sample> {
    let until = Until::Elapsed(testbed.settings.slice * SLICES);
    let sample = drive(clock, vec![conversation], until)?;
    let start = now();
    testbed.sync()?;
    Ok(Sample {
        wall: sample.wall + (now() - start),
        ..sample
    })
}

/// Sends its requests in turn.
struct Producer {
    connection: ToBroker,
    templates: Vec<Template>,
    next: usize,
    bytes: u64,
}

impl Conversation for Producer {
    fn turn(&mut self) -> Result<u64> {
        self.next = (self.next + 1) % self.templates.len();
        self.connection.turn_with(&mut self.templates[self.next])?;
        Ok(self.bytes)
    }

    fn finish(&mut self) -> Result<()> {
        self.connection.finish()
    }

    fn take_latencies(&mut self) -> Option<Vec<u32>> {
        self.connection.take_latencies()
    }
}

/// The bare loop.
struct Bare {
    round: Round,
    batch: Bytes,
    files: Vec<File>,
    next: usize,
    journal: File,
    position: usize,
    /// Has room for the blocks of a round at an aligned address.
    buffer: Vec<u8>,
}

impl Bare {
    fn create(dir: &FilePath, round: Round, batch: Bytes) -> Result<Self> {
        let file = |index| File::create(dir.join(format!("{index}"))).context("creating a file");
        let files = (0..round.partitions).map(file).collect::<Result<_>>()?;
        let path = dir.join("journal");
        std::fs::write(&path, vec![1; JOURNAL_LEN]).context("filling the journal")?;
        let open = |flags: OFlag| {
            File::options()
                .write(true)
                .custom_flags(flags.bits())
                .open(&path)
        };
        // Some file systems refuse direct I/O.
        let journal = open(OFlag::O_DSYNC | OFlag::O_DIRECT).or_else(|_| open(OFlag::O_DSYNC));
        Ok(Self {
            buffer: vec![0; round.batches * batch.len() + 2 * BLOCK],
            round,
            batch,
            files,
            next: 0,
            journal: journal.context("opening the journal")?,
            position: 0,
        })
    }
}

impl Conversation for Bare {
    fn turn(&mut self) -> Result<u64> {
        let bytes = self.round.batches * self.batch.len();
        let aligned = self.buffer.as_ptr().align_offset(BLOCK);
        let blocks = &mut self.buffer[aligned..][..bytes.next_multiple_of(BLOCK)];
        for staged in blocks[..bytes].chunks_mut(self.batch.len()) {
            self.next = (self.next + 1) % self.files.len();
            let written = self.files[self.next].write_all(&self.batch);
            written.context("writing a batch")?;
            staged.copy_from_slice(&self.batch);
        }
        if self.position + blocks.len() > JOURNAL_LEN {
            self.position = 0;
        }
        let written = self.journal.write_all_at(blocks, self.position as u64);
        written.context("writing the journal")?;
        self.position += blocks.len();
        Ok(bytes as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bare_loop_writes_each_batch_to_a_file_and_to_the_journal() {
        let dir = tempfile::tempdir().unwrap();
        let batch = batch::sized(1024, 5).unwrap();
        let round = Round {
            partitions: 4,
            batches: 2,
            batch_len: batch.len(),
        };
        let mut bare = Bare::create(dir.path(), round, batch.clone()).unwrap();
        assert_eq!([bare.turn().unwrap(), bare.turn().unwrap()], [2048; 2]);
        let read = |name: &str| std::fs::read(dir.path().join(name)).unwrap();
        assert!(["0", "1", "2", "3"].iter().all(|name| read(name) == batch));
        let journal = read("journal");
        assert_eq!(journal.len(), JOURNAL_LEN);
        assert!(journal[1024..2048] == batch && journal[BLOCK..BLOCK + 1024] == batch);
    }
}
