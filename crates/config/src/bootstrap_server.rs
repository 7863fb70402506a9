//! Whether the address in `controller.quorum.bootstrap.servers` of a controller without other voters is its own.
//!
//! Apache Kafka's sample file names the node itself there, and is a single node. With the address of another node, Kafka
//! joins that one's dynamic quorum. Our voters find each other only by `controller.quorum.voters`, so such a node would
//! found a second cluster, and is refused. Most cases are decided with the settings; a host name has to be looked up.

use std::net::IpAddr;

use super::{BrokerConfig, Endpoint};

/// The port of the controller listener in Apache Kafka's sample file, whose `listeners` are often replaced.
const USUAL_PORT: u16 = 9093;

/// Whose address it is, as far as the settings tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    ThisNode,
    /// The port is right, so it depends on what the host resolves to.
    Unknown,
    OtherNode,
}

impl BrokerConfig {
    /// Why the settings are refused, if they show that a bootstrap server is another node.
    pub(super) fn bootstrap_server_fault(&self) -> Option<String> {
        let mut servers = self.lone_bootstrap_servers().into_iter();
        let other = servers.find(|at| self.owner(at) == Owner::OtherNode)?;
        Some(refusal(&other))
    }

    /// The same for the bootstrap servers that the settings leave open. `resolve` looks up a host, and `is_local` tells
    /// whether this machine has an address.
    pub fn resolved_bootstrap_server_fault(
        &self,
        resolve: &dyn Fn(&str) -> Vec<IpAddr>,
        is_local: &dyn Fn(IpAddr) -> bool,
    ) -> Option<String> {
        let is_own = |at: &Endpoint| {
            let found = resolve(&at.host);
            let listens = |own: &Endpoint| {
                own.is_wildcard() || resolve(&own.host).iter().any(|it| found.contains(it))
            };
            !found.is_empty()
                && found.iter().copied().all(is_local)
                && self.controller_endpoints(at.port).iter().any(listens)
        };
        let mut servers = self.lone_bootstrap_servers().into_iter();
        let other = servers.find(|at| self.owner(at) == Owner::Unknown && !is_own(at))?;
        Some(refusal(&other))
    }

    /// The bootstrap servers of a node that would found a cluster alone.
    fn lone_bootstrap_servers(&self) -> Vec<Endpoint> {
        if self.joins_cluster() || self.lists_other_voters() {
            return Vec::new();
        }
        let listed = self.quorum.controller_quorum_bootstrap_servers.iter();
        let listed = listed.filter(|it| !it.trim().is_empty());
        listed.map(|it| meant_address(it)).collect()
    }

    fn owner(&self, at: &Endpoint) -> Owner {
        let mut controllers = self.listeners.all.iter().filter(|it| it.is_controller);
        let bound = self.controller_endpoints(at.port);
        let is_localhost = |it: &Endpoint| ["localhost", "127.0.0.1"].contains(&&*it.host);
        let is_same = |own: &Endpoint| {
            own == at
                || own.is_wildcard() && at.is_loopback()
                || is_localhost(own) && is_localhost(at)
        };
        if controllers.any(|it| it.advertised.as_ref() == Some(at)) || bound.iter().any(is_same) {
            Owner::ThisNode
        } else if bound.is_empty() {
            Owner::OtherNode
        } else {
            Owner::Unknown
        }
    }

    /// Where the controller listeners with this port are bound, or would be.
    fn controller_endpoints(&self, port: u16) -> Vec<Endpoint> {
        let controllers = self.listeners.all.iter().filter(|it| it.is_controller);
        let mut bound: Vec<_> = controllers.map(|it| it.endpoint.clone()).collect();
        if bound.is_empty() {
            bound.push(Endpoint {
                host: String::new(),
                port: USUAL_PORT,
            });
        }
        bound.retain(|it| it.port == port);
        bound
    }
}

/// The address that an entry means, even if it has a node id, a protocol or no port. Any other text is some other host.
fn meant_address(entry: &str) -> Endpoint {
    let address = entry.rsplit(['@', '/']).next().unwrap_or(entry).trim();
    Endpoint::parse(address).unwrap_or_else(|_| Endpoint {
        host: address.to_owned(),
        port: USUAL_PORT,
    })
}

fn refusal(other: &Endpoint) -> String {
    format!(
        "controller.quorum.bootstrap.servers has {other}, which is not the controller listener of this node, but a voter \
         finds the others only by controller.quorum.voters: list all voters there, on each of them. For a broker that \
         joins them set process.roles=broker, and for a single node remove controller.quorum.bootstrap.servers"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a node starts on a machine that is called `here`.
    fn starts(controller: &str, server: &str, more: &[(&str, &str)]) -> bool {
        let listeners = format!("PLAINTEXT://:9092{controller}");
        let settings = [
            ("listeners", listeners.as_str()),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.bootstrap.servers", server),
        ];
        let resolve = |host: &str| {
            let addresses = match host {
                "here" => vec!["192.0.2.1"],
                "there" => vec!["192.0.2.2"],
                "all" => vec!["192.0.2.1", "192.0.2.2"],
                other => vec![other],
            };
            addresses.iter().filter_map(|it| it.parse().ok()).collect()
        };
        let is_local = |it: IpAddr| it.is_loopback() || it == IpAddr::from([192, 0, 2, 1]);
        let fault = match BrokerConfig::with_overrides(settings.iter().chain(more).copied()) {
            Ok(config) => config.resolved_bootstrap_server_fault(&resolve, &is_local),
            Err(error) => Some(error.to_string()),
        };
        fault
            .inspect(|it| assert!(it.contains(server), "{it}"))
            .is_none()
    }

    #[test]
    fn a_controller_without_other_voters_may_name_only_itself() {
        const ANY: &str = ",CONTROLLER://:9093";
        for (controller, server, is_own) in [
            (ANY, "localhost:9093", true),
            (ANY, "here:9093", true),
            ("", "localhost:9093", true),
            (",CONTROLLER://127.0.0.1:7", "localhost:7", true),
            (",CONTROLLER://unknown:7", "unknown:7", true),
            (",CONTROLLER://192.0.2.1:7", "here:7", true),
            (ANY, "there:9093", false),
            (ANY, "all:9093", false),
            (ANY, "there", false),
            (ANY, "1@here:9093", true),
            (ANY, "unknown:9093", false),
            (ANY, "localhost:9092", false),
            ("", "there:9093", false),
            (",CONTROLLER://127.0.0.1:7", "127.0.0.1:8", false),
            (",CONTROLLER://127.0.0.2:7", "127.0.0.1:7", false),
        ] {
            for more in [&[][..], &[("controller.quorum.voters", "1@here:9093")]] {
                let found = starts(controller, server, more);
                assert_eq!(found, is_own, "{controller} {server} {more:?}");
            }
        }
        let advertised = ("advertised.listeners", "CONTROLLER://outside:1");
        assert!(starts(ANY, "outside:1", &[advertised]));
        let voters = ("controller.quorum.voters", "1@here:9093,2@there:9093");
        assert!(starts(ANY, "there:9093", &[voters]));
    }
}
