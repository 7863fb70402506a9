//! Mirrors: topics that copy a topic of another cluster, their *source*, with the same offsets.
//!
//! The leader of each partition fetches from the source as a consumer. Followers, the remote tier and backups see an
//! ordinary topic. A mirror never truncates its log: if the source differs, the partition stops.
//!
//! | File | Job |
//! |---|---|
//! | `source` | the connection to a source, and what its tasks share |
//! | `router` | gives each led partition to the fetcher for its leader at the source |
//! | `catch_up` | spreads the partitions that are behind over several fetchers |
//! | `fetcher`, `fetcher_task` | one fetch session without a socket, and the task that runs it |
//! | `cursor` | decides for one partition whether to compare, copy, wait or stop |
//! | `batches`, `comparison` | change the headers of fetched batches, and compare two batches |
//! | `progress`, `report` | the state of a partition, and its way into commands, metrics and health checks |
//! | `source_topic`, `source_group`, `sync` | copy topics, configs and the offsets of groups |
//! | `topic_settings` | the replicas and configs that a cluster reports |
//! | `new_mirrors` | the replicas of a new mirror, and the configs that it gets only once |
//! | `group_mismatch`, `group_watch` | find and remember the groups that would skip or repeat records |
//! | `open_transactions` | aborts the copied transactions that a forced promotion leaves open |

use std::collections::BTreeMap;
use std::sync::Arc;

pub use dependencies::Dependencies;
use ottla_protocol::declared::ottla_mirror::{MirrorSync, OttlaMirrorRequest, OttlaMirrorResponse};
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::{Collect, Page, Telemetry};
use source::Source;

mod catch_up;
mod cursor;
mod dependencies;
mod fetcher;
mod fetcher_task;
mod group_watch;
mod open_transactions;
mod progress;
mod rate_limit;
mod report;
mod router;
mod source;
mod sync;
#[cfg(test)]
mod tests;

/// The mirrors of this broker.
pub struct Mirrors {
    broker: Arc<Dependencies>,
    sources: BTreeMap<String, Arc<Source>>,
}

impl Mirrors {
    pub fn new(broker: Dependencies) -> Arc<Self> {
        let configured = broker.metadata.config.mirror_sources().iter();
        let sources = configured
            .map(|(name, settings)| (name.clone(), Arc::new(Source::new(name, settings))))
            .collect();
        Arc::new(Self {
            broker: Arc::new(broker),
            sources,
        })
    }

    /// Starts the tasks, which end at the shutdown.
    pub fn start(self: &Arc<Self>, telemetry: &Telemetry) {
        let broker = &self.broker;
        let topics = broker.partitions.mirror_topics().len();
        if topics > 0 {
            ottla_runtime::info!(
                topics,
                "some topics are mirrors of another cluster. They refuse producers until `ottla mirror promote`"
            );
        }
        self.run(open_transactions::abort_after_promotions(Arc::clone(
            broker,
        )));
        for source in self.sources.values() {
            self.run(router::run(Arc::clone(broker), Arc::clone(source)));
            self.run(sync::run(Arc::clone(broker), Arc::clone(source)));
        }
        // Weak, because the partitions own the telemetry.
        let mirrors = Arc::downgrade(self);
        telemetry.add(Arc::new(mirrors.clone()));
        telemetry.health.add_warning("mirrors", move || {
            mirrors
                .upgrade()
                .and_then(|it| report::warning(&it.report()))
                .map_or(Ok(()), Err)
        });
    }

    fn run(&self, task: impl Future<Output = ()> + Send + 'static) {
        let shutdown = self.broker.shutdown.clone();
        spawn::task(async move {
            tokio::select! {
                () = task => {}
                () = shutdown.requested() => {}
            }
        });
    }

    /// The mirror topics, with the partitions that this broker leads.
    pub fn report(&self) -> OttlaMirrorResponse {
        report::mirror_response(&self.broker, &self.sources)
    }

    /// Serves an authorized request of `ottla mirror`. One that names a source, but no topics to sync, learns about its groups.
    pub async fn answer(&self, request: &OttlaMirrorRequest) -> OttlaMirrorResponse {
        let mut sync = MirrorSync::default();
        match self.sources.get(&request.source) {
            Some(source) if request.sync.is_empty() => {
                source.resume(&request.resume);
                sync = lock(&source.groups).report(self.broker.clock.monotonic());
            }
            Some(source) => {
                sync = sync::before_promotion(&self.broker, source, &request.sync).await
            }
            None if request.sync.is_empty() => {}
            None => sync
                .problems
                .push(ottla_client::mirror::state::unconfigured(
                    self.broker.metadata.node_id().0,
                    &request.source,
                )),
        }
        OttlaMirrorResponse {
            sync,
            ..self.report()
        }
    }
}

impl Collect for Mirrors {
    fn collect(&self, page: &mut Page) {
        let max_topics = self.broker.metadata.config.ottla.metrics_topic_series_max;
        let max_topics = usize::try_from(max_topics).unwrap_or(0);
        report::write_metrics(&self.report(), max_topics, page);
    }
}
