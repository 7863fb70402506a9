//! The HTTP listener: its address, whether it uses TLS, and its login.

use super::{BrokerConfig, Endpoint, Listener, SecurityProtocol};
use crate::key_name;

/// The name under which the HTTP listener has its own `ssl.*` keys: `listener.name.http.ssl.keystore.location`.
pub const HTTP_LISTENER: &str = "HTTP";

impl BrokerConfig {
    /// The address of the HTTP listener; `None` if it is disabled.
    pub fn http_listener(&self) -> Option<Endpoint> {
        let (_, address) = self.http_scheme_and_address();
        Endpoint::parse(address.strip_suffix('/').unwrap_or(address)).ok()
    }

    /// Whether the HTTP listener uses TLS.
    pub fn is_https(&self) -> bool {
        self.http_scheme_and_address()
            .0
            .eq_ignore_ascii_case("https")
    }

    /// A warning if other machines would send the password of the HTTP listener in plain text.
    pub fn http_password_warning(&self) -> Option<&'static str> {
        let is_exposed = !self.http_listener()?.is_loopback() && !self.is_https();
        (is_exposed && self.ottla.ottla_http_password.is_some()).then_some(
            "ottla.http.password travels unencrypted: begin ottla.http.listener with https://",
        )
    }

    /// Whether the Kafka listeners may refuse something to a client that can reach the HTTP listener.
    pub fn is_secured(&self) -> bool {
        let asks_for_certificate = |listener: &Listener| {
            let value = self.value_for_listener(&listener.name, key_name!("ssl.client.auth"));
            listener.protocol == SecurityProtocol::Ssl
                && value.is_some_and(|it| it.to_string() != "none")
        };
        let is_only_local = self.open_listeners().all(|it| it.endpoint.is_loopback());
        !self.security.authorizer_class_name.is_empty()
            || (self.listeners.all.iter())
                .any(|it| it.protocol.uses_sasl() || asks_for_certificate(it))
            || is_only_local && self.http_listener().is_some_and(|it| !it.is_loopback())
    }

    /// Whether the HTTP listener has no password of any kind, and takes the token that the node prints instead.
    pub fn uses_http_token(&self) -> bool {
        self.ottla.ottla_http_password.is_none() && !self.has_console_login()
    }

    /// Whether the status page shows records to anybody.
    pub fn shows_records(&self) -> bool {
        self.ottla.ottla_http_records_enable != Some(false)
    }

    /// Refuses to take the logins of `listener` without TLS at `endpoint`, the value of `key`, if the network would see
    /// secrets there that it does not see on that listener.
    pub(super) fn check_cleartext_logins(
        &self,
        key: &str,
        endpoint: &Endpoint,
        listener: &Listener,
    ) -> Result<(), String> {
        let mechanisms =
            self.value_for_listener(&listener.name, key_name!("sasl.enabled.mechanisms"));
        let mechanisms = mechanisms
            .map(|it| it.to_string().to_ascii_uppercase())
            .unwrap_or_default();
        let hides_secrets = listener.protocol == SecurityProtocol::SaslSsl
            || listener.protocol.uses_sasl()
                && ["SCRAM", "GSSAPI"].iter().any(|it| mechanisms.contains(it));
        if !hides_secrets || endpoint.is_loopback() || self.ottla.ottla_http_cleartext_logins_enable
        {
            return Ok(());
        }
        Err(format!(
            "{key}: the passwords and tickets of the listener {} would cross the network unencrypted. Use https:// or a loopback address. Behind a proxy that terminates TLS, set ottla.http.cleartext.logins.enable=true",
            listener.name
        ))
    }

    /// What all links of the status page begin with: nothing, or a path without a final slash.
    pub fn http_path_prefix(&self) -> String {
        self.ottla
            .ottla_http_path_prefix
            .split('/')
            .filter(|it| !it.is_empty())
            .flat_map(|it| ["/", it])
            .collect()
    }

    fn http_scheme_and_address(&self) -> (&str, &str) {
        let text = self.ottla.ottla_http_listener.trim();
        text.split_once("://").unwrap_or(("http", text))
    }

    /// What is wrong with the settings of the HTTP listener.
    pub(super) fn http_fault(&self) -> Option<String> {
        let text = &self.ottla.ottla_http_listener;
        let is_known = self.is_https()
            || self
                .http_scheme_and_address()
                .0
                .eq_ignore_ascii_case("http");
        if !text.is_empty() && (!is_known || self.http_listener().is_none()) {
            return Some(format!("ottla.http.listener: {text} is not host:port"));
        }
        let prefix = self.http_path_prefix();
        if prefix.contains(|it: char| !it.is_ascii_alphanumeric() && !"/-._~".contains(it)) {
            return Some("ottla.http.path.prefix must be a path with letters, digits and -._~, such as /kafka".to_owned());
        }
        // The listener could not tell whether the proxy has removed it.
        if [
            "console", "topics", "groups", "clients", "events", "schemas", "metrics",
        ]
        .contains(&prefix.split('/').nth(1).unwrap_or_default())
        {
            return Some(format!(
                "ottla.http.path.prefix: the page uses {prefix} itself. Choose another path, such as /kafka"
            ));
        }
        let ottla = &self.ottla;
        let fault = match (&ottla.ottla_http_username, &ottla.ottla_http_password) {
            (Some(_), None) => "ottla.http.username needs ottla.http.password",
            (_, Some(password)) if password.reveal().is_empty() => {
                "ottla.http.password is empty: set one, or remove the key for a listener without a login"
            }
            (Some(user), _) if user.contains(':') => "ottla.http.username cannot contain a colon",
            _ => return None,
        };
        Some(fault.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_chooses_tls() {
        for (text, is_https) in [
            ("localhost:1", false),
            ("http://localhost:1/", false),
            ("HTTPS://localhost:1", true),
        ] {
            let config = BrokerConfig::with_overrides([("ottla.http.listener", text)]).unwrap();
            assert_eq!(config.is_https(), is_https, "{text}");
            assert_eq!(config.http_listener().unwrap().port, 1);
        }
    }

    #[test]
    fn logins_that_kafka_protects_need_tls_beyond_loopback() {
        let console = ("ottla.http.console.enable", "true");
        let opt_out = ("ottla.http.cleartext.logins.enable", "true");
        let users =
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";";
        for key in ["ottla.http.listener", "ottla.schema.registry.listener"] {
            for (protocol, mechanism, address, more, is_refused) in [
                ("SASL_PLAINTEXT", "SCRAM-SHA-512", ":1", None, true),
                ("SASL_PLAINTEXT", "PLAIN,GSSAPI", ":1", None, true),
                ("SASL_SSL", "PLAIN", "http://:1", None, true),
                ("SASL_SSL", "SCRAM-SHA-512", "https://:1", None, false),
                ("SASL_PLAINTEXT", "PLAIN", ":1", None, false),
                ("SASL_PLAINTEXT", "SCRAM-SHA-512", "[::1]:1", None, false),
                (
                    "SASL_PLAINTEXT",
                    "SCRAM-SHA-512",
                    ":1",
                    Some(opt_out),
                    false,
                ),
            ] {
                let settings = [
                    console,
                    (key, address),
                    ("listeners", "A://:2"),
                    ("inter.broker.listener.name", "A"),
                    ("listener.security.protocol.map", &format!("A:{protocol}")),
                    ("sasl.enabled.mechanisms", mechanism),
                    ("listener.name.a.plain.sasl.jaas.config", users),
                ];
                let error = BrokerConfig::with_overrides(settings.into_iter().chain(more)).err();
                let error = error.map(|it| it.to_string()).unwrap_or_default();
                let expected = format!("{key}: the passwords and tickets");
                assert_eq!(
                    error.contains(&expected),
                    is_refused,
                    "{settings:?}: {error}"
                );
            }
        }
    }

    #[test]
    fn half_a_protection_stops_the_start() {
        for (key, value) in [
            ("ottla.http.listener", "ssl://localhost:1"),
            ("ottla.http.username", "alice"),
            ("ottla.http.password", ""),
        ] {
            let error = BrokerConfig::with_overrides([(key, value)]).unwrap_err();
            assert!(error.to_string().contains(key), "{error}");
        }
    }
}
