//! Starts the moves that `healing.rs` has planned on an earlier image, as far as their reasons still hold.

use ottla_config::healing::HealingSettings;
use ottla_metadata::features::keeps_min_isr;
use ottla_metadata::record::{MetadataRecord, PartitionChangeRecord};

use super::partition_change::Target;
use super::{Controller, Decision};
use crate::healing::Replacement;

impl Controller<'_> {
    /// Returns the number of moves that begin.
    pub(crate) fn start_replacements(&self, planned: &[Replacement]) -> Decision<usize> {
        let settings = HealingSettings::from_layers(&self.layers(&()));
        let wanted = planned
            .iter()
            .filter(|_| settings.is_on() && !settings.is_paused);
        let records = wanted.filter_map(|one| self.replacement(one));
        let records: Vec<MetadataRecord> = records.map(Into::into).collect();
        Decision {
            response: records.len(),
            records,
        }
    }

    fn replacement(&self, planned: &Replacement) -> Option<PartitionChangeRecord> {
        let cluster = &self.image.cluster;
        let topic = self.image.topics.get(planned.partition.0)?;
        let partition = topic.partition(planned.partition.1)?;
        let from = cluster.broker(planned.from)?;
        let to = cluster.broker(planned.to)?;
        let is_current = partition.partition_epoch == planned.partition_epoch
            && from.record().fenced == planned.is_fenced;
        if !is_current || !to.is_active() || !self.takes_replicas(to) {
            return None;
        }
        let rules = self.rules(topic).without_unclean();
        // With older nodes, the new replica would raise the minimum ISR and stop the writes until it is in sync.
        if rules.min_isr() > partition.replicas.len() && !keeps_min_isr(cluster, partition.leader) {
            return None;
        }
        let mut replicas = partition.replicas.clone();
        replicas.retain(|it| !partition.removing_replicas.contains(it));
        *replicas.iter_mut().find(|it| **it == planned.from)? = planned.to;
        self.put_demoted_last(&mut replicas);
        let position = replicas.iter().position(|it| *it == planned.to)?;
        let target = Target::reassigning(partition, replicas);
        let mut record = self.reassigned_change(planned.partition, partition, target, rules)?;
        if let Some(directories) = &mut record.directories
            && !partition.is_replica(planned.to)
            && to.record().log_dirs.contains(&planned.directory)
        {
            directories[position] = planned.directory;
        }
        Some(record)
    }
}
