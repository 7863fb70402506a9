//! The history of one seed: random events of producers, brokers, their disks, the controller and the network.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::record::DIRECTORY_LOST;
use ottla_partition::Partition;
use ottla_partition::pending_commits::PendingCommits;
use ottla_protocol::ids::{BrokerId, Offset, Timestamp};
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, FetchRequest};
use ottla_protocol::record::{BatchBuilder, ValidBatch};
use ottla_protocol::testing::Random;
use ottla_runtime::clock::{Clock, ManualClock};
use ottla_storage::fs::crash::CrashFs;

use super::checker::{Checker, check_epochs, content};
use super::metadata::{Metadata, SESSION};
use super::node::{FETCH_VERSION, FetchAnswer, Node, Setup};

mod damage;
mod failures;
mod late_disks;
mod network;
mod scenarios;

const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

/// The value and the end offset of a record that a producer waits for.
type Unacknowledged = PendingCommits<(Vec<u8>, Offset)>;

/// A fault that the checks have to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Followers learn a high watermark that is one record too high.
    HighWatermark,
    /// Followers do not notice that their log differs from the leader's.
    NoTruncation,
    /// The controller forgets that leaders have removed replicas from the ISR.
    OwnIsr,
    /// Followers claim to have records that they have only asked for.
    EarlyFetchOffset,
    /// Brokers that are relied on to flush what they acknowledge do not.
    NoFlush,
    /// A replica that has crashed while its disk was late is elected like any other.
    NoWitnesses,
}

impl Fault {
    pub(super) const ALL: [Self; 5] = [
        Self::HighWatermark,
        Self::NoTruncation,
        Self::OwnIsr,
        Self::EarlyFetchOffset,
        Self::NoFlush,
    ];
}

enum Message {
    Fetch {
        from: BrokerId,
        to: BrokerId,
        id: u64,
        request: FetchRequest,
    },
    Fetched {
        from: BrokerId,
        to: BrokerId,
        id: u64,
        /// `None` if the connection was lost.
        answer: Option<FetchAnswer>,
    },
    AlterPartition {
        from: BrokerId,
        id: u64,
        request: AlterPartitionRequest,
    },
    AlteredPartition {
        to: BrokerId,
        id: u64,
        response: Option<AlterPartitionResponse>,
    },
}

enum Broker {
    Up(Box<Node>),
    Down {
        disk: CrashFs,
        /// The epoch of its last process, if it was stopped cleanly.
        clean: Option<i64>,
    },
}

pub(crate) struct Simulation {
    random: Random,
    fault: Option<Fault>,
    clock: Arc<ManualClock>,
    metadata: Metadata,
    min_isr: u64,
    /// `ottla.flush.on.acks.all` is set, and all producers use acks=all.
    is_durable: bool,
    /// Set if most producers use acks=1 all the same. Only these values, which were acknowledged with acks=all, must survive.
    acknowledged: Option<Vec<Vec<u8>>>,
    /// Followers send their next request before they apply a response.
    reads_ahead: bool,
    setup: Setup,
    brokers: [Broker; 3],
    network: Vec<Message>,
    next_id: u64,
    checker: Checker,
    /// With the broker that the producer waits for.
    unacknowledged: Vec<(BrokerId, Unacknowledged)>,
    /// A follower that has just replaced records after a truncation, which is a bad moment to be killed.
    exposed: Option<BrokerId>,
    /// No message is lost and no broker fails any more.
    is_healing: bool,
    /// Some records cannot be read, so the logs are not checked.
    is_damaged: bool,
    /// What has happened, for a failed test.
    history: Vec<String>,
}

impl Drop for Simulation {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let latest = self.history.len().saturating_sub(150);
            (self.history[latest..].iter()).for_each(|event| println!("{event}"));
        }
    }
}

impl Simulation {
    pub(crate) fn new(seed: u64, fault: Option<Fault>) -> Self {
        Self::with_configs(seed, fault, &[])
    }

    /// From here on, the history is another one than that of its first seed.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.random = Random(seed);
    }

    /// The partition on each broker that believes that it leads.
    pub(crate) fn leaders(&self) -> Vec<Arc<Partition>> {
        BROKERS
            .into_iter()
            .filter_map(|id| self.running(id)?.led())
            .collect()
    }

    pub(crate) fn with_configs(seed: u64, fault: Option<Fault>, configs: &[(&str, &str)]) -> Self {
        let (min_isr, is_durable) = (1 + seed % 2, seed % 4 < 2);
        let mut metadata = Metadata::new(&BROKERS, min_isr);
        configs
            .iter()
            .for_each(|(name, value)| metadata.configure(name, value));
        if seed % 3 == 2 {
            // Nothing is compacted, but recovery accepts gaps between the segments.
            metadata.configure("cleanup.policy", "compact");
        }
        let setup = Setup {
            flushes: is_durable && fault != Some(Fault::NoFlush),
            holds_flushes: true,
            has_journal: seed % 5 != 4,
        };
        let mut simulation = Self::start(seed, metadata, setup);
        (simulation.min_isr, simulation.is_durable) = (min_isr, is_durable);
        simulation.fault = fault;
        simulation
    }

    /// A cluster for acks=all and `min.insync.replicas=2`, without planted faults.
    fn start(seed: u64, metadata: Metadata, setup: Setup) -> Self {
        let clock = Arc::new(ManualClock::new(Timestamp(0)));
        let brokers = BROKERS.map(|id| {
            let epoch = metadata.image.cluster.broker(id).unwrap().epoch();
            let (disk, clock) = (CrashFs::default(), Arc::clone(&clock));
            let node = Node::start(id, disk, epoch, clock, &metadata, setup);
            Broker::Up(Box::new(node))
        });
        Self {
            random: Random(seed),
            fault: None,
            clock,
            metadata,
            min_isr: 2,
            is_durable: true,
            acknowledged: None,
            reads_ahead: false,
            setup,
            brokers,
            network: Vec::new(),
            next_id: 0,
            checker: Checker::default(),
            unacknowledged: Vec::new(),
            exposed: None,
            is_healing: false,
            is_damaged: false,
            history: Vec::new(),
        }
    }

    /// Note an event, with the state of all replicas after it.
    fn note(&mut self, event: &str) {
        let mut line = event.to_owned();
        for broker in &self.brokers {
            let state = match broker {
                Broker::Down { .. } => "down".to_owned(),
                Broker::Up(node) => node.partition().map_or("closed".to_owned(), |partition| {
                    let (offsets, reader) = (partition.offsets(), partition.reader());
                    let role = partition.assignment();
                    let isr = partition.leader_state();
                    let isr = isr
                        .map(|leader| format!("{:?}", leader.isr()))
                        .unwrap_or_default();
                    let epochs = reader.latest_epoch().map_or(-1, |epoch| epoch.0);
                    format!(
                        "{:?}@{} hw {} end {} of {epochs} {isr}",
                        role.role,
                        role.leader_epoch,
                        offsets.high_watermark,
                        reader.log_end_offset()
                    )
                }),
            };
            line += &format!("\n    {state}");
        }
        let known = self.metadata.partition();
        line += &format!(
            "\n    controller: leader {} @{} isr {:?} elr {:?}",
            known.leader, known.leader_epoch, known.isr, known.eligible_leader_replicas
        );
        self.history.push(line);
    }

    /// Number of writes to the journals of the running brokers, as leaders and as followers.
    pub(super) fn journal_writes(&mut self) -> [u64; 2] {
        let mut writes = [0; 2];
        for id in BROKERS {
            if let Some(node) = self.node(id) {
                let journal = node.manager.logs().journals()[0].stats();
                writes[usize::from(node.led().is_none())] += journal.writes;
            }
        }
        writes
    }

    fn node(&mut self, id: BrokerId) -> Option<&mut Node> {
        match &mut self.brokers[id.0 as usize - 1] {
            Broker::Up(node) => Some(node),
            Broker::Down { .. } => None,
        }
    }

    fn running(&self, id: BrokerId) -> Option<&Node> {
        match &self.brokers[id.0 as usize - 1] {
            Broker::Up(node) => Some(node),
            Broker::Down { .. } => None,
        }
    }

    fn any(&mut self) -> BrokerId {
        BROKERS[self.random.below(3) as usize]
    }

    /// One random event.
    pub(crate) fn step(&mut self) {
        let any = self.any();
        let event = self.random.below(200);
        match event {
            0..30 => self.produce(any),
            30..87 => self.deliver(),
            87..89 => self.report_slow_disk(any),
            89 => self.step_aside(any),
            90..124 => self.send(any),
            124..138 => self.learn(any),
            138..144 => {
                let seconds = self.random.below(12);
                self.pass(Duration::from_secs(seconds));
                self.metadata.fence_stale_brokers(self.clock.monotonic());
            }
            144..149 => self.shrink(any),
            149..153 => self.checkpoint(any),
            153..163 => self.flush(any),
            163..165 => self.metadata.elect_preferred(),
            165..173 => self.elect(any),
            173..183 => self.round(),
            183..187 => self.check_disk(any),
            187..189 => {
                let is_full = self.random.chance(40);
                self.set_disk(any, is_full);
            }
            189 if self.is_durable => self.cut_all_power(),
            189..193 => self.fail(any),
            _ => self.recover(any),
        }
        self.note(&format!("event {event} at {any}"));
        self.check();
    }

    /// Let time pass. Some of the running brokers do not get their heartbeats through.
    fn pass(&mut self, time: Duration) {
        self.clock.advance(time);
        for id in BROKERS {
            if self.is_healing || self.random.chance(90) {
                self.heartbeat(id, false);
            }
        }
    }

    /// Send a heartbeat of a broker that runs. True if it may shut down.
    fn heartbeat(&mut self, id: BrokerId, want_shut_down: bool) -> bool {
        let Some(applied) = self.running(id).map(|node| node.applied) else {
            return false;
        };
        let now = self.clock.monotonic();
        let response = self.metadata.heartbeat(id, applied, want_shut_down, now);
        assert_eq!(response.error_code, 0);
        response.should_shut_down
    }

    /// For a moment everything goes as it should.
    fn round(&mut self) {
        for id in BROKERS {
            self.recover(id);
            self.learn(id);
            self.check_disk(id);
            self.flush(id);
            self.send(id);
        }
        while !self.network.is_empty() {
            self.deliver();
        }
        self.clock.advance(Duration::from_millis(200));
    }

    /// A batch with one record. Its timestamp rolls segments now and then.
    fn record(&self, value: &[u8]) -> ValidBatch {
        let mut batch = BatchBuilder::new();
        batch.append(self.clock.now(), None, Some(value));
        batch.build().unwrap()
    }

    fn produce(&mut self, at: BrokerId) {
        let value = self.random.bits().to_be_bytes().to_vec();
        // A power failure may take any other record, even if consumers have seen it.
        let acks_all = match self.acknowledged {
            Some(_) => self.random.chance(30),
            None => self.is_durable || self.random.chance(70),
        };
        let Some(partition) = self.node(at).and_then(|node| node.led()) else {
            return;
        };
        let batch = self.record(&value);
        if let Ok(produced) = partition.produce(batch, None, acks_all, self.clock.now())
            && let Some(records) = produced.commit_upto
        {
            let mut pending = PendingCommits::default();
            pending.add((value, records.upto), &partition, records);
            self.unacknowledged.push((at, pending));
        }
        self.settle(at);
    }

    /// Run the flushes that a leader has queued.
    fn flush(&mut self, id: BrokerId) {
        if let Some(node) = self.node(id).filter(|node| !node.is_stalled) {
            node.run_flushes();
        }
    }

    /// Make a broker the leader, as a reassignment would. It often begins to write before the others know of it.
    fn elect(&mut self, id: BrokerId) {
        if self.metadata.elect(id) && self.random.chance(60) {
            (0..3).for_each(|_| self.learn(id));
            self.produce(id);
            self.flush(id);
            self.checkpoint(id);
        }
    }

    fn set_disk(&mut self, id: BrokerId, is_full: bool) {
        if let Some(node) = self.node(id) {
            node.disk.set_available(is_full.then_some(0));
            node.manager.check_dirs().unwrap();
        }
    }

    /// A broker has a slow disk for a while. Not each of the others hears of it.
    fn report_slow_disk(&mut self, slow: BrokerId) {
        let now = self.clock.monotonic();
        for id in BROKERS {
            if self.random.chance(80)
                && let Some(node) = self.node(id)
            {
                let brokers = &node.manager.replica_context().slow_brokers;
                brokers.report(slow, Some("slow"), now);
                self.check_disk(id);
            }
        }
    }

    /// The disk of a broker hangs, so it asks to be fenced. What it was doing ends later.
    fn step_aside(&mut self, id: BrokerId) {
        if let Some(applied) = self.running(id).map(|node| node.applied) {
            (self.metadata).ask_to_be_fenced(id, applied, self.clock.monotonic());
        }
    }

    /// Run the periodic checks of a broker, and tell the controller what they have found.
    fn check_disk(&mut self, id: BrokerId) {
        let reports = self.node(id).map(Node::check_disk);
        for replica in reports.into_iter().flatten() {
            self.metadata.assign(id, &replica);
        }
    }

    /// Handle what the partitions of a broker want from others.
    fn settle(&mut self, id: BrokerId) {
        if let Some(node) = self.node(id) {
            node.handle_events();
        }
    }

    /// Send the requests of a broker that are due.
    fn send(&mut self, from: BrokerId) {
        let mut next_id = self.next_id;
        let fault = self.fault;
        // A fetcher that has not synced yet must not report too much either.
        let syncs = self.is_healing || self.random.chance(85);
        let Some(node) = self.node(from) else { return };
        if syncs {
            node.sync();
        } else {
            node.begin_slow_checkpoints();
        }
        let (now, epoch) = (node.now(), node.epoch);
        let mut sent = Vec::new();
        for (leader, (fetcher, pending)) in &mut node.fetchers {
            if pending.is_some() {
                continue;
            }
            let Some(mut request) = fetcher.next_request(FETCH_VERSION, epoch, now) else {
                continue;
            };
            let topics = request.topics.iter_mut();
            for partition in topics.flat_map(|topic| &mut topic.partitions) {
                match fault {
                    Some(Fault::NoTruncation) => partition.last_fetched_epoch = -1,
                    Some(Fault::EarlyFetchOffset) => partition.fetch_offset += 1,
                    _ => {}
                }
            }
            next_id += 1;
            *pending = Some(next_id);
            sent.push(Message::Fetch {
                from,
                to: *leader,
                id: next_id,
                request,
            });
        }
        if node.pending_isr_changes.is_none()
            && let Some((request, changes)) = node.isr_changes.next_request(from, epoch)
        {
            next_id += 1;
            node.pending_isr_changes = Some((next_id, changes));
            sent.push(Message::AlterPartition {
                from,
                id: next_id,
                request,
            });
        }
        self.next_id = next_id;
        self.network.extend(sent);
        self.reset_offsets(from);
    }

    /// Ask the leaders for their offsets if the log of a follower is outside of theirs.
    fn reset_offsets(&mut self, id: BrokerId) {
        let Some(node) = self.node(id) else { return };
        let fetchers = node.fetchers.iter();
        let asked: Vec<_> = fetchers
            .flat_map(|(leader, (fetcher, _))| {
                let partitions = fetcher.out_of_range();
                partitions.into_iter().map(|partition| (*leader, partition))
            })
            .collect();
        for (leader, partition) in asked {
            let known = self
                .node(leader)
                .map(|node| node.leader_log(partition.leader_epoch));
            let error = ottla_protocol::ResponseError::NetworkException;
            let Some(node) = self.node(id) else { return };
            let now = node.now();
            if let Some((fetcher, _)) = node.fetchers.get_mut(&leader) {
                fetcher.handle_leader_log(&partition, known.unwrap_or(Err(error)), now);
            }
        }
    }

    /// Let a broker learn the next metadata.
    fn learn(&mut self, id: BrokerId) {
        let count = 1 + self.random.below(5) as usize;
        let leader_epoch = |node: &Node| node.led().map(|partition| partition.leader_epoch());
        let Broker::Up(node) = &mut self.brokers[id.0 as usize - 1] else {
            return;
        };
        let before = leader_epoch(node);
        node.apply_metadata(&self.metadata, count);
        if let Some(partition) = node
            .led()
            .filter(|_| leader_epoch(node) != before && !self.is_damaged)
        {
            self.checker.check_leader(&partition);
        }
        self.heartbeat(id, false);
        self.report_logs(id);
    }

    fn shrink(&mut self, id: BrokerId) {
        if let Some(node) = self.node(id) {
            node.manager.shrink_isrs();
        }
        self.settle(id);
    }

    fn checkpoint(&mut self, id: BrokerId) {
        let with_logs = self.random.chance(50);
        if let Some(node) = self.node(id).filter(|node| !node.is_stalled) {
            node.manager.checkpoint_high_watermarks();
            if with_logs {
                node.manager.checkpoint();
            }
        }
    }

    /// Start a broker that is down, or let its session expire.
    fn recover(&mut self, id: BrokerId) {
        let starts = self.is_healing || self.random.chance(60);
        let Broker::Down { disk, clean } = &self.brokers[id.0 as usize - 1] else {
            return;
        };
        let (disk, previous_epoch) = (disk.clone(), clean.unwrap_or(-1));
        if !starts {
            self.pass(2 * SESSION);
            return self.metadata.fence_stale_brokers(self.clock.monotonic());
        }
        // The session of a process that was killed has to expire, but the controller need not have fenced it.
        let epoch = loop {
            match self
                .metadata
                .register(id, previous_epoch, self.clock.monotonic())
            {
                Some(epoch) => break epoch,
                None => self.pass(SESSION),
            }
        };
        // Its partitions open only with the metadata of its registration, which has taken all leaderships away from it.
        let clock = Arc::clone(&self.clock);
        let node = Node::start(id, disk, epoch, clock, &self.metadata, self.setup);
        if !self.is_damaged {
            check_epochs(&node.partition().unwrap());
        }
        self.brokers[id.0 as usize - 1] = Broker::Up(Box::new(node));
    }

    fn check(&mut self) {
        for broker in &self.brokers {
            if let Broker::Up(node) = broker
                && let Some(partition) = node.partition()
                && self.acknowledged.is_none()
            {
                self.checker.check(&partition);
            }
        }
        for (leader, pending) in std::mem::take(&mut self.unacknowledged) {
            if !pending.wait().is_done() {
                self.unacknowledged.push((leader, pending));
                continue;
            }
            for ((value, upto), outcome) in pending.into_results() {
                match (outcome, &mut self.acknowledged) {
                    (Ok(()), Some(values)) => values.push(value),
                    (Ok(()), None) => self.checker.check_acknowledged(&value, upto),
                    (Err(_), _) => {}
                }
            }
        }
    }

    /// Whether all replicas are in sync, can be elected, and have committed all that they have.
    fn is_settled(&self) -> bool {
        let known = self.metadata.partition();
        let leader_end = (known.has_leader().then(|| self.running(known.leader)))
            .flatten()
            .and_then(Node::end);
        let has_all = |id: &BrokerId| {
            self.running(*id).is_some_and(|node| {
                let committed = (node.partition()).map(|one| one.offsets().high_watermark);
                node.applied == self.metadata.records.len()
                    && node.end() == leader_end
                    && committed == leader_end
            })
        };
        known.isr.len() == BROKERS.len()
            && !known.directories.contains(&DIRECTORY_LOST)
            && BROKERS.iter().all(has_all)
    }

    /// Let everything recover. All replicas must then be in sync and equal.
    pub(crate) fn heal(&mut self) {
        self.is_healing = true;
        for id in BROKERS {
            self.set_disk(id, false);
            self.set_stalled(id, false);
        }
        for round in 0.. {
            if round >= 10 && self.is_settled() {
                break;
            }
            assert!(round < 300, "{:?}", self.metadata.partition());
            self.round();
            self.note("healing");
            self.check();
        }
        let mut contents = Vec::new();
        for id in BROKERS {
            let partition = self.node(id).unwrap().partition().unwrap();
            self.checker.check_leader(&partition);
            check_epochs(&partition);
            contents.push(content(&partition, partition.reader().log_end_offset()));
        }
        assert!(contents.iter().all(|content| *content == contents[0]));
    }
}
