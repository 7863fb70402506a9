//! The load for which zero-copy exists: many consumers of one topic. The client is this program, which only counts the
//! bytes, so that the server is the limit. The sides are the brokers, a bare `sendfile` loop, and a loop that copies.

use crate::case::{Case, Measure, Path};
use crate::consume::{DataSet, Reading};
use crate::error::Result;
use crate::raw::Job;
use crate::sample::{Metric, Sample, Target};
use crate::testbed::Testbed;
use crate::tools::DURABLE;
use crate::versus::KAFKA;

const SENDFILE: &str = "sendfile loop";
const COPYING: &str = "copying loop";
const CONSUMERS: [usize; 3] = [1, 8, 64];
/// The defaults of `batch.size` and `max.partition.fetch.bytes`.
const BATCH_LEN: usize = 16 << 10;
const FETCH_LEN: usize = 1 << 20;
/// A measurement lasts this many slices, so that each of the consumers fetches many times.
const SLICES: u32 = 5;

/// A broker with a topic of one partition.
struct Source<'a> {
    testbed: &'a Testbed,
    set: DataSet,
}

/// The topics on both brokers.
pub(crate) struct ManyConsumers<'a> {
    ottla: Source<'a>,
    kafka: Option<Source<'a>>,
}

impl<'a> ManyConsumers<'a> {
    pub(crate) fn prepare(ottla: &'a Testbed, kafka: Option<&'a Testbed>) -> Result<Self> {
        Ok(Self {
            ottla: Source::fill(ottla)?,
            kafka: kafka.map(Source::fill).transpose()?,
        })
    }

    pub(crate) fn cases(&self) -> Vec<Case<'_>> {
        CONSUMERS.map(|consumers| self.case(consumers)).into()
    }

    fn case(&self, consumers: usize) -> Case<'_> {
        let kafka = self.kafka.as_ref();
        let mut sides = Vec::from_iter(kafka.map(|it| (KAFKA, it.side(consumers, from_broker))));
        sides.extend([
            (DURABLE, self.ottla.side(consumers, from_broker)),
            (SENDFILE, self.ottla.side(consumers, by_sendfile)),
            (COPYING, self.ottla.side(consumers, by_copying)),
        ]);
        let at_least = |other, times| Target::AtLeastTimes([DURABLE, other], Metric::PerCpu, times);
        Case {
            path: Path::ManyConsumers,
            label: format!("consumers: {consumers}"),
            sides,
            targets: vec![at_least(KAFKA, 2.0), at_least(SENDFILE, 0.85)],
        }
    }
}

impl<'a> Source<'a> {
    fn fill(testbed: &'a Testbed) -> Result<Self> {
        let set = DataSet::create(testbed, BATCH_LEN, 1)?;
        testbed.sync()?;
        Ok(Self { testbed, set })
    }

    fn side(
        &self,
        consumers: usize,
        read: fn(&Reading<'_>, &Testbed) -> Result<Sample>,
    ) -> Measure<'_> {
        let reading = Reading::batch_by_batch(&self.set, consumers);
        let reading = reading.in_fetches_of(FETCH_LEN).for_slices(SLICES);
        Box::new(move || {
            self.testbed.load_into_page_cache(self.set.name(), 1)?;
            read(&reading, self.testbed)
        })
    }
}

fn from_broker(reading: &Reading<'_>, testbed: &Testbed) -> Result<Sample> {
    reading.with_broker(testbed)
}

fn by_sendfile(reading: &Reading<'_>, testbed: &Testbed) -> Result<Sample> {
    reading.with_raw(testbed, &Job::Sendfile(reading.chunks(0)))
}

fn by_copying(reading: &Reading<'_>, testbed: &Testbed) -> Result<Sample> {
    reading.with_raw(testbed, &Job::Pread(reading.chunks(0)))
}
