"""Brokers join controllers of Apache Kafka over TLS and SASL, with the settings that Apache Kafka's own broker takes, which is the
third one of each cluster. Leaders are killed while a producer writes: what was acknowledged is read back once and in order."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from harness import certificates, kcat, schema, session, wire
from harness.broker import Started, free_port
from harness.cluster import Cluster, equal_replicas, readiness, started, with_readiness
from harness.context import Context
from harness.numbers import Numbers
from harness.secured import quoted
from harness.suite import Skip, Suite
from harness.waiting import wait_until

SUITE = Suite("secured-cluster", "controllers and a broker of Apache Kafka 4.4.0")
SUITES = [SUITE]
PATIENCE_S = 120
APACHE_KAFKA = 3
ADMIN, NODE = "admin", "node"
PASSWORDS = {ADMIN: "admin-secret", NODE: "node-secret"}
INTERNAL = {f"{name}.replication.factor": "3" for name in ("offsets.topic", "transaction.state.log")} | {
    f"{name}.num.partitions": "3" for name in ("offsets.topic", "transaction.state.log")}
# ResourceType, PatternType, AclOperation and AclPermissionType of Apache Kafka.
TOPIC, GROUP, TRANSACTIONAL_ID, LITERAL, ALL, ALLOW = 2, 3, 5, 3, 2, 3
# Sessions end so soon that every connection between nodes outlives some.
SESSION_MS = 4000


@dataclass(frozen=True)
class Security:
    """How the nodes of a cluster talk to each other."""

    protocol: str
    # Of brokers at the controllers, and at other brokers. Controllers know each other by PLAIN: passwords of SCRAM are in the
    # metadata, which they have only once they have elected a leader.
    at_controllers: str = ""
    at_brokers: str = ""
    # What a broker is told that may not join.
    refusal: str = "does not accept the login"


def login(mechanism: str, user: str, password: str) -> str:
    """The JAAS configuration with which a node logs in, and by which it knows the users of PLAIN."""
    if mechanism != "PLAIN":
        return (f"org.apache.kafka.common.security.scram.ScramLoginModule required username={quoted(user)} "
                f"password={quoted(password)};")
    users = " ".join(f"user_{name}={quoted(known)}" for name, known in PASSWORDS.items())
    return (f"org.apache.kafka.common.security.plain.PlainLoginModule required username={quoted(user)} "
            f"password={quoted(password)} {users};")


class Site:
    """The keys, users and settings of a cluster."""

    def __init__(self, folder: Path, security: Security) -> None:
        folder.mkdir()
        self.security, self.authority = security, certificates.Authority(folder, "authority")
        self.trusted = self.authority.trust_store()
        self.stores: dict[str, Path] = {}

    def node(self, name: str, password: str = PASSWORDS[NODE]) -> dict[str, str]:
        """The settings that controllers and brokers share. `name` is that of the certificate."""
        if name not in self.stores:
            self.stores[name] = self.authority.store(self.authority.issue(name, certificates.RSA, "serverAuth,clientAuth"))
        protocol, user = self.security.protocol, NODE
        found = {
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CLIENT:SASL_PLAINTEXT,REPLICATION:{protocol},CONTROLLER:{protocol}",
            "ssl.keystore.type": "PKCS12", "ssl.keystore.location": str(self.stores[name]), "ssl.keystore.password": certificates.PASSWORD,
            "ssl.key.password": certificates.PASSWORD, "ssl.truststore.type": "PKCS12", "ssl.truststore.location": str(self.trusted),
            "ssl.truststore.password": certificates.PASSWORD, "ssl.client.auth": "required",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:{ADMIN};User:{NODE};User:CN={NODE}",
        }
        if protocol == "SASL_SSL":
            found |= {
                "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512", "connections.max.reauth.ms": str(SESSION_MS),
                "sasl.mechanism.controller.protocol": "PLAIN", "sasl.mechanism.inter.broker.protocol": self.security.at_brokers,
                **{f"listener.name.{listener}.{mechanism.lower()}.sasl.jaas.config": login(mechanism, user, password)
                   for listener in ("controller", "replication") for mechanism in ("PLAIN", "SCRAM-SHA-512")},
            }
        return found

    def broker(self, name: str = NODE, password: str = PASSWORDS[NODE]) -> dict[str, str]:
        """The settings of a broker of either make."""
        listeners = ",".join(f"{listener}://127.0.0.1:{free_port()}" for listener in ("PLAINTEXT", "CLIENT", "REPLICATION"))
        mechanism = {"sasl.mechanism.controller.protocol": self.security.at_controllers} if self.security.at_controllers else {}
        return {**self.node(name, password), **mechanism, **INTERNAL, "listeners": listeners, "inter.broker.listener.name": "REPLICATION",
                "listener.name.client.sasl.enabled.mechanisms": "PLAIN",
                "listener.name.client.plain.sasl.jaas.config": login("PLAIN", ADMIN, PASSWORDS[ADMIN])}


def administer(broker: Started) -> wire.Connection:
    """A connection of the administrator, whose requests the broker passes on to the controllers."""
    listeners = dict(one.split("://") for one in broker_settings(broker)["listeners"].split(","))
    connection = wire.Connection(listeners["CLIENT"], PATIENCE_S)
    session.log_in(connection, ADMIN, PASSWORDS[ADMIN])
    return connection


def broker_settings(broker: Started) -> dict[str, str]:
    return getattr(broker, "settings", None) or broker.properties


def allow_clients(connection: wire.Connection) -> None:
    """Clients without a login may use all topics, groups and transactions, but no broker can do its work as one of them."""
    creations = [{"resource_type": kind, "resource_name": "*", "pattern_type": LITERAL, "principal": "User:ANONYMOUS", "host": "*",
                  "operation": ALL, "permission_type": ALLOW} for kind in (TOPIC, GROUP, TRANSACTIONAL_ID)]
    for result in connection.call(schema.CREATE_ACLS, 2, {"creations": creations})["results"]:
        session.ok("CreateAcls", result["error_code"], result["error_message"])


def create(connection: wire.Connection, topic: str, assignments: list[list[int]]) -> None:
    answer = connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 30000, "topics": [{
        "name": topic, "num_partitions": -1, "replication_factor": -1,
        "assignments": [{"partition_index": index, "broker_ids": brokers} for index, brokers in enumerate(assignments)],
        "configs": [{"name": "min.insync.replicas", "value": str(min(2, len(assignments[0])))}]}]})["topics"][0]
    session.ok(f"CreateTopics {topic}", answer["error_code"], answer["error_message"])


def partitions(brokers: dict[int, Started], topic: str) -> list[dict]:
    """The partitions as a running broker knows them."""
    running = next(broker for broker in brokers.values() if broker.process.poll() is None)
    with wire.Connection(running.bootstrap, PATIENCE_S) as connection:
        return connection.call(schema.METADATA, 5, {"topics": [{"name": topic}]})["topics"][0]["partitions"]


def wait(brokers: dict[int, Started], topic: str, holds: Callable[[dict], bool], what: str) -> None:
    def hold() -> bool:
        found = partitions(brokers, topic)
        return bool(found) and all(map(holds, found))
    wait_until(hold, f"{topic} with {what}", PATIENCE_S)


def has_other_leader(than: int, partition: dict) -> bool:
    return partition["leader_id"] not in (than, -1)


def join_and_survive(context: Context, name: str, security: Security) -> None:
    """Two of ours and one of Apache Kafka's replicate, lead and coordinate for each other."""
    if context.brokers.external:
        raise Skip("starts brokers of its own")
    site = Site(context.temp() / name, security)
    scram = ["--add-scram", f"SCRAM-SHA-512=[name={NODE},password={PASSWORDS[NODE]}]"] if security.at_brokers else []
    cluster = Cluster(context, 3, site.node(NODE), scram)
    brokers = {node: (cluster.apache_kafka if node == APACHE_KAFKA else cluster.broker)(node, site.broker()) for node in (1, 2, 3)}
    for broker in brokers.values():
        broker.start()
    bootstrap = ",".join(broker.bootstrap for broker in brokers.values())
    numbers, spread = context.topic(f"{name}-numbers"), context.topic(f"{name}-spread")
    with administer(brokers[1]) as connection:
        allow_clients(connection)
    # A login ends soon, and busy cores are slow.
    with administer(brokers[1]) as connection:
        create(connection, numbers, [[APACHE_KAFKA, 1, 2]])
    wait(brokers, numbers, lambda one: len(one["isr_nodes"]) == 3, "three replicas in sync")
    with Numbers(bootstrap, numbers) as producer:
        # Apache Kafka's is the first leader; then one of ours leads it and the other one.
        for victim in (APACHE_KAFKA, 1):
            brokers[victim].kill()
            wait(brokers, numbers, partial(has_other_leader, victim), "another leader")
            brokers[victim].start()
            wait(brokers, numbers, lambda one: len(one["isr_nodes"]) == 3, "three replicas in sync")
        for controller in cluster.controllers:
            controller.kill()
            controller.start()
    producer.check()
    equal_replicas(brokers.values(), f"{numbers}-0", PATIENCE_S)

    # Whichever broker coordinates a transaction, others lead partitions of it.
    with administer(brokers[2]) as connection:
        create(connection, spread, [[1], [2], [3]])
    wait(brokers, spread, lambda one: one["leader_id"] > 0, "leaders")
    lines = [f"record-{number}" for number in range(60)]
    for number in range(4):
        kcat.kcat("-b", bootstrap, "-P", "-t", spread, "-X", f"transactional.id={spread}-{number}", input="\n".join(lines).encode())

    def committed() -> int:
        return len(kcat.kcat("-b", bootstrap, "-C", "-t", spread, "-e", "-q", "-X", "isolation.level=read_committed",
                             stdout=-1).stdout.split())
    wait_until(lambda: committed() == 4 * len(lines), "all records of the transactions", PATIENCE_S)

    if context.options.broker != "kafka":
        stranger = cluster.broker(4, {**site.broker("stranger", "wrong"), **with_readiness(), "ottla.http.password": "secret"})
        with started(stranger):
            readiness(stranger, security.refusal)
            stranger.stop()
    for node in [*brokers.values(), *cluster.controllers]:
        node.stop()


@SUITE.case
def client_certificates(context: Context) -> None:
    """Every node needs a certificate (`ssl.client.auth=required`), whose name is its principal."""
    join_and_survive(context, "certificates", Security("SSL", refusal="super.users"))


@SUITE.case
def scram(context: Context) -> None:
    """Brokers log in with SCRAM-SHA-512 everywhere."""
    join_and_survive(context, "scram", Security("SASL_SSL", "SCRAM-SHA-512", "SCRAM-SHA-512"))


@SUITE.case
def plain(context: Context) -> None:
    """Brokers log in with PLAIN everywhere."""
    join_and_survive(context, "plain", Security("SASL_SSL", "PLAIN", "PLAIN"))
