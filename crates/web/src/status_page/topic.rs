//! The page of a topic: its traffic, partitions, settings, clients and groups.

use maud::{Html, html};
use ottla_health::PartitionState;
use ottla_protocol::declared::ottla_status::{GroupStatus, PartitionStatus};

use super::cluster::is_offline;
use super::figure::{Figure, number};
use super::layout::{fact, heading, records_url};
use super::table::{Column, Listing, cells};
use super::topics::TopicRow;
use super::units::{bytes, bytes_per_second, count, per_second};
use super::usage::Usage;
use super::{groups, table};
use crate::listener::html::name;

/// A topic with everything that its page shows.
#[derive(Clone, Debug)]
pub(super) struct TopicDetails {
    /// The topic as in the list.
    pub(super) row: TopicRow,
    /// When its expired records will be deleted, if it has any.
    pub(super) expired_records: Option<String>,
    /// All partitions.
    pub(super) partitions: Vec<PartitionRow>,
    /// Settings that differ from the broker's.
    pub(super) configs: Vec<(String, String)>,
    /// The groups that have committed offsets in it. Their lag is that in this topic.
    pub(super) groups: Vec<GroupStatus>,
    /// Whether all coordinators have told their groups.
    pub(super) has_all_groups: bool,
}

/// A partition.
#[derive(Clone, Debug)]
pub(super) struct PartitionRow {
    /// What the metadata says.
    pub(super) known: PartitionState,
    /// What its leader has reported. All numbers are unknown if it has not.
    pub(super) reported: PartitionStatus,
    /// Bytes that clients write to it per second, if that is known.
    pub(super) rate_in: Option<f64>,
}

const COLUMNS: &[Column<PartitionRow>] = &[
    Column::text("partition", "Partition").sorted(|a, b| a.known.index.cmp(&b.known.index)),
    Column::number("start", "First offset"),
    Column::number("end", "Next offset"),
    Column::number("records", "Records").sorted(|a, b| b.reported.records.cmp(&a.reported.records)),
    Column::number("size", "Size").sorted(|a, b| b.reported.size.cmp(&a.reported.size)),
    Column::number("in", "Writes").sorted(|a, b| {
        b.rate_in
            .unwrap_or(0.0)
            .total_cmp(&a.rate_in.unwrap_or(0.0))
    }),
    Column::text("replicas", "Replicas"),
];

/// On a single node every partition has the same replica, so only `is_cluster` shows them.
pub(super) fn page(
    topic: TopicDetails,
    usage: &Usage,
    listing: &Listing,
    is_cluster: bool,
    actions: &Html,
) -> Html {
    let row = &topic.row;
    let (rates, partitions) = (usage.rates.as_ref(), topic.partitions.len());
    let hot = rates.map(|rates| rates.hot(partitions)).unwrap_or_default();
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(!is_cluster)];
    let selection = listing.select(topic.partitions, columns);
    let rows = selection
        .rows
        .iter()
        .map(|it| partition(row, it, hot.contains(&it.known.index)));
    let actions = html! {
        @if !row.is_internal { a.button href=(records_url(&row.name)) { "Show records" } (actions) }
    };
    html! {
        (heading(name(&row.name), &actions))
        section #facts data-live {
            @if let Some(traffic) = &row.traffic { div.tiles { (traffic.tiles()) } }
            dl {
                @if let Some(traffic) = &row.traffic {
                    (fact("Records in", &traffic.rate(|it| it.records_in).text(per_second)))
                }
                (fact("Size", &row.size.text(bytes)))
                (fact("Retention", &row.retention_text()))
                @for (key, value) in &topic.configs { (fact(key, value)) }
            }
            @if let Some(text) = &topic.expired_records { p.note { (text) } }
            @if let Some(text) = rates.and_then(|rates| rates.explain_hot(partitions)) {
                p { span.tag.warning { "hot" } " " (text) }
            }
        }
        (usage.topic_section(&row.name))
        section #groups data-live {
            h2 { "Consumer groups" }
            @if !topic.groups.is_empty() {
                (groups::table(groups::OF_TOPIC, &topic.groups, None))
            } @else if topic.has_all_groups {
                p { "No consumer group has committed an offset in this topic. Share groups are not shown." }
            } @else {
                p { "No known group consumes this topic." }
            }
        }
        section #rows data-live {
            h2 { (count(partitions as u64)) @if partitions == 1 { " partition" } @else { " partitions" } }
            (table::render(columns, Some(listing), rows))
            (selection.pages(listing))
        }
    }
}

fn partition(topic: &TopicRow, row: &PartitionRow, is_hot: bool) -> Vec<Html> {
    let (known, reported) = (&row.known, &row.reported);
    cells![
        html! {
            @if topic.is_internal {
                (known.index)
            } @else {
                a title="its records" href=(records_url(&topic.name).with("partition", known.index)) { (known.index) }
            }
            @if is_offline(known, Some(reported)) { " " span.urgent { "offline" } }
            @if is_hot { " " span.tag.warning { "hot" } }
        },
        number(reported.start),
        number(reported.end),
        number(reported.records),
        Figure::from_number(reported.size).text(bytes),
        row.rate_in.map_or("unknown".to_owned(), bytes_per_second),
        replicas(known),
    ]
}

/// The node ids of all replicas, with the leader and those that are not in sync marked.
fn replicas(known: &PartitionState) -> Html {
    html! {
        @for replica in &known.replicas {
            @if !known.in_sync.contains(replica) {
                span.urgent { (replica) " behind" }
            } @else if known.leader == *replica {
                strong title="leader" { (replica) }
            } @else {
                (replica)
            }
            " "
        }
    }
}
