//! The keys with which the listeners of a node check the tokens and tickets of their clients.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::{BrokerConfig, OAuthBearerConfig};
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_telemetry::problem::Problems;

use super::{JwksError, RefreshingJwks};
use crate::http_get::Proxies;
use crate::sasl::verifiers::Verifiers;

/// The signing keys of all listeners with OAUTHBEARER, and the verifiers of those with GSSAPI or Strimzi's settings.
#[derive(Debug, Default)]
pub struct SigningKeys {
    /// Those of Kafka's validator, by listener.
    jwks: BTreeMap<String, Arc<RefreshingJwks>>,
    verifiers: BTreeMap<String, Arc<Verifiers>>,
}

impl SigningKeys {
    /// Read the files of keys and truststores.
    ///
    /// # Errors
    /// The name of the listener whose keys cannot be used, and the reason. An address that does not answer is none.
    pub fn open(config: &BrokerConfig) -> Result<Self, (String, JwksError)> {
        let mut all = BTreeMap::new();
        let proxies = Proxies::new(config.system_properties(), &|name| std::env::var(name).ok());
        for listener in config.open_listeners() {
            let sasl = config.sasl_listener(&listener.name);
            let oauthbearer = sasl.and_then(|sasl| sasl.oauthbearer.as_ref());
            match oauthbearer {
                None => {}
                Some(OAuthBearerConfig::Signed(jwt)) => {
                    let name = listener.name.clone();
                    let keys = RefreshingJwks::open(&name, &jwt.jwks, &proxies);
                    let keys = keys.map_err(|error| (name.clone(), error))?;
                    all.insert(name, Arc::new(keys));
                }
                Some(OAuthBearerConfig::Unsecured(_)) => {
                    ottla_runtime::warn!(
                        listener = %listener.name,
                        "OAUTHBEARER accepts unsecured tokens, which prove nothing: anyone who reaches this listener can be any user. Set sasl.oauthbearer.jwks.endpoint.url and remove sasl.server.callback.handler.class"
                    );
                }
            }
        }
        Ok(Self {
            jwks: all,
            verifiers: BTreeMap::new(),
        })
    }

    /// Add what the listeners need for Kerberos, for Strimzi's settings and for groups. The error names the listener.
    pub fn with_verifiers(mut self, config: &BrokerConfig) -> Result<Self, String> {
        for name in config.open_listeners().map(|listener| &listener.name) {
            let Some(external) = config.external_logins(name) else {
                continue;
            };
            let sibling = self.verifiers.values().find_map(|it| it.kerberos.as_ref());
            let opened = Verifiers::open(name, external, config.system_properties(), sibling);
            let opened = opened.map_err(|reason| format!("listener {name}: {reason}"))?;
            self.verifiers.insert(name.clone(), Arc::new(opened));
        }
        Ok(self)
    }

    pub fn verifiers(&self, listener: &str) -> Arc<Verifiers> {
        self.verifiers.get(listener).cloned().unwrap_or_default()
    }

    fn all(&self) -> impl Iterator<Item = &Arc<RefreshingJwks>> {
        let of_strimzi = self.verifiers.values().flat_map(|it| it.signing_keys());
        self.jwks.values().chain(of_strimzi)
    }

    /// Keep the keys up to date until the broker shuts down. Returns when each address has been asked once.
    pub async fn watch(&self, shutdown: &Shutdown) {
        for keys in self.all() {
            let (keys, shutdown) = (Arc::clone(keys), shutdown.clone());
            spawn::task(async move {
                tokio::select! {
                    () = shutdown.requested() => {}
                    () = keys.keep_fresh() => {}
                }
            });
        }
        for keys in self.all() {
            tokio::select! {
                () = shutdown.requested() => return,
                () = keys.has_asked() => {}
            }
        }
    }

    /// Add the listeners whose keys cannot be fetched or read, or whose provider fails.
    pub fn find_problems(&self, found: &mut Problems) {
        found.extend(self.all().filter_map(|keys| keys.problem()));
        for (listener, verifiers) in &self.verifiers {
            found.extend(verifiers.problems(listener));
        }
    }

    /// The keys of a listener; `None` if it does not use signed tokens.
    pub fn for_listener(&self, name: &str) -> Option<&Arc<RefreshingJwks>> {
        self.jwks.get(name)
    }
}
