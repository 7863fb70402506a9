//! Placement of the replicas of new partitions.

use ottla_metadata::api_error::ApiError;
use ottla_metadata::image::PartitionRegistration;
use ottla_metadata::record::{DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::BrokerId;
use uuid::Uuid;

use super::Controller;
use super::striped_replica_placer::{StripedReplicaPlacer, UsableBroker};

impl Controller<'_> {
    /// The replication factor to use for `requested`, which `ottla.replication.factor.clamp` limits to the number of
    /// brokers.
    pub(super) fn clamped_factor(&self, requested: i16) -> i16 {
        let brokers = i16::try_from(self.image.cluster.brokers().len())
            .unwrap_or(i16::MAX)
            .max(1);
        if self.config.ottla.ottla_replication_factor_clamp {
            requested.min(brokers)
        } else {
            requested
        }
    }

    /// The brokers that may get new replicas: not those that are shutting down, or whose directories are all cordoned.
    fn usable_brokers(&self) -> Vec<UsableBroker<'_>> {
        let usable = self.image.cluster.brokers().filter(|broker| {
            (broker.is_active() || broker.record().fenced) && self.takes_replicas(broker)
        });
        let described = usable.map(|broker| UsableBroker {
            id: broker.id(),
            rack: broker.record().rack.as_deref(),
            is_fenced: broker.record().fenced,
        });
        described.collect()
    }

    /// Place the replicas of `count` partitions.
    pub(super) fn place_replicas(
        &self,
        count: usize,
        factor: i16,
    ) -> Result<Vec<PartitionRegistration>, ApiError> {
        let invalid =
            |message: String| ApiError::new(ResponseError::InvalidReplicationFactor, message);
        let brokers = self.usable_brokers();
        let total = brokers.len();
        let factor = usize::try_from(factor).unwrap_or(0);
        if factor == 0 {
            return Err(invalid(
                "Invalid replication factor 0: the replication factor must be positive.".into(),
            ));
        }
        let seed = match total {
            ..=1 => 0,
            _ => (self.new_id)().as_u64_pair().1,
        };
        let Some(mut placer) = StripedReplicaPlacer::new(&brokers, seed) else {
            return Err(invalid(
                "All brokers are currently fenced, or have all their log directories cordoned."
                    .into(),
            ));
        };
        if factor > total {
            return Err(invalid(format!(
                "The target replication factor of {factor} cannot be reached because only {total} broker(s) are registered or some brokers have all their log directories cordoned."
            )));
        }
        let may_lead = |id: &BrokerId| self.image.cluster.is_active(*id) && !self.is_demoted(*id);
        // The placer goes round the racks, and round the brokers of each.
        let attempts = if brokers.iter().any(|it| may_lead(&it.id)) {
            total * total
        } else {
            1
        };
        let place = |_| {
            let mut replicas = placer.place(factor);
            for _ in 1..attempts {
                if replicas.iter().any(may_lead) {
                    break;
                }
                replicas = placer.place(factor);
            }
            self.put_demoted_last(&mut replicas);
            let isr = self.active_replicas(&replicas);
            self.partition(replicas, isr)
        };
        Ok((0..count).map(place).collect())
    }

    /// Create a partition with a manual replica assignment.
    pub(super) fn assign_replicas(
        &self,
        index: usize,
        replicas: Vec<BrokerId>,
        factor: Option<usize>,
    ) -> Result<PartitionRegistration, ApiError> {
        self.check_replicas(&replicas, &[], factor)?;
        let mut isr = self.active_replicas(&replicas);
        // The first of them becomes the leader.
        self.put_demoted_last(&mut isr);
        if isr.is_empty() {
            return Err(invalid(format!(
                "All brokers specified in the manual partition assignment for partition {index} are fenced or in \
                 controlled shutdown."
            )));
        }
        Ok(self.partition(replicas, isr))
    }

    /// Validate the target of a reassignment. Unlike in Apache Kafka, a cordoned broker may keep its replica.
    pub(super) fn check_reassignment(
        &self,
        partition: &PartitionRegistration,
        target: &[BrokerId],
    ) -> Result<(), ApiError> {
        self.check_replicas(target, &partition.replicas, None)
    }

    /// Validate a manual assignment: all brokers must be registered and distinct, those beyond the `current` ones must not be
    /// cordoned, and their number must match `factor` (`validateManualPartitionAssignment`).
    fn check_replicas(
        &self,
        replicas: &[BrokerId],
        current: &[BrokerId],
        factor: Option<usize>,
    ) -> Result<(), ApiError> {
        if replicas.is_empty() {
            return Err(invalid(
                "The manual partition assignment includes an empty replica list.".into(),
            ));
        }
        let mut sorted = replicas.to_vec();
        sorted.sort();
        let mut previous = None;
        for broker in sorted {
            let Some(registered) = self.image.cluster.broker(broker) else {
                return Err(invalid(format!(
                    "The manual partition assignment includes broker {broker}, but no such broker is registered."
                )));
            };
            if !current.contains(&broker) && !self.takes_replicas(registered) {
                return Err(invalid(format!(
                    "The manual partition assignment includes broker {broker}, but all its log directories are cordoned."
                )));
            }
            if previous == Some(broker) {
                return Err(invalid(format!(
                    "The manual partition assignment includes the broker {broker} more than once."
                )));
            }
            previous = Some(broker);
        }
        if let Some(factor) = factor.filter(|factor| *factor != replicas.len()) {
            return Err(invalid(format!(
                "The manual partition assignment includes a partition with {} replica(s), but this is not consistent \
                 with previous partitions, which have {factor} replica(s).",
                replicas.len()
            )));
        }
        Ok(())
    }

    fn partition(&self, replicas: Vec<BrokerId>, isr: Vec<BrokerId>) -> PartitionRegistration {
        let directories = replicas
            .iter()
            .map(|broker| self.default_directory(*broker))
            .collect();
        PartitionRegistration::new(replicas, directories, isr)
    }

    /// The log directory for a new replica on a broker: its only one, or unassigned so that the broker decides
    /// (`ClusterControlManager.defaultDir`).
    pub(super) fn default_directory(&self, broker: BrokerId) -> Uuid {
        let directories = self
            .image
            .cluster
            .broker(broker)
            .map(|broker| broker.record().log_dirs.as_slice());
        match directories {
            None | Some([]) => DIRECTORY_MIGRATING,
            Some([only]) => *only,
            Some(_) => DIRECTORY_UNASSIGNED,
        }
    }
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ResponseError::InvalidReplicaAssignment, message)
}
