//! Three replicas compared with three replicas of Apache Kafka. All brokers are in one cluster, with one controller of
//! Apache Kafka, and the topics of a side are on its own brokers.

use std::net::SocketAddr;
use std::path::Path as FilePath;

use super::{BATCH_LEN, KAFKA, KAFKA_FLUSHING, eventually};
use crate::batch;
use crate::case::{Case, Measure, Path};
use crate::client::Client;
use crate::clock::{CpuClock, now};
use crate::drive::Conversation;
use crate::error::{BenchError, Context, Result};
use crate::kafka::Kafka;
use crate::produce::ToBroker;
use crate::request::Template;
use crate::sample::Sample;
use crate::server::{Server, free_address};
use crate::testbed::{Testbed, timestamp_ms};
use crate::tools::{self, CACHED, DURABLE, NO_FLUSH, ToolHost};

/// The controller takes a broker for dead after this time without a heartbeat. Shorter than the default of 9 s, so that a
/// run with fail-overs does not mainly wait.
const SESSION_MS: u32 = 2000;
const CONTROLLER_ID: i32 = 100;

/// The brokers of all sides.
pub(crate) struct Replicas {
    kafka: Side,
    ottla: Side,
    /// Ottla with Apache Kafka's durability.
    cached: Side,
    // Dropped last, so that the brokers can shut down.
    _controller: Server,
}

/// Three brokers of one kind.
struct Side {
    /// The leader of all topics, except in fail-overs. Its CPU clock is the sum of all three.
    testbed: Testbed,
    followers: [Server; 2],
}

impl Replicas {
    /// Starts the cluster, with short sessions if it `fails_over`.
    pub(crate) fn start(
        like: &Testbed,
        program: &FilePath,
        jars: &FilePath,
        fails_over: bool,
    ) -> Result<Self> {
        let session_ms = if fails_over { SESSION_MS } else { 9000 };
        let dir = like.scratch.join("replicas");
        let placement = &like.placement;
        let address = free_address()?;
        let controller = [
            "process.roles=controller".into(),
            format!("node.id={CONTROLLER_ID}"),
            format!("listeners=CONTROLLER://{address}"),
            format!("broker.session.timeout.ms={session_ms}"),
        ];
        let controller = [&controller[..], &membership(address)].concat();
        let directory = dir.join("controller");
        let controller = Kafka::controller(jars, &directory, address, &controller)?;
        let controller = controller.start(placement)?;
        let kafka = |id: i32| -> Result<Server> {
            let (own, dir) = (free_address()?, dir.join(id.to_string()));
            Kafka::broker(jars, &dir, own, &broker(id, own, address, session_ms))?.start(placement)
        };
        let ottla = |id: i32, property: Option<&str>| {
            let (own, data) = (free_address()?, dir.join(id.to_string()).join("data"));
            let mut properties = broker(id, own, address, session_ms);
            properties.extend(property.map(str::to_owned));
            Server::broker_with(properties, own, program, &data, placement)
        };
        let kafka = [kafka(1)?, kafka(2)?, kafka(3)?];
        for id in 4..10 {
            std::fs::create_dir_all(dir.join(id.to_string())).context("creating a directory")?;
        }
        let three = |id, property| -> Result<_> {
            Ok([
                ottla(id, property)?,
                ottla(id + 1, property)?,
                ottla(id + 2, property)?,
            ])
        };
        let (ottla, cached) = (three(4, None)?, three(7, Some(NO_FLUSH))?);
        let mut client = Client::connect(kafka[0].address)?;
        eventually("all brokers in the cluster", || {
            Ok((client.count_brokers()? == kafka.len() + ottla.len() + cached.len()).then_some(()))
        })?;
        Ok(Self {
            kafka: Side::new(like, kafka, 1, &dir)?,
            ottla: Side::new(like, ottla, 4, &dir)?,
            cached: Side::new(like, cached, 7, &dir)?,
            _controller: controller,
        })
    }

    /// The loads of Apache Kafka's producer.
    pub(crate) fn cases<'a>(&'a self, host: &'a ToolHost) -> Vec<Case<'a>> {
        let sides = [
            (KAFKA, &self.kafka.testbed),
            (DURABLE, &self.ottla.testbed),
            (CACHED, &self.cached.testbed),
            (KAFKA_FLUSHING, &self.kafka.testbed),
        ];
        let loads = tools::loads().filter(|load| load.path == Path::VersusReplicas);
        tools::cases(Path::VersusReplicas, loads, host, &sides)
    }

    /// The time without a leader after one hangs.
    pub(crate) fn fail_over(&self) -> Vec<Case<'_>> {
        let measure = |side| -> Measure<'_> { Box::new(move || Side::fail_over(side)) };
        vec![Case {
            path: Path::VersusFailOver,
            label: format!("leader hangs, sessions of {SESSION_MS} ms"),
            sides: vec![
                (KAFKA, measure(&self.kafka)),
                ("ottla", measure(&self.ottla)),
            ],
            targets: Vec::new(),
        }]
    }
}

impl Side {
    /// `brokers` have the ids from `first_id` on.
    fn new(like: &Testbed, brokers: [Server; 3], first_id: i32, dir: &FilePath) -> Result<Self> {
        let clock = CpuClock::sum(brokers.each_ref().map(|broker| broker.clock));
        let [mut leader, second, third] = brokers;
        leader.clock = clock;
        let mut testbed = like.beside(leader, dir.join(first_id.to_string()).join("data"))?;
        testbed.replicas = (first_id..first_id + 3).collect();
        Ok(Self {
            testbed,
            followers: [second, third],
        })
    }

    /// Freezes the leader of a new topic, and waits until its successor accepts a batch.
    fn fail_over(&self) -> Result<Sample> {
        let (testbed, leader) = (&self.testbed, &self.followers[0]);
        let topic = format!("bench-fail-over-{}", timestamp_ms());
        let ids = &testbed.replicas;
        let replicas = [ids[1], ids[0], ids[2]];
        let mut client = Client::connect(leader.address)?;
        client.create_topic_with(&topic, 1, &[], &replicas)?;
        let batch = batch::sized(BATCH_LEN, timestamp_ms())?;
        let template = Template::produce_to(&topic, 0..1, &batch, -1)?;
        let frozen = leader.freeze()?;
        let start = now();
        eventually("a new leader", || {
            let mut producer = ToBroker::one_at_a_time(testbed, template.clone())?;
            match producer.turn() {
                Ok(_) => Ok(Some(())),
                Err(BenchError::ErrorCode { .. }) => Ok(None),
                Err(error) => Err(error),
            }
        })?;
        let wall = now() - start;
        drop(frozen);
        let mut client = testbed.client()?;
        eventually("three replicas in sync", || {
            let response = client.look_up(&topic)?;
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            Ok(partitions
                .all(|partition| partition.isr_nodes.len() == replicas.len())
                .then_some(()))
        })?;
        client.delete_topic(&topic)?;
        Ok(Sample {
            wall,
            requests: 1,
            ..Sample::default()
        })
    }
}

/// The properties with which a node finds the controller.
fn membership(controller: SocketAddr) -> [String; 2] {
    [
        "controller.listener.names=CONTROLLER".into(),
        format!("controller.quorum.bootstrap.servers={controller}"),
    ]
}

/// The properties of a broker of either kind.
fn broker(id: i32, address: SocketAddr, controller: SocketAddr, session_ms: u32) -> Vec<String> {
    let own = [
        "process.roles=broker".into(),
        format!("node.id={id}"),
        format!("listeners=PLAINTEXT://{address}"),
        format!("broker.heartbeat.interval.ms={}", session_ms / 4),
    ];
    [&own[..], &membership(controller)].concat()
}
