//! Checks a change of the dynamic configs for keystores and truststores before it is stored, so that the operator gets
//! an error instead of a broker that goes on with its old certificates (`SslFactory.validateReconfiguration`).

use ottla_protocol::ids::Timestamp;

use super::client::client_config;
use super::context::ssl_config;
use super::engine::{Chains, SslEngine, SslError};
use super::renewal::{self, Overrides, ReloadError};
use crate::config::BrokerConfig;
use crate::config::dynamic_protection::listener_of_store;

/// Reads the stores of each listener that `changes` name, with the dynamic configs `current` as they would be afterwards.
/// A change without a value is a deletion.
///
/// # Errors
/// The reason why the node with the static configuration `config` would not use them.
pub(crate) fn check_store_change(
    config: &BrokerConfig,
    current: &Overrides,
    changes: &[(&str, Option<&str>)],
    now: Timestamp,
) -> Result<(), String> {
    let mut changed = current.clone();
    let mut listeners = Vec::new();
    for &(name, value) in changes {
        match value {
            Some(value) => changed.insert(name.to_owned(), value.to_owned()),
            None => changed.remove(name),
        };
        let listener = listener_of_store(name).filter(|one| !listeners.contains(one));
        listeners.extend(listener);
    }
    for listener in listeners {
        let is_set = |(name, value): &(&str, Option<&str>)| {
            value.is_some() && listener_of_store(name) == Some(listener)
        };
        let before = read(config, current, listener);
        // What cannot be used must be removable, also one key after the other.
        if !matches!(before, Some(Ok(_))) && !changes.iter().any(is_set) {
            continue;
        }
        let Some(after) = read(config, &changed, listener) else {
            return Err(format!(
                "This node has no listener {listener} with TLS whose stores can be updated dynamically"
            ));
        };
        let before = before.and_then(Result::ok);
        let check = || -> Result<(), ReloadError> {
            let after = after?;
            if let Some(before) = &before {
                let settings = renewal::listener_config(config, &changed, listener);
                renewal::check_names(before, &after, &settings)?;
            }
            renewal::check_validity(&before.unwrap_or_default(), &after, now)
        };
        match check() {
            // A certificate that is not valid yet is taken when it is.
            Ok(()) | Err(ReloadError::Early { .. }) => {}
            Err(error) => {
                return Err(format!(
                    "Listener {listener} cannot use these stores: {error}"
                ));
            }
        }
    }
    Ok(())
}

/// The certificates that this node would show on `listener`; `None` if it neither accepts nor opens connections with TLS
/// there.
fn read(
    config: &BrokerConfig,
    overrides: &Overrides,
    listener: &str,
) -> Option<Result<Chains, SslError>> {
    let mut own = config.open_listeners();
    if let Some(own) = own.find(|own| own.name.eq_ignore_ascii_case(listener)) {
        let settings = ssl_config(config, overrides, listener, own.protocol);
        return (own.protocol.uses_tls())
            .then(|| SslEngine::new(&settings).map(|engine| engine.chains));
    }
    let of_controllers = config.controller_listener().ok()?;
    let is_used = config.joins_cluster() && of_controllers.name.eq_ignore_ascii_case(listener);
    let settings = renewal::listener_config(config, overrides, listener);
    (is_used && of_controllers.protocol.uses_tls())
        .then(|| client_config(&settings, true).map(|(_, chains)| chains))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{NOW, ca, params, server, signed_by, write};
    use super::*;

    const KEYSTORE: &str = "listener.name.ssl.ssl.keystore.location";
    const TRUSTSTORE: &str = "listener.name.ssl.ssl.truststore.location";

    #[test]
    fn only_stores_that_would_be_used_are_accepted() {
        let (dir, ca) = (tempfile::tempdir().unwrap(), ca("ca"));
        let file = |name: &str, text: String| write(&dir, name, text).display().to_string();
        let [old, new] = ["old", "new"].map(|name| file(name, server(&ca).pem()));
        let stranger = file("stranger", signed_by(&ca, params("stranger")).pem());
        let trusted = file("ca", ca.certificate.pem());
        let config = BrokerConfig::with_overrides([
            ("listeners", "PLAINTEXT://127.0.0.1:1,SSL://127.0.0.1:2"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &old),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &trusted),
        ]);
        let config = config.unwrap();
        for (name, value, words) in [
            (KEYSTORE, &*new, None),
            (TRUSTSTORE, &*trusted, None),
            (KEYSTORE, "/missing", Some("/missing")),
            (TRUSTSTORE, "/missing", Some("/missing")),
            (KEYSTORE, &*stranger, Some("ssl.allow.dn.changes")),
            (
                "listener.name.plaintext.ssl.keystore.location",
                &*new,
                Some("no listener plaintext"),
            ),
            (
                "listener.name.http.ssl.keystore.location",
                &*new,
                Some("no listener http"),
            ),
        ] {
            let error =
                check_store_change(&config, &Overrides::new(), &[(name, Some(value))], NOW).err();
            let is_expected = match (&error, words) {
                (Some(error), Some(words)) => error.contains(words),
                (error, words) => error.is_none() && words.is_none(),
            };
            assert!(is_expected, "{name}={value}: {error:?}");
        }
        let stored = [KEYSTORE, TRUSTSTORE].map(|name| (name.to_owned(), "/missing".to_owned()));
        let deleted = check_store_change(&config, &stored.into(), &[(KEYSTORE, None)], NOW);
        assert_eq!(deleted, Ok(()));
    }
}
