//! Values of the broker's state as plain structs. Only this module maps them to metrics.

pub mod group;

use super::catalogue::Name;
use super::histogram::Recent;
use super::page::{Labels, Page};

/// A partition on this broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionSample<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The partition number.
    pub partition: i32,
    /// The log start offset.
    pub log_start_offset: i64,
    /// The log end offset.
    pub log_end_offset: i64,
    /// High watermark minus last stable offset.
    pub last_stable_offset_lag: i64,
    /// The size on disk, bytes.
    pub size: u64,
    /// The number of segments.
    pub segments: u64,
    /// Values that only the leader has; `None` on a follower.
    pub leader: Option<LeaderSample>,
}

/// Values that only the leader of a partition has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderSample {
    /// Node id of the leader, which is this broker.
    pub leader: i32,
    /// Whether the leader is the preferred replica.
    pub is_preferred: bool,
    /// The number of replicas.
    pub replicas: u64,
    /// The number of in-sync replicas.
    pub in_sync: u64,
    /// The topic's min.insync.replicas, limited to the number of replicas.
    pub min_in_sync: u64,
    /// Whether the partition is being reassigned.
    pub is_reassigning: bool,
}

/// Totals over the partitions of a broker. Call [`PartitionTotals::add`] for each, then [`PartitionTotals::write`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionTotals {
    partitions: u64,
    leaders: u64,
    under_replicated: u64,
    under_min_isr: u64,
    at_min_isr: u64,
    reassigning: u64,
}

impl PartitionSample<'_> {
    /// Writes the series of this partition.
    pub fn write(&self, page: &mut Page) {
        if !page.wants(Name::LogSize) {
            return;
        }
        let labels = Labels::from_values(Name::LogSize, &[self.topic, &self.partition.to_string()]);
        page.put(Name::LogSize, &labels, self.size);
        page.put(Name::LogStartOffset, &labels, self.log_start_offset);
        page.put(Name::LogEndOffset, &labels, self.log_end_offset);
        page.put(Name::LogSegments, &labels, self.segments);
        let Some(leader) = &self.leader else { return };
        let stable_lag = self.last_stable_offset_lag;
        page.put(Name::PartitionLastStableOffsetLag, &labels, stable_lag);
        page.put(Name::PartitionCurrentOffset, &labels, self.log_end_offset);
        page.put(Name::PartitionOldestOffset, &labels, self.log_start_offset);
        page.put(Name::PartitionLeader, &labels, leader.leader);
        for (name, count) in [
            (Name::PartitionInSyncReplicas, leader.in_sync),
            (Name::PartitionInSync, leader.in_sync),
            (Name::PartitionReplicas, leader.replicas),
            (Name::PartitionReplicaCount, leader.replicas),
        ] {
            page.put(name, &labels, count);
        }
        let under_replicated = leader.is_under_replicated();
        for (name, flag) in [
            (Name::PartitionUnderReplicated, under_replicated),
            (Name::PartitionUnderReplicatedExporter, under_replicated),
            (Name::PartitionUnderMinIsr, leader.is_under_min_isr()),
            (Name::PartitionAtMinIsr, leader.is_at_min_isr()),
            (Name::PartitionLeaderIsPreferred, leader.is_preferred),
        ] {
            page.put(name, &labels, u8::from(flag));
        }
    }
}

impl LeaderSample {
    const fn is_under_replicated(&self) -> bool {
        self.in_sync < self.replicas
    }

    const fn is_under_min_isr(&self) -> bool {
        self.in_sync < self.min_in_sync
    }

    const fn is_at_min_isr(&self) -> bool {
        self.in_sync == self.min_in_sync
    }
}

impl PartitionTotals {
    /// Adds a partition.
    pub fn add(&mut self, sample: &PartitionSample<'_>) {
        self.partitions += 1;
        if let Some(leader) = &sample.leader {
            self.leaders += 1;
            self.under_replicated += u64::from(leader.is_under_replicated());
            self.under_min_isr += u64::from(leader.is_under_min_isr());
            self.at_min_isr += u64::from(leader.is_at_min_isr());
            self.reassigning += u64::from(leader.is_reassigning);
        }
    }

    /// Writes the totals.
    pub fn write(&self, page: &mut Page) {
        page.integer(Name::PartitionCount, &[], self.partitions);
        page.integer(Name::LeaderCount, &[], self.leaders);
        page.integer(Name::UnderReplicatedPartitions, &[], self.under_replicated);
        page.integer(Name::UnderMinIsrPartitionCount, &[], self.under_min_isr);
        page.integer(Name::AtMinIsrPartitionCount, &[], self.at_min_isr);
        page.integer(Name::ReassigningPartitions, &[], self.reassigning);
    }
}

/// The replication from and to other brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ReplicationSample {
    /// Number of changes that removed replicas from an ISR.
    pub isr_shrinks: u64,
    /// Number of changes that added a replica to an ISR.
    pub isr_expands: u64,
    /// Number of changes that the controller has refused.
    pub failed_isr_updates: u64,
    /// The most records that a partition is behind its leader.
    pub max_lag: u64,
    /// What throttled replicas fetch from this broker, bytes per second.
    pub leader_byte_rate: f64,
    /// What throttled replicas of this broker fetch, bytes per second.
    pub follower_byte_rate: f64,
}

impl ReplicationSample {
    /// Writes the metrics of replication.
    pub fn write(&self, page: &mut Page) {
        page.integer(Name::IsrShrinks, &[], self.isr_shrinks);
        page.integer(Name::IsrExpands, &[], self.isr_expands);
        page.integer(Name::FailedIsrUpdates, &[], self.failed_isr_updates);
        page.float(Name::LeaderReplicationByteRate, &[], self.leader_byte_rate);
        page.float(
            Name::FollowerReplicationByteRate,
            &[],
            self.follower_byte_rate,
        );
        for (name, value) in [
            (Name::ReplicaMaxLag, self.max_lag),
            (Name::ReplicaMinFetchRate, 0),
            (Name::ReplicaFailedPartitions, 0),
        ] {
            // Some exporters convert label names to lower case, and dashboards depend on it, so both are exported.
            page.integer(name, &["Replica", "Replica"], value);
        }
    }
}

/// Writes the metrics of traffic between voters, which are zero as this broker is none, or the only one.
pub fn write_no_voters(page: &mut Page) {
    for name in [
        Name::RaftIncomingBytes,
        Name::RaftOutgoingBytes,
        Name::RaftRequests,
        Name::RaftResponses,
    ] {
        page.integer(name, &[], 0);
    }
}

/// A data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirSample<'a> {
    /// The configured path.
    pub path: &'a str,
    /// Bytes available to an unprivileged process.
    pub free: u64,
    /// The size of the file system, bytes.
    pub total: u64,
}

impl LogDirSample<'_> {
    /// Writes the series of this data directory.
    pub fn write(&self, page: &mut Page) {
        page.integer(Name::LogDirFreeBytes, &[self.path], self.free);
        page.integer(Name::LogDirTotalBytes, &[self.path], self.total);
    }
}

/// Writes the number of failed data directories, and of replicas in them.
pub fn write_offline(dirs: u64, replicas: u64, page: &mut Page) {
    page.integer(Name::OfflineLogDirectoryCount, &[], dirs);
    page.integer(Name::OfflineReplicaCount, &[], replicas);
}

/// The cluster according to the active controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ControllerSample<'a> {
    /// Topics with their number of partitions.
    pub topics: Vec<(&'a str, u64)>,
    /// Unfenced brokers, with the address of their first listener.
    pub brokers: Vec<(i32, String)>,
    /// The number of fenced brokers.
    pub fenced: u64,
    /// The number of partitions without a leader.
    pub offline_partitions: u64,
    /// The number of partitions whose leader is not the preferred replica.
    pub preferred_imbalance: u64,
    /// The number of unclean leader elections since the start.
    pub unclean_elections: u64,
    /// The number of metadata records that could not be applied.
    pub errors: u64,
    /// The last metadata offset applied.
    pub last_applied_offset: i64,
}

impl ControllerSample<'_> {
    fn partitions(&self) -> u64 {
        self.topics.iter().map(|(_, partitions)| partitions).sum()
    }

    /// Writes what every broker knows of its cluster, so that alerts work without an exporter at Apache Kafka's controllers.
    pub fn write_as_broker(&self, has_controller: bool, page: &mut Page) {
        page.flag(Name::ClusterHasController, &[], has_controller);
        page.integer(Name::ClusterTopics, &[], self.topics.len() as u64);
        page.integer(Name::ClusterPartitions, &[], self.partitions());
        page.integer(Name::ClusterOfflinePartitions, &[], self.offline_partitions);
    }
}

/// Writes the metrics of the active controller. On other nodes (`None`) all gauges are 0, so that sums over brokers are
/// correct.
pub fn write_controller(sample: Option<&ControllerSample<'_>>, page: &mut Page) {
    page.flag(Name::ActiveController, &[], sample.is_some());
    let zero = ControllerSample::default();
    let active = sample.unwrap_or(&zero);
    page.integer(Name::OfflinePartitions, &[], active.offline_partitions);
    page.integer(
        Name::PreferredReplicaImbalance,
        &[],
        active.preferred_imbalance,
    );
    page.integer(Name::UncleanLeaderElections, &[], active.unclean_elections);
    page.integer(Name::GlobalTopicCount, &[], active.topics.len() as u64);
    page.integer(Name::GlobalPartitionCount, &[], active.partitions());
    page.integer(Name::ActiveBrokerCount, &[], active.brokers.len() as u64);
    page.integer(Name::FencedBrokerCount, &[], active.fenced);
    page.integer(Name::MetadataErrorCount, &[], active.errors);
    page.integer(Name::ControllerLastAppliedLag, &[], 0);
    page.signed(
        Name::ControllerLastAppliedOffset,
        &[],
        active.last_applied_offset,
    );
    if sample.is_none() {
        return;
    }
    page.integer(Name::Brokers, &[], active.brokers.len() as u64);
    for (id, address) in &active.brokers {
        page.integer(Name::BrokerInfo, &[&id.to_string(), address], 1);
    }
    for (topic, partitions) in &active.topics {
        page.integer(Name::TopicPartitions, &[topic], *partitions);
    }
}

/// The state of this node in the metadata quorum.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QuorumSample {
    /// The node id of the leader; -1 if unknown.
    pub leader: i32,
    /// The node id that this node voted for in the current epoch; -1 if none.
    pub vote: i32,
    /// The current epoch.
    pub epoch: i32,
    /// The high watermark of the metadata log.
    pub high_watermark: i64,
    /// The end offset of the metadata log.
    pub log_end_offset: i64,
    /// Records appended to the metadata log per second.
    pub append_rate: f64,
    /// Records fetched from the leader of the quorum per second.
    pub fetch_rate: f64,
    /// Time to commit records to the metadata log, ms.
    pub commit_latency: Recent,
    /// The number of voters.
    pub voters: u64,
    /// The state of this node: `leader`, `follower`, `observer`, ...
    pub state: &'static str,
    /// The last offset applied by this broker; -1 if none.
    pub last_applied_offset: i64,
    /// The timestamp of that record, ms since the epoch; -1 if none.
    pub last_applied_timestamp: i64,
    /// Time since that record was appended, ms.
    pub last_applied_lag_ms: i64,
}

impl QuorumSample {
    /// Writes the series of the quorum, for a node that has seen `elections`, ms.
    pub fn write(&self, elections: Recent, page: &mut Page) {
        page.signed(Name::RaftCurrentLeader, &[], i64::from(self.leader));
        page.signed(Name::RaftCurrentVote, &[], i64::from(self.vote));
        page.signed(Name::RaftCurrentEpoch, &[], i64::from(self.epoch));
        page.signed(Name::RaftHighWatermark, &[], self.high_watermark);
        page.signed(Name::RaftLogEndOffset, &[], self.log_end_offset);
        page.float(Name::RaftAppendRate, &[], self.append_rate);
        page.float(Name::RaftFetchRate, &[], self.fetch_rate);
        page.float(Name::RaftCommitLatencyAvg, &[], self.commit_latency.mean);
        page.float(Name::RaftCommitLatencyMax, &[], self.commit_latency.max);
        page.float(Name::RaftElectionLatencyAvg, &[], elections.mean);
        page.float(Name::RaftElectionLatencyMax, &[], elections.max);
        page.integer(Name::RaftUnknownVoters, &[], 0);
        page.integer(Name::RaftVoters, &[], self.voters);
        page.integer(Name::RaftCurrentState, &[self.state], 1);
        page.integer(Name::RaftCurrentStateInfo, &[self.state], 1);
        page.signed(
            Name::MetadataLastAppliedOffset,
            &[],
            self.last_applied_offset,
        );
        page.signed(
            Name::MetadataLastAppliedTimestamp,
            &[],
            self.last_applied_timestamp,
        );
        page.signed(Name::MetadataLastAppliedLag, &[], self.last_applied_lag_ms);
        page.integer(Name::MetadataLoadErrors, &[], 0);
        page.integer(Name::MetadataApplyErrors, &[], 0);
    }
}

/// Waiting requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitingSample {
    /// Fetches waiting for records.
    pub fetches: u64,
    /// Share fetches waiting for records.
    pub share_fetches: u64,
    /// Produce requests waiting for the disk.
    pub produces: u64,
}

impl WaitingSample {
    /// Writes the series.
    pub fn write(&self, page: &mut Page) {
        page.integer(Name::PurgatorySize, &["Fetch"], self.fetches);
        page.integer(Name::PurgatorySize, &["ShareFetch"], self.share_fetches);
        page.integer(Name::PurgatorySize, &["Produce"], self.produces);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;
    use std::time::Duration;

    #[test]
    fn partition_metrics_and_totals_are_written_by_the_leader() {
        let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
        let mut totals = PartitionTotals::default();
        let leader = LeaderSample {
            leader: 1,
            is_preferred: true,
            replicas: 3,
            in_sync: 2,
            min_in_sync: 2,
            is_reassigning: true,
        };
        let led = PartitionSample {
            topic: "a",
            partition: 4,
            log_end_offset: 9,
            leader: Some(leader),
            ..Default::default()
        };
        let followed = PartitionSample {
            topic: "b",
            ..Default::default()
        };
        for sample in [&led, &followed] {
            sample.write(&mut page);
            totals.add(sample);
        }
        totals.write(&mut page);
        let text = page.finish();
        for line in [
            "kafka_log_log_logendoffset{topic=\"a\",partition=\"4\"} 9",
            "kafka_topic_partition_current_offset{topic=\"a\",partition=\"4\"} 9",
            "kafka_cluster_partition_underreplicated{topic=\"a\",partition=\"4\"} 1",
            "kafka_cluster_partition_atminisr{topic=\"a\",partition=\"4\"} 1",
            "kafka_server_replicamanager_partitioncount 2",
            "kafka_server_replicamanager_leadercount 1",
            "kafka_server_replicamanager_underreplicatedpartitions 1",
            "kafka_server_replicamanager_underminisrpartitioncount 0",
            "kafka_server_replicamanager_atminisrpartitioncount 1",
            "kafka_server_replicamanager_reassigningpartitions 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert!(
            !text.contains("kafka_topic_partition_replicas{topic=\"b\""),
            "only leaders export it"
        );
    }

    #[test]
    fn only_the_active_controller_exports_cluster_metrics() {
        let render = |sample: Option<&ControllerSample<'_>>| {
            let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
            write_controller(sample, &mut page);
            page.finish()
        };
        let active = ControllerSample {
            topics: vec![("a", 3), ("b", 1)],
            brokers: vec![(1, "h:9".into())],
            ..Default::default()
        };
        let text = render(Some(&active));
        assert!(
            text.contains("activecontrollercount 1\n") && text.contains("globalpartitioncount 4\n")
        );
        assert!(text.contains("kafka_broker_info{id=\"1\",address=\"h:9\"} 1"));
        let text = render(None);
        assert!(text.contains("activecontrollercount 0\n") && !text.contains("kafka_brokers"));
    }
}
