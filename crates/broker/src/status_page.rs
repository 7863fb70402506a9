//! The status pages of the HTTP listener: what a person wants to know about a running broker, without other tools.
//!
//! | path | page |
//! |---|---|
//! | `/` | problems, traffic, disks, and the most important topics, groups and clients |
//! | `/topics`, `/groups`, `/clients` | all of them; `?q=` filters, `?sort=` sorts, `?from=` continues |
//! | `/topics/NAME`, `/groups/ID` | one of them with its partitions |
//! | `/topics/NAME/records` | the records of a topic |
//!
//! `reader` reads the broker's state into plain data, `problems` decides what is wrong, and the other modules turn data
//! into HTML. The pages change nothing and need no JavaScript; with it, `telemetry/http/status.js` updates them. Only
//! [`html::Html`] writes markup, and escapes whatever clients have named.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::broker::Broker;
use crate::computation::sort::ColdSort;
use crate::housekeeping::scheduler;
use crate::lock::lock;
use crate::metadata::topic_name::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::network::connection_slots::ConnectionSlots;
use crate::security::tls::SslContexts;
use crate::telemetry::http::{StatusPage, StatusPages};
use groups::GroupRow;
use history::History;
use layout::{Identity, document, not_found};
use overview::{Overview, SHOWN};
use reader::Reader;
use table::{Listing, Selection};

mod clients;
mod curve;
mod group;
mod groups;
mod history;
mod html;
mod layout;
mod overview;
mod problems;
mod reader;
mod records;
mod remote_tier;
mod table;
mod topic;
mod topics;
mod units;
mod url;

/// Lags are sampled at most for one part in this many of the time, so that many groups do not keep the broker busy.
const REST: u32 = 100;
/// Lags are sampled at least this often even if nothing is appended, because retention also changes them.
const MAX_LAG_AGE: Duration = Duration::from_secs(60);

/// The pages of a broker, and the history that they show.
pub(crate) struct Pages {
    /// Weak, because the broker owns the telemetry that owns this.
    broker: Weak<Broker>,
    runtime: Handle,
    connections: Arc<ConnectionSlots>,
    certificates: Arc<SslContexts>,
    /// The address of a listener that needs neither encryption nor a password.
    address: Option<SocketAddr>,
    history: History,
    lags: Mutex<LastLags>,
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
    /// authentication, for the examples.
    pub(crate) fn start(
        broker: &Arc<Broker>,
        connections: Arc<ConnectionSlots>,
        certificates: Arc<SslContexts>,
        address: Option<SocketAddr>,
    ) {
        let pages = Arc::new(Self {
            broker: Arc::downgrade(broker),
            runtime: Handle::current(),
            connections,
            certificates,
            address,
            history: History::new(broker.clock().monotonic()),
            lags: Mutex::default(),
        });
        let sampled = Arc::clone(&pages);
        let sample = move || sampled.sample();
        scheduler::every("history", history::PERIOD, broker.shutdown(), sample);
        // Already set if the telemetry is shared with another broker, as in some tests.
        let _ = broker.telemetry().status_pages.set(pages);
    }

    fn reader<'a>(&'a self, broker: &'a Broker) -> Reader<'a> {
        Reader {
            broker,
            runtime: &self.runtime,
            connections: &self.connections,
            certificates: &self.certificates,
            history: &self.history,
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
        let listeners = telemetry.network.listeners();
        let refusals = listeners
            .iter()
            .flat_map(|(_, metrics)| metrics.refused_clients.counts());
        let refusals = refusals.collect();
        {
            let mut samples = self.history.lock();
            samples.add_traffic(now, traffic);
            samples.add_refusals(refusals);
        }
        let mut last = lock(&self.lags);
        let is_unchanged = last.records == records && now < last.at + MAX_LAG_AGE;
        if is_unchanged || now < last.rest_until {
            self.history.lock().repeat_lags();
            return;
        }
        let (groups, is_complete) = self.reader(&broker).groups();
        let groups = groups.into_iter().map(|group| (group.view.id, group.lag));
        let lags: HashMap<_, _> = groups.collect();
        self.history.lock().add_lags(&lags, is_complete);
        let took = broker.clock().monotonic().saturating_sub(now);
        *last = LastLags {
            at: now,
            rest_until: now + took * REST,
            records,
        };
    }

    fn overview(&self, reader: &Reader<'_>) -> Overview {
        let topics = reader.topics();
        let (mut groups, _) = reader.groups();
        let facts = reader.facts(&groups);
        let (all_groups, all_topics) = (groups.len(), topics.len());
        groups.cold_sort_by_key(|group| std::cmp::Reverse(group.lag));
        groups.truncate(SHOWN);
        for group in &mut groups {
            group.behind_ms = reader.behind_ms(&group.view);
        }
        let mut clients = reader.clients();
        let all_clients = clients.len();
        clients.truncate(SHOWN);
        Overview {
            problems: problems::find(&facts),
            directories: facts.directories,
            remote_tier: reader.remote_tier(),
            brokers: reader.brokers(),
            size: topics.iter().map(|topic| topic.size).sum(),
            partitions: topics.iter().map(|topic| topic.partitions).sum(),
            topics: (topics::busiest(topics, SHOWN), all_topics),
            groups: (groups, all_groups),
            clients: (clients, all_clients),
            address: self.address,
        }
    }
}

impl Pages {
    /// The groups of one page of the list. Only theirs are the logs that are read.
    fn groups(&self, reader: &Reader<'_>, listing: &Listing) -> Selection<GroupRow> {
        let (mut groups, _) = reader.groups();
        groups.retain(|group| listing.matches(&group.view.id));
        let mut selection = listing.select(groups, groups::COLUMNS);
        for group in &mut selection.rows {
            group.behind_ms = reader.behind_ms(&group.view);
        }
        selection
    }
}

fn identity(broker: &Broker) -> Identity {
    Identity {
        node_id: broker.metadata().node_id().0,
        cluster_id: broker.metadata().cluster_id.to_string(),
    }
}

impl StatusPages for Pages {
    fn render_records(&self, topic: &str, query: &str) -> Option<StatusPage> {
        let broker = self.broker.upgrade()?;
        let (identity, name) = (identity(&broker), url::decode(topic));
        let mut is_found = false;
        let html = match broker.partitions().topic(&name) {
            Some(topic) => document(
                &identity,
                "/topics",
                &format!("Records of {name}"),
                |html| {
                    is_found = records::page(&broker, &topic, query, html);
                },
            ),
            None => not_found(&identity, "/topics", "topic", &name),
        };
        Some(StatusPage { is_found, html })
    }

    fn render(&self, path: &str, query: &str) -> Option<StatusPage> {
        let broker = self.broker.upgrade()?;
        let reader = self.reader(&broker);
        let identity = identity(&broker);
        let listing = Listing::of(query);
        let missing = |section, what, name| StatusPage {
            is_found: false,
            html: not_found(&identity, section, what, name),
        };
        let (section, name) = match path[1..].split_once('/') {
            Some((section, name)) => (section, Some(url::decode(name))),
            None => (&path[1..], None),
        };
        let name = match name {
            Some(name) if name.is_empty() => Some(url::parameter(query, "id").unwrap_or(name)),
            name => name,
        };
        let samples = || self.history.lock();
        let html = match (section, name) {
            ("", None) => {
                let overview = self.overview(&reader);
                document(&identity, "/", "Overview", |html| {
                    overview::page(&overview, &samples(), html);
                })
            }
            ("topics", None) => {
                let topics = reader.topics();
                document(&identity, "/topics", "Topics", |html| {
                    topics::page(topics, &listing, &samples(), html);
                })
            }
            ("topics", Some(name)) => match reader.topic(&name) {
                Some(topic) => document(&identity, "/topics", &name, |html| {
                    topic::page(topic, &listing, &samples(), html);
                }),
                None => return Some(missing("/topics", "topic", &name)),
            },
            ("groups", None) => {
                let groups = self.groups(&reader, &listing);
                document(&identity, "/groups", "Groups", |html| {
                    groups::page(&groups, &listing, &samples(), html);
                })
            }
            ("groups", Some(id)) => match reader.group(&id) {
                Some(group) => document(&identity, "/groups", &id, |html| {
                    group::page(group, &listing, &samples(), html);
                }),
                None => return Some(missing("/groups", "consumer group", &id)),
            },
            ("clients", None) => document(&identity, "/clients", "Clients", |html| {
                clients::page(reader.clients(), &listing, html);
            }),
            _ => return Some(missing("", "page", path)),
        };
        Some(StatusPage {
            is_found: true,
            html,
        })
    }
}
