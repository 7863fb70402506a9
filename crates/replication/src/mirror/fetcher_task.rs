//! Runs a [`Fetcher`] over a connection to a broker of the source. The next request is under way while the records of the
//! last one are committed.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::mirror::source_topic::describe_if_offered;
use ottla_client::{ClientError, Connection, OffsetQuery, OffsetSpec, configs};
use ottla_partition::pending_commits::PendingCommits;
use ottla_protocol::ids::Offset;
use ottla_protocol::messages::{BrokerId, FetchResponse};
use ottla_runtime::computation::in_order::InOrder;
use ottla_runtime::computation::spawn;
use tokio::sync::watch;
use tokio::time::sleep;

use super::dependencies::Dependencies;
use super::fetcher::{Assigned, Fetcher, Handled, PERIOD};
use super::progress::LedPartition;
use super::source::Source;

/// The pause after a connection has failed.
const BACKOFF: Duration = Duration::from_secs(1);
/// How long the copy waits for followers. Without this wait, they would fall out of the ISR while a mirror catches up.
const COMMIT_LIMIT: Duration = Duration::from_secs(5);
/// The longest `throttle_time_ms` that is obeyed.
const MAX_THROTTLE_MS: i32 = 300_000;
/// Later versions of ListOffsets have nothing that is needed here.
const LIST_OFFSETS: i16 = 6;

/// Identifies a fetcher. Partitions that catch up have their own, so that slow reads of old records do not delay new ones.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct FetcherId {
    pub(super) cluster_id: Arc<str>,
    pub(super) leader: BrokerId,
    pub(super) is_live: bool,
    /// Tells apart the fetchers that catch up with one leader.
    pub(super) number: usize,
}

struct FetcherTask {
    broker: Arc<Dependencies>,
    source: Arc<Source>,
    id: FetcherId,
    connection: Option<Connection>,
    uncommitted: PendingCommits<()>,
    /// The wait that the source has asked for, or the backoff after an error.
    pause: Duration,
    asked_at: Duration,
    /// Whether the connection or the partitions have changed since the last request.
    is_renewed: bool,
}

/// Starts a fetcher, which runs until the returned sender of its partitions is dropped.
pub(super) fn start(
    broker: &Arc<Dependencies>,
    source: &Arc<Source>,
    id: FetcherId,
    partitions: Vec<Assigned>,
) -> watch::Sender<Vec<Assigned>> {
    let (sender, mut assigned) = watch::channel(partitions);
    assigned.mark_changed();
    let task = FetcherTask {
        broker: Arc::clone(broker),
        source: Arc::clone(source),
        id,
        connection: None,
        uncommitted: PendingCommits::default(),
        pause: Duration::ZERO,
        asked_at: Duration::ZERO,
        is_renewed: true,
    };
    let busy = broker.shutdown.busy();
    spawn::task(async move {
        task.run(assigned).await;
        drop(busy);
    });
    sender
}

impl FetcherTask {
    async fn run(mut self, mut assigned: watch::Receiver<Vec<Assigned>>) {
        let mut fetcher = Fetcher::new(
            Arc::clone(&self.broker.clock),
            self.source.settings.follows_log_start,
        );
        let mut until_dropped = assigned.clone();
        while let Ok(has_changed) = assigned.has_changed() {
            if has_changed {
                self.is_renewed = true;
                fetcher.assign(&assigned.borrow_and_update());
            }
            let fetched = tokio::select! {
                fetched = self.fetch(&mut fetcher) => fetched,
                _ = until_dropped.wait_for(|_| false) => return,
            };
            let outcome = match fetched {
                Ok(None) => continue,
                Ok(Some(response)) => {
                    // The router replaces a fetcher that has panicked.
                    let Ok((handled, returned)) =
                        spawn::blocking(move || (handle(&mut fetcher, &response), fetcher)).await
                    else {
                        return;
                    };
                    fetcher = returned;
                    handled
                }
                Err(error) => Err(error),
            };
            match outcome {
                Ok(handled) => self.account(handled),
                Err(error) => {
                    (self.connection, self.pause) = (None, BACKOFF);
                    let reason = self.source.failed(&error, self.broker.clock.now());
                    // Partitions that another fetcher has taken over are not waiting.
                    fetcher.assign(&assigned.borrow_and_update());
                    fetcher.wait(&reason);
                }
            }
        }
    }

    fn account(&mut self, handled: Handled) {
        self.source
            .rate_limit
            .record(handled.bytes, self.id.is_live, self.asked_at);
        if handled.has_errors {
            self.source.request_metadata_refresh();
        }
        self.uncommitted = handled.commits;
    }

    /// `None` if there was nothing to ask for.
    async fn fetch(&mut self, fetcher: &mut Fetcher) -> Result<Option<FetchResponse>, ClientError> {
        let limit = &self.source.rate_limit;
        let pause = std::mem::take(&mut self.pause)
            .max(limit.pause(self.id.is_live, self.broker.clock.monotonic()));
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let connection = match self.connection.take().filter(|it| !it.is_closed()) {
            Some(connection) => connection,
            None => {
                let connection =
                    Box::pin(self.source.open(&self.id.cluster_id, self.id.leader)).await?;
                fetcher.reconnect();
                self.is_renewed = true;
                connection
            }
        };
        let connection = self.connection.insert(connection);
        if std::mem::take(&mut self.is_renewed) {
            let compacted = fetcher.compacted();
            read_delete_retention(connection, &compacted).await?;
            Box::pin(find_idle(&self.source, self.id.leader, &compacted)).await?;
        }
        if let Some([starts, ends]) = fetcher.range_requests() {
            let starts = starts.with_replica_id(OffsetQuery::LOG_START.replica_id(connection));
            let starts = connection.call(&starts, LIST_OFFSETS).await?;
            fetcher.handle_ranges([starts, connection.call(&ends, LIST_OFFSETS).await?]);
        }
        let Some(request) = fetcher.next_request(limit.response_bytes(self.id.is_live)) else {
            self.pause = PERIOD;
            return Ok(None);
        };
        self.asked_at = self.broker.clock.monotonic();
        let response = connection.call(&request, fetcher.version()).await?;
        self.pause =
            Duration::from_millis(response.throttle_time_ms.clamp(0, MAX_THROTTLE_MS) as u64);
        // Records that are not committed in time stay in the log, and are committed later or fetched by the next leader.
        self.uncommitted.wait().done().await;
        Ok(Some(response))
    }
}

async fn read_delete_retention(
    connection: &Connection,
    partitions: &[Arc<LedPartition>],
) -> Result<(), ClientError> {
    const KEY: &str = "delete.retention.ms";
    let topics = partitions
        .iter()
        .map(|led| led.partition.id.topic.clone())
        .distinct();
    let described = describe_if_offered(connection, &topics, &[KEY]).await?;
    let reported: HashMap<_, i64> = described
        .iter()
        .filter_map(|it| {
            Some((
                &*it.resource_name,
                configs::value(&it.configs, KEY)?.parse().ok()?,
            ))
        })
        .collect();
    for led in partitions {
        led.progress().delete_retention_ms = reported
            .get(&*led.partition.id.topic)
            .copied()
            .filter(|ms| *ms >= 0);
    }
    Ok(())
}

/// For first copies that another leader has begun: only timestamps can tell that nothing was written to the source since.
async fn find_idle(
    source: &Source,
    leader: BrokerId,
    partitions: &[Arc<LedPartition>],
) -> Result<(), ClientError> {
    let inherited = partitions.iter().filter(|led| {
        let progress = led.progress();
        progress.is_first_copy
            && progress.first_source_end.is_none()
            && led.partition.reader().log_end_offset() > Offset(0)
    });
    let by_start = inherited.map(|led| (led.origin.started, led)).grouped();
    for (started, partitions) in by_start {
        let client = source.client().await?;
        let mut leaders = BTreeMap::new();
        for led in &partitions {
            leaders.insert(led.partition.id.clone(), leader);
        }
        let ends = client
            .list_offsets(&leaders, OffsetSpec::Latest, false)
            .await;
        let newer = client
            .list_offsets(&leaders, OffsetSpec::Since(started), false)
            .await;
        let (ends, newer) = match (ends, newer) {
            (Ok(ends), Ok(newer)) => (ends, newer),
            (Err(error), _) | (_, Err(error)) if error.is_retriable() => return Err(error),
            _ => continue,
        };
        for led in partitions {
            if newer.get(&led.partition.id) == Some(&None) {
                led.progress().first_source_end = ends.get(&led.partition.id).copied().flatten();
            }
        }
    }
    Ok(())
}

fn handle(fetcher: &mut Fetcher, response: &FetchResponse) -> Result<Handled, ClientError> {
    let refused =
        |error| ClientError::NotAvailable(format!("it answers Fetch with the error {error:?}"));
    let handled = fetcher.handle(response).map_err(refused)?;
    handled.commits.limit(COMMIT_LIMIT);
    Ok(handled)
}
