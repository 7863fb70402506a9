//! The partitions that are moving to other brokers.

use maud::{Html, html};
use ottla_protocol::ids::BrokerId;

use super::cluster::Cluster;
use super::figure::UNKNOWN;
use super::layout::topic_link;
use super::reports::Reports;
use super::table::{self, Column, cells};
use super::units::{bytes, counted};

/// Number of moves that are shown.
const SHOWN: usize = 10;

const COLUMNS: &[Column<Move>] = &[
    Column::text("topic", "Topic"),
    Column::number("partition", "Partition"),
    Column::text("from", "From"),
    Column::text("to", "To"),
    Column::number("size", "Size"),
];

struct Move {
    topic: String,
    index: i32,
    from: Vec<BrokerId>,
    to: Vec<BrokerId>,
    /// The size of the leader's replica.
    size: Option<i64>,
}

/// The moves in the topics that the reader may see.
pub(super) struct Moves {
    shown: Vec<Move>,
    count: usize,
}

impl Moves {
    pub(super) fn from_reports(cluster: &Cluster<'_>, reports: &Reports) -> Self {
        let topics = cluster.image.topics.from_name("");
        let partitions = topics.flat_map(|topic| {
            topic
                .partitions()
                .map(move |(index, it)| (topic.name(), index.0, it))
        });
        let moving =
            partitions.filter(|(topic, _, it)| it.is_reassigning() && cluster.shows_topic(topic));
        let moving: Vec<_> = moving.collect();
        let parts = if moving.is_empty() {
            Default::default()
        } else {
            reports.by_topic()
        };
        let shown = moving.iter().take(SHOWN).map(|(topic, index, partition)| {
            let led = parts
                .get(&***topic)
                .into_iter()
                .flatten()
                .flat_map(|(_, it)| &it.partitions);
            Move {
                topic: topic.to_string(),
                index: *index,
                from: partition.removing_replicas.clone(),
                to: partition.adding_replicas.clone(),
                size: led
                    .filter(|it| it.index == *index && it.size >= 0)
                    .map(|it| it.size)
                    .max(),
            }
        });
        Self {
            shown: shown.collect(),
            count: moving.len(),
        }
    }

    /// Nothing if no partition is moving.
    pub(super) fn section(&self) -> Html {
        let row = |one: &Move| {
            let size = one.size.map_or(UNKNOWN.to_owned(), |it| bytes(it as f64));
            cells![
                topic_link(&one.topic),
                one.index,
                brokers(&one.from),
                brokers(&one.to),
                size
            ]
        };
        let more = (self.count - self.shown.len()) as u64;
        html! {
            @if self.count > 0 {
                section #moves {
                    h2 { "Reassignments" }
                    (table::render(COLUMNS, None, self.shown.iter().map(row)))
                    @if more > 0 { p.note { (counted(more, "more partition is", "more partitions are")) " moving." } }
                }
            }
        }
    }
}

fn brokers(ids: &[BrokerId]) -> String {
    let named = Vec::from_iter(ids.iter().map(ToString::to_string)).join(", ");
    match ids.len() {
        0 => "no broker".to_owned(),
        1 => format!("broker {named}"),
        _ => format!("brokers {named}"),
    }
}
