//! The first page: what is wrong right now, traffic and disks, and the most important topics, groups and clients.

use std::net::SocketAddr;

use super::clients::{self, ClientRow};
use super::curve;
use super::groups::{self, GroupRow};
use super::history::Samples;
use super::html::Html;
use super::layout::group_link;
use super::problems::{Directory, Problem};
use super::remote_tier::RemoteTier;
use super::topics::{self, TopicRow};
use super::units::{bytes, bytes_per_second, count, counted};

/// Number of topics, groups and clients that are shown.
pub(super) const SHOWN: usize = 10;
/// Number of groups that are named in a problem.
const NAMED: usize = 5;

/// Everything that the page shows.
#[derive(Clone, Debug, Default)]
pub(super) struct Overview {
    /// What is wrong.
    pub(super) problems: Vec<Problem>,
    /// The data directories.
    pub(super) directories: Vec<Directory>,
    /// The remote tier, if there is one.
    pub(super) remote_tier: Option<RemoteTier>,
    /// All brokers by node id, with their address and whether they are active; empty on a single node.
    pub(super) brokers: Vec<(i32, String, bool)>,
    /// Total size of all topics, bytes.
    pub(super) size: u64,
    /// The topics to show, and the number of all.
    pub(super) topics: (Vec<TopicRow>, usize),
    /// Number of partitions.
    pub(super) partitions: usize,
    /// The groups to show, and the number of all.
    pub(super) groups: (Vec<GroupRow>, usize),
    /// The clients to show, and the number of all.
    pub(super) clients: (Vec<ClientRow>, usize),
    /// The address of a listener that needs neither encryption nor a password.
    pub(super) address: Option<SocketAddr>,
}

/// Write the page.
pub(super) fn page(overview: &Overview, samples: &Samples, html: &mut Html) {
    html.markup("<div id=\"overview\" data-live>");
    problems(&overview.problems, html);
    html.markup("<section class=\"tiles\">");
    let total = samples.total();
    for (title, series) in [("In", &total.bytes_in), ("Out", &total.bytes_out)] {
        html.markup("<div><h2>")
            .markup(title)
            .markup("</h2><strong>")
            .text(bytes_per_second(series.recent()))
            .markup("</strong>");
        curve::large(&series.last(samples.len()), title, bytes_per_second, html);
        html.markup("</div>");
    }
    for directory in &overview.directories {
        disk(directory, html);
    }
    if let Some(tier) = &overview.remote_tier {
        tier.tile(html);
    }
    html.markup("</section>");
    if overview.topics.1 == 0 {
        first_topic(overview.address, html);
    } else {
        totals(overview, html);
    }
    brokers(&overview.brokers, html);
    let groups = &overview.groups;
    section("Consumer groups", "/groups", groups, html, |rows, html| {
        groups::table(groups::COLUMNS, rows, None, samples, html);
    });
    if overview.groups.1 == 0 {
        first_group(overview, html);
    }
    if overview.topics.1 > 0 {
        section("Topics", "/topics", &overview.topics, html, |rows, html| {
            topics::table(rows, None, samples, html);
        });
    }
    section(
        "Clients",
        "/clients",
        &overview.clients,
        html,
        |rows, html| {
            clients::table(rows, None, html);
        },
    );
    if overview.clients.1 == 0 {
        html.markup("<p>No client is connected.</p>");
    }
    html.markup("</div>");
}

fn totals(overview: &Overview, html: &mut Html) {
    let partitions = overview.partitions as u64;
    html.markup("<p class=\"note\">")
        .text(counted(overview.topics.1 as u64, "topic", "topics"))
        .markup(" with ")
        .text(counted(partitions, "partition", "partitions"))
        .markup(" and ")
        .text(bytes(overview.size as f64))
        .markup(" of records</p>");
}

fn problems(problems: &[Problem], html: &mut Html) {
    if problems.is_empty() {
        html.markup("<p class=\"state good\">Everything works.</p>");
        return;
    }
    html.markup("<ul class=\"state\">");
    for problem in problems {
        html.markup(match problem.is_urgent {
            true => "<li class=\"bad\"><strong>",
            false => "<li><strong>",
        });
        html.text(&problem.what).markup("</strong> ");
        for (index, group) in problem.groups.iter().take(NAMED).enumerate() {
            if index > 0 {
                html.markup(", ");
            }
            group_link(group, html);
        }
        match problem.groups.len() {
            0 => {}
            1..=NAMED => _ = html.markup(". "),
            all => {
                html.markup(" and <a href=\"/groups?sort=lag\">")
                    .text(count((all - NAMED) as u64))
                    .markup(" more</a>. ");
            }
        }
        html.text(problem.advice).markup("</li>");
    }
    html.markup("</ul>");
}

fn disk(directory: &Directory, html: &mut Html) {
    let Some((free, total)) = directory.space else {
        return;
    };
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

fn brokers(brokers: &[(i32, String, bool)], html: &mut Html) {
    if brokers.is_empty() {
        return;
    }
    html.markup("<section><h2>Brokers</h2><ul class=\"brokers\">");
    for (id, address, is_active) in brokers {
        html.markup("<li>node ")
            .text(id)
            .markup(" at ")
            .text(address);
        if !is_active {
            html.markup(" <span class=\"urgent\">down</span>");
        }
        html.markup("</li>");
    }
    html.markup("</ul></section>");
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
