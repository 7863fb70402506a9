//! The loads that people try first: Apache Kafka's own tools and librdkafka with their defaults, on Ottla with its
//! default durability and on Apache Kafka, which by default acknowledges from the page cache.
//!
//! Under full load, latency is only the length of the client's queue. So each producer has a second case at a fixed
//! rate, which is measured after the tool's own warm-up. A request of these samples is a record.

use std::path::PathBuf;

use uuid::Uuid;

use crate::batch;
use crate::case::{Case, Measure, Path};
use crate::error::{BenchError, Result};
use crate::request::Template;
use crate::sample::{Sample, Target};
use crate::testbed::{Configs, Testbed, timestamp_ms};
use crate::versus::{FLUSHING, KAFKA, KAFKA_FLUSHING};
use crate::{librdkafka, produce};

mod host;
mod output;

pub(crate) use host::ToolHost;

/// Size of a record's value.
pub(crate) const RECORD_LEN: usize = 1000;
/// Records a second in the cases with a fixed rate.
const RATE: usize = 10_000;
/// Maximum CPU time as a multiple of Apache Kafka's.
const CPU_LIMIT: f64 = 0.5;
/// A broker sustains the fixed rate if it reaches this part of what the other one does.
const SUSTAINED: f64 = 0.95;
/// With a flush for each batch, Apache Kafka gets this fraction of a full load.
const FLUSHED_FRACTION: usize = 8;
/// A consumer reads this many times the records that a producer sends.
const CONSUMED_TIMES: usize = 3;
/// Records in a full load for each round trip.
const RECORDS_PER_ROUND_TRIP: usize = 100;
/// So that no record is acknowledged with fewer replicas.
const ALL_THREE: Configs = &[("min.insync.replicas", "3")];

/// Who makes the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tool {
    /// `kafka-producer-perf-test`, with a property.
    Producer(Option<&'static str>),
    /// kcat.
    Librdkafka,
    /// `kafka-consumer-perf-test`.
    Consumer,
    /// `kafka-e2e-latency`.
    RoundTrips,
}

/// A row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Load {
    name: &'static str,
    tool: Tool,
    partitions: usize,
    /// [`Path::VersusTools`], or [`Path::VersusReplicas`] for three replicas.
    pub(crate) path: Path,
    /// At [`RATE`], instead of as fast as possible.
    pub(crate) has_fixed_rate: bool,
}

const fn load(name: &'static str, tool: Tool, partitions: usize) -> Load {
    Load {
        name,
        tool,
        partitions,
        path: Path::VersusTools,
        has_fixed_rate: false,
    }
}

const DEFAULTS: Tool = Tool::Producer(None);
/// The producer with its defaults, to several partitions.
pub(crate) const SEVERAL: Load = load("producer, 24 partitions", DEFAULTS, 24);
/// The same with three replicas.
pub(crate) const REPLICATED: Load = Load {
    path: Path::VersusReplicas,
    ..load("producer, 24 partitions, 3 replicas", DEFAULTS, 24)
};
/// The consumer with its defaults.
pub(crate) const CONSUMER: Load = load("consumer, 24 partitions", Tool::Consumer, 24);
const PRODUCERS: [Load; 5] = [
    load("producer, 1 partition", DEFAULTS, 1),
    SEVERAL,
    load("producer, 1,000 partitions", DEFAULTS, 1000),
    load(
        "producer, 24 partitions, acks=1",
        Tool::Producer(Some("acks=1")),
        24,
    ),
    REPLICATED,
];
const OTHERS: [Load; 3] = [
    load("librdkafka producer, 24 partitions", Tool::Librdkafka, 24),
    CONSUMER,
    load("end to end, one record at a time", Tool::RoundTrips, 1),
];

/// All loads, in the order of the table.
pub(crate) fn loads() -> impl Iterator<Item = Load> {
    let fixed = PRODUCERS.map(|load| Load {
        has_fixed_rate: true,
        ..load
    });
    PRODUCERS.into_iter().chain(OTHERS).chain(fixed)
}

/// The cases of the loads in `path`.
pub(crate) fn cases<'a>(
    path: Path,
    host: &'a ToolHost,
    ottla: &'a Testbed,
    kafka: &'a Testbed,
) -> Vec<Case<'a>> {
    let case = |load: Load| {
        let configs = if load.path == Path::VersusReplicas {
            ALL_THREE
        } else {
            &[]
        };
        let mut sides = vec![
            (KAFKA, load.measure(host, kafka, configs)),
            ("ottla", load.measure(host, ottla, configs)),
        ];
        if load.has_flushing_side() {
            sides.push((KAFKA_FLUSHING, load.measure(host, kafka, FLUSHING)));
        }
        Case {
            path,
            label: load.label(),
            sides,
            targets: load.targets(),
        }
    };
    let can_run = |load: &Load| load.tool != Tool::Librdkafka || librdkafka::is_installed();
    let loads = loads().filter(|load| load.path == path);
    loads.filter(can_run).map(case).collect()
}

impl Load {
    /// The label of its case.
    pub(crate) fn label(&self) -> String {
        match self.has_fixed_rate {
            true => format!("{}, {},000 a second", self.name, RATE / 1000),
            false => self.name.to_owned(),
        }
    }

    /// Whether its latency says something about the broker.
    pub(crate) fn has_latency(&self) -> bool {
        self.has_fixed_rate || self.tool == Tool::RoundTrips
    }

    /// Whether Apache Kafka is also measured with a flush for each batch. With that it may not sustain the fixed rate.
    fn has_flushing_side(&self) -> bool {
        let waits_for_all = matches!(self.tool, DEFAULTS | Tool::Librdkafka | Tool::RoundTrips);
        waits_for_all && !self.has_fixed_rate
    }

    fn targets(&self) -> Vec<Target> {
        let rate = if self.has_fixed_rate { SUSTAINED } else { 1.0 };
        let mut targets = vec![
            Target::ThroughputTimesRaw(rate),
            Target::TimesRaw(CPU_LIMIT),
        ];
        targets.extend(self.has_latency().then_some(Target::P99NotAboveRaw));
        targets
    }

    fn measure<'a>(
        self,
        host: &'a ToolHost,
        testbed: &'a Testbed,
        configs: Configs,
    ) -> Measure<'a> {
        let full = testbed.settings.records;
        let records = if configs == FLUSHING {
            full / FLUSHED_FRACTION
        } else {
            full
        };
        let run = Run { host, testbed };
        let (mut filled, mut lines) = (None, None);
        Box::new(move || {
            let in_topic = |work: &dyn Fn(&str) -> Result<Sample>| {
                testbed.with_topic(self.partitions, configs, &|topic| {
                    if self.path == Path::VersusReplicas {
                        run.await_followers(topic, self.partitions)?;
                    }
                    run.with_cpu(&|| work(topic))
                })
            };
            match self.tool {
                Tool::Producer(property) if self.has_fixed_rate => {
                    in_topic(&|topic| run.produce_at_rate(topic, property))
                }
                Tool::Producer(property) => {
                    in_topic(&|topic| run.produce(topic, property, records))
                }
                Tool::RoundTrips => {
                    in_topic(&|topic| run.round_trips(topic, full / RECORDS_PER_ROUND_TRIP))
                }
                Tool::Librdkafka => {
                    let lines: &PathBuf = match &mut lines {
                        Some(lines) => lines,
                        none => none.insert(librdkafka::write_lines(
                            &testbed.scratch,
                            RECORD_LEN,
                            2 * records,
                        )?),
                    };
                    in_topic(&|topic| {
                        Ok(Sample {
                            requests: 2 * records as u64,
                            ..librdkafka::produce(testbed, topic, lines, "")?
                        })
                    })
                }
                Tool::Consumer => {
                    let (topic, records): &(String, usize) = match &mut filled {
                        Some(filled) => filled,
                        none => none.insert(run.fill(self.partitions, CONSUMED_TIMES * full)?),
                    };
                    testbed.sync()?;
                    testbed.load_into_page_cache(topic, self.partitions)?;
                    run.with_cpu(&|| run.consume(topic, *records))
                }
            }
        })
    }
}

/// Runs the tools against one side.
#[derive(Clone, Copy)]
struct Run<'a> {
    host: &'a ToolHost,
    testbed: &'a Testbed,
}

impl Run<'_> {
    /// Adds what the broker has used to the sample of `work`.
    fn with_cpu(self, work: &dyn Fn() -> Result<Sample>) -> Result<Sample> {
        let broker = &self.testbed.broker;
        let before = broker.clock.read()?;
        let sample = work()?;
        let cpu = broker.clock.read()?.saturating_sub(before);
        broker.with_usage(Sample { cpu, ..sample })
    }

    /// Commits a record in each partition. The followers of both brokers take up to a second to fetch a new topic, which
    /// would be most of what a short sample measures.
    fn await_followers(self, topic: &str, partitions: usize) -> Result<()> {
        let batch = batch::sized(RECORD_LEN, timestamp_ms())?;
        let template = Template::produce_to(topic, 0..partitions, &batch, -1)?;
        produce::repeat(self.testbed, template, 1)
    }

    fn tool(
        self,
        class: &str,
        topic: &str,
        arguments: &str,
        read: &dyn Fn(&[String]) -> Option<Sample>,
    ) -> Result<Sample> {
        let address = self.testbed.broker.address;
        let arguments = format!("--bootstrap-server {address} --topic {topic} {arguments}");
        let lines = self.host.run(class, &arguments)?;
        read(&lines).ok_or_else(|| {
            BenchError::Server(format!(
                "{class} {arguments} printed:\n{}",
                lines.join("\n")
            ))
        })
    }

    fn producer(
        self,
        topic: &str,
        property: Option<&str>,
        arguments: &str,
        records: usize,
    ) -> Result<Sample> {
        let property = property.map(|property| format!("--command-property {property}"));
        let arguments = format!(
            "--record-size {RECORD_LEN} {arguments} {}",
            property.unwrap_or_default()
        );
        let read = |lines: &[String]| output::of_producer(lines, records);
        self.tool("ProducerPerformance", topic, &arguments, &read)
    }

    fn produce(self, topic: &str, property: Option<&str>, records: usize) -> Result<Sample> {
        let arguments = format!("--num-records {records} --throughput -1");
        self.producer(topic, property, &arguments, records)
    }

    fn produce_at_rate(self, topic: &str, property: Option<&str>) -> Result<Sample> {
        let (warm_up, records) = (RATE / 2, RATE * 3 / 2);
        let all = warm_up + records;
        let arguments =
            format!("--num-records {all} --warmup-records {warm_up} --throughput {RATE}");
        let steady = self.producer(topic, property, &arguments, records)?;
        // The broker's CPU time includes the warm-up.
        Ok(Sample {
            wall: steady.wall.mul_f64(all as f64 / records as f64),
            requests: all as u64,
            bytes: (all * RECORD_LEN) as u64,
            ..steady
        })
    }

    fn round_trips(self, topic: &str, records: usize) -> Result<Sample> {
        let arguments =
            format!("--num-records {records} --producer-acks all --record-size {RECORD_LEN}");
        let read = |lines: &[String]| output::of_round_trips(lines, records);
        self.tool("EndToEndLatency", topic, &arguments, &read)
    }

    /// Creates a topic with about `records` in batches as the producer sends them. Returns it with their number.
    fn fill(self, partitions: usize, records: usize) -> Result<(String, usize)> {
        const BATCH_LEN: usize = 16 << 10;
        let batch = batch::sized(BATCH_LEN, timestamp_ms())?;
        let per_round = partitions * batch::records_in(&batch);
        let rounds = records.div_ceil(per_round);
        let topic = self
            .testbed
            .create_topic("bench-tools-consumed", partitions)?;
        produce::fill(self.testbed, &topic, partitions, &batch, rounds)?;
        Ok((topic, rounds * per_round))
    }

    fn consume(self, topic: &str, records: usize) -> Result<Sample> {
        let arguments = format!("--num-records {records} --group {}", Uuid::new_v4());
        let read = |lines: &[String]| output::of_consumer(lines, records);
        self.tool("ConsumerPerformance", topic, &arguments, &read)
    }
}
