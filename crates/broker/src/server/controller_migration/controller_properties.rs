//! The settings with which Apache Kafka starts an exported controller.

use std::path::{Path, absolute};

use ottla_config::BrokerConfig;
use ottla_text::properties;

use super::NewController;

/// Keys of a broker that its controllers need as well. Secrets are left out.
const SHARED: [&str; 9] = [
    "allow.everyone.if.no.acl.found",
    "broker.session.timeout.ms",
    "default.replication.factor",
    "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms",
    "min.insync.replicas",
    "num.partitions",
    "super.users",
    "unclean.leader.election.enable",
];
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// `host:port` of all controllers, for `controller.quorum.bootstrap.servers`.
pub(super) fn bootstrap_servers(controllers: &[NewController]) -> String {
    let addresses = controllers.iter().map(|one| one.endpoint.to_string());
    addresses.collect::<Vec<_>>().join(",")
}

/// The file for `controller`, whose data directory is `dir`.
pub(super) fn text(
    config: &BrokerConfig,
    controllers: &[NewController],
    controller: &NewController,
    listener: &str,
    dir: &Path,
) -> String {
    let dir = absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let mut text = String::from("# A controller of Apache Kafka. log.dirs is this directory.\n");
    let mut put = |key: &str, value: &str| {
        // These need no escapes in a value, and people read the file.
        let line = properties::format(key, value).replace("\\:", ":");
        text.push_str(&line.replace("\\=", "="));
    };
    put("process.roles", "controller");
    put("node.id", &controller.id.to_string());
    put("log.dirs", &dir.to_string_lossy());
    // A cluster on one machine need not be open to others.
    let bound = match controller.endpoint.is_loopback() {
        true => controller.endpoint.to_string(),
        false => format!(":{}", controller.endpoint.port),
    };
    put("listeners", &format!("{listener}://{bound}"));
    put(
        "advertised.listeners",
        &format!("{listener}://{}", controller.endpoint),
    );
    put("controller.listener.names", listener);
    put(
        "controller.quorum.bootstrap.servers",
        &bootstrap_servers(controllers),
    );
    for key in SHARED {
        if let Some(setting) = config.setting(key) {
            put(key, &setting.value.to_string());
        }
    }
    if !config.security.authorizer_class_name.is_empty() {
        put("authorizer.class.name", AUTHORIZER);
        text.push_str(
            "# super.users must have the principal of the brokers, on all brokers and controllers. Without authentication that is\n\
             # User:ANONYMOUS, who is everyone that can connect: secure the listeners first, unless the network is closed.\n",
        );
    }
    if config.security.delegation_token_secret_key.is_some() {
        text.push_str("# Add delegation.token.secret.key with the value that the brokers have.\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::BrokerId;

    use super::*;
    use ottla_config::Endpoint;

    #[test]
    fn a_controller_has_what_it_shares_with_the_broker_but_no_secrets() {
        let settings = [
            ("authorizer.class.name", AUTHORIZER),
            ("super.users", "User:admin;User:CN=a\\,b"),
            ("num.partitions", "6"),
            ("delegation.token.secret.key", "hidden"),
            ("log.retention.hours", "1"),
        ];
        let config = BrokerConfig::with_overrides(settings).unwrap();
        let controllers = [(101, "a"), (102, "b")].map(|(id, host)| NewController {
            id: BrokerId(id),
            endpoint: Endpoint {
                host: host.to_owned(),
                port: 9093,
            },
        });
        let text = text(
            &config,
            &controllers,
            &controllers[1],
            "CONTROLLER",
            Path::new("/c"),
        );
        let parsed = properties::parse(text.as_bytes()).unwrap();
        let value = |key| {
            parsed
                .iter()
                .find(|one| one.key == key)
                .map(|one| &*one.value)
        };
        for (key, expected) in [
            ("node.id", Some("102")),
            ("log.dirs", Some("/c")),
            ("advertised.listeners", Some("CONTROLLER://b:9093")),
            ("controller.quorum.bootstrap.servers", Some("a:9093,b:9093")),
            ("authorizer.class.name", Some(AUTHORIZER)),
            ("super.users", Some("User:admin;User:CN=a\\,b")),
            ("num.partitions", Some("6")),
            ("delegation.token.secret.key", None),
            ("log.retention.hours", None),
        ] {
            assert_eq!(value(key), expected, "{key} in:\n{text}");
        }
        assert!(!text.contains("hidden"));
        assert!(text.contains("listeners=CONTROLLER://:9093"), "{text}");
    }
}
