//! The settings of GSSAPI on a listener: the options of `Krb5LoginModule`, and the rules for principals.

use std::path::PathBuf;
use std::time::Duration;

use super::jaas_context::KERBEROS_LOGIN_MODULE;
use super::mechanism_keys::max_reauth;
use crate::{BrokerConfig, Value};

/// The name of the mechanism.
pub const GSSAPI: &str = "GSSAPI";
pub const RULES: &str = "sasl.kerberos.principal.to.local.rules";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosConfig {
    pub keytab: PathBuf,
    /// The service for which clients get their tickets. It may lack the realm.
    pub principal: String,
    /// The items of [`RULES`].
    pub rules: Vec<String>,
    /// The time after which a client must log in again.
    pub max_reauth: Option<Duration>,
}

impl KerberosConfig {
    /// `None` if the JAAS configuration has no login module for Kerberos.
    pub(super) fn new(config: &BrokerConfig, listener: &str) -> Result<Option<Self>, String> {
        let Some(context) = config.jaas_context(listener, GSSAPI)? else {
            return Ok(None);
        };
        let Some(module) = context.modules_of(KERBEROS_LOGIN_MODULE).next() else {
            return Ok(None);
        };
        context.check_modules()?;
        let place = &context.place;
        let option = |name: &str| {
            let text = module.options.get(name)?.reveal().trim();
            (!text.is_empty()).then_some(text)
        };
        let uses_keytab = option("useKeyTab").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let keytab = option("keyTab").filter(|_| uses_keytab).ok_or(format!(
            "{place}: GSSAPI needs the options useKeyTab=true and keyTab=\"PATH\""
        ))?;
        let principal = option("principal").filter(|name| *name != "*");
        let principal = principal.ok_or(format!(
            "{place}: GSSAPI needs the broker's name in the keytab, as in principal=\"kafka/HOST@REALM\""
        ))?;
        let mut prefixes = ["FILE:", "file:"].into_iter();
        let path = prefixes.find_map(|prefix| keytab.strip_prefix(prefix));
        let rules = match config.value_for_listener(listener, RULES) {
            Some(Value::List(rules)) => rules,
            _ => Vec::new(),
        };
        Ok(Some(Self {
            keytab: path.unwrap_or(keytab).into(),
            principal: principal.to_owned(),
            rules,
            max_reauth: max_reauth(config, listener, GSSAPI),
        }))
    }

    /// What to set if [`Self::new`] has found nothing.
    pub(super) fn advice(listener: &str) -> String {
        format!(
            "set listener.name.{}.gssapi.sasl.jaas.config={KERBEROS_LOGIN_MODULE} required useKeyTab=true storeKey=true \
             keyTab=\"PATH\" principal=\"kafka/HOST@REALM\";",
            listener.to_ascii_lowercase()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{assert_refused, loaded};

    const LISTENER: &str = "listeners=SASL_PLAINTEXT://:1\n";

    fn with_options(options: &str) -> String {
        format!(
            "{LISTENER}listener.name.sasl_plaintext.gssapi.sasl.jaas.config={KERBEROS_LOGIN_MODULE} required {options};"
        )
    }

    #[test]
    fn the_keytab_comes_from_the_key_or_from_the_jaas_file() {
        let options = r#"useKeyTab=TRUE keyTab="FILE:/k" principal="kafka/a@R""#;
        let file = format!("KafkaServer {{ {KERBEROS_LOGIN_MODULE} required {options}; }};");
        let of_file = format!("{LISTENER}KAFKA_OPTS=-Djava.security.auth.login.config=/jaas");
        for lines in [with_options(options), of_file] {
            let config = loaded(&lines, &[("/jaas", &file)]).unwrap().config;
            let expected = KerberosConfig {
                keytab: "/k".into(),
                principal: "kafka/a@R".to_owned(),
                rules: vec!["DEFAULT".to_owned()],
                max_reauth: None,
            };
            let external = config.external_logins("SASL_PLAINTEXT").unwrap();
            assert_eq!(external.kerberos, Some(expected));
        }
    }

    #[test]
    fn a_missing_option_is_named() {
        for (options, words) in [
            ("useTicketCache=true principal=a", "useKeyTab=true"),
            ("keyTab=k principal=a", "useKeyTab=true"),
            ("useKeyTab=true keyTab=k", "principal="),
            ("useKeyTab=true keyTab=k principal=\"*\"", "principal="),
        ] {
            assert_refused(&with_options(options), &[], words);
        }
    }
}
