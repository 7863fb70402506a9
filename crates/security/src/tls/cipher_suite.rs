//! TLS versions and cipher suites by Java's names.

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

/// The supported versions by Java's names.
static VERSIONS: [(&str, &SupportedProtocolVersion); 2] =
    [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)];

/// Why `ssl.enabled.protocols` or `ssl.cipher.suites` cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// No version is left.
    #[error("{key}={value} enables no supported TLS version: use TLSv1.2, TLSv1.3 or both")]
    Versions {
        /// The key.
        key: &'static str,
        /// Its value.
        value: String,
    },
    /// No cipher suite is left.
    #[error(
        "ssl.cipher.suites={value} names no suite that is supported with {versions}; supported are {supported}"
    )]
    Suites {
        /// The value of the key.
        value: String,
        /// The enabled versions.
        versions: String,
        /// The supported suites, by Java's names.
        supported: String,
    },
}

/// The TLS versions to offer. `protocol` is `ssl.protocol`, which counts if `enabled` is empty.
pub(super) fn versions(
    enabled: &[String],
    protocol: &str,
) -> Result<Vec<&'static SupportedProtocolVersion>, ProtocolError> {
    let is_enabled = |name: &str| match enabled {
        // In Java, the protocol is the highest version of a context.
        [] => protocol != "TLSv1.2" || name == "TLSv1.2",
        names => names
            .iter()
            .any(|enabled| enabled.eq_ignore_ascii_case(name)),
    };
    let versions: Vec<_> = VERSIONS
        .iter()
        .filter(|(name, _)| is_enabled(name))
        .map(|(_, version)| *version)
        .collect();
    match versions.is_empty() {
        false => Ok(versions),
        true => Err(ProtocolError::Versions {
            key: "ssl.enabled.protocols",
            value: enabled.join(","),
        }),
    }
}

/// Keep the suites of `provider` that `names` lists; all if it is empty. Java's names of TLS 1.2 are those of the IANA, and
/// rustls prefixes those of TLS 1.3 with `TLS13`.
pub(super) fn select_suites(
    provider: &mut CryptoProvider,
    names: &[String],
    versions: &[&'static SupportedProtocolVersion],
) -> Result<(), ProtocolError> {
    let suites = &mut provider.cipher_suites;
    suites.retain(|suite| versions.contains(&suite.version()));
    if names.is_empty() {
        return Ok(());
    }
    let supported: Vec<_> = suites.iter().map(java_name).collect();
    suites.retain(|suite| names.contains(&java_name(suite)));
    // The order of the list is that of preference, as in Java.
    suites.sort_by_key(|suite| names.iter().position(|name| *name == java_name(suite)));
    match suites.is_empty() {
        false => Ok(()),
        true => Err(ProtocolError::Suites {
            value: names.join(","),
            versions: VERSIONS
                .iter()
                .filter(|(_, known)| versions.contains(known))
                .map(|(name, _)| *name)
                .collect::<Vec<_>>()
                .join(","),
            supported: supported.join(", "),
        }),
    }
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    let name = suite.suite().as_str().unwrap_or_default();
    name.replacen("TLS13_", "TLS_", 1)
}
