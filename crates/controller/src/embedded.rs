//! The controller of this broker, which owns the metadata log: it decides on calls, appends records and publishes
//! images.
//!
//! Calls are processed in commit batches. For all pending calls together, each commit batch
//!
//! 1. decides on each call, based on the image that results from the previous ones,
//! 2. lets the publishers prepare for the changes,
//! 3. appends all records and syncs them with a single fsync,
//! 4. lets the publishers apply the changes, and then publishes the new image to readers,
//! 5. sends the responses.
//!
//! After a failed append the content of the log is unknown: the responses are dropped, and the broker stops. If the log
//! reports instead that the disk is full and that nothing was written, only the commit batch is discarded: its clients receive
//! NOT_CONTROLLER and retry, and the broker continues.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::{fmt, panic, thread};

use ottla_config::BrokerConfig;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::controller_client::ControllerCall;
use ottla_metadata::error::MetadataError;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::loader::MetadataLoader;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::random_id::new_id;
use ottla_metadata::record::{AbortTransactionRecord, MetadataRecord};
use ottla_protocol::ids::{BrokerId, Offset, Timestamp};
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_runtime::clock::Clock;
use ottla_telemetry::events::EventLog;
use tokio::sync::mpsc::Receiver;

use super::commit_batch;
use super::commit_batch::{Basis, CommitBatch};
use super::record_log::RecordLog;
use super::size_limit::SizeLimit;
use crate::decisions::{Controller, Decision};

/// The controller of this node. It is set up on the thread that starts the broker: [`Self::new`], [`Self::append`] for
/// the first records of a new cluster, [`Self::register`], and then [`Self::run`].
pub struct EmbeddedController<L> {
    log: L,
    loader: MetadataLoader,
    size_limit: SizeLimit,
    config: Arc<BrokerConfig>,
    clock: Arc<dyn Clock>,
    publishers: Vec<Arc<dyn MetadataPublisher>>,
    cache: Arc<MetadataCache>,
    event_log: Arc<EventLog>,
}

impl<L> fmt::Debug for EmbeddedController<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EmbeddedController")
            .field("loader", &self.loader)
            .finish_non_exhaustive()
    }
}

impl<L: RecordLog> EmbeddedController<L> {
    /// Become the controller for `log`, whose records were all replayed into `loader`. A metadata transaction left open
    /// is aborted.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn new(
        log: L,
        loader: MetadataLoader,
        config: Arc<BrokerConfig>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, MetadataError> {
        let cache = Arc::new(MetadataCache::new(Arc::default()).with_voter(log.voter()));
        let mut controller = Self {
            log,
            loader,
            size_limit: SizeLimit::new(&config),
            event_log: Arc::new(EventLog::new(config.node_id(), Arc::clone(&clock))),
            config,
            clock,
            publishers: Vec::new(),
            cache,
        };
        if controller.loader.open_transaction().is_some() {
            let reason = Some("Controller failover".to_owned());
            controller.append(&[AbortTransactionRecord { reason }.into()])?;
        }
        Ok(controller)
    }

    /// The same controller, whose decisions are among the events of `event_log`.
    pub fn reporting_to(self, event_log: Arc<EventLog>) -> Self {
        Self { event_log, ..self }
    }

    /// The metadata log.
    pub fn log(&self) -> &L {
        &self.log
    }

    /// The metadata log and the latest image, for a node that does not go on alone.
    pub fn into_parts(self) -> (L, MetadataImage) {
        (self.log, self.loader.latest().clone())
    }

    /// The latest image, including all appended records.
    pub fn image(&self) -> &MetadataImage {
        self.loader.latest()
    }

    /// Holds the latest published image; empty before [`Self::run`].
    pub fn cache(&self) -> Arc<MetadataCache> {
        Arc::clone(&self.cache)
    }

    /// Append records that do not belong to a call, such as those of a new cluster.
    ///
    /// # Errors
    /// The records are invalid, or the log cannot be written.
    pub fn append(&mut self, records: &[MetadataRecord]) -> Result<(), MetadataError> {
        let now = self.clock.now();
        self.replay(records, self.log.end_offset(), now)?;
        self.write(records, now)
    }

    /// Register and unfence this broker in a single append, and return its epoch. Nothing is published before
    /// [`Self::run`], so publishers see the broker as leader from the start.
    ///
    /// # Errors
    /// The broker does not support a feature that the cluster has finalized, or the log cannot be written.
    pub fn register(
        &mut self,
        request: &BrokerRegistrationRequest,
        cluster_id: &str,
    ) -> Result<i64, MetadataError> {
        let now = self.clock.now();
        let start = self.log.end_offset();
        let broker = BrokerId(request.broker_id.0);
        let registration = self.decide(start, |controller| {
            controller.register_broker(request, cluster_id)
        });
        let Decision {
            mut records,
            response,
        } = registration.map_err(MetadataError::Registration)?;
        self.replay(&records, start, now)?;
        let steps: [fn(&Controller<'_>, BrokerId) -> Decision<()>; 2] = [
            |controller, broker| controller.unfence_broker(broker),
            |controller, broker| controller.complete_leader_recovery(broker),
        ];
        for step in steps {
            let next = start.plus(len(&records));
            let new_records = self
                .decide(next, |controller| step(controller, broker))
                .records;
            self.replay(&new_records, next, now)?;
            records.extend(new_records);
        }
        self.write(&records, now)?;
        Ok(response.broker_epoch)
    }

    /// Publish the current image to `publishers`, then process `calls` on a new thread until the last client is
    /// dropped, and close the log. `on_fatal` is called if the log fails; further calls get no response, and the broker
    /// has to stop.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn run(
        mut self,
        calls: Receiver<ControllerCall>,
        publishers: Vec<Arc<dyn MetadataPublisher>>,
        on_fatal: impl FnOnce(MetadataError) + Send + 'static,
    ) -> Result<JoinHandle<()>, MetadataError> {
        self.publishers = publishers;
        // Only publishers that start parts of the broker read it before that.
        self.cache.store(Arc::new(self.image().clone()));
        self.publish();
        let serve = move || {
            // After a panic in the middle of a commit batch the state is inconsistent, so it is handled like any other
            // failure.
            let result = panic::catch_unwind(AssertUnwindSafe(|| self.serve(calls)));
            if let Err(error) = result.unwrap_or(Err(MetadataError::Panicked)) {
                on_fatal(error);
            }
        };
        let thread = thread::Builder::new().name("controller".to_owned());
        thread.spawn(serve).map_err(MetadataError::Thread)
    }

    fn serve(mut self, mut calls: Receiver<ControllerCall>) -> Result<(), MetadataError> {
        // A start adds up to two records for each partition, and there may be no call until the next one.
        self.snapshot_if_due(self.clock.now());
        while let Some(first) = calls.blocking_recv() {
            self.commit_batch(first, &mut calls)?;
        }
        self.log.close().map_err(log_error)
    }

    /// Process `first` and the other pending calls.
    fn commit_batch(
        &mut self,
        first: ControllerCall,
        calls: &mut Receiver<ControllerCall>,
    ) -> Result<(), MetadataError> {
        let mut commit_batch = CommitBatch::new(Basis {
            loader: &mut self.loader,
            config: &self.config,
            clock: &*self.clock,
            epoch: self.log.epoch(),
            end_offset: self.log.end_offset(),
            kraft_version: self.cache.kraft_version(),
            heartbeats: None,
            event_log: &self.event_log,
        });
        let mut next = Some(first);
        while let Some(call) = next {
            commit_batch.add_call(call, &mut self.size_limit)?;
            next = commit_batch
                .has_room()
                .then(|| calls.try_recv().ok())
                .flatten();
        }
        let CommitBatch {
            now,
            records,
            replies,
            ..
        } = commit_batch;
        if !records.is_empty() {
            let delta = self.loader.pending();
            (self.publishers.iter()).for_each(|publisher| publisher.prepare(delta));
            let started = self.clock.monotonic();
            let appended = self.log.append(&records, now);
            let elapsed = self.clock.monotonic().saturating_sub(started);
            self.cache.commit_times.record_time(elapsed);
            if let Err(error) = appended {
                if !self.log.is_usable() || self.loader.open_transaction().is_some() {
                    return Err(log_error(error));
                }
                let delta = self.loader.pending();
                (self.publishers.iter()).for_each(|publisher| publisher.withdraw(delta));
                self.loader.discard();
                ottla_runtime::warn!(%error, "metadata change rejected: disk full");
                return Ok(());
            }
            self.publish();
        }
        replies.into_iter().for_each(|reply| reply());
        self.snapshot_if_due(now);
        Ok(())
    }

    fn decide<R>(&self, next_offset: Offset, decide: impl FnOnce(&Controller<'_>) -> R) -> R {
        decide(&Controller {
            image: self.loader.latest(),
            config: &self.config,
            now: self.clock.now(),
            next_offset,
            kraft_version: self.cache.kraft_version(),
            new_id: &new_id,
            partition_change_allowed: &|_| true,
        })
    }

    fn replay(
        &mut self,
        records: &[MetadataRecord],
        start: Offset,
        now: Timestamp,
    ) -> Result<(), MetadataError> {
        commit_batch::replay(&mut self.loader, records, (start, self.log.epoch()), now)
    }

    fn write(&mut self, records: &[MetadataRecord], now: Timestamp) -> Result<(), MetadataError> {
        self.log.append(records, now).map_err(log_error)
    }

    fn publish(&mut self) {
        if let Some((delta, image)) = self.loader.publish() {
            self.publishers
                .iter()
                .for_each(|publisher| publisher.publish(&delta, &image));
            self.cache.store(image);
        }
    }

    fn snapshot_if_due(&mut self, now: Timestamp) {
        if self.log.should_snapshot(now)
            && let Err(error) = self.log.snapshot(self.loader.latest().to_records(), now)
        {
            // The log still has all records.
            ottla_runtime::warn!(%error, "failed to write a metadata snapshot");
        }
    }
}

fn len(records: &[MetadataRecord]) -> i64 {
    i64::try_from(records.len()).unwrap_or(i64::MAX)
}

fn log_error(error: impl std::error::Error + Send + Sync + 'static) -> MetadataError {
    MetadataError::Log(Box::new(error))
}

#[cfg(test)]
mod tests;
