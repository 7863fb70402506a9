//! Which JAAS configuration applies to a listener or a client (`JaasContext`).
//!
//! | For | The first of |
//! |---|---|
//! | a listener, and connections to other nodes on it | `listener.name.NAME.MECHANISM.sasl.jaas.config`; the sections `NAME.KafkaServer` and `KafkaServer` of the JAAS file; `sasl.jaas.config` without a mechanism, which Apache Kafka ignores |
//! | a client | `sasl.jaas.config`; the section `KafkaClient` |

use super::jaas;
use super::jaas::LoginModule;
use super::jaas_file::JaasFile;
use crate::{BrokerConfig, Password, SystemProperties, Value, key_name};

pub(crate) const PLAIN_LOGIN_MODULE: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule";
pub(crate) const SCRAM_LOGIN_MODULE: &str =
    "org.apache.kafka.common.security.scram.ScramLoginModule";
pub(crate) const OAUTHBEARER_LOGIN_MODULE: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
pub(crate) const KERBEROS_LOGIN_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
/// It has no say in who logs in with the mechanisms here.
const ZOOKEEPER_LOGIN_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
const ALLOWED: &str = "org.apache.kafka.allowed.login.modules";
const DISALLOWED: &str = "org.apache.kafka.disallowed.login.modules";

/// The login modules that apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JaasContext {
    /// The key or the section, for messages.
    pub place: String,
    pub modules: Vec<LoginModule>,
    /// Whether it is for all mechanisms, so that its modules may be those of others.
    pub(crate) is_shared: bool,
}

impl JaasContext {
    /// The context of a client; `text` is its `sasl.jaas.config`.
    pub fn for_client(
        text: &str,
        file: impl FnOnce() -> Option<JaasFile>,
        properties: &SystemProperties,
    ) -> Result<Option<Self>, String> {
        let context = match text {
            "" => Self::from_file(file().as_ref(), &["KafkaClient"])?,
            text => Some(Self::from_key(key_name!("sasl.jaas.config"), text, false)?),
        };
        context.map(|found| found.allowed(properties)).transpose()
    }

    fn from_key(key: &str, text: &str, is_shared: bool) -> Result<Self, String> {
        let module = jaas::parse(text).map_err(|error| format!("{key}: {error}"))?;
        Ok(Self {
            place: key.to_owned(),
            modules: vec![module],
            is_shared,
        })
    }

    fn from_file(file: Option<&JaasFile>, names: &[&str]) -> Result<Option<Self>, String> {
        let section = file.map_or(Ok(None), |file| file.section(names))?;
        Ok(section.map(|(place, modules)| Self {
            place,
            modules,
            is_shared: true,
        }))
    }

    /// Fails if the system properties forbid one of the modules.
    fn allowed(self, properties: &SystemProperties) -> Result<Self, String> {
        let (key, is_wanted) = match properties.get(ALLOWED) {
            Some(_) => (ALLOWED, true),
            None => (DISALLOWED, false),
        };
        let list = properties.get(key).unwrap_or_default();
        for LoginModule { class, .. } in &self.modules {
            if list.split(',').any(|listed| listed.trim() == class) != is_wanted {
                return Err(format!("{}: {class} is not allowed by -D{key}", self.place));
            }
        }
        Ok(self)
    }

    /// Fails if one of the modules may bring rules of its own for who logs in.
    pub(super) fn check_modules(&self) -> Result<(), String> {
        let own = [
            PLAIN_LOGIN_MODULE,
            SCRAM_LOGIN_MODULE,
            OAUTHBEARER_LOGIN_MODULE,
            KERBEROS_LOGIN_MODULE,
            ZOOKEEPER_LOGIN_MODULE,
        ];
        let mut classes = self.modules.iter().map(|module| module.class.as_str());
        match classes.find(|class| !own.contains(class)) {
            Some(class) => Err(format!(
                "{}: the login module {class} is a Java class, which cannot run here",
                self.place
            )),
            None => Ok(()),
        }
    }

    /// The modules of this class, in their order.
    pub(super) fn modules_of(&self, class: &'static str) -> impl Iterator<Item = &LoginModule> {
        self.modules.iter().filter(move |one| one.class == class)
    }

    /// The option of the first module that has it, which is how Apache Kafka finds the name and password to log in with.
    pub fn option(&self, name: &str) -> Option<&Password> {
        self.modules.iter().find_map(|one| one.options.get(name))
    }
}

impl BrokerConfig {
    /// The context for a mechanism of a listener; `None` if there is none.
    pub fn jaas_context(
        &self,
        listener: &str,
        mechanism: &str,
    ) -> Result<Option<JaasContext>, String> {
        let listener = listener.to_ascii_lowercase();
        let of_key = |key: &str, is_shared| match &self.setting(key)?.value {
            Value::Password(text) => Some(JaasContext::from_key(key, text.reveal(), is_shared)),
            _ => None,
        };
        let of_file = || {
            let own = format!("{listener}.KafkaServer");
            JaasContext::from_file(self.jaas_file(), &[&own, "KafkaServer"]).transpose()
        };
        let (prefix, mechanism) = (
            format!("listener.name.{listener}"),
            mechanism.to_ascii_lowercase(),
        );
        of_key(&format!("{prefix}.{mechanism}.sasl.jaas.config"), false)
            .or_else(of_file)
            .or_else(|| of_key(&format!("{prefix}.sasl.jaas.config"), true))
            .or_else(|| of_key(key_name!("sasl.jaas.config"), true))
            .map(|context| context?.allowed(self.system_properties()))
            .transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{assert_refused, loaded};

    const LISTENERS: &str = "
        listeners=KEY://:1,OWN://:2,REST://:3
        listener.security.protocol.map=KEY:SASL_PLAINTEXT,OWN:SASL_PLAINTEXT,REST:SASL_PLAINTEXT
        sasl.enabled.mechanisms=PLAIN
        KAFKA_OPTS=-Djava.security.auth.login.config=/jaas -Dsecret=hunter2
    ";

    #[test]
    fn the_key_comes_first_then_the_section_of_the_listener_then_that_of_all() {
        let (plain, scram) = (PLAIN_LOGIN_MODULE, SCRAM_LOGIN_MODULE);
        let file = format!(
            "KafkaServer {{
                {scram} required username=s password=t user_no=n;
                {plain} required username=p password=q user_a=\"${{secret}}\";
                {plain} optional user_a=later user_b=b;
            }};
            own.KafkaServer {{ {plain} required user_own=o; }};
            key.KafkaServer {{ {plain} required user_no=n; }};
            rest.KafkaServer {{ }};
            KafkaClient {{ {plain} required user_no=n; }};
            Client {{ org.example.Other required a=\"${{java.home}}\"; }};"
        );
        let lines = format!(
            "{LISTENERS}listener.name.key.plain.sasl.jaas.config={plain} required user_key=k;
            sasl.jaas.config={plain} required user_no=n;"
        );
        let loaded = loaded(&lines, &[("/jaas", &file)]).unwrap();
        let users = ["KEY", "OWN", "REST"].map(|listener| loaded.users(listener));
        assert_eq!(users, ["key:k", "own:o", "a:hunter2 b:b"]);
        assert_eq!(loaded.login("REST", "SCRAM-SHA-256"), "s:t");
    }

    #[test]
    fn a_file_that_is_needed_must_be_right() {
        let plain = format!("{PLAIN_LOGIN_MODULE} required user_a=hunter2;");
        assert_refused(LISTENERS, &[], "cannot read /jaas");
        for (file, words) in [
            (
                format!("\nKafkaServer {{ {plain} }}"),
                "/jaas (java.security.auth.login.config), line 2",
            ),
            (
                format!("kafkaServer {{ {plain} }};"),
                "a section KafkaServer or key.KafkaServer",
            ),
            (
                format!("KafkaServer {{ {plain} a.Ldap required; }};"),
                "the login module a.Ldap",
            ),
            (
                format!("KafkaServer {{ {plain} }}; OWN.KafkaServer {{ {plain} }};"),
                "section OWN.KafkaServer",
            ),
            (
                format!("KafkaServer {{ {plain} }}; onw.KafkaServer {{ {plain} }};"),
                "section onw.KafkaServer",
            ),
        ] {
            assert_refused(LISTENERS, &[("/jaas", &file)], words);
        }
    }

    #[test]
    fn a_file_may_lack_what_is_not_needed() {
        let scram = loaded(
            &format!("{LISTENERS}sasl.enabled.mechanisms=SCRAM-SHA-256"),
            &[],
        );
        assert!(
            scram
                .unwrap()
                .notable
                .contains("the JAAS file is not used: cannot read /jaas")
        );
        let file = format!("KafkaServer {{ {SCRAM_LOGIN_MODULE} required; }};");
        let both = loaded(
            &format!("{LISTENERS}sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256"),
            &[("/jaas", &file)],
        );
        assert!(
            both.unwrap()
                .notable
                .contains("nobody can log in with PLAIN on listener OWN")
        );
    }

    #[test]
    fn oauthbearer_has_its_options_from_the_file() {
        let file = format!(
            "KafkaServer {{ {OAUTHBEARER_LOGIN_MODULE} required unsecuredValidatorRequiredScope=a; }};"
        );
        let lines = format!(
            "{LISTENERS}sasl.enabled.mechanisms=OAUTHBEARER
            sasl.server.callback.handler.class=org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
        );
        let config = loaded(&lines, &[("/jaas", &file)]).unwrap().config;
        let tokens = &config.sasl_listener("OWN").unwrap().oauthbearer;
        assert!(
            matches!(tokens, Some(crate::OAuthBearerConfig::Unsecured(tokens)) if tokens.required_scope == ["a"])
        );
    }
}
