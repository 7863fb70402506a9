//! The TLS contexts of all listeners, and the task that keeps their certificates up to date, and those of the connections to
//! other nodes: when a file changes, when a config changes (KIP-226), and on request.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_config::{BrokerConfig, Listener, SecurityProtocol};
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::{ConfigResource, MetadataImage};
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::Problems;
use ottla_telemetry::{Collect, Page};
use tokio::sync::Notify;

use super::client::ClientTls;
use super::context::SslContext;
use super::renewal;
use super::renewal::{Overrides, Reread};
use super::roles::Roles;
use super::ssl_error::SslError;
use super::ssl_factory::{Check, Failure, OtherNodes, SslFactory};

/// Interval between checks for changed files. A changed file is read at the check after the one that finds it.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// The TLS contexts of all listeners.
pub struct SslContexts {
    config: Arc<BrokerConfig>,
    clock: Arc<dyn Clock>,
    contexts: Vec<Arc<SslContext>>,
    /// One for each listener. They are locked while other nodes are asked.
    factories: Mutex<Vec<SslFactory>>,
    /// Those of the factories, after the latest check.
    failures: Mutex<Vec<Failure>>,
    overrides: Mutex<Overrides>,
    /// Whether the dynamic configs have been set since the latest check.
    is_ordered: AtomicBool,
    reload: Notify,
}

impl SslContexts {
    /// Read the certificates of the TLS listeners for clients. `image` has the configs that were changed while a broker ran.
    ///
    /// # Errors
    /// The name of the listener whose certificates cannot be used, and the reason.
    pub fn open(
        config: &Arc<BrokerConfig>,
        image: &MetadataImage,
        clock: &Arc<dyn Clock>,
    ) -> Result<Self, (String, SslError)> {
        Self::for_listeners(config, image.configs.broker(config.node_id()), false, clock)
    }

    /// The same for the controller listeners of a voter, which needs them before it has any metadata.
    pub fn for_controllers(
        config: &Arc<BrokerConfig>,
        clock: &Arc<dyn Clock>,
    ) -> Result<Self, (String, SslError)> {
        Self::for_listeners(config, &Overrides::new(), true, clock)
    }

    fn for_listeners(
        config: &Arc<BrokerConfig>,
        overrides: &Overrides,
        of_controllers: bool,
        clock: &Arc<dyn Clock>,
    ) -> Result<Self, (String, SslError)> {
        let mut contexts = Vec::new();
        for listener in tls_listeners(config).filter(|it| it.is_controller == of_controllers) {
            let (name, protocol) = (listener.name.as_str(), listener.protocol);
            let open = |overrides: &Overrides| SslContext::new(config, overrides, name, protocol);
            let context = renewal::open_or_static(name, overrides, open);
            let context = context.map_err(|error| (name.to_owned(), error))?;
            context.warn_if_not_valid(clock.now());
            contexts.push(Arc::new(context));
        }
        Ok(Self::new(config, clock, contexts, overrides.clone()))
    }

    /// Read the certificates of the HTTP listener, which has the name `HTTP`. As with SASL, `ssl.client.auth` counts only
    /// with the prefix of this listener.
    ///
    /// # Errors
    /// See [`SslError`].
    pub fn for_http(config: &Arc<BrokerConfig>, clock: &Arc<dyn Clock>) -> Result<Self, SslError> {
        let overrides = Overrides::new();
        let context = SslContext::new(config, &overrides, "HTTP", SecurityProtocol::SaslSsl)?;
        context.warn_if_not_valid(clock.now());
        Ok(Self::new(config, clock, vec![Arc::new(context)], overrides))
    }

    fn new(
        config: &Arc<BrokerConfig>,
        clock: &Arc<dyn Clock>,
        contexts: Vec<Arc<SslContext>>,
        overrides: Overrides,
    ) -> Self {
        let factories = contexts.iter().map(|it| SslFactory::for_server(config, it));
        Self {
            config: Arc::clone(config),
            clock: Arc::clone(clock),
            factories: Mutex::new(factories.collect()),
            contexts,
            failures: Mutex::default(),
            is_ordered: AtomicBool::new(false),
            overrides: Mutex::new(overrides),
            reload: Notify::new(),
        }
    }

    /// Also keep the certificates of these connections to other nodes up to date. Call this before [`Self::watch`].
    /// New certificates are tried at `others` before they are used.
    pub fn add_client(&self, client: Arc<ClientTls>, others: Option<Arc<dyn OtherNodes>>) {
        let Some(listener) = client.listener.clone() else {
            return;
        };
        let mut factories = lock(&self.factories);
        let is_own = |it: &SslFactory| it.roles.listener.eq_ignore_ascii_case(&listener);
        let at = factories.iter().position(is_own).unwrap_or_else(|| {
            let config = &self.config;
            let between = [config.inter_broker_listener(), config.controller_listener()];
            let used = between.into_iter().flatten().find(|it| it.name == listener);
            let protocol = used.map_or(SecurityProtocol::Ssl, |it| it.protocol);
            let roles = Roles::new(config, &listener, protocol, false);
            factories.push(SslFactory::new(roles, client.opened()));
            factories.len() - 1
        });
        factories[at].add_client(client, others);
    }

    /// Whether a broker with this static configuration can read its certificates.
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub fn check(config: &BrokerConfig) -> Result<(), (String, SslError)> {
        for Listener { name, protocol, .. } in tls_listeners(config) {
            let context = SslContext::new(config, &Overrides::new(), name, *protocol);
            context.map_err(|error| (name.to_owned(), error))?;
        }
        Ok(())
    }

    /// The context of a listener; `None` if it does not use TLS.
    pub fn for_listener(&self, name: &str) -> Option<Arc<SslContext>> {
        let mut contexts = self.contexts.iter();
        contexts.find(|context| context.listener() == name).cloned()
    }

    /// The contexts of all TLS listeners.
    pub fn all(&self) -> &[Arc<SslContext>] {
        &self.contexts
    }

    /// Read all certificates again, whether or not their files have changed.
    pub fn reload(&self) {
        self.reload.notify_one();
    }

    /// Keep the certificates up to date until the broker shuts down.
    pub fn watch(self: &Arc<Self>, shutdown: &Shutdown) {
        if lock(&self.factories).is_empty() {
            return;
        }
        let (contexts, shutdown) = (Arc::clone(self), shutdown.clone());
        spawn::task(async move {
            loop {
                let reread = tokio::select! {
                    () = shutdown.requested() => return,
                    () = contexts.reload.notified() => Reread::Always,
                    () = tokio::time::sleep(CHECK_EVERY) => Reread::Settled,
                };
                let contexts = Arc::clone(&contexts);
                let refreshed = spawn::blocking(move || contexts.refresh(reread)).await;
                if let Err(error) = refreshed {
                    ottla_runtime::error!(%error, "reading the certificates again failed");
                }
            }
        });
    }

    pub(super) fn refresh(&self, reread: Reread) {
        let (overrides, is_ordered) = {
            let overrides = lock(&self.overrides);
            let is_ordered = self.is_ordered.swap(false, Ordering::Relaxed);
            (overrides.clone(), is_ordered)
        };
        let check = Check {
            config: &self.config,
            overrides: &overrides,
            now: self.clock.now(),
            reread: if is_ordered { Reread::Always } else { reread },
            is_ordered,
        };
        let mut factories = lock(&self.factories);
        let mut failures = Vec::new();
        // The listeners between nodes go first. A file that fails there is not shown to clients either.
        for is_client in [true, false] {
            let refused = failures.clone();
            for factory in (factories.iter_mut()).filter(|it| it.roles.is_client == is_client) {
                factory.refresh(&check, &refused);
                failures.extend(factory.failure.clone());
            }
        }
        *lock(&self.failures) = failures;
    }

    /// The dynamic configs of this node have been set.
    pub(super) fn set_overrides(&self, configs: &Overrides) {
        let mut overrides = lock(&self.overrides);
        // As in Kafka, setting the same file again reads it again, but other changes do not.
        let is_repeated = *configs == *overrides && about_tls(configs).next().is_some();
        if is_repeated || about_tls(configs).ne(about_tls(&overrides)) {
            self.is_ordered.fetch_or(is_repeated, Ordering::Relaxed);
            self.reload.notify_one();
        }
        overrides.clone_from(configs);
    }
}

impl MetadataPublisher for SslContexts {
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let broker = ConfigResource::broker(self.config.node_id());
        if delta.changed_configs().contains(&broker) {
            self.set_overrides(image.configs.get(&broker));
        }
    }
}

fn tls_listeners(config: &BrokerConfig) -> impl Iterator<Item = &Listener> {
    let listeners = config.open_listeners();
    listeners.filter(|it| {
        matches!(
            it.protocol,
            SecurityProtocol::Ssl | SecurityProtocol::SaslSsl
        )
    })
}

fn about_tls(configs: &Overrides) -> impl Iterator<Item = (&String, &String)> {
    configs.iter().filter(|(name, _)| name.contains(".ssl."))
}

impl Collect for SslContexts {
    fn collect(&self, page: &mut Page) {
        for context in &self.contexts {
            context.collect(page);
        }
    }

    fn find_problems(&self, found: &mut Problems) {
        for context in &self.contexts {
            context.find_problems(found);
        }
        found.extend(lock(&self.failures).iter().map(Failure::problem));
    }
}
