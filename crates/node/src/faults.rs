//! Faults on demand, for `ottla serve --ephemeral --faults`.
//!
//! The rules are in the process that has started the nodes (`cli/local_cluster.rs`), so that they count across a
//! cluster and outlast a node. A node asks that process twice about each request that could meet a fault: before it
//! does the work, and before it sends the response.
//!
//! A fault changes real state, so that clients recover from it as they would in production. A refused batch is not
//! stored, an evicted member has left its group, and a fenced producer has a successor.

use std::os::fd::{BorrowedFd, OwnedFd};
use std::sync::Mutex;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_coordinator::transaction::message::Producer;
use ottla_coordinator::transaction::state::TransactionState;
use ottla_partition::Produced;
use ottla_partition::topic::Topic;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, PartitionIndex};
use ottla_runtime::computation::relay;
use ottla_storage::lock::lock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::broker::Broker;
use crate::request::RequestContext;
use crate::request::response::{Reply, RequestError};
use candidate::{Candidate, On, Place, Stage};
use rule::Action;

pub(crate) mod candidate;
mod effects;
pub mod link;
pub mod named;
pub mod rule;
pub mod rules;

pub use link::are_on;

tokio::task_local! {
    /// The request of a client that is being handled. The requests of nodes have none, and so meet no fault.
    static CURRENT: Current;
}

struct Current {
    client: String,
    socket: Option<OwnedFd>,
    /// The work that has succeeded, whose response can be lost or held.
    done: Mutex<Option<Candidate>>,
}

impl Current {
    /// Whether the client has closed its connection, even if further requests of it are still unread.
    fn has_left(&self) -> bool {
        #[cfg(target_os = "linux")]
        let closed = PollFlags::RDHUP;
        #[cfg(not(target_os = "linux"))]
        let closed = PollFlags::HUP;
        self.socket.as_ref().is_some_and(|socket| {
            poll(
                &mut [PollFd::new(socket, closed)],
                Some(&Timespec::default()),
            ) == Ok(1)
        })
    }
}

/// Handle a request with `handler`. `None` if its response is lost, and the connection has to be closed.
pub async fn answer(
    broker: &Broker,
    context: &RequestContext<'_>,
    socket: BorrowedFd<'_>,
    handler: impl Future<Output = Result<Reply, RequestError>>,
) -> Result<Option<Reply>, RequestError> {
    if context.throttle.is_of_node() {
        return handler.await.map(Some);
    }
    let current = Current {
        client: context.client_id.as_deref().unwrap_or_default().to_owned(),
        socket: socket.try_clone_to_owned().ok(),
        done: Mutex::new(None),
    };
    let handled = async { (handler.await, CURRENT.with(|it| lock(&it.done).take())) };
    let (reply, done) = CURRENT.scope(current, handled).await;
    let reply = match reply? {
        Reply::None => return Ok(Some(Reply::None)),
        // The records are committed before their response is lost or held.
        Reply::Deferred(pending) => {
            pending.wait().done().await;
            relay::return_to_runtime().await;
            Reply::Bytes(pending.finish(context.connection)?)
        }
        reply => reply,
    };
    let Some(done) = done else {
        return Ok(Some(reply));
    };
    // The answer to this question is late for as long as the response is held.
    tokio::select! {
        order = link::ask(&done) => Ok(order.is_none_or(|it| it.action != Action::LoseResponse).then_some(reply)),
        () = broker.shutdown().requested() => Ok(None),
    }
}

/// Append a producer's batch with `append`, unless it is refused.
pub async fn produce<P, E: From<ResponseError>>(
    topic: &Topic,
    partition: i32,
    append: impl FnOnce() -> Result<(P, Produced), E>,
) -> Result<(P, Produced), E> {
    let is_leader = topic.partition(PartitionIndex(partition)).is_ok();
    let places = vec![Place::new(&topic.name, partition, None)];
    let Some(mut batch) = candidate(On::Produce, places).filter(|_| is_leader) else {
        return append();
    };
    before(&batch, async { false }).await?;
    let appended = append()?;
    batch.places[0].offset = Some(appended.1.info.base_offset.0);
    note_done(batch);
    Ok(appended)
}

/// Whether a consumer may get the records that were read for it.
pub async fn fetch(topic: &str, partition: i32, from: Offset) -> Result<(), ResponseError> {
    // The last fetch of a consumer that was closed still waits for records. No application would notice its fault.
    if let Some(read) = candidate(On::Fetch, vec![Place::new(topic, partition, Some(from.0))])
        && !CURRENT.with(Current::has_left)
    {
        before(&read, async { false }).await?;
        note_done(read);
    }
    Ok(())
}

/// Send a request to the coordinator of `group`. Commits can meet a fault, also those within a transaction.
pub async fn ask_group(
    broker: &Broker,
    group: &str,
    request: GroupRequest,
) -> Result<GroupResponse, ResponseError> {
    // Both kinds of commits have these fields, in types of their own.
    macro_rules! partitions {
        ($message:expr) => {
            ($message.topics.iter())
                .flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)))
        };
    }
    macro_rules! member_and_places {
        ($request:expr) => {{
            let places = partitions!($request).map(|(topic, it)| {
                Place::new(topic, it.partition_index, Some(it.committed_offset))
            });
            ($request.member_id.to_string(), places.collect())
        }};
    }
    let groups = broker.groups();
    let (member, places) = match &request {
        GroupRequest::OffsetCommit(_, request) => member_and_places!(request),
        GroupRequest::TxnOffsetCommit(_, request) => member_and_places!(request),
        _ => return groups.ask(group, request).await,
    };
    let coordinator = groups.coordinator_of(&broker.metadata().image(), group);
    let is_coordinator = coordinator == Some(broker.config().node_id());
    let Some(mut commit) = candidate(On::Commit, places).filter(|_| is_coordinator) else {
        return groups.ask(group, request).await;
    };
    commit.group = Some(group.to_owned());
    commit.has_owner = !member.is_empty();
    before(&commit, effects::evict(broker, group, &member)).await?;
    let response = groups.ask(group, request).await?;
    let is_stored = match &response {
        GroupResponse::OffsetCommit(it) => partitions!(it).any(|(_, it)| it.error_code == 0),
        GroupResponse::TxnOffsetCommit(it) => partitions!(it).any(|(_, it)| it.error_code == 0),
        _ => false,
    };
    if is_stored {
        note_done(commit);
    }
    Ok(response)
}

/// End the transaction of `producer` with `end`. Only a transaction that is still open can meet a fault.
pub async fn end_transaction<T>(
    broker: &Broker,
    producer: Producer,
    end: impl Future<Output = Result<T, ResponseError>>,
) -> Result<T, ResponseError> {
    let id = producer.transactional_id;
    let described = broker.transactions().describe(id.clone()).await?;
    let Some(open) = described.filter(|it| {
        (it.producer_id, it.producer_epoch, it.state)
            == (producer.id, producer.epoch, TransactionState::Ongoing)
    }) else {
        return end.await;
    };
    let places = (open.partitions.iter())
        .flat_map(|(topic, partitions)| partitions.iter().map(|it| Place::new(topic, *it, None)));
    let Some(mut transaction) = candidate(On::EndTransaction, places.collect()) else {
        return end.await;
    };
    transaction.has_owner = true;
    before(&transaction, effects::fence(broker, id, open.timeout_ms)).await?;
    let ended = end.await?;
    note_done(transaction);
    Ok(ended)
}

/// `None` unless a client has sent the current request.
fn candidate(on: On, places: Vec<Place>) -> Option<Candidate> {
    Some(Candidate {
        on,
        stage: Stage::Request,
        client: CURRENT.try_with(|it| it.client.clone()).ok()?,
        group: None,
        has_owner: false,
        places,
    })
}

/// Apply the fault that a request meets before its work, if any. `remove` evicts or fences its sender, and returns
/// whether that has worked.
async fn before(
    candidate: &Candidate,
    remove: impl Future<Output = bool>,
) -> Result<(), ResponseError> {
    let Some(order) = link::ask(candidate).await else {
        return Ok(());
    };
    if let Some(error) = order.error {
        return Err(error);
    }
    if !remove.await {
        link::missed(order.rule);
    }
    Ok(())
}

fn note_done(mut work: Candidate) {
    work.stage = Stage::Response;
    CURRENT.with(|current| match &mut *lock(&current.done) {
        Some(earlier) => earlier.places.append(&mut work.places),
        none => *none = Some(work),
    });
}
