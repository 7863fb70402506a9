//! Three nodes with both roles: how long producers wait when the one ends that leads both the quorum and their partition.

use std::net::SocketAddr;
use std::time::Duration;

use ottla_protocol::messages::DescribeQuorumRequest;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};

use super::{FIRST_ID, Start, end};
use crate::batch;
use crate::client::Client;
use crate::clock::now;
use crate::drive::Conversation;
use crate::error::{BenchError, Result};
use crate::produce::ToBroker;
use crate::request::{Template, topic_name};
use crate::sample::Sample;
use crate::server::Server;
use crate::testbed::timestamp_ms;
use crate::versus::eventually;

const BATCH_LEN: usize = 1000;

/// The nodes of one side. The address of a [`Server`] is that of its controller.
pub(super) struct Combined<'a> {
    start: Start<'a>,
    /// `None` while one is down.
    nodes: Vec<Option<Server>>,
    brokers: [SocketAddr; 3],
}

impl<'a> Combined<'a> {
    /// `start` gives the nodes these addresses for clients.
    pub(super) fn start(start: Start<'a>, brokers: [SocketAddr; 3]) -> Result<Self> {
        let nodes = (0..3).map(|index| start(index).map(Some));
        Ok(Self {
            nodes: nodes.collect::<Result<_>>()?,
            start,
            brokers,
        })
    }

    /// The index of the active controller.
    fn leader(&self) -> Result<usize> {
        let topic = TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        eventually("an active controller", || {
            let leads = |node: &Option<Server>| {
                let answer = Client::connect(node.as_ref()?.address)
                    .ok()?
                    .call(0, &request)
                    .ok()?;
                Some(answer.topics.first()?.partitions.first()?.error_code == 0)
            };
            Ok(self.nodes.iter().position(|node| leads(node) == Some(true)))
        })
    }

    /// Waits until each broker knows all three.
    fn await_brokers(&self) -> Result<()> {
        let knows_all = |address| {
            let answer = Client::connect(address).and_then(|mut it| it.count_brokers());
            answer.is_ok_and(|brokers| brokers == 3)
        };
        eventually("three brokers", || {
            Ok(self.brokers.into_iter().all(knows_all).then_some(()))
        })
    }

    /// The time until another node accepts a batch with acks=all, and the memory of that node.
    pub(super) fn fail_over(&mut self, hangs: bool) -> Result<Sample> {
        self.await_brokers()?;
        let leader = self.leader()?;
        let order = [leader, (leader + 1) % 3, (leader + 2) % 3];
        let (topic, ids) = (
            format!("fail-over-{}", timestamp_ms()),
            order.map(|it| (FIRST_ID + it) as i32),
        );
        Client::connect(self.brokers[leader])?.create_topic_with(&topic, 1, &[], &ids)?;
        let template =
            Template::produce_to(&topic, 0..1, &batch::sized(BATCH_LEN, timestamp_ms())?, -1)?;
        let write = |address| {
            eventually("a leader", || {
                match ToBroker::one_at_a_time_to(address, template.clone())?.turn() {
                    Err(BenchError::ErrorCode { .. }) => Ok(None),
                    written => written.map(Some),
                }
            })
        };
        write(self.brokers[leader])?;
        let old = self.nodes[leader].take().expect("invariant: a leader runs");
        let start = now();
        let frozen = end(&old, hangs)?;
        write(self.brokers[order[1]])?;
        let sample = Sample {
            wall: now() - start,
            requests: 1,
            ..Sample::default()
        };
        // The process that is stopping gets no second signal before it is done.
        std::thread::sleep(Duration::from_secs(1));
        drop((frozen, old));
        self.nodes[leader] = Some((self.start)(leader)?);
        self.await_brokers()?;
        Client::connect(self.brokers[order[1]])?.delete_topic(&topic)?;
        let successor = self.nodes[order[1]].as_ref();
        successor.expect("invariant: all run").with_usage(sample)
    }
}

impl Drop for Combined<'_> {
    /// After SIGTERM, the last broker of Apache Kafka would wait minutes for a controller.
    fn drop(&mut self) {
        for node in self.nodes.drain(..).flatten() {
            node.kill().ok();
        }
    }
}
