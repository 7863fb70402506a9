"""Apache Kafka's tools print against two of our brokers beside one of Apache Kafka what they print against three of Apache Kafka.

Both clusters get the same command lines, at broker 1. Output and exit codes are compared, without ports, paths, random ids, times and
the order of lines. Each case goes on where the one before has ended.
"""

import json
import re
import time
from collections.abc import Mapping

from harness import kcat, schema, session, wire
from harness.batch import batch
from harness.cluster import Cluster, has_full_isr, wait_for_partitions
from harness.commands import Tool
from harness.context import Context
from harness.suite import IN_ORDER, Skip, Suite
from harness.waiting import retrying

SUITE = Suite("mixed-cluster", "Apache Kafka's tools 4.4.0", needs=IN_ORDER)
SUITES = [SUITE]
# Each tool starts a JVM for each cluster, beside those of six nodes.
PATIENCE_S = 120
TOOLS = {
    "acls": "AclCommand", "cluster": "ClusterTool", "configs": "ConfigCommand", "consumer-groups": "consumer.group.ConsumerGroupCommand",
    "delete-records": "DeleteRecordsCommand", "features": "FeatureCommand", "get-offsets": "GetOffsetShell", "groups": "GroupsCommand",
    "leader-election": "LeaderElectionCommand", "log-dirs": "LogDirsCommand", "metadata-quorum": "MetadataQuorumCommand",
    "reassign-partitions": "reassign.ReassignPartitionsCommand", "topics": "TopicCommand", "transactions": "TransactionsCommand"}
# No leader may move but by a command, also while many JVMs share two cores.
NODE = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
        "auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "18000",
        "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}
SPREAD = "--replica-assignment 1:2:3,2:3:1,3:1:2"
# Each broker is the coordinator of one of these, as groups and as transactional ids.
NAMES = "abc"
MASKS = [
    (r"127\.0\.0\.1([:\s]+)\d{5}", "ADDRESS"), (r'/[^\s"]*-compat-\w+/data', "DIRECTORY"), (r"\b\d{13}\b", "TIME"),
    (r'(TopicId: |"directoryId": ")[\w-]{22}', r"\1ID"),
    # Positions in the metadata log, which grows with time.
    (r"\b(LeaderEpoch|Epoch|HighWatermark):\s+\d+", r"\1: OFFSET"),
]


class Side:
    """A cluster, and the tools that were used with it."""

    def __init__(self, context: Context, ours: tuple[int, ...]) -> None:
        cluster = Cluster(context, 1, NODE, kind="" if ours else "kafka")
        self.brokers = {node: (cluster.broker if node in ours else cluster.apache_kafka)(node, {**NODE, "broker.rack": f"zone-{node}"}).start()
                        for node in (1, 2, 3)}
        self.context, self.bootstrap = context, self.brokers[1].bootstrap
        self.tools: dict[str, Tool] = {}

    def run(self, line: str) -> list[str]:
        """The lines that are compared, the exit code among them."""
        name, *words = line.split()
        if name not in self.tools:
            self.tools[name] = Tool(f"org.apache.kafka.tools.{TOOLS[name]}", self.bootstrap)
            self.context.on_close(self.tools[name].close)
        text, code = self.tools[name].run(words, address_last=name == "cluster")
        for pattern, replacement in MASKS:
            text = re.sub(pattern, replacement, text)
        # The controller lists its observers in the order of their random ids.
        text = re.sub(r"(?<=CurrentObservers:).*", lambda found: " ".join(sorted(re.findall("{.*?}", found[0]))), text)
        return [*sorted(" ".join(one.split()) for one in text.splitlines() if one.strip()), f"exit {code}"]


SIDES: list[Side] = []


def setup(context: Context) -> None:
    if context.brokers.external:
        raise Skip("starts brokers of its own")
    SIDES[:] = [Side(context, ours=(1, 2)), Side(context, ours=())]


SUITE.prepare = setup


def difference(line: str, wanted: str) -> str:
    """What is wrong with the output of a command line, or "". `wanted` keeps two equal failures from passing."""
    mixed, java = (side.run(line) for side in SIDES)
    if mixed != java:
        return f"{line}: mixed {[one for one in mixed if one not in java]}, Apache Kafka {[one for one in java if one not in mixed]}"
    return "" if re.search(wanted, "\n".join(java)) else f"{line}: no {wanted!r} in {java}"


def change(line: str, wanted: str = "exit 0") -> None:
    """A command line that runs once."""
    fault = difference(line, wanted)
    assert not fault, fault


def show(line: str, wanted: str) -> None:
    """One that only reads. Brokers hear of a change a moment after it was made, and a tool may ask any of them: so it has to print
    the same three times in a row."""
    faults = []
    for _ in retrying(PATIENCE_S):
        faults.append(difference(line, wanted))
        if faults[-3:] == [""] * 3:
            return
    raise AssertionError([fault for fault in faults if fault][-1:] or f"{line}: too slow")


def file_with(context: Context, *partitions: Mapping[str, object]) -> str:
    """A file for the tools that take partitions of `orders` in JSON."""
    file = context.temp() / "partitions.json"
    file.write_text(json.dumps({"version": 1, "partitions": [{"topic": "orders", **one} for one in partitions]}))
    return str(file)


@SUITE.case
def cluster(_context: Context) -> None:
    """Its id, brokers, features and quorum."""
    show("cluster cluster-id", "Cluster ID")
    show("cluster list-endpoints", "zone-3")
    show("features describe", "metadata.version")
    change("features upgrade --feature group.version=9", "exit 1")
    show("metadata-quorum describe --status", "LeaderId: 100")


@SUITE.case
def topics(_context: Context) -> None:
    """Created, refused, enlarged and deleted."""
    change(f"topics --create --topic orders {SPREAD} --config min.insync.replicas=2")
    change(f"topics --create --topic strict {SPREAD} --config min.insync.replicas=3")
    change("topics --create --topic lonely --replica-assignment 2")
    change("topics --create --topic brief --replica-assignment 1:3")
    change("topics --create --topic orders", "already exists")
    change("topics --create --topic wide --replication-factor 4", "exit 1")
    change("topics --create --topic astray --replica-assignment 1:9", "exit 1")
    change("topics --create --topic odd --config no.such=1", "exit 1")
    show("topics --list", "brief")
    change("topics --alter --topic brief --partitions 2 --replica-assignment 1:3,3:2")
    show("topics --describe", "Replicas: 3,2")
    change("topics --delete --topic brief")
    show("topics --describe --topic brief", "does not exist")


@SUITE.case
def configs_and_acls(_context: Context) -> None:
    """Of each kind of entity, and of brokers of both makes."""
    for entity, config in [
            ("--topic orders", "retention.ms=-1"), ("--broker 2", "log.cleaner.threads=2"), ("--broker 3", "log.cleaner.threads=2"),
            ("--broker-defaults", "max.connections=5000"), ("--client busy", "producer_byte_rate=1000000"),
            ("--user alice", "SCRAM-SHA-256=[password=secret]"), ("--ip 127.0.0.2", "connection_creation_rate=50")]:
        change(f"configs --alter {entity} --add-config {config}")
        show(f"configs --describe {entity}", config.partition("=")[0])
    change("configs --alter --topic orders --add-config retention.ms=soon", "exit 1")
    change("acls --add --allow-principal User:alice --operation Read --topic orders")
    show("acls --list", "User:alice")
    change("acls --remove --force --allow-principal User:alice --operation Read --topic orders")
    show("acls --list", "^exit 0")


@SUITE.case
def records(context: Context) -> None:
    """Offsets and sizes of replicas, and records that are deleted."""
    now = int(time.time() * 1000)
    for side in SIDES:
        for partition, leader in enumerate(side.brokers.values()):
            with wire.Connection(leader.bootstrap) as connection:
                for number in range(10):
                    body = session.produce_body("orders", batch([b"x"], now + number), partition=partition)
                    session.ok("Produce", connection.call(schema.PRODUCE, 7, body)["topics"][0]["partitions"][0]["error_code"])
    for when, offset in (("earliest", 0), ("latest", 10), ("max-timestamp", 9), (now + 4, 4)):
        show(f"get-offsets --topic orders --time {when}", f"orders:0:{offset}")
    show("log-dirs --describe --topic-list orders", '"size":690')
    file = file_with(context, *({"partition": partition, "offset": 3} for partition in range(3)))
    change(f"delete-records --offset-json-file {file}", "low_watermark: 3")
    show("get-offsets --topic orders --time earliest", "orders:0:3")


@SUITE.case
def coordinators(_context: Context) -> None:
    """A group and a transaction at each broker."""
    # The controller would place them at random.
    for topic in ("__consumer_offsets", "__transaction_state"):
        change(f"topics --create --topic {topic} {SPREAD} --config cleanup.policy=compact")
        show(f"topics --describe --topic {topic}", "Leader: 3")
    for name in NAMES:
        change(f"consumer-groups --reset-offsets --group {name} --topic orders --to-offset 5 --execute", "orders 0 5")
        for side in SIDES:
            kcat.kcat("-b", side.bootstrap, "-P", "-t", "strict", "-p", "0", "-X", f"transactional.id={name}", input=b"x")
    show("consumer-groups --describe --all-groups", "c orders 2 5 10 5")
    show("consumer-groups --describe --all-groups --state", r"\(3\)")
    show("groups --list", "Classic")
    show("transactions list", r"(.*CompleteCommit\n){3}")
    show("transactions describe-producers --topic strict --partition 0", "TIME")
    show("transactions find-hanging --broker-id 1", "exit 0")


@SUITE.case
def broker_is_away(_context: Context) -> None:
    """What lacks replicas or a leader while broker 2 is stopped, and the election that gives it its partitions back."""
    for side in SIDES:
        side.brokers[2].stop()
    try:
        show("cluster list-endpoints --include-fenced-brokers", " fenced")
        for which, wanted in (("under-replicated", "orders"), ("at-min-isr", "orders"), ("under-min-isr", "Elr: 2"), ("unavailable", "lonely")):
            show(f"topics --describe --{which}-partitions", wanted)
        show("consumer-groups --describe --all-groups", "a orders 1 5 10 5")
        show("transactions list", r"(.*CompleteCommit\n){3}")
        change("leader-election --election-type preferred --topic orders --partition 1", "PreferredLeaderNotAvailable")
    finally:
        for side in SIDES:
            side.brokers[2].start()
            wait_for_partitions(side.brokers.values(), "orders", has_full_isr, "three replicas in sync")
    change("leader-election --election-type preferred --topic orders --partition 1", "Successfully")
    show("topics --describe", "orders Partition: 1 Leader: 2")


@SUITE.case
def reassignment(context: Context) -> None:
    """Replicas are taken away and added again, with a throttle."""
    for plan in ([[2, 3], [3, 1], [1, 2]], [[1, 2, 3], [2, 3, 1], [3, 1, 2]]):
        file = file_with(context, *({"partition": index, "replicas": replicas} for index, replicas in enumerate(plan)))
        reassign = f"reassign-partitions --reassignment-json-file {file}"
        change(f"{reassign} --execute --throttle 1000000", "Successfully started")
        show("configs --describe --broker 1", "throttled.rate")
        show("reassign-partitions --list", "No partition reassignments")
        change(f"{reassign} --verify", "Clearing broker-level throttles")
        show("topics --describe --topic orders", f"ReplicationFactor: {len(plan[0])}")
