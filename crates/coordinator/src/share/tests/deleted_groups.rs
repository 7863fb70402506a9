//! Simulation of a share group that is deleted while its partitions are initialized, with both coordinators on a disk in
//! memory; each seed is one run.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_config::topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use ottla_controller::testing::service;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::service::MetadataService;
use ottla_partition::testing::Node;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::share_group_heartbeat::ShareGroupHeartbeatRequest;
use ottla_protocol::ids::{Timestamp, TopicId};
use ottla_protocol::testing::{Random, is_default_run, seeds};
use ottla_runtime::clock::{Clock, ManualClock};
use ottla_runtime::shutdown::Shutdown;

use crate::group::coordinator::GroupCoordinator;
use crate::group::message::{GroupRequest, GroupResponse, Origin};
use crate::group::share::InitializeState;
use crate::share::coordinator::{Dependencies, ShareCoordinator};
use crate::share::message::SharePartitionKey;
use crate::share_progress;

const PARTITIONS: i32 = 2;

/// Members join and leave, the group is deleted at any time, and initializations are late, lost, or not reported because
/// the broker was killed. In the end the next member must get all partitions, with state.
#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_group_can_come_back() {
    let mut deletions = 0;
    for seed in seeds(40) {
        let mut simulation = Simulation::new(seed).await;
        for step in 0..60 {
            simulation.step(step).await;
        }
        deletions += simulation.deletions;
        simulation.check().await;
    }
    assert!(deletions > 50 || !is_default_run(), "{deletions}");
}

#[derive(Default)]
struct Member {
    id: String,
    epoch: i32,
    partitions: BTreeSet<i32>,
}

struct Simulation {
    groups: GroupCoordinator,
    shares: Arc<ShareCoordinator>,
    clock: Arc<ManualClock>,
    topic: TopicId,
    random: Random,
    members: Vec<Member>,
    /// Requests that the share coordinator has not received yet.
    pending: Vec<InitializeState>,
    deletions: usize,
}

impl Simulation {
    async fn new(seed: u64) -> Self {
        let mut node = Node::new();
        node.create_topic("s", PARTITIONS);
        node.create_topic(OFFSETS_TOPIC, 1);
        node.create_topic(SHARE_STATE_TOPIC, 1);
        let clock = Arc::new(ManualClock::new(Timestamp(1_000_000)));
        let groups = GroupCoordinator::new(
            &BrokerConfig::default(),
            usize::MAX,
            &node.image,
            Arc::clone(&node.partitions),
            Arc::clone(&clock) as _,
            Shutdown::new(),
        );
        assert!(groups.start());
        let partitions = || GroupRequest::SharePartitions("g".into());
        while groups.ask("g", partitions()).await == Err(ResponseError::CoordinatorLoadInProgress) {
            tokio::task::yield_now().await;
        }
        let shares = ShareCoordinator::new(Dependencies {
            max_content: usize::MAX,
            metadata: MetadataService {
                cache: Arc::new(MetadataCache::new(Arc::clone(&node.image))),
                ..service(&[])
            },
            partitions: Arc::clone(&node.partitions),
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            shutdown: Shutdown::new(),
            brokers: None,
        });
        Self {
            groups,
            shares,
            clock,
            topic: node.image.topics.by_name("s").unwrap().id(),
            random: Random(seed),
            members: Vec::new(),
            pending: Vec::new(),
            deletions: 0,
        }
    }

    async fn step(&mut self, step: usize) {
        match self.random.below(10) {
            0..=2 if self.members.len() < 3 => {
                self.members.push(Member {
                    id: format!("m{step}"),
                    ..Member::default()
                });
                self.heartbeat(self.members.len() - 1).await;
            }
            3..=5 if !self.members.is_empty() => {
                let at = self.random.below(self.members.len() as u64) as usize;
                self.heartbeat(at).await;
            }
            6 => self.delete().await,
            7 => {
                let passed = self.random.below(35);
                self.clock.advance(Duration::from_secs(passed));
            }
            _ => self.initialize(true).await,
        }
    }

    async fn ask(&self, request: GroupRequest) -> GroupResponse {
        self.groups.ask("g", request).await.unwrap()
    }

    async fn heartbeat(&mut self, at: usize) {
        let member = &self.members[at];
        let origin = Origin {
            version: 1,
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
        };
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            subscribed_topic_names: (member.epoch == 0).then(|| vec!["s".to_owned()]),
            ..Default::default()
        };
        let response = self.ask(GroupRequest::ShareGroupHeartbeat(origin, request));
        let GroupResponse::ShareGroupHeartbeat(response, initialize) = response.await else {
            panic!("no heartbeat response");
        };
        self.pending.extend(initialize);
        let member = &mut self.members[at];
        // A rejected member joins again.
        member.epoch = match response.error_code {
            0 => response.member_epoch,
            _ => 0,
        };
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            member.partitions = topics.flat_map(|topic| topic.partitions).collect();
        }
    }

    async fn leave(&mut self) {
        while let Some(member) = self.members.last_mut() {
            if member.epoch > 0 {
                member.epoch = -1;
                self.heartbeat(self.members.len() - 1).await;
            }
            self.members.pop();
        }
    }

    /// One of the pending initializations, with random faults: it never begins, or the group never learns of it.
    async fn initialize(&mut self, with_faults: bool) {
        let count = self.pending.len() as u64;
        if count == 0 {
            return;
        }
        let request = self.pending.swap_remove(self.random.below(count) as usize);
        match self.random.below(10) {
            0 if with_faults => {}
            1 if with_faults => {
                for (key, start_offset) in request.keys() {
                    let (shares, epoch) = (&self.shares, request.state_epoch);
                    // An outdated one is refused.
                    let _ = shares.initialize(key, epoch, start_offset).await;
                }
            }
            _ => {
                share_progress::initialize(&self.groups, &self.shares, &request).await;
            }
        }
    }

    /// Delete the group in the steps of DeleteGroups; anything can happen between them.
    async fn delete(&mut self) {
        self.leave().await;
        let request = GroupRequest::DeleteShareGroupOffsets("g".into(), None);
        let deleted = match self.ask(request).await {
            GroupResponse::DeleteShareGroupOffsets(Ok(deleted)) => deleted,
            _ => return,
        };
        self.interrupt().await;
        let errors = share_progress::delete(&self.groups, &self.shares, "g", &deleted).await;
        assert!(errors.is_empty(), "{errors:?}");
        self.interrupt().await;
        let response = self.ask(GroupRequest::DeleteGroups(vec!["g".into()]));
        let GroupResponse::DeleteGroups(response) = response.await else {
            panic!("no response to DeleteGroups");
        };
        self.deletions += usize::from(response.results[0].error_code == 0);
    }

    async fn interrupt(&mut self) {
        if self.random.chance(40) {
            self.initialize(true).await;
        }
        if self.random.chance(20) {
            self.members.push(Member {
                id: "late".to_owned(),
                ..Member::default()
            });
            self.heartbeat(self.members.len() - 1).await;
        }
    }

    async fn check(&mut self) {
        self.leave().await;
        self.members.push(Member {
            id: "last".to_owned(),
            ..Member::default()
        });
        for _ in 0..12 {
            self.heartbeat(0).await;
            while !self.pending.is_empty() {
                self.initialize(false).await;
            }
            self.clock.advance(Duration::from_secs(31));
        }
        let all: BTreeSet<i32> = (0..PARTITIONS).collect();
        assert_eq!(self.members[0].partitions, all);
        for partition in all {
            let key = SharePartitionKey {
                group: "g".into(),
                topic_id: self.topic,
                partition,
            };
            let state = self.shares.read(key, 0).await;
            assert!(state.is_ok(), "partition {partition}: {state:?}");
        }
    }
}
