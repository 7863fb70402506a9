//! The configuration of a client, with the keys of Apache Kafka's `--command-config` files.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_storage::properties;
use thiserror::Error;

use crate::config::providers::{Lookup, Providers};
use crate::config::sasl::jaas_context::JaasContext;
use crate::config::sasl::jaas_file::JaasFile;
use crate::config::{
    self, Endpoint, SaslMechanism, SecurityProtocol, SslConfig, SystemProperties, Value,
    java_security, protection,
};
use crate::security::sasl::client::Credentials;
use crate::security::tls::ClientTls;

/// Where the brokers are and how to log in.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Brokers to ask for the others, in this order.
    pub bootstrap: Vec<Endpoint>,
    /// The security protocol of the listeners.
    pub protocol: SecurityProtocol,
    pub(super) tls: Option<Arc<ClientTls>>,
    pub(super) credentials: Option<Credentials>,
}

/// Why a client cannot use its configuration. Names the key, never a secret.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct ConfigFileError(pub(super) String);

impl ClientConfig {
    /// A client without encryption and authentication.
    pub fn plaintext(bootstrap: Vec<Endpoint>) -> Self {
        Self {
            bootstrap,
            protocol: SecurityProtocol::Plaintext,
            tls: None,
            credentials: None,
        }
    }

    /// Parse the content of a properties file. Keys of other settings than those of the connection are ignored, as such
    /// files are shared with other programs. `bootstrap` takes precedence over `bootstrap.servers`. As for Apache Kafka's
    /// tools, `KAFKA_OPTS` in `env` can name a JAAS file and a truststore.
    ///
    /// # Errors
    /// Fails when the connection cannot be made as the file says.
    pub fn parse(
        file: &[u8],
        bootstrap: Option<Vec<Endpoint>>,
        env: &dyn Fn(&str) -> Option<String>,
        read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    ) -> Result<Self, ConfigFileError> {
        let system = SystemProperties::read(env);
        let texts = texts(file, &system, &Lookup { env, read })?;
        let text = |name: &str| texts.get(name).map(|text| text.trim()).unwrap_or_default();
        let protocol = match text("security.protocol") {
            "" => SecurityProtocol::Plaintext,
            name => SecurityProtocol::parse(name)
                .map_err(|error| ConfigFileError(format!("security.protocol: {error}")))?,
        };
        let tls = match protocol {
            SecurityProtocol::Ssl | SecurityProtocol::SaslSsl => Some(tls(&texts, &system, read)?),
            SecurityProtocol::Plaintext | SecurityProtocol::SaslPlaintext => None,
        };
        let credentials = match protocol.uses_sasl() {
            true => {
                let file = || {
                    Some(JaasFile::read(
                        JaasFile::path(&system, env)?,
                        &system,
                        env,
                        read,
                    ))
                };
                let context = JaasContext::of_client(text("sasl.jaas.config"), file, &system);
                let mechanism = ("sasl.mechanism", text("sasl.mechanism"));
                Some(credentials(mechanism, ("sasl.jaas.config", context))?)
            }
            false => None,
        };
        let bootstrap = match bootstrap {
            Some(bootstrap) => bootstrap,
            None => endpoints(text("bootstrap.servers"))
                .map_err(|error| ConfigFileError(format!("bootstrap.servers: {error}")))?,
        };
        Ok(Self {
            bootstrap,
            protocol,
            tls,
            credentials,
        })
    }
}

/// Parse a comma-separated list of addresses.
pub(super) fn endpoints(text: &str) -> Result<Vec<Endpoint>, String> {
    text.split(',')
        .map(str::trim)
        .filter(|address| !address.is_empty())
        .map(Endpoint::parse)
        .collect()
}

/// The values in the file, with their references resolved.
fn texts(
    file: &[u8],
    system: &SystemProperties,
    lookup: &Lookup<'_>,
) -> Result<BTreeMap<String, String>, ConfigFileError> {
    let entries = properties::parse(file).map_err(|error| ConfigFileError(error.to_string()))?;
    let written = entries
        .iter()
        .map(|entry| (&*entry.key, &*entry.value))
        .collect();
    let (providers, faults) = Providers::new(&written, system);
    let mut texts = BTreeMap::new();
    for (&key, text) in &written {
        let failed = |error: &str| ConfigFileError(format!("{key}: {error}"));
        if let Some(fault) = faults.get(key) {
            return Err(failed(fault));
        }
        let protocol = "security.protocol";
        if !written.contains_key(protocol)
            && strsim::osa_distance(&key.to_ascii_lowercase(), protocol) <= 2
        {
            return Err(failed("unknown, did you mean security.protocol?"));
        }
        let is_secret = config::key(key).is_none_or(|key| key.is_sensitive());
        let text = providers.resolve(text, lookup, is_secret);
        texts.insert(key.to_owned(), text.map_err(|error| failed(&error))?);
    }
    Ok(texts)
}

fn tls(
    texts: &BTreeMap<String, String>,
    system: &SystemProperties,
    read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
) -> Result<Arc<ClientTls>, ConfigFileError> {
    if let Some(unmet) = java_security::unmet(system, read).first() {
        let (variable, option, reason) = (unmet.variable, &unmet.option, &unmet.reason);
        return Err(ConfigFileError(format!("{variable} {option}: {reason}")));
    }
    let mut texts = texts.clone();
    if !texts.contains_key("ssl.truststore.location")
        && !texts.contains_key("ssl.truststore.certificates")
    {
        let of_jvm = java_security::truststore_keys(system).into_iter();
        texts.extend(of_jvm.map(|(key, text)| (key.to_owned(), text)));
    }
    let mut values: BTreeMap<&str, Value> = BTreeMap::new();
    let is_of_tls = |name: &str| name.starts_with("ssl.") || name == "security.providers";
    for (name, text) in texts.iter().filter(|(name, _)| is_of_tls(name)) {
        let Some(key) = config::key(name) else {
            continue;
        };
        let value = key
            .parse(text)
            .map_err(|error| ConfigFileError(error.to_string()))?;
        let refusal = match key.class {
            config::Class::Unsafe(hint) if !text.trim().is_empty() => Some(hint.to_owned()),
            _ => protection::needs_java(key, &value),
        };
        if let Some(reason) = refusal {
            return Err(ConfigFileError(format!("{name}: {reason}")));
        }
        values.insert(name, value);
    }
    let ssl = SslConfig::new(|name| {
        let default = || {
            let key = config::key(name)?;
            key.parse(key.default?).ok()
        };
        values.get(name).cloned().or_else(default)
    });
    // An empty value turns the check off.
    let algorithm = texts.get("ssl.endpoint.identification.algorithm");
    let checks_host = algorithm.is_none_or(|name| !name.trim().is_empty());
    let tls = ClientTls::new(ssl, checks_host);
    tls.map(Arc::new)
        .map_err(|error| ConfigFileError(error.to_string()))
}

/// The credentials in a JAAS configuration. Both parameters are a key and what has been found for it.
pub(super) fn credentials(
    (mechanism_key, mechanism): (&str, &str),
    (jaas_key, context): (&str, Result<Option<JaasContext>, String>),
) -> Result<Credentials, ConfigFileError> {
    let failed = |text: &str| Err(ConfigFileError(text.to_owned()));
    let known = SaslMechanism::ALL
        .iter()
        .find(|one| one.name().eq_ignore_ascii_case(mechanism));
    let mechanism = match known {
        Some(SaslMechanism::OAuthBearer) | None => {
            return failed(&format!(
                "{mechanism_key} must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512, not {}",
                match mechanism {
                    "" => "missing",
                    other => other,
                }
            ));
        }
        Some(mechanism) => *mechanism,
    };
    let Some(context) = context.map_err(ConfigFileError)? else {
        return failed(&format!(
            "{jaas_key} is missing, and no JAAS file in KAFKA_OPTS has a section for it: it has the user name and password, for example \
             org.apache.kafka.common.security.scram.ScramLoginModule required username=\"alice\" password=\"secret\";"
        ));
    };
    let option = |name: &str| context.option(name);
    let (Some(user), Some(password)) = (option("username"), option("password")) else {
        return failed(&format!(
            "{} needs the options username and password",
            context.place
        ));
    };
    Ok(Credentials {
        mechanism,
        user: user.reveal().to_owned(),
        password: password.clone(),
        is_token: option("tokenauth")
            .is_some_and(|text| text.reveal().eq_ignore_ascii_case("true")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<ClientConfig, String> {
        let env = |name: &str| (name == "PASSWORD").then(|| "from-env".to_owned());
        let read = |_: &Path| Err(io::ErrorKind::NotFound.into());
        ClientConfig::parse(text.as_bytes(), None, &env, &read).map_err(|error| error.to_string())
    }

    #[test]
    fn files_of_java_clients_are_read() {
        let config = parse(
            "\u{feff}bootstrap.servers = a:1, [::1]:2,\r\nacks=all\r\nsecurity.protocol=sasl_plaintext\r\n\
             sasl.mechanism=SCRAM-SHA-512 \r\n\r\nsasl.jaas.config=M required \\\r\n  username=\"alice\" \\\r\n  \
             password=\"${env:PASSWORD}\" tokenauth=\"true\";\r\n",
        )
        .unwrap();
        let addresses: Vec<_> = config.bootstrap.iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["a:1", "[::1]:2"]);
        let credentials = config.credentials.unwrap();
        assert_eq!(credentials.mechanism, SaslMechanism::ScramSha512);
        assert_eq!(credentials.user, "alice");
        assert_eq!(credentials.password.reveal(), "from-env");
        assert!(credentials.is_token && config.tls.is_none());
    }

    #[test]
    fn the_jaas_file_applies_without_the_key() {
        let env = |name: &str| {
            (name == "KAFKA_OPTS").then(|| "-Djava.security.auth.login.config=/jaas".to_owned())
        };
        let read = |_: &Path| {
            let file = "KafkaServer { M required username=broker password=b; };\n\
                        KafkaClient { M required username=alice password=a; };";
            Ok(file.as_bytes().to_vec())
        };
        for (more, user) in [
            ("", "alice"),
            (
                "sasl.jaas.config=M required username=bob password=b;",
                "bob",
            ),
        ] {
            let file = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{more}");
            let config = ClientConfig::parse(file.as_bytes(), None, &env, &read).unwrap();
            assert_eq!(config.credentials.unwrap().user, user);
        }
    }

    #[test]
    fn errors_name_the_key_and_no_secret() {
        let sasl = "security.protocol=SASL_PLAINTEXT\n";
        for (text, words) in [
            ("security.protocol=TLS", "security.protocol: "),
            ("bootstrap.servers=localhost", "bootstrap.servers: "),
            (sasl, "sasl.mechanism must be PLAIN"),
            (&format!("{sasl}sasl.mechanism=GSSAPI"), "not GSSAPI"),
            (
                &format!("{sasl}sasl.mechanism=PLAIN"),
                "sasl.jaas.config is missing",
            ),
            (
                &format!(
                    "{sasl}sasl.mechanism=PLAIN\nsasl.jaas.config=M required password=\"hunter2\""
                ),
                "semicolon",
            ),
            (
                &format!(
                    "{sasl}sasl.mechanism=PLAIN\nsasl.jaas.config=M required password=\"hunter2\";"
                ),
                "username",
            ),
            (
                "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location=/no/such/file",
                "/no/such/file",
            ),
            ("security.protocl=SSL", "did you mean security.protocol?"),
            (
                "security.protocol=SSL\nssl.provider=BCJSSE",
                "ssl.provider: BCJSSE",
            ),
            ("a=${hunter2:}", "a: unknown config provider"),
            ("a=${env:MISSING}", "a: environment variable MISSING"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(
                error.contains(words) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
