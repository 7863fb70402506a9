//! Makes the report of this broker: what it knows first-hand of itself, of the partitions that it leads, of the groups that
//! it coordinates, and of its clients.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::schema_decoder::SchemaSource;
use ottla_diagnosis::group_summary::to_i64;
use ottla_health::DefaultReplicas;
use ottla_metadata::replication_settings::default_factor;
use ottla_node::broker::Broker;
use ottla_partition::log_dirs::LogDirState;
use ottla_partition::record_count::MarkerSearch;
use ottla_partition::topic::Topic;
use ottla_protocol::declared::ottla_status::{
    ClientStatus, DirectoryStatus, HttpListener, NodeProblem, NodeStatus, OttlaStatusRequest,
    OttlaStatusResponse, PartitionStatus, TopicStatus, TrafficStatus,
};
use ottla_protocol::ids::{Offset, PartitionIndex};
use ottla_storage::fs::Source;
use ottla_telemetry::disk::Space;
use ottla_telemetry::problem::{Subject, sentence};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::history::{Flow, History, Samples, Series};
use super::reports::merge_clients;
use super::table::ROWS;
use super::{mirrors, remote_tier};
use crate::host::Host;

pub(super) mod groups;

/// Maximum size of the rows in the report of a broker of a cluster, bytes.
const MAX_REPORT: usize = 32 << 20;
/// What a row counts as besides its names, bytes.
const ROW: usize = 64;

/// Access to a running broker. All methods may block.
pub(super) struct Reader<'a> {
    pub(super) broker: &'a Broker,
    pub(super) runtime: &'a Handle,
    pub(super) host: &'a dyn Host,
    pub(super) history: &'a History,
    pub(super) schemas: Option<&'a dyn SchemaSource>,
}

/// The bytes that a report still has room for; `None` once a row did not fit.
struct ByteBudget(Option<usize>);

impl ByteBudget {
    const fn new(bytes: usize) -> Self {
        Self(Some(bytes))
    }

    /// Whether a row fits that has so many bytes besides its numbers.
    fn take(&mut self, bytes: usize) -> bool {
        self.0 = self.0.and_then(|left| left.checked_sub(ROW + bytes));
        self.0.is_some()
    }
}

impl Reader<'_> {
    /// The parts that `request` wants.
    pub(super) fn report(&self, request: &OttlaStatusRequest) -> OttlaStatusResponse {
        self.report_on(request, None)
    }

    /// As [`Self::report`]. If `request` wants all topics, it gets `only` these.
    pub(super) fn report_on(
        &self,
        request: &OttlaStatusRequest,
        only: Option<&[String]>,
    ) -> OttlaStatusResponse {
        let mut budget = ByteBudget::new(match self.broker.config().is_single_node() {
            true => usize::MAX,
            false => MAX_REPORT,
        });
        let mut report = OttlaStatusResponse {
            node: request.node.then(|| self.node()),
            topics: self.topics(request, only),
            ..OttlaStatusResponse::default()
        };
        (report.topics)
            .retain(|topic| budget.take(topic.name.len() + ROW * topic.partitions.len()));
        if request.groups || !request.detailed_groups.is_empty() {
            report.shards = self.shards(request, &mut budget);
        }
        if request.members
            && let [group] = &request.detailed_groups[..]
        {
            report.node.get_or_insert_default().problems = self.problems_of(group);
        }
        if request.clients {
            report.clients = self.clients();
            (report.clients).retain(|client| budget.take(client.id.len() + client.software.len()));
        }
        report.is_cut = budget.0.is_none();
        report
    }

    /// The problems of a group, even if they do not fit into the node's list.
    fn problems_of(&self, group: &str) -> Vec<NodeProblem> {
        let snapshot = Arc::clone(&self.history.lock().snapshot);
        let subject = Subject::Group(group.to_owned());
        let own = snapshot.iter().filter(|it| it.subject == subject);
        let sent = own.map(|it| NodeProblem {
            is_urgent: it.is_urgent,
            what: sentence(&it.line()),
            advice: it.advice.clone(),
        });
        sent.collect()
    }

    fn topics(&self, request: &OttlaStatusRequest, only: Option<&[String]>) -> Vec<TopicStatus> {
        let manager = self.broker.partitions();
        let status = |name: &str, with_curves, partitions| {
            let served = manager.topic(name);
            let [written, read] = served.map(|it| manager.idle_times(&it)).unwrap_or_default();
            let samples = self.history.lock();
            TopicStatus {
                name: name.to_owned(),
                traffic: (samples.topic(name)).map(|flow| traffic(flow, with_curves, &samples)),
                partitions,
                written,
                read,
            }
        };
        if let Some(name) = &request.partitions_of {
            let led = manager.topic(name).map(|topic| self.led(&topic, true));
            return Vec::from_iter(led.map(|led| status(name, true, led)));
        }
        if request.topics {
            let topics = match only {
                Some(names) => names.iter().filter_map(|it| manager.topic(it)).collect(),
                None => manager.topics(),
            };
            let topics = topics.into_iter();
            return (topics.map(|topic| status(&topic.name, false, self.led(&topic, false))))
                .collect();
        }
        let names = request.curves_of.iter().take(ROWS);
        names.map(|name| status(name, true, Vec::new())).collect()
    }

    /// The topics with a leader on this broker whose traffic it counts only in total.
    pub(super) fn uncounted_topics(&self) -> Vec<Arc<Topic>> {
        let mut topics = self.broker.partitions().topics();
        topics.retain(|it| led_indexes(it).next().is_some());
        let samples = self.history.lock();
        topics.retain(|it| samples.topic(&it.name).is_none());
        topics
    }

    /// The partitions of a topic that this broker leads.
    fn led(&self, topic: &Topic, with_offsets: bool) -> Vec<PartitionStatus> {
        let now = self.broker.now();
        let mut search = MarkerSearch::new(&**self.broker.clock());
        let led = led_indexes(topic).map(|index| {
            let mut status = PartitionStatus {
                index: index.0,
                is_offline: topic.is_unavailable(index),
                ..PartitionStatus::default()
            };
            let Ok(partition) = topic.replica(index) else {
                return status;
            };
            status.size = to_i64(partition.reader().size());
            if with_offsets && let Ok(visible) = partition.visible_via(Source::Disk, now) {
                let end = visible.offsets.high_watermark;
                let start = partition.reader().log_start_offset().min(end);
                (status.start, status.end) = (start.0, end.0);
                status.records = (partition.count_records(start, end, &mut search)).unwrap_or(-1);
            }
            status
        });
        led.collect()
    }

    fn clients(&self) -> Vec<ClientStatus> {
        let now = Instant::now();
        let ms = |time: Duration| to_i64(time.as_millis());
        let connections = self.host.connections().into_iter();
        let clients = connections.map(|(listener, address, handle)| {
            let name = handle.client().cloned().unwrap_or_default();
            ClientStatus {
                id: name.id.into(),
                software: name.software.into(),
                address: address.to_canonical().to_string(),
                listener: listener.to_string(),
                connections: 1,
                idle_ms: ms(now.saturating_duration_since(handle.last_used())),
                age_ms: ms(now.saturating_duration_since(handle.opened())),
            }
        });
        merge_clients(clients.collect())
    }

    fn node(&self) -> NodeStatus {
        let (config, partitions) = (self.broker.config(), self.broker.partitions());
        let directories = partitions.dirs().states().map(|(path, state)| {
            let space = Space::for_path(path).ok();
            DirectoryStatus {
                path: path.display().to_string(),
                is_failed: state == LogDirState::Failed,
                free: space.map_or(-1, |space| to_i64(space.free)),
                total: space.map_or(-1, |space| to_i64(space.total)),
            }
        });
        let directories = directories.collect();
        let listener = config
            .http_listener()
            .zip(self.broker.telemetry().http_port.get());
        let tier = partitions.tier().and_then(|tier| remote_tier::status(tier));
        let samples = self.history.lock();
        NodeStatus {
            directories,
            problems: Vec::new(),
            kept_tails: Vec::new(),
            default_replicas: self.default_replicas().to_vec(),
            traffic: traffic(samples.total(), true, &samples),
            tier,
            mirrors: mirrors::status(&self.broker.parts().mirrors.report()),
            http: listener.map(|(endpoint, port)| HttpListener {
                is_https: config.is_https(),
                host: endpoint.host,
                port: *port,
            }),
        }
    }

    /// The values of [`DefaultReplicas::KEYS`].
    pub(super) fn default_replicas(&self) -> [i32; 4] {
        let factor = |key| self.broker.config().get(key)?.parse().ok();
        let mut factors = DefaultReplicas::KEYS.map(|key| factor(key).unwrap_or(0));
        let image = self.broker.metadata().image();
        factors[0] = default_factor(self.broker.config(), &image).into();
        factors
    }

    /// The last stable offsets of the led partitions that have an open transaction.
    pub(super) fn held_offsets(&self) -> Vec<(String, Offset)> {
        let mut held = Vec::new();
        for topic in self.broker.partitions().topics() {
            for partition in topic.partitions().filter(|it| it.assignment().is_leader()) {
                let offsets = partition.offsets();
                if offsets.last_stable < offsets.high_watermark {
                    held.push((partition.id.to_string(), offsets.last_stable));
                }
            }
        }
        held
    }
}

fn led_indexes(topic: &Topic) -> impl Iterator<Item = PartitionIndex> {
    let indexes = (0..).take(topic.partition_count()).map(PartitionIndex);
    indexes.filter(move |index| topic.assignment(*index).is_some_and(|it| it.is_leader()))
}

fn traffic(flow: &Flow, with_curves: bool, samples: &Samples) -> TrafficStatus {
    let curve = |series| match with_curves {
        true => widen(series, samples),
        false => Vec::new(),
    };
    TrafficStatus {
        records_in: flow.records_in.recent(),
        bytes_in: flow.bytes_in.recent(),
        bytes_out: flow.bytes_out.recent(),
        lately: flow.bytes_in.sum() + flow.bytes_out.sum(),
        curve_in: curve(&flow.bytes_in),
        curve_out: curve(&flow.bytes_out),
    }
}

/// A series as a curve of a report, with a value for each sample.
fn widen(series: &Series, samples: &Samples) -> Vec<f64> {
    let values = series.last(samples.len());
    values.into_iter().map(f64::from).collect()
}
