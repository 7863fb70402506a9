//! The metadata and the brokers' reports, put together for the planner.

use std::collections::HashMap;

use ottla_config::healing::{DEMOTED_BROKERS, demoted_brokers};
use ottla_metadata::image::PartitionRegistration;
use ottla_protocol::declared::ottla_disks::{ReportedDisk, ReportedReplica};
use ottla_protocol::ids::BrokerId;

use super::hindrance::Hindrance;
use super::{PartitionId, Replacement, View};
use crate::planner::{Broker, Disk, Partition, Replacements};

/// A partition. The survey's lists have the same order.
pub(super) struct Known<'a> {
    pub(super) id: PartitionId,
    pub(super) registration: &'a PartitionRegistration,
}

pub(super) struct Survey<'a> {
    view: &'a View<'a>,
    pub(super) known: Vec<Known<'a>>,
    /// As they will be after the running moves.
    partitions: Vec<Partition<'a>>,
    /// The registered ones. Only those that are active and have reported have disks.
    brokers: Vec<Broker>,
    /// Each reported replica, with the index of its disk.
    reported: HashMap<(PartitionId, BrokerId), (usize, &'a ReportedReplica)>,
}

/// The bytes of a reported number.
pub(super) fn bytes(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

/// The bytes of a disk that are used, and those of them that replicas take.
pub(super) fn usage(disk: &ReportedDisk) -> (u64, u64) {
    let own = disk.replicas.iter().map(|it| bytes(it.bytes));
    (
        bytes(disk.total).saturating_sub(bytes(disk.free)),
        own.fold(0, u64::saturating_add),
    )
}

impl<'a> Survey<'a> {
    /// Disks may be filled up to `percent`.
    pub(super) fn from_view(view: &'a View<'a>, percent: u8) -> Self {
        let mut survey = Self {
            view,
            known: Vec::new(),
            partitions: Vec::new(),
            brokers: Vec::new(),
            reported: HashMap::new(),
        };
        let demoted = view.image.configs.all_brokers().get(DEMOTED_BROKERS);
        let demoted = demoted_brokers(demoted.map(String::as_str));
        for registered in view.image.cluster.brokers() {
            let id = registered.id();
            let mut disks = Vec::new();
            for (index, disk) in survey.disks_of(id).iter().enumerate() {
                let (used, own) = usage(disk);
                disks.push(Disk {
                    is_cordoned: disk.is_cordoned || !registered.is_active(),
                    ..Disk::new(bytes(disk.total), used, own, percent)
                });
                let replicas = disk.replicas.iter();
                (survey.reported)
                    .extend(replicas.map(|it| (((it.topic_id, it.partition), id), (index, it))));
            }
            survey.brokers.push(Broker {
                id: id.0,
                rack: registered.record().rack.as_deref().map(str::to_owned),
                disks,
                is_demoted: demoted.contains(&id.0),
            });
        }
        survey.brokers.sort_by_key(|broker| broker.id);
        for topic in view.image.topics.iter() {
            for (index, registration) in topic.partitions() {
                survey.add(topic.name(), (topic.id(), index), registration);
            }
        }
        survey
    }

    fn add(&mut self, topic: &'a str, id: PartitionId, registration: &'a PartitionRegistration) {
        let sizes = (registration.replicas.iter()).map(|broker| self.size_on(id, *broker));
        let size = sizes.max().unwrap_or(0);
        let staying = (registration.replicas.iter())
            .filter(|it| !registration.removing_replicas.contains(it));
        // A replica that is behind, or newer than its broker's report, is going to take more space.
        for broker in staying.clone() {
            let lacking = size - self.size_on(id, *broker);
            let named = (self.disks_of(*broker).iter())
                .position(|it| Some(it.id) == registration.directory(*broker));
            let disk = self
                .reported
                .get(&(id, *broker))
                .map(|(disk, _)| *disk)
                .or(named);
            if let Some(at) = self.index_of(*broker) {
                let disks = self.brokers[at].disks.iter_mut().enumerate();
                for (_, possible) in
                    disks.filter(|(index, _)| disk.is_none_or(|disk| disk == *index))
                {
                    possible.add(lacking);
                }
            }
        }
        self.partitions.push(Partition {
            topic,
            replicas: staying.map(|broker| broker.0).collect(),
            bytes: size,
        });
        self.known.push(Known { id, registration });
    }

    fn disks_of(&self, broker: BrokerId) -> &'a [ReportedDisk] {
        self.view.reports.get(&broker).map_or(&[], |it| &it.disks)
    }

    fn index_of(&self, broker: BrokerId) -> Option<usize> {
        self.brokers
            .binary_search_by_key(&broker.0, |it| it.id)
            .ok()
    }

    fn size_on(&self, partition: PartitionId, broker: BrokerId) -> u64 {
        (self.reported.get(&(partition, broker))).map_or(0, |(_, it)| bytes(it.bytes))
    }

    /// The size of the replica of partition `at` on a broker, if it is on the disk with this index.
    pub(super) fn size_on_disk(&self, at: usize, broker: BrokerId, disk: usize) -> Option<u64> {
        let (index, replica) = self.reported.get(&(self.known[at].id, broker))?;
        (*index == disk).then(|| bytes(replica.bytes))
    }

    /// As in `orders-0`.
    pub(super) fn name(&self, at: usize) -> String {
        format!("{}-{}", self.partitions[at].topic, self.known[at].id.1)
    }

    /// The number of running moves and the bytes that they lack, if there are any.
    pub(super) fn running_moves(&self) -> Option<(usize, u64)> {
        let all = self.known.iter().zip(&self.partitions);
        let running = all.filter(|(known, _)| known.registration.is_reassigning());
        let lacking = running.map(|(known, partition)| {
            let added = known.registration.adding_replicas.iter();
            (
                1,
                added
                    .map(|broker| partition.bytes - self.size_on(known.id, *broker))
                    .sum(),
            )
        });
        lacking.reduce(|sum, one: (usize, u64)| (sum.0 + one.0, sum.1 + one.1))
    }

    pub(super) fn replacements(&self) -> Replacements<'_> {
        Replacements::new(&self.partitions, &self.brokers)
    }

    /// Plans the move of partition `at` away from a broker. The new replica is copied from the leader, so that must be
    /// known to be intact.
    pub(super) fn replace(
        &self,
        planner: &mut Replacements<'_>,
        at: usize,
        from: BrokerId,
    ) -> Result<Replacement, Hindrance> {
        let Known { id, registration } = self.known[at];
        let is_fenced = (self.view.image.cluster.broker(from)).is_some_and(|it| it.record().fenced);
        // A move that waits for a dead broker would never end.
        if registration.is_reassigning() && !is_fenced {
            return Err(Hindrance::Reassigning);
        }
        if !registration.has_leader() {
            return Err(Hindrance::NoLeader);
        }
        let (_, leader) =
            (self.reported.get(&(id, registration.leader))).ok_or(Hindrance::UnknownLeader)?;
        if !leader.is_intact {
            return Err(Hindrance::DamagedLeader);
        }
        let index = self
            .index_of(from)
            .expect("invariant: replicas leave registered brokers");
        let (to, disk) = planner.replace(at, index).map_err(Hindrance::Planner)?;
        let to = BrokerId(self.brokers[to].id);
        Ok(Replacement {
            partition: id,
            partition_epoch: registration.partition_epoch,
            from,
            is_fenced,
            to,
            directory: self.disks_of(to)[disk].id,
        })
    }
}
