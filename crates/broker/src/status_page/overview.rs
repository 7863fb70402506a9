//! The first page: what is wrong right now, traffic and disks, recent events, and the most important topics, groups and clients.

use std::net::SocketAddr;
use std::time::Duration;

use ottla_protocol::declared::ottla_status::{
    ClientStatus, DirectoryStatus, GroupStatus, OttlaStatusRequest,
};
use ottla_protocol::ids::BrokerId;

use super::cluster::Cluster;
use super::events::Events;
use super::figure::Figure;
use super::html::Html;
use super::nodes::{self, BrokerRow};
use super::reports::Reports;
use super::topics::{self, TopicRow};
use super::units::{bytes, count, counted};
use super::usage::Usage;
use super::verdict::{self, Line};
use super::{clients, group_troubles, groups, mirrors, remote_tier};
use crate::cluster_health::{ClusterState, Controllers, Impact, replica_counts};
use crate::config::Endpoint;
use crate::coordinator::group::partition_for;
use crate::telemetry::problem::{Problems, Purpose};

/// Number of topics, groups and clients that are shown.
const SHOWN: usize = 10;

/// Everything that the page shows.
pub(super) struct Overview {
    impact: Impact,
    verdict: Vec<Line>,
    events: Events,
    reports: Reports,
    own_id: i32,
    /// Empty on a single node.
    brokers: Vec<BrokerRow>,
    controllers: Controllers,
    /// Total size of all topics, bytes.
    size: Figure,
    /// The topics to show, and the number of all.
    topics: (Vec<TopicRow>, usize),
    /// Number of partitions.
    partitions: usize,
    /// The groups to show, and the number of all.
    groups: (Vec<GroupStatus>, usize),
    /// Whether all coordinators have told their groups.
    has_all_groups: bool,
    /// The clients to show, and the number of all.
    clients: (Vec<ClientStatus>, usize),
    usage: Usage,
    /// The address of a listener that needs neither encryption nor a password.
    address: Option<SocketAddr>,
}

impl Overview {
    /// Asks all nodes.
    pub(super) fn of(cluster: &Cluster<'_>, address: Option<SocketAddr>) -> Self {
        let (asked, usage) = (cluster.ask_events(), Usage::ask(cluster, None));
        let lists = cluster.ask_problems();
        let (mut reports, controllers) = cluster.ask_with_controllers(&OttlaStatusRequest {
            node: true,
            topics: true,
            groups: true,
            clients: true,
            ..OttlaStatusRequest::default()
        });
        let mut state = cluster.state();
        match controllers {
            Ok(controllers) => state.controllers = controllers,
            Err(why) => (state.unchecked).push(format!("the active controller: {}", why.reason())),
        }
        let older = verdict::add_reports(&mut state, &reports, lists());
        let mut brokers = add_brokers(cluster, &reports, &mut state);
        if cluster.is_single_node() {
            brokers.clear();
        }
        let groups = cluster.groups(&mut reports);
        let cut_off = cluster
            .is_cut_off()
            .then(|| Line::cut_off(cluster.own_id()));
        let events = cluster.events(asked, &|_| true);
        add_older_groups(cluster, &older, &groups.known, &events, &mut state);
        let verdict = verdict::of_cluster(&state, &reports, &groups, cut_off);

        let topics = cluster.rows(&state.topics, &reports);
        let size = Figure::sum(topics.iter().map(|topic| topic.size));
        let partitions = topics.iter().map(|topic| topic.partitions).sum();
        let mut topics = (topics::busiest(topics, SHOWN), state.topics.len());
        let (has_all_groups, mut groups) = (groups.missing_shards.is_empty(), groups.known);
        groups.sort_by_key(|group| std::cmp::Reverse(group.lag));
        let mut groups = first(groups);
        cluster.add_details(&mut topics.0, &mut groups.0, None);
        Self {
            impact: state.impact(),
            verdict,
            events,
            own_id: cluster.own_id(),
            brokers,
            controllers: state.controllers,
            size,
            topics,
            partitions,
            groups,
            has_all_groups,
            clients: first(reports.clients()),
            usage: Usage::of(cluster, usage),
            reports,
            address,
        }
    }
}

/// The rows to show, and the number of all.
fn first<T>(mut rows: Vec<T>) -> (Vec<T>, usize) {
    let all = rows.len();
    rows.truncate(SHOWN);
    (rows, all)
}

/// Add the problems of the groups whose coordinators are among the `older` brokers, which do not list them.
fn add_older_groups(
    cluster: &Cluster<'_>,
    older: &[i32],
    groups: &[GroupStatus],
    events: &Events,
    state: &mut ClusterState,
) {
    let shards = cluster.shards();
    for broker in state.brokers.iter_mut().filter(|it| older.contains(&it.id)) {
        let own = groups
            .iter()
            .filter(|it| shards[partition_for(&it.id, shards.len())].leader == broker.id);
        let own: Vec<_> = own.cloned().collect();
        let mut found = Problems::new(Purpose::Report, events.now, Duration::ZERO);
        group_troubles::find(&own, &events.all, &cluster.obstacles(&own), &mut found);
        broker.problems.extend(found.into_list());
    }
}

/// Add to `state` why brokers have left, and return the rows of all brokers.
fn add_brokers(
    cluster: &Cluster<'_>,
    reports: &Reports,
    state: &mut ClusterState,
) -> Vec<BrokerRow> {
    let counts = replica_counts(&state.topics);
    let registration = |id| cluster.image.cluster.broker(BrokerId(id));
    let slow = &cluster
        .reader
        .broker
        .partitions()
        .replica_context()
        .slow_brokers;
    state.explain_absences(slow.problems().into_iter().map(|(id, text)| (id.0, text)));
    let rows = state.brokers.iter().map(|broker| {
        let listener = registration(broker.id).and_then(|it| it.record().end_points.first());
        let reported = reports.nodes().find(|(id, _)| *id == broker.id);
        BrokerRow {
            id: broker.id,
            address: listener.map(|listener| Endpoint {
                host: listener.host.clone(),
                port: listener.port,
            }),
            standing: broker.standing.clone(),
            counts: counts.get(&broker.id).copied().unwrap_or_default(),
            reported: reported.map(|(_, node)| node.clone()),
        }
    });
    rows.collect()
}

/// Write the page.
pub(super) fn page(overview: &Overview, html: &mut Html) {
    let reports = &overview.reports;
    html.markup("<div id=\"overview\" data-live>");
    verdict::write(&overview.impact, &overview.verdict, html);
    html.markup("<section class=\"tiles\">");
    reports.traffic().tiles(html);
    // In a cluster, the disks are in the table of the brokers.
    if overview.brokers.is_empty() {
        let directories = reports.nodes().flat_map(|(_, node)| &node.directories);
        directories.for_each(|directory| disk(directory, html));
    }
    mirrors::tile(reports, html);
    remote_tier::tile(reports, overview.size.is_complete, html);
    html.markup("</section>");
    if overview.topics.1 == 0 {
        first_topic(overview.address, html);
    } else {
        totals(overview, html);
    }
    overview.usage.troubled(html);
    overview.events.section(html);
    if !overview.brokers.is_empty() {
        nodes::brokers(&overview.brokers, overview.own_id, html);
        nodes::voters(&overview.controllers, html);
    }
    let groups = &overview.groups;
    section("Consumer groups", "/groups", groups, html, |rows, html| {
        groups::table(groups::COLUMNS, rows, None, html);
    });
    match groups.1 {
        0 if overview.has_all_groups => first_group(overview, html),
        0 => _ = html.markup("<p>The coordinators that have answered have no groups.</p>"),
        _ => {}
    }
    if overview.topics.1 > 0 {
        section("Topics", "/topics", &overview.topics, html, |rows, html| {
            topics::table(rows, None, html);
        });
    }
    overview.usage.busiest(html);
    let clients = &overview.clients;
    section(
        "Connections",
        "/clients/connections",
        clients,
        html,
        |rows, html| {
            clients::table(rows, None, html);
        },
    );
    if clients.1 == 0 {
        clients::none(reports.is_complete(), html);
    }
    html.markup("</div>");
}

fn totals(overview: &Overview, html: &mut Html) {
    let partitions = overview.partitions as u64;
    html.markup("<p class=\"note\">")
        .text(counted(overview.topics.1 as u64, "topic", "topics"))
        .markup(" with ")
        .text(counted(partitions, "partition", "partitions"));
    match overview.size == Figure::default() {
        true => html.markup(" of unknown size</p>"),
        false => (html.markup(" and ").text(overview.size.text(bytes))).markup(" of records</p>"),
    };
}

fn disk(directory: &DirectoryStatus, html: &mut Html) {
    let (free, total) = (directory.free, directory.total);
    if free < 0 {
        return;
    }
    let used = 100.0 * (1.0 - free as f64 / total.max(1) as f64);
    html.markup("<div><h2>Disk</h2><strong>")
        .text(bytes(free as f64))
        .markup(" free</strong><figure><svg class=\"bar\" role=\"img\" preserveAspectRatio=\"none\" viewBox=\"0 0 100 1\" aria-label=\"")
        .text(format_args!("{used:.0} % used"))
        .markup("\"><rect width=\"")
        .text(format_args!("{used:.1}"))
        .markup("\" height=\"1\"/></svg><figcaption><span>")
        .text(&directory.path)
        .markup("</span><span>of ")
        .text(bytes(total as f64))
        .markup("</span></figcaption></figure></div>");
}

/// The head of a table with the most important rows, and a link to all. No table if there are none.
fn section<T>(
    title: &'static str,
    path: &'static str,
    (rows, all): &(Vec<T>, usize),
    html: &mut Html,
    table: impl FnOnce(&[T], &mut Html),
) {
    html.markup("<h2>").markup(title);
    if *all > rows.len() {
        html.markup(" <a href=\"")
            .markup(path)
            .markup("\">all ")
            .text(count(*all as u64))
            .markup("</a>");
    }
    html.markup("</h2>");
    if !rows.is_empty() {
        table(rows, html);
    }
}

/// What to do first. Without `address`, clients need settings that the page does not know.
fn first_topic(address: Option<SocketAddr>, html: &mut Html) {
    html.markup(
        "<h2>Topics</h2><p>There are no topics yet. A topic is created by its first record",
    );
    match address {
        Some(address) => {
            html.markup(":</p><pre>echo hello | ottla produce greetings -b ")
                .text(address)
                .markup("</pre>");
        }
        None => _ = html.markup(".</p>"),
    }
}

fn first_group(overview: &Overview, html: &mut Html) {
    html.markup("<p>There are no consumer groups yet. Their lag will be shown here.");
    let mut topics = overview.topics.0.iter().filter(|topic| !topic.is_internal);
    let topic = topics.next().map_or("greetings", |topic| &*topic.name);
    match overview.address {
        Some(address) => {
            html.markup(" To read as the group <em>readers</em>:</p><pre>ottla consume ")
                .text(topic)
                .markup(" --group readers -b ")
                .text(address)
                .markup("</pre>");
        }
        None => _ = html.markup("</p>"),
    }
}
