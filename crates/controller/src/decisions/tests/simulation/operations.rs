//! What an operator does, by the requests that the real tools send.

use ottla_metadata::format::ELR_FEATURE;
use ottla_metadata::image::ConfigResourceType;
use ottla_metadata::record::{ClearElrRecord, PartitionChangeRecord};
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, IncrementalAlterConfigsRequest, TopicName,
    UnregisterBrokerRequest, UpdateFeaturesRequest,
};

use super::*;
use crate::voter::quorum_recovery::revert_uncommitted;

impl Simulation {
    /// Without a target, the reassignment is cancelled.
    pub(super) fn reassign(&mut self, target: Option<&[i32]>) -> Outcome {
        if self.standalone.is_some() {
            return Ok(());
        }
        let replicas = target.map(|ids| ids.iter().copied().map(messages::BrokerId).collect());
        let topic = ReassignableTopic::default()
            .with_name(TopicName(text("t")))
            .with_partitions(vec![
                ReassignablePartition::default().with_replicas(replicas),
            ]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let took_writes = self.latest().takes_writes();
        let response = self
            .world
            .run(|it, _| it.alter_partition_reassignments(&request));
        if response.responses[0].partitions[0].error_code == 0 {
            self.target = match target {
                Some(ids) => ids.iter().copied().map(BrokerId).collect(),
                None => self.original.clone(),
            };
        }
        self.check_decisions()?;
        if target.is_some() && took_writes && !self.latest().takes_writes() {
            return Err("starting a reassignment does not stop writes");
        }
        Ok(())
    }

    pub(super) fn set_min_isr(&mut self, is_default: bool, count: usize) {
        self.configure(is_default, "min.insync.replicas", Some(&count.to_string()));
    }

    /// Set or delete a config of the topic, or its default in the cluster.
    pub(super) fn configure(&mut self, is_default: bool, name: &str, value: Option<&str>) {
        let config = AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(value.is_none().into())
            .with_value(value.map(text));
        let resource = AlterConfigsResource::default().with_configs(vec![config]);
        let resource = if is_default {
            resource.with_resource_type(ConfigResourceType::BROKER.0)
        } else {
            let resource = resource.with_resource_type(ConfigResourceType::TOPIC.0);
            resource.with_resource_name(text("t"))
        };
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self
            .world
            .run(|it, _| it.incremental_alter_configs(&request));
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    pub(super) fn set_elr_feature(&mut self, is_on: bool) {
        let update = FeatureUpdateKey::default()
            .with_feature(text(ELR_FEATURE))
            .with_max_version_level(is_on.into())
            .with_upgrade_type(if is_on { 1 } else { 2 });
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        let response = self.world.run(|it, _| it.update_features(&request, 2));
        assert_eq!(response.error_code, 0, "{response:?}");
    }

    /// Only a drained broker is unregistered. Its disk stays, in case it is added again.
    pub(super) fn unregister(&mut self, broker: i32) {
        if !self.is_running(broker) && !self.latest().partition.is_replica(BrokerId(broker)) {
            let request =
                UnregisterBrokerRequest::default().with_broker_id(messages::BrokerId(broker));
            self.world.run(|it, _| it.unregister_broker(&request));
        }
    }

    /// A running broker is restarted for it.
    pub(super) fn add_directory(&mut self, broker: i32) -> Outcome {
        let was_running = self.is_running(broker);
        self.stop(broker)?;
        let directory = self.new_directory();
        self.disk(broker).directories.push(directory);
        if was_running {
            self.start(broker);
        }
        Ok(())
    }

    pub(super) fn move_to_last_directory(&mut self, broker: i32) {
        if self.is_running(broker) {
            let disk = self.disk(broker);
            disk.place = disk.directories.len() - 1;
        }
    }

    pub(super) fn become_standalone(&mut self) -> Outcome {
        let [BrokerId(sole)] = self.latest().partition.replicas[..] else {
            return Ok(());
        };
        for broker in BROKERS {
            self.stop(broker)?;
        }
        self.world.cluster.config = BrokerConfig::default();
        self.world.features.clear();
        self.standalone = Some(sole);
        self.start(sole);
        Ok(())
    }

    /// The survivor has led the quorum, so its own shutdown is the last entry of its log, and was never committed.
    pub(super) fn recover_quorum(&mut self, survivor: i32) -> Outcome {
        let is_in_sync = self.latest().partition.isr.contains(&BrokerId(survivor));
        let is_open = self.memory(survivor).is_some_and(|it| it.view.is_some());
        if self.standalone.is_some()
            || !is_in_sync
            || !is_open
            || self.disk(survivor).history != UNINTERRUPTED
        {
            return Ok(());
        }
        let committed = self.world.cluster.image.clone();
        self.world.process(survivor).is_paused = true;
        self.stop(survivor)?;
        self.world
            .run(|it, _| it.shut_down_broker(BrokerId(survivor)));
        for lost in BROKERS.into_iter().filter(|it| *it != survivor) {
            self.world.kill(lost);
            self.wipe(lost);
        }
        let latest = &self.world.cluster.image;
        self.activate_controller(revert_uncommitted(&committed, latest, BrokerId(survivor)));
        // Nobody has seen the shutdown without the records that revert it.
        self.world.images = vec![self.world.cluster.image.clone()];
        self.check_decisions()?;
        self.start(survivor);
        self.settle()?;
        if self.latest().partition.leader == BrokerId(survivor) {
            Ok(())
        } else {
            Err("the survivor of a quorum recovery leads if it was in sync")
        }
    }

    /// Write what a controller of 0.3.0 may have left behind, and let the present one take over. Brokers read both together.
    pub(super) fn upgrade(&mut self, broker: i32) -> Outcome {
        if self.standalone.is_some() {
            return Ok(());
        }
        let partition = &self.latest().partition;
        let mut elr = partition.eligible_leader_replicas.clone();
        let broker = BrokerId(broker);
        let was_removed = !partition.is_replica(broker) || partition.is_reassigning();
        let is_listed = [&elr, &partition.isr, &partition.last_known_elr]
            .iter()
            .any(|it| it.contains(&broker));
        let fault = if was_removed && !is_listed {
            elr.push(broker);
            MetadataRecord::from(PartitionChangeRecord {
                topic_id: TOPIC,
                partition_id: PartitionIndex(0),
                eligible_leader_replicas: Some(elr),
                ..Default::default()
            })
        } else {
            let topic_name = String::new();
            ClearElrRecord { topic_name }.into()
        };
        let upgraded = controller_registration(&self.world.features);
        self.world
            .append_all(&[controller_registration(&[]), fault]);
        self.accept_decisions();
        self.activate_controller(vec![upgraded]);
        let inherited = self.views.len() - 1;
        self.check_decisions()?;
        self.views.remove(inherited);
        Ok(())
    }
}
