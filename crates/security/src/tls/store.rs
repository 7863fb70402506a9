//! Reads keystores and truststores: JKS, JCEKS, PKCS#12 and PEM files, and PEM text in the configuration
//! (`DefaultSslEngineFactory`).

mod ber;
mod error;
mod jks;
mod key_store;
mod pbe;
pub(super) mod pem;
mod pkcs12;
mod pkcs12_kdf;

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rustls::pki_types::CertificateDer;

pub use self::error::KeyStoreError;
use self::key_store::Format;
pub use self::key_store::{KeyEntry, KeyStore};
pub use self::pbe::Budget;
use self::pem::PemError;
use super::certificate::Certificate;
use ottla_config::{Password, SslConfig, StoreConfig};

/// Largest file, bytes. All public CAs together take 200 KB.
const MAX_FILE_SIZE: u64 = 16 << 20;

/// Why a keystore or truststore cannot be used. The messages say how to fix it.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Keys that do not go together.
    #[error("{0}")]
    Combination(String),
    /// The file cannot be read.
    #[error("cannot read {}: {error}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The reason.
        error: io::Error,
    },
    /// PEM text cannot be used.
    #[error("{place} {error}")]
    Pem {
        /// The file, or the key with the text.
        place: String,
        /// The reason.
        error: PemError,
    },
    /// A PEM file under another type.
    #[error("{} is a PEM file: set {key}=PEM", path.display())]
    IsPem {
        /// The file.
        path: PathBuf,
        /// The key with the wrong type.
        key: String,
    },
    /// A store with entries that are Java objects.
    #[error(
        "{} is a {kind} file with secret keys, which only Java reads. Convert it with `keytool -importkeystore -srckeystore {} \
         -srcstoretype {kind} -destkeystore {} -deststoretype PKCS12` and set {key}={}",
        path.display(), path.display(), converted.display(), converted.display()
    )]
    Java {
        /// The file.
        path: PathBuf,
        /// The type of the file.
        kind: &'static str,
        /// The file that the command writes.
        converted: PathBuf,
        /// The key with the file name.
        key: String,
    },
    /// A PKCS#12 file cannot be read.
    #[error("{} {reason}", path.display())]
    Pkcs12 {
        /// The file.
        path: PathBuf,
        /// What is wrong, beginning with a verb.
        reason: String,
    },
    /// Another file cannot be read.
    #[error("{} {reason}", path.display())]
    Contents {
        /// The file.
        path: PathBuf,
        /// What is wrong, beginning with a verb.
        reason: String,
    },
    /// A valid store has no trusted certificate that can be read.
    #[error("{} {reason}", path.display())]
    NothingTrusted {
        /// The file.
        path: PathBuf,
        /// Why, beginning with a verb.
        reason: &'static str,
    },
}

/// Read the keys of a keystore; at least one.
pub(super) fn keystore(config: &SslConfig) -> Result<Vec<KeyEntry>, StoreError> {
    let store = &config.keystore;
    let key_password = config.key_password.as_ref().map(Password::reveal);
    match (&store.location, &config.key, &store.certificates) {
        (None, Some(key), Some(chain)) => {
            check_pem(store, "ssl.keystore")?;
            let of_key = |error| pem_error("ssl.keystore.key", error);
            let of_chain = |error| pem_error("ssl.keystore.certificate.chain", error);
            Ok(vec![KeyEntry {
                key: pem::private_key(key.reveal(), key_password).map_err(of_key)?,
                certificates: pem::certificates(chain.reveal()).map_err(of_chain)?,
            }])
        }
        (Some(_), None, None) => match read(store, "ssl.keystore")? {
            Contents::Pem { path, text } => {
                let failed = |error| pem_error(&path.display().to_string(), error);
                Ok(vec![KeyEntry {
                    key: pem::private_key(&text, key_password).map_err(failed)?,
                    certificates: pem::certificates(&text).map_err(failed)?,
                }])
            }
            Contents::Binary(file) => file.keys(store, key_password),
        },
        (Some(_), _, _) => combination(
            "ssl.keystore.location cannot be combined with ssl.keystore.key and ssl.keystore.certificate.chain: remove one of them",
        ),
        (None, Some(_), None) => {
            combination("ssl.keystore.key also needs ssl.keystore.certificate.chain")
        }
        (None, None, Some(_)) => {
            combination("ssl.keystore.certificate.chain also needs ssl.keystore.key")
        }
        (None, None, None) => combination(
            "there is no certificate: set ssl.keystore.location and ssl.keystore.type (JKS, PKCS12 or PEM); `ottla certificates` makes one for a trial",
        ),
    }
}

/// Read the trusted certificates of a listener; `None` if there is no truststore.
pub(crate) fn truststore(
    store: &StoreConfig,
) -> Result<Option<Vec<CertificateDer<'static>>>, StoreError> {
    match (&store.location, &store.certificates) {
        (None, None) if store.password.is_some() => {
            combination("ssl.truststore.password is set, but ssl.truststore.location is not")
        }
        (None, None) => Ok(None),
        (Some(_), Some(_)) => combination(
            "ssl.truststore.location cannot be combined with ssl.truststore.certificates: remove one of them",
        ),
        (None, Some(text)) => {
            check_pem(store, "ssl.truststore")?;
            let certificates = pem::certificates(text.reveal());
            let failed = |error| pem_error("ssl.truststore.certificates", error);
            certificates.map(Some).map_err(failed)
        }
        (Some(_), None) => match read(store, "ssl.truststore")? {
            Contents::Pem { path, text } => {
                let failed = |error| pem_error(&path.display().to_string(), error);
                pem::certificates(&text).map(Some).map_err(failed)
            }
            Contents::Binary(file) => file.trusted(store).map(Some),
        },
    }
}

/// What a store's file holds.
enum Contents {
    Pem { path: PathBuf, text: String },
    Binary(Binary),
}

/// A file in one of Java's formats.
struct Binary {
    path: PathBuf,
    bytes: Vec<u8>,
    format: Format,
    /// `ssl.keystore` or `ssl.truststore`.
    prefix: &'static str,
}

/// Read the file of `store`; `prefix` is `ssl.keystore` or `ssl.truststore`.
fn read(store: &StoreConfig, prefix: &'static str) -> Result<Contents, StoreError> {
    let path = PathBuf::from(store.location.as_deref().unwrap_or_default());
    let mut bytes = Vec::new();
    let file = File::open(&path);
    if let Err(error) = file.and_then(|file| file.take(MAX_FILE_SIZE + 1).read_to_end(&mut bytes)) {
        return Err(StoreError::Read { path, error });
    }
    let kind = store.kind.to_ascii_uppercase();
    if !["JKS", "PKCS12", "JCEKS", "PEM"].contains(&kind.as_str()) {
        return combination(&format!(
            "{prefix}.type={} is not supported: use JKS, PKCS12, JCEKS or PEM",
            store.kind
        ));
    }
    let text = || ottla_text::decode(&bytes).lossy();
    let reason = match Format::detect(&bytes) {
        _ if bytes.is_empty() => "is empty".to_owned(),
        _ if bytes.len() as u64 > MAX_FILE_SIZE => {
            format!("is larger than {} MiB", MAX_FILE_SIZE >> 20)
        }
        Some(format) if kind == "PEM" => {
            format!("is a {0} file: set {prefix}.type={0}", format.name())
        }
        // As in Java, the contents decide: since Java 9, keytool writes PKCS#12 into files that are called JKS.
        Some(format) => {
            return Ok(Contents::Binary(Binary {
                path,
                bytes,
                format,
                prefix,
            }));
        }
        None if Certificate::parse(&bytes[..].into()).is_some() => format!(
            "is a single certificate in DER: convert it with `openssl x509 -inform DER` and set {prefix}.type=PEM"
        ),
        None if kind == "PEM" => {
            check_pem(store, prefix)?;
            let text = text().into_owned();
            return Ok(Contents::Pem { path, text });
        }
        None if text().contains("-----BEGIN ") => {
            let key = format!("{prefix}.type");
            return Err(StoreError::IsPem { path, key });
        }
        // A secret of Kubernetes that was encoded twice.
        None if pem::base64(&text()).is_some_and(|plain| Format::detect(&plain).is_some()) => {
            "is a store in Base64: decode it with `base64 -d`".to_owned()
        }
        None => KeyStoreError::Format.to_string(),
    };
    Err(StoreError::Contents { path, reason })
}

impl KeyStore {
    /// Read a store. As in Java, its checksum is not checked without a `password`, and what needs one is skipped.
    ///
    /// # Errors
    /// See [`KeyStoreError`].
    pub fn load(
        bytes: &[u8],
        password: Option<&str>,
        budget: &mut Budget,
    ) -> Result<Self, KeyStoreError> {
        match Format::detect(bytes).ok_or(KeyStoreError::Format)? {
            Format::Jks | Format::Jceks => jks::load(bytes, password),
            Format::Pkcs12 => pkcs12::load(bytes, password, budget),
        }
    }
}

impl Binary {
    fn keys(
        &self,
        config: &StoreConfig,
        key_password: Option<&str>,
    ) -> Result<Vec<KeyEntry>, StoreError> {
        // The configuration does not tell an empty password from none.
        let password = config.password.as_ref().map_or("", Password::reveal);
        let budget = &mut Budget::default();
        let store = match KeyStore::load(&self.bytes, Some(password), budget) {
            Err(KeyStoreError::WrongPassword) if password.is_empty() => {
                return combination("ssl.keystore.location also needs ssl.keystore.password");
            }
            loaded => loaded.map_err(|error| self.unreadable(&error))?,
        };
        if store.keys.is_empty() {
            return Err(self.error("contains no private key: it looks like a truststore".into()));
        }
        // keytool ignores `-keypass` for PKCS#12, so `ssl.key.password` may be set and not be the key's.
        let mut passwords: Vec<_> = key_password.into_iter().chain([password, ""]).collect();
        passwords.dedup();
        match store.into_keys(&passwords, budget) {
            Ok(keys) if keys.is_empty() => {
                Err(self.error("contains no certificate for its private key".into()))
            }
            Ok(keys) => Ok(keys),
            Err((alias, KeyStoreError::WrongPassword)) => Err(self.error(match key_password {
                Some(_) => format!("contains the key {alias:?}, which ssl.key.password does not decrypt"),
                None => format!("contains the key {alias:?}, which has a password of its own: set ssl.key.password"),
            })),
            Err((_, error)) => Err(self.unreadable(&error)),
        }
    }

    fn trusted(self, config: &StoreConfig) -> Result<Vec<CertificateDer<'static>>, StoreError> {
        let password = config.password.as_ref().map(Password::reveal);
        let store = KeyStore::load(&self.bytes, password, &mut Budget::default());
        let store = store.map_err(|error| self.unreadable(&error))?;
        let reason = match store.has_hidden_parts {
            _ if !store.trusted.is_empty() => return Ok(store.trusted),
            true => "has encrypted certificates: set ssl.truststore.password",
            false => "contains no certificate",
        };
        let path = self.path;
        Err(StoreError::NothingTrusted { path, reason })
    }

    fn unreadable(&self, error: &KeyStoreError) -> StoreError {
        let prefix = self.prefix;
        match error {
            KeyStoreError::SecretKeys => java(self.path.clone(), self.format.name(), prefix),
            KeyStoreError::WrongPassword => self.error(format!(
                "cannot be opened with {prefix}.password: the password is wrong"
            )),
            other => self.error(other.to_string()),
        }
    }

    fn error(&self, reason: String) -> StoreError {
        let path = self.path.clone();
        match self.format {
            Format::Pkcs12 => StoreError::Pkcs12 { path, reason },
            Format::Jks | Format::Jceks => StoreError::Contents { path, reason },
        }
    }
}

/// PEM text in the configuration needs the type PEM, which has no password of its own.
fn check_pem(store: &StoreConfig, prefix: &str) -> Result<(), StoreError> {
    if !store.kind.eq_ignore_ascii_case("PEM") {
        return combination(&format!(
            "certificates in the configuration itself are PEM: set {prefix}.type=PEM instead of {}",
            store.kind
        ));
    }
    match store.password {
        Some(_) => combination(&format!(
            "{prefix}.password cannot be used with PEM: remove it; an encrypted private key needs ssl.key.password"
        )),
        None => Ok(()),
    }
}

fn combination<T>(message: &str) -> Result<T, StoreError> {
    Err(StoreError::Combination(message.to_owned()))
}

fn pem_error(place: &str, error: PemError) -> StoreError {
    let place = place.to_owned();
    StoreError::Pem { place, error }
}

fn java(path: PathBuf, kind: &'static str, prefix: &str) -> StoreError {
    let converted = path.with_extension("p12");
    StoreError::Java {
        converted: match converted == path {
            true => Path::new(&format!("{}.converted", path.display())).into(),
            false => converted,
        },
        path,
        kind,
        key: format!("{prefix}.location"),
    }
}

#[cfg(test)]
mod tests;
