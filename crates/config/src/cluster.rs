//! The other nodes of the cluster: where the controllers are, and on which listeners nodes reach each other.

use std::time::Duration;

use ottla_protocol::ids::BrokerId;
use ottla_quorum::limits::{MAX_MESSAGE_LEN, MAX_VOTERS};

use super::{BrokerConfig, Endpoint, Listener, Listeners, SecurityProtocol};

/// A listener of other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeListener {
    /// Its name, in upper case.
    pub name: String,
    /// Its security protocol.
    pub protocol: SecurityProtocol,
}

/// The entries of `controller.quorum.voters` that have the form `id@host:port`.
pub(super) fn parse_voters(entries: &[String]) -> Vec<(BrokerId, Endpoint)> {
    let entries = entries.iter().filter(|voter| !has_several(voter));
    let voters = entries.filter_map(|voter| {
        let (id, address) = voter.trim().split_once('@')?;
        Some((BrokerId(id.parse().ok()?), Endpoint::parse(address).ok()?))
    });
    voters.collect()
}

/// Whether an entry of a list has several addresses, because they are not separated by commas.
pub(super) fn has_several(entry: &str) -> bool {
    let words = entry.split([';', ' ', '\t', '\n']);
    entry.matches('@').count() > 1 || words.filter(|word| word.contains(':')).count() > 1
}

impl BrokerConfig {
    /// Whether this node joins the cluster of other controllers (`process.roles=broker`), instead of being a cluster by
    /// itself.
    pub fn joins_cluster(&self) -> bool {
        !self.has_role("controller")
    }

    /// Whether this node is the controller and the only broker of its cluster.
    pub fn is_single_node(&self) -> bool {
        !self.joins_cluster() && !self.is_voter
    }

    /// Whether this node is a voter of a quorum, which controls brokers through its controller listeners.
    pub fn controls_cluster(&self) -> bool {
        self.is_voter
    }

    pub(super) fn is_set_up_as_voter(&self) -> bool {
        let is_enabled = self.quorum.ottla_controller_listener_enable;
        !self.joins_cluster() && (is_enabled || !self.is_broker() || self.lists_other_voters())
    }

    /// Whether `controller.quorum.voters` mentions more than this node. A list with wrong separators or repeated ids does.
    pub(super) fn lists_other_voters(&self) -> bool {
        let id = self.node.node_id.to_string();
        let voters = &self.quorum.controller_quorum_voters;
        voters.iter().any(|voter| {
            voter.split('@').next() != Some(&*id) || has_several(voter) || *voter != voters[0]
        })
    }

    /// `controller.quorum.fetch.timeout.ms`.
    pub fn quorum_fetch_timeout(&self) -> Duration {
        Duration::from_millis(
            self.quorum
                .controller_quorum_fetch_timeout_ms
                .unsigned_abs()
                .into(),
        )
    }

    /// `metadata.max.idle.interval.ms`; `None` if no no-op records are written.
    pub fn metadata_max_idle_interval(&self) -> Option<Duration> {
        let ms = u64::from(self.quorum.metadata_max_idle_interval_ms.unsigned_abs());
        (ms > 0).then(|| Duration::from_millis(ms))
    }

    /// `leader.imbalance.check.interval.seconds`; `None` without `auto.leader.rebalance.enable`.
    pub fn leader_imbalance_check_interval(&self) -> Option<Duration> {
        let seconds = self
            .replication
            .leader_imbalance_check_interval_seconds
            .unsigned_abs();
        self.replication
            .auto_leader_rebalance_enable
            .then(|| Duration::from_secs(seconds))
    }

    /// `unclean.leader.election.interval.ms`.
    pub fn unclean_election_interval(&self) -> Duration {
        Duration::from_millis(
            self.replication
                .unclean_leader_election_interval_ms
                .unsigned_abs(),
        )
    }

    /// `controlled.shutdown.enable`.
    pub fn has_controlled_shutdown(&self) -> bool {
        self.node.controlled_shutdown_enable
    }

    /// Whether this node is a broker, and not only a controller.
    pub fn is_broker(&self) -> bool {
        self.has_role("broker")
    }

    /// The listeners that this node opens. A single node leaves out its controller listeners.
    pub fn open_listeners(&self) -> impl Iterator<Item = &Listener> {
        let all = self.listeners.all.iter();
        all.filter(|listener| !listener.is_controller || self.controls_cluster())
    }

    pub(super) fn has_role(&self, role: &str) -> bool {
        self.node.process_roles.iter().any(|item| item == role)
    }

    /// The listener on which brokers reach each other: `inter.broker.listener.name`, or the one named after
    /// `security.inter.broker.protocol`.
    ///
    /// # Errors
    /// It has no security protocol.
    pub fn inter_broker_listener(&self) -> Result<NodeListener, String> {
        let named = self.network.inter_broker_listener_name.clone();
        let name = named.unwrap_or_else(|| self.security.security_inter_broker_protocol.clone());
        let protocol = Listeners::protocol(&self.network, &name)
            .map_err(|error| format!("inter.broker.listener.name: {error}"))?;
        let name = name.to_ascii_uppercase();
        Ok(NodeListener { name, protocol })
    }

    /// The listener on which the controllers accept brokers: the first of `controller.listener.names`. As in Apache
    /// Kafka, it is in plain text unless it has a security protocol.
    ///
    /// # Errors
    /// `controller.listener.names` is not set.
    pub fn controller_listener(&self) -> Result<NodeListener, String> {
        let names = self.quorum.controller_listener_names.iter().flatten();
        let name = names.map(|name| name.trim()).find(|name| !name.is_empty());
        let name = name.ok_or(
            "controller.listener.names must name the listener of the controllers, usually CONTROLLER",
        )?;
        let protocol = Listeners::protocol(&self.network, name);
        Ok(NodeListener {
            name: name.to_ascii_uppercase(),
            protocol: protocol.unwrap_or(SecurityProtocol::Plaintext),
        })
    }

    /// The controllers to ask for the active one: `controller.quorum.bootstrap.servers`, or else
    /// `controller.quorum.voters`.
    ///
    /// # Errors
    /// An address cannot be parsed.
    pub fn controllers(&self) -> Result<Vec<Endpoint>, String> {
        let quorum = &self.quorum;
        let given = |list: &[String]| list.iter().any(|item| !item.trim().is_empty());
        let (key, list) = match given(&quorum.controller_quorum_bootstrap_servers) {
            true => (
                "controller.quorum.bootstrap.servers",
                &quorum.controller_quorum_bootstrap_servers,
            ),
            false => ("controller.quorum.voters", &quorum.controller_quorum_voters),
        };
        let items = list.iter().map(|item| item.trim());
        let addresses = items.filter(|item| !item.is_empty()).map(|item| {
            let address = item.split_once('@').map_or(item, |(_, address)| address);
            Endpoint::parse(address).map_err(|error| format!("{key}: {error}"))
        });
        addresses.collect()
    }

    /// The voters in `controller.quorum.voters`, with their ids.
    pub fn static_voters(&self) -> Vec<(BrokerId, Endpoint)> {
        parse_voters(&self.quorum.controller_quorum_voters)
    }

    /// What is wrong with the configuration of a node that joins a cluster, one line each.
    pub(super) fn faults_of_member(&self) -> Vec<String> {
        let mut faults = Vec::new();
        match self.controllers() {
            Ok(controllers) if controllers.is_empty() => faults.push(
                "process.roles=broker joins the cluster of other controllers: set controller.quorum.bootstrap.servers to \
                 their addresses, or process.roles=broker,controller for a single node"
                    .to_owned(),
            ),
            Ok(_) => {}
            Err(error) => faults.push(error),
        }
        faults.extend(self.controller_listener().err());
        faults.extend(self.inter_broker_listener().err());
        let id = self.node.node_id.to_string();
        let voters = &self.quorum.controller_quorum_voters;
        if voters
            .iter()
            .any(|voter| voter.split('@').next() == Some(&*id))
        {
            faults.push(format!(
                "controller.quorum.voters has this node ({id}), which is not a controller: each node needs a node.id of its own"
            ));
        }
        faults
    }

    /// What is wrong with the configuration of a voter, one line each.
    pub(super) fn faults_of_voter(&self) -> Vec<String> {
        const KEY: &str = "controller.quorum.voters";
        let mut faults = Vec::new();
        let (voters, id) = (self.static_voters(), self.node_id());
        let is_repeated = |(at, (id, address)): (usize, &(BrokerId, Endpoint))| {
            (voters[..at].iter()).any(|(other, known)| other == id || known == address)
        };
        let is_invalid =
            |(id, at): &(BrokerId, Endpoint)| id.0 < 0 || at.is_wildcard() || at.port == 0;
        if voters.len() != self.quorum.controller_quorum_voters.len()
            || self.lists_other_voters() && voters.iter().any(is_invalid)
        {
            faults.push(format!(
                "{KEY} must be like 1@a:9093,2@b:9093,3@c:9093, with the addresses at which the voters reach each other"
            ));
        } else if self.lists_other_voters() && voters.iter().all(|(other, _)| *other != id) {
            faults.push(format!(
                "{KEY} lists nodes other than this one ({id}): correct node.id, add this node to the list, or set \
                 process.roles=broker to join their cluster"
            ));
        } else if voters.iter().enumerate().any(is_repeated) {
            faults.push(format!("{KEY} has an id or an address twice"));
        } else if voters.len() > MAX_VOTERS {
            faults.push(format!("{KEY} has more than {MAX_VOTERS} voters"));
        }
        if usize::try_from(self.network.socket_request_max_bytes)
            .is_ok_and(|it| it < MAX_MESSAGE_LEN)
        {
            faults.push(format!(
                "voters send each other up to {MAX_MESSAGE_LEN} bytes: raise socket.request.max.bytes to that"
            ));
        }
        let uses_sasl = self
            .controller_listener()
            .is_ok_and(|it| it.protocol.uses_sasl());
        let mechanism = &self.sasl.sasl_mechanism_controller_protocol;
        if uses_sasl && mechanism.starts_with("SCRAM") {
            faults.push(
                "voters cannot log in with SCRAM, because its users are part of the metadata that they do not have yet: set \
                 sasl.mechanism.controller.protocol=PLAIN, or use SSL with client certificates"
                    .to_owned(),
            );
        }
        faults
    }

    /// What is wrong with the listeners of a node that controls a cluster, one line each.
    pub(super) fn listener_faults_of_controller(&self) -> Vec<String> {
        let mut faults = Vec::new();
        let all = &self.listeners.all;
        match self.controller_listener() {
            Ok(first) if all.iter().all(|listener| listener.name != first.name) => faults.push(format!(
                "brokers connect to the controller listener {}, which is not in listeners: add it",
                first.name
            )),
            Ok(_) => {}
            Err(error) => faults.push(error),
        }
        // Whoever reaches it in plain text can read and change all metadata.
        let is_secured = all
            .iter()
            .any(|one| one.protocol != SecurityProtocol::Plaintext);
        for listener in all.iter().filter(|one| one.is_controller) {
            let named = Listeners::protocol(&self.network, &listener.name);
            if named.map_or(is_secured, |protocol| protocol != listener.protocol) {
                faults.push(format!(
                    "the controller listener {} would be open without TLS or SASL: add it to listener.security.protocol.map",
                    listener.name
                ));
            }
        }
        if self.is_broker() {
            faults.extend(self.inter_broker_listener().err());
            faults.extend(self.inter_broker_listener_fault());
        } else if let Some(listener) = self.listeners.for_clients().next() {
            faults.push(format!(
                "listeners has {}, but process.roles=controller serves no clients: remove it, or set process.roles=broker,controller",
                listener.name
            ));
        }
        faults
    }

    /// Why other brokers could not connect to this one.
    pub(super) fn inter_broker_listener_fault(&self) -> Option<String> {
        let wanted = self.inter_broker_listener().ok()?.name;
        let mut listeners = self.listeners.for_clients();
        let is_missing = listeners.all(|listener| listener.name != wanted);
        is_missing.then(|| {
            format!(
                "other brokers connect to the listener {wanted}, which is not in listeners: add it, or set \
                 inter.broker.listener.name to one of them"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: [(&str, &str); 4] = [
        ("process.roles", "broker"),
        ("node.id", "4"),
        ("controller.quorum.bootstrap.servers", "a:9093, [::1]:9094"),
        ("controller.listener.names", "controller"),
    ];

    fn member(more: &[(&'static str, &'static str)]) -> Result<BrokerConfig, String> {
        let is_replaced = |key: &str| more.iter().any(|(other, _)| *other == key);
        let kept = MEMBER.iter().filter(|(key, _)| !is_replaced(key));
        let config = BrokerConfig::with_overrides(kept.chain(more).copied());
        config.map_err(|error| error.to_string())
    }

    #[test]
    fn a_member_knows_its_controllers_and_listeners() {
        assert!(!BrokerConfig::default().joins_cluster());
        let config = member(&[]).unwrap();
        assert!(config.joins_cluster());
        let controllers = config.controllers().unwrap();
        let controllers: Vec<_> = controllers.iter().map(ToString::to_string).collect();
        assert_eq!(controllers, ["a:9093", "[::1]:9094"]);
        let listener = |name: &str, protocol| NodeListener {
            name: name.to_owned(),
            protocol,
        };
        let plain = SecurityProtocol::Plaintext;
        assert_eq!(
            config.controller_listener(),
            Ok(listener("CONTROLLER", plain))
        );
        assert_eq!(
            config.inter_broker_listener(),
            Ok(listener("PLAINTEXT", plain))
        );
        let mapped = member(&[
            ("listeners", "INNER://127.0.0.1:0"),
            ("inter.broker.listener.name", "inner"),
            (
                "listener.security.protocol.map",
                "INNER:SSL,CONTROLLER:SASL_SSL",
            ),
        ])
        .unwrap();
        assert_eq!(
            mapped.controller_listener(),
            Ok(listener("CONTROLLER", SecurityProtocol::SaslSsl))
        );
        assert_eq!(
            mapped.inter_broker_listener(),
            Ok(listener("INNER", SecurityProtocol::Ssl))
        );
        let of_voters = member(&[
            ("controller.quorum.bootstrap.servers", ""),
            ("controller.quorum.voters", "1@b:1,2@c:2"),
        ]);
        let of_voters = of_voters.unwrap();
        assert_eq!(of_voters.controllers().unwrap()[1].to_string(), "c:2");
        assert_eq!(of_voters.static_voters()[1].0, BrokerId(2));
    }

    #[test]
    fn a_mistyped_list_of_nodes_makes_no_single_node() {
        for (key, list) in [
            ("voters", "1@a:9093;2@b:9093;3@c:9093"),
            ("voters", "1@a:9093 2@b:9093"),
            ("voters", "1@a:9093,1@b:9093,1@c:9093"),
            ("bootstrap.servers", "2@b:9093 1@localhost:9093"),
            ("bootstrap.servers", "2@b:9093;1@localhost:9093"),
        ] {
            let key = format!("controller.quorum.{key}");
            let refusal = BrokerConfig::with_overrides([
                ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
                ("controller.listener.names", "CONTROLLER"),
                (&*key, list),
            ]);
            assert!(refusal.unwrap_err().to_string().contains(&key), "{list}");
        }
    }

    #[test]
    fn controller_listeners_are_opened_only_on_request() {
        let config = |more: &[(&'static str, &'static str)]| {
            let sample = [
                ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
                ("controller.listener.names", "CONTROLLER"),
            ];
            let config = BrokerConfig::with_overrides(sample.iter().chain(more).copied());
            config.map_err(|error| error.to_string())
        };
        let open =
            |more| config(more).map(|it| (it.controls_cluster(), it.open_listeners().count()));
        const ENABLED: (&str, &str) = ("ottla.controller.listener.enable", "true");
        const ALONE: (&str, &str) = ("process.roles", "controller");
        const VOTERS: &str = "controller.quorum.voters";
        const THREE: (&str, &str) = (VOTERS, "1@a:9093,2@b:9093,3@c:9093");
        assert_eq!(open(&[]), Ok((false, 1)));
        assert_eq!(open(&[(VOTERS, "1@a:9093")]), Ok((false, 1)));
        assert_eq!(open(&[THREE]), Ok((true, 2)));
        assert_eq!(open(&[ENABLED]), Ok((true, 2)));
        assert_eq!(
            open(&[ALONE, ("listeners", "CONTROLLER://:9093")]),
            Ok((true, 1))
        );
        const MAP: &str = "listener.security.protocol.map";
        for (more, words) in [
            (&[ALONE][..], "serves no clients"),
            (
                &[ENABLED, ("listeners", "PLAINTEXT://:9092")],
                "CONTROLLER, which is not in listeners",
            ),
            (
                &[ENABLED, ("listeners", "CONTROLLER://:9093")],
                "only controller listeners",
            ),
            (&[ENABLED, (MAP, "PLAINTEXT:SSL")], "without TLS or SASL"),
            (
                &[ENABLED, (MAP, "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL")],
                "sasl.enabled.mechanisms",
            ),
            (
                &[(VOTERS, "2@a:9093,3@b:9093")],
                "nodes other than this one",
            ),
            (&[(VOTERS, "1@a:9093,b:9093")], "must be like"),
            (
                &[ENABLED, ("controller.quorum.bootstrap.servers", "b:9094")],
                "finds the others only by",
            ),
            (&[(VOTERS, "1@a:9093,2@0.0.0.0:9093")], "must be like"),
            (&[(VOTERS, "1@a:9093,2@a:9093")], "twice"),
            (
                &[THREE, ("socket.request.max.bytes", "1000000")],
                "raise socket.request.max.bytes",
            ),
            (
                &[
                    THREE,
                    (MAP, "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
                    ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
                    ("sasl.mechanism.controller.protocol", "SCRAM-SHA-256"),
                ],
                "cannot log in with SCRAM",
            ),
        ] {
            let error = config(more).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn what_a_member_lacks_is_named() {
        for (more, words) in [
            (
                &[("controller.quorum.bootstrap.servers", "")][..],
                "set controller.quorum.bootstrap.servers",
            ),
            (
                &[("controller.quorum.bootstrap.servers", "a")],
                "controller.quorum.bootstrap.servers: Unable to parse a",
            ),
            (
                &[("controller.listener.names", "")],
                "controller.listener.names must name",
            ),
            (
                &[("controller.quorum.voters", "4@b:1")],
                "has this node (4)",
            ),
            (
                &[("listeners", "CONTROLLER://:1")],
                "only controller listeners",
            ),
            (
                &[("security.inter.broker.protocol", "SSL")],
                "the listener SSL, which is not in listeners",
            ),
            (
                &[("inter.broker.listener.name", "INNER")],
                "no security protocol for INNER",
            ),
            (&[("process.roles", "")], "process.roles"),
        ] {
            let error = member(more).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
