//! A topic that is copied from one broker to another, and the CPU time of the receiving side.
//!
//! The load has a fixed rate. At full speed, a follower would hold back the producer, while a mirror would fall behind and
//! save CPU time with larger fetches.

use std::path::Path;
use std::time::Duration;

use super::load::{BATCH_LEN, Load, PARTITIONS, TOPIC, sleep_until};
use super::mirror_maker::MirrorMaker;
use super::site::{REPLICAS, SETTLING, SOURCE, Site, TARGET};
use crate::client::{Client, connect};
use crate::clock::now;
use crate::drive::Conversation;
use crate::error::{BenchError, Context, Result};
use crate::produce::ToBroker;
use crate::request::Template;
use crate::sample::Sample;
use crate::server::Server;
use crate::stream::Stream;
use crate::testbed::segment;
use crate::versus::eventually;

/// The time between two requests, each with a batch for every partition: 49 MB/s.
const INTERVAL: Duration = Duration::from_millis(8);
/// A broker makes its journal after 128 flushes.
const WARM_UP_ROUNDS: usize = 200;

/// What copies the records.
enum Copier {
    Follower,
    Mirror,
    MirrorMaker(MirrorMaker),
}

/// The processes, in the order in which they stop.
pub(super) struct Link<'a> {
    copier: Copier,
    pub(super) target: Server,
    pub(super) source: Server,
    /// Only a follower has one.
    controller: Option<Server>,
    pub(super) load: Load,
    site: Site<'a>,
}

impl<'a> Link<'a> {
    pub(super) fn follower(site: Site<'a>) -> Result<Self> {
        let [controller, source, target] = site.cluster()?;
        // No write is acknowledged without the follower.
        let configs = [("min.insync.replicas", "2")];
        Client::connect(source.address)?
            .create_topic_with(TOPIC, PARTITIONS, &configs, &REPLICAS)?;
        let mut link = Self::warm(site, source, target, Copier::Follower)?;
        link.controller = Some(controller);
        Ok(link)
    }

    pub(super) fn mirror(site: Site<'a>) -> Result<Self> {
        let source = site.single(SOURCE)?;
        Client::connect(source.address)?.create_topic(TOPIC, PARTITIONS)?;
        let target = site.target_of(&source)?;
        site.mirror("start", &target)?;
        std::thread::sleep(SETTLING);
        Self::warm(site, source, target, Copier::Mirror)
    }

    pub(super) fn mirror_maker(site: Site<'a>, jars: &Path) -> Result<Self> {
        let (source, target) = (site.single(SOURCE)?, site.single(TARGET)?);
        for broker in [&source, &target] {
            Client::connect(broker.address)?.create_topic(TOPIC, PARTITIONS)?;
        }
        let process = MirrorMaker::start(&site, jars, source.address, target.address)?;
        Self::warm(site, source, target, Copier::MirrorMaker(process))
    }

    fn warm(site: Site<'a>, source: Server, target: Server, copier: Copier) -> Result<Self> {
        let mut link = Self {
            load: Load::new(&mut Client::connect(source.address)?)?,
            copier,
            target,
            source,
            controller: None,
            site,
        };
        // Each round is copied before the next one, so that each is a flush.
        for _ in 0..WARM_UP_ROUNDS {
            link.produce(1)?;
            link.await_copy()?;
        }
        let journal = link.site.path(TARGET).join("ottla.journal");
        eventually("the journal of the target", || {
            Ok(journal.exists().then_some(()))
        })?;
        Ok(link)
    }

    /// Measures from the first write until the copy is complete.
    pub(super) fn copy(&mut self) -> Result<Sample> {
        let rounds = (self.site.like.settings.produced).div_ceil(PARTITIONS * BATCH_LEN);
        let bytes = self.prepare(rounds)?;
        let (before, start) = (self.cpu()?, now());
        self.produce(rounds)?;
        self.await_copy()?;
        let (wall, after) = (now() - start, self.cpu()?);
        self.check_files()?;
        let [of_broker, cpu_of_copier] = [0, 1].map(|at| after[at].saturating_sub(before[at]));
        Ok(Sample {
            cpu: of_broker + cpu_of_copier,
            cpu_of_copier,
            wall,
            bytes,
            requests: rounds as u64,
            ..Sample::default()
        })
    }

    /// Prepares the disk and the memory for `rounds`. Returns their size in bytes.
    pub(super) fn prepare(&self, rounds: usize) -> Result<u64> {
        let bytes = rounds * PARTITIONS * BATCH_LEN;
        self.site.like.sync()?;
        self.site.like.warm_memory(3 * bytes)?;
        Ok(bytes as u64)
    }

    /// The CPU time so far of the target, and of MirrorMaker.
    fn cpu(&self) -> Result<[Duration; 2]> {
        let of_copier = match &self.copier {
            Copier::MirrorMaker(process) => process.cpu()?,
            Copier::Follower | Copier::Mirror => Duration::ZERO,
        };
        Ok([self.target.clock.read()?, of_copier])
    }

    fn produce(&mut self, rounds: usize) -> Result<()> {
        let stream = Stream::Tcp(connect(self.source.address)?);
        let mut next = || Template::produce_to(TOPIC, 0..PARTITIONS, &self.load.next_batch(), -1);
        let (mut producer, start) = (ToBroker::new(stream, next()?, 0), now());
        producer.turn()?;
        for round in 1..rounds {
            let mut request = next()?;
            sleep_until(start + INTERVAL * round as u32);
            producer.turn_with(&mut request)?;
        }
        producer.finish()
    }

    /// Waits until each partition of the copy has exactly the number of records that were produced.
    pub(super) fn await_copy(&mut self) -> Result<()> {
        let mut client = Client::connect(match self.copier {
            // The leader's high watermark tells what the follower has.
            Copier::Follower => self.source.address,
            Copier::Mirror | Copier::MirrorMaker(_) => self.target.address,
        })?;
        let ends = [self.load.end(); PARTITIONS];
        eventually("a complete copy", || {
            if let Copier::MirrorMaker(process) = &mut self.copier {
                process.check_alive()?;
            }
            Ok((client.offsets(TOPIC, PARTITIONS, -1)? == ends).then_some(()))
        })
    }

    /// Checks that the target has stored the bytes, because offsets can have gaps.
    fn check_files(&self) -> Result<()> {
        let sent = (self.load.rounds * BATCH_LEN) as u64;
        for partition in 0..PARTITIONS {
            let path = segment(&self.site.path(TARGET), TOPIC, partition);
            let stored = path
                .metadata()
                .context(format!("reading {}", path.display()))?
                .len();
            let is_complete = match self.copier {
                Copier::Follower | Copier::Mirror => stored == sent,
                // It makes its own batches, so the number of headers differs.
                Copier::MirrorMaker(_) => stored >= sent - sent / 100,
            };
            if !is_complete {
                return Err(BenchError::Server(format!(
                    "the copy of partition {partition} has {stored} bytes instead of {sent}"
                )));
            }
        }
        Ok(())
    }
}
