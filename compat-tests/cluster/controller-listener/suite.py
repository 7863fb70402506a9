"""One Ottla with both roles controls a second one and a broker of Apache Kafka, which reach it over TLS and log in with PLAIN. Each of
them is stopped and killed while a producer writes: what was acknowledged is read back once and in order."""

import subprocess
from collections.abc import Callable
from contextlib import closing

from harness import certificates, kcat, schema, session, wire
from harness.broker import Started, free_port
from harness.cluster import CLUSTER_ID, Node, has_full_isr, wait_for_partitions
from harness.commands import Tool
from harness.context import Context
from harness.numbers import Numbers
from harness.suite import IN_ORDER, Skip, Suite
from harness.waiting import assert_eventually, wait_until

SUITE = Suite("controller-listener", "a broker of Apache Kafka 4.4.0", needs=IN_ORDER)
SUITES = [SUITE]
PATIENCE_S = 120
CONTROLLER, OTTLA, APACHE_KAFKA = 1, 2, 3
LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="secret" user_node="secret";'


class State:
    """What the cases share."""

    brokers: dict[int, Started] = {}


def setup(context: Context) -> None:
    if context.brokers.external or context.options.broker == "kafka":
        raise Skip("needs Ottla as the controller")
    authority = certificates.Authority(context.temp(), "authority")
    store = authority.store(authority.issue("node", certificates.RSA, "serverAuth,clientAuth"))
    address = f"127.0.0.1:{free_port()}"
    shared = {
        "controller.listener.names": "CONTROLLER", "controller.quorum.bootstrap.servers": address,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL",
        "broker.session.timeout.ms": "6000", "broker.heartbeat.interval.ms": "500",
        "ssl.keystore.type": "PKCS12", "ssl.keystore.location": str(store), "ssl.keystore.password": certificates.PASSWORD,
        "ssl.truststore.type": "PKCS12", "ssl.truststore.location": str(authority.trust_store()),
        "ssl.truststore.password": certificates.PASSWORD, "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN", "listener.name.controller.plain.sasl.jaas.config": LOGIN,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:node;User:ANONYMOUS",
        "offsets.topic.replication.factor": "3", "offsets.topic.num.partitions": "3",
    }
    for node in (CONTROLLER, OTTLA, APACHE_KAFKA):
        port = free_port()
        settings = {**shared, "process.roles": "broker", "node.id": str(node), "listeners": f"PLAINTEXT://127.0.0.1:{port}"}
        if node == CONTROLLER:
            settings |= {
                "process.roles": "broker,controller", "ottla.controller.listener.enable": "true", "ottla.cluster.id": CLUSTER_ID,
                "listeners": f"{settings['listeners']},CONTROLLER://{address}",
                # Brokers that are new get a snapshot.
                "metadata.log.max.record.bytes.between.snapshots": "500"}
        if node == APACHE_KAFKA:
            broker = Node(settings, [])
            # With two directories it has to say where its replicas are.
            settings["log.dirs"] = f"{broker.data},{broker.directory / 'second'}"
            broker.port, broker.bootstrap = port, f"127.0.0.1:{port}"
        else:
            broker = context.brokers.make(settings)
        State.brokers[node] = context.brokers.adopt(broker).start()


SUITE.prepare = setup


def bootstrap() -> str:
    return ",".join(broker.bootstrap for broker in State.brokers.values())


def running() -> list[Started]:
    return [broker for broker in State.brokers.values() if broker.process.poll() is None]


def create(topic: str, replicas: list[int]) -> None:
    """Through the broker of Apache Kafka, which passes the request on."""
    with wire.Connection(State.brokers[APACHE_KAFKA].bootstrap, PATIENCE_S) as connection:
        answer = connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 15000, "topics": [{
            "name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": [{"partition_index": 0, "broker_ids": replicas}],
            "configs": [{"name": "min.insync.replicas", "value": "2"}]}]})["topics"][0]
        session.ok(f"CreateTopics {topic}", answer["error_code"], answer["error_message"])
    wait_for_partitions(running(), topic, lambda found: len(found["isr_nodes"]) == len(replicas), "all replicas in sync", PATIENCE_S)


def partition(topic: str) -> dict:
    with wire.Connection(running()[0].bootstrap, PATIENCE_S) as connection:
        [found] = connection.call(schema.METADATA, 5, {"topics": [{"name": topic}]})["topics"]
        return found["partitions"][0]


def run_tool(name: str, *command_lines: str) -> str:
    """What a tool prints at the broker of Apache Kafka."""
    with closing(Tool(f"org.apache.kafka.tools.{name}", State.brokers[APACHE_KAFKA].bootstrap)) as tool:
        results = [tool.run(line.split()) for line in command_lines]
    assert all(code == 0 for _, code in results), results
    return "".join(printed for printed, _ in results)


@SUITE.case
def joins_by_a_snapshot(context: Context) -> None:
    """Apache Kafka's broker has read a snapshot, and is an observer of a quorum with one voter."""
    assert list(State.brokers[APACHE_KAFKA].directory.glob("*/__cluster_metadata-0/*.checkpoint"))
    lines = [line.split() for line in run_tool("MetadataQuorumCommand", "describe --replication").splitlines()[1:]]
    assert sorted((line[0], line[-1]) for line in lines) == [("1", "Leader"), ("2", "Observer"), ("3", "Observer")], lines


@SUITE.case
def administration(context: Context) -> None:
    """Requests in its envelopes take effect: topics, configs of topics and of the broker itself, quotas, users and ACLs."""
    topic = context.topic("administered")
    run_tool("TopicCommand", f"--create --topic {topic} --partitions 3 --replication-factor 3", f"--alter --topic {topic} --partitions 6")
    wait_for_partitions(running(), topic, has_full_isr, "three replicas in sync", PATIENCE_S)
    changes = {f"topics --entity-name {topic}": "retention.ms=123456", f"brokers --entity-name {APACHE_KAFKA}": "num.io.threads=9",
               "users --entity-name alice": "producer_byte_rate=1000"}
    with closing(Tool("org.apache.kafka.tools.ConfigCommand", State.brokers[APACHE_KAFKA].bootstrap)) as configs:
        for entity, config in {**changes, "users --entity-name bob": "SCRAM-SHA-256=[password=secret]"}.items():
            printed, code = configs.run(f"--alter --entity-type {entity} --add-config {config}".split())
            assert code == 0, printed
        for entity, config in {**changes, "users --entity-name bob": "SCRAM-SHA-256=iterations"}.items():
            def is_described(entity: str = entity, config: str = config) -> bool:
                return config in configs.run(f"--describe --entity-type {entity}".split())[0]
            assert_eventually(is_described, f"{config} for {entity}", PATIENCE_S)
    assert "User:alice" in run_tool("AclCommand", f"--add --allow-principal User:alice --operation Read --topic {topic}")
    assert "metadata.version" in run_tool("FeatureCommand", "describe")
    run_tool("TopicCommand", f"--delete --topic {topic}")
    wait_until(lambda: not any(list(broker.directory.glob(f"*/{topic}-?")) for broker in running()), "no more logs", PATIENCE_S)


@SUITE.case
def groups(context: Context) -> None:
    """Apache Kafka's broker has the topic of the groups created, and gets producer ids."""
    topic, java = context.topic("read"), State.brokers[APACHE_KAFKA].bootstrap
    with wire.Connection(java, PATIENCE_S) as connection:
        session.find_coordinator(connection, topic)
        session.init_producer_id(connection, 4)
    create(topic, [APACHE_KAFKA, CONTROLLER, OTTLA])
    kcat.kcat("-b", java, "-P", "-t", topic, input=b"one\ntwo")
    read = kcat.kcat("-b", java, "-G", topic, "-X", "auto.offset.reset=earliest", "-e", "-q", topic, stdout=subprocess.PIPE).stdout
    assert read.split() == [b"one", b"two"], read


def logs(topic: str) -> list[bytes]:
    """The bytes of each replica. The end of a file may be allocated for the next records."""
    return [b"".join(file.read_bytes().rstrip(b"\0") for file in sorted(broker.directory.glob(f"*/{topic}-0/*.log")))
            for broker in State.brokers.values()]


def outlives(context: Context, node: int, end: Callable[[Started], None], hands_over: bool = True) -> None:
    """Ends a leader and starts it again, while a producer writes."""
    topic = context.topic(f"led-by-{node}-{end.__name__}")
    create(topic, [node, *(other for other in State.brokers if other != node)])

    def goes_on(holds: Callable[[dict], bool], what: str) -> None:
        wait_until(lambda: holds(partition(topic)), what, PATIENCE_S)
        before = max(map(len, logs(topic)))
        wait_until(lambda: max(map(len, logs(topic))) > before, f"more records with {what}", PATIENCE_S, pause_s=0.2)

    with Numbers(bootstrap(), topic) as numbers:
        goes_on(has_full_isr, "all replicas")
        end(State.brokers[node])
        if hands_over:
            goes_on(lambda found: found["leader_id"] not in (node, -1), "another leader")
        State.brokers[node].start()
        goes_on(lambda found: found["leader_id"] != node and has_full_isr(found), "all replicas again")
    numbers.check()
    assert_eventually(lambda: len(set(logs(topic))) == 1, "equal replicas", PATIENCE_S, pause_s=0.2)


@SUITE.case
def apache_kafka_stops(context: Context) -> None:
    """Its controlled shutdown is granted."""
    outlives(context, APACHE_KAFKA, Started.stop)


@SUITE.case
def apache_kafka_is_killed(context: Context) -> None:
    """It is fenced after its session."""
    outlives(context, APACHE_KAFKA, Started.kill)


@SUITE.case
def the_controller_stops(context: Context) -> None:
    """Its broker hands its partitions over first, and the others go on without it."""
    outlives(context, CONTROLLER, Started.stop)


@SUITE.case
def the_controller_is_killed(context: Context) -> None:
    """Its partitions get other leaders when it is back."""
    outlives(context, CONTROLLER, Started.kill, hands_over=False)


@SUITE.case
def replicas_move(context: Context) -> None:
    """A reassignment takes a partition away from Apache Kafka's broker, which leads it and has to report the new ISR."""
    topic = context.topic("moved")
    create(topic, [APACHE_KAFKA, CONTROLLER])
    with wire.Connection(State.brokers[APACHE_KAFKA].bootstrap, PATIENCE_S) as connection:
        answer = connection.call(schema.ALTER_PARTITION_REASSIGNMENTS, 0, {"timeout_ms": 15000, "topics": [
            {"name": topic, "partitions": [{"partition_index": 0, "replicas": [OTTLA, CONTROLLER]}]}]})
        session.ok("AlterPartitionReassignments", answer["responses"][0]["partitions"][0]["error_code"])
    wait_for_partitions(running(), topic, lambda found: found["replica_nodes"] == [OTTLA, CONTROLLER], "its new replicas", PATIENCE_S)
