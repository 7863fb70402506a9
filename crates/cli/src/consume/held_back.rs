//! Finds the open transactions that hide the rest of a partition. Otherwise a search or a copy would look complete.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::unfold;
use ottla_client::{Client, ClientError, OffsetQuery, OffsetSpec, Selection};
use ottla_protocol::ids::{Offset, TopicPartition};
use ottla_telemetry::events::words::counted;
use ottla_telemetry::problem::named;
use ottla_text::first_of;
use tokio::time::{sleep, timeout};

use crate::transaction::transactions;

/// Time between two looks at the partitions that are followed. A transaction that is seen twice is reported.
const PERIOD: Duration = Duration::from_secs(5);
/// How long a command that does not follow waits for transactions to end, and how often it looks.
const END_LIMIT: Duration = Duration::from_secs(5);
const END_POLL: Duration = Duration::from_millis(50);
/// How long the coordinators may take to name the transactions.
const NAMING_LIMIT: Duration = Duration::from_secs(3);
/// Number of partitions and of transactions that a notice names.
const NAMED: usize = 5;

/// The last stable offset and the high watermark of the partitions in which they differ.
pub(super) type HeldBack = BTreeMap<TopicPartition, (Offset, Offset)>;

/// Offsets by partition, as the leaders tell them.
pub(super) type Ends = BTreeMap<TopicPartition, Option<Offset>>;

/// The high watermarks. Ask for them before the last stable offsets, so that only a transaction can make those lower.
pub(super) async fn high_watermarks(
    client: &Client,
    partitions: &Selection,
) -> Result<Ends, ClientError> {
    let query = OffsetQuery::new(OffsetSpec::Latest, false);
    client.offsets_in(partitions, query).await
}

/// The partitions whose last stable offset is below their high watermark.
pub(super) fn compare(
    stable: impl Iterator<Item = (TopicPartition, Offset)>,
    high: &Ends,
) -> HeldBack {
    let held = stable.filter_map(|(partition, stable)| {
        let high = (*high.get(&partition)?).filter(|high| *high > stable)?;
        Some((partition, (stable, high)))
    });
    held.collect()
}

/// Waits briefly until the transactions in `held` have ended. Those that have begun since do not matter.
pub(super) async fn wait_for_end(client: &Client, held: &HeldBack) -> Result<(), ClientError> {
    let partitions = Selection::from_partitions(held.keys().cloned().collect());
    let ended = async {
        loop {
            let query = OffsetQuery::new(OffsetSpec::Latest, true);
            let stable = client.offsets_in(&partitions, query).await?;
            if held
                .iter()
                .all(|(id, (_, high))| stable.get(id) >= Some(&Some(*high)))
            {
                return Ok(());
            }
            sleep(END_POLL).await;
        }
    };
    timeout(END_LIMIT, ended).await.unwrap_or(Ok(()))
}

/// A notice whenever a transaction has held some of `partitions` back for a while.
pub(super) fn watch(client: &Client, partitions: Selection) -> impl Stream<Item = String> {
    let look = async move |partitions: &Selection| {
        let high = high_watermarks(client, partitions).await.ok()?;
        let query = OffsetQuery::new(OffsetSpec::Latest, true);
        let stable = client.offsets_in(partitions, query).await.ok()?;
        Some(compare(
            stable.into_iter().filter_map(|(id, at)| Some((id, at?))),
            &high,
        ))
    };
    let state = (partitions, HeldBack::new(), HeldBack::new());
    unfold(state, move |(partitions, mut last, mut told)| async move {
        loop {
            let now = look(&partitions).await.unwrap_or_default();
            let has = |all: &HeldBack, id, at: Offset| all.get(id).is_some_and(|it| it.0 == at);
            let lasting = now
                .iter()
                .filter(|(id, it)| has(&last, id, it.0) && !has(&told, id, it.0));
            let lasting: HeldBack = lasting
                .map(|(id, offsets)| (id.clone(), *offsets))
                .collect();
            last = now;
            if !lasting.is_empty() {
                let text = notice(client, &lasting).await;
                told.extend(lasting);
                return Some((format!("waiting: {text}"), (partitions, last, told)));
            }
            sleep(PERIOD).await;
        }
    })
}

/// What is held back, and by whom.
pub(super) async fn notice(client: &Client, held: &HeldBack) -> String {
    let places = held.iter().map(|(partition, (stable, high))| {
        let offsets = counted(usize::try_from(high.0 - stable.0).unwrap_or(0), "offset");
        format!("{offsets} of {partition} from {stable} on")
    });
    // The user may not be allowed to see the transactions, and a short one has ended by now.
    let open = timeout(NAMING_LIMIT, transactions(client, false)).await;
    let open = open.ok().and_then(Result::ok).unwrap_or_default();
    let holding = open.iter().filter(|(_, (_, state))| {
        state.topics.iter().any(|topic| {
            let is_in = |id: &TopicPartition| {
                *id.topic == *topic.topic.0 && topic.partitions.contains(&id.partition.0)
            };
            held.keys().any(is_in)
        })
    });
    let holding = holding
        .map(|(id, (_, state))| format!("{} of producer id {}", named(id), state.producer_id.0));
    let names = match first_of(&Vec::from_iter(holding), NAMED) {
        names if names.is_empty() => names,
        names => format!(" ({names})"),
    };
    format!(
        "an open transaction{names} holds back {}. --uncommitted reads past it, and `ottla transaction list` shows it",
        first_of(&Vec::from_iter(places), NAMED)
    )
}
