//! Signs that a single node was meant to be one of several. Each of those would be a cluster of its own, and a client with
//! all their addresses would scatter its records over them.
//!
//! Brokers of Apache Kafka before 4.0 found each other through ZooKeeper, which Ottla does not use. And Kubernetes makes
//! further pods from the template of a single node as soon as somebody scales its StatefulSet.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::PathBuf;

use ottla_storage::kafka_barrier::KafkaBarrier;

use super::input::Input;
use super::report::{Finding, Report, Verdict};
use super::startup_topics::{self, StartupTopic};
use super::{BrokerConfig, NodeListener, Origin, SecurityProtocol};
use crate::key_name;

const ZOOKEEPER: &str = "zookeeper.connect";
const VOTERS: &str = "controller.quorum.voters";
pub(super) const CONTROLLER_LISTENER: &str = key_name!("ottla.controller.listener.enable");
const OFFSETS_REPLICAS: &str = "offsets.topic.replication.factor";
const MIN_IN_SYNC: &str = "min.insync.replicas";
/// The ordinal of the pod in its StatefulSet.
const POD_INDEX: &str = "OTTLA_POD_INDEX";
/// The id that ZooKeeper gave to the first broker that had none.
const FIRST_GENERATED_ID: i32 = 1001;
/// The proposed controller ports begin above this one. The usual ports are often those of the second and third broker.
const PORTS_ABOVE: usize = 9490;
/// The largest number of voters that is proposed.
const MAX_PROPOSED: i64 = 7;

/// What the sources of the configuration say beyond its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SiblingSigns {
    /// Where `zookeeper.connect` is set.
    zookeeper: Option<Origin>,
    /// Its value.
    ensemble: String,
    is_further_pod: bool,
}

impl SiblingSigns {
    pub(super) fn find(input: &Input<'_>, texts: &BTreeMap<&str, &str>, report: &Report) -> Self {
        let zookeeper = report.findings.iter().rfind(|it| it.key == ZOOKEEPER);
        let index = input.variable(POD_INDEX);
        Self {
            zookeeper: zookeeper.and_then(|it| it.origin.clone()),
            ensemble: texts.get(ZOOKEEPER).copied().unwrap_or_default().to_owned(),
            is_further_pod: index.is_some_and(|it| it.parse().is_ok_and(|it: u32| it > 0)),
        }
    }
}

impl BrokerConfig {
    /// Why this node must not begin a new cluster, in several lines. A node that has data is not asked. `found` has those of
    /// [`Self::similar_hosts`] that exist.
    pub fn refusal_to_begin_alone(&self, found: &[String]) -> Option<String> {
        if self.is_further_pod() {
            return Some(
                "this is a further pod of a single node, and would be a second cluster behind the same Service. Scale the \
                 StatefulSet back to 1. For a cluster, install the chart with nodes=3, or apply deploy/kubernetes-quorum"
                    .to_owned(),
            );
        }
        // Files for one broker often list topics with several replicas, after the example of `wurstmeister/kafka`. Those
        // for several brokers give each its id.
        let may_be_single = self.own_id().is_none() || self.number(OFFSETS_REPLICAS) == Some(1);
        let need = match may_be_single {
            true => self.need_of_keys(),
            false => self.need_for_siblings(),
        };
        if let Some((key, count)) = need {
            let sign = format!("{key} asks for {count} brokers");
            return self.refusal(&sign, "lower that setting to 1", count, found);
        }
        let sign = match self.first_host().filter(|it| found.contains(it)) {
            Some(first) => format!("{first} seems to be another broker of this cluster"),
            None => format!("the id {} suggests further brokers", self.later_id()?),
        };
        self.refusal(&sign, &format!("remove {ZOOKEEPER}"), 2, found)
    }

    /// The hosts that the siblings of a broker with ZooKeeper and a name like `kafka-2` would have.
    pub fn similar_hosts(&self) -> Vec<String> {
        let host = self.zookeeper_origin().and(numbered(self.own_host()));
        let Some((before, number, after)) = host else {
            return Vec::new();
        };
        let (own, width) = (number.parse::<i64>().unwrap_or(0), number.len());
        let below = self.own_id().unwrap_or(own).min(own).min(MAX_PROPOSED - 1);
        let others = (own - below..own + MAX_PROPOSED).filter(|at| *at != own);
        Vec::from_iter(others.map(|at| format!("{before}{at:0width$}{after}")))
    }

    /// For a broker with a name like `kafka-2`, the host `kafka-1`. If that exists, it is a sibling, unless this broker seems
    /// to have a ZooKeeper of its own, like `zookeeper-2` or `zookeeper:2181/second`.
    fn first_host(&self) -> Option<String> {
        let (host, ensemble) = (self.own_host(), &self.supplements.sibling_signs.ensemble);
        let (_, number, _) = numbered(host)?;
        let server = ensemble.split(':').next().and_then(numbered);
        let has_own = ensemble.contains('/')
            || !ensemble.contains(',') && server.is_some_and(|(_, other, _)| other == number);
        let (_, first) = guess_voters(host, self.own_id(), 2, &[]).1.swap_remove(0);
        (first != host && !has_own && self.own_id().is_none_or(|id| id > 1)).then_some(first)
    }

    fn refusal(&self, sign: &str, remedy: &str, count: i64, found: &[String]) -> Option<String> {
        let host = self.own_host();
        let voters = guess_voters(host, self.own_id(), count.min(MAX_PROPOSED), found);
        let placeholders = match numbered(host) {
            Some(_) => "",
            None => ", with the name of its container or machine for each HOST",
        };
        let caveat = match self.security.authorizer_class_name.is_empty() {
            true => "",
            false => {
                "with an authorizer, the voters must be in super.users. Give the listener CONTROLLER a login for that, because \
                 User:ANONYMOUS there would exempt all clients without a login from the ACLs\n"
            }
        };
        Some(format!(
            "{sign}, but Ottla does not use ZooKeeper, so each broker would be a cluster of its own\n\
             for a single broker, {remedy}\n\
             {caveat}for a cluster, add these lines to each broker. All need the same list, which should have every broker{placeholders}. Only one broker may have data:\n{}",
            self.lines_of_a_cluster(self.zookeeper_origin()?, voters)
                .join("\n")
        ))
    }

    /// The host at which other brokers reach this one, or nothing.
    pub fn own_host(&self) -> &str {
        let name = self.inter_broker_listener().map(|it| it.name);
        let mut listeners = self.listeners.all.iter();
        let own = listeners.find(|it| name.as_ref() == Ok(&it.name));
        let advertised = own.and_then(|it| it.advertised.as_ref());
        advertised.map_or("", |it| &it.host)
    }

    /// The id, unless it is the default.
    fn own_id(&self) -> Option<i64> {
        let is_set = self.setting(key_name!("node.id")).is_some()
            || self.setting(key_name!("broker.id")).is_some();
        is_set.then_some(self.node.node_id.into())
    }

    /// The id, unless the first broker of a cluster usually has it.
    fn later_id(&self) -> Option<i32> {
        Some(self.node.node_id).filter(|id| *id > 1 && *id != FIRST_GENERATED_ID)
    }

    /// The warning for the status page and `ottla cluster status`, if other nodes probably run beside this one.
    pub fn warning_of_siblings(&self) -> Option<String> {
        if self.is_further_pod() {
            return Some(
                "it is a further pod of a single node, and a cluster of its own; scale the StatefulSet back to 1"
                    .to_owned(),
            );
        }
        self.zookeeper_origin()?;
        let is_above_one = |key: &str| self.number(key) > Some(1);
        let has_hint = self.need_for_siblings().is_some()
            || is_above_one(MIN_IN_SYNC)
            || is_above_one(key_name!("transaction.state.log.replication.factor"));
        (self.later_id().is_some() || has_hint).then(|| {
            format!(
                "it runs alone, because Ottla does not use ZooKeeper; other brokers with the same {ZOOKEEPER} are separate \
                 clusters unless all have {VOTERS}"
            )
        })
    }

    /// Why this node opens its controller listener although [`CONTROLLER_LISTENER`] is not set, if it does.
    ///
    /// Only a new node decides that by its settings. Afterwards a single node stays one, and so does a voter, because
    /// only `ottla metadata standalone` turns it back.
    pub(super) fn expects_brokers(&self, input: &Input<'_>) -> Option<&'static str> {
        let is_sole_controller = self.is_single_node()
            && self.setting(CONTROLLER_LISTENER).is_none()
            && self.controllers().is_ok_and(|all| !all.is_empty())
            && self.listeners.all.iter().any(|it| it.is_controller);
        if !is_sole_controller {
            return None;
        }
        let dir = self.metadata_log_dir().join("__cluster_metadata-0");
        let exists = |path: PathBuf| (input.read)(&path).is_ok();
        // A restored voter has the barrier, but no Raft files.
        if exists(KafkaBarrier::Voter.path(&dir))
            || exists(dir.join(ottla_quorum::DIR_NAME).join("identity"))
        {
            return Some("the data directory of a voter");
        }
        let (key, _) = self.need_of_keys()?;
        let is_new = (input.read)(&dir.join("quorum-state"))
            .is_err_and(|error| error.kind() == ErrorKind::NotFound);
        (is_new && !self.would_deny_itself()).then_some(key)
    }

    /// Whether the authorizer would keep this node's own broker from registering through the controller listener.
    fn would_deny_itself(&self) -> bool {
        let listener = self.controller_listener();
        listener.is_ok_and(|it| it.protocol == SecurityProtocol::Plaintext)
            && !self.security.authorizer_class_name.is_empty()
            && !self.security.allow_everyone_if_no_acl_found
            && !self.security.has_super_user("ANONYMOUS")
    }

    /// The lines for the log of a node that may be meant to have siblings.
    pub(super) fn findings_of_siblings(&self) -> Option<Finding> {
        let text = if let Some(origin) = self.zookeeper_origin() {
            // Only an example, because the other brokers have not been looked for.
            let voters = guess_voters("", self.own_id(), 3, &[]);
            format!(
                "this broker runs alone, because Ottla does not use ZooKeeper. If there are other brokers, each is a separate \
                 cluster. To make them one, give them empty data directories and one list of all, as in {}",
                self.lines_of_a_cluster(origin, voters).join(" and ")
            )
        } else if self.is_single_node()
            && !self.static_voters().is_empty()
            && self.need_for_siblings().is_some()
        {
            "this node is the only voter, so it runs alone and opens no controller listener. If other brokers are to join \
             it, set ottla.controller.listener.enable=true"
                .to_owned()
        } else {
            self.warning_of_siblings()?
        };
        Some(Finding::for_whole_config(Verdict::Warning, text))
    }

    fn is_further_pod(&self) -> bool {
        self.is_single_node() && self.supplements.sibling_signs.is_further_pod
    }

    /// Where ZooKeeper is named, unless the node is also set up for KRaft.
    fn zookeeper_origin(&self) -> Option<&Origin> {
        let is_alone = self.is_single_node() && self.controllers().is_ok_and(|it| it.is_empty());
        let origin = self.supplements.sibling_signs.zookeeper.as_ref();
        origin.filter(|_| is_alone)
    }

    /// Whether the broker starts without this topic. Apache Kafka with ZooKeeper runs on if it has too few brokers for one.
    pub fn leaves_out(&self, topic: &StartupTopic) -> bool {
        self.zookeeper_origin().is_some() && self.is_several(topic.replicas.unwrap_or(1).into())
    }

    /// The value of a key, unless it is the default.
    fn number(&self, key: &str) -> Option<i64> {
        self.setting(key)?.value.as_i64()
    }

    /// Whether this number of replicas needs more than one broker.
    fn is_several(&self, replicas: i64) -> bool {
        replicas > 1 && !self.ottla.ottla_replication_factor_clamp
    }

    /// The setting that asks for the most brokers, if that is more than one. Defaults do not count.
    fn need_for_siblings(&self) -> Option<(&'static str, i64)> {
        let topics = self.startup_topics().into_iter();
        let topics = topics.filter_map(|it| Some((startup_topics::KEY, it.replicas?.into())));
        let needs = topics.filter(|(_, count)| self.is_several(*count));
        needs
            .chain(self.need_of_keys())
            .max_by_key(|(_, count)| *count)
    }

    /// As [`Self::need_for_siblings`], without the topics to create.
    fn need_of_keys(&self) -> Option<(&'static str, i64)> {
        // With one replica of the offsets, a single broker works for producers that do not ask for acks=all.
        let keys: &[&'static str] = match self.number(OFFSETS_REPLICAS) {
            Some(1) => &["default.replication.factor"],
            _ => &[MIN_IN_SYNC, "default.replication.factor", OFFSETS_REPLICAS],
        };
        let needs = keys
            .iter()
            .filter_map(|key| Some((*key, self.number(key)?)));
        needs
            .filter(|(_, count)| self.is_several(*count))
            .max_by_key(|(_, count)| *count)
    }

    /// The settings that make a cluster of the voters, written for the place that has `zookeeper.connect`.
    fn lines_of_a_cluster(&self, origin: &Origin, (id, voters): Guess) -> Vec<String> {
        let line = |key: &str, value: String| match origin {
            Origin::Environment(_) => {
                format!("KAFKA_{}: {value}", key.to_uppercase().replace('.', "_"))
            }
            _ => format!("{key}={value}"),
        };
        let voters = voters.iter().enumerate();
        let voters = voters.map(|(at, (id, host))| format!("{id}@{host}:{}", PORTS_ABOVE + 1 + at));
        let mut lines = Vec::from_iter(
            self.own_id()
                .is_none()
                .then(|| line("node.id", id.to_string())),
        );
        // Beside secured listeners, the controller listener needs a protocol. It gets that of the brokers among each other.
        let mut protocols = self.listeners.all.iter().map(|it| it.protocol);
        if protocols.any(|it| it != SecurityProtocol::Plaintext)
            && let Ok(NodeListener { protocol, .. }) = self.inter_broker_listener()
        {
            let map = &self.network.listener_security_protocol_map;
            let map = format!("{map},CONTROLLER:{protocol}");
            lines.push(line("listener.security.protocol.map", map));
            if protocol.uses_sasl() {
                lines.push(line(
                    "sasl.mechanism.controller.protocol",
                    "PLAIN".to_owned(),
                ));
            }
        }
        lines.push(line(VOTERS, voters.collect::<Vec<_>>().join(",")));
        lines
    }
}

/// The id of this broker, and the ids and hosts of all brokers.
type Guess = (i64, Vec<(i64, String)>);

/// At least `count` brokers, among them this one and those on the hosts `found`. Brokers are usually numbered in their names,
/// like `kafka-2`. Otherwise the hosts are placeholders.
fn guess_voters(host: &str, id: Option<i64>, count: i64, found: &[String]) -> Guess {
    let (before, number, after) = numbered(host).unwrap_or(("HOST", "", ""));
    let own = number.parse().ok().or(id).unwrap_or(1);
    let id = id.unwrap_or(own);
    // Such as the ids 101, 102 and 103.
    let hundreds = own - own % 100;
    let first = match own - hundreds {
        0 => own,
        1..=MAX_PROPOSED => (hundreds + 1).max(own - id),
        _ => own,
    };
    let found = found
        .iter()
        .filter_map(|it| numbered(it)?.1.parse::<i64>().ok());
    let first = found.clone().fold(first, i64::min);
    let last = found.fold(own.max(first + count - 1), i64::max);
    let voter = |at: i64| {
        let width = number.len();
        (id + at - own, format!("{before}{at:0width$}{after}"))
    };
    (id, (first..=last).map(voter).collect())
}

/// A host name before, of and after the last number in its first label.
fn numbered(host: &str) -> Option<(&str, &str, &str)> {
    let label = host.split('.').next()?;
    let end = label.rfind(|it: char| it.is_ascii_digit())? + 1;
    let before = label[..end].trim_end_matches(|it: char| it.is_ascii_digit());
    let number = &host[before.len()..end];
    (host.parse::<IpAddr>().is_err() && number.len() <= 4).then(|| (before, number, &host[end..]))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::super::testing::loaded;
    use super::*;

    const SECOND: &str = "KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181
        KAFKA_BROKER_ID=2
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka-2:9093";

    fn config(lines: &str) -> BrokerConfig {
        loaded(lines, &[]).unwrap().config
    }

    #[test]
    fn settings_that_need_several_brokers_stop_a_new_one() {
        for more in [
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3",
            "KAFKA_CFG_DEFAULT_REPLICATION_FACTOR=2",
            "KAFKA_MIN_INSYNC_REPLICAS=2",
            "KAFKA_CREATE_TOPICS=orders:1:3",
        ] {
            let refusal = config(&format!("{SECOND}\n{more}")).refusal_to_begin_alone(&[]);
            let voters = "\nKAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9491,2@kafka-2:9492";
            assert!(refusal.unwrap().contains(voters), "{more}");
        }
    }

    #[test]
    fn a_single_broker_leaves_out_the_topics_with_several_replicas() {
        let topics = "KAFKA_CREATE_TOPICS=one:1:1,three:1:3,any";
        for (lines, left_out) in [
            ("KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181".to_owned(), "three"),
            (
                format!("{SECOND}\nKAFKA_BROKER_ID=1\nKAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"),
                "three",
            ),
            (
                format!("{SECOND}\nKAFKA_BROKER_ID=1\nKAFKA_OTTLA_REPLICATION_FACTOR_CLAMP=true"),
                "",
            ),
        ] {
            let config = config(&format!("{lines}\n{topics}"));
            assert_eq!(config.refusal_to_begin_alone(&[]), None, "{lines}");
            let is_warned = config.warning_of_siblings().is_some();
            assert_eq!(is_warned, !left_out.is_empty(), "{lines}");
            let topics = config.startup_topics().into_iter();
            let names = topics.filter(|it| config.leaves_out(it)).map(|it| it.name);
            assert_eq!(String::from_iter(names), left_out, "{lines}");
        }
    }

    #[test]
    fn the_printed_lines_make_a_voter() {
        let before = "zookeeper.connect=zookeeper:2181
            listeners=PLAINTEXT://:9092
            advertised.listeners=PLAINTEXT://broker03.local:9092
            default.replication.factor=3";
        let refusal = config(before).refusal_to_begin_alone(&[]).unwrap();
        let lines: Vec<_> = refusal.lines().skip(3).collect();
        let voters = "1@broker01.local:9491,2@broker02.local:9492,3@broker03.local:9493";
        assert_eq!(lines, ["node.id=3", &format!("{VOTERS}={voters}")]);
        let after = loaded(&format!("{before}\n{}", lines.join("\n")), &[]).unwrap();
        assert!(after.config.controls_cluster() && !after.notable.contains("alone"));
        assert_eq!(after.config.refusal_to_begin_alone(&[]), None);
    }

    #[test]
    fn the_printed_lines_give_a_secured_voter_its_login() {
        let before = "zookeeper.connect=zookeeper:2181
            listeners=SASL_PLAINTEXT://:9092
            security.inter.broker.protocol=SASL_PLAINTEXT
            sasl.enabled.mechanisms=PLAIN
            listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";
            default.replication.factor=3";
        let refusal = config(before).refusal_to_begin_alone(&[]).unwrap();
        let lines = ",CONTROLLER:SASL_PLAINTEXT\nsasl.mechanism.controller.protocol=PLAIN\n";
        assert!(refusal.contains(lines), "{refusal}");
    }

    #[test]
    fn a_broker_with_a_later_id_begins_no_cluster() {
        for more in [
            "",
            "KAFKA_BROKER_ID=1002",
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
        ] {
            let config = config(&format!("{SECOND}\n{more}"));
            let refusal = config.refusal_to_begin_alone(&[]).unwrap();
            assert!(refusal.contains("suggests further brokers"), "{refusal}");
            assert!(config.warning_of_siblings().is_some(), "{more}");
        }
    }

    #[test]
    fn a_single_broker_starts_and_says_that_it_is_alone() {
        for (more, is_shown) in [
            ("KAFKA_BROKER_ID=0", false),
            ("KAFKA_BROKER_ID=1", false),
            ("KAFKA_BROKER_ID=1001", false),
            (
                "KAFKA_BROKER_ID=1
                 KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=3",
                true,
            ),
            (
                "KAFKA_BROKER_ID=1
                 KAFKA_DEFAULT_REPLICATION_FACTOR=3
                 KAFKA_OTTLA_REPLICATION_FACTOR_CLAMP=true",
                false,
            ),
        ] {
            let loaded = loaded(&format!("{SECOND}\n{more}"), &[]).unwrap();
            assert_eq!(loaded.config.refusal_to_begin_alone(&[]), None, "{more}");
            assert_eq!(loaded.config.warning_of_siblings().is_some(), is_shown);
            assert!(loaded.notable.contains("runs alone"), "{more}");
        }
    }

    #[test]
    fn a_numbered_broker_looks_for_the_first_unless_it_has_its_own_zookeeper() {
        for (more, is_sought) in [
            ("", true),
            ("KAFKA_ZOOKEEPER_CONNECT=zk2:2181,zk1:2181", true),
            ("KAFKA_ZOOKEEPER_CONNECT=zk2:2181", false),
            ("KAFKA_ZOOKEEPER_CONNECT=zk:2181/second", false),
            ("KAFKA_BROKER_ID=1", false),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092", false),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka-1:9092", false),
        ] {
            let config = config(&format!("{SECOND}\n{more}"));
            let names_a_host = |found: &[String]| {
                let refusal = config.refusal_to_begin_alone(found);
                refusal.is_some_and(|it| it.contains("seems to be another broker"))
            };
            assert_eq!(names_a_host(&config.similar_hosts()), is_sought, "{more}");
            assert!(!names_a_host(&["kafka-3".to_owned()]), "{more}");
        }
    }

    #[test]
    fn brokers_that_find_each_other_print_the_same_list() {
        for seed in seeds(30) {
            let mut random = Random(seed);
            let mut number = |below| random.below_i64(below);
            let (first, first_id, count) = (100 * number(2) + number(2), number(3), 2 + number(6));
            let hosts = Vec::from_iter((0..count).map(|at| format!("b{}", first + at)));
            let voters = (0..).zip(&hosts);
            let voters = voters.map(|(at, host)| format!("{}@{host}:{}", first_id + at, 9491 + at));
            let expected = format!("VOTERS: {}", Vec::from_iter(voters).join(","));
            for (id, host) in (first_id..).zip(&hosts) {
                let config = config(&format!(
                    "{SECOND}
                    KAFKA_BROKER_ID={id}
                    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://{host}:9092
                    KAFKA_DEFAULT_REPLICATION_FACTOR=2"
                ));
                let mut found = config.similar_hosts();
                found.retain(|it| hosts.contains(it));
                let refusal = config.refusal_to_begin_alone(&found).unwrap();
                assert!(refusal.ends_with(&expected), "seed {seed}: {refusal}");
            }
        }
    }

    #[test]
    fn a_new_sole_controller_with_several_replicas_lets_brokers_join() {
        const NODE: &str = "log.dirs=/data
            listeners=PLAINTEXT://a:9092,CONTROLLER://a:9093
            controller.listener.names=CONTROLLER
            controller.quorum.voters=1@a:9093
            offsets.topic.replication.factor=3";
        const HAS_RUN: (&str, &str) = ("/data/__cluster_metadata-0/quorum-state", "");
        const IS_VOTER: (&str, &str) = ("/data/__cluster_metadata-0/raft/identity", "");
        const IS_RESTORED_VOTER: (&str, &str) = (
            "/data/__cluster_metadata-0/run-ottla-metadata-rollback-first.index",
            "",
        );
        for (more, files, is_open, words) in [
            ("", &[][..], true, "opens its controller listener"),
            ("", &[HAS_RUN, IS_RESTORED_VOTER], true, ""),
            (
                "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
                &[HAS_RUN, IS_VOTER],
                true,
                "",
            ),
            (
                "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                &[],
                false,
                "runs alone",
            ),
            (
                "",
                &[HAS_RUN, IS_VOTER],
                true,
                "opens its controller listener",
            ),
            (
                "",
                &[HAS_RUN],
                false,
                "set ottla.controller.listener.enable=true",
            ),
            (
                "ottla.controller.listener.enable=false",
                &[],
                false,
                "runs alone",
            ),
            ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1", &[], false, ""),
            (
                "socket.request.max.bytes=1000000",
                &[],
                false,
                "no other broker can join",
            ),
        ] {
            let node = loaded(&format!("{NODE}\n{more}"), files).unwrap();
            assert_eq!(node.config.controls_cluster(), is_open, "{more} {files:?}");
            assert!(node.notable.contains(words), "{more}: {}", node.notable);
        }
    }

    #[test]
    fn a_lone_voter_with_several_replicas_names_the_key_for_other_brokers() {
        let more = "KAFKA_CONTROLLER_QUORUM_VOTERS=2@kafka-2:9094
            KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3";
        let loaded = loaded(&format!("{SECOND}\n{more}"), &[]).unwrap();
        assert_eq!(loaded.config.refusal_to_begin_alone(&[]), None);
        assert!(loaded.notable.contains("ottla.controller.listener.enable"));
    }

    #[test]
    fn only_the_first_pod_of_a_single_node_begins_a_cluster() {
        let refuses = |lines| config(lines).refusal_to_begin_alone(&[]).is_some();
        assert!(refuses("OTTLA_POD_INDEX=1"));
        assert!(!refuses("OTTLA_POD_INDEX=0") && !refuses("OTTLA_POD_INDEX="));
        assert!(!refuses(
            "OTTLA_POD_INDEX=1\nlisteners=PLAINTEXT://:9092\ncontroller.quorum.voters=1@a:9093,2@b:9093"
        ));
    }

    #[test]
    fn the_guess_has_this_broker_and_no_invalid_id() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let mut number = |below| random.below_i64(below);
            let (id, count) = (number(120), 2 + number(6));
            let host = format!("é-{}x.example7", number(120));
            let (own, voters) = guess_voters(&host, Some(id), count, &[]);
            assert!(own == id && voters.contains(&(id, host)), "seed {seed}");
            assert!(voters.iter().all(|(id, _)| *id >= 0), "seed {seed}");
            assert!((2..=7).contains(&voters.len()), "seed {seed}");
        }
        let placeholders = [(1, "HOST1".to_owned()), (2, "HOST2".to_owned())];
        assert_eq!(guess_voters("10.0.0.2", Some(2), 2, &[]).1, placeholders);
    }
}
