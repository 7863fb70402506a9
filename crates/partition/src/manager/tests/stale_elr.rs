//! Broker 1 under controllers that keep removed replicas in the ELR.

use ottla_metadata::features::{MAJORITY_FEATURE, REASSIGNMENT_FEATURE};
use ottla_metadata::format::ELR_FEATURE;
use ottla_metadata::record::{
    BrokerFeature, ControllerFeature, DIRECTORY_LOST, FeatureLevelRecord, MetadataVersion,
    PartitionChangeRecord, RegisterBrokerRecord, RegisterControllerRecord, RemoveTopicRecord,
};
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_presence::INCOMPLETE;
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_telemetry::problem::Kind;

use super::*;
use crate::follower::Truncation;
use crate::testing::batch;

const ID: TopicId = TopicId(Uuid::from_u128(100));
const ONLY: PartitionIndex = PartitionIndex(0);

fn ids(ids: &[i32]) -> Option<Vec<BrokerId>> {
    Some(ids.iter().copied().map(BrokerId).collect())
}

/// A change that begins a leader epoch.
fn change(leader: i32, replicas: &[i32], isr: &[i32], elr: &[i32]) -> PartitionChangeRecord {
    PartitionChangeRecord {
        topic_id: ID,
        partition_id: ONLY,
        leader: BrokerId(leader),
        replicas: ids(replicas),
        directories: Some(vec![Uuid::from_u128(500); replicas.len()]),
        isr: ids(isr),
        eligible_leader_replicas: ids(elr),
        ..Default::default()
    }
}

/// Broker 1 gets a replica again while it is in the ELR. The records are on broker 2.
fn added(leader: i32, isr: &[i32], elr: &[i32]) -> PartitionChangeRecord {
    PartitionChangeRecord {
        adding_replicas: ids(&[1]),
        ..change(leader, &[2, 1], isr, elr)
    }
}

struct Broker {
    disk: CrashFs,
    manager: PartitionManager,
    image: Arc<MetadataImage>,
}

impl Broker {
    /// It has the only replica of `t-0`, with three committed records.
    fn new() -> Self {
        let feature = |name: &str, feature_level| {
            let name = name.to_owned();
            MetadataRecord::from(FeatureLevelRecord {
                name,
                feature_level,
            })
        };
        let other = RegisterBrokerRecord {
            broker_id: BrokerId(2),
            fenced: false,
            ..Default::default()
        };
        let version = feature("metadata.version", MetadataVersion::IBP_4_0_IV1.0);
        let records = [version, feature(ELR_FEATURE, 1), other.into()];
        let image = delta(&MetadataImage::default(), &records).image().clone();
        let mut broker = Self::start(CrashFs::default(), Arc::new(image));
        broker.publish(&topic("t", 100));
        broker.change(change(1, &[1], &[1], &[]));
        let partition = broker.topic().partition(ONLY).cloned().unwrap();
        for _ in 0..3 {
            let produced = partition.produce(batch(), None, false, Timestamp(5));
            produced.unwrap();
        }
        assert_eq!(partition.offsets().high_watermark, Offset(3));
        broker
    }

    /// Its replica has been moved to broker 2, and it is still in the ELR.
    fn removed() -> Self {
        let mut broker = Self::new();
        broker.change(change(1, &[2, 1], &[1, 2], &[]));
        broker.change(change(2, &[2], &[2], &[1]));
        broker
    }

    fn start(disk: CrashFs, image: Arc<MetadataImage>) -> Self {
        let settings = [
            ("process.roles", "broker"),
            ("controller.quorum.voters", "100@localhost:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ];
        let config = BrokerConfig::with_overrides(settings).unwrap();
        let fs: Arc<dyn Fs> = Arc::new(disk.clone());
        let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
        let manager = open_with(config, fs, dir, vec![], &image);
        manager.load();
        Self {
            disk,
            manager,
            image,
        }
    }

    /// Stop, and start again after these changes.
    fn restart(self, missed: &[MetadataRecord]) -> Self {
        self.manager.checkpoint_high_watermarks();
        self.manager.logs.close(1).unwrap();
        drop(self.manager);
        let image = delta(&self.image, missed).image().clone();
        Self::start(self.disk, Arc::new(image))
    }

    fn publish(&mut self, records: &[MetadataRecord]) {
        let delta = delta(&self.image, records);
        self.image = Arc::new(delta.image().clone());
        self.manager.publish(&delta, &self.image);
    }

    fn change(&mut self, record: PartitionChangeRecord) {
        self.publish(&[record.into()]);
    }

    fn topic(&self) -> Arc<Topic> {
        self.manager.topic("t").unwrap()
    }

    fn error(&self) -> Option<ResponseError> {
        self.topic().partition(ONLY).err()
    }

    fn reports_lost(&self) -> bool {
        self.manager.check_directories([ID]);
        let reports = self.manager.misplaced_replicas(&self.image);
        reports.iter().any(|it| it.directory == DIRECTORY_LOST)
    }

    /// Retry the offline logs without waiting.
    fn retry(&self) {
        let due = self.manager.offline.due(Duration::from_secs(3600));
        self.manager.retry(&due);
    }

    /// The number of strays and the kinds of their problems, after the leader has answered with this end offset.
    fn compare(&self, leader_end: Option<i64>) -> (usize, Vec<Kind>) {
        let ask = |_: EpochQuery<'_>| leader_end.map(Offset);
        self.manager.check_removed_replicas(&self.image, &ask);
        self.manager.delete_files();
        let problems = self.manager.removed.problems();
        let kinds = problems.iter().map(|it| it.kind).collect();
        (self.manager.logs.strays().len(), kinds)
    }
}

#[test]
fn a_replica_that_was_in_sync_is_deleted_at_once() {
    let broker = Broker::removed();
    assert!(broker.manager.logs.list().is_empty());
    assert!(broker.manager.logs.strays().is_empty());
}

#[test]
fn a_replica_that_has_missed_the_handover_is_deleted_only_if_the_leader_has_its_records() {
    let removed = || {
        let mut broker = Broker::new();
        broker.change(change(2, &[2, 1], &[2], &[1]));
        broker.change(change(2, &[2], &[2], &[1]));
        assert_eq!(broker.compare(None), (1, vec![]));
        broker
    };
    assert_eq!(removed().compare(Some(3)), (0, vec![]));
    let mut broker = removed();
    broker.publish(&[RemoveTopicRecord { topic_id: ID }.into()]);
    assert_eq!(broker.compare(None), (0, vec![]));

    let broker = removed();
    assert_eq!(broker.compare(Some(0)), (1, vec![Kind::RecordsRemoved]));
    let broker = broker.restart(&[]);
    assert_eq!(broker.compare(Some(0)), (1, vec![Kind::RecordsRemoved]));
    let stray = broker.manager.logs.strays().remove(0).path;
    let end = broker.manager.logs.stray_records(&stray).unwrap().end;
    assert_eq!(end, Some((LeaderEpoch(0), Offset(3))));
    broker.disk.remove_dir(&stray).unwrap();
    broker.manager.delete_files();
    assert_eq!(broker.compare(Some(0)), (0, vec![]));
}

#[test]
fn the_only_copy_is_reported_after_a_reassignment_that_the_broker_has_missed() {
    let missed = || Broker::new().restart(&[change(2, &[2], &[2], &[1]).into()]);
    assert_eq!(missed().compare(Some(2)), (1, vec![Kind::RecordsRemoved]));
    assert_eq!(missed().compare(Some(3)), (1, vec![]));
}

#[test]
fn a_stray_without_a_high_watermark_is_a_problem_if_the_leader_has_none_of_its_records() {
    for (leader_end, kinds) in [
        (0, vec![Kind::RecordsRemoved]),
        (2, vec![Kind::RecordsSetAside]),
        (3, vec![]),
    ] {
        let broker = Broker::new().restart(&[change(2, &[2], &[2], &[1]).into()]);
        let stray = broker.manager.logs.strays().remove(0).path;
        let file = stray.join(ottla_storage::own_files::HIGH_WATERMARK);
        ottla_storage::fs::remove_if_exists(&broker.disk, &file).unwrap();
        assert_eq!(broker.manager.logs.stray_high_watermark(&stray), None);
        assert_eq!(broker.compare(Some(leader_end)), (1, kinds));
    }
}

#[test]
fn truncated_records_of_a_sole_replica_count_as_committed_and_outlast_its_removal() {
    let mut broker = Broker::new().restart(&[change(2, &[2, 1], &[2], &[1]).into()]);
    let partition = broker.topic().replica(ONLY).cloned().unwrap();
    let truncation = Truncation::To(Offset(0));
    let truncated = (broker.manager).truncate_follower(&partition, LeaderEpoch(1), truncation);
    truncated.unwrap();
    assert!(broker.manager.truncation_summary().is_some());
    broker.change(change(2, &[2, 1], &[2, 1], &[]));
    broker.change(change(2, &[2], &[2], &[1]));
    assert_eq!(broker.compare(Some(0)), (1, vec![Kind::RecordsRemoved]));
}

#[test]
fn an_empty_replica_that_is_elected_gives_way_and_leads_once_it_was_in_sync() {
    let mut broker = Broker::removed();
    broker.change(added(1, &[1], &[2]));
    assert_eq!(broker.error(), Some(ResponseError::KafkaStorageError));
    assert!(broker.reports_lost());
    let mut broker = broker.restart(&[]);
    broker.retry();
    assert_eq!(broker.error(), Some(ResponseError::KafkaStorageError));

    broker.change(added(2, &[2], &[1]));
    broker.retry();
    assert!(broker.topic().replica(ONLY).is_ok() && broker.reports_lost());
    broker.change(added(2, &[2, 1], &[]));
    broker.change(added(1, &[1], &[2]));
    assert_eq!(broker.error(), None);
    assert!(!broker.reports_lost());
}

#[test]
fn a_replica_that_is_elected_during_its_copy_serves_only_with_unclean_elections() {
    let mut broker = Broker::removed();
    broker.change(added(2, &[2], &[1]));
    for record in [added(-1, &[], &[1, 2]), added(1, &[1], &[2])] {
        broker.change(PartitionChangeRecord {
            removing_replicas: ids(&[2]),
            ..record
        });
        assert!(!broker.reports_lost(), "that could remove broker 2");
    }
    assert_eq!(broker.error(), Some(ResponseError::KafkaStorageError));
    let key = "unclean.leader.election.enable";
    broker.publish(&[config(ConfigResource::topic("t"), key, "true")]);
    broker.retry();
    assert_eq!(broker.error(), None);
}

#[test]
fn controllers_that_compare_logs_learn_that_the_replica_is_incomplete() {
    let mut broker = Broker::removed();
    let feature = ControllerFeature {
        name: MAJORITY_FEATURE.to_owned(),
        ..Default::default()
    };
    broker.publish(&[MetadataRecord::from(RegisterControllerRecord {
        features: vec![feature],
        ..Default::default()
    })]);
    broker.change(added(-1, &[], &[1, 2]));
    assert_eq!(broker.manager.leaderless_logs()[0].history, INCOMPLETE);
    assert!(!broker.reports_lost());
}

#[test]
fn a_replica_that_is_found_half_copied_and_eligible_at_the_start_is_incomplete() {
    let mut broker = Broker::new();
    let partial = PartitionChangeRecord {
        last_known_elr: ids(&[2]),
        ..added(-1, &[], &[1, 2])
    };
    broker = broker.restart(&[partial.into()]);
    assert_eq!(broker.manager.leaderless_logs()[0].history, INCOMPLETE);
}

#[test]
fn a_move_that_stops_writes_is_a_problem_until_the_last_voter_is_upgraded() {
    let mut broker = Broker::new();
    let own = RegisterBrokerRecord {
        broker_id: BrokerId(1),
        fenced: false,
        features: vec![BrokerFeature {
            name: REASSIGNMENT_FEATURE.to_owned(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let min_isr = config(ConfigResource::topic("t"), "min.insync.replicas", "2");
    broker.publish(&[own.into(), min_isr]);
    broker.change(PartitionChangeRecord {
        adding_replicas: ids(&[2]),
        ..change(1, &[1, 2], &[1], &[])
    });
    let takes_writes = |broker: &Broker| {
        let partition = broker.topic().partition(ONLY).cloned().unwrap();
        let takes_writes = partition.leader_state().unwrap().has_min_isr(2);
        assert_eq!(
            broker.manager.blocked_by_reassignments().is_none(),
            takes_writes
        );
        takes_writes
    };
    assert!(!takes_writes(&broker));
    let feature = ControllerFeature {
        name: REASSIGNMENT_FEATURE.to_owned(),
        ..Default::default()
    };
    broker.publish(&[MetadataRecord::from(RegisterControllerRecord {
        features: vec![feature],
        ..Default::default()
    })]);
    assert!(takes_writes(&broker));
}
