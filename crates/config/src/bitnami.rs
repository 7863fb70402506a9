//! The variables with which Bitnami's image sets up TLS and SASL, and the files that it finds by their names.
//!
//! As in that image, they give a key its value only if nothing else does. Unlike there, no user has the default password
//! `bitnami`: a user exists only if a variable has its password.

use std::path::Path;

use super::foreign_variables::is_service_link;
use super::input::{Input, Settings};
use super::named_listeners::{NamedListeners, prefixed};
use super::report::{Finding, Verdict};
use super::sasl::jaas;
use super::sasl::jaas_context::{PLAIN_LOGIN_MODULE, SCRAM_LOGIN_MODULE};
use super::{Origin, Password, SaslMechanism, SecurityProtocol, Setting, key, mounts};
use crate::key_name;

const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
const STORE_TYPE: &str = "KAFKA_TLS_TYPE";
const TRUSTSTORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const STORE_PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
const USERS: &str = "KAFKA_CLIENT_USERS";
const PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";
const BROKER_LOGIN: [&str; 2] = ["KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD"];
const CONTROLLER_LOGIN: [&str; 2] = ["KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD"];
/// Former names, which take precedence.
const ALIASES: [(&str, &str); 2] = [
    ("KAFKA_BROKER_USER", USERS),
    ("KAFKA_BROKER_PASSWORD", PASSWORDS),
];
/// The origin of the image's defaults.
const IMAGE: Origin = Origin::Derived("the defaults of Bitnami's image");

/// The variables whose value can be in the file that `NAME_FILE` names.
const IN_FILES: [&str; 16] = [
    CLIENT_AUTH,
    STORE_TYPE,
    TRUSTSTORE,
    STORE_PASSWORD,
    USERS,
    PASSWORDS,
    BROKER_LOGIN[0],
    BROKER_LOGIN[1],
    CONTROLLER_LOGIN[0],
    CONTROLLER_LOGIN[1],
    "JAVA_TOOL_OPTIONS",
    "KAFKA_CFG_SASL_ENABLED_MECHANISMS",
    "KAFKA_CLUSTER_ID",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_MOUNTED_CONF_DIR",
    "KAFKA_OPTS",
];

/// A user of SCRAM that a new cluster starts with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramUser {
    pub mechanism: SaslMechanism,
    pub name: String,
    pub password: Password,
}

/// The environment, with the values of `NAME_FILE` and of former names under the names that they stand for.
pub(super) fn environment(input: &Input<'_>, findings: &mut Vec<Finding>) -> Vec<(String, String)> {
    let mut variables = input.environment.clone();
    let mut replace = |from: &str, name: &str, value: Option<String>| {
        variables.retain(|(other, _)| other != from && (other != name || value.is_none()));
        variables.extend(value.map(|value| (name.to_owned(), value)));
    };
    for name in IN_FILES {
        let from = format!("{name}_FILE");
        let path = input.variable(&from).filter(|path| !path.is_empty());
        let text = path.and_then(|path| match read_text(&path, input) {
            Ok(text) => Some(text.trim_end_matches(['\r', '\n']).to_owned()),
            Err(error) => {
                findings.push(finding(&from, Verdict::Invalid, error));
                None
            }
        });
        replace(&from, name, text);
    }
    for (from, name) in ALIASES {
        replace(from, name, input.variable(from));
    }
    variables
}

fn read_text(path: &str, input: &Input<'_>) -> Result<String, String> {
    let bytes = (input.read)(Path::new(path));
    let bytes = bytes.map_err(|error| format!("cannot read {path}: {error}"))?;
    let text = ottla_text::decode(&bytes).strict();
    text.map(String::from)
        .map_err(|error| format!("{path}: {error}"))
}

fn finding(variable: &str, verdict: Verdict, message: String) -> Finding {
    Finding {
        key: String::new(),
        origin: Some(Origin::Environment(variable.to_owned())),
        verdict,
        message,
    }
}

/// A name and its password.
type Login = (String, String);

/// Completes the settings.
pub(super) struct Bitnami<'a> {
    pub(super) input: &'a Input<'a>,
    pub(super) listeners: &'a NamedListeners,
    /// Whether there is a properties file, with which the image has no defaults of its own.
    pub(super) has_file: bool,
    pub(super) settings: &'a mut Settings,
    pub(super) findings: &'a mut Vec<Finding>,
}

impl Bitnami<'_> {
    /// Refuses the first voters of a dynamic quorum, with which each of them would become a cluster by itself.
    pub(super) fn check_initial_controllers(&mut self) {
        const VARIABLE: &str = "KAFKA_INITIAL_CONTROLLERS";
        let has_several = self
            .variable(VARIABLE)
            .is_some_and(|list| list.matches('@').count() > 1);
        let roles = self.settings.get(key_name!("process.roles"));
        let is_controller = roles.is_none_or(|it| it.value.to_string().contains("controller"));
        if has_several && is_controller && !self.is_set(&["controller.quorum.voters"]) {
            let reason = "voters find each other only by controller.quorum.voters: list them there, as 1@a:9093,2@b:9093,3@c:9093";
            self.refuse(VARIABLE, reason);
        }
    }

    /// Applies the variables for TLS.
    pub(super) fn apply_tls(&mut self) {
        let allows_plaintext = self
            .variable("ALLOW_PLAINTEXT_LISTENER")
            .is_none_or(|text| ["yes", "true", "1"].contains(&text.to_ascii_lowercase().as_str()));
        if !allows_plaintext && !self.listeners.are_secured() {
            self.refuse("ALLOW_PLAINTEXT_LISTENER", "no listener has TLS or SASL");
        }
        self.client_auth_of_listeners();
        if self.listeners.with_tls().next().is_none() {
            match self.variable(CLIENT_AUTH).as_deref() {
                None | Some("none") => {}
                // `unapplied.rs` refuses the key unless other nodes may need it.
                Some("required") => self.client_auth(key_name!("ssl.client.auth"), CLIENT_AUTH),
                Some(_) => self.warn(CLIENT_AUTH, "has no effect, because no listener has TLS"),
            }
            return;
        }
        let has_mounted_keystore = self.stores();
        let has_ssl = self
            .listeners
            .with_tls()
            .any(|one| one.protocol == SecurityProtocol::Ssl);
        let is_image =
            has_mounted_keystore || self.has_any(&[STORE_TYPE, STORE_PASSWORD, TRUSTSTORE]);
        if self.variable(CLIENT_AUTH).is_some() {
            self.client_auth(key_name!("ssl.client.auth"), CLIENT_AUTH);
        } else if has_ssl
            && self.has_defaults(is_image)
            && self.fill("ssl.client.auth", "required", IMAGE)
        {
            let text = format!(
                "as in Bitnami's image, clients of SSL listeners need a certificate, unless {CLIENT_AUTH} is none or requested"
            );
            self.findings
                .push(Finding::for_whole_config(Verdict::Note, text));
        }
    }

    /// Whether the image's defaults apply: the listeners are set in its way, or `is_image` for another reason.
    fn has_defaults(&self, is_image: bool) -> bool {
        let listeners = [
            "KAFKA_CFG_LISTENERS",
            "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
        ];
        !self.has_file && (is_image || self.has_any(&listeners))
    }

    /// Applies `KAFKA_TLS_<listener>_CLIENT_AUTH`, and refuses what else begins with `KAFKA_TLS_`.
    fn client_auth_of_listeners(&mut self) {
        let (input, listeners) = (self.input, self.listeners);
        for (variable, value) in &input.environment {
            let Some(name) = variable.strip_prefix("KAFKA_TLS_") else {
                continue;
            };
            if [CLIENT_AUTH, STORE_TYPE, TRUSTSTORE].contains(&variable.as_str())
                || value.is_empty()
                || is_service_link(name, value)
            {
                continue;
            }
            // Applications that share the variables have such names. A listener that lacks its key does not start.
            if ["ENABLE", "ENABLED"].contains(&name)
                || name.starts_with("KEYSTORE")
                || name.ends_with("PASSWORD")
            {
                self.warn(variable, "is not a setting of the broker");
                continue;
            }
            let named = name.strip_suffix("_CLIENT_AUTH");
            let mut with_tls = listeners.with_tls();
            if let Some(listener) = with_tls.find(|one| Some(one.name.as_str()) == named) {
                self.client_auth(
                    &prefixed(&listener.name, key_name!("ssl.client.auth")),
                    variable,
                );
                continue;
            }
            let mut for_clients = listeners.for_clients().iter();
            if value == "required" && for_clients.any(|one| Some(one.name.as_str()) == named) {
                self.refuse(variable, "that listener has no TLS");
                continue;
            }
            let mut of_controllers = listeners.controller_listeners().iter();
            let of_controllers = of_controllers.find(|one| Some(one.name.as_str()) == named);
            if let Some(listener) = of_controllers.filter(|_| value == "required") {
                // `unapplied.rs` refuses the key if this node opens the listener.
                self.client_auth(
                    &prefixed(&listener.name, key_name!("ssl.client.auth")),
                    variable,
                );
            }
            let is_known =
                |name: &str| listeners.get(name).is_some() || listeners.is_of_other_nodes(name);
            let is_unclear =
                !named.is_some_and(is_known) && !["none", "false"].contains(&value.as_str());
            match is_unclear && listeners.with_tls().next().is_some() {
                true => self.refuse(
                    variable,
                    &format!(
                        "the variables for TLS are {STORE_TYPE}, {TRUSTSTORE}, {CLIENT_AUTH}, and \
                         KAFKA_TLS_NAME_CLIENT_AUTH for the listener NAME"
                    ),
                ),
                false => self.warn(
                    variable,
                    "has no effect, because it is for no listener with TLS",
                ),
            }
        }
    }

    /// Another source wins, but only the image's own variable for `key` may ask for less than `variable`.
    fn client_auth(&mut self, key: &str, variable: &str) {
        let wanted = self.variable(variable).unwrap_or_default();
        let Some(Setting { value, origin }) = self.settings.get(key) else {
            self.fill(key, &wanted, Origin::Environment(variable.to_owned()));
            return;
        };
        let rank = |text: &str| {
            ["none", "requested"]
                .iter()
                .position(|one| *one == text)
                .unwrap_or(2)
        };
        if rank(&value.to_string()) < rank(&wanted) {
            let text = format!("is overridden by {key}={value} ({origin})");
            match origin {
                Origin::Environment(other) if other.starts_with("KAFKA_CFG_") => {
                    self.warn(variable, &text)
                }
                _ => self.refuse(variable, &format!("it {text}; remove one of them")),
            }
        }
    }

    /// Sets the keystore and the truststore. Returns whether a mounted keystore is used.
    fn stores(&mut self) -> bool {
        let input = self.input;
        let kind = self
            .variable(STORE_TYPE)
            .map(|kind| kind.to_ascii_uppercase());
        if kind
            .as_deref()
            .is_some_and(|kind| !["JKS", "PEM", "PKCS12"].contains(&kind))
        {
            let text = "must be JKS or PEM".to_owned();
            self.findings
                .push(finding(STORE_TYPE, Verdict::Invalid, text));
            return false;
        }
        let is_pem = kind.as_deref() == Some("PEM");
        let find = |name: &str| mounts::find_for_bitnami(&format!("certs/kafka.{name}"), input);
        let mut is_mounted = false;
        if !self.is_set(&["ssl.keystore.location", "ssl.keystore.key"]) {
            let files: &[_] = match is_pem {
                true => &[
                    ("ssl.keystore.key", "keystore.key"),
                    ("ssl.keystore.certificate.chain", "keystore.pem"),
                ],
                false => &[("ssl.keystore.location", "keystore.jks")],
            };
            for (key, path) in files
                .iter()
                .filter_map(|(key, name)| Some((*key, find(name)?)))
            {
                match if is_pem {
                    read_text(&path, input)
                } else {
                    Ok(path)
                } {
                    Ok(text) => is_mounted |= self.fill(key, &text, IMAGE),
                    Err(error) => self
                        .findings
                        .push(finding(STORE_TYPE, Verdict::Invalid, error)),
                }
            }
        }
        if !self.is_set(&["ssl.truststore.location", "ssl.truststore.certificates"]) {
            if let Some(path) = self.variable(TRUSTSTORE) {
                let path = mounts::original(&path, input).unwrap_or(path);
                self.fill(
                    "ssl.truststore.location",
                    &path,
                    Origin::Environment(TRUSTSTORE.to_owned()),
                );
            } else if let Some(path) = find(if is_pem {
                "truststore.pem"
            } else {
                "truststore.jks"
            }) {
                self.fill("ssl.truststore.location", &path, IMAGE);
            }
        } else if self
            .variable(TRUSTSTORE)
            .is_some_and(|path| self.text(key_name!("ssl.truststore.location")) != Some(path))
        {
            self.warn(
                TRUSTSTORE,
                "is overridden by ssl.truststore.location or ssl.truststore.certificates",
            );
        }
        let password = self.variable(STORE_PASSWORD);
        let of_password = || Origin::Environment(STORE_PASSWORD.to_owned());
        for store in ["ssl.keystore", "ssl.truststore"] {
            let of = |name: &str| format!("{store}.{name}");
            if let Some(kind) = &kind {
                self.fill(
                    &of("type"),
                    kind,
                    Origin::Environment(STORE_TYPE.to_owned()),
                );
            }
            // A truststore that is not there must not have a password.
            let has_password = self.text(&of("type")).as_deref() != Some("PEM")
                && (store == "ssl.keystore" || self.is_set(&[&of("location")]));
            if let Some(password) = password.as_ref().filter(|_| has_password) {
                self.fill(&of("password"), password, of_password());
            }
        }
        if let Some(password) = &password {
            self.fill("ssl.key.password", password, of_password());
        }
        is_mounted
    }

    /// Applies the variables for SASL, and returns the users of SCRAM. With `has_jaas_file`, which is the image's
    /// `kafka_jaas.conf`, the users of PLAIN and the logins at other nodes are those of that file.
    pub(super) fn apply_sasl(&mut self, has_jaas_file: bool) -> Vec<ScramUser> {
        let listeners = self.listeners;
        if !listeners.all.iter().any(|one| one.protocol.uses_sasl()) {
            if let Some(variable) = [USERS, PASSWORDS]
                .into_iter()
                .find(|name| self.has_any(&[name]))
            {
                self.warn(variable, "has no effect, because no listener has SASL");
            }
            return Vec::new();
        }
        let users = self.client_users();
        let broker = self.login(BROKER_LOGIN, "user");
        let controller = self.login(CONTROLLER_LOGIN, "controller_user");
        let has_defaults = self.has_defaults(has_jaas_file || !users.is_empty());
        if has_defaults {
            self.fill(
                "sasl.enabled.mechanisms",
                "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
                IMAGE,
            );
        }
        if has_defaults || controller.is_some() {
            self.mechanism_of_controllers();
        }
        let mut scram = Vec::new();
        let inter_broker = self.text(key_name!("inter.broker.listener.name"));
        let inter_broker =
            inter_broker.or_else(|| self.text(key_name!("security.inter.broker.protocol")));
        let inter_broker = inter_broker.unwrap_or_else(|| "INTERNAL".to_owned());
        for listener in listeners.all.iter().filter(|one| one.protocol.uses_sasl()) {
            let name = &listener.name;
            // Who the clients are, and as whom and how this node logs in at others.
            let (clients, own, key, variable) =
                if listeners.controller_listeners().contains(listener) {
                    (
                        &[][..],
                        controller.as_ref(),
                        "sasl.mechanism.controller.protocol",
                        CONTROLLER_LOGIN[1],
                    )
                } else {
                    let own = broker
                        .as_ref()
                        .filter(|_| name.eq_ignore_ascii_case(&inter_broker));
                    let variable = if users.is_empty() {
                        BROKER_LOGIN[1]
                    } else {
                        PASSWORDS
                    };
                    (
                        &users[..],
                        own,
                        "sasl.mechanism.inter.broker.protocol",
                        variable,
                    )
                };
            let own_mechanism = self.text(key).unwrap_or_default();
            let enabled = self.text(&prefixed(name, key_name!("sasl.enabled.mechanisms")));
            let enabled = enabled
                .or_else(|| self.text(key_name!("sasl.enabled.mechanisms")))
                .unwrap_or_default();
            for mechanism in SaslMechanism::ALL {
                let is_it = |text: &str| text.eq_ignore_ascii_case(mechanism.name());
                let is_own = own.is_some() && is_it(&own_mechanism);
                if mechanism == SaslMechanism::OAuthBearer
                    || !(is_own || enabled.split(',').any(is_it))
                {
                    continue;
                }
                if mechanism != SaslMechanism::Plain {
                    for (name, password) in clients.iter().chain(own.filter(|_| is_own)) {
                        scram.retain(|user: &ScramUser| {
                            (user.mechanism, &user.name) != (mechanism, name)
                        });
                        let (name, password) = (name.clone(), Password::new(password.clone()));
                        scram.push(ScramUser {
                            mechanism,
                            name,
                            password,
                        });
                    }
                }
                if let Some(text) = jaas_config(mechanism, own, clients).filter(|_| !has_jaas_file)
                {
                    let key = format!("{}.sasl.jaas.config", mechanism.name().to_ascii_lowercase());
                    self.fill(
                        &prefixed(name, &key),
                        &text,
                        Origin::Environment(variable.to_owned()),
                    );
                }
            }
        }
        if !users.is_empty() && !scram.is_empty() {
            let text = "become users of SCRAM only when a single node or a quorum of Ottla begins a new cluster; later, \
                        `ottla user add` adds users and changes passwords";
            self.findings
                .push(finding(USERS, Verdict::Note, text.to_owned()));
        }
        scram
    }

    /// A controller listener offers only the mechanism with which the nodes log in there. With the other mechanisms it
    /// would let in the users that are meant for clients.
    fn mechanism_of_controllers(&mut self) {
        let Some(mechanism) = self.text(key_name!("sasl.mechanism.controller.protocol")) else {
            return;
        };
        let listeners = self.listeners.controller_listeners().iter();
        for listener in listeners.filter(|one| one.protocol.uses_sasl()) {
            let key = prefixed(&listener.name, key_name!("sasl.enabled.mechanisms"));
            self.fill(&key, &mechanism, IMAGE);
        }
    }

    fn client_users(&mut self) -> Vec<Login> {
        let list = |text: String| -> Vec<String> {
            let items =
                text.split(|next: char| matches!(next, ',' | ';') || next.is_ascii_whitespace());
            items
                .filter(|item| !item.is_empty())
                .map(str::to_owned)
                .collect()
        };
        if !self.has_any(&[USERS, PASSWORDS]) {
            return Vec::new();
        }
        let names = list(self.variable(USERS).unwrap_or_else(|| "user".to_owned()));
        let passwords = list(self.variable(PASSWORDS).unwrap_or_default());
        if names.len() != passwords.len() {
            let text = format!(
                "must have one password for each name in {USERS}; commas, semicolons and blanks separate them"
            );
            self.findings
                .push(finding(PASSWORDS, Verdict::Invalid, text));
        }
        names.into_iter().zip(passwords).collect()
    }

    fn login(&mut self, [name, password]: [&str; 2], default_name: &str) -> Option<Login> {
        if self.has_any(&[name]) && !self.has_any(&[password]) {
            self.warn(
                name,
                &format!("has no effect without {password}: there is no default password"),
            );
        }
        let name = self
            .variable(name)
            .unwrap_or_else(|| default_name.to_owned());
        Some((name, self.variable(password)?))
    }

    /// As in the image, an empty variable is the same as none.
    fn variable(&self, name: &str) -> Option<String> {
        self.input.variable(name).filter(|text| !text.is_empty())
    }

    fn has_any(&self, variables: &[&str]) -> bool {
        variables.iter().any(|name| self.variable(name).is_some())
    }

    fn is_set(&self, keys: &[&str]) -> bool {
        keys.iter().any(|key| self.settings.contains_key(*key))
    }

    fn text(&self, key: &str) -> Option<String> {
        self.settings
            .get(key)
            .map(|setting| setting.value.to_string())
    }

    /// Sets a key that has no value yet, and returns whether it has done so.
    fn fill(&mut self, name: &str, text: &str, origin: Origin) -> bool {
        let Some(key) = key(name).filter(|_| !self.is_set(&[name])) else {
            return false;
        };
        let (verdict, message) = match key.parse(text) {
            Ok(value) => {
                let origin = origin.clone();
                self.settings
                    .insert(name.to_owned(), Setting { value, origin });
                (Verdict::Applied, String::new())
            }
            Err(error) => (Verdict::Invalid, error.to_string()),
        };
        self.findings.push(Finding {
            key: name.to_owned(),
            origin: Some(origin),
            verdict,
            message,
        });
        verdict == Verdict::Applied
    }

    fn warn(&mut self, variable: &str, text: &str) {
        self.findings
            .push(finding(variable, Verdict::Warning, text.to_owned()));
    }

    fn refuse(&mut self, variable: &str, reason: &str) {
        self.findings.push(finding(
            variable,
            Verdict::Unsafe,
            format!("rejected: {reason}"),
        ));
    }
}

/// The JAAS configuration with the node's `own` login, and for PLAIN with all users; `None` if it would have nobody.
fn jaas_config(mechanism: SaslMechanism, own: Option<&Login>, clients: &[Login]) -> Option<String> {
    let mut options = Vec::new();
    if let Some((name, password)) = own {
        options.extend([
            ("username".to_owned(), name),
            ("password".to_owned(), password),
        ]);
    }
    let mut class = SCRAM_LOGIN_MODULE;
    if mechanism == SaslMechanism::Plain {
        class = PLAIN_LOGIN_MODULE;
        let users = clients.iter().chain(own);
        options.extend(users.map(|(name, password)| (format!("user_{name}"), password)));
    }
    let options = options
        .iter()
        .map(|(name, value)| format!(" {}={}", jaas::quoted(name), jaas::quoted(value)));
    let options: String = options.collect();
    (!options.is_empty()).then(|| format!("{class} required{options};"))
}

#[cfg(test)]
mod tests;
