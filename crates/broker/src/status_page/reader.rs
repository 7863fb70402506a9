//! Reads from the broker what the pages show.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_storage::fs::Source;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::clients::ClientRow;
use super::group::{GroupDetails, Member, OffsetRow};
use super::groups::GroupRow;
use super::history::{History, SAMPLES, Samples};
use super::problems::{BrokerFacts, Directory, Expiry, Lagging, is_stuck};
use super::remote_tier::RemoteTier;
use super::table::ROWS;
use super::topic::{PartitionRow, Replicas, TopicDetails};
use super::topics::{Rates, Retention, TopicRow, by_name};
use crate::broker::Broker;
use crate::computation::sort::ColdSort;
use crate::computation::spawn;
use crate::coordinator::group::consumer_protocol::{self, TopicIndexes, decode_assignment};
use crate::coordinator::group::lag::{self, Lags, sample_group, sample_shards};
use crate::coordinator::group::message::{GroupRequest, GroupResponse, Origin};
use crate::coordinator::group::sample::GroupView;
use crate::network::connection_slots::ConnectionSlots;
use crate::partition::topic::Topic;
use crate::response_budget::ResponseBudget;
use crate::security::tls::SslContexts;
use crate::telemetry::disk::Space;

/// Maximum number of groups whose log is read to tell how long they are behind, when problems are looked for.
const MAX_STUCK: usize = 20;

/// Access to a running broker. All methods may block.
pub(super) struct Reader<'a> {
    pub(super) broker: &'a Broker,
    pub(super) runtime: &'a Handle,
    pub(super) connections: &'a ConnectionSlots,
    pub(super) certificates: &'a SslContexts,
    pub(super) history: &'a History,
}

impl Reader<'_> {
    fn now(&self) -> Timestamp {
        self.broker.now()
    }

    /// All topics by name, internal ones last.
    pub(super) fn topics(&self) -> Vec<TopicRow> {
        let topics = self.broker.partitions().topics();
        let samples = self.history.lock();
        let rows = topics.iter().map(|topic| topic_row(topic, &samples));
        let mut rows: Vec<_> = rows.collect();
        drop(samples);
        rows.cold_sort_by(by_name);
        rows
    }

    /// A topic with its partitions; `None` if it does not exist.
    pub(super) fn topic(&self, name: &str) -> Option<TopicDetails> {
        let topic = self.broker.partitions().topic(name)?;
        let image = self.broker.metadata().image();
        let registered = image.topics.get(topic.id);
        let open: HashMap<_, _> = (topic.partitions())
            .map(|partition| (partition.id.partition, partition))
            .collect();
        let partitions = (0..topic.partition_count()).map(|index| {
            let index = PartitionIndex(i32::try_from(index).unwrap_or(i32::MAX));
            let registration = registered.and_then(|topic| topic.partition(index));
            let partition = open.get(&index);
            let visible =
                partition.and_then(|known| known.visible_via(Source::Disk, self.now()).ok());
            let offsets = visible.map(|visible| visible.offsets);
            PartitionRow {
                index: index.0,
                is_offline: topic.is_unavailable(index),
                start: offsets.map(|offsets| offsets.log_start.0),
                end: offsets.map(|offsets| offsets.high_watermark.0),
                size: partition.map(|partition| partition.reader().size()),
                replicas: registration.map(|known| Replicas {
                    leader: known.leader.0,
                    all: known.replicas.iter().map(|replica| replica.0).collect(),
                    in_sync: known.isr.iter().map(|replica| replica.0).collect(),
                }),
            }
        });
        let configs = image.configs.topic(name);
        let row = topic_row(&topic, &self.history.lock());
        Some(TopicDetails {
            row,
            partitions: partitions.collect(),
            configs: configs.clone().into_iter().collect(),
            groups: self.groups_of(name),
        })
    }

    /// All groups by id, and whether all shards have responded.
    pub(super) fn groups(&self) -> (Vec<GroupRow>, bool) {
        let shards = spawn::block_on(self.runtime, sample_shards(self.broker.groups()));
        let is_complete = shards.iter().all(Option::is_some);
        let mut lags = Lags::new(self.broker.partitions());
        let groups = shards.into_iter().flatten().flat_map(|shard| shard.groups);
        let mut rows: Vec<_> = groups.map(|group| group_row(group, &mut lags)).collect();
        rows.cold_sort_by(|a, b| a.view.id.cmp(&b.view.id));
        (rows, is_complete)
    }

    /// The groups that have committed offsets in a topic, with their lag in it.
    fn groups_of(&self, topic: &str) -> Vec<GroupRow> {
        let shards = spawn::block_on(self.runtime, sample_shards(self.broker.groups()));
        let mut lags = Lags::new(self.broker.partitions());
        let groups = shards.into_iter().flatten().flat_map(|shard| shard.groups);
        let groups = groups.filter_map(|mut group| {
            group.offsets.retain(|(known, _, _)| &**known == topic);
            (!group.offsets.is_empty()).then(|| group_row(group, &mut lags))
        });
        let mut rows: Vec<_> = groups.collect();
        rows.cold_sort_by(|a, b| b.lag.cmp(&a.lag).then_with(|| a.view.id.cmp(&b.view.id)));
        rows.truncate(ROWS);
        rows.iter_mut()
            .for_each(|row| row.behind_ms = self.behind_ms(&row.view));
        rows
    }

    /// How long the oldest unread record of a group has waited, ms; `None` if unknown.
    pub(super) fn behind_ms(&self, group: &GroupView) -> Option<i64> {
        let (mut lags, now) = (Lags::new(self.broker.partitions()), self.now());
        let offsets = group.offsets.iter();
        let lags = offsets.filter_map(|(topic, index, at)| lags.of(topic, *index, *at));
        lags.filter_map(|lag| lag.age_ms(now)).max()
    }

    /// A group with its members and offsets; `None` if it does not exist.
    pub(super) fn group(&self, id: &str) -> Option<GroupDetails> {
        let view = spawn::block_on(self.runtime, sample_group(self.broker.groups(), id))?;
        let members = spawn::block_on(self.runtime, self.members(&view));
        let now = self.now();
        let mut lags = Lags::new(self.broker.partitions());
        let mut row = group_row(view, &mut lags);
        row.behind_ms = self.behind_ms(&row.view);
        let mut owners: HashMap<(Arc<str>, i32), usize> = HashMap::new();
        for (owner, member) in members.iter().enumerate() {
            for (topic, partitions) in &member.partitions {
                let topic: Arc<str> = topic.as_str().into();
                owners.extend(partitions.iter().map(|at| ((topic.clone(), *at), owner)));
            }
        }
        let offsets = row.view.offsets.iter().map(|(topic, index, committed)| {
            let lag = lags.of(topic, *index, *committed);
            OffsetRow {
                topic: Arc::clone(topic),
                partition: *index,
                committed: Some(committed.0),
                end: lag.as_ref().map(|lag| lag.end.0),
                lag: lag.as_ref().map(|lag| lag.lag.records),
                behind_ms: lag.and_then(|lag| lag.age_ms(now)),
                owner: owners.remove(&(topic.clone(), *index)),
            }
        });
        let mut offsets: Vec<_> = offsets.collect();
        // Partitions that are assigned but of which nothing is committed yet.
        offsets.extend(
            (owners.into_iter()).map(|((topic, partition), owner)| OffsetRow {
                end: (lags.of(&topic, partition, Offset(0))).map(|lag| lag.end.0),
                topic,
                partition,
                owner: Some(owner),
                ..OffsetRow::default()
            }),
        );
        offsets.cold_sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Some(GroupDetails {
            row,
            members,
            offsets,
        })
    }

    async fn members(&self, group: &GroupView) -> Vec<Member> {
        let (ids, budget) = (vec![Arc::clone(&group.id)], ResponseBudget::default());
        let request = match group.protocol {
            "consumer" => GroupRequest::ConsumerGroupDescribe(ids, budget),
            "share" => GroupRequest::ShareGroupDescribe(ids, budget),
            "streams" => GroupRequest::StreamsGroupDescribe(ids, budget),
            _ => {
                let origin = Origin {
                    version: 5,
                    client_id: "".into(),
                    client_host: "".into(),
                };
                GroupRequest::DescribeGroups(origin, ids, budget)
            }
        };
        let optional = |text: &Option<StrBytes>| text.as_ref().map(|text| text.to_string());
        let response = self.broker.groups().ask(&group.id, request);
        match tokio::time::timeout(lag::TIMEOUT, response).await {
            Ok(Ok(GroupResponse::ConsumerGroupDescribe(response))) => {
                let members = response.groups.iter().flat_map(|group| &group.members);
                let members = members.map(|member| Member {
                    id: member.member_id.to_string(),
                    instance: optional(&member.instance_id),
                    client_id: member.client_id.to_string(),
                    host: member.client_host.to_string(),
                    partitions: (member.assignment.topic_partitions.iter())
                        .map(|topic| (topic.topic_name.to_string(), topic.partitions.clone()))
                        .collect(),
                });
                members.collect()
            }
            Ok(Ok(GroupResponse::ShareGroupDescribe(response))) => {
                let members = response.groups.iter().flat_map(|group| &group.members);
                let members = members.map(|member| Member {
                    id: member.member_id.clone(),
                    instance: None,
                    client_id: member.client_id.clone(),
                    host: member.client_host.clone(),
                    partitions: (member.assignment.topic_partitions.iter())
                        .map(|topic| (topic.topic_name.clone(), topic.partitions.clone()))
                        .collect(),
                });
                members.collect()
            }
            Ok(Ok(GroupResponse::StreamsGroupDescribe(response))) => {
                let groups = response.groups.iter();
                let members = groups.flat_map(|group| {
                    group.members.iter().map(|member| {
                        let partitions = group.source_partitions(member).into_iter();
                        Member {
                            id: member.member_id.clone(),
                            instance: member.instance_id.clone(),
                            client_id: member.client_id.clone(),
                            host: member.client_host.clone(),
                            partitions: partitions
                                .map(|(topic, partitions)| (topic.to_owned(), partitions))
                                .collect(),
                        }
                    })
                });
                members.collect()
            }
            Ok(Ok(GroupResponse::DescribeGroups(response))) => {
                let groups = response.groups.iter();
                let members = groups.flat_map(|group| {
                    let is_consumer = *group.protocol_type == *consumer_protocol::PROTOCOL_TYPE;
                    group.members.iter().map(move |member| Member {
                        id: member.member_id.to_string(),
                        instance: optional(&member.group_instance_id),
                        client_id: member.client_id.to_string(),
                        host: member.client_host.to_string(),
                        partitions: match is_consumer {
                            true => assignment(&member.member_assignment),
                            false => Vec::new(),
                        },
                    })
                });
                members.collect()
            }
            _ => Vec::new(),
        }
    }

    /// The connected clients, those with the same name, address and listener together.
    pub(super) fn clients(&self) -> Vec<ClientRow> {
        let now = Instant::now();
        let mut clients: BTreeMap<_, ClientRow> = BTreeMap::new();
        for (listener, address, handle) in self.connections.connections() {
            let name = handle.client().cloned().unwrap_or_default();
            let idle = now.saturating_duration_since(handle.last_used());
            let age = now.saturating_duration_since(handle.opened());
            let address: IpAddr = address.to_canonical();
            let client = clients
                .entry((name.clone(), address, Arc::clone(&listener)))
                .or_insert_with(|| ClientRow {
                    id: name.id,
                    software: name.software,
                    address,
                    listener,
                    connections: 0,
                    idle,
                    age,
                });
            client.connections += 1;
            client.idle = client.idle.min(idle);
            client.age = client.age.max(age);
        }
        clients.into_values().collect()
    }

    /// The data directories.
    pub(super) fn directories(&self) -> Vec<Directory> {
        let directories = self.broker.partitions().dirs().states();
        let directories = directories.map(|(path, state)| Directory {
            path: path.display().to_string(),
            state,
            space: Space::of(path).ok().map(|space| (space.free, space.total)),
        });
        directories.collect()
    }

    /// The state from which problems are found.
    pub(super) fn facts(&self, groups: &[GroupRow]) -> BrokerFacts {
        let (partitions, health) = (self.broker.partitions(), &self.broker.telemetry().health);
        let failed = health.results().into_iter();
        let failed = failed.filter_map(|(name, verdict)| Some((name, verdict.err()?)));
        let now = self.now();
        let certificates = self.certificates.all().iter().flat_map(|listener| {
            let expiries = listener.expiries().into_iter();
            expiries.map(|(subject, expires)| Expiry {
                listener: listener.listener().to_owned(),
                subject,
                left_ms: expires.0 - now.0,
            })
        });
        // Not in the expression below, where the lock would be held until its end.
        let refusals = (self.history.lock()).refusals(self.broker.clock().monotonic());
        BrokerFacts {
            is_loaded: partitions.is_loaded(),
            findings: failed.chain(health.findings()).collect(),
            directories: self.directories(),
            with_lost_records: (partitions.dirs().with_lost_records())
                .map(|path| path.display().to_string())
                .collect(),
            under_replicated: self.under_replicated(),
            refusals,
            lagging: self.lagging(groups),
            certificates: certificates.collect(),
            unverified_claims: self.broker.config().unverified_claims(),
        }
    }

    /// The groups with lag that have no members, or have not caught up for a while.
    fn lagging(&self, groups: &[GroupRow]) -> Vec<Lagging> {
        let samples = self.history.lock();
        let is_stuck = |group: &&GroupRow| {
            let lags = samples.group(&group.view.id);
            lags.is_some_and(|lags| is_stuck(&lags.last(SAMPLES)))
        };
        let (deserted, served): (Vec<_>, Vec<_>) = (groups.iter())
            .filter(|group| group.lag > 0)
            .partition(|group| group.view.members == 0);
        let stuck = served.into_iter().filter(is_stuck).take(MAX_STUCK);
        let stuck: Vec<_> = stuck.collect();
        // The log is read without the lock.
        drop(samples);
        let stuck = stuck.into_iter();
        let stuck = stuck.map(|group| (group, self.behind_ms(&group.view)));
        let lagging = stuck.chain(deserted.into_iter().map(|group| (group, None)));
        let lagging = lagging.map(|(group, behind_ms)| Lagging {
            id: Arc::clone(&group.view.id),
            members: group.view.members,
            behind_ms,
        });
        lagging.collect()
    }

    /// The number of partitions led by this broker that lack replicas, and of those below `min.insync.replicas`.
    fn under_replicated(&self) -> (u64, u64) {
        let image = self.broker.metadata().image();
        if image.cluster.brokers().len() <= 1 {
            return (0, 0);
        }
        let node = self.broker.metadata().node_id();
        let (mut lacking, mut under_min) = (0, 0);
        for topic in self.broker.partitions().topics() {
            let min = topic.rules().min_in_sync_replicas;
            let registered = image.topics.get(topic.id).into_iter();
            for (_, partition) in registered.flat_map(|topic| topic.partitions()) {
                if partition.leader == node {
                    let (all, in_sync) = (partition.replicas.len(), partition.isr.len());
                    lacking += u64::from(in_sync < all);
                    under_min += u64::from((in_sync as u64) < min.min(all as u64));
                }
            }
        }
        (lacking, under_min)
    }

    /// The remote tier, if the broker has one.
    pub(super) fn remote_tier(&self) -> Option<RemoteTier> {
        RemoteTier::of(self.broker.partitions().tier()?)
    }

    /// All brokers of the cluster: node id, address, and whether they are active. Empty on a single node.
    pub(super) fn brokers(&self) -> Vec<(i32, String, bool)> {
        let image = self.broker.metadata().image();
        let brokers = image.cluster.brokers();
        if brokers.len() <= 1 {
            return Vec::new();
        }
        let brokers = brokers.map(|broker| {
            let endpoint = broker.record().end_points.first();
            let address = endpoint.map(|at| format!("{}:{}", at.host, at.port));
            (
                broker.id().0,
                address.unwrap_or_default(),
                broker.is_active(),
            )
        });
        brokers.collect()
    }
}

fn topic_row(topic: &Topic, samples: &Samples) -> TopicRow {
    let rules = topic.rules();
    let partitions = topic.partitions();
    TopicRow {
        name: Arc::clone(&topic.name),
        is_internal: topic.internal,
        partitions: topic.partition_count(),
        offline: topic.unavailable_count(),
        size: partitions.map(|partition| partition.reader().size()).sum(),
        retention: Retention {
            ms: u64::try_from(rules.log.retention_ms).ok(),
            bytes: u64::try_from(rules.log.retention_bytes).ok(),
            is_compacted: rules.log.compact,
            is_deleted: rules.log.delete,
        },
        rates: samples.topic(&topic.name).map(|flow| Rates {
            records_in: flow.records_in.recent(),
            bytes_in: flow.bytes_in.recent(),
            bytes_out: flow.bytes_out.recent(),
            lately: flow.bytes_in.sum() + flow.bytes_out.sum(),
        }),
    }
}

fn group_row(view: GroupView, lags: &mut Lags<'_>) -> GroupRow {
    let offsets = view.offsets.iter();
    let known = offsets.filter_map(|(topic, index, at)| lags.of(topic, *index, *at));
    let lag = known.map(|known| known.lag.records).sum();
    GroupRow {
        view,
        lag,
        behind_ms: None,
    }
}

fn assignment(bytes: &[u8]) -> Vec<TopicIndexes> {
    decode_assignment(bytes).map_or_else(Vec::new, |(topics, _)| topics)
}
