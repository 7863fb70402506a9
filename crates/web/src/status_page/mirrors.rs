//! The tile of the first page for a cluster with mirrors.

use maud::{Html, html};
use ottla_client::mirror::state::{COPYING, Lag};
use ottla_diagnosis::group_summary::to_i64;
use ottla_protocol::declared::ottla_mirror::OttlaMirrorResponse;
use ottla_protocol::declared::ottla_status::MirrorStatus;

use super::figure::Figure;
use super::layout;
use super::reports::Reports;
use super::units::{counted, duration};

/// This broker's part of the mirrors.
pub(super) fn status(report: &OttlaMirrorResponse) -> MirrorStatus {
    let led = report.topics.iter().flat_map(|topic| &topic.partitions);
    let lag = Lag::from_partitions(led.clone());
    MirrorStatus {
        partitions: report
            .topics
            .iter()
            .map(|topic| i64::from(topic.partition_count))
            .sum(),
        copying: to_i64(led.filter(|it| it.state == COPYING).count()),
        lag: lag.records,
        lag_ms: lag.ms,
    }
}

/// The tile, if a broker knows of a mirror.
pub(super) fn tile(reports: &Reports) -> Html {
    let parts: Vec<_> = reports.nodes().map(|(_, node)| &node.mirrors).collect();
    let Some(partitions @ 1..) = parts.iter().map(|it| it.partitions).max() else {
        return html! {};
    };
    let copying = parts
        .iter()
        .map(|it| it.copying)
        .sum::<i64>()
        .min(partitions);
    let figure = |known: f64| Figure {
        known,
        is_complete: copying == partitions,
    };
    let records = figure(parts.iter().map(|it| it.lag as f64).sum());
    let ms = figure(parts.iter().map(|it| it.lag_ms).max().unwrap_or(0) as f64);
    let more = html! {
        figure {
            figcaption {
                span { (ms.text(|it| duration(it as i64))) " behind" }
                span { (copying) " of " (counted(partitions as u64, "partition", "partitions")) " copying" }
            }
        }
    };
    layout::tile(
        "Mirror lag",
        &records.text(|it| counted(it as u64, "record", "records")),
        &more,
    )
}
