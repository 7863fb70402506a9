//! How brokers stop: cleanly, killed, by a power failure of their own, or of all at once. The simulated file system decides
//! what is left of their disks.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_protocol::ids::BrokerId;
use ottla_runtime::clock::Clock;
use ottla_storage::fs::crash::CrashFs;

use super::{BROKERS, Broker, Message, SESSION, Simulation};

impl Simulation {
    /// Stop a broker in any way that the cluster has to survive.
    pub(super) fn fail(&mut self, id: BrokerId) {
        let (may_crash, may_lose_power) = self.survivable(id);
        if !may_crash || self.random.chance(30) {
            return self.stop(id);
        }
        let Some(disk) = self.interrupt_work(id) else {
            return;
        };
        let disk = match may_lose_power && self.random.chance(60) {
            true => self.without_power(&disk),
            false => disk,
        };
        self.take_down(id, disk, None);
    }

    /// Kill a broker between two events, if the cluster has to survive that.
    pub(super) fn kill(&mut self, id: BrokerId) {
        let (may_crash, _) = self.survivable(id);
        if may_crash && let Some(disk) = self.node(id).map(|node| node.disk.kill()) {
            self.take_down(id, disk, None);
        }
    }

    /// All machines lose power, also those whose brokers were killed before.
    pub(super) fn cut_all_power(&mut self) {
        for id in BROKERS {
            if let Some(disk) = self.interrupt_work(id) {
                self.take_down(id, disk, None);
            }
            if let Broker::Down { disk, clean } = &self.brokers[id.0 as usize - 1] {
                let (disk, clean) = (disk.clone(), *clean);
                let disk = self.without_power(&disk);
                self.brokers[id.0 as usize - 1] = Broker::Down { disk, clean };
            }
        }
    }

    /// Whether a broker may be killed now, and whether it may lose power. Always, if all replicas flush what they acknowledge.
    ///
    /// Otherwise: until a failed broker registers again, the controllers can elect it, although committed records may be
    /// missing from its log. Apache Kafka survives fewer than `min.insync.replicas` such brokers at once, here one: two of them
    /// are still enough for the ISR when the third replica shuts down, which is then no longer eligible as leader (KIP-966).
    /// The only eligible replica keeps its log, and is killed only while it leads: once no replica is eligible, the controllers
    /// elect the last leader.
    fn survivable(&self, id: BrokerId) -> (bool, bool) {
        if self.is_durable {
            return (true, true);
        }
        let known = self.metadata.partition();
        let (isr, elr) = (&known.isr, &known.eligible_leader_replicas);
        let is_only_one = isr.iter().chain(elr).all(|member| *member == id);
        let has_failed = |other: &BrokerId| {
            let broker = &self.brokers[other.0 as usize - 1];
            let may_lead = self.metadata.image.cluster.is_active(*other) || elr.contains(other);
            may_lead && matches!(broker, Broker::Down { clean: None, .. })
        };
        let must_be_clean = BROKERS.iter().any(has_failed) || is_only_one && known.leader != id;
        (!must_be_clean, self.min_isr > 1 && !is_only_one)
    }

    /// A controlled shutdown. The broker does not always wait until the others know the new leader.
    pub(super) fn stop(&mut self, id: BrokerId) {
        self.set_stalled(id, false);
        let waits = self.running(id).is_some() && self.random.chance(50);
        for attempt in 0.. {
            if self.heartbeat(id, true) || !waits {
                break;
            }
            assert!(
                attempt < 100,
                "the controlled shutdown of {id} does not end"
            );
            self.clock.advance(SESSION / 2);
            for other in BROKERS.into_iter().filter(|other| *other != id) {
                self.learn(other);
            }
            self.metadata.fence_stale_brokers(self.clock.monotonic());
        }
        let Some(node) = self.node(id) else { return };
        let epoch = node.epoch;
        node.manager.close_late_replicas();
        node.manager.checkpoint_high_watermarks();
        node.manager.logs().close(epoch).unwrap();
        let disk = node.disk.kill();

        self.take_down(id, disk, Some(epoch));
    }

    /// The disk of a running broker at any moment while it handles a response, flushes or checkpoints. Nobody else sees what
    /// it does, so the broker must be taken down next.
    fn interrupt_work(&mut self, id: BrokerId) -> Option<CrashFs> {
        let (last, changes) = (self.random.below(16), AtomicU64::new(0));
        let checkpoints = self.random.chance(30);
        let taken = Arc::new(OnceLock::new());
        let (disk, snapshot) = (self.node(id)?.disk.clone(), Arc::clone(&taken));
        disk.observe(Box::new(move |disk| {
            if changes.fetch_add(1, Ordering::Relaxed) == last {
                snapshot.get_or_init(|| disk.kill());
            }
        }));
        let is_response =
            |message: &Message| matches!(message, Message::Fetched { to, .. } if *to == id);
        if let Some(at) = self.network.iter().position(is_response) {
            let message = self.network.swap_remove(at);
            self.receive(message, false);
        }
        if checkpoints {
            self.node(id)?.sync();
            self.checkpoint(id);
        }
        Some(taken.get().cloned().unwrap_or_else(|| disk.kill()))
    }

    /// What a power failure leaves of a disk: often nothing that was not synced, otherwise any part of it.
    fn without_power(&mut self, disk: &CrashFs) -> CrashFs {
        let percent = self.random.below(150).saturating_sub(50);
        disk.crash(self.random.bits(), percent)
    }

    pub(super) fn take_down(&mut self, id: BrokerId, disk: CrashFs, clean: Option<i64>) {
        // Its connections are closed.
        self.unacknowledged.retain(|(leader, _)| *leader != id);
        self.network.retain(|message| !matches!(message, Message::Fetched { to, .. } | Message::AlteredPartition { to, .. } if *to == id));
        for message in &mut self.network {
            if let Message::Fetched { from, answer, .. } = message
                && *from == id
            {
                *answer = None;
            }
        }
        self.brokers[id.0 as usize - 1] = Broker::Down { disk, clean };
    }
}
