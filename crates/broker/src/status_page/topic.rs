//! The page of a topic: its traffic, partitions, settings and groups.

use super::curve;
use super::groups::{self, GroupRow};
use super::history::Samples;
use super::html::Html;
use super::layout::{fact, records};
use super::table::{self, Column, Listing, Row};
use super::topics::TopicRow;
use super::units::{bytes, bytes_per_second, count, per_second};

/// A topic with everything that its page shows.
#[derive(Clone, Debug)]
pub(super) struct TopicDetails {
    /// The topic as in the list.
    pub(super) row: TopicRow,
    /// All partitions.
    pub(super) partitions: Vec<PartitionRow>,
    /// Settings that differ from the broker's.
    pub(super) configs: Vec<(String, String)>,
    /// The groups that have committed offsets in it. Their lag is that in this topic.
    pub(super) groups: Vec<GroupRow>,
}

/// A partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionRow {
    /// Partition number.
    pub(super) index: i32,
    /// Whether this broker should serve it but cannot.
    pub(super) is_offline: bool,
    /// Log start offset. As the following, `None` if this broker has no replica that it can read.
    pub(super) start: Option<i64>,
    /// High watermark.
    pub(super) end: Option<i64>,
    /// Size on disk, bytes.
    pub(super) size: Option<u64>,
    /// Where its replicas are.
    pub(super) replicas: Option<Replicas>,
}

/// The replicas of a partition by node id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Replicas {
    /// The leader; -1 if there is none.
    pub(super) leader: i32,
    /// All of them.
    pub(super) all: Vec<i32>,
    /// Those that are in sync.
    pub(super) in_sync: Vec<i32>,
}

const COLUMNS: &[Column<PartitionRow>] = &[
    Column::text("partition", "Partition").sorted(|a, b| a.index.cmp(&b.index)),
    Column::number("start", "First offset"),
    Column::number("end", "Next offset"),
    Column::number("records", "Records").sorted(|a, b| length(b).cmp(&length(a))),
    Column::number("size", "Size").sorted(|a, b| b.size.cmp(&a.size)),
    Column::text("replicas", "Replicas"),
];

/// The number of offsets in a partition. Compaction and transactions leave fewer records.
fn length(partition: &PartitionRow) -> Option<i64> {
    Some(partition.end? - partition.start?)
}

/// Write the page.
pub(super) fn page(topic: TopicDetails, listing: &Listing, samples: &Samples, html: &mut Html) {
    let row = &topic.row;
    html.markup("<div class=\"title\"><h1>")
        .name(&row.name)
        .markup("</h1>");
    if !row.is_internal {
        records_link(&row.name, html.markup("<a class=\"button\" href=\""));
        html.markup("\">Show records</a>");
    }
    html.markup("</div><section id=\"facts\" data-live>");
    if let Some(flow) = samples.topic(&row.name) {
        html.markup("<div class=\"tiles\">");
        for (title, series) in [("In", &flow.bytes_in), ("Out", &flow.bytes_out)] {
            html.markup("<div><h2>")
                .markup(title)
                .markup("</h2><strong>")
                .text(bytes_per_second(series.recent()))
                .markup("</strong>");
            let values = series.last(samples.len());
            curve::large(&values, title, bytes_per_second, html);
            html.markup("</div>");
        }
        html.markup("</div>");
    }
    html.markup("<dl>");
    if let Some(rates) = &row.rates {
        fact("Records in", html, |html| {
            html.text(per_second(rates.records_in));
        });
    }
    fact("Size", html, |html| _ = html.text(bytes(row.size as f64)));
    fact("Kept", html, |html| _ = html.text(row.retention.text()));
    for (key, value) in &topic.configs {
        html.markup("<div><dt>")
            .text(key)
            .markup("</dt><dd>")
            .text(value)
            .markup("</dd></div>");
    }
    html.markup("</dl></section><section id=\"groups\" data-live><h2>Consumer groups</h2>");
    if topic.groups.is_empty() {
        html.markup("<p>No group has committed an offset in this topic.</p>");
    } else {
        groups::table(groups::OF_TOPIC, &topic.groups, None, samples, html);
    }
    html.markup("</section><section id=\"rows\" data-live><h2>")
        .text(count(topic.partitions.len() as u64))
        .markup(match topic.partitions.len() {
            1 => " partition</h2>",
            _ => " partitions</h2>",
        });
    // On a single node every partition has the same replica.
    let has_replicas = topic.partitions.iter().any(|partition| {
        let replicas = partition.replicas.as_ref();
        replicas.is_some_and(|replicas| replicas.all.len() > 1)
    });
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(!has_replicas)];
    let selection = listing.select(topic.partitions, columns);
    table::open(columns, Some(listing), html);
    for partition in &selection.rows {
        let size = partition.size.map(|size| bytes(size as f64));
        Row::new(columns, html)
            .cell(|html| {
                if row.is_internal {
                    html.text(partition.index);
                } else {
                    records_link(&row.name, html.markup("<a title=\"its records\" href=\""));
                    html.markup("?partition=").text(partition.index);
                    html.markup("\">").text(partition.index).markup("</a>");
                }
                if partition.is_offline {
                    html.markup(" <span class=\"urgent\">offline</span>");
                }
            })
            .value(&records(partition.start))
            .value(&records(partition.end))
            .value(&records(length(partition)))
            .value(size.as_deref().unwrap_or("–"))
            .cell(|html| replicas(partition.replicas.as_ref(), html));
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
fn replicas(replicas: Option<&Replicas>, html: &mut Html) {
    for replica in replicas.iter().flat_map(|replicas| &replicas.all) {
        let Some(known) = replicas else { return };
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
