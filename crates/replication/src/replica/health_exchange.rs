//! Asks other brokers for their clocks and the speed of their disks. Tells them when this broker is slow, and tells a leader
//! where it has sent a corrupt batch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::{Brokers, Lane};
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::incarnation::is_ottla;
use ottla_partition::disk_health::DiskTimes;
use ottla_partition::manager::{PartitionManager, describe_clock};
use ottla_protocol::declared::ottla_health::{DiskReport, OttlaHealthRequest, SuspectOffset};
use ottla_protocol::ids::{BrokerId, Timestamp};
use ottla_runtime::clock::Clock;
use ottla_storage::lock::lock;
use tokio::time::{sleep, timeout};

/// Time between two rounds.
const PERIOD: Duration = Duration::from_secs(1);
/// A clock is asked for once in this many rounds, unless the own clock or a disk seems wrong.
const CLOCK_ROUNDS: u32 = 10;
/// Number of brokers whose clocks are compared.
const WITNESSES: usize = 4;
/// A later answer would say too little about the clock.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub struct HealthExchange {
    pub partitions: Arc<PartitionManager>,
    pub metadata: Arc<MetadataCache>,
    pub own_id: BrokerId,
    pub brokers: Arc<Brokers>,
    pub clock: Arc<dyn Clock>,
}

impl HealthExchange {
    /// Runs until it is dropped.
    pub async fn run(&self) {
        let (clock, mut was_wrong) = (self.partitions.cluster_clock(), false);
        let (mut asked, mut was_slow) = (BTreeSet::new(), false);
        for round in (0..CLOCK_ROUNDS).cycle() {
            let (is_doubtful, problem) = self.disks();
            if round == 0 || was_wrong || is_doubtful {
                asked.clear();
            }
            let image = self.metadata.image();
            let (peers, known) = (self.peers(&image), clock.known());
            let witnesses = &peers[..peers.len().min(WITNESSES)];
            // The clock of a broker that is down still counts, until there are enough others.
            let is_replaced = |id: &&BrokerId| {
                !witnesses.contains(id)
                    && (witnesses.len() == WITNESSES || image.cluster.broker(**id).is_none())
            };
            known
                .iter()
                .filter(is_replaced)
                .for_each(|id| clock.set(*id, None));
            let mut requests = self.complaints(&image);
            for id in witnesses {
                if asked.insert(*id) {
                    requests.entry(*id).or_default();
                }
            }
            if std::mem::replace(&mut was_slow, problem.is_some()) || was_slow {
                for id in &peers {
                    requests.entry(*id).or_default().disk_reports = vec![DiskReport {
                        broker_id: self.own_id,
                        problem: problem.clone().unwrap_or_default(),
                    }];
                }
            }
            join_all(requests.iter().map(|(id, request)| self.ask(*id, request))).await;
            // Only now does it hand over leaderships, so that the new leaders do not take it back into the ISR.
            let slow = &self.partitions.replica_context().slow_brokers;
            slow.report(self.own_id, problem.as_deref(), self.clock.monotonic());
            let error = clock.error_ms();
            match (error, was_wrong) {
                (Some(error), false) => {
                    ottla_runtime::error!("this broker has a problem: {}", describe_clock(error))
                }
                (None, true) => {
                    ottla_runtime::info!("the clock agrees with those of the other brokers again")
                }
                _ => {}
            }
            was_wrong = error.is_some();
            sleep(PERIOD).await;
        }
    }

    /// Whether the times of other brokers are needed, and why this one should be avoided, if it should.
    fn disks(&self) -> (bool, Option<String>) {
        let health = lock(self.partitions.disk_health());
        let is_avoided = health.is_avoided(self.clock.monotonic());
        (
            health.is_doubtful(),
            health.problem().filter(|_| is_avoided),
        )
    }

    /// The other running brokers of Ottla, beginning with the next ids after this one.
    fn peers(&self, image: &MetadataImage) -> Vec<BrokerId> {
        let brokers = image.cluster.brokers();
        let running =
            brokers.filter(|it| it.id() != self.own_id && !it.record().fenced && is_ottla(it));
        let mut ids: Vec<_> = running.map(|it| it.id()).collect();
        ids.sort_by_key(|id| (*id < self.own_id, *id));
        ids
    }

    /// The requests for the leaders that have sent corrupt batches.
    fn complaints(&self, image: &MetadataImage) -> BTreeMap<BrokerId, OttlaHealthRequest> {
        let mut requests = BTreeMap::<BrokerId, OttlaHealthRequest>::new();
        for ((topic_id, partition), offset) in
            self.partitions.replica_context().take_corrupt_fetches()
        {
            if let Some(known) = image
                .topics
                .get(topic_id)
                .and_then(|it| it.partition(partition))
            {
                let suspect = SuspectOffset {
                    topic_id,
                    partition,
                    offset,
                };
                requests
                    .entry(known.leader)
                    .or_default()
                    .suspects
                    .push(suspect);
            }
        }
        requests
    }

    async fn ask(&self, broker: BrokerId, request: &OttlaHealthRequest) {
        let answer = timeout(
            ANSWER_TIMEOUT,
            self.brokers.call(broker, Lane::Status, request, 0),
        );
        if let Ok(Ok(response)) = answer.await
            && response.error_code == 0
        {
            (self.partitions.cluster_clock()).set(broker, Some(Timestamp(response.now_ms)));
            if let Ok(flush_us) = u64::try_from(response.flush_us) {
                let times = DiskTimes {
                    typical: Duration::from_micros(flush_us),
                    waiting: Duration::from_millis(response.stalled_ms.unsigned_abs()),
                };
                lock(self.partitions.disk_health()).heard(broker, times, self.clock.monotonic());
            }
        }
    }
}
