//! The page of a topic: its traffic, partitions, settings, clients and groups.

use ottla_protocol::declared::ottla_status::{GroupStatus, PartitionStatus};

use super::figure::{Figure, number};
use super::groups;
use super::html::Html;
use super::layout::fact;
use super::table::{self, Column, Listing, Row};
use super::topics::TopicRow;
use super::units::{bytes, bytes_per_second, count, per_second};
use super::usage::Usage;
use crate::cluster_health::PartitionState;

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

/// Whether a partition has no leader, or one that cannot serve it.
pub(super) fn is_offline(known: &PartitionState, reported: Option<&PartitionStatus>) -> bool {
    known.leader < 0 || reported.is_some_and(|reported| reported.is_offline)
}

/// Write the page. On a single node every partition has the same replica, so only `is_cluster` shows them.
pub(super) fn page(
    topic: TopicDetails,
    usage: &Usage,
    listing: &Listing,
    is_cluster: bool,
    html: &mut Html,
) {
    let row = &topic.row;
    html.markup("<div class=\"title\"><h1>")
        .name(&row.name)
        .markup("</h1>");
    if !row.is_internal {
        records_link(&row.name, html.markup("<a class=\"button\" href=\""));
        html.markup("\">Show records</a>");
    }
    html.markup("</div><section id=\"facts\" data-live>");
    if let Some(traffic) = &row.traffic {
        traffic.tiles(html.markup("<div class=\"tiles\">"));
        html.markup("</div>");
    }
    html.markup("<dl>");
    if let Some(traffic) = &row.traffic {
        fact("Records in", html, |html| {
            html.text(traffic.rate(|it| it.records_in).text(per_second));
        });
    }
    fact("Size", html, |html| _ = html.text(row.size.text(bytes)));
    fact("Kept", html, |html| _ = html.text(row.retention.text()));
    for (key, value) in &topic.configs {
        html.markup("<div><dt>")
            .text(key)
            .markup("</dt><dd>")
            .text(value)
            .markup("</dd></div>");
    }
    html.markup("</dl>");
    if let Some(text) = &topic.expired_records {
        html.markup("<p class=\"note\">").text(text).markup("</p>");
    }
    let (rates, partitions) = (usage.rates.as_ref(), topic.partitions.len());
    if let Some(text) = rates.and_then(|rates| rates.explain_hot(partitions)) {
        html.markup("<p><span class=\"tag warning\">hot</span> ")
            .text(text)
            .markup("</p>");
    }
    let hot = rates.map(|rates| rates.hot(partitions)).unwrap_or_default();
    usage.of_topic(&row.name, html.markup("</section>"));
    html.markup("<section id=\"groups\" data-live><h2>Consumer groups</h2>");
    match topic.groups.is_empty() {
        false => groups::table(groups::OF_TOPIC, &topic.groups, None, html),
        true if topic.has_all_groups => {
            html.markup("<p>No consumer group has committed an offset in this topic. Share groups are not shown.</p>");
        }
        true => _ = html.markup("<p>None of the groups that are known reads this topic.</p>"),
    }
    html.markup("</section><section id=\"rows\" data-live><h2>")
        .text(count(topic.partitions.len() as u64))
        .markup(match topic.partitions.len() {
            1 => " partition</h2>",
            _ => " partitions</h2>",
        });
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(!is_cluster)];
    let selection = listing.select(topic.partitions, columns);
    table::open(columns, Some(listing), html);
    for PartitionRow {
        known,
        reported,
        rate_in,
    } in &selection.rows
    {
        Row::new(columns, html)
            .cell(|html| {
                if row.is_internal {
                    html.text(known.index);
                } else {
                    records_link(&row.name, html.markup("<a title=\"its records\" href=\""));
                    html.markup("?partition=").text(known.index);
                    html.markup("\">").text(known.index).markup("</a>");
                }
                if is_offline(known, Some(reported)) {
                    html.markup(" <span class=\"urgent\">offline</span>");
                }
                if hot.contains(&known.index) {
                    html.markup(" <span class=\"tag warning\">hot</span>");
                }
            })
            .value(&number(reported.start))
            .value(&number(reported.end))
            .value(&number(reported.records))
            .value(&Figure::of(reported.size).text(bytes))
            .value(&rate_in.map_or("unknown".to_owned(), bytes_per_second))
            .cell(|html| replicas(known, html));
    }
    table::close(html);
    selection.pages(listing, html);
    html.markup("</section>");
}

/// Write the address of the records of a topic.
fn records_link(topic: &str, html: &mut Html) {
    html.markup("/topics/").url_part(topic).markup("/records");
}

/// The node ids of all replicas, with the leader and those that are not in sync marked.
fn replicas(known: &PartitionState, html: &mut Html) {
    for replica in &known.replicas {
        match known.in_sync.contains(replica) {
            true if known.leader == *replica => {
                html.markup("<strong title=\"leader\">")
                    .text(replica)
                    .markup("</strong> ");
            }
            true => _ = html.text(replica).markup(" "),
            false => {
                html.markup("<span class=\"urgent\">")
                    .text(replica)
                    .markup(" behind</span> ");
            }
        }
    }
}
