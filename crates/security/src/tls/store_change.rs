//! Checks a change of the dynamic configs for keystores and truststores before it is stored, so that the operator gets
//! an error instead of a broker that goes on with its old certificates (`SslFactory.validateReconfiguration`).

use std::fmt::Display;

use ottla_config::dynamic_protection::listener_of_store;
use ottla_config::{BrokerConfig, SslConfig};
use ottla_protocol::ids::Timestamp;

use super::client::ClientTls;
use super::engine::SslEngine;
use super::renewal::{Overrides, ReloadError};
use super::roles::{Change, Roles};
use super::ssl_error::SslError;
use super::stores::Stores;
use super::{renewal, stores};
use crate::Principal;

/// Reads the stores of each listener that `changes` name, with the dynamic configs `current` as they would be afterwards.
/// A change without a value is a deletion.
/// The principal of the node must stay one that `may_act_as_node`.
///
/// # Errors
/// The reason why the node with the static configuration `config` would not use them.
pub fn check_store_change(
    config: &BrokerConfig,
    current: &Overrides,
    changes: &[(&str, Option<&str>)],
    now: Timestamp,
    may_act_as_node: &dyn Fn(&Principal) -> bool,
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
        let roles = roles_of(config, listener);
        let old = roles
            .as_ref()
            .map(|it| read(it, &it.settings(config, current)));
        let old = old.and_then(Result::ok);
        // What cannot be used must be removable, also one key after the other.
        if old.is_none() && !changes.iter().any(is_set) {
            continue;
        }
        let Some(roles) = roles else {
            return Err(format!(
                "This node has no listener {listener} with TLS whose stores can be updated dynamically"
            ));
        };
        let refusal =
            |reason: &dyn Display| format!("Listener {listener} cannot use these stores: {reason}");
        let settings = roles.settings(config, &changed);
        let new = read(&roles, &settings).map_err(|error| refusal(&error))?;
        let before = old.as_ref().map(Stores::chains).unwrap_or_default();
        renewal::check_names(&before, &new.chains(), &settings).map_err(|error| refusal(&error))?;
        match renewal::check_validity(&before, &new.chains(), now) {
            // A certificate that is not valid yet is taken when it is.
            Ok(()) | Err(ReloadError::Early { .. }) => {}
            Err(error) => return Err(refusal(&error)),
        }
        let Some(old) = old else { continue };
        let change = Change {
            roles: &roles,
            old: &old,
            new: &new,
            now,
        };
        let rules = &settings.principal_mapping_rules;
        let checked = change.check_certificates(rules, may_act_as_node);
        checked.map_err(|reason| refusal(&reason))?;
        // Whoever replaces both stores with a matching pair moves all nodes to another CA on purpose.
        if roles.is_client && !change.is_move() {
            change.check_against_old().map_err(|it| refusal(&it))?;
        }
    }
    Ok(())
}

/// `None` if this node neither accepts nor opens connections with TLS on `listener`.
fn roles_of(config: &BrokerConfig, listener: &str) -> Option<Roles> {
    let mut own = config.open_listeners();
    if let Some(own) = own.find(|own| own.name.eq_ignore_ascii_case(listener)) {
        return (own.protocol.uses_tls()).then(|| Roles::new(config, listener, own.protocol, true));
    }
    let of_controllers = config.controller_listener().ok()?;
    let is_used = config.joins_cluster() && of_controllers.name.eq_ignore_ascii_case(listener);
    (is_used && of_controllers.protocol.uses_tls())
        .then(|| Roles::new(config, listener, of_controllers.protocol, false))
}

/// The stores of `settings`, if all `roles` can be set up with them.
fn read(roles: &Roles, settings: &SslConfig) -> Result<Stores, SslError> {
    let stores = Stores {
        keys: stores::read_keys(settings, roles.is_server)?,
        trusted: stores::read_trusted(settings, roles.is_client)?,
    };
    if roles.is_server {
        SslEngine::from_stores(settings, &stores)?;
    }
    if roles.is_client {
        ClientTls::from_stores(settings, &stores, true)?;
    }
    Ok(stores)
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
            let error = check_store_change(
                &config,
                &Overrides::new(),
                &[(name, Some(value))],
                NOW,
                &|_| true,
            )
            .err();
            let is_expected = match (&error, words) {
                (Some(error), Some(words)) => error.contains(words),
                (error, words) => error.is_none() && words.is_none(),
            };
            assert!(is_expected, "{name}={value}: {error:?}");
        }
        let stored = [KEYSTORE, TRUSTSTORE].map(|name| (name.to_owned(), "/missing".to_owned()));
        let deleted =
            check_store_change(&config, &stored.into(), &[(KEYSTORE, None)], NOW, &|_| true);
        assert_eq!(deleted, Ok(()));
    }

    #[test]
    fn a_change_that_cuts_the_node_off_is_refused() {
        let (dir, old, new) = (tempfile::tempdir().unwrap(), ca("old"), ca("new"));
        let file = |name: &str, text: String| write(&dir, name, text).display().to_string();
        let old_key = file("old-key", server(&old).pem());
        let new_key = file("new-key", server(&new).pem());
        let old_ca = file("old-ca", old.certificate.pem());
        let new_ca = file("new-ca", new.certificate.pem());
        let both = file("both", old.certificate.pem() + &new.certificate.pem());
        let config = BrokerConfig::with_overrides([
            ("process.roles", "broker"),
            ("controller.quorum.bootstrap.servers", "127.0.0.1:3"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", "INNER://127.0.0.1:1,APPS://127.0.0.1:2"),
            ("inter.broker.listener.name", "INNER"),
            (
                "listener.security.protocol.map",
                "INNER:SSL,APPS:SSL,CONTROLLER:SSL",
            ),
            ("ssl.client.auth", "required"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", old_key.as_str()),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", old_ca.as_str()),
        ]);
        let config = config.unwrap();
        for listener in ["inner", "controller", "apps"] {
            let key = format!("listener.name.{listener}.ssl.keystore.location");
            let trust = format!("listener.name.{listener}.ssl.truststore.location");
            let new_key = (key.as_str(), Some(new_key.as_str()));
            let new_ca = (trust.as_str(), Some(new_ca.as_str()));
            let mut current = Overrides::new();
            for (change, words) in [(new_key, "current truststore"), (new_ca, "new truststore")] {
                let error = check_store_change(&config, &current, &[change], NOW, &|_| true).err();
                let is_refused = error.as_ref().is_some_and(|error| error.contains(words));
                assert_eq!(is_refused, listener != "apps", "{change:?}: {error:?}");
            }
            let at_once = check_store_change(&config, &current, &[new_key, new_ca], NOW, &|_| true);
            assert_eq!(at_once, Ok(()));
            for step in [(trust.as_str(), Some(both.as_str())), new_key, new_ca] {
                assert_eq!(
                    check_store_change(&config, &current, &[step], NOW, &|_| true),
                    Ok(())
                );
                current.insert(step.0.to_owned(), step.1.unwrap().to_owned());
            }
        }
    }
}
