//! The connections of a broker to the other nodes of its cluster, with the security of the listener that they use.
//!
//! As in Apache Kafka, the broker is a client with the settings of that listener: `ssl.*` with its keystore as client
//! certificate, and for SASL the options `username` and `password` in the JAAS configuration, or the keys for tokens
//! (`ChannelBuilders.clientChannelBuilder`). A value with the prefix `listener.name.NAME.` takes precedence, and a dynamic
//! config over that.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::sasl::kerberos::GSSAPI;
use ottla_config::{
    BrokerConfig, Endpoint, NodeListener, SaslMechanism, SecurityProtocol, Value, key_name,
};
use ottla_security::sasl::client::Credentials;
use ottla_security::tls::{ClientTls, NodeClaim, OtherNodes, SslContexts};

use super::config::oauthbearer::{TokenSettings, Tokens};
use super::config::{ClientConfig, ConfigFileError, credentials, oauthbearer};
use super::node_links::OfNode;

const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";

impl ClientConfig {
    /// For connections to other brokers, on the listener of `inter.broker.listener.name`. There are no bootstrap
    /// servers: the metadata has the endpoint of each broker. `overrides` are the dynamic configs of this broker.
    ///
    /// # Errors
    /// The security settings of the listener cannot be used.
    pub fn for_brokers(
        config: &BrokerConfig,
        overrides: &BTreeMap<String, String>,
    ) -> Result<Self, ConfigFileError> {
        let listener = config.inter_broker_listener().map_err(ConfigFileError)?;
        listener_client_config(config, overrides, &listener, BROKER_MECHANISM, Vec::new())
            .map(|it| it.for_node(config))
    }

    /// Fails if a broker of a cluster would have to log in to the others with Kerberos. It can say that before it waits for
    /// its controllers.
    pub fn check_broker_mechanism(config: &BrokerConfig) -> Result<(), ConfigFileError> {
        match config.inter_broker_listener() {
            Ok(listener) if config.is_broker() && !config.is_single_node() => {
                refuse_kerberos(config, &listener, BROKER_MECHANISM)
            }
            _ => Ok(()),
        }
    }

    /// For connections to the controllers, on the first of `controller.listener.names`. `overrides` are the dynamic
    /// configs of this broker.
    ///
    /// # Errors
    /// The security settings of the listener cannot be used.
    pub fn for_controllers(
        config: &BrokerConfig,
        overrides: &BTreeMap<String, String>,
    ) -> Result<Self, ConfigFileError> {
        let listener = config.controller_listener().map_err(ConfigFileError)?;
        let controllers = config.controllers().map_err(ConfigFileError)?;
        let mechanism = "sasl.mechanism.controller.protocol";
        listener_client_config(config, overrides, &listener, mechanism, controllers)
            .map(|it| it.for_node(config))
    }

    fn for_node(self, config: &BrokerConfig) -> Self {
        Self {
            node: Some(OfNode::new(NodeClaim::Node(config.node_id().0))),
            ..self
        }
    }

    /// For a command beside the broker with `config`. It connects as another broker would. A node that has no login for
    /// other brokers may have the password of an administrator.
    pub fn for_own_node(config: &BrokerConfig) -> Option<Self> {
        let name = config.inter_broker_listener().ok().map(|it| it.name);
        let listeners = config.listeners.for_clients();
        let listener = listeners.min_by_key(|it| Some(&it.name) != name.as_ref())?;
        let (name, protocol) = (listener.name.clone(), listener.protocol);
        // A certificate is valid for the advertised name.
        let named = listener.advertised.clone().filter(|_| protocol.uses_tls());
        let bootstrap = vec![named.unwrap_or_else(|| listener.endpoint.local())];
        let client = |protocol| {
            let name = name.clone();
            let (own, no_overrides) = (NodeListener { name, protocol }, BTreeMap::new());
            let mechanism = "sasl.mechanism.inter.broker.protocol";
            listener_client_config(config, &no_overrides, &own, mechanism, bootstrap.clone()).ok()
        };
        client(protocol).or_else(|| {
            let without_login = match protocol.uses_tls() {
                true => SecurityProtocol::Ssl,
                false => SecurityProtocol::Plaintext,
            };
            Some(Self {
                protocol,
                credentials: Some(administrator(config, &name)?),
                ..client(without_login)?
            })
        })
    }

    /// Let `certificates` keep those of these connections up to date. New ones are tried at `others` before they are used.
    pub fn renew_with(&self, certificates: &SslContexts, others: Arc<dyn OtherNodes>) {
        if let Some(tls) = &self.tls {
            certificates.add_client(Arc::clone(tls), Some(others));
        }
    }
}

/// A user of `listener` who may do everything, if the settings have the password of one.
fn administrator(config: &BrokerConfig, listener: &str) -> Option<Credentials> {
    let sasl = config.sasl_listener(listener)?;
    let plain = sasl.plain_users.iter();
    let plain = plain.map(|(name, password)| (SaslMechanism::Plain, name, password));
    let scram = config.first_scram_users().iter();
    let mut users = plain.chain(scram.map(|it| (it.mechanism, &it.name, &it.password)));
    let security = &config.security;
    let (mechanism, user, password) = users.find(|(mechanism, name, _)| {
        sasl.mechanisms.iter().any(|(it, _)| it == mechanism)
            && (security.authorizer_class_name.is_empty() || security.has_super_user(name))
    })?;
    Some(Credentials {
        mechanism,
        user: user.clone(),
        password: password.clone(),
        is_token: false,
    })
}

fn listener_client_config(
    config: &BrokerConfig,
    overrides: &BTreeMap<String, String>,
    listener: &NodeListener,
    mechanism_key: &str,
    bootstrap: Vec<Endpoint>,
) -> Result<ClientConfig, ConfigFileError> {
    refuse_kerberos(config, listener, mechanism_key)?;
    let NodeListener { name, protocol } = listener;
    let failed =
        |error: &dyn std::fmt::Display| ConfigFileError(format!("listener {name}: {error}"));
    let tls = match protocol {
        SecurityProtocol::Ssl | SecurityProtocol::SaslSsl => {
            let tls = ClientTls::for_listener(config, overrides, name);
            Some(Arc::new(tls.map_err(|error| failed(&error))?))
        }
        SecurityProtocol::Plaintext | SecurityProtocol::SaslPlaintext => None,
    };
    let mut client = ClientConfig {
        protocol: *protocol,
        tls,
        ..ClientConfig::plaintext(bootstrap)
    };
    if !protocol.uses_sasl() {
        return Ok(client);
    }
    let mechanism = config.get(mechanism_key).unwrap_or_default();
    if mechanism.eq_ignore_ascii_case(SaslMechanism::OAuthBearer.name()) {
        client.token = Some(tokens(config, name).map_err(|error| failed(&error))?);
    } else {
        let jaas_key =
            format!("listener.name.{name}.{mechanism}.sasl.jaas.config").to_ascii_lowercase();
        let context = config.jaas_context(name, &mechanism);
        client.credentials = Some(credentials(
            (mechanism_key, &mechanism),
            (&jaas_key, context),
        )?);
    }
    Ok(client)
}

/// The error advises PLAIN, which needs no user in the metadata, and so works for controllers too.
fn refuse_kerberos(
    config: &BrokerConfig,
    NodeListener { name, protocol }: &NodeListener,
    mechanism_key: &str,
) -> Result<(), ConfigFileError> {
    let mechanism = config.get(mechanism_key).unwrap_or_default();
    if !protocol.uses_sasl() || !mechanism.eq_ignore_ascii_case(GSSAPI) {
        return Ok(());
    }
    let prefix = format!("listener.name.{}", name.to_ascii_lowercase());
    let enabled = config.value_for_listener(name, key_name!("sasl.enabled.mechanisms"));
    let enabled = enabled.map(|list| list.to_string()).unwrap_or_default();
    let others = enabled.split(',').filter(|it| !["", "PLAIN"].contains(it));
    let enabled = Vec::from_iter(others.chain(["PLAIN"])).join(",");
    Err(ConfigFileError(format!(
        "listener {name}: {mechanism_key} is GSSAPI, which is also its default, but nodes cannot log in to each other with \
         Kerberos. Use a listener with certificates, or a password with the following lines. With ACLs, add User:node to \
         super.users.\n\
         {mechanism_key}=PLAIN\n\
         {prefix}.sasl.enabled.mechanisms={enabled}\n\
         {prefix}.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"node\" password=\"SECRET\" user_node=\"SECRET\";"
    )))
}

/// The tokens with which this node logs in on `listener`.
fn tokens(config: &BrokerConfig, listener: &str) -> Result<Tokens, String> {
    let mechanism = SaslMechanism::OAuthBearer.name();
    let text = |key: &str| {
        let of_mechanism = config.value_for_listener(listener, &format!("oauthbearer.{key}"));
        let text = match of_mechanism.or_else(|| config.value_for_listener(listener, key))? {
            Value::Password(secret) => secret.reveal().to_owned(),
            value => value.to_string(),
        };
        Some((key.to_owned(), text))
    };
    let settings = TokenSettings {
        texts: &oauthbearer::KEYS.into_iter().filter_map(text).collect(),
        context: None,
        system: config.system_properties(),
        env: &|name| std::env::var(name).ok(),
        brokers: &[],
    };
    let context = config.jaas_context(listener, mechanism)?;
    let context = context.as_ref();
    TokenSettings {
        context,
        ..settings
    }
    .tokens(mechanism)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTENERS: [(&str, &str); 6] = [
        ("process.roles", "broker"),
        ("controller.quorum.bootstrap.servers", "c:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", "INNER://127.0.0.1:0"),
        ("inter.broker.listener.name", "INNER"),
        ("sasl.enabled.mechanisms", "PLAIN"),
    ];
    const LOGIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"broker\" password=\"hunter2\" user_broker=\"hunter2\";";

    fn configs(
        more: &[(&'static str, &'static str)],
    ) -> [Result<ClientConfig, ConfigFileError>; 2] {
        let config = BrokerConfig::with_overrides(LISTENERS.iter().chain(more).copied()).unwrap();
        [
            ClientConfig::for_brokers(&config, &BTreeMap::new()),
            ClientConfig::for_controllers(&config, &BTreeMap::new()),
        ]
    }

    #[test]
    fn a_command_logs_in_as_the_node_or_else_as_a_super_user() {
        let user = |login: &str, admins: &str| {
            let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            let config = BrokerConfig::with_overrides([
                ("listeners", "OUT://:1,IN://:2"),
                (
                    "listener.security.protocol.map",
                    "OUT:PLAINTEXT,IN:SASL_PLAINTEXT",
                ),
                ("inter.broker.listener.name", "IN"),
                ("sasl.enabled.mechanisms", "PLAIN"),
                ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
                ("listener.name.in.plain.sasl.jaas.config", login),
                ("authorizer.class.name", authorizer),
                ("super.users", admins),
            ]);
            let client = ClientConfig::for_own_node(&config.unwrap())?;
            assert_eq!(client.bootstrap[0].to_string(), "localhost:2");
            Some(client.credentials?.user)
        };
        let users = "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"a\" user_bob=\"b\";";
        assert_eq!(user(LOGIN, "User:bob").as_deref(), Some("broker"));
        assert_eq!(user(users, "User:bob").as_deref(), Some("bob"));
        assert_eq!(user(users, "User:carol"), None);
    }

    #[test]
    fn each_kind_of_node_has_the_security_of_its_listener() {
        let [brokers, controllers] = configs(&[
            (
                "listener.security.protocol.map",
                "INNER:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            ),
            ("sasl.mechanism.controller.protocol", "PLAIN"),
            ("listener.name.controller.plain.sasl.jaas.config", LOGIN),
        ]);
        let (brokers, controllers) = (brokers.unwrap(), controllers.unwrap());
        assert_eq!(brokers.protocol, SecurityProtocol::Plaintext);
        assert!(brokers.credentials.is_none() && brokers.bootstrap.is_empty());
        assert_eq!(controllers.protocol, SecurityProtocol::SaslPlaintext);
        assert_eq!(controllers.bootstrap[0].to_string(), "c:9093");
        let credentials = controllers.credentials.unwrap();
        assert_eq!(credentials.user, "broker");
        assert_eq!(credentials.password.reveal(), "hunter2");
    }

    #[test]
    fn errors_name_the_key_of_the_listener() {
        let map = (
            "listener.security.protocol.map",
            "INNER:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        );
        for (more, words) in [
            (&[map][..], "sasl.mechanism.controller.protocol=PLAIN\n"),
            (
                &[map, ("sasl.mechanism.controller.protocol", "PLAIN")],
                "listener.name.controller.plain.sasl.jaas.config is missing",
            ),
            (
                &[
                    (
                        "listener.security.protocol.map",
                        "INNER:PLAINTEXT,CONTROLLER:SSL",
                    ),
                    ("ssl.truststore.type", "PEM"),
                    ("ssl.truststore.location", "/no/such/file"),
                ],
                "listener CONTROLLER: ",
            ),
        ] {
            let [_, controllers] = configs(more);
            let error = controllers.unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
