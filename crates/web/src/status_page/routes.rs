//! Finds the page for a path, and asks the cluster for what that page shows.

use std::net::SocketAddr;

use maud::{Html, html};
use ottla_coordinator::group::partition_for;
use ottla_protocol::declared::ottla_status::OttlaStatusRequest;
use ottla_security::{Operation, Resource};
use ottla_telemetry::events::is_of_group;
use ottla_telemetry::problem::Problem;

use super::cluster::Cluster;
use super::events::Events;
use super::layout::Frame;
use super::overview::Overview;
use super::reports::Reports;
use super::table::{Listing, ROWS};
use super::topic::{PartitionRow, TopicDetails};
use super::usage::Usage;
use super::{
    action_links, clients, events, group, groups, missing_ends, overview, records, schema, topic,
    topic_config, topics, url, verdict,
};
use crate::listener::html::name;
use crate::listener::{StatusPage, topic_of_records};

/// Stands for the pages of records. It has a slash, so that no path has it as its section.
const RECORDS: &str = "topics/records";

/// `address` is that of a listener without authentication, for the examples.
pub(super) fn page(
    cluster: &Cluster<'_>,
    address: Option<SocketAddr>,
    path: &str,
    query: &str,
) -> StatusPage {
    let (broker, listing) = (cluster.reader.broker, &Listing::from_query_string(query));
    let frame = Frame {
        node_id: cluster.own_id(),
        cluster_id: broker.cluster_id().to_owned(),
        console_user: cluster.console_user.cloned(),
    };
    let page = |section, title: &str, (content, is_found): (Html, bool)| StatusPage {
        is_found,
        html: frame.document(section, title, &content),
    };
    let found = |section, title: &str, content| page(section, title, (content, true));
    // The events may say what has become of it.
    let missing = |section, what: &str, named: &str, events: Events| {
        let content = html! {
            h1 { "Not found" }
            p { "There is no " (what) " " (name(named)) @if !cluster.oversees() { " that you may see" } "." }
            (events.section())
        };
        page(section, "Not found", (content, false))
    };
    let missing_topic = |topic: &str| {
        let events = cluster.events(&|it| it.topic.as_deref() == Some(topic));
        missing("/topics", "topic", topic, events)
    };
    let (section, named) = match topic_of_records(path).filter(|_| cluster.may_see_records) {
        Some(topic) => (RECORDS, Some(topic)),
        None => (path[1..].split_once('/'))
            .map_or((&path[1..], None), |(section, name)| (section, Some(name))),
    };
    let named = match named.map(url::decode) {
        Some(name) if name.is_empty() => Some(url::parameter(query, "id").unwrap_or(name)),
        name => name,
    };
    match (section, named.as_deref(), cluster.oversees()) {
        ("", None, true) => found(
            "/",
            "Overview",
            overview::page(&Overview::from_cluster(cluster, address)),
        ),
        ("" | "topics", None, _) => found("/topics", "Topics", topics_page(cluster, query)),
        ("topics" | RECORDS, Some(topic), _) if !cluster.shows_topic(topic) => missing_topic(topic),
        ("topics", Some(topic), _) => match topic_page(cluster, topic, listing) {
            Some(content) => found("/topics", topic, content),
            None => missing_topic(topic),
        },
        (RECORDS, Some(topic), _) => match broker.partitions().topic(topic) {
            Some(served) => page(
                "/topics",
                &format!("Records of {topic}"),
                records::page(cluster, &served, query),
            ),
            None => missing_topic(topic),
        },
        ("schemas", Some(id), _) if cluster.may_see_records => {
            let content = schema::page(cluster.reader.schemas, cluster.console_user, id, query);
            page("/topics", &format!("Schema {id}"), content)
        }
        ("groups", None, _) => found("/groups", "Groups", groups_page(cluster, listing)),
        ("groups", Some(id), _) => match group_page(cluster, id, listing) {
            Some(content) => found("/groups", id, content),
            None => {
                let events = cluster.events(&|it| is_of_group(it, id));
                missing("/groups", "consumer group", id, events)
            }
        },
        ("clients", None, true) => {
            found("/clients", "Clients", clients_page(cluster, true, listing))
        }
        ("clients", Some("connections"), true) => found(
            "/clients",
            "Connections",
            clients_page(cluster, false, listing),
        ),
        ("events", None, true) => {
            let search = |filter: &_| cluster.search_events(filter);
            let content = events::page(query, broker.now(), cluster.may_see_records, &search);
            found("/events", "Events", content)
        }
        _ => missing("", "page", path, Events::default()),
    }
}

/// What a page other than the overview lacks, or may have wrong.
fn caveats(
    cluster: &Cluster<'_>,
    reports: &Reports,
    more: impl IntoIterator<Item = Problem>,
) -> Html {
    let cut_off = cluster
        .is_cut_off()
        .then(|| verdict::cut_off(cluster.own_id()));
    let lines = cut_off
        .into_iter()
        .chain(verdict::absence_problems(reports));
    html! { div #caveats data-live { (verdict::list(&lines.chain(more).collect::<Vec<_>>())) } }
}

/// Links to the console, for those who have it.
fn actions(cluster: &Cluster<'_>, links: Html) -> Html {
    cluster.console_user.map(|_| links).unwrap_or_default()
}

fn topics_page(cluster: &Cluster<'_>, query: &str) -> Html {
    let listing = &Listing::with_fields(query, &topics::FIELDS);
    let names = cluster.topic_names(&|name| listing.matches(name));
    // Unless their figures decide which topics are on the page, the other pages need none.
    let page = listing
        .is_plain()
        .then(|| listing.select(names.clone(), &[]));
    let names = page.as_ref().map_or(&names, |page| &page.rows);
    let request = OttlaStatusRequest {
        topics: true,
        ..OttlaStatusRequest::default()
    };
    let reports = cluster.ask_on(&request, Some(names.as_slice()));
    let states = Vec::from_iter(names.iter().filter_map(|name| cluster.topic(name)));
    let mut rows = cluster.rows(&states, &reports);
    let uncounted = cluster.uncounted_topics(&reports);
    let note = topics::filter(&mut rows, listing);
    let mut selection = match page {
        Some(page) => page.with_rows(rows),
        None => listing.select(rows, topics::COLUMNS),
    };
    cluster.add_details(&mut selection.rows, &mut [], None);
    html! {
        (caveats(cluster, &reports, None))
        (topics::page(&selection, uncounted, note.as_deref(), listing, &actions(cluster, action_links::for_topics())))
    }
}

/// `None` if the topic does not exist.
fn topic_page(cluster: &Cluster<'_>, name: &str, listing: &Listing) -> Option<Html> {
    let topic = cluster.topic(name)?;
    let usage = Usage::ask(cluster, Some(name));
    let mut reports = cluster.ask(&OttlaStatusRequest {
        partitions_of: Some(name.to_owned()),
        groups: true,
        lag_in: Some(name.to_owned()),
        ..OttlaStatusRequest::default()
    });
    let mut groups = cluster.groups(&mut reports);
    (groups.known).sort_by_key(|group| std::cmp::Reverse(group.lag));
    groups.known.truncate(ROWS);
    cluster.add_details(&mut [], &mut groups.known, Some(name));
    let caveats = caveats(cluster, &reports, verdict::missing_groups(&groups));
    let figures = reports.topics(std::slice::from_ref(&topic)).remove(0);
    let row = cluster.row(&topic, &figures);
    let has_configs = cluster.allows(Operation::DescribeConfigs, Resource::Topic(name));
    // Its text has the retention.
    let expired_records = has_configs
        .then(|| cluster.expired_records(&topic))
        .flatten();
    let partitions = topic.partitions.into_iter().zip(figures.partitions);
    let usage = Usage::from_cluster(cluster, usage);
    let partitions = partitions.map(|(known, reported)| PartitionRow {
        rate_in: usage
            .rates
            .as_ref()
            .map(|rates| rates.partition_rate(known.index)),
        known,
        reported: reported.unwrap_or_default(),
    });
    let configs = cluster.image.configs.topic(name).clone().into_iter();
    let details = TopicDetails {
        row,
        expired_records,
        partitions: partitions.collect(),
        configs: configs.filter(|_| has_configs).collect(),
        has_all_groups: groups.missing_shards.is_empty() && cluster.oversees(),
        groups: groups.known,
    };
    let broker = cluster.reader.broker.config();
    let can_be_emptied = topic_config::can_be_emptied(&cluster.image, broker, name);
    let events = cluster.events(&|it| it.topic.as_deref() == Some(name));
    Some(html! {
        (caveats)
        (topic::page(details, &usage, listing, !cluster.is_single_node(), &actions(cluster, action_links::for_topic(name, can_be_emptied))))
        section #events data-live { (events.section()) }
    })
}

fn groups_page(cluster: &Cluster<'_>, listing: &Listing) -> Html {
    let mut reports = cluster.ask(&OttlaStatusRequest {
        groups: true,
        ..OttlaStatusRequest::default()
    });
    let mut all = cluster.groups(&mut reports);
    let caveats = caveats(cluster, &reports, verdict::missing_groups(&all));
    all.known.retain(|group| listing.matches(&group.id));
    // This comes before the rows are sorted, because their order would tell of hidden lag.
    let hides_topics = cluster.hides_topics();
    if hides_topics {
        cluster.restrict(&mut all.known);
    }
    let mut selection = listing.select(all.known, groups::COLUMNS);
    if !hides_topics {
        cluster.add_details(&mut [], &mut selection.rows, None);
    }
    html! { (caveats) (groups::page(&selection, listing, all.missing_shards.is_empty())) }
}

/// `None` if the group is known not to exist, or the reader may not see it.
fn group_page(cluster: &Cluster<'_>, id: &str, listing: &Listing) -> Option<Html> {
    let shards = cluster.shards();
    if shards.is_empty() || !cluster.allows(Operation::Describe, Resource::Group(id)) {
        return None;
    }
    let shard = &shards[partition_for(id, shards.len())];
    let mut reports = cluster.ask(&OttlaStatusRequest {
        detailed_groups: vec![id.to_owned()],
        members: true,
        ..OttlaStatusRequest::default()
    });
    let mut groups = reports.take_groups(std::slice::from_ref(shard));
    let events = cluster.events(&|it| is_of_group(it, id));
    let mut troubles = Vec::new();
    // They can name any client and transaction.
    if cluster.oversees() {
        // The coordinator's list has the evidence, but only for the first groups of each kind. Its report may name any topic.
        let listed = cluster.problems_of_group(id);
        if listed.is_empty() && !cluster.hides_topics() {
            troubles.extend(verdict::reported_by_coordinator(&reports));
        }
        troubles.extend(listed);
    }
    let content = match groups.known.pop() {
        Some(mut group) => {
            if cluster.hides_topics()
                || group
                    .offsets
                    .iter()
                    .any(|it| !cluster.shows_topic(&it.topic))
            {
                groups::restrict(&mut group, |topic| cluster.shows_topic(topic));
            }
            missing_ends::add(
                &cluster.reader,
                &cluster.image,
                std::slice::from_mut(&mut group),
            );
            group::page(group, &events, listing, cluster.console_user.is_some())
        }
        None if groups.missing_shards.is_empty() => return None,
        None => group::unknown(id),
    };
    Some(html! { (caveats(cluster, &reports, troubles)) (content) })
}

/// Without `with_usage`, the page has only the connections.
fn clients_page(cluster: &Cluster<'_>, with_usage: bool, listing: &Listing) -> Html {
    let usage = with_usage.then(|| Usage::ask(cluster, None));
    let reports = cluster.ask(&OttlaStatusRequest {
        clients: true,
        ..OttlaStatusRequest::default()
    });
    let (connected, is_complete) = (reports.clients(), reports.is_complete());
    html! {
        (caveats(cluster, &reports, None))
        @if let Some(usage) = usage {
            h1 { "Clients" }
            (Usage::from_cluster(cluster, usage).page(listing))
            (clients::section(connected, is_complete, listing))
        } @else {
            (clients::page(connected, is_complete, listing))
        }
    }
}
