//! Gives each mirror partition that this broker leads to the fetcher for its leader at the source. It also stores what
//! the fetchers have found out: log start offsets, and which partitions have diverged or are in their first copy.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::is_unknown;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::LeaderEpoch;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::{BrokerId, MetadataResponse};
use ottla_runtime::computation::spawn;
use tokio::sync::watch;

use super::dependencies::Dependencies;
use super::fetcher::{Assigned, PERIOD};
use super::fetcher_task::FetcherId;
use super::progress::{LedPartition, Stop};
use super::source::Source;
use super::sync::topics::store_partition_lists;
use super::{catch_up, fetcher_task};

/// The source's metadata is at most this old.
const MAX_AGE: Duration = Duration::from_secs(5);
/// After errors it is asked for this often.
const MIN_AGE: Duration = Duration::from_millis(500);
/// How long an update of the routes waits for the controller.
const CONTROLLER_LIMIT: Duration = Duration::from_secs(2);

/// The led partitions of one topic; never empty.
type LedTopic = Vec<Arc<LedPartition>>;

/// The source's metadata.
#[derive(Default)]
struct Layout {
    cluster_id: Arc<str>,
    topics: HashMap<String, MetadataResponseTopic>,
}

impl Layout {
    fn from_metadata(metadata: MetadataResponse) -> Self {
        let topics = metadata.topics.into_iter().map(|mut topic| {
            topic.partitions.sort_by_key(|it| it.partition_index);
            (topic.name.take().unwrap_or_default().to_string(), topic)
        });
        Self {
            cluster_id: metadata.cluster_id.as_deref().unwrap_or_default().into(),
            topics: topics.collect(),
        }
    }

    /// The partitions that can be fetched, with their leaders. The others are told why they cannot.
    fn route(&self, partitions: &LedTopic) -> Vec<(BrokerId, Assigned)> {
        let origin = &partitions[0].origin;
        let Some(topic) = self.topics.get(&partitions[0].partition.id.topic) else {
            return Vec::new();
        };
        let stop = match topic.error_code {
            _ if *self.cluster_id != origin.cluster_id => Some(Stop::OtherCluster {
                found: self.cluster_id.to_string(),
                expected: origin.cluster_id.clone(),
            }),
            0 if !origin.is_topic(topic.topic_id) => Some(if topic.topic_id.is_nil() {
                Stop::NoTopicId
            } else {
                Stop::OtherTopic
            }),
            code => is_unknown(code).then_some(Stop::Deleted),
        };
        let routed = partitions.iter().filter_map(|led| {
            let found = topic
                .partitions
                .binary_search_by_key(&led.partition.id.partition.0, |it| it.partition_index);
            match (
                &stop,
                ResponseError::try_from_code(topic.error_code),
                found.map(|at| &topic.partitions[at]),
            ) {
                (Some(stop), ..) => led.stop(stop.clone()),
                (_, Some(error), _) => {
                    led.wait(&format!("the source answers with the error {error:?}"))
                }
                (.., Err(_)) => led.stop(Stop::Deleted),
                (.., Ok(found)) if found.leader_id.0 < 0 => {
                    led.wait("the partition has no leader at the source")
                }
                (.., Ok(found)) => {
                    return Some((
                        found.leader_id,
                        Assigned {
                            led: Arc::clone(led),
                            source_id: topic.topic_id,
                            source_epoch: LeaderEpoch(found.leader_epoch),
                        },
                    ));
                }
            }
            None
        });
        routed.collect()
    }
}

struct Router {
    broker: Arc<Dependencies>,
    source: Arc<Source>,
    layout: Layout,
    asked_at: Duration,
    fetchers: HashMap<FetcherId, watch::Sender<Vec<Assigned>>>,
}

pub(super) async fn run(broker: Arc<Dependencies>, source: Arc<Source>) {
    let mut router = Router {
        broker,
        source,
        layout: Layout::default(),
        asked_at: Duration::ZERO,
        fetchers: HashMap::new(),
    };
    loop {
        router.update_routes().await;
        tokio::time::sleep(PERIOD).await;
    }
}

impl Router {
    async fn update_routes(&mut self) {
        let broker = Arc::clone(&self.broker);
        let source = Arc::clone(&self.source);
        let busy = self.broker.shutdown.busy();
        let found = spawn::blocking(move || {
            let _busy = busy;
            let (topics, changed) = find_led(&broker, &source);
            follow_log_starts(&broker, &topics);
            (topics, changed)
        });
        let Ok((topics, changed)) = found.await else {
            return;
        };
        // Metadata from before a mirror or partition was created would stop it.
        changed
            .iter()
            .for_each(|name| drop(self.layout.topics.remove(&**name)));
        let age = self.broker.clock.monotonic().saturating_sub(self.asked_at);
        if !topics.is_empty()
            && (!changed.is_empty()
                || age >= MAX_AGE
                || age >= MIN_AGE && self.source.take_refresh_request())
        {
            self.look_up(&topics).await;
        }
        self.assign(&topics);
        let _or_next_time = tokio::time::timeout(
            CONTROLLER_LIMIT,
            store_partition_lists(&self.broker, &self.source.name, &topics),
        )
        .await;
    }

    async fn look_up(&mut self, topics: &[LedTopic]) {
        let names: Vec<_> = topics
            .iter()
            .map(|led| led[0].partition.id.topic.clone())
            .collect();
        match self.source.metadata(Some(&names)).await {
            Ok((_, metadata)) => self.layout = Layout::from_metadata(metadata),
            Err(error) => {
                let reason = self.source.failed(&error, self.broker.clock.now());
                // The fetchers of the other topics go on while their leaders answer.
                let unknown = names
                    .iter()
                    .zip(topics)
                    .filter(|(name, _)| !self.layout.topics.contains_key(*name));
                unknown
                    .flat_map(|(_, led)| led)
                    .for_each(|led| led.wait(&reason));
            }
        }
        self.asked_at = self.broker.clock.monotonic();
    }

    fn assign(&mut self, topics: &[LedTopic]) {
        let mut wanted = HashMap::<_, Vec<Assigned>>::new();
        let mut behind = BTreeMap::<_, Vec<Assigned>>::new();
        for topic in topics {
            let routed = self.layout.route(topic);
            if routed.len() < topic.len() {
                self.source.request_metadata_refresh();
            }
            for (leader, assigned) in routed {
                let is_live = assigned.led.progress().is_live;
                let partitions = if is_live {
                    wanted.entry((leader, true, 0)).or_default()
                } else {
                    behind.entry(leader).or_default()
                };
                partitions.push(assigned);
            }
        }
        let counts = Vec::from_iter(behind.values().map(Vec::len));
        let connections = catch_up::deal(&counts, self.source.rate_limit.catch_up_connections());
        for ((leader, partitions), connections) in behind.into_iter().zip(connections) {
            let numbers = catch_up::spread(&self.numbers_of(leader, &partitions), connections);
            for (assigned, number) in partitions.into_iter().zip(numbers) {
                let partitions = wanted.entry((leader, false, number)).or_default();
                partitions.push(assigned);
            }
        }
        let mut running = std::mem::take(&mut self.fetchers);
        for ((leader, is_live, number), partitions) in wanted {
            let id = FetcherId {
                cluster_id: Arc::clone(&self.layout.cluster_id),
                leader,
                is_live,
                number,
            };
            let fetcher = match running.remove(&id).filter(|it| !it.is_closed()) {
                Some(fetcher) if *fetcher.borrow() == partitions => fetcher,
                Some(fetcher) => {
                    fetcher.send_replace(partitions);
                    fetcher
                }
                None => fetcher_task::start(&self.broker, &self.source, id.clone(), partitions),
            };
            self.fetchers.insert(id, fetcher);
        }
    }

    /// For each partition, the number of the fetcher with which it already catches up with `leader`.
    fn numbers_of(&self, leader: BrokerId, partitions: &[Assigned]) -> Vec<Option<usize>> {
        let key = |it: &Assigned| (it.led.partition.topic_id, it.led.partition.id.partition);
        let mut numbers = HashMap::new();
        for (id, fetcher) in &self.fetchers {
            if id.leader == leader && !id.is_live {
                numbers.extend(fetcher.borrow().iter().map(|it| (key(it), id.number)));
            }
        }
        let number = |it| numbers.get(&key(it)).copied();
        partitions.iter().map(number).collect()
    }
}

/// The partitions that this broker leads now, and the names of the topics in which some of them are new.
fn find_led(broker: &Dependencies, source: &Source) -> (Vec<LedTopic>, Vec<Arc<str>>) {
    let known = source.led.load_full();
    let mut topics = Vec::new();
    let mut changed = Vec::new();
    for (topic, mirror) in broker
        .mirrors()
        .filter(|(_, mirror)| mirror.source == source.name)
    {
        let led = topic
            .partitions()
            .filter(|it| it.assignment().is_leader())
            .map(
                |partition| match known.get(&(topic.id, partition.id.partition)) {
                    Some(led) if led.is_current(partition, &mirror) => Arc::clone(led),
                    _ => {
                        changed.push(Arc::clone(&topic.name));
                        Arc::new(LedPartition::new(
                            partition,
                            &mirror,
                            &topic.counters,
                            broker.clock.now(),
                        ))
                    }
                },
            );
        topics.extend(Some(led.collect::<LedTopic>()).filter(|led| !led.is_empty()));
    }
    if !changed.is_empty() || known.len() != topics.iter().map(Vec::len).sum::<usize>() {
        let by_key = topics.iter().flatten().map(|led| {
            (
                (led.partition.topic_id, led.partition.id.partition),
                Arc::clone(led),
            )
        });
        source.led.store(Arc::new(by_key.collect()));
    }
    (topics, changed)
}

fn follow_log_starts(broker: &Dependencies, topics: &[LedTopic]) {
    let moved = topics.iter().flatten().filter(|led| {
        let start = led.progress().start;
        start > led.partition.reader().log_start_offset()
            && led.partition.follow_log_start(start, led.leader_epoch)
    });
    let logs: Vec<_> = moved.map(|led| Arc::clone(led.partition.log())).collect();
    if !logs.is_empty()
        && let Err(error) = broker.partitions.logs().release(&logs)
    {
        ottla_runtime::error!(%error, "cannot checkpoint the log start offsets of mirrors");
    }
}
