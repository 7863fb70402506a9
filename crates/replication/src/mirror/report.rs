//! What a broker tells about its mirrors. Commands, metrics, health checks and the status page read the same report.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::mirror::state::{
    COPYING, Lag, STARTING, STOPPED, WAITING, state_name, unconfigured,
};
use ottla_partition::Partition;
use ottla_protocol::declared::ottla_mirror::{
    MirrorPartition, MirrorSource, MirrorTopic, OttlaMirrorResponse,
};
use ottla_protocol::ids::Timestamp;
use ottla_runtime::computation::in_order::InOrder;
use ottla_storage::lock::lock;
use ottla_telemetry::Page;
use ottla_telemetry::catalogue::Name;

use super::dependencies::Dependencies;
use super::progress::{Condition, Progress};
use super::source::Source;

/// A partition that lacks nothing has no lag if the source has confirmed that within this time, ms.
const CONFIRMED_MS: i64 = 2000;
/// A partition counts as waiting if the source has not answered for this long, ms.
const SILENT_MS: i64 = 10_000;
/// A waiting partition gives a warning once it is this far behind, ms.
const WARNING_MS: i64 = 30_000;

pub(super) fn mirror_response(
    broker: &Dependencies,
    sources: &BTreeMap<String, Arc<Source>>,
) -> OttlaMirrorResponse {
    let now = broker.clock.now();
    let topics = broker.mirrors().map(|(topic, mirror)| {
        let known = sources.get(&mirror.source).map(|source| source.led.load());
        let partitions = topic
            .partitions()
            .filter(|it| it.assignment().is_leader())
            .map(|partition| {
                let Some(known) = &known else {
                    let reason = unconfigured(broker.metadata.node_id().0, &mirror.source);
                    return MirrorPartition {
                        state: STOPPED,
                        reason,
                        ..starting(partition)
                    };
                };
                let led = known
                    .get(&(topic.id, partition.id.partition))
                    .filter(|led| led.is_current(partition, &mirror));
                led.map_or_else(
                    || starting(partition),
                    |led| with_progress(partition, &led.progress(), now),
                )
            });
        MirrorTopic {
            name: topic.name.to_string(),
            source: mirror.source.clone(),
            origin: mirror.origin.to_string(),
            partition_count: topic.partition_count() as i32,
            partitions: partitions.collect(),
        }
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    let sources = sources.values().map(|source| MirrorSource {
        name: source.name.clone(),
        config_file: source.settings.file.display().to_string(),
        topics: source.settings.topics.clone(),
        groups: source.settings.groups.clone(),
        is_tiered: source.settings.is_tiered,
        problems: lock(&source.problems).clone(),
    });
    OttlaMirrorResponse {
        sources: sources.collect(),
        topics,
        ..Default::default()
    }
}

fn starting(partition: &Partition) -> MirrorPartition {
    let offsets = partition.offsets();
    MirrorPartition {
        index: partition.id.partition.0,
        leader_epoch: partition.leader_epoch().0,
        state: STARTING,
        end: offsets.high_watermark.0,
        last_stable: offsets.last_stable.0,
        ..Default::default()
    }
}

fn with_progress(partition: &Partition, progress: &Progress, now: Timestamp) -> MirrorPartition {
    let mut report = starting(partition);
    (report.state, report.reason) = match &progress.condition {
        Condition::Stopped(stop) => (STOPPED, stop.to_string()),
        _ if progress.has_diverged && !progress.accepts_loss => (
            STOPPED,
            "the source has lost records, and was not compared again yet".to_owned(),
        ),
        Condition::Starting | Condition::Copying if now.0 - progress.answered_at.0 > SILENT_MS => (
            WAITING,
            format!(
                "nothing was fetched for {} s: the source is silent, or a limit on the rate applies",
                SILENT_MS / 1000
            ),
        ),
        Condition::Starting => (STARTING, String::new()),
        Condition::Copying if progress.expired > 0 => (
            COPYING,
            format!(
                "{} offsets expired at the source before the first copy reached them",
                progress.expired
            ),
        ),
        Condition::Copying => (COPYING, String::new()),
        Condition::Waiting(reason) => (WAITING, reason.clone()),
    };
    report.can_resume =
        matches!(&progress.condition, Condition::Stopped(stop) if stop.can_resume());
    report.source_end = progress.source_end.map_or(-1, |end| end.0);
    report.lag_ms = match (now.0 - progress.complete_at.0).max(0) {
        ..CONFIRMED_MS if report.state == COPYING && report.end >= report.source_end => 0,
        // The age of the last record says little until the source has answered or failed.
        _ if report.state == STARTING && progress.source_end.is_none()
            || progress.complete_at.0 == 0 =>
        {
            -1
        }
        ms => ms,
    };
    report
}

/// The worst problem in one line.
pub(super) fn warning(report: &OttlaMirrorResponse) -> Option<String> {
    let all = report
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let stuck = all.filter(|(_, it)| {
        it.state == STOPPED || it.state == WAITING && !(0..WARNING_MS).contains(&it.lag_ms)
    });
    let Some((topic, worst)) = stuck.clone().min_by_key(|(_, it)| -it.state) else {
        return report
            .sources
            .iter()
            .find_map(|it| Some(format!("source {}: {}", it.name, it.problems.first()?)));
    };
    let others = match stuck.count() - 1 {
        0 => String::new(),
        count => format!(" ({count} more are not copied)"),
    };
    Some(format!(
        "{}-{} is {}{others}, because {}",
        topic.name,
        worst.index,
        state_name(worst.state),
        worst.reason
    ))
}

/// Topics after the first `max_topics` share one series.
pub(super) fn write_metrics(report: &OttlaMirrorResponse, max_topics: usize, page: &mut Page) {
    let led = report
        .topics
        .iter()
        .filter(|topic| !topic.partitions.is_empty())
        .enumerate();
    let series = led.map(|(at, topic)| {
        (
            [
                &*topic.source,
                if at < max_topics {
                    &topic.name
                } else {
                    "__other__"
                },
            ],
            &topic.partitions,
        )
    });
    for (labels, partitions) in series.grouped() {
        let lag = Lag::from_partitions(partitions.into_iter().flatten());
        page.signed(Name::MirrorLagRecords, &labels, lag.records);
        page.float(Name::MirrorLagSeconds, &labels, lag.ms as f64 / 1000.0);
    }
    for (source, partitions) in report
        .topics
        .iter()
        .map(|topic| (&*topic.source, &topic.partitions))
        .grouped()
    {
        for state in COPYING..=STOPPED {
            let count = partitions
                .iter()
                .copied()
                .flatten()
                .filter(|it| it.state == state)
                .count();
            page.integer(
                Name::MirrorPartitions,
                &[source, state_name(state)],
                count as u64,
            );
        }
    }
    for source in &report.sources {
        page.flag(
            Name::MirrorSyncFailing,
            &[&source.name],
            !source.problems.is_empty(),
        );
    }
}
