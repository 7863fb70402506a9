//! Metrics of partitions, data directories, the controller and the metadata quorum.

use std::sync::{Arc, Weak};

use ottla_controller::server::ControllerServer;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::features::uncounted_replicas;
use ottla_metadata::image::{ClusterImage, MetadataImage, PartitionRegistration};
use ottla_node::broker::{Broker, Role};
use ottla_partition::Partition;
use ottla_partition::manager::PartitionManager;
use ottla_partition::topic::Topic;
use ottla_protocol::ids::BrokerId;
use ottla_quorum::Phase;
use ottla_security::tls::SslContexts;
use ottla_telemetry::problem::{Problems, Purpose, outsider};
use ottla_telemetry::rate::Rates;
use ottla_telemetry::sample::{
    ControllerSample, LeaderSample, PartitionSample, PartitionTotals, QuorumSample,
    write_controller, write_no_voters, write_offline,
};
use ottla_telemetry::{Collect, Name, Page};

use super::election_metrics::UncleanElections;

/// The state of a voter that has not found a leader since its start, for as long as the value in it exists. Its other
/// metrics begin afterwards, so without this no alert would show a quorum that does not come up.
pub(super) struct Unattached(pub(super) Weak<()>);

/// The certificates of the controller listeners, which have no metrics.
pub(super) struct CertificateProblems(pub(super) Arc<SslContexts>);

impl Collect for CertificateProblems {
    fn collect(&self, _: &mut Page) {}

    fn find_problems(&self, found: &mut Problems) {
        self.0.find_problems(found);
    }
}

/// Tells the brokers why the quorum does not count the node with this id as a voter, and why others do not follow it.
pub(super) struct Outsider(pub(super) BrokerId, pub(super) Weak<ControllerServer>);

impl Collect for Outsider {
    fn collect(&self, _: &mut Page) {}

    fn find_problems(&self, found: &mut Problems) {
        let Some(server) = self.1.upgrade() else {
            return;
        };
        for peer in server.quorum.duplicates() {
            found.add(outsider::duplicate(peer.node_id.0, &peer.address));
        }
        found.extend(server.flapping_brokers());
        if found.purpose != Purpose::Report {
            return;
        }
        let state = server.quorum.watch().borrow().clone();
        if let Some(problem) = state.problem.filter(|_| state.phase == Phase::Outside) {
            found.add(outsider::note(self.0.0, &problem.to_string()));
        }
        let refusals = server.quorum.refusals().into_iter();
        found.extend(refusals.map(|(id, reason)| outsider::note_of_leader(id.0, &reason)));
    }
}

impl Collect for Unattached {
    fn collect(&self, page: &mut Page) {
        if self.0.strong_count() > 0 {
            page.integer(Name::RaftCurrentState, &["unattached"], 1);
        }
    }
}

/// Collects the state of the broker at each scrape.
pub(super) struct BrokerSamples {
    node_id: BrokerId,
    cluster_id: Arc<str>,
    metadata: Arc<MetadataCache>,
    /// For the rate of records in the metadata log.
    appended: Rates<1>,
    elections: Arc<UncleanElections>,
    /// Weak, because the partitions own the telemetry that owns this.
    partitions: Weak<PartitionManager>,
    voter: Weak<ControllerServer>,
}

impl BrokerSamples {
    /// Samples for `broker`.
    pub(super) fn new(broker: &Broker, elections: Arc<UncleanElections>) -> Self {
        let metadata = &broker.metadata;
        Self {
            node_id: metadata.node_id(),
            cluster_id: broker.cluster_id().into(),
            metadata: Arc::clone(&metadata.cache),
            appended: Rates::new([end_offset(&metadata.image())]),
            elections,
            partitions: match &broker.role {
                Role::Broker(parts) => Arc::downgrade(&parts.partitions),
                Role::Controller(_) => Weak::new(),
            },
            voter: Weak::new(),
        }
    }

    /// The same on a node that may be a voter.
    pub(super) fn with_voter(self, voter: Option<&Arc<ControllerServer>>) -> Self {
        let voter = voter.map(Arc::downgrade).unwrap_or_default();
        Self { voter, ..self }
    }

    fn partition<'a>(
        &self,
        topic: &'a Topic,
        partition: &Partition,
        registration: Option<&PartitionRegistration>,
        cluster: &ClusterImage,
    ) -> PartitionSample<'a> {
        let offsets = partition.offsets();
        let reader = partition.reader();
        let is_leader = |known: &&PartitionRegistration| known.leader == self.node_id;
        let min_in_sync = partition.rules().min_in_sync_replicas;
        PartitionSample {
            topic: &topic.name,
            partition: partition.id.partition.0,
            log_start_offset: offsets.log_start.0,
            log_end_offset: reader.log_end_offset().0,
            last_stable_offset_lag: offsets.high_watermark.0 - offsets.last_stable.0,
            size: reader.size(),
            segments: reader.segments() as u64,
            leader: registration
                .filter(is_leader)
                .map(|known| leader(known, min_in_sync, cluster)),
        }
    }

    fn controller<'a>(&self, image: &'a MetadataImage) -> ControllerSample<'a> {
        let mut sample = ControllerSample {
            unclean_elections: self.elections.count(),
            last_applied_offset: image.provenance.last_contained_offset.0,
            ..ControllerSample::default()
        };
        for topic in image.topics.iter() {
            let partitions = topic.partition_count() as u64;
            sample.topics.push((&**topic.name(), partitions));
            for (_, partition) in topic.partitions() {
                sample.offline_partitions += u64::from(!partition.has_leader());
                sample.preferred_imbalance += u64::from(!is_led_by_preferred(partition));
            }
        }
        for broker in image.cluster.brokers() {
            if broker.is_active() {
                let endpoint = broker.record().end_points.first();
                let address = endpoint.map(|at| format!("{}:{}", at.host, at.port));
                let known = (broker.id().0, address.unwrap_or_default());
                sample.brokers.push(known);
            } else {
                sample.fenced += 1;
            }
        }
        sample
    }

    fn quorum(&self, image: &MetadataImage, page: &Page) -> QuorumSample {
        let at = image.provenance;
        let end = at.last_contained_offset.0 + 1;
        let [rate] = (self.appended).per_second(page.monotonic, [end_offset(image)]);
        let observed = self.metadata.observed();
        let own = QuorumSample {
            leader: self.node_id.0,
            vote: self.node_id.0,
            epoch: at.last_contained_epoch.0,
            high_watermark: end,
            log_end_offset: end,
            append_rate: if observed.is_none() { rate } else { 0.0 },
            fetch_rate: if observed.is_none() { 0.0 } else { rate },
            commit_latency: self.metadata.commit_times.recent(page.monotonic, 0.001),
            voters: 1,
            state: "leader",
            last_applied_offset: at.last_contained_offset.0,
            last_applied_timestamp: at.last_contained_log_time.0,
            last_applied_lag_ms: match observed {
                Some(_) => (page.now.0 - at.last_contained_log_time.0).max(0),
                None => 0,
            },
        };
        let sample = match observed {
            Some(quorum) => QuorumSample {
                leader: quorum.leader.map_or(-1, |leader| leader.0),
                vote: -1,
                epoch: quorum.epoch.0,
                high_watermark: quorum.high_watermark.0,
                log_end_offset: quorum.log_end_offset.0,
                voters: quorum.voters as u64,
                state: "observer",
                ..own
            },
            None => own,
        };
        let Some(voter) = self.voter.upgrade() else {
            return sample;
        };
        let (is_active, phase) = (voter.is_active(), voter.quorum.watch().borrow().phase);
        QuorumSample {
            // In Kafka's sense a voter has voted for the leader whose claim it has taken.
            vote: if phase == Phase::Voter {
                sample.leader
            } else {
                -1
            },
            append_rate: if is_active { rate } else { 0.0 },
            fetch_rate: if is_active { 0.0 } else { rate },
            commit_latency: (voter.replica.cache.commit_times).recent(page.monotonic, 0.001),
            state: match phase {
                _ if is_active => "leader",
                Phase::Voter if sample.leader >= 0 => "follower",
                Phase::Voter | Phase::Failed => "unattached",
                _ => "observer",
            },
            ..sample
        }
    }
}

fn end_offset(image: &MetadataImage) -> u64 {
    u64::try_from(image.provenance.last_contained_offset.0 + 1).unwrap_or(0)
}

/// The leader's view of a partition. `min_in_sync` is limited to the number of replicas, as in
/// `Partition.effectiveMinIsr`.
fn leader(
    partition: &PartitionRegistration,
    min_in_sync: u64,
    cluster: &ClusterImage,
) -> LeaderSample {
    let replicas = partition.replicas.len() as u64;
    let uncounted = uncounted_replicas(partition, cluster).len() as u64;
    LeaderSample {
        leader: partition.leader.0,
        is_preferred: is_led_by_preferred(partition),
        replicas,
        in_sync: partition.isr.len() as u64,
        min_in_sync: min_in_sync.min(replicas.saturating_sub(uncounted)),
        is_reassigning: partition.is_reassigning(),
    }
}

fn is_led_by_preferred(partition: &PartitionRegistration) -> bool {
    partition.replicas.first() == Some(&partition.leader)
}

impl Collect for BrokerSamples {
    fn collect(&self, page: &mut Page) {
        let image = self.metadata.image();
        let mut totals = PartitionTotals::default();
        let mut controller = self.controller(&image);
        let observed = self.metadata.observed();
        let is_single = observed.is_none();
        let is_controller = is_single || self.voter.upgrade().is_some_and(|it| it.is_active());
        if let Some(partitions) = self.partitions.upgrade() {
            let mut offline = 0;
            for topic in partitions.topics() {
                offline += topic.offline_count() as u64;
                if is_single {
                    // In the metadata, this broker is still the leader of partitions that it cannot serve.
                    controller.offline_partitions += topic.unavailable_count() as u64;
                }
                let registered = image.topics.get(topic.id);
                for partition in topic.partitions() {
                    partition.own_writes.move_to(&topic.counters);
                    let index = partition.id.partition;
                    let registration = registered.and_then(|topic| topic.partition(index));
                    let sample = self.partition(&topic, partition, registration, &image.cluster);
                    totals.add(&sample);
                    sample.write(page);
                }
            }
            let dirs = partitions.dirs();
            write_offline(dirs.offline() as u64, offline, page);
            dirs.collect(page);
            partitions.replication_sample().write(page);
            page.integer(Name::TopicTrashBytes, &[], partitions.trash_bytes());
        }
        totals.write(page);
        controller.write_as_broker(observed.is_none_or(|quorum| quorum.is_answering), page);
        write_controller(is_controller.then_some(&controller), page);
        let quorum = self.quorum(&image, page);
        if let Some(voter) = self.voter.upgrade() {
            let counters = &voter.replica.counters;
            quorum.write(counters.elections.recent(page.monotonic, 0.001), page);
            counters.write_channel(page);
        } else {
            quorum.write(Default::default(), page);
            write_no_voters(page);
        }
        let cluster = [&*self.cluster_id, &self.node_id.to_string()];
        page.integer(Name::ClusterInfo, &cluster, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn leader_sample_matches_the_partition_registration() {
        let [one, two] = [1, 2].map(BrokerId);
        let mut partition =
            PartitionRegistration::new(vec![two, one], vec![Uuid::nil(); 2], vec![one]);
        let sample = leader(&partition, 3, &ClusterImage::default());
        assert_eq!((sample.leader, sample.is_preferred), (1, false));
        assert_eq!(
            (sample.replicas, sample.in_sync, sample.min_in_sync),
            (2, 1, 2)
        );
        partition.replicas = vec![one];
        let sample = leader(&partition, 3, &ClusterImage::default());
        assert!(sample.is_preferred && !sample.is_reassigning);
        assert_eq!(sample.min_in_sync, 1, "limited to the number of replicas");
    }
}
