//! Consumer groups: lag, and counts by state.

use std::collections::BTreeMap;

use ottla_protocol::ids::{Offset, Timestamp};

use super::super::catalogue::Name;
use super::super::page::{Labels, Page};

/// Records between a committed offset and the high watermark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// The offset of the oldest of them, or of a transaction marker before it; `None` without lag.
    pub oldest: Option<Offset>,
    /// How many there are.
    pub records: i64,
}

impl Lag {
    /// The lag of a group that has committed `committed` in a log from `start` to `end`. Records that were deleted
    /// before the group read them do not count, as it can never consume them. A committed offset beyond the end, as
    /// after a loss of records, has no lag.
    pub fn from_offsets(committed: Offset, start: Offset, end: Offset) -> Self {
        let from = committed.max(start);
        let records = end.0.saturating_sub(from.0).max(0);
        Self {
            oldest: (records > 0).then_some(from),
            records,
        }
    }

    /// The same lag, if only this many of its offsets are those of records.
    pub fn with_records(self, records: i64) -> Self {
        Self {
            oldest: self.oldest.filter(|_| records > 0),
            records: records.clamp(0, self.records),
        }
    }
}

/// Milliseconds since `written`; 0 if that is in the future, which is possible with producers' clocks.
pub fn age_ms(written: Timestamp, now: Timestamp) -> i64 {
    now.0.saturating_sub(written.0).max(0)
}

/// The committed offset of a group in one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetSample<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The partition number.
    pub partition: i32,
    /// The committed offset, which is that of the next record to consume.
    pub committed: i64,
    /// Records not yet consumed; `None` if unknown.
    pub lag: Option<i64>,
    /// The age of the oldest of them, ms; `None` if unknown.
    pub lag_ms: Option<i64>,
}

/// Writes the series of a group. `offsets` must be grouped by topic. A topic has no sum of lags while one of them is unknown.
pub fn write_group(group: &str, members: u64, offsets: &[OffsetSample<'_>], page: &mut Page) {
    offsets.iter().for_each(|offset| offset.write(group, page));
    write_sums(group, members, offsets, page);
}

/// As [`write_group`], without the series of the partitions.
pub fn write_sums(group: &str, members: u64, offsets: &[OffsetSample<'_>], page: &mut Page) {
    page.integer(Name::ConsumerGroupMembers, &[group], members);
    for of_topic in offsets.chunk_by(|a, b| a.topic == b.topic) {
        let topic = of_topic[0].topic;
        let labels = [group, topic];
        let committed = of_topic.iter().map(|offset| offset.committed).sum();
        page.signed(Name::ConsumerGroupCurrentOffsetSum, &labels, committed);
        if let Some(sum) = of_topic.iter().map(|offset| offset.lag).sum() {
            page.signed(Name::ConsumerGroupLagSum, &labels, sum);
        }
        let unknown = of_topic.iter().filter(|offset| offset.lag.is_none());
        let unknown = unknown.count() as u64;
        page.integer(Name::ConsumerGroupLagUnknown, &labels, unknown);
    }
}

impl OffsetSample<'_> {
    fn write(&self, group: &str, page: &mut Page) {
        if !page.wants(Name::ConsumerGroupLag) {
            return;
        }
        let labels = [group, self.topic, &self.partition.to_string()];
        let labels = Labels::from_values(Name::ConsumerGroupLag, &labels);
        page.put(Name::ConsumerGroupCurrentOffset, &labels, self.committed);
        if let Some(lag) = self.lag {
            page.put(Name::ConsumerGroupLag, &labels, lag);
        }
        if let Some(ms) = self.lag_ms {
            page.put(Name::ConsumerGroupLagSeconds, &labels, ms as f64 / 1000.0);
            page.put(Name::ConsumerGroupLagMillis, &labels, ms);
        }
    }
}

/// Totals over the groups of a coordinator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupTotals {
    by_protocol_and_state: BTreeMap<(&'static str, String), u64>,
    offsets: u64,
}

impl GroupTotals {
    /// Adds a group with its protocol, such as `consumer`, and its state.
    pub fn add(&mut self, protocol: &'static str, state: &str, offsets: u64) {
        let key = (protocol, state.to_owned());
        *self.by_protocol_and_state.entry(key).or_default() += 1;
        self.offsets += offsets;
    }

    /// Writes the totals. Dashboards only know the states of classic groups, so consumer groups are counted in the
    /// equivalent state.
    pub fn write(&self, page: &mut Page) {
        let in_states = |states: &[&str]| -> u64 {
            let groups = self.by_protocol_and_state.iter();
            let groups = groups.filter(|((_, state), _)| states.contains(&state.as_str()));
            groups.map(|(_, count)| count).sum()
        };
        let of_protocol = |protocol: &str| -> u64 {
            let groups = self.by_protocol_and_state.iter();
            let groups = groups.filter(|((known, _), _)| *known == protocol);
            groups.map(|(_, count)| count).sum()
        };
        page.integer(Name::Groups, &[], self.by_protocol_and_state.values().sum());
        page.integer(Name::GroupsEmpty, &[], in_states(&["Empty"]));
        page.integer(Name::GroupsStable, &[], in_states(&["Stable"]));
        let preparing = in_states(&["PreparingRebalance", "Assigning"]);
        page.integer(Name::GroupsPreparing, &[], preparing);
        let completing = in_states(&["CompletingRebalance", "Reconciling"]);
        page.integer(Name::GroupsCompleting, &[], completing);
        page.integer(Name::GroupsDead, &[], 0);
        page.integer(Name::GroupOffsets, &[], self.offsets);
        for protocol in ["classic", "consumer", "share", "streams"] {
            page.integer(Name::GroupsByProtocol, &[protocol], of_protocol(protocol));
        }
        let by_state = |protocol: &'static str, name: Name, states: &[&str], page: &mut Page| {
            for state in states {
                let count = self
                    .by_protocol_and_state
                    .get(&(protocol, (*state).to_owned()));
                let label = match *state {
                    "NotReady" => "not_ready".to_owned(),
                    state => state.to_lowercase(),
                };
                page.integer(name, &[&label], count.copied().unwrap_or_default());
            }
        };
        let states = ["NotReady", "Empty", "Assigning", "Reconciling", "Stable"];
        by_state("consumer", Name::ConsumerGroupsByState, &states[1..], page);
        let of_share = ["Empty", "Stable"];
        by_state("share", Name::ShareGroupsByState, &of_share, page);
        by_state("streams", Name::StreamsGroupsByState, &states, page);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn lag(committed: i64, start: i64, end: i64) -> (Option<i64>, i64) {
        let lag = Lag::from_offsets(Offset(committed), Offset(start), Offset(end));
        (lag.oldest.map(|offset| offset.0), lag.records)
    }

    #[test]
    fn lag_counts_records_that_can_still_be_consumed() {
        assert_eq!(lag(4, 0, 10), (Some(4), 6));
        assert_eq!(lag(0, 0, 10), (Some(0), 10));
        assert_eq!(lag(10, 0, 10), (None, 0));
        assert_eq!(
            lag(4, 7, 10),
            (Some(7), 3),
            "starts at the log start offset"
        );
        assert_eq!(lag(4, 10, 10), (None, 0), "all records were deleted");
        assert_eq!(lag(12, 0, 10), (None, 0), "beyond the end");
        assert_eq!(lag(-1, 0, i64::MAX), (Some(0), i64::MAX));
    }

    #[test]
    fn age_is_never_negative() {
        assert_eq!(age_ms(Timestamp(1_000), Timestamp(3_500)), 2_500);
        assert_eq!(age_ms(Timestamp(4_000), Timestamp(3_500)), 0);
    }

    #[test]
    fn group_metrics_are_written_by_partition_and_topic() {
        let offset = |topic, partition, committed, lag, lag_ms| OffsetSample {
            topic,
            partition,
            committed,
            lag,
            lag_ms,
        };
        let offsets = [
            offset("a", 0, 4, Some(6), Some(1500)),
            offset("a", 1, 9, Some(0), Some(0)),
            offset("b", 0, 7, None, None),
            offset("b", 1, 7, Some(3), None),
        ];
        for partitions in [true, false] {
            let mut page = Page::new(Duration::ZERO, Timestamp(0), partitions);
            write_group("g", 2, &offsets, &mut page);
            let text = page.finish();
            let has = |line: &str| text.lines().any(|found| found == line);
            for line in [
                "kafka_consumergroup_members{consumergroup=\"g\"} 2",
                "kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"a\"} 6",
                "kafka_consumergroup_current_offset_sum{consumergroup=\"g\",topic=\"a\"} 13",
                "ottla_consumergroup_lag_unknown_partitions{consumergroup=\"g\",topic=\"a\"} 0",
                "ottla_consumergroup_lag_unknown_partitions{consumergroup=\"g\",topic=\"b\"} 1",
            ] {
                assert!(has(line), "{line}\n{text}");
            }
            let labels = "{consumergroup=\"g\",topic=\"a\",partition=\"0\"}";
            for line in [
                format!("kafka_consumergroup_current_offset{labels} 4"),
                format!("kafka_consumergroup_lag{labels} 6"),
                format!("kafka_consumergroup_lag_seconds{labels} 1.5"),
                format!("kafka_consumergroup_uncommitted_offsets{labels} 6"),
                format!("kafka_consumer_lag_millis{labels} 1500"),
            ] {
                assert_eq!(has(&line), partitions, "{line}\n{text}");
            }
            for unknown in [
                "lag{consumergroup=\"g\",topic=\"b\",partition=\"0\"}",
                "lag_sum{consumergroup=\"g\",topic=\"b\"}",
            ] {
                assert!(!text.contains(unknown), "{text}");
            }
        }
    }

    #[test]
    fn groups_are_counted_by_state_and_protocol() {
        let mut totals = GroupTotals::default();
        totals.add("classic", "Empty", 3);
        totals.add("classic", "Stable", 1);
        totals.add("consumer", "Stable", 0);
        totals.add("consumer", "Reconciling", 2);
        let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
        totals.write(&mut page);
        let text = page.finish();
        for line in [
            "kafka_coordinator_group_groupmetadatamanager_numgroups 4",
            "kafka_coordinator_group_groupmetadatamanager_numgroupsempty 1",
            "kafka_coordinator_group_groupmetadatamanager_numgroupsstable 2",
            "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance 1",
            "kafka_coordinator_group_groupmetadatamanager_numoffsets 6",
            "kafka_server_group_coordinator_metrics_group_count{protocol=\"consumer\"} 2",
            "kafka_server_group_coordinator_metrics_consumer_group_count{state=\"stable\"} 1",
            "kafka_server_group_coordinator_metrics_consumer_group_count{state=\"empty\"} 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
