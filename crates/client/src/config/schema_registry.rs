//! The keys for a schema registry in a client's properties file, as Confluent's serializers have them.
//!
//! The login for Kafka is sent to a registry only if the file asks for that, because the registry may be somebody else's.

use std::io;
use std::path::Path;

use ottla_config::providers::Lookup;
use ottla_config::{Password, SystemProperties};

use super::librdkafka::{Texts, get};
use super::{ClientConfig, ConfigFileError, texts, tls};
use crate::schema_registry::{DEFAULT_URL, RegistryClient, basic};

const PREFIX: &str = "schema.registry.";

impl RegistryClient {
    /// A client with the settings of a properties file, which may be empty. `urls` take precedence over
    /// `schema.registry.url`.
    pub fn configured(
        file: &[u8],
        urls: Option<&str>,
        read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    ) -> Result<Self, ConfigFileError> {
        let env = &|name: &str| std::env::var(name).ok();
        let system = SystemProperties::read(env);
        let all = texts(file, &system, &Lookup { env, read })?;
        let own = all
            .iter()
            .filter_map(|(key, text)| Some((key.strip_prefix(PREFIX)?.to_owned(), text.clone())));
        let own: Texts = own.collect();
        let either = |name| get(&own, name).or(get(&all, name)).map(str::trim);
        let login = match (
            either("basic.auth.credentials.source"),
            either("bearer.auth.token"),
        ) {
            (_, Some(token)) => Some(Password::new(format!("Bearer {token}"))),
            (Some(source), _) if source.eq_ignore_ascii_case("SASL_INHERIT") => {
                let credentials =
                    ClientConfig::parse(file, Some(Vec::new()), env, read)?.credentials;
                credentials.map(|it| basic(&format!("{}:{}", it.user, it.password.reveal())))
            }
            _ => either("basic.auth.user.info").map(basic),
        };
        let for_tls = if own.keys().any(|it| it.starts_with("ssl.")) {
            &own
        } else {
            &all
        };
        let urls = urls.or(get(&own, "url")).unwrap_or(DEFAULT_URL);
        Self::new(urls, login.as_ref(), &|| {
            tls(for_tls, &system, read).map_err(|error| error.0)
        })
        .map_err(ConfigFileError)
    }
}
