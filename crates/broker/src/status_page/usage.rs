//! What clients write and read, and why they are refused or throttled: on the page of clients, on the overview, and on
//! the page of each topic.

use std::cmp::Ordering;
use std::net::IpAddr;

use ottla_protocol::declared::ottla_usage::{OttlaUsageRequest, OttlaUsageResponse, UsageRow};

use super::cluster::Cluster;
use super::html::Html;
use super::layout::topic_link;
use super::peers::{Absence, Pending};
use super::table::{self, Column, Listing, Row};
use super::units::{bytes, bytes_per_second, count, duration, signed};
use crate::client_usage::partition_rates::TopicRates;
use crate::client_usage::rows::{self, is_troubled};

/// Number of rows in a section of another page.
const IN_SECTION: usize = 10;

/// The columns, after the order that the rows have by themselves.
const ORDERS: &[Column<UsageRow>] = &[
    Column::number("traffic", "Traffic").sorted(|_, _| Ordering::Equal),
    Column::text("name", "Client id").sorted(|a, b| a.client_id.cmp(&b.client_id)),
    Column::text("address", "Address").sorted(|a, b| address(a).cmp(&address(b))),
    Column::text("topic", "Topic").sorted(|a, b| a.topic.cmp(&b.topic)),
    Column::number("in", "Writes").sorted(|a, b| b.rate_in.total_cmp(&a.rate_in)),
    Column::number("out", "Reads").sorted(|a, b| b.rate_out.total_cmp(&a.rate_out)),
    Column::number("throttled", "Throttled").sorted(|a, b| b.throttled_ms.cmp(&a.throttled_ms)),
    Column::number("refusals", "Refusals").sorted(|a, b| b.refusals.cmp(&a.refusals)),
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
    pub(super) fn of(cluster: &Cluster<'_>, AskedUsage { topic, others }: AskedUsage) -> Self {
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
                    "Broker {id} has had more clients than its table holds, and has forgotten the least active."
                ));
            }
        }
        let rows = rows::merge(all, cluster.may_see_records);
        if !cluster.may_see_records && !rows.is_empty() {
            notes.push(
                "Principals are shown only to those who may see records. The command ottla cluster clients has them."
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
            rates,
        }
    }

    /// Write the table of the page of clients, with its form.
    pub(super) fn page(mut self, listing: &Listing, html: &mut Html) {
        let mut rows = std::mem::take(&mut self.rows);
        rows.retain(|it| {
            let texts = [&it.client_id, &it.user, &it.address, &it.topic, &it.reason];
            texts.into_iter().any(|text| listing.matches(text))
        });
        let selection = listing.select(rows, ORDERS);
        listing.form("client id, user, address or topic", ORDERS, html);
        html.markup("<section id=\"usage\" data-live>");
        if selection.rows.is_empty() {
            html.markup(
                "<p>No such client has written, read or been refused in the last hour.</p>",
            );
        } else {
            self.table(&Vec::from_iter(&selection.rows), Some(listing), html);
        }
        selection.pages(listing, html);
        self.notes(html);
        html.markup("</section>");
    }

    /// Write the clients that were refused or throttled in the last minutes, if there are any. The latest come first.
    pub(super) fn troubled(&self, html: &mut Html) {
        let mut rows = Vec::from_iter(self.rows.iter().filter(|row| is_troubled(row)));
        // By half minutes, so that the rows do not change places with each update.
        rows.sort_by_key(|row| (row.reason_age_ms / 30_000, -row.refusals, -row.throttled_ms));
        if !rows.is_empty() {
            html.markup("<h2>Refused or throttled clients");
            all_link("sort", "refusals", rows.len(), html);
            self.table(&rows[..rows.len().min(IN_SECTION)], None, html);
        }
    }

    /// Write the clients with the most traffic, if there are any.
    pub(super) fn busiest(&self, html: &mut Html) {
        let rows = self.rows.iter();
        let rows = Vec::from_iter(rows.filter(|row| row.bytes_in > 0 || row.bytes_out > 0));
        if !rows.is_empty() {
            html.markup("<h2>Busiest clients");
            all_link("sort", "traffic", rows.len(), html);
            self.table(&rows[..rows.len().min(IN_SECTION)], None, html);
        }
    }

    /// Write the section of a topic's page. Neither writers, readers nor troubled clients crowd out the others.
    pub(super) fn of_topic(&self, topic: &str, html: &mut Html) {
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
        html.markup("<section id=\"usage\" data-live><h2>Writers and readers");
        all_link("q", topic, self.rows.len(), html);
        if rows.is_empty() {
            html.markup(
                "<p>No client is known to have written or read this topic in the last hour.</p>",
            );
        } else {
            self.table(&rows, None, html);
        }
        self.notes(html);
        html.markup("</section>");
    }

    fn table(&self, rows: &[&UsageRow], listing: Option<&Listing>, html: &mut Html) {
        table::open(COLUMNS, listing, html.markup("<div class=\"usage\">"));
        for row in rows {
            Row::new(COLUMNS, html)
                .cell(|html| client(row, html))
                .value(&row.address)
                .cell(|html| self.topic(&row.topic, html))
                .cell(|html| traffic(row.rate_in, row.bytes_in, html))
                .cell(|html| traffic(row.rate_out, row.bytes_out, html))
                .value(&unless_zero(row.throttled_ms, duration))
                .value(&unless_zero(row.refusals, signed))
                .cell(|html| reason(row, html));
        }
        table::close(html);
        html.markup("</div>");
    }

    fn topic(&self, name: &String, html: &mut Html) {
        if name.is_empty() {
            html.markup("–");
        } else if self.missing_topics.binary_search(name).is_ok() {
            html.name(name);
        } else {
            topic_link(name, html);
        }
    }

    fn notes(&self, html: &mut Html) {
        for note in &self.notes {
            html.markup("<p class=\"note\">").text(note).markup("</p>");
        }
    }
}

/// End a heading. If its section cannot show `all` rows, it links to the page of clients with this parameter.
fn all_link(key: &'static str, value: &str, all: usize, html: &mut Html) {
    if all > IN_SECTION {
        html.markup(" <a href=\"/clients?").markup(key).markup("=");
        html.url_part(value).markup("\">all ");
        html.text(count(all as u64)).markup("</a>");
    }
    html.markup("</h2>");
}

fn unless_zero(number: i64, text: fn(i64) -> String) -> String {
    if number == 0 {
        "–".to_owned()
    } else {
        text(number)
    }
}

fn client(row: &UsageRow, html: &mut Html) {
    if row.client_id.is_empty() {
        html.markup("–");
    } else {
        html.name(&row.client_id);
    }
    if !row.user.is_empty() {
        html.markup(" <small>User:").name(&row.user);
        html.markup("</small>");
    }
}

fn traffic(rate: f64, total: i64, html: &mut Html) {
    if total == 0 {
        html.markup("–");
        return;
    }
    html.text(bytes_per_second(rate)).markup(" <small>");
    html.text(bytes(total as f64)).markup(" in all</small>");
}

fn reason(row: &UsageRow, html: &mut Html) {
    if row.reason_age_ms >= 0 {
        html.name(&row.reason).markup(" <small>");
        html.text(duration(row.reason_age_ms));
        html.markup(" ago</small>");
    }
}
