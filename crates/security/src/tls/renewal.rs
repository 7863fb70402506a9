//! When certificates are read again, and whether they may replace those in use (`SslFactory`). Listeners and the connections
//! to other nodes follow the same rules, so that a broker shows the same certificate in both roles.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;

use ottla_config::{
    BrokerConfig, ClientAuth, DYNAMIC_SSL_KEYS, SecurityProtocol, SslConfig, Value, key_name,
};
use ottla_protocol::ids::Timestamp;

use super::certificate::{Certificate, Chains};
use super::ssl_error::SslError;

/// Dynamic configs of this broker, by name.
pub(super) type Overrides = BTreeMap<String, String>;

/// Inode, size, and time of the last change of the keystore and the truststore, which new permissions are, too.
type Files = [Option<(u64, u64, i64, i64)>; 2];

/// Why new certificates do not replace those in use.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReloadError {
    #[error(transparent)]
    Ssl(#[from] SslError),
    #[error("the new certificate of {0} has expired")]
    Expired(String),
    #[error("the new certificate of {subject} is not valid yet, and is taken when it is")]
    Early { subject: String, from: Timestamp },
    #[error(
        "the new certificate is for {new}, the current one for {old}: set ssl.allow.dn.changes=true if that is intended"
    )]
    Subject { old: String, new: String },
    #[error(
        "the new certificate lacks {0}, which the current one names: set ssl.allow.san.changes=true if that is intended"
    )]
    AlternativeNames(String),
}

/// When files are read again whose config is the same.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reread {
    /// When they have changed and then stayed the same for one check: a file may still be being written.
    Settled,
    Changed,
    Always,
}

/// What the certificates were last read from, successfully or not.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) config: SslConfig,
    files: Files,
    /// The files at the latest check.
    seen: Files,
    /// When the certificates in these files become valid, if they were refused as too early.
    valid_from: Option<Timestamp>,
}

impl Source {
    /// Call this before the files are read, so that no change is missed.
    pub(super) fn new(config: SslConfig) -> Self {
        let files = files(&config);
        Self {
            config,
            files,
            seen: files,
            valid_from: None,
        }
    }

    /// Whether it is time to read the certificates of `config`. If so, they count as read from now on.
    pub(super) fn advance(&mut self, config: SslConfig, now: Timestamp, reread: Reread) -> bool {
        let next = Self::new(config);
        let is_settled = std::mem::replace(&mut self.seen, next.files) == next.files;
        let is_due = match reread {
            _ if self.config != next.config => true,
            Reread::Always => true,
            _ if self.files == next.files => self.valid_from.is_some_and(|from| from <= now),
            Reread::Changed => true,
            Reread::Settled => is_settled,
        };
        if is_due {
            *self = next;
        }
        is_due
    }

    /// Whether the files have changed, and are not due yet.
    pub(super) fn is_being_written(&self) -> bool {
        self.seen != self.files
    }

    /// Call `replace` if the files have changed, or the certificates in them have become valid, and return its result.
    pub(super) fn renew<T>(
        &mut self,
        now: Timestamp,
        replace: impl FnOnce(&SslConfig) -> Result<T, ReloadError>,
    ) -> Option<Result<T, ReloadError>> {
        let is_due = self.advance(self.config.clone(), now, Reread::Changed);
        is_due.then(|| {
            let replaced = replace(&self.config);
            if let Err(ReloadError::Early { from, .. }) = &replaced {
                self.valid_from = Some(*from);
            }
            replaced
        })
    }
}

/// Certificates that are new must be valid. An expired CA at the end of a chain may be one that peers do not need.
pub(super) fn check_validity(
    old: &Chains,
    new: &Chains,
    now: Timestamp,
) -> Result<(), ReloadError> {
    for chain in new.iter().filter(|chain| !old.contains(chain)) {
        if let Some(own) = chain.first().filter(|own| own.not_after < now) {
            return Err(ReloadError::Expired(own.subject.clone()));
        }
        if let Some(early) = chain.iter().find(|one| now < one.not_before) {
            let (subject, from) = (early.subject.clone(), early.not_before);
            return Err(ReloadError::Early { subject, from });
        }
    }
    Ok(())
}

/// As in Kafka, subjects stay the same and no alternative name is lost, unless `config` allows it.
pub(super) fn check_names(
    old: &Chains,
    new: &Chains,
    config: &SslConfig,
) -> Result<(), ReloadError> {
    let [old, new] = [old, new].map(|chains| {
        let own = chains.iter().filter_map(|chain| chain.first());
        own.collect::<Vec<_>>()
    });
    let check = |old: &Certificate, new: &Certificate| {
        if !config.allow_dn_changes && !old.subject.eq_ignore_ascii_case(&new.subject) {
            let (old, new) = (old.subject.clone(), new.subject.clone());
            return Err(ReloadError::Subject { old, new });
        }
        let mut lost = old.alternative_names.difference(&new.alternative_names);
        match lost.next().filter(|_| !config.allow_san_changes) {
            Some(name) => Err(ReloadError::AlternativeNames(name.clone())),
            None => Ok(()),
        }
    };
    // With several keys, each certificate needs a counterpart.
    let any = |results: Vec<Result<(), ReloadError>>| {
        let best = results.into_iter().min_by_key(Result::is_err);
        best.unwrap_or(Ok(()))
    };
    (old.iter()).try_for_each(|old| any(new.iter().map(|new| check(old, new)).collect()))?;
    (new.iter()).try_for_each(|new| any(old.iter().map(|old| check(old, new)).collect()))
}

/// The `ssl.*` values of `listener`, dynamic ones first.
pub(super) fn listener_config(
    config: &BrokerConfig,
    overrides: &Overrides,
    listener: &str,
) -> SslConfig {
    let prefix = prefix(listener);
    SslConfig::new(|name| {
        let text = overrides.get(&format!("{prefix}{name}"));
        let text = text.filter(|_| DYNAMIC_SSL_KEYS.contains(&name));
        let dynamic = text.and_then(|text| ottla_config::key(name)?.parse(text).ok());
        dynamic.or_else(|| config.value_for_listener(listener, name))
    })
}

/// What the keys of `listener` begin with.
pub(super) fn prefix(listener: &str) -> String {
    format!("listener.name.{}.", listener.to_ascii_lowercase())
}

/// Whether nodes check that the certificate of `listener` names its host. An empty value turns that off.
pub(super) fn checks_host(config: &BrokerConfig, listener: &str) -> bool {
    let algorithm =
        config.value_for_listener(listener, key_name!("ssl.endpoint.identification.algorithm"));
    !matches!(algorithm, Some(Value::String(name)) if name.trim().is_empty())
}

/// Call `open` with the dynamic configs, and if that fails without them: they cannot be corrected while the broker does not
/// run.
pub(super) fn open_or_static<T>(
    listener: &str,
    overrides: &Overrides,
    open: impl Fn(&Overrides) -> Result<T, SslError>,
) -> Result<T, SslError> {
    open(overrides).or_else(|error| {
        let Some(Ok(opened)) = (!overrides.is_empty()).then(|| open(&Overrides::new())) else {
            return Err(error);
        };
        ottla_runtime::error!(listener, "cannot use the certificates of the dynamic configs, using those of the static configuration: {error}");
        Ok(opened)
    })
}

fn files(config: &SslConfig) -> Files {
    [&config.keystore, &config.truststore].map(|store| {
        let file = std::fs::metadata(store.location.as_ref()?).ok()?;
        Some((file.ino(), file.size(), file.ctime(), file.ctime_nsec()))
    })
}

/// The `ssl.*` values of `listener`, dynamic ones first.
pub(super) fn ssl_config(
    config: &BrokerConfig,
    overrides: &Overrides,
    listener: &str,
    protocol: SecurityProtocol,
) -> SslConfig {
    let mut ssl = listener_config(config, overrides, listener);
    // With SASL, clients need a certificate only if the key is set for this very listener (KIP-684).
    let own = format!(
        "listener.name.{}.ssl.client.auth",
        listener.to_ascii_lowercase()
    );
    if protocol == SecurityProtocol::SaslSsl && config.setting(&own).is_none() {
        ssl.client_auth = ClientAuth::None;
    }
    ssl
}
