//! Start-up messages: a banner for terminals and a log line.

use std::fmt::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ottla_config::SecurityProtocol;
use ottla_telemetry::version;

/// Properties of a broker that has just started.
#[derive(Clone, Debug)]
pub(crate) struct Started {
    /// Node id.
    pub(crate) node_id: i32,
    /// Cluster id.
    pub(crate) cluster_id: String,
    /// Data directories.
    pub(crate) log_dirs: Vec<PathBuf>,
    /// Whether the data directories were just formatted.
    pub(crate) is_new: bool,
    /// Kafka listeners: name, bound address, protocol.
    pub(crate) listeners: Vec<(String, SocketAddr, SecurityProtocol)>,
    /// The HTTP listener, unless it is off.
    pub(crate) http: Option<Http>,
    /// URL of the schema registry.
    pub(crate) schema_registry: Option<String>,
    /// Time since the start of the process.
    pub(crate) took: Duration,
}

/// The HTTP listener of a node.
#[derive(Clone, Debug)]
pub(crate) struct Http {
    pub(crate) address: SocketAddr,
    pub(crate) is_https: bool,
    /// URL of the status page, with the token if there is one.
    pub(crate) status_page: String,
}

impl Http {
    fn url(&self) -> String {
        let scheme = if self.is_https { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }
}

impl Started {
    /// The banner for a terminal, with commands to copy and paste.
    pub(crate) fn banner(&self) -> String {
        let mut text = format!(
            "ottla {}  node {}  cluster {}  Kafka protocol <= {}\n",
            version::VERSION,
            self.node_id,
            self.cluster_id,
            version::PROTOCOL
        );
        let dirs: Vec<_> = self
            .log_dirs
            .iter()
            .map(|dir| dir.display().to_string())
            .collect();
        let new = if self.is_new { " (new)" } else { "" };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  data     {}{new}", dirs.join(", "));
        for (name, address, protocol) in &self.listeners {
            let _ = writeln!(
                text,
                "  kafka    {address} {name}{}",
                security_note(*address, *protocol)
            );
        }
        if let Some(http) = &self.http {
            let _ = writeln!(text, "  status   {}", http.status_page);
            let _ = writeln!(text, "  metrics  {}/metrics", http.url());
        }
        if let Some(url) = &self.schema_registry {
            let _ = writeln!(text, "  schemas  {url}");
        }
        let listeners = self.listeners.iter();
        if let Some(address) = local_address(listeners.map(|(_, at, protocol)| (*at, *protocol))) {
            let _ = writeln!(
                text,
                "  try      echo hello | ottla produce test -b {address}"
            );
            let _ = writeln!(text, "           ottla consume test -b {address}");
        }
        let _ = writeln!(text, "ready in {} ms", self.took.as_millis());
        text
    }

    /// A line of JSON for the program that started the broker.
    pub(crate) fn json(&self) -> serde_json::Value {
        let listeners: serde_json::Map<_, _> = self
            .listeners
            .iter()
            .map(|(name, address, _)| (name.clone(), address.to_string().into()))
            .collect();
        let mut line = serde_json::json!({
            "bootstrap_servers": self.listeners.first().map(|(_, address, _)| address.to_string()),
            "listeners": listeners,
            "http": self.http.as_ref().map(Http::url),
        "status_page": self.http.as_ref().map(|http| &http.status_page),
            "cluster_id": self.cluster_id,
            "node_id": self.node_id,
            "log_dirs": self.log_dirs,
            "took_ms": u64::try_from(self.took.as_millis()).unwrap_or(u64::MAX),
        });
        if let Some(url) = &self.schema_registry {
            line["schema_registry"] = url.as_str().into();
        }
        line
    }

    /// The lines by which Apache Kafka announces its start, with KRaft and with ZooKeeper.
    pub(crate) fn lines_of_kafka(&self) -> String {
        let id = self.node_id;
        format!(
            "[BrokerLifecycleManager id={id}] Transitioning from RECOVERY to RUNNING.\n\
             [KafkaRaftServer nodeId={id}] Kafka Server started (kafka.server.KafkaRaftServer)\n\
             [KafkaServer id={id}] started (kafka.server.KafkaServer)\n"
        )
    }

    /// Writes the log line.
    pub(crate) fn log(&self) {
        let listeners: Vec<_> = self
            .listeners
            .iter()
            .map(|(name, address, _)| format!("{name}://{address}"))
            .collect();
        let dirs: Vec<_> = self
            .log_dirs
            .iter()
            .map(|dir| dir.display().to_string())
            .collect();
        tracing::info!(
            version = version::VERSION,
            node_id = self.node_id,
            cluster_id = %self.cluster_id,
            kafka = %self.listeners.first().map(|(_, address, _)| address.to_string()).unwrap_or_default(),
            listeners = %listeners.join(","),
            http = %self.http.as_ref().map(|http| http.address.to_string()).unwrap_or_default(),
            status_page = %self.http.as_ref().map_or("", |http| &http.status_page),
            log_dirs = %dirs.join(","),
            took_ms = u64::try_from(self.took.as_millis()).unwrap_or(u64::MAX),
            "ready"
        );
    }
}

/// An address at which clients on this machine reach the broker without encryption or a password.
pub(crate) fn local_address(
    mut listeners: impl Iterator<Item = (SocketAddr, SecurityProtocol)>,
) -> Option<SocketAddr> {
    let (address, _) = listeners.find(|(_, protocol)| *protocol == SecurityProtocol::Plaintext)?;
    let loopback: SocketAddr = match address {
        SocketAddr::V4(_) => ([127, 0, 0, 1], address.port()).into(),
        SocketAddr::V6(_) => (std::net::Ipv6Addr::LOCALHOST, address.port()).into(),
    };
    Some(if address.ip().is_unspecified() {
        loopback
    } else {
        address
    })
}

fn security_note(address: SocketAddr, protocol: SecurityProtocol) -> &'static str {
    match (protocol, address.ip().is_loopback()) {
        (SecurityProtocol::Plaintext, true) => " (no authentication, this machine only)",
        (SecurityProtocol::Plaintext, false) => " (no authentication, open to the network)",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn banner_shows_addresses_and_commands_to_try() {
        let mut started = Started {
            node_id: 1,
            cluster_id: "5L6g3nShT-eMCtK--X86sw".into(),
            log_dirs: vec!["./ottla-data".into()],
            is_new: true,
            listeners: vec![(
                "PLAINTEXT".into(),
                "0.0.0.0:9092".parse().unwrap(),
                SecurityProtocol::Plaintext,
            )],
            http: Some(Http {
                address: "127.0.0.1:9404".parse().unwrap(),
                is_https: false,
                status_page: "http://127.0.0.1:9404/?token=abc".into(),
            }),
            schema_registry: None,
            took: Duration::from_millis(12),
        };
        let banner = started.banner();
        for line in [
            "  data     ./ottla-data (new)",
            "  kafka    0.0.0.0:9092 PLAINTEXT (no authentication, open to the network)",
            "  status   http://127.0.0.1:9404/?token=abc",
            "  metrics  http://127.0.0.1:9404/metrics",
            "  try      echo hello | ottla produce test -b 127.0.0.1:9092",
            "ready in 12 ms",
        ] {
            assert!(
                banner.lines().any(|found| found == line),
                "{line}\n{banner}"
            );
        }
        started.listeners[0].1 = "[::]:7".parse().unwrap();
        assert!(started.banner().contains("-b [::1]:7\n"));
    }
}
