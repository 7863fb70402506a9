//! ShareFetch, versions 1-2: acquires records for a member of a share group, and acknowledges others (KIP-932).
//!
//! *Behaviour*: the records leave like those of a Fetch, as ranges of segment files between the pieces of the response.
//! The client gets whole batches, and a list of the records in them that it has acquired. The partitions are those of its
//! share session; the response lists those that are new in it, and those with records, errors or acknowledgements. A
//! request that finds nothing waits for an append, a released record, or `max_wait_ms`. A client that exceeds its quota
//! still receives the records, because they are locked for it, but is muted afterwards.
//!
//! *Versions*: v2 acquire mode (KIP-1206) and renewed locks (KIP-1222).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::share_partition::delayed_share_fetch::{FetchTarget, Fetched, ShareFetch};
use ottla_coordinator::share_partition::group_settings::ShareGroupSettings;
use ottla_coordinator::share_partition::share_partition_manager::Refusal;
use ottla_coordinator::share_partition::share_session::{
    FINAL_EPOCH, INITIAL_EPOCH, Member, SessionPartition,
};
use ottla_coordinator::share_partition::state::{Acquire, AcquireMode};
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::{Direction, invalid_request};
use ottla_node::request::RequestContext;
use ottla_node::request::response::Part;
use ottla_partition::Partition;
use ottla_partition::quota::QuotaKind;
use ottla_partition::topic::Topic;
use ottla_protocol::declared::share_fetch::{
    AcquiredRecords, PartitionData, ShareFetchRequest, ShareFetchResponse,
    ShareFetchableTopicResponse,
};
use ottla_protocol::ids::{PartitionIndex, TopicId};
use ottla_protocol::kafka_protocol::protocol::Request;
use ottla_protocol::{ResponseError, api as wire, share_fetch_frame};
use ottla_storage::read::FileRange;

use super::current_leader::CurrentLeaders;
use super::fetch::max_response_bytes;
use super::outcomes::{About, Outcomes, by_id};
use super::share_request::{Acknowledged, Acknowledger, refusal};
use super::{Api, Reply, ResponseFuture, share_request};

/// The entry in [`super::APIS`].
pub(super) const API: Api = Api {
    key: ShareFetchRequest::KEY,
    name: "ShareFetch",
    announced_min: 1,
    min: 1,
    max: 2,
    is_exempt: false,
    #[cfg(test)]
    list_errors: |version, bytes, errors| {
        super::testing::list_errors::<ShareFetchRequest>(version, bytes, errors, list_errors)
    },
    run: |broker, context, version, mut body| -> ResponseFuture<'_> {
        Box::pin(async move {
            let request = wire::decode_request::<ShareFetchRequest>(&mut body, version)?;
            let answer = fetch(broker, context, &request).await;
            let mut answer = answer.unwrap_or_else(|(error, message)| Answer {
                response: ShareFetchResponse {
                    error_code: error.code(),
                    error_message: Some(message),
                    ..Default::default()
                },
                records: Vec::new(),
            });
            answer.throttle(broker, context);
            let about = About::group(request.group_id.as_deref().unwrap_or_default());
            list_errors(
                &answer.response,
                &mut Outcomes::for_request(broker, context, (API.key, API.name), about),
            );
            let lens: Vec<u32> = answer.records.iter().map(|(len, _)| *len).collect();
            let id = context.correlation_id;
            let frame = share_fetch_frame::encode(id, version, &answer.response, &lens)?;
            let mut pieces = frame.pieces();
            let mut parts = Vec::with_capacity(2 * frame.piece_count());
            for (_, ranges) in answer.records.into_iter().filter(|(len, _)| *len > 0) {
                parts.extend(pieces.next().map(Part::Bytes));
                parts.extend(ranges.into_iter().map(Part::File));
            }
            parts.extend(pieces.map(Part::Bytes));
            Ok(Reply::Parts(parts))
        })
    },
};

/// A response and the batches to insert between its pieces.
struct Answer {
    response: ShareFetchResponse,
    /// One per partition of the response, in the same order: total size and file ranges.
    records: Vec<(u32, Vec<FileRange>)>,
}

impl Answer {
    /// Count the records towards the client's quotas, and set the time for which the client is muted.
    fn throttle(&mut self, broker: &Broker, context: &RequestContext<'_>) {
        let quotas = broker.quotas();
        context.throttle_time_ms(quotas);
        if let Some(limit) = context.limit(quotas, QuotaKind::Fetch) {
            let bytes: u64 = self.records.iter().map(|(len, _)| u64::from(*len)).sum();
            let ms = quotas.record(&limit, bytes as f64, quotas.now_ms());
            context.throttle.raise(QuotaKind::Fetch, ms);
        }
        self.response.throttle_time_ms = context.throttle.ms();
    }
}

fn list_errors(response: &ShareFetchResponse, errors: &mut Outcomes<'_>) {
    errors.add_with(response.error_code, &response.error_message);
    for topic in &response.responses {
        let id = by_id(topic.topic_id.0);
        for it in &topic.partitions {
            errors.partition(id, it.partition_index, it.error_code, &it.error_message);
            // As an entry of the partition, the success of one would end the streak of the other.
            errors.add_with(it.acknowledge_error_code, &it.acknowledge_error_message);
        }
    }
}

async fn fetch(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &ShareFetchRequest,
) -> Result<Answer, Refusal> {
    let (group, id) = (request.group_id.as_deref(), request.member_id.as_deref());
    let member = share_request::member(broker, context, group, id)?;
    check_renewal(request)?;
    let mut added = added_partitions(broker, &member, request);
    let partitions = session(broker, context, &member, request).await?;
    added.retain(|partition| partitions.binary_search(partition).is_ok());
    let shares = broker.share_partitions();
    let settings = shares.settings(&member.group);
    let acknowledger = Acknowledger {
        broker,
        context,
        member: &member,
        settings: &settings,
        may_renew: request.is_renew_ack,
    };
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions =
            partitions.filter(|partition| !partition.acknowledgement_batches.is_empty());
        let partitions = partitions.map(|partition| {
            (
                partition.partition_index,
                &*partition.acknowledgement_batches,
            )
        });
        (topic.topic_id, partitions.collect::<Vec<_>>())
    });
    let topics = topics.filter(|(_, partitions)| !partitions.is_empty());
    let acknowledged = acknowledger.apply(topics.collect());
    let records = acquire(broker, context, &member, &settings, request, &partitions);
    let (acknowledged, (topics, fetched)) = tokio::join!(acknowledged, records);
    if request.share_session_epoch == FINAL_EPOCH {
        shares.close_session(&member);
    }
    for ((id, _), (_, result)) in &fetched {
        if let (Some(Ok(topic)), Ok(records)) = (topics.get(id), result) {
            (broker.usage).count(context, topic, Direction::Out, records.len.into());
        }
    }
    let leaders = CurrentLeaders::new(broker.metadata(), context.connection);
    Ok(respond(
        &settings,
        &topics,
        leaders,
        added,
        acknowledged,
        fetched,
    ))
}

/// A request that renews locks must not fetch.
fn check_renewal(request: &ShareFetchRequest) -> Result<(), Refusal> {
    let zeros = [
        ("maxBytes", request.max_bytes),
        ("minBytes", request.min_bytes),
        ("maxRecords", request.max_records),
        ("maxWaitMs", request.max_wait_ms),
    ];
    let wrong = zeros.iter().filter(|(_, value)| *value != 0);
    let wrong: Vec<_> = wrong
        .map(|(name, _)| format!("{name} must be set to 0, "))
        .collect();
    match request.is_renew_ack && !wrong.is_empty() {
        true => {
            let message = format!("{}if isRenewAck is true.", wrong.concat());
            Err((ResponseError::InvalidRequest, message))
        }
        false => Ok(()),
    }
}

/// The partitions that the request names.
fn named_partitions(request: &ShareFetchRequest) -> Vec<SessionPartition> {
    let named = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| (topic.topic_id, partition.partition_index))
    });
    named.collect()
}

/// The partitions from which the request fetches for the first time in its session.
fn added_partitions(
    broker: &Broker,
    member: &Member,
    request: &ShareFetchRequest,
) -> Vec<SessionPartition> {
    if request.is_renew_ack {
        return Vec::new();
    }
    let named = named_partitions(request);
    if request.share_session_epoch == INITIAL_EPOCH {
        return named;
    }
    broker.share_partitions().sessions().lacking(member, named)
}

/// Open or continue the member's session. Returns the partitions to fetch from; none if the session ends.
async fn session(
    broker: &Broker,
    context: &RequestContext<'_>,
    member: &Member,
    request: &ShareFetchRequest,
) -> Result<Arc<Vec<SessionPartition>>, Refusal> {
    let shares = broker.share_partitions();
    let sessions = shares.sessions();
    let wanted = named_partitions(request);
    match request.share_session_epoch {
        FINAL_EPOCH if sessions.exists(member) => Ok(Arc::default()),
        FINAL_EPOCH => Err(refusal(ResponseError::ShareSessionNotFound)),
        INITIAL_EPOCH => {
            let topics = request.topics.iter();
            let mut partitions = topics.flat_map(|topic| &topic.partitions);
            if partitions.any(|partition| !partition.acknowledgement_batches.is_empty()) {
                let reason = "it acknowledges records in the request that opens a share session, so they are delivered again";
                return Err(refusal(invalid_request(reason)));
            }
            shares.close_outdated(&member.group).await;
            let connection = &context.connection.share_sessions;
            let connection = *connection.get_or_init(|| shares.new_connection());
            if let Ok(opened) = sessions.open(member, connection, wanted.clone()) {
                return Ok(opened);
            }
            // The client tries again at once, so that it must not be answered at once. Meanwhile a session may end, for
            // example because its connection has just been closed.
            wait(broker, context, context.max_wait(request.max_wait_ms)).await;
            sessions.open(member, connection, wanted).map_err(refusal)
        }
        epoch => {
            let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
                let partitions = topic.partitions.iter();
                partitions.map(|partition| (topic.topic_id, *partition))
            });
            let forgotten: Vec<SessionPartition> = forgotten.collect();
            let continued = sessions.next(member, epoch, &wanted, &forgotten);
            for partition in forgotten {
                if broker.partitions().topic_by_id(partition.0).is_none() {
                    shares.deleted(&member.key(partition));
                }
            }
            continued.map_err(refusal)
        }
    }
}

async fn wait(broker: &Broker, context: &RequestContext<'_>, time: Duration) {
    tokio::select! {
        () = tokio::time::sleep(time) => context.waited.add(time),
        () = broker.shutdown().requested() => {}
    }
}

/// The topics of a session.
type Topics = BTreeMap<TopicId, Result<Arc<Topic>, ResponseError>>;

/// Acquire records of the session's partitions.
async fn acquire(
    broker: &Broker,
    context: &RequestContext<'_>,
    member: &Member,
    settings: &ShareGroupSettings,
    request: &ShareFetchRequest,
    partitions: &[SessionPartition],
) -> (Topics, Vec<(SessionPartition, Fetched)>) {
    let mut topics = Topics::new();
    let max_bytes = max_response_bytes(broker, context, request.max_bytes);
    if request.is_renew_ack {
        return (topics, Vec::new());
    }
    for (id, _) in partitions {
        let find = || share_request::topic(broker, context, *id);
        topics.entry(*id).or_insert_with(find);
    }
    // Each request prefers another partition. The session's epoch also counts acknowledgements, which can alternate with
    // fetches.
    let first = (broker.share_partitions().sessions()).count_fetch(member);
    let (before, after) = partitions.split_at(first % partitions.len().max(1));
    let (mut targets, mut wanted, mut refused) = (Vec::new(), Vec::new(), Vec::new());
    for partition in after.iter().chain(before) {
        match find(&topics, *partition) {
            Ok(log) => {
                wanted.push(*partition);
                targets.push(FetchTarget {
                    key: member.key(*partition),
                    partition: log,
                });
            }
            Err(error) => refused.push((*partition, (0, Err(error)))),
        }
    }
    let fetch = ShareFetch {
        acquire: Acquire {
            member: Arc::clone(&member.id),
            mode: match request.share_acquire_mode {
                1 => AcquireMode::RecordLimit,
                _ => AcquireMode::BatchOptimized,
            },
            max_records: request.max_records.into(),
            batch_size: request.batch_size.max(1).into(),
        },
        settings: *settings,
        min_bytes: u64::try_from(request.min_bytes)
            .unwrap_or(0)
            .min(max_bytes.into()),
        max_bytes,
        max_wait: context.max_wait(request.max_wait_ms),
    };
    if targets.is_empty() || request.max_records <= 0 || max_bytes == 0 {
        return (topics, refused);
    }
    let (fetched, waited) = broker.share_partitions().fetch(&fetch, &targets).await;
    context.waited.add(waited);
    let fetched = fetched.into_iter();
    refused.extend(fetched.map(|fetched| (wanted[fetched.0], fetched)));
    (topics, refused)
}

fn find(topics: &Topics, (id, index): SessionPartition) -> Result<Arc<Partition>, ResponseError> {
    let topic = topics.get(&id).ok_or(ResponseError::UnknownTopicId)?;
    let topic = topic.as_ref().map_err(|error| *error)?;
    topic.partition(PartitionIndex(index)).map(Arc::clone)
}

/// The response, with the partitions in order.
fn respond(
    settings: &ShareGroupSettings,
    topics: &Topics,
    mut leaders: CurrentLeaders<'_>,
    added: Vec<SessionPartition>,
    acknowledged: Vec<Acknowledged>,
    fetched: Vec<(SessionPartition, Fetched)>,
) -> Answer {
    let mut partitions: BTreeMap<SessionPartition, (PartitionData, u32, Vec<FileRange>)> = added
        .into_iter()
        .map(|partition| (partition, Default::default()))
        .collect();
    for (partition, result) in acknowledged {
        let (data, ..) = partitions.entry(partition).or_default();
        if let Err((error, message)) = result {
            data.acknowledge_error_code = error.code();
            data.acknowledge_error_message = Some(message);
        }
    }
    let mut traffic: BTreeMap<TopicId, (u64, u64)> = BTreeMap::new();
    for (partition, (_, result)) in fetched {
        let (data, len, ranges) = partitions.entry(partition).or_default();
        let (bytes, failures) = traffic.entry(partition.0).or_default();
        match result {
            Ok(records) => {
                let acquired = records.acquired.iter().map(|found| AcquiredRecords {
                    first_offset: found.first,
                    last_offset: found.last,
                    delivery_count: found.deliveries,
                });
                data.acquired_records = acquired.collect();
                (*len, *ranges) = (records.len, records.ranges);
                *bytes += u64::from(records.len);
            }
            Err(error) => {
                let (error, message) = refusal(error);
                data.error_code = error.code();
                data.error_message = Some(message);
                *failures += 1;
            }
        }
    }
    for (id, topic) in topics {
        if let Ok(topic) = topic {
            let (bytes, failures) = traffic.get(id).copied().unwrap_or_default();
            topic.counters.share_fetched(bytes, failures);
        }
    }
    let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
    let mut records = Vec::with_capacity(partitions.len());
    for ((topic_id, partition_index), (mut data, len, ranges)) in partitions {
        data.partition_index = partition_index;
        if let Some(leader) = leaders.for_error(data.error_code, (topic_id, ""), partition_index) {
            data.current_leader = leader.into();
        }
        records.push((len, ranges));
        match responses
            .last_mut()
            .filter(|topic| topic.topic_id == topic_id)
        {
            Some(topic) => topic.partitions.push(data),
            None => responses.push(ShareFetchableTopicResponse {
                topic_id,
                partitions: vec![data],
            }),
        }
    }
    let lock_ms = settings.limits.lock_duration.as_millis();
    Answer {
        response: ShareFetchResponse {
            acquisition_lock_timeout_ms: i32::try_from(lock_ms).unwrap_or(i32::MAX),
            responses,
            node_endpoints: leaders.into_endpoints(),
            ..Default::default()
        },
        records,
    }
}
