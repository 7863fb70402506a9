//! TLS for connections to a broker, with the `ssl.*` keys of Kafka's clients.
//!
//! webpki verifies the broker's certificate. As in Java, the truststore can contain that certificate itself, also one that
//! is marked as a CA, as `openssl req -x509` makes them. An empty `ssl.endpoint.identification.algorithm` accepts a
//! trusted certificate for any host.

use std::collections::HashSet;
use std::fmt;
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::Timestamp;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use super::certificate::Certificate;
use super::cipher_suite;
use super::engine::{Chains, SslError, certified_key};
use super::renewal::{self, Overrides, Reread, Source};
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
            tracing::warn!(
                listener = self.listener,
                "cannot use the new certificates for connections to other nodes, the previous ones stay in use: {error}"
            );
        }
    }
}

fn client_config(
    config: &SslConfig,
    checks_host: bool,
) -> Result<(Arc<ClientConfig>, Chains), SslError> {
    let versions = cipher_suite::versions(&config.enabled_protocols, &config.protocol)?;
    let mut provider = aws_lc_rs::default_provider();
    cipher_suite::select_suites(&mut provider, &config.cipher_suites, &versions)?;
    let provider = Arc::new(provider);
    let trusted = match store::truststore(&config.truststore)? {
        Some(trusted) => trusted,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    if roots.is_empty() {
        return Err(SslError::Truststore(
            "there is none on this system: set ssl.truststore.location".to_owned(),
        ));
    }
    let webpki =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
    let verifier = ServerVerifier {
        webpki: webpki
            .build()
            .map_err(|error| SslError::Truststore(error.to_string()))?,
        trusted: trusted.into_iter().collect(),
        checks_host,
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let has_key = config.keystore.location.is_some() || config.key.is_some();
    if !has_key {
        return Ok((Arc::new(builder.with_no_client_auth()), Chains::new()));
    }
    let (keys, chains) = certified_key(store::keystore(config)?)?;
    Ok((Arc::new(builder.with_client_cert_resolver(keys)), chains))
}

/// See the module's documentation.
#[derive(Debug)]
struct ServerVerifier {
    webpki: Arc<WebPkiServerVerifier>,
    trusted: HashSet<CertificateDer<'static>>,
    checks_host: bool,
}

impl ServerVerifier {
    /// Verify a certificate that is in the truststore itself.
    fn verify_trusted(
        &self,
        der: &CertificateDer<'_>,
        host: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let certificate = Certificate::parse(der).ok_or(CertificateError::BadEncoding)?;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let now = Timestamp(now.saturating_mul(1000));
        if !certificate.is_valid_at(now) {
            return Err(match now < certificate.not_before {
                true => CertificateError::NotValidYet.into(),
                false => CertificateError::Expired.into(),
            });
        }
        match self.checks_host {
            true => verify_server_name(&ParsedCertificate::try_from(der)?, host),
            false => Ok(()),
        }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.trusted.contains(end_entity) {
            self.verify_trusted(end_entity, server_name, now)?;
            return Ok(ServerCertVerified::assertion());
        }
        let verified = self.webpki.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        );
        match verified {
            // webpki looks at the host last.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_host => Ok(ServerCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        (self.webpki).verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        (self.webpki).verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::testing::{self, NOW, ca, server, ssl_config};
    use super::*;

    fn verify(trusted: &testing::Made, shown: &testing::Made, host: &str, checks: bool) -> bool {
        let dir = tempfile::tempdir().unwrap();
        let path = testing::write(&dir, "trusted.pem", trusted.certificate.pem());
        let config = ssl_config(&[
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", path.to_str().unwrap()),
        ]);
        let roots = store::truststore(&config.truststore).unwrap().unwrap();
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(roots.iter().cloned());
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifier = ServerVerifier {
            webpki: WebPkiServerVerifier::builder_with_provider(Arc::new(store), provider)
                .build()
                .unwrap(),
            trusted: roots.into_iter().collect(),
            checks_host: checks,
        };
        let now = UnixTime::since_unix_epoch(Duration::from_millis(u64::try_from(NOW.0).unwrap()));
        let host = ServerName::try_from(host.to_owned()).unwrap();
        let verified = verifier.verify_server_cert(&shown.der(), &[], &host, &[], now);
        verified.is_ok()
    }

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

    #[test]
    fn a_broker_needs_a_trusted_certificate_for_its_host() {
        let (authority, stranger) = (ca("authority"), ca("stranger"));
        let broker = server(&authority);
        assert!(verify(&authority, &broker, "localhost", true));
        assert!(!verify(&authority, &broker, "example.com", true));
        assert!(verify(&authority, &broker, "example.com", false));
        for checks in [true, false] {
            assert!(!verify(&stranger, &broker, "localhost", checks));
        }
    }

    /// Many trials use the certificate that `openssl req -x509` makes, which is one of a CA.
    #[test]
    fn the_certificate_of_the_broker_itself_can_be_trusted() {
        let mut params = testing::params("broker");
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params.subject_alt_names = vec![rcgen::SanType::DnsName("localhost".try_into().unwrap())];
        let own = testing::self_signed(params);
        assert!(verify(&own, &own, "localhost", true));
        assert!(!verify(&own, &own, "example.com", true));
    }
}
