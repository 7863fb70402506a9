"""A single node becomes the first broker of Apache Kafka's controllers and a single node again; brokers of a running cluster are
exchanged for Apache Kafka's and back, each with its data directory."""

import json
import re
import subprocess
from pathlib import Path

from harness import kcat, schema, session, tools, wire
from harness.broker import Started, free_port
from harness.cluster import SESSIONS, Cluster, Controller, equal_replicas, has_full_isr, wait_for_partitions
from harness.context import Context
from harness.load import PARTITIONS, Load
from harness.suite import Skip, Suite
from harness.waiting import wait_until

SUITE = Suite("growth", "Apache Kafka's controllers 4.4.0")
SUITES = [SUITE]
# Much more than anything takes, because two busy cores may have to run six JVMs.
PATIENCE_S = 240
REPLICAS = {"offsets.topic.replication.factor": "3", "offsets.topic.num.partitions": "3", "transaction.state.log.min.isr": "2",
            "transaction.state.log.replication.factor": "3", "transaction.state.log.num.partitions": "3"}
# In which a cluster keeps groups and transactions.
COORDINATORS = ["__consumer_offsets", "__transaction_state"]
# Every ACL: any resource, pattern, operation and permission.
ALL_ACLS = {"resource_type": 1, "resource_name": None, "pattern_type": 1, "principal": None, "host": None, "operation": 1,
            "permission_type": 1}


class Exported(Controller):
    """A controller with the directory and the settings that `ottla metadata export` has written."""

    def __init__(self, directory: Path, port: int) -> None:
        super().__init__({"listeners": f"CONTROLLER://127.0.0.1:{port}"}, [], directory)

    def command(self) -> list[str]:
        return self.java("kafka.Kafka", str(self.data / "controller.properties"), heap="256m")

    def before_start(self) -> None:
        """All is there."""


class Node:
    """The node that grows. Its settings stay, but for the role."""

    def __init__(self, context: Context) -> None:
        self.secured = free_port()
        self.settings = {
            "node.id": "1", "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "SCRAM-SHA-512", **SESSIONS,
            "listeners": f"PLAINTEXT://127.0.0.1:{free_port()},SASL_PLAINTEXT://127.0.0.1:{self.secured}"}
        self.broker = context.brokers.adopt(context.brokers.make(self.settings))

    def ottla(self, *arguments: str | Path, text: str = "") -> str:
        """What a command of `ottla` prints."""
        done = subprocess.run([self.broker.binary, *arguments], input=text, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        assert done.returncode == 0, f"ottla {arguments}: {done.stdout}{done.stderr}"
        return done.stdout

    def change(self, *arguments: str | Path) -> str:
        """What `ottla metadata` prints for the data directory."""
        settings = {**self.broker.properties, "log.dirs": self.broker.data}
        return self.ottla("metadata", *arguments, *(word for key, value in settings.items() for word in ("--override", f"{key}={value}")))

    def start_with(self, **roles: str) -> None:
        """Starts it in another role."""
        self.broker.properties = {**self.settings, **{key.replace("_", "."): value for key, value in roles.items()}}
        self.broker.start()

    def administer(self, *arguments: str, text: str = "") -> str:
        """A command for administrators."""
        return self.ottla(*arguments, "-b", self.broker.bootstrap, text=text)

    def as_alice(self, *arguments: str, **options: object) -> list[str]:
        """What kcat prints for a user with a SCRAM password."""
        login = {"security.protocol": "sasl_plaintext", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "alice", "sasl.password": "secret"}
        return kcat.kcat("-b", f"127.0.0.1:{self.secured}", *(word for pair in login.items() for word in ("-X", "=".join(pair))), *arguments,
                         stdout=subprocess.PIPE, **options).stdout.decode().splitlines()

    def write(self, *values: str) -> None:
        self.as_alice("-P", "-t", "orders", "-p", "0", input="\n".join(values).encode())

    def group_table(self) -> str:
        """The group's offsets and members. The rebalances below the table are left out, because a restart forgets them."""
        return self.administer("group", "describe", "billing").split("\n\n")[0].rstrip()

    def read_as_group(self) -> list[str]:
        """What is new since the group's last commit."""
        read = self.as_alice("-G", "billing", "orders", "-e", "-q", "-X", "auto.offset.reset=earliest")
        # The last column has the member's host, until the broker has handled its departure.
        wait_until(lambda: self.group_table().endswith("-"), "empty group", PATIENCE_S)
        return read

    def state(self) -> dict[str, object]:
        """What must not change when the role does."""
        with wire.Connection(self.broker.bootstrap) as connection:
            topics = connection.call(schema.DESCRIBE_TOPIC_PARTITIONS, 0, {
                "topics": [{"name": "orders"}], "response_partition_limit": 100, "cursor": None})["topics"]
            users = connection.call(schema.DESCRIBE_USER_SCRAM_CREDENTIALS, 0, {"users": None})["results"]
            acls = connection.call(schema.DESCRIBE_ACLS, 2, ALL_ACLS)["resources"]
            quotas = connection.call(schema.DESCRIBE_CLIENT_QUOTAS, 1, {"components": [], "strict": False})["entries"]
            session.find_coordinator(connection, "billing")
        assert users and acls and quotas
        return {
            "ids": [topic["topic_id"] for topic in topics], "users": users, "quotas": quotas,
            "acls": sorted(json.dumps(acl) for acl in acls),
            "configs": self.administer("topic", "describe", "orders").split("CONFIG")[1],
            "group": self.group_table(),
            "records": self.as_alice("-C", "-t", "orders", "-o", "beginning", "-e", "-q", "-f", "%p %o %T %s\n"),
        }


def of_ottla(context: Context) -> None:
    if context.brokers.external or context.options.broker == "kafka":
        raise Skip("is about ottla")


def reassign(context: Context, bootstrap: str, replicas: list[int]) -> None:
    """Has these brokers keep all topics, by kafka-reassign-partitions."""
    with wire.Connection(bootstrap) as connection:
        topics = connection.call(schema.METADATA, 5, {"topics": None})["topics"]
    plan = [{"topic": topic["name"], "partition": partition["index"], "replicas": replicas}
            for topic in topics for partition in topic["partitions"]]
    file = context.temp() / "plan.json"
    file.write_text(json.dumps({"version": 1, "partitions": plan}))
    for mode, wanted in (("--execute", "Successfully started"), ("--verify", "")):
        def done(mode: str = mode, wanted: str = wanted) -> bool:
            printed = subprocess.run(
                [tools.java(), "-Xmx192m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
                 "-cp", tools.maven(tools.ROOT / "apache-kafka"), "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
                 "--bootstrap-server", bootstrap, "--reassignment-json-file", str(file), mode],
                capture_output=True, text=True, timeout=PATIENCE_S, check=False)
            assert printed.returncode == 0, printed
            return wanted in printed.stdout and "still in progress" not in printed.stdout
        wait_until(done, f"end of the reassignment to {replicas}", PATIENCE_S)


@SUITE.case
def single_node_to_cluster_and_back(context: Context) -> None:
    """Records, offsets, ACLs, users, quotas and ids are the same after each step, and clients go on where they were."""
    of_ottla(context)
    node = Node(context)
    node.broker.start()
    node.administer("topic", "create", "orders", "--partitions", "2", "--config", "retention.ms=-1")
    node.administer("user", "add", "alice", text="secret\n")
    node.administer("acl", "add", "--principal", "alice", "--operation", "read,write", "--topic", "orders")
    node.administer("acl", "add", "--principal", "alice", "--operation", "read", "--group", "billing")
    with wire.Connection(node.broker.bootstrap) as connection:
        connection.call(schema.ALTER_CLIENT_QUOTAS, 1, {"validate_only": False, "entries": [{
            "entity": [{"entity_type": "user", "entity_name": "alice"}],
            "ops": [{"key": "producer_byte_rate", "value": 1e9, "remove": False}]}]})
    node.write("a", "b", "c")
    assert node.read_as_group() == ["a", "b", "c"]
    node.write("d")
    before = node.state()
    node.broker.stop()

    ports = {number: free_port() for number in (101, 102, 103)}
    folder = context.temp() / "controllers"
    printed = node.change("export", "--voters", ",".join(f"{number}@127.0.0.1:{port}" for number, port in ports.items()), folder)
    assert re.search(r"topics [1-9]", printed) and printed.count("kafka-server-start.sh") == 3, printed
    controllers = [context.brokers.adopt(Exported(folder / str(number), port)) for number, port in ports.items()]
    for controller in controllers:
        controller.start()
    servers = ",".join(f"127.0.0.1:{port}" for port in ports.values())
    roles = {"process_roles": "broker", "controller_quorum_bootstrap_servers": servers, "controller_listener_names": "CONTROLLER"}
    node.start_with(**roles)
    assert node.state() == before
    assert node.read_as_group() == ["d"]

    others = []
    for number in (2, 3):
        settings = {**node.settings, **{key.replace("_", "."): value for key, value in roles.items()}, "node.id": str(number),
                    "listeners": f"PLAINTEXT://127.0.0.1:{free_port()},SASL_PLAINTEXT://127.0.0.1:{free_port()}"}
        others.append(context.brokers.adopt(context.brokers.make(settings)).start())
    reassign(context, node.broker.bootstrap, [1, 2, 3])
    node.write("e")
    node.broker.kill()
    wait_for_partitions(others, "orders", lambda partition: partition["leader_id"] in (2, 3), "another leader")

    def has_all_records() -> bool:
        # The new leader has the last record, but shows it only when it knows that the other replica has it, too.
        read = kcat.kcat("-b", others[0].bootstrap, "-C", "-t", "orders", "-e", "-q", stdout=subprocess.PIPE).stdout.split()
        assert read == [b"a", b"b", b"c", b"d", b"e"][:len(read)], read
        return len(read) == 5
    wait_until(has_all_records, "five records after the failure of their leader", PATIENCE_S)
    node.broker.start()
    wait_for_partitions([node.broker], "orders", has_full_isr, "three replicas in sync")

    reassign(context, node.broker.bootstrap, [1])
    before = node.state()
    for one in [*others, node.broker, *controllers]:
        one.stop()
    assert "single node again" in node.change("standalone")
    node.start_with()
    assert node.state() == before
    assert node.read_as_group() == ["e"]
    node.administer("topic", "create", "more")


class Members:
    """Three brokers of a cluster, each of which can be exchanged for one of the other make."""

    def __init__(self, context: Context) -> None:
        self.cluster = Cluster(context, 3, kind="kafka")
        self.brokers: dict[int, Started] = {node: self.cluster.apache_kafka(node, REPLICAS).start() for node in (1, 2, 3)}

    def bootstrap(self) -> str:
        return ",".join(broker.bootstrap for broker in self.brokers.values())

    def all_in_sync(self, topics: list[str]) -> None:
        for topic in topics:
            wait_for_partitions(self.brokers.values(), topic, has_full_isr, "three replicas in sync")

    def exchange(self, node: int, apache_kafka: bool, topics: list[str]) -> None:
        """Stops a broker, starts one of the given make with the same id, address and data directory, and waits for its replicas."""
        old = self.brokers[node]
        old.stop()
        # Otherwise the others might still count the old one when they are asked whether the new one is in sync.
        others = [broker for number, broker in self.brokers.items() if number != node]
        for topic in topics:
            wait_for_partitions(others, topic, lambda partition: node not in partition["isr_nodes"], f"no replica in sync on broker {node}")
        make = self.cluster.apache_kafka if apache_kafka else self.cluster.broker
        self.brokers[node] = make(node, REPLICAS, successor_of=old).start()
        self.all_in_sync(topics)


@SUITE.case
def brokers_are_exchanged_in_place(context: Context) -> None:
    """One broker of Apache Kafka's is exchanged for ours and back, then all three in turn, while producers write, with and without
    transactions, and groups of both protocols read."""
    of_ottla(context)
    members = Members(context)
    with Load(context, members.bootstrap(), "exchanged") as load:
        topics = [*load.topics(), *COORDINATORS]
        members.all_in_sync(topics)
        for node, apache_kafka in [(1, False), (1, True), (1, False), (2, False), (3, False), (1, True), (2, True), (3, True)]:
            members.exchange(node, apache_kafka, topics)
            load.check_clients()
    for topic in load.topics():
        for partition in range(PARTITIONS):
            equal_replicas(members.brokers.values(), f"{topic}-{partition}", PATIENCE_S)
