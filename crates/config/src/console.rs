//! Whether the status page has actions, and who may use them.

use super::{BrokerConfig, Listener, Origin, Password, Value};

/// The key that turns the console on.
pub const KEY: &str = "ottla.http.console.enable";
/// The key of its password, which also turns it on.
pub const PASSWORD_KEY: &str = "ottla.http.console.password";

/// How the users of the console log in.
#[derive(Clone, Debug)]
pub enum ConsoleLogin<'a> {
    /// With the token that the node prints at startup. They are anonymous.
    Token,
    /// With the password of the console. They are anonymous.
    Password(&'a Password),
    /// As the users of this listener.
    Users(&'a Listener),
}

impl BrokerConfig {
    /// `None` if the console is off. The error says what to change.
    pub fn console(&self) -> Result<Option<ConsoleLogin<'_>>, String> {
        let password = self.ottla.ottla_http_console_password.as_ref();
        let enabled = self
            .setting(KEY)
            .map(|it| (it.value == Value::Boolean(true), &it.origin));
        match (enabled, password) {
            _ if !self.is_broker() || self.http_listener().is_none() => Ok(None),
            (Some((false, _)), _) | (None, None) => Ok(None),
            // The default of an ephemeral broker gives way to any protection.
            (Some((true, Origin::Image(_))), None) => {
                let is_open = self.security.authorizer_class_name.is_empty();
                Ok(self
                    .console_login(None)
                    .ok()
                    .filter(|it| is_open && matches!(it, ConsoleLogin::Token)))
            }
            _ => self.console_login(password).map(Some),
        }
    }

    /// Whether the console is on and has a login, which all status pages of this node then need.
    pub(super) fn has_console_login(&self) -> bool {
        matches!(
            self.console(),
            Ok(Some(ConsoleLogin::Password(_) | ConsoleLogin::Users(_)))
        )
    }

    fn console_login<'a>(
        &'a self,
        password: Option<&'a Password>,
    ) -> Result<ConsoleLogin<'a>, String> {
        let internal = self
            .inter_broker_listener()
            .map(|it| it.name)
            .unwrap_or_default();
        let protected = self
            .open_listeners()
            .filter(|it| !it.is_controller && self.authenticates(it));
        let listener =
            protected.min_by_key(|it| (self.requires_certificate(it), it.name == internal));
        let of_page = self.ottla.ottla_http_password.as_ref();
        match (listener, password) {
            (Some(listener), _) if self.requires_certificate(listener) => Err(format!(
                "the listener {} requires client certificates, with which nobody can log in to the console. Add a listener with SASL, or set {KEY}=false",
                listener.name
            )),
            (Some(listener), Some(_)) => Err(format!(
                "{PASSWORD_KEY} would bypass the logins of the listener {}. Set {KEY}=true instead, and visitors log in as its users",
                listener.name
            )),
            (Some(listener), None) => {
                if let Some(endpoint) = self.http_listener().filter(|_| !self.is_https()) {
                    self.check_cleartext_logins("ottla.http.listener", &endpoint, listener)?;
                }
                Ok(ConsoleLogin::Users(listener))
            }
            (None, Some(password)) if password.reveal().is_empty() => {
                Err(format!("{PASSWORD_KEY} is empty"))
            }
            (None, Some(_)) if password == of_page => Err(format!(
                "{PASSWORD_KEY} must differ from ottla.http.password, which allows no changes"
            )),
            (None, Some(password)) => Ok(ConsoleLogin::Password(password)),
            (None, None) if of_page.is_some() => Err(format!(
                "the console needs {PASSWORD_KEY}, because ottla.http.password allows no changes"
            )),
            (None, None) => Ok(ConsoleLogin::Token),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_console_is_never_more_open_than_was_asked_for() {
        let (on, password) = ((KEY, "true"), (PASSWORD_KEY, "secret"));
        let (reachable, of_page) = (
            ("ottla.http.listener", ":9404"),
            ("ottla.http.password", "secret"),
        );
        let (sasl, scram) = (
            ("listeners", "SASL_PLAINTEXT://:9092"),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        );
        for (settings, expected) in [
            (&[][..], "None"),
            (&[of_page], "None"),
            (&[password, (KEY, "false")], "None"),
            (&[on], "Token"),
            (&[password, reachable], "Password"),
            (&[on, sasl, scram], "Users"),
            (&[on, sasl, scram, reachable], "unencrypted"),
            (&[on, reachable], "Token"),
            (&[on, of_page], "allows no changes"),
            (&[password, of_page], "must differ"),
            (&[on, (PASSWORD_KEY, "")], "is empty"),
            (&[password, sasl, scram], "would bypass"),
        ] {
            let found = match BrokerConfig::with_overrides(settings.iter().copied()) {
                Ok(config) => format!("{:?}", config.console()),
                Err(error) => error.to_string(),
            };
            assert!(found.contains(expected), "{settings:?}: {found}");
        }
    }
}
