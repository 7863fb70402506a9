//! The system properties that concern security: which of them are applied, which ask for nothing that is missing here,
//! and which cannot be met.

use std::io;
use std::path::Path;

use ottla_text::properties;

use super::sasl::jaas_file;
use super::{Password, StoreConfig, SystemProperties, key, protection};

/// The beginnings of the keys that concern security.
const FAMILIES: [&str; 12] = [
    "com.redhat.fips",
    "com.sun.net.ssl.",
    "com.sun.security.",
    "https.",
    "java.security.",
    "javax.net.ssl.",
    "jdk.certpath.",
    "jdk.security.",
    "jdk.tls.",
    "ocsp.",
    "org.bouncycastle.fips.",
    "sun.security.ssl.",
];

/// The keys in these families that are applied.
const APPLIED: [&str; 6] = [
    jaas_file::PROPERTY,
    "javax.net.ssl.trustStore",
    "javax.net.ssl.trustStorePassword",
    "javax.net.ssl.trustStoreType",
    "https.proxyHost",
    "https.proxyPort",
];

/// The beginnings of the keys in these families that protect nothing here.
const WITHOUT_EFFECT: [&str; 17] = [
    // Logging, random numbers, caches, Kerberos (which reads its own), and rules that need a security manager.
    "java.security.debug",
    "java.security.egd",
    "javax.net.ssl.sessionCacheSize",
    "java.security.krb5.",
    "com.sun.security.jgss.",
    "java.security.policy",
    // Neither Java nor Apache Kafka's listeners and clients use them.
    "https.nonProxyHosts",
    "https.proxyUser",
    "https.proxyPassword",
    "javax.net.ssl.keyStore",
    // There is no finite-field Diffie-Hellman and no renegotiation.
    "jdk.tls.ephemeralDHKeySize",
    "jdk.tls.rejectClientInitiatedRenegotiation",
    "sun.security.ssl.allow",
    // These only allow more.
    "jdk.tls.allow",
    "jdk.security.allow",
    "jdk.tls.acknowledgeCloseNotify",
    "jdk.tls.maxHandshakeMessageSize",
];

/// A property that asks for protection which does not exist here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsupportedProperty {
    /// `-Dkey`.
    pub option: String,
    /// The variable with the option.
    pub variable: &'static str,
    pub reason: String,
}

/// The properties that cannot be met.
pub fn unmet(
    properties: &SystemProperties,
    read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
) -> Vec<UnsupportedProperty> {
    let unmet = properties.keys().filter_map(|(name, variable)| {
        Some(UnsupportedProperty {
            reason: reason(name, properties.get(name)?, read)?,
            option: format!("-D{name}"),
            variable,
        })
    });
    unmet.collect()
}

fn reason(name: &str, value: &str, read: &dyn Fn(&Path) -> io::Result<Vec<u8>>) -> Option<String> {
    if key(name).is_some_and(protection::is_protective) {
        return Some("this is a key for the properties file, not an option of the JVM".to_owned());
    }
    let lower_case = name.to_ascii_lowercase();
    if !FAMILIES.iter().any(|start| lower_case.starts_with(start))
        || APPLIED.contains(&name)
        || WITHOUT_EFFECT.iter().any(|start| name.starts_with(start))
        || value.eq_ignore_ascii_case("false")
    {
        return None;
    }
    let has = |words: &[&str]| words.iter().any(|word| lower_case.contains(word));
    let advice = match name {
        "java.security.properties" => return security_file_warning(value, read),
        "java.security.manager" if ["allow", "disallow"].contains(&value) => return None,
        // Nothing older than TLS 1.2 is spoken.
        _ if has(&[".protocols"]) && value.contains("TLSv1.2") => return None,
        _ if has(&[".protocols"]) => "set ssl.enabled.protocols instead",
        _ if has(&["ciphersuites", "disabledalgorithms"]) => {
            "choose with ssl.cipher.suites and ssl.enabled.protocols instead"
        }
        _ if has(&["revocation", "crl", "ocsp"]) => {
            "certificates are not checked for revocation; deny their principals with ACLs instead"
        }
        _ if has(&["java.security.auth."]) => {
            "the JAAS file is named by -Djava.security.auth.login.config"
        }
        _ => "remove it if the built-in TLS and SASL will do",
    };
    Some(format!("it cannot be applied without a JVM: {advice}"))
}

/// A file of security properties often has no more than the times for which host names are cached.
fn security_file_warning(
    value: &str,
    read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
) -> Option<String> {
    let path = value.trim_start_matches('=').trim_start_matches("file:");
    let bytes = read(Path::new(path)).map_err(|error| error.to_string());
    let entries = match bytes
        .and_then(|bytes| properties::parse(&bytes).map_err(|error| error.to_string()))
    {
        Ok(entries) => entries,
        Err(error) => return Some(format!("cannot read {path}: {error}")),
    };
    let is_harmless = |entry: &properties::Property| {
        let starts = ["networkaddress.", "securerandom."];
        entry.value.trim().is_empty() || starts.iter().any(|start| entry.key.starts_with(start))
    };
    let entry = entries.iter().find(|entry| !is_harmless(entry))?;
    Some(format!(
        "{} in {path} cannot be applied without a JVM",
        entry.key
    ))
}

/// The truststore of the JVM, which applies wherever none is configured; `None` for the certificates of the system.
pub(crate) fn truststore(properties: &SystemProperties) -> Option<StoreConfig> {
    let get = |key| properties.get(key).filter(|text| !text.is_empty());
    let password = get("javax.net.ssl.trustStorePassword");
    Some(StoreConfig {
        location: Some(get("javax.net.ssl.trustStore")?.to_owned()),
        kind: get("javax.net.ssl.trustStoreType")
            .unwrap_or("JKS")
            .to_ascii_uppercase(),
        password: password.map(|text| Password::new(text.to_owned())),
        certificates: None,
    })
}

/// The same as keys and values.
pub fn truststore_keys(properties: &SystemProperties) -> Vec<(&'static str, String)> {
    let Some(store) = truststore(properties) else {
        return Vec::new();
    };
    let password = store.password.map(|password| password.reveal().to_owned());
    let keys = [
        ("ssl.truststore.location", store.location),
        ("ssl.truststore.type", Some(store.kind)),
        ("ssl.truststore.password", password),
    ];
    let keys = keys.into_iter();
    keys.filter_map(|(key, text)| Some((key, text?))).collect()
}
