//! Collects what one page shows: the metadata of this node, its own report, and those of the other brokers.
//!
//! Each page asks anew, and only for what it needs, so a cluster that nobody looks at does nothing for its pages. Lists take
//! two requests: the first for the figures of all rows, the second for the curves and ages of those that are shown.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_config::topic_name::{EVENTS_TOPIC, OFFSETS_TOPIC, is_internal};
use ottla_diagnosis::stuck_group::Answer;
use ottla_health::{
    BrokerState, ClusterState, Controllers, PartitionState, Standing, TopicState, replica_counts,
};
use ottla_metadata::expired_records::ExpiredRecords;
use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_node::trail::stored;
use ottla_protocol::declared::ottla_activity::Idle;
use ottla_protocol::declared::ottla_diagnosis::{OttlaDiagnosisRequest, OttlaDiagnosisResponse};
use ottla_protocol::declared::ottla_events::{EventFilter, OttlaEventsRequest};
use ottla_protocol::declared::ottla_status::{
    GroupStatus, OffsetStatus, OttlaStatusRequest, PartitionStatus,
};
use ottla_protocol::ids::{BrokerId, PartitionIndex};
use ottla_runtime::computation::in_order::InOrder;
use ottla_runtime::computation::spawn;
use ottla_security::{Operation, Resource};
use ottla_telemetry::events::Event;
use ottla_telemetry::events::search::Found;
use ottla_telemetry::problem::audience::Audience;
use ottla_telemetry::problem::mutes::{MUTES, Mutes};
use ottla_telemetry::problem::{Problem, Purpose, Subject, wire};

use super::console_user::ConsoleUser;
use super::events::Events;
use super::figure::Traffic;
use super::peers::{Absence, Peers, Pending};
use super::reader::Reader;
use super::reports::{Groups, Reports, TopicFigures};
use super::table::ROWS;
use super::topics::{Retention, TopicRow};
use super::{groups, missing_ends};

/// The cluster as this node can see it. All methods may block.
pub(crate) struct Cluster<'a> {
    pub(super) reader: Reader<'a>,
    pub(super) peers: &'a Peers,
    pub(super) image: Arc<MetadataImage>,
    /// Whether the reader of the page may see records, and so principals.
    pub(super) may_see_records: bool,
    /// Who uses the console. No ACLs apply to other readers.
    pub(super) console_user: Option<&'a ConsoleUser>,
}

impl Cluster<'_> {
    /// Whether the reader has this permission.
    pub(super) fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.console_user
            .is_none_or(|it| it.may(operation, resource))
    }

    pub(super) fn shows_topic(&self, name: &str) -> bool {
        self.allows(Operation::Describe, Resource::Topic(name))
    }

    /// Whether ACLs hide any of the topics that groups read.
    pub(super) fn hides_topics(&self) -> bool {
        let mut names = self.image.topics.iter().map(|it| it.name());
        self.console_user
            .is_some_and(|it| !it.authorizer.is_super_user(it.subject()))
            && names.any(|it| !is_internal(it) && !self.shows_topic(it))
    }

    /// Replace these rows of groups by some with details, whose figures are those of the topics that the reader may see.
    pub(super) fn restrict(&self, groups: &mut [GroupStatus]) {
        for rows in groups.chunks_mut(ROWS) {
            let mut reports = self.ask(&OttlaStatusRequest {
                detailed_groups: rows.iter().map(|row| row.id.clone()).collect(),
                members: true,
                ..OttlaStatusRequest::default()
            });
            let detailed = self.groups(&mut reports).known.into_iter();
            let mut detailed: HashMap<_, _> = detailed.map(|it| (it.id.clone(), it)).collect();
            for row in rows.iter_mut() {
                match detailed.remove(&row.id) {
                    Some(details) => {
                        *row = details;
                        groups::restrict(row, |topic| self.shows_topic(topic));
                    }
                    None => (row.lag, row.is_lag_complete, row.behind_ms) = (-1, false, -1),
                }
            }
            missing_ends::add(&self.reader, &self.image, rows);
        }
    }

    /// See [`ConsoleUser::oversees`].
    pub(super) fn oversees(&self) -> bool {
        self.console_user.is_none_or(ConsoleUser::oversees)
    }

    /// The id of this node.
    pub(super) fn own_id(&self) -> i32 {
        self.reader.broker.metadata().node_id().0
    }

    /// The address at which other brokers reach a broker.
    fn inter_broker_address(&self, id: i32) -> Option<String> {
        let listener = self.reader.broker.config().inter_broker_listener().ok()?;
        let broker = self
            .image
            .cluster
            .broker(ottla_protocol::ids::BrokerId(id))?;
        let mut endpoints = broker.record().end_points.iter();
        let endpoint = endpoints.find(|it| *it.name == *listener.name)?;
        Some(format!("{}:{}", endpoint.host, endpoint.port))
    }

    pub(super) fn is_single_node(&self) -> bool {
        self.reader.broker.config().is_single_node()
    }

    /// Whether this node may have missed changes of the metadata.
    pub(super) fn is_cut_off(&self) -> bool {
        self.lacks_controller() || self.reader.broker.may_be_cut_off()
    }

    fn lacks_controller(&self) -> bool {
        let observed = self.reader.broker.metadata().cache.observed();
        observed.is_some_and(|quorum| !quorum.is_answering)
    }

    /// The reports of all brokers, which they make at the same time.
    pub(super) fn ask(&self, request: &OttlaStatusRequest) -> Reports {
        self.ask_on(request, None)
    }

    /// As [`Self::ask`], if `only` these of all topics are needed. The request cannot tell that to other brokers.
    pub(super) fn ask_on(&self, request: &OttlaStatusRequest, only: Option<&[String]>) -> Reports {
        let others = self.image.cluster.brokers();
        let others = others.filter(|broker| broker.id().0 != self.own_id());
        let asked = others.map(|broker| {
            let (id, is_running) = (broker.id().0, !broker.record().fenced);
            (
                id,
                is_running.then(|| self.peers.ask(id, request.clone(), 0)),
            )
        });
        let asked: Vec<_> = asked.collect();
        let mut reports = vec![(self.own_id(), Ok(self.reader.report_on(request, only)))];
        for (id, pending) in asked {
            let report = pending.map_or(Err(Absence::Down), |pending| pending.wait());
            let report = report.and_then(|it| Absence::check(it.error_code).map(|()| it));
            reports.push((id, report));
        }
        reports.sort_by_key(|(id, _)| *id);
        Reports(reports)
    }

    /// As [`Self::ask`], and what the active controller says about the voters.
    pub(super) fn ask_with_controllers(
        &self,
        request: &OttlaStatusRequest,
    ) -> (Reports, Result<Controllers, Absence>) {
        if let Some(controllers) = self.known_controllers() {
            return (self.ask(request), Ok(controllers));
        }
        let quorum = self
            .peers
            .ask_quorum(self.reader.broker.metadata().controller.clone());
        (self.ask(request), quorum.wait())
    }

    /// The controllers, unless the active one has to be asked.
    pub(super) fn known_controllers(&self) -> Option<Controllers> {
        if self.is_single_node() {
            return Some(Controllers::Unchecked);
        }
        let reason = || format!("node {} reaches none", self.own_id());
        self.lacks_controller()
            .then(|| Controllers::Inactive(Some(reason())))
    }

    /// The ids of the other brokers that run.
    pub(super) fn running_others(&self) -> impl Iterator<Item = i32> {
        let brokers = self.image.cluster.brokers();
        let running = brokers.filter(|it| !it.record().fenced);
        running
            .map(|it| it.id().0)
            .filter(|id| *id != self.own_id())
    }

    /// Send OttlaHealth, in version 1 or later, to the other brokers that run.
    fn ask_others(
        &self,
        request: &OttlaDiagnosisRequest,
    ) -> Vec<(i32, Pending<OttlaDiagnosisResponse>)> {
        self.running_others()
            .map(|id| (id, self.peers.ask(id, request.clone(), wire::WITH_FACTS)))
            .collect()
    }

    /// Ask all brokers for their problems. The function waits for the lists.
    pub(super) fn ask_problems(
        &self,
    ) -> impl FnOnce() -> HashMap<i32, Result<Vec<Problem>, Absence>> {
        let request = OttlaDiagnosisRequest {
            lists_problems: true,
            ..OttlaDiagnosisRequest::default()
        };
        let mut asked = self.ask_others(&request);
        let fenced = self.image.cluster.brokers().filter(|it| it.record().fenced);
        for id in fenced.map(|it| it.id().0).filter(|id| *id != self.own_id()) {
            asked.push((
                id,
                self.peers.ask_fenced(id, request.clone(), wire::WITH_FACTS),
            ));
        }
        move || {
            let own = self.reader.broker.telemetry().problems(Purpose::Report);
            let mut lists = HashMap::from([(self.own_id(), Ok(own))]);
            let running = Vec::from_iter(self.running_others().chain([self.own_id()]));
            for (id, pending) in asked {
                let answer = pending
                    .wait()
                    .and_then(|it| Absence::check(it.error_code).map(|()| it));
                let list = answer.map(|it| {
                    if running.contains(&id) {
                        return wire::decode(it.problems, it.facts);
                    }
                    let cluster_id = self.reader.broker.cluster_id();
                    wire::decode_of_fenced(it, id, cluster_id, &running)
                });
                lists.insert(id, list);
            }
            let audience = Audience {
                sees_applications: self.oversees(),
                sees_principals: self.may_see_records,
                sees_all_topics: !self.hides_topics(),
                may_describe_topic: &|topic| self.shows_topic(topic),
            };
            lists
                .values_mut()
                .flatten()
                .for_each(|it| audience.filter(it));
            lists
        }
    }

    /// The problems of a group that the status shows. Those that several brokers report are listed once.
    pub(super) fn problems_of_group(&self, id: &str) -> Vec<Problem> {
        let subject = Subject::Group(id.to_owned());
        let all = self.ask_problems()().into_values().flatten().flatten();
        let mut own = Vec::from_iter(all.filter(|it| it.subject == subject));
        own.sort_by(|a, b| (&a.text, &a.evidence).cmp(&(&b.text, &b.evidence)));
        own.dedup_by(|a, b| a.text == b.text);
        own
    }

    /// What the leaders and the transaction coordinators say about each of these committed offsets.
    pub(super) fn ask_about(&self, stalls: &[OffsetStatus]) -> Vec<Answer> {
        if stalls.is_empty() {
            return Vec::new();
        }
        let request = OttlaDiagnosisRequest {
            stalls: stalls.to_vec(),
            ..OttlaDiagnosisRequest::default()
        };
        let asked = self.ask_others(&request);
        let broker = self.reader.broker;
        let mut partitions = broker.stalled_partitions(stalls);
        let mut consumers = broker.stalled_consumers(stalls);
        let mut transactions =
            spawn::block_on(self.reader.runtime, broker.open_transactions(stalls));
        for answer in asked.into_iter().filter_map(|(_, it)| it.wait().ok()) {
            partitions.extend(answer.partitions);
            consumers.extend(answer.consumers);
            transactions.extend(answer.transactions);
        }
        let answers = stalls.iter().map(|at| {
            let is_there = |partition, topic: &str| partition == at.partition && topic == at.topic;
            let led = partitions
                .iter()
                .find(|it| is_there(it.partition, &it.topic) && it.committed == at.committed);
            // A node of 0.4.0 adds entries about failing requests, whose numbers are higher.
            let consumer = (consumers.iter())
                .filter(|it| {
                    is_there(it.partition, &it.topic)
                        && Some(&it.client_id) == at.client_id.as_ref()
                })
                .min_by_key(|it| it.behavior);
            let transaction = led.and_then(|led| {
                transactions
                    .iter()
                    .find(|it| it.producer_id == led.producer_id)
            });
            Answer {
                led: led.cloned(),
                consumer: consumer.cloned(),
                transaction: transaction.cloned(),
            }
        });
        answers.collect()
    }

    pub(super) fn mutes(&self) -> Mutes {
        let broker = self.reader.broker;
        let layers = broker.metadata().layers(&self.image, &());
        Mutes::parse(
            layers.dynamic(MUTES).next().unwrap_or_default(),
            broker.now(),
        )
    }

    /// The brokers and the topics, as far as the metadata tells.
    pub(super) fn state(&self) -> ClusterState {
        let mut topics = self.topics();
        // No client depends on the audit trail, and brokers report it if they cannot write that.
        topics.retain(|it| it.name != EVENTS_TOPIC);
        let ids = self.broker_ids(replica_counts(&topics).into_keys());
        let brokers = ids.into_iter().map(|id| {
            let registered = self.image.cluster.broker(BrokerId(id));
            BrokerState {
                id,
                standing: match registered.filter(|known| !known.record().fenced) {
                    Some(known) if known.has_uncordoned_dirs() => Standing::Running,
                    Some(_) => Standing::Cordoned,
                    None => Standing::Down,
                },
                address: self.inter_broker_address(id),
                ..BrokerState::default()
            }
        });
        let partitions = self.image.topics.iter().flat_map(|it| it.partitions());
        ClusterState {
            brokers: brokers.collect(),
            topics,
            moving: partitions.filter(|(_, it)| it.is_reassigning()).count(),
            mutes: self.mutes(),
            ..ClusterState::default()
        }
    }

    /// The recent events of the whole cluster for which `is_wanted`.
    pub(super) fn events(&self, is_wanted: &dyn Fn(&Event) -> bool) -> Events {
        let broker = self.reader.broker;
        let oversees = self.oversees();
        let events = broker
            .telemetry()
            .events
            .list(&|it| oversees && is_wanted(it));
        Events::new(events, broker.now(), self.may_see_records)
    }

    /// Search the events of all brokers.
    pub(super) fn search_events(&self, filter: &EventFilter) -> Found {
        let request = OttlaEventsRequest {
            filter: Some(filter.clone()),
            ..OttlaEventsRequest::default()
        };
        let asked = self.running_others();
        let asked = Vec::from_iter(asked.map(|id| (id, self.peers.ask(id, request.clone(), 1))));
        let broker = self.reader.broker;
        let log = &broker.telemetry().events;
        let own = stored::find(log, broker.partitions(), &**broker.clock(), filter);
        let others = asked.into_iter().map(|(id, pending)| {
            let answer = pending
                .wait()
                .and_then(|it| Absence::check(it.error_code).map(|()| it));
            answer.map_err(|absence| format!("broker {id}: {}", absence.reason()))
        });
        Found::merge(filter, others.chain([Ok(own)]))
    }

    /// All topics by name.
    pub(super) fn topics(&self) -> Vec<TopicState> {
        let topics = self.image.topics.iter().map(|topic| self.state_of(topic));
        let mut topics: Vec<_> = topics.collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    /// The names for which `is_wanted` of the topics that the reader may see, in the order of [`Self::rows`].
    pub(super) fn topic_names(&self, is_wanted: &dyn Fn(&str) -> bool) -> Vec<String> {
        let names = self.image.topics.iter().map(|it| it.name());
        let names = names.filter(|it| is_wanted(it) && self.shows_topic(it));
        let mut names = Vec::from_iter(names.map(|it| it.to_string()));
        names.sort_unstable();
        names.sort_by_key(|it| is_internal(it));
        names
    }

    /// The number of topics that the reader may see, and whose traffic a leader counts only in total.
    pub(super) fn uncounted_topics(&self, reports: &Reports) -> usize {
        let own = self.reader.uncounted_topics();
        let names = own.iter().map(|it| &*it.name);
        let mut names = HashSet::<&str>::from_iter(names.chain(reports.uncounted_topics()));
        names.retain(|it| self.image.topics.by_name(it).is_some() && self.shows_topic(it));
        names.len()
    }

    /// The topic with this name.
    pub(super) fn topic(&self, name: &str) -> Option<TopicState> {
        Some(self.state_of(self.image.topics.by_name(name)?))
    }

    fn state_of(&self, topic: &TopicImage) -> TopicState {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        let partitions = topic.partitions().map(|(index, known)| PartitionState {
            index: index.0,
            leader: known.leader.0,
            replicas: ids(&known.replicas),
            in_sync: ids(&known.isr),
            factor: (known.replicas.len()).saturating_sub(known.adding_replicas.len()),
        });
        let served = self.reader.broker.partitions().topic(topic.name());
        let rules = served.map(|served| served.rules());
        let minimum = rules.as_ref().map_or(1, |rules| rules.min_in_sync_replicas);
        TopicState {
            name: topic.name().to_string(),
            min_in_sync: usize::try_from(minimum).unwrap_or(usize::MAX),
            is_tiered: rules.is_some_and(|rules| rules.remote.is_some()),
            partitions: partitions.collect(),
        }
    }

    /// When the expired records of a topic will be deleted, if its leaders know of any.
    pub(super) fn expired_records(&self, topic: &TopicState) -> Option<String> {
        let broker = self.reader.broker;
        let served = broker.partitions().topic(&topic.name)?;
        let (mut known, mut asked) = (Vec::new(), Vec::new());
        let by_leader = topic.partitions.iter().map(|it| (it.leader, it.index));
        for (leader, indexes) in by_leader.grouped() {
            if leader == self.own_id() {
                let own = indexes
                    .iter()
                    .map(|it| served.partition(PartitionIndex(*it)));
                known.extend(own.filter_map(|it| it.ok()?.expired_records(broker.now()).ok()));
            } else if leader >= 0 {
                let request = ExpiredRecords::request(&[(&*topic.name, indexes)]);
                asked.push(self.peers.ask(leader, request, ExpiredRecords::VERSION));
            }
        }
        let responses = asked.into_iter().filter_map(|it| it.wait().ok());
        let told = responses.flat_map(ExpiredRecords::in_response);
        known.extend(told.map(|(_, expired)| expired));
        ExpiredRecords::explain(&topic.name, topic.partitions.len(), &known)
    }

    /// A topic as lists show it.
    pub(super) fn row(&self, topic: &TopicState, figures: &TopicFigures) -> TopicRow {
        let served = self.reader.broker.partitions().topic(&topic.name);
        let retention = served.map(|served| {
            let rules = served.rules();
            Retention {
                ms: u64::try_from(rules.log.retention_ms).ok(),
                bytes: u64::try_from(rules.log.retention_bytes).ok(),
                is_compacted: rules.log.compact,
                is_deleted: rules.log.delete,
            }
        });
        let partitions = topic.partitions.iter().zip(&figures.partitions);
        let offline = partitions.filter(|(known, reported)| is_offline(known, reported.as_ref()));
        // A node that is cut off may not know all brokers.
        let trusted = |idle: &Idle| {
            if self.is_cut_off() {
                Idle::default()
            } else {
                idle.clone()
            }
        };
        TopicRow {
            name: topic.name.clone(),
            is_internal: is_internal(&topic.name),
            partitions: topic.partitions.len(),
            offline: offline.count(),
            size: figures.size(),
            retention: retention
                .filter(|_| self.allows(Operation::DescribeConfigs, Resource::Topic(&topic.name))),
            traffic: figures.traffic.clone(),
            written: trusted(&figures.written),
            read: trusted(&figures.read),
        }
    }

    /// The rows of `topics`, internal ones last.
    pub(super) fn rows(&self, topics: &[TopicState], reports: &Reports) -> Vec<TopicRow> {
        let rows = topics.iter().zip(reports.topics(topics));
        let mut rows: Vec<_> = rows
            .filter(|(topic, _)| self.shows_topic(&topic.name))
            .map(|(topic, figures)| self.row(topic, &figures))
            .collect();
        rows.sort_by_key(|row| row.is_internal);
        rows
    }

    /// The partitions of `__consumer_offsets`.
    pub(super) fn shards(&self) -> Vec<PartitionState> {
        self.topic(OFFSETS_TOPIC).unwrap_or_default().partitions
    }

    /// Take the groups out of `reports`.
    pub(super) fn groups(&self, reports: &mut Reports) -> Groups {
        let mut groups = reports.take_groups(&self.shards());
        groups
            .known
            .retain(|it| self.allows(Operation::Describe, Resource::Group(&it.id)));
        groups
    }

    /// The second request: add the curves and ages of these rows, and renew those of groups. With `lag_in`, the ages are those in that topic.
    pub(super) fn add_details(
        &self,
        topics: &mut [TopicRow],
        groups: &mut [GroupStatus],
        lag_in: Option<&str>,
    ) {
        if topics.is_empty() && groups.is_empty() {
            return;
        }
        let mut reports = self.ask(&OttlaStatusRequest {
            curves_of: topics.iter().map(|row| row.name.clone()).collect(),
            detailed_groups: groups.iter().map(|row| row.id.clone()).collect(),
            lag_in: lag_in.map(str::to_owned),
            ..OttlaStatusRequest::default()
        });
        let detailed = self.groups(&mut reports).known.into_iter();
        let mut detailed: HashMap<_, _> = detailed.map(|it| (it.id.clone(), it)).collect();
        for row in groups.iter_mut() {
            if let Some(details) = detailed.remove(&row.id) {
                *row = details;
                row.offsets.retain(|it| self.shows_topic(&it.topic));
            }
        }
        missing_ends::add(&self.reader, &self.image, groups);
        let parts = reports.by_topic();
        for row in topics {
            let mut sum = Traffic::default();
            let parts = parts.get(row.name.as_str()).into_iter().flatten();
            (parts.filter_map(|(_, part)| part.traffic.as_ref())).for_each(|part| sum.add(part));
            if let Some(traffic) = &mut row.traffic {
                traffic.known.curve_in = sum.known.curve_in;
            }
        }
    }

    /// The ids of the brokers that are registered, and of those `with_replicas`.
    fn broker_ids(&self, with_replicas: impl Iterator<Item = i32>) -> Vec<i32> {
        let registered = self.image.cluster.brokers().map(|broker| broker.id().0);
        registered.chain(with_replicas).distinct()
    }
}

/// Whether a partition has no leader, or one that cannot serve it.
pub(super) fn is_offline(known: &PartitionState, reported: Option<&PartitionStatus>) -> bool {
    known.leader < 0 || reported.is_some_and(|reported| reported.is_offline)
}
