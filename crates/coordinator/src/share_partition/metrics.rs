//! Metrics of share groups (`ShareGroupMetrics`, `ShareSessionCache`, `SharePartitionMetrics`), and their problems.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_telemetry::problem::{Kind, Problem, Problems, Subject, Text};
use ottla_telemetry::{Collect, Name, Page};

use super::counters::MAX_SERIES;
use super::share_partition_manager::SharePartitionManager;
use crate::share::message::SharePartitionKey;

/// How long a group is listed after it has dropped records.
const DROP_LISTED_FOR: Duration = Duration::from_secs(300);

impl SharePartitionManager {
    /// Records have used up their deliveries, and the group has no dead-letter topic.
    pub(super) fn note_dropped_records(&self, key: &SharePartitionKey) {
        let image = self.dependencies.metadata.image();
        let Some(topic) = image.topics.get(key.topic_id) else {
            return;
        };
        let text = "share group "
            + Text::name(&key.group)
            + " has dropped records of topic "
            + Text::topic(topic.name());
        let detail = "its consumers released them, or let their locks time out, until share.delivery.count.limit was reached";
        let advice = "Look at the consumers' logs for why they do not accept them. If processing is slow, raise \
            share.record.lock.duration.ms of the group. To keep such records, set errors.deadletterqueue.topic.name.";
        let problem = Problem::from_text(
            Kind::GroupMissedRecords,
            Subject::Group(key.group.to_string()),
            text,
        )
        .with_detail(detail)
        .with_advice(advice);
        (self.dependencies.telemetry.recent_problems).note(problem, DROP_LISTED_FOR);
    }
}

impl Collect for SharePartitionManager {
    fn find_problems(&self, found: &mut Problems) {
        found.add_limits(|page| self.sessions().write_limits(page));
        found.extend(self.stuck_groups(self.now()));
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
