//! A cluster from which topics are copied: the client for it, and what the tasks of its mirrors share.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_client::{Client, ClientConfig, ClientError, Connection};
use ottla_config::mirror_source::SourceSettings;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::messages::{BrokerId, MetadataResponse};
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::log::Repeats;

use super::group_watch::GroupWatch;
use super::progress::LedPartition;
use super::rate_limit::RateLimit;
use crate::replica::fetch_session_handler::PartitionKey;

/// After this time another broker of the source is asked for the metadata.
const METADATA_LIMIT: Duration = Duration::from_secs(12);
/// Failures are logged at most this often.
const FAILURES_EVERY_MS: i64 = 30_000;

pub(super) struct Source {
    pub(super) name: String,
    pub(super) settings: SourceSettings,
    pub(super) rate_limit: RateLimit,
    /// The partitions of its mirrors that this broker leads.
    pub(super) led: ArcSwap<HashMap<PartitionKey, Arc<LedPartition>>>,
    /// What has failed in the last copy of topics, configs and offsets.
    pub(super) problems: Mutex<Vec<String>>,
    /// What the copies of offsets have found.
    pub(super) groups: Mutex<GroupWatch>,
    /// Held during such a copy, so that older offsets never overwrite newer ones.
    pub(super) sync_lock: tokio::sync::Semaphore,
    client: Mutex<Option<Arc<Client>>>,
    /// Why the client still has the previous settings of its file.
    unused_file: Mutex<Option<String>>,
    must_reconnect: AtomicBool,
    needs_metadata_refresh: AtomicBool,
    failures: Repeats,
}

impl Source {
    pub(super) fn new(name: &str, settings: &SourceSettings) -> Self {
        Self {
            name: name.to_owned(),
            settings: settings.clone(),
            rate_limit: RateLimit::new(settings.max_bytes_per_second),
            led: ArcSwap::default(),
            problems: Mutex::default(),
            groups: Mutex::default(),
            sync_lock: tokio::sync::Semaphore::new(1),
            client: Mutex::default(),
            unused_file: Mutex::default(),
            must_reconnect: AtomicBool::new(false),
            needs_metadata_refresh: AtomicBool::new(false),
            failures: Repeats::new(FAILURES_EVERY_MS),
        }
    }

    /// Reads the client's file.
    pub(super) async fn client_config(&self) -> Result<ClientConfig, ClientError> {
        let file = self.settings.file.clone();
        let read = spawn::blocking(move || ClientConfig::for_source(&file)).await;
        read.unwrap_or_else(|error| Err(error.to_string()))
            .map_err(ClientError::Invalid)
    }

    pub(super) async fn client(&self) -> Result<Arc<Client>, ClientError> {
        let old = lock(&self.client).clone();
        let client = match old {
            Some(old) if !self.must_reconnect.load(Ordering::Relaxed) => return Ok(old),
            Some(old) => self.reconnect(&old).await?,
            None => {
                let config = self.client_config().await?;
                config
                    .warnings()
                    .iter()
                    .for_each(|warning| ottla_runtime::warn!(source = self.name, "{warning}"));
                Client::connect(config).await?
            }
        };
        // It learns the addresses of the brokers.
        client.metadata(Some(&[]), false).await?;
        let client = Arc::clone(lock(&self.client).insert(Arc::new(client)));
        self.must_reconnect.store(false, Ordering::Relaxed);
        Ok(client)
    }

    /// Connects as the client's file says now. If that cannot be read, or its login or certificates fail, the settings of
    /// `old` stay for as long as they work.
    async fn reconnect(&self, old: &Client) -> Result<Client, ClientError> {
        let renewed = async { old.reconnect(self.client_config().await?).await };
        let error = match renewed.await {
            Err(error)
                if error.obstacle().is_some() || matches!(error, ClientError::Invalid(_)) =>
            {
                error
            }
            other => {
                *lock(&self.unused_file) = None;
                return other;
            }
        };
        let kept = old.reconnect_as_before().await;
        *lock(&self.unused_file) = kept.is_ok().then(|| error.without_options());
        kept.map_err(|_| error)
    }

    /// The warning, if the client has kept its previous settings. It then tries the file again at its next use.
    pub(super) fn retry_unused_file(&self) -> Option<String> {
        let reason = lock(&self.unused_file).clone()?;
        self.must_reconnect.store(true, Ordering::Relaxed);
        Some(format!(
            "the previous settings of {} stay in use until a restart, because the new ones fail: {reason}",
            self.settings.file.display()
        ))
    }

    /// The metadata of these topics or of all, and the client that has got it.
    pub(super) async fn metadata(
        &self,
        topics: Option<&[String]>,
    ) -> Result<(Arc<Client>, MetadataResponse), ClientError> {
        let asked = Box::pin(async {
            let client = self.client().await?;
            let metadata = client.metadata(topics, false).await?;
            Ok((client, metadata))
        });
        let silent = |_| {
            Err(ClientError::NotAvailable(format!(
                "it has not answered for {} s",
                METADATA_LIMIT.as_secs()
            )))
        };
        let answer = tokio::time::timeout(METADATA_LIMIT, asked)
            .await
            .unwrap_or_else(silent);
        answer.inspect_err(|_| self.must_reconnect.store(true, Ordering::Relaxed))
    }

    /// A new connection to a broker, if the source is still the cluster with this id.
    pub(super) async fn open(
        &self,
        cluster_id: &str,
        broker: BrokerId,
    ) -> Result<Connection, ClientError> {
        let client = self.client().await?;
        match client.cluster_id() == cluster_id {
            true => client.open(broker).await,
            false => Err(ClientError::NotAvailable(
                "its address leads to another cluster".to_owned(),
            )),
        }
    }

    /// Notes an error, and returns it in words. After one that a changed file could repair, the file is read again.
    pub(super) fn failed(&self, error: &ClientError, now: Timestamp) -> String {
        if error.code().is_none() && !error.is_retriable()
            || error.obstacle().is_some()
            || matches!(error, ClientError::Timeout { .. })
        {
            self.must_reconnect.store(true, Ordering::Relaxed);
        }
        self.request_metadata_refresh();
        let reason = format!("the source cannot be read: {}", error.without_options());
        if let Some(suppressed) = self.failures.pass(now) {
            ottla_runtime::warn!(source = self.name, suppressed, "{reason}");
        }
        reason
    }

    /// Has the leaders looked up again soon.
    pub(super) fn request_metadata_refresh(&self) {
        self.needs_metadata_refresh.store(true, Ordering::Relaxed);
    }

    pub(super) fn take_refresh_request(&self) -> bool {
        self.needs_metadata_refresh.swap(false, Ordering::Relaxed)
    }

    pub(super) fn resume(&self, topics: &[String]) {
        let topics: HashSet<_> = topics.iter().collect();
        self.led
            .load()
            .values()
            .filter(|led| topics.contains(&led.partition.id.topic))
            .for_each(|led| led.resume());
    }
}
