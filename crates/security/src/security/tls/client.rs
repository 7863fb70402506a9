//! TLS for connections to a broker, with the `ssl.*` keys of Kafka's clients.

use std::fmt;
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::Timestamp;
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;

use super::cipher_suite;
use super::engine::{Chains, SslError, certified_key};
use super::renewal::{self, Overrides, Reread, Source};
use super::server_auth::server_verifier;
use super::store;
use crate::clock::{Clock, SystemClock};
use crate::config::{BrokerConfig, SslConfig, Value};
use crate::lock::lock;

/// The certificates and rules of a client that connects again and again. They are replaced when their files change, and
/// for a broker also when the dynamic configs of its listener do.
pub struct ClientTls {
    /// The listener whose settings a broker uses.
    listener: Option<String>,
    checks_host: bool,
    current: Mutex<Current>,
}

struct Current {
    source: Source,
    config: Arc<ClientConfig>,
    chains: Chains,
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
        let (config, chains) = client_config(&source.config, checks_host)?;
        Ok(Self {
            listener: None,
            checks_host,
            current: Mutex::new(Current {
                source,
                config,
                chains,
            }),
        })
    }

    /// For the connections of a broker to `listener` of other nodes. `overrides` are the dynamic configs of this broker.
    ///
    /// # Errors
    /// See [`SslError`].
    pub fn of_listener(
        config: &BrokerConfig,
        overrides: &Overrides,
        listener: &str,
    ) -> Result<Self, SslError> {
        let algorithm =
            config.value_for_listener(listener, "ssl.endpoint.identification.algorithm");
        // An empty value turns the check off.
        let checks_host = !matches!(algorithm, Some(Value::String(name)) if name.trim().is_empty());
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
        let settings = current.source.config.clone();
        self.renew(&mut current, settings, SystemClock.now(), Reread::Changed);
        Arc::clone(&current.config)
    }

    /// Read the certificates of a broker again if files or configs have changed.
    pub(super) fn refresh(
        &self,
        config: &BrokerConfig,
        overrides: &Overrides,
        now: Timestamp,
        reread: Reread,
    ) {
        if let Some(listener) = &self.listener {
            let settings = renewal::listener_config(config, overrides, listener);
            self.renew(&mut lock(&self.current), settings, now, reread);
        }
    }

    fn renew(&self, current: &mut Current, settings: SslConfig, now: Timestamp, reread: Reread) {
        let renewed = current.source.renew(settings, now, reread, |settings| {
            let (config, chains) = client_config(settings, self.checks_host)?;
            if self.listener.is_some() {
                renewal::check_names(&current.chains, &chains, settings)?;
            }
            renewal::check_validity(&current.chains, &chains, now)?;
            (current.config, current.chains) = (config, chains);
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

pub(super) fn client_config(
    config: &SslConfig,
    checks_host: bool,
) -> Result<(Arc<ClientConfig>, Chains), SslError> {
    let versions = cipher_suite::versions(&config.enabled_protocols, &config.protocol)?;
    let mut provider = aws_lc_rs::default_provider();
    cipher_suite::select_suites(&mut provider, &config.cipher_suites, &versions)?;
    let provider = Arc::new(provider);
    let trusted = store::truststore(&config.truststore)?;
    let verifier = server_verifier(trusted, checks_host, &provider).ok_or_else(|| {
        SslError::Truststore("there is none on this system: set ssl.truststore.location".to_owned())
    })?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let has_key = config.keystore.location.is_some() || config.key.is_some();
    let (mut client, chains) = if has_key {
        let (keys, chains) = certified_key(store::keystore(config)?)?;
        (builder.with_client_cert_resolver(keys), chains)
    } else {
        (builder.with_no_client_auth(), Chains::new())
    };
    // Each connection checks the certificates. A resumed session would hide that one has expired.
    client.resumption = rustls::client::Resumption::disabled();
    Ok((Arc::new(client), chains))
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
