//! What a rebooted broker has to do, and the targets for it.

use super::consumer::consume;
use super::node::{Cost, Node};
use super::writer::{Data, Producer};
use crate::batch;
use crate::error::{BenchError, Result};
use crate::versus::eventually;
use crate::volume::BYTES_PER_SECOND;

const TOPIC: &str = "bench-cold";
/// The batches of the Java producer with its defaults.
const FULL_BATCH: usize = 16_000;

#[derive(Clone, Copy)]
enum Work {
    /// This many consumers read the topic, one after the other.
    Consume(usize),
    /// The broker starts, and serves this many topics.
    Start(usize),
    /// A search for a timestamp near the end.
    Search,
    /// Retention deletes all records.
    Expire,
}

#[derive(Clone, Copy)]
enum Target {
    TimesKafka(f64),
    ReadsPerPartition(f64),
    MegabytesFromDisk(f64),
    ShareOfBandwidth(f64),
}

pub(super) struct Load {
    pub(super) label: &'static str,
    data: Data,
    work: Work,
    target: Target,
}

const fn data(producer: Producer, partitions: usize, megabytes: usize, batch_len: usize) -> Data {
    Data {
        producer,
        partitions,
        megabytes,
        batch_len,
    }
}

const fn one_consumer(label: &'static str, partitions: usize) -> Load {
    Load {
        label,
        data: data(Producer::Plain, partitions, 512, FULL_BATCH),
        work: Work::Consume(1),
        target: Target::ShareOfBandwidth(0.9),
    }
}

pub(super) const LOADS: [Load; 10] = [
    Load {
        label: "read_committed, 150 MB of transactions",
        data: data(Producer::Transactional, 1, 150, FULL_BATCH),
        work: Work::Consume(1),
        target: Target::TimesKafka(1.1),
    },
    Load {
        label: "read_committed, 120 MB without transactions",
        data: data(Producer::Plain, 100, 120, FULL_BATCH),
        work: Work::Consume(1),
        target: Target::TimesKafka(1.1),
    },
    Load {
        label: "startup with 300 partitions",
        data: data(Producer::Idempotent, 300, 360, FULL_BATCH),
        work: Work::Start(1),
        target: Target::ReadsPerPartition(10.0),
    },
    Load {
        label: "startup with 4,000 partitions",
        data: data(Producer::Idempotent, 500, 80, FULL_BATCH),
        work: Work::Start(8),
        target: Target::TimesKafka(1.0),
    },
    Load {
        label: "search by timestamp in 300 MB, out of order",
        data: data(Producer::OutOfOrder, 1, 300, 10_000),
        work: Work::Search,
        target: Target::TimesKafka(2.0),
    },
    Load {
        label: "retention deletes 150 MB, out of order",
        data: data(Producer::OutOfOrder, 1, 150, 10_000),
        work: Work::Expire,
        target: Target::TimesKafka(2.0),
    },
    Load {
        label: "five consumers read 200 MB in turn",
        data: data(Producer::Plain, 3, 200, FULL_BATCH),
        work: Work::Consume(5),
        target: Target::MegabytesFromDisk(400.0),
    },
    one_consumer("one consumer, 512 MB in 1 partition", 1),
    one_consumer("one consumer, 512 MB in 100 partitions", 100),
    one_consumer("one consumer, 512 MB in 1,000 partitions", 1000),
];

impl Load {
    /// What the broker needs for this load.
    pub(super) fn properties(&self) -> &'static [&'static str] {
        match self.work {
            Work::Expire => &["log.retention.check.interval.ms=100"],
            _ => &[],
        }
    }

    /// Writes the data, and measures the load after each of `repeats` reboots.
    pub(super) fn measure(&self, node: &mut Node<'_>, repeats: usize) -> Result<Vec<Cost>> {
        match self.work {
            Work::Consume(consumers) => self.consume(node, consumers, repeats),
            Work::Start(topics) => self.start(node, topics, repeats),
            Work::Search => self.search(node, repeats),
            Work::Expire => (0..repeats)
                .map(|repeat| self.expire(node, repeat))
                .collect(),
        }
    }

    fn consume(&self, node: &mut Node<'_>, consumers: usize, repeats: usize) -> Result<Vec<Cost>> {
        self.data.write(&mut node.client()?, TOPIC)?;
        let partitions = self.data.partitions;
        let bytes = self.data.bytes();
        let once = |_| {
            node.reboot(TOPIC, partitions)?;
            node.measure(|node| {
                (0..consumers)
                    .try_for_each(|_| consume(&mut node.client()?, TOPIC, partitions, bytes))
            })
        };
        (0..repeats).map(once).collect()
    }

    fn start(&self, node: &mut Node<'_>, topics: usize, repeats: usize) -> Result<Vec<Cost>> {
        let topics = Vec::from_iter((0..topics).map(|number| format!("{TOPIC}{number}")));
        for topic in &topics {
            self.data.write(&mut node.client()?, topic)?;
        }
        let once = |_| {
            node.power_off()?;
            node.measure(|node| {
                node.start()?;
                let mut client = node.client()?;
                (topics.iter()).try_for_each(|it| client.await_leaders(it, self.data.partitions))
            })
        };
        (0..repeats).map(once).collect()
    }

    fn search(&self, node: &mut Node<'_>, repeats: usize) -> Result<Vec<Cost>> {
        let first = self.data.write(&mut node.client()?, TOPIC)?;
        let batches = self.data.batches();
        let time = self.data.time_of(batches - 250);
        let earlier = (0..batches).take_while(|number| self.data.time_of(*number) < time);
        let records = batch::records_in(&batch::sized(self.data.batch_len, first)?);
        let expected = (earlier.count() * records) as i64;
        let once = |_| {
            node.reboot(TOPIC, 1)?;
            node.measure(|node| {
                let found = node.client()?.offsets(TOPIC, 1, first + time)?;
                let wrong = || BenchError::Server(format!("found {found:?} instead of {expected}"));
                (found == [expected]).then_some(()).ok_or_else(wrong)
            })
        };
        (0..repeats).map(once).collect()
    }

    fn expire(&self, node: &mut Node<'_>, repeat: usize) -> Result<Cost> {
        let topic = format!("{TOPIC}{repeat}");
        self.data.write(&mut node.client()?, &topic)?;
        node.reboot(&topic, 1)?;
        let mut client = node.client()?;
        let end = client.offsets(&topic, 1, -1)?;
        node.measure(|_| {
            client.configure(&topic, "retention.ms", "3600000")?;
            eventually("an empty log", || {
                Ok((client.offsets(&topic, 1, -2)? == end).then_some(()))
            })
        })
    }

    /// The figure beside its target, and whether that is met. `None` if the target needs Apache Kafka's cost.
    pub(super) fn judge(&self, ottla: Cost, kafka: Option<Cost>) -> Option<(String, bool)> {
        let at_most = |figure: f64, unit: &str, limit: f64| {
            (
                format!("{figure:.2} {unit}, at most {limit}"),
                figure <= limit,
            )
        };
        Some(match self.target {
            Target::TimesKafka(limit) => {
                at_most(ottla.seconds / kafka?.seconds, "times Kafka's time", limit)
            }
            Target::ReadsPerPartition(limit) => {
                let each = ottla.disk_reads / self.data.partitions as f64;
                at_most(each, "reads for each partition", limit)
            }
            Target::MegabytesFromDisk(limit) => at_most(ottla.disk_bytes / 1e6, "MB", limit),
            Target::ShareOfBandwidth(limit) => {
                let share = self.data.bytes() as f64 / ottla.seconds / BYTES_PER_SECOND as f64;
                (
                    format!("{share:.2} of the bandwidth, at least {limit}"),
                    share >= limit,
                )
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_met_by_a_quick_broker_and_missed_by_a_slow_one() {
        let cost = |factor: f64| Cost {
            seconds: 4.0 * factor,
            disk_reads: 2000.0 * factor,
            disk_bytes: 200e6 * factor,
        };
        for load in LOADS {
            let is_met = |factor| load.judge(cost(factor), Some(cost(1.0))).unwrap().1;
            assert!(is_met(1.0) && !is_met(2.1), "{}", load.label);
            assert!(batch::of_size(load.data.batch_len, 0).is_some());
        }
        assert!(LOADS[0].judge(cost(1.0), None).is_none());
    }
}
