//! The status pages of the HTTP listener: what a person wants to know about a running cluster, without other tools.
//!
//! | path | page |
//! |---|---|
//! | `/` | problems, traffic, brokers, voters, and the most important topics, groups and clients |
//! | `/topics`, `/groups`, `/clients` | all of them; `?q=` filters, `?sort=` sorts, `?from=` continues |
//! | `/clients/connections` | the open connections; `/clients` has the first of them below what the clients do |
//! | `/topics/NAME`, `/groups/ID` | one of them with its partitions |
//! | `/topics/NAME/records` | the records of a topic |
//! | `/schemas/ID` | a schema among the versions of its subject |
//! | `/events` | the recent events |
//!
//! Every node shows the whole cluster. `reader` makes the report of one broker, `cluster` gets those of all through `peers`,
//! `reports` merges them, `verdict` decides what is wrong, and the other modules turn data into HTML. The pages change
//! nothing and need no JavaScript; with it, `telemetry/http/status.js` updates them. Only [`html::Html`] writes markup, and
//! escapes whatever clients have named.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use ottla_protocol::declared::ottla_status::OttlaStatusRequest;
use tokio::runtime::Handle;

use crate::broker::Broker;
use crate::client::Brokers;
use crate::client::schema_decoder::SchemaSource;
use crate::coordinator::group::partition_for;
use crate::housekeeping::scheduler;
use crate::lock::lock;
use crate::metadata::topic_name::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::network::connection_slots::ConnectionSlots;
use crate::telemetry::events::is_of_group;
use crate::telemetry::http::{StatusPage, StatusPages, topic_of_records};
use crate::telemetry::problem::{Problems, Purpose};
use cluster::Cluster;
use event_exchange::EventExchange;
use events::Events;
use history::History;
use html::Html;
use layout::{Identity, document, not_found};
use overview::Overview;
use peers::Peers;
use problems::LastScrape;
use reader::Reader;
use reports::Reports;
use table::{Listing, ROWS};
use topic::{PartitionRow, TopicDetails};
use usage::Usage;
use verdict::Line;

mod clients;
mod cluster;
mod curve;
mod event_exchange;
mod events;
mod figure;
mod group;
mod group_troubles;
mod groups;
mod held_offsets;
mod history;
mod html;
mod indent;
mod layout;
mod mirrors;
mod nodes;
mod overview;
mod peers;
mod problems;
mod reader;
mod records;
mod remote_tier;
mod reports;
mod schema;
mod stalls;
mod table;
mod topic;
mod topics;
mod units;
mod url;
mod usage;
mod verdict;

/// Lags are sampled at most for one part in this many of the time, so that many groups do not keep the broker busy.
const REST: u32 = 100;
/// Lags are sampled at least this often even if nothing is appended, because retention also changes them.
const MAX_LAG_AGE: Duration = Duration::from_secs(60);

/// Stands for the pages of records. It has a slash, so that no path has it as its section.
const RECORDS: &str = "topics/records";

/// The pages of a broker, and the history that they show.
pub(crate) struct Pages {
    /// Weak, because the broker owns the telemetry that owns this.
    broker: Weak<Broker>,
    runtime: Handle,
    connections: Arc<ConnectionSlots>,
    /// The address of a listener that needs neither encryption nor a password.
    address: Option<SocketAddr>,
    schemas: Option<Arc<dyn SchemaSource>>,
    peers: Peers,
    exchange: EventExchange,
    history: History,
    lags: Mutex<LastLags>,
    /// Number of records in all topics at the last sample.
    records: AtomicU64,
    last_scrape: LastScrape,
}

/// When lags were sampled last.
#[derive(Debug, Default)]
struct LastLags {
    at: Duration,
    /// Not to be sampled again before this time.
    rest_until: Duration,
    /// Number of records in all topics at that time.
    records: u64,
}

impl Pages {
    /// Serve the pages of `broker`, and sample its history until it shuts down. `address` is that of a listener without
    /// authentication, for the examples. `others` reaches the other brokers of a cluster.
    pub(crate) fn start(
        broker: &Arc<Broker>,
        others: Option<Arc<Brokers>>,
        connections: Arc<ConnectionSlots>,
        address: Option<SocketAddr>,
        own_schemas: Option<Arc<dyn SchemaSource>>,
    ) {
        let pages = Arc::new(Self {
            broker: Arc::downgrade(broker),
            runtime: Handle::current(),
            connections,
            address,
            schemas: records::other_registry(broker.config()).or(own_schemas),
            peers: Peers::new(Handle::current(), others.clone()),
            exchange: EventExchange::new(Handle::current(), others),
            history: History::new(broker.clock().monotonic()),
            lags: Mutex::default(),
            records: AtomicU64::new(0),
            last_scrape: LastScrape::default(),
        });
        broker.telemetry().add(Arc::clone(&pages) as _);
        let sampled = Arc::clone(&pages);
        let sample = move || sampled.sample();
        scheduler::every("history", history::PERIOD, broker.shutdown(), sample);
        let copying = Arc::clone(&pages);
        scheduler::every("events", history::PERIOD, broker.shutdown(), move || {
            if let Some(broker) = copying.broker.upgrade() {
                broker.telemetry().events.sum_up();
                copying.exchange.ask_next_nodes(&broker);
            }
        });
        let asked = Arc::clone(&pages);
        (broker.telemetry().status_reporter).set(Arc::new(move |request| {
            let broker = asked.broker.upgrade()?;
            Some(asked.reader(&broker).report(request))
        }));
        // Already set if the telemetry is shared with another broker, as in some tests.
        let _ = broker.telemetry().status_pages.set(pages);
    }

    fn reader<'a>(&'a self, broker: &'a Broker) -> Reader<'a> {
        Reader {
            broker,
            runtime: &self.runtime,
            connections: &self.connections,
            history: &self.history,
            schemas: self.schemas.as_deref(),
        }
    }

    fn cluster<'a>(&'a self, broker: &'a Broker, may_see_records: bool) -> Cluster<'a> {
        Cluster {
            reader: self.reader(broker),
            peers: &self.peers,
            exchange: &self.exchange,
            may_see_records,
            image: broker.metadata().cache.image(),
        }
    }

    /// Add the present state to the history.
    fn sample(&self) {
        let Some(broker) = self.broker.upgrade() else {
            return;
        };
        let (now, telemetry) = (broker.clock().monotonic(), broker.telemetry());
        // Only the coordinators' own topics have so many of these writes that they matter here.
        let topics = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].into_iter();
        for topic in topics.filter_map(|name| broker.partitions().topic(name)) {
            let partitions = topic.partitions();
            partitions.for_each(|partition| partition.own_writes.move_to(&topic.counters));
        }
        let traffic = telemetry.topics.traffic();
        let records = traffic.total.records_in;
        let is_written = self.records.swap(records, Ordering::Relaxed) != records;
        let written = is_written.then(|| broker.partitions().topics());
        (broker.usage).sample(&written.unwrap_or_default(), &|name| broker.has_topic(name));
        {
            let mut samples = self.history.lock();
            samples.add_traffic(now, traffic);
        }
        if self.history.lock().held.is_due(now) {
            let offsets = self.reader(&broker).held_offsets();
            self.history.lock().held.sample(now, offsets);
        }
        let mut last = lock(&self.lags);
        // In a cluster, lags also grow by what other brokers append.
        let is_unchanged = broker.config().is_single_node()
            && last.records == records
            && now < last.at + MAX_LAG_AGE;
        if is_unchanged || now < last.rest_until {
            self.history.lock().repeat_lags();
            return;
        }
        let (lags, is_complete) = self.reader(&broker).lags();
        self.history.lock().add_lags(&lags, is_complete);
        let took = broker.clock().monotonic().saturating_sub(now);
        *last = LastLags {
            at: now,
            rest_until: now + took * REST,
            records,
        };
    }
}

/// Write what a page other than the overview lacks, or may have wrong.
fn caveats(
    cluster: &Cluster<'_>,
    reports: &Reports,
    more: impl IntoIterator<Item = Line>,
    html: &mut Html,
) {
    let cut_off = cluster
        .is_cut_off()
        .then(|| Line::cut_off(cluster.own_id()));
    let lines = cut_off.into_iter().chain(verdict::of_absences(reports));
    html.markup("<div id=\"caveats\" data-live>");
    verdict::list(&lines.chain(more).collect::<Vec<_>>(), html);
    html.markup("</div>");
}

fn topics_page(cluster: &Cluster<'_>, listing: &Listing, html: &mut Html) {
    let reports = cluster.ask(&OttlaStatusRequest {
        topics: true,
        ..OttlaStatusRequest::default()
    });
    let mut rows = cluster.rows(&cluster.topics(), &reports);
    let uncounted = rows.iter().filter(|row| row.traffic.is_none()).count();
    rows.retain(|row| listing.matches(&row.name));
    let mut selection = listing.select(rows, topics::COLUMNS);
    cluster.add_details(&mut selection.rows, &mut [], None);
    caveats(cluster, &reports, None, html);
    topics::page(&selection, uncounted, listing, html);
}

/// Returns whether the topic exists.
fn topic_page(cluster: &Cluster<'_>, name: &str, listing: &Listing, html: &mut Html) -> bool {
    let Some(topic) = cluster.topic(name) else {
        return false;
    };
    let (asked, usage) = (cluster.ask_events(), Usage::ask(cluster, Some(name)));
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
    caveats(cluster, &reports, Line::of_missing(&groups), html);
    let figures = reports.topics(std::slice::from_ref(&topic)).remove(0);
    let row = cluster.row(&topic, &figures);
    let expired_records = cluster.expired_records(&topic);
    let partitions = topic.partitions.into_iter().zip(figures.partitions);
    let usage = Usage::of(cluster, usage);
    let partitions = partitions.map(|(known, reported)| PartitionRow {
        rate_in: usage.rates.as_ref().map(|rates| rates.of(known.index)),
        known,
        reported: reported.unwrap_or_default(),
    });
    let details = TopicDetails {
        row,
        expired_records,
        partitions: partitions.collect(),
        configs: Vec::from_iter(cluster.image.configs.topic(name).clone()),
        has_all_groups: groups.missing_shards.is_empty(),
        groups: groups.known,
    };
    topic::page(details, &usage, listing, !cluster.is_single_node(), html);
    let events = cluster.events(asked, &|it| it.topic.as_deref() == Some(name));
    events.section(html.markup("<section id=\"events\" data-live>"));
    html.markup("</section>");
    true
}

fn groups_page(cluster: &Cluster<'_>, listing: &Listing, html: &mut Html) {
    let mut reports = cluster.ask(&OttlaStatusRequest {
        groups: true,
        ..OttlaStatusRequest::default()
    });
    let mut all = cluster.groups(&mut reports);
    caveats(cluster, &reports, Line::of_missing(&all), html);
    all.known.retain(|group| listing.matches(&group.id));
    let mut selection = listing.select(all.known, groups::COLUMNS);
    cluster.add_details(&mut [], &mut selection.rows, None);
    groups::page(&selection, listing, all.missing_shards.is_empty(), html);
}

/// Returns false if the group is known not to exist.
fn group_page(cluster: &Cluster<'_>, id: &str, listing: &Listing, html: &mut Html) -> bool {
    let shards = cluster.shards();
    if shards.is_empty() {
        return false;
    }
    let (asked, shard) = (
        cluster.ask_events(),
        &shards[partition_for(id, shards.len())],
    );
    let ask = |members| {
        let mut reports = cluster.ask(&OttlaStatusRequest {
            detailed_groups: vec![id.to_owned()],
            members,
            ..OttlaStatusRequest::default()
        });
        (reports.take_groups(std::slice::from_ref(shard)), reports)
    };
    let (mut groups, reports) = ask(true);
    let events = cluster.events(asked, &|it| is_of_group(it, id));
    // Without its members, the report of a group has the partitions in which it is stalled.
    let troubled = ask(false).0.known;
    let mut found = Problems::new(Purpose::Report, events.now, Duration::ZERO);
    group_troubles::find(
        &troubled,
        &events.all,
        &cluster.obstacles(&troubled),
        &mut found,
    );
    let troubles = found.into_list().into_iter().map(Line::of_problem);
    caveats(
        cluster,
        &reports,
        Line::of_group(&reports).into_iter().chain(troubles),
        html,
    );
    match groups.known.pop() {
        Some(group) => group::page(group, &events, listing, html),
        None if groups.missing_shards.is_empty() => return false,
        None => group::unknown(id, html),
    }
    true
}

/// Without `with_usage`, the page has only the connections.
fn clients_page(cluster: &Cluster<'_>, with_usage: bool, listing: &Listing, html: &mut Html) {
    let usage = with_usage.then(|| Usage::ask(cluster, None));
    let reports = cluster.ask(&OttlaStatusRequest {
        clients: true,
        ..OttlaStatusRequest::default()
    });
    caveats(cluster, &reports, None, html);
    let (connected, is_complete) = (reports.clients(), reports.is_complete());
    if let Some(usage) = usage {
        Usage::of(cluster, usage).page(listing, html.markup("<h1>Clients</h1>"));
        clients::section(connected, is_complete, listing, html);
    } else {
        clients::page(connected, is_complete, listing, html);
    }
}

fn identity(broker: &Broker) -> Identity {
    Identity {
        node_id: broker.metadata().node_id().0,
        cluster_id: broker.metadata().cluster_id.to_string(),
    }
}

impl StatusPages for Pages {
    fn render(&self, path: &str, query: &str) -> Option<StatusPage> {
        self.page(path, query, false)
    }

    fn render_records(&self, topic: &str, query: &str) -> Option<StatusPage> {
        self.page(&format!("/topics/{topic}/records"), query, true)
    }

    fn render_in_full(&self, path: &str, query: &str) -> Option<StatusPage> {
        self.page(path, query, true)
    }
}

impl Pages {
    fn page(&self, path: &str, query: &str, may_see_records: bool) -> Option<StatusPage> {
        let broker = self.broker.upgrade()?;
        let cluster = &self.cluster(&broker, may_see_records);
        let identity = identity(&broker);
        let listing = &Listing::of(query);
        let missing = |section, what, name: &str| {
            let events = match what {
                "topic" => cluster.events(cluster.ask_events(), &|it| {
                    it.topic.as_deref() == Some(name)
                }),
                "consumer group" => {
                    cluster.events(cluster.ask_events(), &|it| is_of_group(it, name))
                }
                _ => Events::default(),
            };
            StatusPage {
                is_found: false,
                html: not_found(&identity, section, what, name, &events),
            }
        };
        let (section, name) = match topic_of_records(path).filter(|_| may_see_records) {
            Some(topic) => (RECORDS, Some(topic)),
            None => (path[1..].split_once('/'))
                .map_or((&path[1..], None), |(section, name)| (section, Some(name))),
        };
        let name = match name.map(url::decode) {
            Some(name) if name.is_empty() => Some(url::parameter(query, "id").unwrap_or(name)),
            name => name,
        };
        let mut is_found = true;
        let html = match (section, name) {
            ("", None) => document(&identity, "/", "Overview", |html| {
                overview::page(&Overview::of(cluster, self.address), html);
            }),
            ("topics", None) => document(&identity, "/topics", "Topics", |html| {
                topics_page(cluster, listing, html);
            }),
            ("topics", Some(name)) => {
                let html = document(&identity, "/topics", &name, |html| {
                    is_found = topic_page(cluster, &name, listing, html);
                });
                if !is_found {
                    return Some(missing("/topics", "topic", &name));
                }
                html
            }
            (RECORDS, Some(name)) => {
                let Some(topic) = broker.partitions().topic(&name) else {
                    return Some(missing("/topics", "topic", &name));
                };
                document(
                    &identity,
                    "/topics",
                    &format!("Records of {name}"),
                    |html| {
                        is_found = records::page(cluster, &topic, query, html);
                    },
                )
            }
            ("schemas", Some(id)) if may_see_records => {
                document(&identity, "/topics", &format!("Schema {id}"), |html| {
                    is_found = schema::page(cluster.reader.schemas, &id, query, html);
                })
            }
            ("groups", None) => document(&identity, "/groups", "Groups", |html| {
                groups_page(cluster, listing, html);
            }),
            ("groups", Some(id)) => {
                let html = document(&identity, "/groups", &id, |html| {
                    is_found = group_page(cluster, &id, listing, html);
                });
                if !is_found {
                    return Some(missing("/groups", "consumer group", &id));
                }
                html
            }
            ("clients", None) => document(&identity, "/clients", "Clients", |html| {
                clients_page(cluster, true, listing, html);
            }),
            ("clients", Some(name)) if name == "connections" => {
                document(&identity, "/clients", "Connections", |html| {
                    clients_page(cluster, false, listing, html);
                })
            }
            ("events", None) => document(&identity, "/events", "Events", |html| {
                cluster
                    .events(cluster.ask_events(), &|_| true)
                    .page(listing, html);
            }),
            _ => return Some(missing("", "page", path)),
        };
        Some(StatusPage { is_found, html })
    }
}
