//! A controller with an in-memory log, for tests.

#![allow(clippy::unwrap_used, reason = "only tests run this")]
#![cfg_attr(not(test), allow(dead_code, reason = "other crates use only a part"))]

use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use ottla_config::BrokerConfig;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::controller_client::ControllerClient;
use ottla_metadata::error::MetadataError;
use ottla_metadata::features::supported_features;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::loader::MetadataLoader;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::record::MetadataRecord;
use ottla_metadata::record::control::{Voter, VoterEndpoint};
use ottla_metadata::service::MetadataService;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, Timestamp};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages;
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_protocol::messages::broker_registration_request::Feature;
use ottla_runtime::clock::ManualClock;
use uuid::Uuid;

use super::record_log::RecordLog;
use crate::embedded::EmbeddedController;

/// Cluster id in the tests.
pub const CLUSTER_ID: &str = "cluster";

/// The durable state, with counters.
#[derive(Default)]
pub(crate) struct Disk {
    pub records: Vec<MetadataRecord>,
    pub(crate) appends: usize,
    pub(crate) snapshots: usize,
    pub closed: bool,
    pub(crate) fails: bool,
    /// Whether the log can still be used after a failed append.
    pub(crate) usable: bool,
}

/// An in-memory metadata log.
pub(crate) struct MemoryLog {
    pub disk: Arc<Mutex<Disk>>,
    pub epoch: LeaderEpoch,
    pub(crate) snapshot_every: usize,
}

impl RecordLog for MemoryLog {
    type Error = std::io::Error;

    fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    fn end_offset(&self) -> Offset {
        Offset(i64::try_from(self.disk.lock().unwrap().records.len()).unwrap())
    }

    fn voter(&self) -> Option<Voter> {
        let endpoint = VoterEndpoint {
            name: "CONTROLLER".into(),
            host: "localhost".into(),
            port: 9093,
        };
        Some(Voter {
            voter_id: BrokerId(1),
            voter_directory_id: Uuid::from_u128(500),
            endpoints: vec![endpoint],
            ..Default::default()
        })
    }

    fn append(&mut self, records: &[MetadataRecord], _: Timestamp) -> Result<(), Self::Error> {
        let mut disk = self.disk.lock().unwrap();
        if disk.fails {
            return Err(std::io::Error::other("no space left on device"));
        }
        disk.records.extend_from_slice(records);
        disk.appends += 1;
        Ok(())
    }

    fn is_usable(&self) -> bool {
        self.disk.lock().unwrap().usable
    }

    fn should_snapshot(&self, _: Timestamp) -> bool {
        let disk = self.disk.lock().unwrap();
        disk.records.len() >= self.snapshot_every * (disk.snapshots + 1)
    }

    fn snapshot(&mut self, records: Vec<MetadataRecord>, _: Timestamp) -> Result<(), Self::Error> {
        let mut from_log = MetadataImage::default();
        let mut disk = self.disk.lock().unwrap();
        disk.records
            .iter()
            .for_each(|record| from_log.replay(record).unwrap());
        assert_eq!(from_log.to_records(), records);
        disk.snapshots += 1;
        Ok(())
    }

    fn close(self) -> Result<(), Self::Error> {
        self.disk.lock().unwrap().closed = true;
        Ok(())
    }
}

/// Registration request of broker 1; each `incarnation` represents a new process.
pub fn registration(incarnation: i32) -> BrokerRegistrationRequest {
    let features = supported_features().map(|(name, low, high)| {
        let name = StrBytes::from_static_str(name);
        Feature::default()
            .with_name(name)
            .with_min_supported_version(low)
            .with_max_supported_version(high)
    });
    BrokerRegistrationRequest::default()
        .with_broker_id(messages::BrokerId(1))
        .with_cluster_id(StrBytes::from_static_str(CLUSTER_ID))
        .with_incarnation_id(Uuid::from_u128(u128::from(incarnation.unsigned_abs())))
        .with_features(features.collect())
        .with_log_dirs(vec![Uuid::from_u128(500)])
        .with_previous_broker_epoch(-1)
}

/// A running controller.
pub(crate) struct RunningController {
    pub client: ControllerClient,
    pub cache: Arc<MetadataCache>,
    pub thread: JoinHandle<()>,
}

impl RunningController {
    pub(crate) fn start<L: RecordLog>(
        controller: EmbeddedController<L>,
        publishers: Vec<Arc<dyn MetadataPublisher>>,
        on_fatal: impl FnOnce(MetadataError) + Send + 'static,
    ) -> Self {
        let (client, calls) = ControllerClient::new();
        Self {
            client,
            cache: controller.cache(),
            thread: controller.run(calls, publishers, on_fatal).unwrap(),
        }
    }
}

/// A service with a running controller, whose log only holds the registration of broker 1.
pub fn service(overrides: &[(&str, &str)]) -> MetadataService {
    let config = Arc::new(BrokerConfig::with_overrides(overrides.iter().copied()).unwrap());
    let log = MemoryLog {
        disk: Arc::default(),
        epoch: LeaderEpoch(1),
        snapshot_every: usize::MAX,
    };
    let clock = Arc::new(ManualClock::new(Timestamp(1)));
    let loader = MetadataLoader::new(Arc::new(MetadataImage::new(&config)));
    let mut controller = EmbeddedController::new(log, loader, Arc::clone(&config), clock).unwrap();
    let broker_epoch = controller.register(&registration(1), CLUSTER_ID).unwrap();
    let running = RunningController::start(controller, Vec::new(), |error| panic!("{error}"));
    MetadataService::new(
        CLUSTER_ID.into(),
        config,
        running.cache,
        running.client,
        broker_epoch.into(),
    )
}
