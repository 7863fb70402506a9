//! Three controllers of Ottla compared with three of Apache Kafka, with the defaults of both. Their brokers are only
//! registrations, so that nothing but the controllers is measured; [`combined`] has real ones.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::{Path as FilePath, PathBuf};
use std::time::Duration;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::broker_registration_request::{Feature, Listener};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{
    BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest, CreateTopicsRequest,
};

use self::combined::{Combined, Role};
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

mod combined;

/// The id of the first node.
pub(crate) const FIRST_ID: usize = 100;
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

type Addresses = [SocketAddr; 3];
/// Starts the controller with an index, for the first time or again.
type Start<'a> = Box<dyn Fn(usize) -> Result<Server> + Sync + 'a>;

/// The controllers of both sides.
pub(crate) struct Controllers<'a> {
    alone: [RefCell<Quorum<'a>>; 2],
    combined: [RefCell<Combined<'a>>; 2],
}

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
        let dir = |name| like.scratch.join(name);
        let (placement, brokers) = (like.placement, [addresses()?, addresses()?]);
        let alone = [
            Quorum::start(kafka(jars, &dir("kafka-controllers"), placement, None)?)?,
            Quorum::start(ottla(program, dir("controllers"), placement, None)?)?,
        ];
        let combined = [
            Combined::start(
                kafka(jars, &dir("kafka-nodes"), placement, Some(brokers[0]))?,
                brokers[0],
            )?,
            Combined::start(
                ottla(program, dir("nodes"), placement, Some(brokers[1]))?,
                brokers[1],
            )?,
        ];
        Ok(Self {
            alone: alone.map(RefCell::new),
            combined: combined.map(RefCell::new),
        })
    }

    pub(crate) fn cases(&self) -> Vec<Case<'_>> {
        let no_slower = Target::AtMostTimesFirst(Metric::Millis, 1.0);
        let third = Target::AtMostTimesFirst(Metric::Rss, 1.0 / 3.0);
        let at_most = |millis| Target::AtMost(Metric::Millis, millis);
        let second = at_most(1000.0);
        let (alone, combined) = (&self.alone, &self.combined);
        vec![
            case(
                "100 topics, one after the other",
                alone,
                Quorum::create_topics,
                &[no_slower, third],
            ),
            case(
                "a broker with 10,000 partitions is fenced",
                alone,
                Quorum::fence,
                &[no_slower],
            ),
            case(
                "next change after the leader hangs",
                alone,
                |it| it.fail_over(Fault::Hang),
                &[no_slower],
            ),
            case(
                "next change after SIGTERM for the leader",
                alone,
                |it| it.fail_over(Fault::Terminate),
                &[second],
            ),
            case(
                "both roles: kill -9 of a follower",
                combined,
                |it| it.fail_over(Role::Follower, Fault::Kill),
                &[at_most(1500.0)],
            ),
            case(
                "both roles: kill -9 of the leader",
                combined,
                |it| it.fail_over(Role::Leader, Fault::Kill),
                &[at_most(1500.0)],
            ),
            case(
                "both roles: a follower hangs",
                combined,
                |it| it.fail_over(Role::Follower, Fault::Hang),
                &[at_most(4000.0)],
            ),
            case(
                "both roles: next write after the leader hangs",
                combined,
                |it| it.fail_over(Role::Leader, Fault::Hang),
                &[at_most(5000.0), third],
            ),
            case(
                "both roles: next write after SIGTERM",
                combined,
                |it| it.fail_over(Role::Leader, Fault::Terminate),
                &[second],
            ),
            case(
                "both roles: start after kill -9 of all",
                combined,
                Combined::restart_all,
                &[at_most(4000.0)],
            ),
        ]
    }
}

fn case<'a, T>(
    label: &str,
    sides: &'a [RefCell<T>; 2],
    work: fn(&mut T) -> Result<Sample>,
    targets: &[Target],
) -> Case<'a> {
    let measure =
        |side: usize| -> Measure<'a> { Box::new(move || work(&mut sides[side].borrow_mut())) };
    Case {
        path: Path::VersusControllers,
        label: label.to_owned(),
        sides: vec![(KAFKA, measure(0)), ("ottla", measure(1))],
        targets: targets.to_vec(),
    }
}

/// Three unused addresses.
pub(crate) fn addresses() -> Result<Addresses> {
    Ok([free_address()?, free_address()?, free_address()?])
}

/// With addresses of `brokers`, the nodes have both roles.
fn kafka<'a>(
    jars: &FilePath,
    dir: &FilePath,
    placement: Placement,
    brokers: Option<Addresses>,
) -> Result<Start<'a>> {
    let voters = addresses()?;
    let format = |index: usize| {
        let dir = dir.join(index.to_string());
        Kafka::broker(
            jars,
            &dir,
            voters[index],
            &properties(index, voters, brokers),
        )
    };
    let formatted = [format(0)?, format(1)?, format(2)?];
    Ok(Box::new(move |index| formatted[index].start(&placement)))
}

fn ottla(
    program: &FilePath,
    dir: PathBuf,
    placement: Placement,
    brokers: Option<Addresses>,
) -> Result<Start<'_>> {
    let voters = addresses()?;
    Ok(Box::new(move |index| {
        let home = dir.join(index.to_string());
        std::fs::create_dir_all(&home).context("creating a directory")?;
        let mut properties = properties(index, voters, brokers);
        properties.push(format!("ottla.cluster.id={CLUSTER_ID}"));
        Server::broker_with(
            properties,
            voters[index],
            program,
            &home.join("data"),
            &placement,
        )
    }))
}

/// The properties of a node of either kind.
pub(crate) fn properties(
    index: usize,
    voters: Addresses,
    brokers: Option<Addresses>,
) -> Vec<String> {
    let listed = (FIRST_ID..)
        .zip(voters)
        .map(|(id, at)| format!("{id}@{at}"));
    let mut properties = vec![
        format!("node.id={}", FIRST_ID + index),
        "controller.listener.names=CONTROLLER".into(),
        format!(
            "controller.quorum.voters={}",
            listed.collect::<Vec<_>>().join(",")
        ),
    ];
    let listeners = format!("listeners=CONTROLLER://{}", voters[index]);
    properties.extend(match brokers {
        Some(brokers) => vec![
            "process.roles=broker,controller".into(),
            format!("{listeners},PLAINTEXT://{}", brokers[index]),
        ],
        None => vec![
            "process.roles=controller".into(),
            listeners,
            // The brokers send no heartbeats.
            "broker.session.timeout.ms=86400000".into(),
        ],
    });
    properties
}

/// How a node fails.
#[derive(Clone, Copy)]
enum Fault {
    /// SIGSTOP. It is like a machine that has died: the connections stay open.
    Hang,
    Kill,
    Terminate,
}

/// Returns the time from the fault until `recover` has returned. The node has ended afterwards.
fn time_fault(
    node: Server,
    fault: Fault,
    recover: impl FnOnce() -> Result<()>,
) -> Result<Duration> {
    let start = now();
    let frozen = match fault {
        Fault::Hang => Some(node.freeze()?),
        Fault::Terminate => node.terminate().map(|()| None)?,
        Fault::Kill => {
            node.kill()?;
            return recover().map(|()| now() - start);
        }
    };
    recover()?;
    let wall = now() - start;
    // The process that is stopping gets no second signal before it is done.
    std::thread::sleep(Duration::from_secs(1));
    drop((frozen, node));
    Ok(wall)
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

    fn fail_over(&mut self, fault: Fault) -> Result<Sample> {
        let (topics, (index, _)) = (self.new_names(1), self.leader()?);
        let old = self.nodes[index].take().expect("invariant: a leader runs");
        let change = || self.at_leader(&mut |client| create(client, &topics[0], 1));
        let wall = time_fault(old, fault, || change().map(drop))?;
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
