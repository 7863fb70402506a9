//! How the clients of a SASL listener authenticate: its mechanisms, their users, and how long a session lasts.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::external_logins::ExternalLogins;
use super::jaas_context::PLAIN_LOGIN_MODULE;
use super::jaas_file;
use super::kerberos::{GSSAPI, KerberosConfig};
use super::mechanism_keys::{HANDLER, callback_handler, max_reauth};
use super::oauthbearer::OAuthBearerConfig;
use super::strimzi::StrimziConfig;
use crate::named_listeners::prefixed;
use crate::{BrokerConfig, Listener, Password, Value, key_name};

/// Apache Kafka's own classes that check a login, without their packages.
const CALLBACK_HANDLERS: [&str; 5] = [
    "PlainServerCallbackHandler",
    "ScramServerCallbackHandler",
    "SaslServerCallbackHandler",
    "OAuthBearerValidatorCallbackHandler",
    "OAuthBearerUnsecuredValidatorCallbackHandler",
];
/// Prefix of the options that name a user; the value is the password.
const USER_PREFIX: &str = "user_";

/// A supported SASL mechanism, other than GSSAPI.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SaslMechanism {
    /// User name and password (RFC 4616).
    Plain,
    /// SCRAM with SHA-256 (RFC 7677).
    ScramSha256,
    /// SCRAM with SHA-512.
    ScramSha512,
    /// Bearer tokens of OAuth 2 (RFC 7628).
    OAuthBearer,
}

impl SaslMechanism {
    /// All of them.
    pub const ALL: [Self; 4] = [
        Self::Plain,
        Self::ScramSha256,
        Self::ScramSha512,
        Self::OAuthBearer,
    ];

    /// The name in the protocol and in `sasl.enabled.mechanisms`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }
}

impl fmt::Display for SaslMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The SASL settings of a listener.
#[derive(Clone, Debug, PartialEq)]
pub struct SaslListener {
    /// Enabled mechanisms in the configured order, with the time after which their clients must re-authenticate.
    pub mechanisms: Vec<(SaslMechanism, Option<Duration>)>,
    /// Passwords of the users of PLAIN.
    pub plain_users: BTreeMap<String, Password>,
    /// The accepted tokens of OAUTHBEARER; `None` if it is not enabled.
    pub oauthbearer: Option<OAuthBearerConfig>,
    /// Maximum size of a SASL token, bytes.
    pub max_token_bytes: usize,
}

impl SaslListener {
    /// Read the settings of `listener`. The error is a single line that says what to change.
    pub(crate) fn new(
        config: &BrokerConfig,
        listener: &Listener,
    ) -> Result<(Self, ExternalLogins), String> {
        let name = &listener.name;
        let Some(Value::List(requested)) =
            config.value_for_listener(name, key_name!("sasl.enabled.mechanisms"))
        else {
            return Err(no_mechanism(name));
        };
        let mut mechanisms: Vec<(SaslMechanism, Option<Duration>)> = Vec::new();
        let mut external = ExternalLogins {
            groups_claim: ExternalLogins::groups_claim(config, name),
            ..ExternalLogins::default()
        };
        for text in requested.iter().filter(|text| !text.is_empty()) {
            if text.eq_ignore_ascii_case(GSSAPI) {
                external.kerberos = kerberos(config, listener)?;
                continue;
            }
            let known = SaslMechanism::ALL.into_iter();
            let Some(mechanism) = known
                .into_iter()
                .find(|known| known.name().eq_ignore_ascii_case(text))
            else {
                return Err(format!(
                    "listener {name}: SASL mechanism {text} is not supported: set sasl.enabled.mechanisms to {}",
                    supported()
                ));
            };
            if listener.is_controller && is_for_clients(config, name, mechanism) {
                continue;
            }
            let strimzi = StrimziConfig::new(config, name, mechanism)?;
            match mechanism {
                SaslMechanism::OAuthBearer => external.strimzi_bearer = strimzi,
                SaslMechanism::Plain if strimzi.is_some() => external.strimzi_plain = strimzi,
                _ => refuse_callback_handler(config, name, mechanism.name())?,
            }
            // SCRAM needs no JAAS configuration, so one that cannot be read does not matter.
            if matches!(
                mechanism,
                SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512
            ) && let Ok(Some(context)) = config.jaas_context(name, mechanism.name())
                && context.place != "sasl.jaas.config"
            {
                context.check_modules()?;
            }
            if mechanisms.iter().all(|(other, _)| *other != mechanism) {
                mechanisms.push((mechanism, max_reauth(config, name, mechanism.name())));
            }
        }
        let count = mechanisms.len() + usize::from(external.kerberos.is_some());
        if count == 0 {
            return Err(no_mechanism(name));
        }
        let has = |wanted| mechanisms.iter().any(|(mechanism, _)| *mechanism == wanted);
        let mut plain_users = BTreeMap::new();
        if has(SaslMechanism::Plain) && external.strimzi_plain.is_none() {
            plain_users = users_of_plain(config, name, count > 1)?;
        }
        let mut oauthbearer = None;
        if has(SaslMechanism::OAuthBearer) && external.strimzi_bearer.is_none() {
            let read = OAuthBearerConfig::new(config, name);
            oauthbearer = Some(read.map_err(|reason| format!("listener {name}: {reason}"))?);
        }
        let max_token_bytes =
            match config.value_for_listener(name, key_name!("sasl.server.max.receive.size")) {
                Some(Value::Int(bytes)) => usize::try_from(bytes).unwrap_or(0),
                _ => usize::MAX,
            };
        let sasl = Self {
            mechanisms,
            plain_users,
            oauthbearer,
            max_token_bytes,
        };
        Ok((sasl, external))
    }
}

/// The settings of GSSAPI, which is enabled. A controller listener does without it if it has no keytab.
fn kerberos(config: &BrokerConfig, listener: &Listener) -> Result<Option<KerberosConfig>, String> {
    let name = &listener.name;
    refuse_callback_handler(config, name, GSSAPI)?;
    let found = KerberosConfig::new(config, name)?;
    let is_set = |key: &str| config.setting(key).is_some();
    let is_own = is_set(&prefixed(name, key_name!("sasl.enabled.mechanisms")));
    let is_default = !is_own && !is_set(key_name!("sasl.enabled.mechanisms"));
    let advice = KerberosConfig::advice(name);
    match found {
        None if is_default => Err(format!(
            "listener {name} uses SASL, but sasl.enabled.mechanisms is not set and its default, GSSAPI (Kerberos), has no \
             keytab: set it to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER, or {advice}"
        )),
        None if is_own || !listener.is_controller => {
            Err(format!("listener {name}: GSSAPI has no keytab: {advice}"))
        }
        found => Ok(found),
    }
}

/// Whether nothing but the `sasl.enabled.mechanisms` of the whole broker asks for `mechanism` on a controller listener.
/// The users of SCRAM and the tokens of OAUTHBEARER are the same on all listeners, so every client could log in there.
/// Apache Kafka does not offer such a mechanism either: it needs a JAAS configuration for each one of a listener.
fn is_for_clients(config: &BrokerConfig, listener: &str, mechanism: SaslMechanism) -> bool {
    let of_nodes = &config.sasl.sasl_mechanism_controller_protocol;
    let has_jaas = match config.jaas_context(listener, mechanism.name()) {
        Ok(context) => context.is_some_and(|context| context.place != "sasl.jaas.config"),
        Err(_) => true,
    };
    mechanism != SaslMechanism::Plain
        && !has_jaas
        && !of_nodes.eq_ignore_ascii_case(mechanism.name())
        && (config.setting(&prefixed(listener, key_name!("sasl.enabled.mechanisms")))).is_none()
}

/// The users in the JAAS configuration. There may be none if clients have other mechanisms.
fn users_of_plain(
    config: &BrokerConfig,
    listener: &str,
    has_others: bool,
) -> Result<BTreeMap<String, Password>, String> {
    let example = format!("{PLAIN_LOGIN_MODULE} required user_alice=\"PASSWORD\";");
    let Some(context) = config.jaas_context(listener, "plain")? else {
        let (listener, property) = (listener.to_ascii_lowercase(), jaas_file::PROPERTY);
        let in_file = match config.jaas_file() {
            Some(_) => format!(
                "give the file of -D{property} a section KafkaServer or {listener}.KafkaServer"
            ),
            None => format!(
                "name a JAAS file in KAFKA_OPTS=-D{property}=FILE, or set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"
            ),
        };
        return Err(format!(
            "listener.name.{listener}.plain.sasl.jaas.config: PLAIN needs users: set this key to {example} or {in_file}"
        ));
    };
    let place = &context.place;
    let modules: Vec<_> = context.modules_of(PLAIN_LOGIN_MODULE).collect();
    if modules.is_empty() && !(context.is_shared && has_others) {
        return Err(format!(
            "{place}: the login module for PLAIN is {PLAIN_LOGIN_MODULE}"
        ));
    }
    context.check_modules()?;
    // If two modules have a user, the password is that of the first.
    let options = modules.iter().rev().flat_map(|module| &module.options);
    let mut users = BTreeMap::new();
    users.extend(options.filter_map(|(name, password)| {
        Some((name.strip_prefix(USER_PREFIX)?.to_owned(), password.clone()))
    }));
    if users.is_empty() && !has_others {
        return Err(format!(
            "{place}: there is no user, because username and password are only for connections between brokers; \
             each user has an option of its own, as in {example}"
        ));
    }
    Ok(users)
}

/// Refuse a Java class that decides who may log in, unless it is one of Apache Kafka's own.
fn refuse_callback_handler(
    config: &BrokerConfig,
    listener: &str,
    mechanism: &str,
) -> Result<(), String> {
    let is_own = |class: &str| {
        let name = class.rsplit('.').next().unwrap_or_default();
        class.starts_with("org.apache.kafka.common.security.") && CALLBACK_HANDLERS.contains(&name)
    };
    match callback_handler(config, listener, mechanism) {
        Some(class) if !is_own(&class) => Err(format!(
            "listener {listener}: {HANDLER} names the Java class {class}, which cannot run here: remove it, and use \
             the users of PLAIN or SCRAM, or OAUTHBEARER"
        )),
        _ => Ok(()),
    }
}

fn no_mechanism(listener: &str) -> String {
    format!(
        "listener {listener} has no SASL mechanism: set sasl.enabled.mechanisms to {}",
        supported()
    )
}

fn supported() -> String {
    let names: Vec<_> = SaslMechanism::ALL
        .iter()
        .map(|mechanism| mechanism.name())
        .chain([GSSAPI])
        .collect();
    format!("one or more of {}", names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SASL: [(&str, &str); 2] = [
        ("listeners", "PLAINTEXT://127.0.0.1:0,APP://127.0.0.1:1"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,APP:SASL_PLAINTEXT",
        ),
    ];

    fn listener(settings: &[(&str, &str)]) -> Result<SaslListener, String> {
        let config = BrokerConfig::with_overrides(SASL.iter().chain(settings).copied());
        let config = config.map_err(|error| error.to_string())?;
        assert_eq!(config.sasl_listener("PLAINTEXT"), None);
        Ok(SaslListener::clone(config.sasl_listener("APP").unwrap()))
    }

    #[test]
    fn a_listener_has_its_own_mechanisms_users_and_session_time() {
        let plain =
            format!("{PLAIN_LOGIN_MODULE} required username=admin user_alice=\" a \" user_bob=b;");
        let read = listener(&[
            ("sasl.enabled.mechanisms", "GSSAPI"),
            (
                "listener.name.app.sasl.enabled.mechanisms",
                "scram-sha-512, PLAIN,PLAIN",
            ),
            ("listener.name.app.plain.sasl.jaas.config", &plain),
            ("connections.max.reauth.ms", "5000"),
            ("listener.name.app.plain.connections.max.reauth.ms", "7000"),
        ])
        .unwrap();
        let ms = |ms| Some(Duration::from_millis(ms));
        let expected = [
            (SaslMechanism::ScramSha512, ms(5000)),
            (SaslMechanism::Plain, ms(7000)),
        ];
        assert_eq!(read.mechanisms, expected);
        let users: Vec<_> = read
            .plain_users
            .iter()
            .map(|(user, password)| (user.as_str(), password.reveal()))
            .collect();
        assert_eq!(users, [("alice", " a "), ("bob", "b")]);
    }

    #[test]
    fn a_controller_listener_offers_no_mechanism_that_is_only_meant_for_clients() {
        let login = format!("{PLAIN_LOGIN_MODULE} required username=n password=p user_n=p;");
        let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
        let voter = [
            ("process.roles", "controller"),
            ("listeners", "NODES://127.0.0.1:0"),
            ("controller.listener.names", "NODES"),
            ("listener.security.protocol.map", "NODES:SASL_PLAINTEXT"),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512,OAUTHBEARER"),
            ("sasl.mechanism.controller.protocol", "PLAIN"),
            ("listener.name.nodes.plain.sasl.jaas.config", &login),
        ];
        let named = (
            "listener.name.nodes.sasl.enabled.mechanisms",
            "PLAIN,SCRAM-SHA-512",
        );
        let with_jaas = ("listener.name.nodes.scram-sha-512.sasl.jaas.config", scram);
        for (more, expected) in [
            (None, "PLAIN"),
            (Some(named), "PLAIN SCRAM-SHA-512"),
            (Some(with_jaas), "PLAIN SCRAM-SHA-512"),
        ] {
            let config = BrokerConfig::with_overrides(voter.into_iter().chain(more)).unwrap();
            let offered = config.sasl_listener("NODES").unwrap().mechanisms.iter();
            let offered: Vec<_> = offered.map(|(one, _)| one.name()).collect();
            assert_eq!(offered.join(" "), expected, "{more:?}");
        }
    }

    #[test]
    fn what_is_missing_or_unsupported_is_named() {
        let plain = ("sasl.enabled.mechanisms", "PLAIN");
        for (settings, words) in [
            (&[][..], "its default, GSSAPI"),
            (
                &[("sasl.enabled.mechanisms", "PLAIN,GSSAPI")],
                "GSSAPI has no keytab",
            ),
            (
                &[("sasl.enabled.mechanisms", "NTLM")],
                "SASL mechanism NTLM is not supported",
            ),
            (&[("sasl.enabled.mechanisms", "")], "has no SASL mechanism"),
            (&[plain], "PLAIN needs users"),
            (
                &[
                    plain,
                    (
                        "listener.name.app.plain.sasl.server.callback.handler.class",
                        "org.example.Ldap",
                    ),
                ],
                "the Java class org.example.Ldap",
            ),
            (
                &[plain, ("sasl.jaas.config", "M required;")],
                "the login module for PLAIN is",
            ),
            (
                &[
                    plain,
                    (
                        "sasl.jaas.config",
                        "org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=hunter2;",
                    ),
                ],
                "there is no user",
            ),
            (
                &[plain, ("sasl.jaas.config", "M required a=\"hunter2;")],
                "quote that is opened at character 14",
            ),
        ] {
            let error = listener(settings).unwrap_err();
            assert!(
                error.contains(words) && !error.contains("hunter2"),
                "{error}"
            );
            // The key that is wrong is the one that was set.
            let shared = settings.iter().any(|(key, _)| *key == "sasl.jaas.config");
            assert!(
                !shared || !error.contains("plain.sasl.jaas.config"),
                "{error}"
            );
        }
    }
}
