//! TLS for connections to a broker, with the `ssl.*` keys of Kafka's clients.

use std::fmt;
use std::sync::{Arc, Mutex};

use ottla_config::{BrokerConfig, SslConfig};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::lock::lock;
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;

use super::renewal::{Overrides, Source};
use super::server_auth::server_verifier;
use super::ssl_error::SslError;
use super::stores::Stores;
use super::{cipher_suite, renewal};

/// The certificates and rules of a client that connects again and again. They are replaced when their files change, and
/// for a broker also when the dynamic configs of its listener do.
pub struct ClientTls {
    /// The listener whose settings a broker uses.
    pub(super) listener: Option<String>,
    checks_host: bool,
    current: Mutex<Current>,
}

struct Current {
    source: Source,
    config: Arc<ClientConfig>,
    stores: Stores,
    /// Whether a connection reads files that have changed. In a running node, only the `SslFactory` replaces them.
    renews_itself: bool,
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls")
            .field("checks_host", &self.checks_host)
            .finish_non_exhaustive()
    }
}

impl ClientTls {
    /// Read the certificates. Without a truststore, those of the system are trusted.
    ///
    /// # Errors
    /// See [`SslError`].
    pub fn new(settings: SslConfig, checks_host: bool) -> Result<Self, SslError> {
        let source = Source::new(settings);
        let stores = Stores::for_client(&source.config)?;
        Self::with(source, stores, checks_host)
    }

    /// With stores that have been read, and that stay as they are.
    pub(super) fn from_stores(
        settings: &SslConfig,
        stores: &Stores,
        checks_host: bool,
    ) -> Result<Self, SslError> {
        let tls = Self::with(Source::new(settings.clone()), stores.clone(), checks_host)?;
        tls.stop_renewing_itself();
        Ok(tls)
    }

    fn with(source: Source, stores: Stores, checks_host: bool) -> Result<Self, SslError> {
        let config = client_config(&source.config, &stores, checks_host)?;
        Ok(Self {
            listener: None,
            checks_host,
            current: Mutex::new(Current {
                source,
                config,
                stores,
                renews_itself: true,
            }),
        })
    }

    /// For the connections of a broker to `listener` of other nodes. `overrides` are the dynamic configs of this broker.
    ///
    /// # Errors
    /// See [`SslError`].
    pub fn for_listener(
        config: &BrokerConfig,
        overrides: &Overrides,
        listener: &str,
    ) -> Result<Self, SslError> {
        let checks_host = renewal::checks_host(config, listener);
        let opened = renewal::open_or_static(listener, overrides, |overrides| {
            Self::new(
                renewal::listener_config(config, overrides, listener),
                checks_host,
            )
        })?;
        Ok(Self {
            listener: Some(listener.to_owned()),
            ..opened
        })
    }

    /// The configuration for the next connection. Certificates that cannot be used do not replace the previous ones. Reads from
    /// the disk.
    pub fn config(&self) -> Arc<ClientConfig> {
        let mut current = lock(&self.current);
        if current.renews_itself {
            self.renew(&mut current);
        }
        Arc::clone(&current.config)
    }

    /// The stores in use, and what they were read from.
    pub(super) fn opened(&self) -> (Source, Stores) {
        let current = lock(&self.current);
        (current.source.clone(), current.stores.clone())
    }

    /// From now on, a connection does not read files that have changed.
    pub fn stop_renewing_itself(&self) {
        lock(&self.current).renews_itself = false;
    }

    /// Use the stores of `other` from now on.
    pub(super) fn replace(&self, other: &Self) {
        let other = lock(&other.current);
        let mut current = lock(&self.current);
        current.config = Arc::clone(&other.config);
        current.stores = other.stores.clone();
    }

    fn renew(&self, current: &mut Current) {
        let now = SystemClock.now();
        let renewed = current.source.renew(now, |settings| {
            let stores = Stores::for_client(settings)?;
            let config = client_config(settings, &stores, self.checks_host)?;
            let old = current.stores.chains();
            if self.listener.is_some() {
                renewal::check_names(&old, &stores.chains(), settings)?;
            }
            renewal::check_validity(&old, &stores.chains(), now)?;
            current.config = config;
            current.stores = stores;
            Ok(())
        });
        if let Some(Err(error)) = renewed {
            ottla_runtime::warn!(
                listener = self.listener,
                "cannot use the new certificates for connections to other nodes, the previous ones stay in use: {error}"
            );
        }
    }
}

fn client_config(
    config: &SslConfig,
    stores: &Stores,
    checks_host: bool,
) -> Result<Arc<ClientConfig>, SslError> {
    let versions = cipher_suite::versions(&config.enabled_protocols, &config.protocol)?;
    let mut provider = aws_lc_rs::default_provider();
    cipher_suite::select_suites(&mut provider, &config.cipher_suites, &versions)?;
    let provider = Arc::new(provider);
    let trusted = stores.trusted.clone();
    let verifier = server_verifier(trusted, checks_host, &provider).ok_or_else(|| {
        SslError::Truststore("there is none on this system: set ssl.truststore.location".to_owned())
    })?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut client = match stores.keys.clone() {
        Some(keys) => builder.with_client_cert_resolver(keys),
        None => builder.with_no_client_auth(),
    };
    // Each connection checks the certificates. A resumed session would hide that one has expired.
    client.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(client))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{self, ca, ssl_config};
    use super::*;

    #[test]
    fn certificates_are_replaced_when_their_file_changes() {
        let dir = tempfile::tempdir().unwrap();
        let write = |text: &str| testing::write(&dir, "trusted.pem", text);
        let path = write(&ca("first").certificate.pem());
        let settings = ssl_config(&[
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", path.to_str().unwrap()),
        ]);
        let tls = ClientTls::new(settings, true).unwrap();
        let first = tls.config();
        assert!(Arc::ptr_eq(&first, &tls.config()));
        write("not a certificate");
        assert!(Arc::ptr_eq(&first, &tls.config()), "the previous ones stay");
        write(&format!("\n{}", ca("second").certificate.pem()));
        assert!(!Arc::ptr_eq(&first, &tls.config()));
    }
}
