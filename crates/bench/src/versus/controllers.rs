//! Three controllers of Ottla compared with three of Apache Kafka, with the defaults of both. Their brokers are only
//! registrations, so that nothing but the controllers is measured.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::Path as FilePath;
use std::time::Duration;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::broker_registration_request::{Feature, Listener};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{
    BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest, CreateTopicsRequest,
};

use super::{KAFKA, eventually};
use crate::affinity::Placement;
use crate::case::{Case, Measure, Path};
use crate::client::{Client, check_error_code};
use crate::clock::now;
use crate::error::{BenchError, Context, Result};
use crate::kafka::{CLUSTER_ID, Kafka};
use crate::request::topic_name;
use crate::sample::{Metric, Sample, Target};
use crate::server::{Server, free_address};
use crate::testbed::Testbed;

const FIRST_ID: usize = 100;
const BROKERS: i32 = 3;
/// Number of topics that are created one after the other.
const TOPICS: usize = 100;
/// The partitions of a broker that is fenced are in this many topics of 1,000.
const LARGE_TOPICS: usize = 10;
const NOT_CONTROLLER: i16 = 41;
/// Those that a new cluster finalizes.
const FEATURES: [&str; 7] = [
    "eligible.leader.replicas.version",
    "group.version",
    "kraft.version",
    "metadata.version",
    "share.version",
    "streams.version",
    "transaction.version",
];

/// Starts the controller with an index, for the first time or again.
type Start<'a> = Box<dyn Fn(usize) -> Result<Server> + 'a>;

/// The controllers of both sides.
pub(crate) struct Controllers<'a>([RefCell<Quorum<'a>>; 2]);

struct Quorum<'a> {
    start: Start<'a>,
    /// `None` while one is down.
    nodes: Vec<Option<Server>>,
    /// The epochs of the brokers, whose ids begin at 0.
    epochs: Vec<i64>,
    /// Number of topic names that were used.
    names: usize,
}

impl<'a> Controllers<'a> {
    pub(crate) fn start(like: &'a Testbed, program: &'a FilePath, jars: &FilePath) -> Result<Self> {
        let (dir, placement) = (like.scratch.join("controllers"), like.placement.unpinned());
        let addresses = [free_address()?, free_address()?, free_address()?];
        let format = |index: usize| {
            let dir = dir.join(format!("kafka-{index}"));
            Kafka::broker(jars, &dir, addresses[index], &properties(index, &addresses))
        };
        let formatted = [format(0)?, format(1)?, format(2)?];
        let kafka = Quorum::start(Box::new(move |index| formatted[index].start(&placement)))?;
        let ottla = Quorum::start(ottla(program, &dir, placement)?)?;
        Ok(Self([kafka, ottla].map(RefCell::new)))
    }

    pub(crate) fn cases(&self) -> Vec<Case<'_>> {
        let no_slower = Target::AtMostTimesFirst(Metric::Millis, 1.0);
        let case = |label: &str, work: fn(&mut Quorum<'a>) -> Result<Sample>, targets| {
            let measure = |side: usize| -> Measure<'_> {
                Box::new(move || work(&mut self.0[side].borrow_mut()))
            };
            Case {
                path: Path::VersusControllers,
                label: label.to_owned(),
                sides: vec![(KAFKA, measure(0)), ("ottla", measure(1))],
                targets,
            }
        };
        vec![
            case(
                "100 topics, one after the other",
                Quorum::create_topics,
                vec![no_slower, Target::AtMostTimesFirst(Metric::Rss, 1.0 / 3.0)],
            ),
            case(
                "a broker with 10,000 partitions is fenced",
                Quorum::fence,
                vec![no_slower],
            ),
            case(
                "next change after the leader hangs",
                |it| it.fail_over(true),
                vec![no_slower],
            ),
            case(
                "next change after SIGTERM for the leader",
                |it| it.fail_over(false),
                vec![Target::AtMost(Metric::Millis, 1000.0)],
            ),
        ]
    }
}

fn ottla<'a>(program: &'a FilePath, dir: &FilePath, placement: Placement) -> Result<Start<'a>> {
    let (addresses, dir) = (
        [free_address()?, free_address()?, free_address()?],
        dir.to_owned(),
    );
    Ok(Box::new(move |index| {
        let home = dir.join(format!("ottla-{index}"));
        std::fs::create_dir_all(&home).context("creating a directory")?;
        let mut properties = properties(index, &addresses);
        properties.push(format!("ottla.cluster.id={CLUSTER_ID}"));
        Server::broker_with(
            properties,
            addresses[index],
            program,
            &home.join("data"),
            &placement,
        )
    }))
}

fn properties(index: usize, addresses: &[SocketAddr]) -> Vec<String> {
    let voters = (FIRST_ID..)
        .zip(addresses)
        .map(|(id, at)| format!("{id}@{at}"));
    vec![
        "process.roles=controller".into(),
        format!("node.id={}", FIRST_ID + index),
        format!("listeners=CONTROLLER://{}", addresses[index]),
        "controller.listener.names=CONTROLLER".into(),
        format!(
            "controller.quorum.voters={}",
            voters.collect::<Vec<_>>().join(",")
        ),
        // The brokers send no heartbeats.
        "broker.session.timeout.ms=86400000".into(),
    ]
}

impl<'a> Quorum<'a> {
    fn start(start: Start<'a>) -> Result<Self> {
        let nodes = (0..3).map(|index| start(index).map(Some));
        let mut quorum = Self {
            nodes: nodes.collect::<Result<_>>()?,
            start,
            epochs: Vec::new(),
            names: 0,
        };
        for id in 0..BROKERS {
            let request = registration(id);
            let (_, epoch) = quorum.at_leader(&mut |client| {
                let response = client.call(4, &request)?;
                check_error_code("BrokerRegistration", response.error_code)?;
                Ok(response.broker_epoch)
            })?;
            quorum.epochs.push(epoch);
            quorum.set_fenced(&mut quorum.leader()?.1, id, false)?;
        }
        Ok(quorum)
    }

    /// Try `call` on all running controllers until the active one answers. Returns its index as well.
    fn at_leader<T>(&self, call: &mut dyn FnMut(&mut Client) -> Result<T>) -> Result<(usize, T)> {
        eventually("an active controller", || {
            for (index, node) in self.nodes.iter().enumerate() {
                let Some(node) = node else { continue };
                match call(&mut Client::connect(node.address)?) {
                    Ok(answer) => return Ok(Some((index, answer))),
                    Err(BenchError::ErrorCode {
                        code: NOT_CONTROLLER,
                        ..
                    }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(None)
        })
    }

    /// The active controller, and a connection to it.
    fn leader(&self) -> Result<(usize, Client)> {
        let (index, ()) = self.at_leader(&mut |client| self.set_fenced(client, 0, false))?;
        Ok((index, Client::connect(self.node(index).address)?))
    }

    fn node(&self, index: usize) -> &Server {
        self.nodes[index]
            .as_ref()
            .expect("invariant: a leader runs")
    }

    fn set_fenced(&self, client: &mut Client, broker: i32, is_fenced: bool) -> Result<()> {
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(BrokerId(broker))
            .with_broker_epoch(self.epochs[broker as usize])
            .with_current_metadata_offset(i64::MAX - 1)
            .with_want_fence(is_fenced);
        let response = client.call(1, &request)?;
        check_error_code("BrokerHeartbeat", response.error_code)?;
        let other = || BenchError::Server(format!("broker {broker} is not as it has asked to be"));
        (response.is_fenced == is_fenced)
            .then_some(())
            .ok_or_else(other)
    }

    fn new_names(&mut self, count: usize) -> Vec<String> {
        self.names += count;
        (self.names - count..self.names)
            .map(|it| format!("topic-{it}"))
            .collect()
    }

    /// The sample for work on the leader with these topics, which are deleted afterwards.
    fn sample(&self, wall: Duration, topics: &[String]) -> Result<Sample> {
        let (leader, mut client) = self.leader()?;
        let sample = self.node(leader).with_usage(Sample {
            wall,
            requests: 1,
            ..Sample::default()
        });
        topics.iter().try_for_each(|it| client.delete_topic(it))?;
        sample
    }

    fn create_topics(&mut self) -> Result<Sample> {
        let (topics, (_, mut client)) = (self.new_names(TOPICS), self.leader()?);
        let start = now();
        topics
            .iter()
            .try_for_each(|it| create(&mut client, it, 1))?;
        self.sample(now() - start, &topics)
    }

    fn fence(&mut self) -> Result<Sample> {
        let (topics, (_, mut client)) = (self.new_names(LARGE_TOPICS), self.leader()?);
        topics
            .iter()
            .try_for_each(|it| create(&mut client, it, 1000))?;
        let start = now();
        self.set_fenced(&mut client, BROKERS - 1, true)?;
        let wall = now() - start;
        self.set_fenced(&mut client, BROKERS - 1, false)?;
        self.sample(wall, &topics)
    }

    /// A process that hangs is like a machine that has died: it does not close its connections.
    fn fail_over(&mut self, hangs: bool) -> Result<Sample> {
        let (topics, (index, _)) = (self.new_names(1), self.leader()?);
        let old = self.nodes[index].take().expect("invariant: a leader runs");
        let start = now();
        let frozen = match hangs {
            true => Some(old.freeze()?),
            false => old.terminate().map(|()| None)?,
        };
        self.at_leader(&mut |client| create(client, &topics[0], 1))?;
        let wall = now() - start;
        // The process that is stopping gets no second signal before it is done.
        std::thread::sleep(Duration::from_secs(1));
        drop((frozen, old));
        self.nodes[index] = Some((self.start)(index)?);
        // It has to catch up before the next one may fail.
        std::thread::sleep(Duration::from_secs(5));
        self.sample(wall, &topics)
    }
}

fn create(client: &mut Client, name: &str, partitions: i32) -> Result<()> {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(BROKERS as i16);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let response = client.call(5, &request.with_timeout_ms(60_000))?;
    (response.topics.iter()).try_for_each(|it| check_error_code("CreateTopics", it.error_code))
}

fn registration(id: i32) -> BrokerRegistrationRequest {
    let features = FEATURES.map(|name| {
        Feature::default()
            .with_name(StrBytes::from_static_str(name))
            .with_max_supported_version(i16::MAX)
    });
    let listener = Listener::default()
        .with_name("PLAINTEXT".into())
        .with_host("127.0.0.1".into())
        .with_port(1);
    let own = uuid::Uuid::from_u128(1000 + u128::from(id.unsigned_abs()));
    BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(id))
        .with_cluster_id(CLUSTER_ID.into())
        .with_incarnation_id(own)
        .with_listeners(vec![listener])
        .with_features(features.into())
        .with_log_dirs(vec![own])
}
