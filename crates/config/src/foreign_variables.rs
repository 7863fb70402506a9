//! `KAFKA_*` variables that are not broker configuration. Kubernetes, the JVM, Kafka's scripts and container images,
//! and tools that run next to a broker use the same prefix.

/// Whether `KAFKA_<name>` is something other than broker configuration.
pub(super) fn is_foreign(name: &str, value: &str) -> bool {
    NAMES.contains(&name)
        || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || name.ends_with("_OPTS")
        || is_service_link(name, value)
}

/// Whether Kubernetes has set the variable for a Service. For a Service `kafka-ui` every container of the namespace
/// gets `KAFKA_UI_SERVICE_HOST`, `KAFKA_UI_SERVICE_PORT`, `KAFKA_UI_SERVICE_PORT_<port name>`, `KAFKA_UI_PORT`, and
/// `KAFKA_UI_PORT_<number>_TCP`, the last also with the suffixes `_PROTO`, `_PORT` and `_ADDR`.
pub(super) fn is_service_link(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_service = |pair: &[&str]| matches!(pair, ["SERVICE", "HOST" | "PORT"]);
    let is_port = |three: &[&str]| match three {
        ["PORT", number, "TCP" | "UDP" | "SCTP"] => number.parse::<u16>().is_ok(),
        _ => false,
    };
    words.windows(2).any(is_service)
        || words.windows(3).any(is_port)
        || ["tcp://", "udp://", "sctp://"]
            .iter()
            .any(|scheme| value.starts_with(scheme))
}

/// Names after `KAFKA_`.
const NAMES: &[&str] = &[
    // Apache Kafka's scripts.
    "CLASSPATH",
    "DAEMON_MODE",
    "DEBUG",
    "HOME",
    "OPTS",
    "TOOLS_LOG4J_LOGLEVEL",
    // Images of Apache Kafka and Confluent.
    "CUB_ZK_TIMEOUT",
    "VERSION",
    // Bitnami's image: paths, formatting, and what `bitnami.rs` applies.
    "BASE_DIR",
    "CERTIFICATE_PASSWORD",
    "CERTS_DIR",
    "CLIENT_LISTENER",
    "CLIENT_LISTENER_NAME",
    "CLIENT_PASSWORDS",
    "CLIENT_SASL_MECHANISM",
    "CLIENT_USERS",
    "CONF_DIR",
    "CONF_FILE",
    "CONTROLLER_PASSWORD",
    "CONTROLLER_USER",
    "DAEMON_GROUP",
    "DAEMON_USER",
    "DATA_DIR",
    "ENABLE_KRAFT",
    "INITIAL_CONTROLLERS",
    "INITSCRIPTS_DIR",
    "INTER_BROKER_PASSWORD",
    "INTER_BROKER_USER",
    "KRAFT_BOOTSTRAP_SCRAM_USERS",
    "MOUNTED_CONF_DIR",
    "SKIP_KRAFT_STORAGE_INIT",
    "VOLUME_DIR",
    // Clients and tools: bootstrap addresses.
    "BOOTSTRAP_SERVERS",
    "BROKERS",
    "BROKERCONNECT",
    // A Service called `kafka`, regardless of the value.
    "PORT",
];

/// Prefixes of names after `KAFKA_`.
const PREFIXES: &[&str] = &[
    // The JVM and its logging.
    "JMX_",
    "LOG4J_", //
    // Kafka UI (`KAFKA_CLUSTERS_0_NAME`), REST Proxy, and Bitnami's TLS settings (`bitnami.rs`).
    "CLUSTERS_",
    "REST_",
    "TLS_", //
    // A Service called `kafka`.
    "PORT_",
    "SERVICE_",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_service_variables_are_foreign() {
        for service in ["", "UI_", "0_EXTERNAL_", "CFG_", "SCHEMA_REGISTRY_"] {
            for (name, value) in [
                ("SERVICE_HOST", "10.0.0.2"),
                ("SERVICE_PORT", "80"),
                ("SERVICE_PORT_HTTP_METRICS", "80"),
                ("PORT", "tcp://10.0.0.2:80"),
                ("PORT_80_TCP", "tcp://10.0.0.2:80"),
                ("PORT_80_TCP_PROTO", "tcp"),
                ("PORT_80_TCP_PORT", "80"),
                ("PORT_80_TCP_ADDR", "10.0.0.2"),
                ("PORT_53_UDP", "udp://10.0.0.2:53"),
                ("PORT_53_UDP_ADDR", "10.0.0.2"),
            ] {
                let name = format!("{service}{name}");
                assert!(is_foreign(&name, value), "KAFKA_{name}");
            }
        }
    }

    #[test]
    fn variables_of_scripts_images_and_tools_are_foreign() {
        for name in [
            "OPTS",
            "HEAP_OPTS",
            "JVM_PERFORMANCE_OPTS",
            "GC_LOG_OPTS",
            "JMX_PORT",
            "JMX_HOSTNAME",
            "LOG4J_ROOT_LOGLEVEL",
            "VERSION",
            "HOME",
            "CLUSTERS_0_BOOTSTRAPSERVERS",
            "REST_LISTENERS",
            "ENABLE_KRAFT",
        ] {
            assert!(is_foreign(name, "1"), "KAFKA_{name}");
        }
        for name in [
            "LOG_RETENTION_HOUR",
            "SASL_KERBEROS_SERVICE_NAME",
            "NONSENSE",
        ] {
            assert!(!is_foreign(name, "1"), "KAFKA_{name}");
        }
    }
}
