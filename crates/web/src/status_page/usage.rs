//! What clients write and read, and why they are refused or throttled: on the page of clients, on the overview, and on
//! the page of each topic.

use std::cmp::Ordering;
use std::net::IpAddr;

use maud::{Html, html};
use ottla_client::topic_rates::TopicRates;
use ottla_client::usage_rows;
use ottla_client::usage_rows::is_troubled;
use ottla_protocol::declared::ottla_usage::{OttlaUsageRequest, OttlaUsageResponse, UsageRow};

use super::cluster::Cluster;
use super::layout::{name_or_dash, topic_link};
use super::peers::{Absence, Pending};
use super::table;
use super::table::{Column, Listing, cells};
use super::units::{bytes, bytes_per_second, count, duration, signed};
use crate::listener::html::{link, name};

/// Number of rows in a section of another page.
const IN_SECTION: usize = 10;

/// The columns, after the order that the rows have by themselves.
const ORDERS: &[Column<UsageRow>] = &[
    Column::number("traffic", "Throughput").sorted(|_, _| Ordering::Equal),
    Column::text("name", "Client ID").sorted(|a, b| a.client_id.cmp(&b.client_id)),
    Column::text("address", "Address").sorted(|a, b| address(a).cmp(&address(b))),
    Column::text("topic", "Topic").sorted(|a, b| a.topic.cmp(&b.topic)),
    Column::number("in", "Writes").sorted(|a, b| b.rate_in.total_cmp(&a.rate_in)),
    Column::number("out", "Reads").sorted(|a, b| b.rate_out.total_cmp(&a.rate_out)),
    Column::number("throttled", "Throttled").sorted(|a, b| b.throttled_ms.cmp(&a.throttled_ms)),
    Column::number("refusals", "Rejections").sorted(|a, b| b.refusals.cmp(&a.refusals)),
    Column::text("reason", "Last reason"),
];
const COLUMNS: &[Column<UsageRow>] = ORDERS.split_at(1).1;

fn address(row: &UsageRow) -> Option<IpAddr> {
    row.address.parse().ok()
}

/// The tables of the other brokers that run, on their way.
pub(super) struct AskedUsage {
    topic: Option<String>,
    others: Vec<(i32, Pending<OttlaUsageResponse>)>,
}

/// The rows of the whole cluster, as one reader may see them.
pub(super) struct Usage {
    /// The busiest first.
    rows: Vec<UsageRow>,
    /// Those of their topics that do not exist, sorted.
    missing_topics: Vec<String>,
    /// What the rows lack.
    notes: Vec<String>,
    /// The reader of a topic may not see who else uses it.
    is_hidden: bool,
    /// If one topic was asked for, and all brokers that run have answered.
    pub(super) rates: Option<TopicRates>,
}

impl Usage {
    /// Ask for the rows of one topic or of all. The brokers send them while the page waits for their reports.
    pub(super) fn ask(cluster: &Cluster<'_>, topic: Option<&str>) -> AskedUsage {
        let topic = topic.map(str::to_owned);
        let request = OttlaUsageRequest {
            topic: topic.clone(),
        };
        let running = cluster.image.cluster.brokers();
        let running = running.filter(|it| !it.record().fenced).map(|it| it.id().0);
        let others = running.filter(|id| *id != cluster.own_id());
        let others = others.map(|id| (id, cluster.peers.ask(id, request.clone(), 1)));
        AskedUsage {
            others: others.collect(),
            topic,
        }
    }

    /// Blocks.
    pub(super) fn from_cluster(
        cluster: &Cluster<'_>,
        AskedUsage { topic, others }: AskedUsage,
    ) -> Self {
        let (broker, topic) = (cluster.reader.broker, topic.as_deref());
        let served = topic.and_then(|name| broker.partitions().topic(name));
        let own = broker.usage.report(topic, served.as_deref());
        let others = others.into_iter().map(|(id, pending)| (id, pending.wait()));
        let (mut all, mut notes) = (Vec::new(), Vec::new());
        let mut rates = topic.map(|_| TopicRates::default());
        for (id, report) in others.chain([(cluster.own_id(), Ok(own))]) {
            let mut report = match report.and_then(|it| Absence::check(it.error_code).map(|()| it))
            {
                Ok(report) => report,
                Err(why) => {
                    let why = why.reason();
                    notes.push(format!("The clients of broker {id} are missing: {why}."));
                    rates = None;
                    continue;
                }
            };
            all.append(&mut report.rows);
            if let Some(rates) = &mut rates {
                rates.add(&report.partitions);
            }
            if report.has_dropped_rows {
                notes.push(format!(
                    "Broker {id} has more clients than it can track, and has dropped the least active."
                ));
            }
        }
        let rows = usage_rows::merge(all, cluster.may_see_records);
        if !cluster.may_see_records && !rows.is_empty() {
            notes.push(
                "Principals are shown only to users who can view records. The command ottla cluster clients has them."
                    .to_owned(),
            );
        }
        let topics = rows.iter().map(|row| &row.topic);
        let missing = topics.filter(|name| cluster.image.topics.by_name(name).is_none());
        let mut missing_topics: Vec<_> = missing.cloned().collect();
        missing_topics.sort();
        Self {
            rows,
            missing_topics,
            notes,
            is_hidden: !cluster.oversees(),
            rates,
        }
    }

    /// The table of the page of clients, with its form.
    pub(super) fn page(mut self, listing: &Listing) -> Html {
        let mut rows = std::mem::take(&mut self.rows);
        rows.retain(|it| {
            let texts = [&it.client_id, &it.user, &it.address, &it.topic, &it.reason];
            texts.into_iter().any(|text| listing.matches(text))
        });
        let selection = listing.select(rows, ORDERS);
        html! {
            (listing.form("client id, user, address or topic", ORDERS))
            section #usage data-live {
                @if selection.rows.is_empty() {
                    p { "No matching client has produced, consumed or been rejected in the last hour." }
                } @else {
                    (self.table(&Vec::from_iter(&selection.rows), Some(listing)))
                }
                (selection.pages(listing))
                @for note in &self.notes { p.note { (note) } }
            }
        }
    }

    /// The clients that were refused or throttled in the last minutes, if there are any. The latest come first.
    pub(super) fn troubled(&self) -> Html {
        let mut rows = Vec::from_iter(self.rows.iter().filter(|row| is_troubled(row)));
        // By half minutes, so that the rows do not change places with each update.
        rows.sort_by_key(|row| (row.reason_age_ms / 30_000, -row.refusals, -row.throttled_ms));
        self.first("Rejected or throttled clients", "refusals", &rows)
    }

    /// The clients with the most traffic, if there are any.
    pub(super) fn busiest(&self) -> Html {
        let rows = self
            .rows
            .iter()
            .filter(|row| row.bytes_in > 0 || row.bytes_out > 0);
        self.first("Busiest clients", "traffic", &Vec::from_iter(rows))
    }

    fn first(&self, title: &str, order: &str, rows: &[&UsageRow]) -> Html {
        html! {
            @if !rows.is_empty() {
                h2 { (title) (all_link("sort", order, rows.len())) }
                (self.table(&rows[..rows.len().min(IN_SECTION)], None))
            }
        }
    }

    /// The section of a topic's page. Neither writers, readers nor troubled clients crowd out the others.
    pub(super) fn topic_section(&self, topic: &str) -> Html {
        if self.is_hidden {
            return html! {};
        }
        let mut counts = [0; 3];
        let rows = Vec::from_iter(self.rows.iter().filter(|row| {
            let kinds = [row.bytes_in > 0, row.bytes_out > 0, row.reason_age_ms >= 0];
            let mut is_shown = false;
            for (count, _) in counts.iter_mut().zip(kinds).filter(|(_, is)| *is) {
                *count += 1;
                is_shown |= *count <= IN_SECTION;
            }
            is_shown
        }));
        html! {
            section #usage data-live {
                h2 { "Producers and consumers" (all_link("q", topic, self.rows.len())) }
                @if rows.is_empty() {
                    p { "No known client has produced to or consumed from this topic in the last hour." }
                } @else {
                    (self.table(&rows, None))
                }
                @for note in &self.notes { p.note { (note) } }
            }
        }
    }

    fn table(&self, rows: &[&UsageRow], listing: Option<&Listing>) -> Html {
        html! { div.usage { (table::render(COLUMNS, listing, rows.iter().map(|row| self.row(row)))) } }
    }

    fn row(&self, row: &UsageRow) -> Vec<Html> {
        let topic = match self.missing_topics.binary_search(&row.topic) {
            Ok(_) => name_or_dash(&row.topic),
            Err(_) => topic_link(&row.topic),
        };
        cells![
            html! { (name_or_dash(&row.client_id)) @if !row.user.is_empty() { " " small { "User:" (name(&row.user)) } } },
            row.address,
            topic,
            traffic(row.rate_in, row.bytes_in),
            traffic(row.rate_out, row.bytes_out),
            unless_zero(row.throttled_ms, duration),
            unless_zero(row.refusals, signed),
            html! { @if row.reason_age_ms >= 0 { (name(&row.reason)) " " small { (duration(row.reason_age_ms)) " ago" } } },
        ]
    }
}

/// If a section cannot show `all` rows, a link to the page of clients with this parameter.
fn all_link(key: &'static str, value: &str, all: usize) -> Html {
    html! { @if all > IN_SECTION { " " a href=(link("/clients").with(key, value)) { "all " (count(all as u64)) } } }
}

fn unless_zero(number: i64, text: fn(i64) -> String) -> String {
    if number == 0 {
        "–".to_owned()
    } else {
        text(number)
    }
}

fn traffic(rate: f64, total: i64) -> Html {
    html! { @if total == 0 { "–" } @else { (bytes_per_second(rate)) " " small { (bytes(total as f64)) " total" } } }
}
