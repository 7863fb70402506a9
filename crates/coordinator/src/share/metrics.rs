//! Metrics of share groups (`ShareGroupMetrics`, `ShareSessionCache`, `SharePartitionMetrics`).

use std::sync::atomic::Ordering;

use super::counters::MAX_SERIES;
use super::share_partition_manager::SharePartitionManager;
use crate::telemetry::problem::Problems;
use crate::telemetry::{Collect, Name, Page};

impl Collect for SharePartitionManager {
    fn find_problems(&self, found: &mut Problems) {
        found.add_limits(|page| self.sessions().write_limits(page));
    }

    fn collect(&self, page: &mut Page) {
        let (sessions, partitions, evictions) = self.sessions().counts();
        page.integer(Name::ShareSessions, &[], sessions as u64);
        page.integer(Name::ShareSessionPartitions, &[], partitions as u64);
        page.integer(Name::ShareSessionEvictions, &[], evictions);
        self.sessions().write_limits(page);
        self.acknowledged.collect(page);
        self.dead_letters.counters.collect(page);
        if !page.wants(Name::ShareInFlightMessages) {
            return;
        }
        let image = self.dependencies.metadata.image();
        for shared in self.all().iter().take(MAX_SERIES) {
            let key = &shared.key;
            let Some(topic) = image.topics.get(key.topic_id) else {
                continue;
            };
            let labels = [&*key.group, topic.name(), &key.partition.to_string()];
            let (messages, batches) = shared.in_flight();
            page.integer(Name::ShareInFlightMessages, &labels, messages);
            page.integer(Name::ShareInFlightBatches, &labels, batches);
            let timeouts = shared.timeouts.load(Ordering::Relaxed);
            page.integer(Name::ShareLockTimeouts, &labels, timeouts);
        }
    }
}
