//! TLS: the `ssl.*` keys, and their values for one listener.

use super::key::config_keys;
use super::value::{Field, Password, Value};
use crate::key_name;

config_keys! {
    /// TLS.
    pub struct SslSettings, keys KEYS {
    }
    without_field {
        /// Whether a renewed certificate can have a different distinguished name.
        Boolean "ssl.allow.dn.changes" = false, ReadOnly, Any, Applied;
        /// Whether a renewed certificate can omit subject alternative names of the previous one.
        Boolean "ssl.allow.san.changes" = false, ReadOnly, Any, Applied;
        /// Enabled TLS cipher suites. If the list is empty, the broker uses the defaults of its TLS library.
        List "ssl.cipher.suites" = "", PerBroker, Any, Applied;
        /// Whether TLS clients must present a certificate (mutual TLS, mTLS).
        String "ssl.client.auth" = "none", PerBroker, OneOf(&["required", "requested", "none"]), Applied;
        /// Enabled TLS versions.
        List "ssl.enabled.protocols" = "TLSv1.2,TLSv1.3", PerBroker, Any, Applied;
        /// Host name verification when this node connects to another node. `https` enables it, and an empty value
        /// disables it.
        String "ssl.endpoint.identification.algorithm" = "https", PerBroker, Any, Applied;
        /// Java class that creates TLS engines.
        Class "ssl.engine.factory.class" = null, PerBroker, Any, Unsafe("engine factories are Java classes and cannot run; remove this key and set ssl.keystore.* and ssl.truststore.*");
        /// Password of the private key.
        Password "ssl.key.password" = null, PerBroker, Any, Applied;
        /// Algorithm of the Java key manager. The broker refuses to start unless the value is empty, `SunX509`,
        /// `NewSunX509` or `PKIX`.
        String "ssl.keymanager.algorithm" = "SunX509", PerBroker, Any, NoEffect;
        /// Certificate chain in PEM format.
        Password "ssl.keystore.certificate.chain" = null, PerBroker, Any, Applied;
        /// Private key in PEM format.
        Password "ssl.keystore.key" = null, PerBroker, Any, Applied;
        /// File with private key and certificate chain.
        String "ssl.keystore.location" = null, PerBroker, Any, Applied;
        /// Password of the keystore.
        Password "ssl.keystore.password" = null, PerBroker, Any, Applied;
        /// Format of the keystore.
        String "ssl.keystore.type" = "JKS", PerBroker, Any, Applied;
        /// Rules that map the distinguished name of a certificate to a principal.
        String "ssl.principal.mapping.rules" = "DEFAULT", ReadOnly, Any, Applied;
        /// Preferred TLS version.
        String "ssl.protocol" = "TLSv1.3", PerBroker, Any, Applied;
        /// Java security provider for TLS. Ottla cannot run one, so the broker refuses to start unless the value is
        /// empty or `SunJSSE`.
        String "ssl.provider" = null, PerBroker, Any, NoEffect;
        /// Algorithm of the Java random number generator.
        String "ssl.secure.random.implementation" = null, PerBroker, Any, NoEffect;
        /// Algorithm of the Java trust manager. The broker refuses to start unless the value is empty, `PKIX`,
        /// `SunPKIX`, `SunX509`, `X509` or `X.509`.
        String "ssl.trustmanager.algorithm" = "PKIX", PerBroker, Any, NoEffect;
        /// Trusted certificates in PEM format.
        Password "ssl.truststore.certificates" = null, PerBroker, Any, Applied;
        /// File with trusted certificates.
        String "ssl.truststore.location" = null, PerBroker, Any, Applied;
        /// Password of the truststore.
        Password "ssl.truststore.password" = null, PerBroker, Any, Applied;
        /// Format of the truststore.
        String "ssl.truststore.type" = "JKS", PerBroker, Any, Applied;
    }
}

/// The `ssl.*` values that apply to one listener.
#[derive(Clone, Debug, PartialEq)]
pub struct SslConfig {
    /// `ssl.keystore.*`.
    pub keystore: StoreConfig,
    /// `ssl.key.password`.
    pub key_password: Option<Password>,
    /// `ssl.keystore.key`: the private key as PEM.
    pub key: Option<Password>,
    /// `ssl.truststore.*`.
    pub truststore: StoreConfig,
    /// `ssl.client.auth`.
    pub client_auth: ClientAuth,
    /// `ssl.protocol`.
    pub protocol: String,
    /// `ssl.enabled.protocols`.
    pub enabled_protocols: Vec<String>,
    /// `ssl.cipher.suites`, by Java's names; empty for all.
    pub cipher_suites: Vec<String>,
    /// `ssl.principal.mapping.rules`.
    pub principal_mapping_rules: String,
    /// `ssl.allow.dn.changes`.
    pub allow_dn_changes: bool,
    /// `ssl.allow.san.changes`.
    pub allow_san_changes: bool,
}

/// Where certificates come from: a file, or PEM text in the configuration itself.
#[derive(Clone, Debug, PartialEq)]
pub struct StoreConfig {
    /// `ssl.keystore.type` or `ssl.truststore.type`.
    pub kind: String,
    /// `.location`.
    pub location: Option<String>,
    /// `.password`.
    pub password: Option<Password>,
    /// `ssl.keystore.certificate.chain` or `ssl.truststore.certificates`.
    pub certificates: Option<Password>,
}

/// Whether clients present a certificate (`SslClientAuth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// They must.
    Required,
    /// They may.
    Requested,
    /// They are not asked for one.
    None,
}

impl SslConfig {
    /// Read the configuration; `value` returns the value of a key for the listener, or its default.
    pub fn new(value: impl Fn(&str) -> Option<Value>) -> Self {
        // As in Kafka, an empty value is the same as none.
        let text = |name: &str| field::<String>(&value, name).filter(|text| !text.is_empty());
        let secret = |name: &str| {
            field::<Password>(&value, name).filter(|secret| !secret.reveal().is_empty())
        };
        let list = |name: &str| {
            let items = field::<Vec<String>>(&value, name).unwrap_or_default();
            items.into_iter().filter(|item| !item.is_empty()).collect()
        };
        let store = |name: &str, certificates: &str| StoreConfig {
            kind: text(&format!("{name}.type")).unwrap_or_default(),
            location: text(&format!("{name}.location")),
            password: secret(&format!("{name}.password")),
            certificates: secret(certificates),
        };
        Self {
            keystore: store("ssl.keystore", "ssl.keystore.certificate.chain"),
            key_password: secret(key_name!("ssl.key.password")),
            key: secret(key_name!("ssl.keystore.key")),
            truststore: store("ssl.truststore", "ssl.truststore.certificates"),
            client_auth: match text(key_name!("ssl.client.auth")).as_deref() {
                Some("required") => ClientAuth::Required,
                Some("requested") => ClientAuth::Requested,
                _ => ClientAuth::None,
            },
            protocol: text(key_name!("ssl.protocol")).unwrap_or_default(),
            enabled_protocols: list(key_name!("ssl.enabled.protocols")),
            cipher_suites: list(key_name!("ssl.cipher.suites")),
            principal_mapping_rules: text(key_name!("ssl.principal.mapping.rules"))
                .unwrap_or_default(),
            allow_dn_changes: field(&value, key_name!("ssl.allow.dn.changes")).unwrap_or_default(),
            allow_san_changes: field(&value, key_name!("ssl.allow.san.changes"))
                .unwrap_or_default(),
        }
    }
}

fn field<T: Field>(value: &impl Fn(&str) -> Option<Value>, name: &str) -> Option<T> {
    T::from_value(value(name).as_ref())
}

/// The keys that can be changed while the broker runs, with the prefix of a listener
/// (`SslConfigs.RECONFIGURABLE_CONFIGS`).
pub const DYNAMIC_SSL_KEYS: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];
