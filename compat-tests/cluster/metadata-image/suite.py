"""The metadata image of our brokers equals that of Apache Kafka's broker at the same offset, through a generated history.

All brokers write their image to a snapshot as often as they can. Snapshots with the same offset must have the same records, in any
order, as Apache Kafka's DumpLogSegments reads them. One of our brokers reads the whole log; another is stopped and killed, and goes on
from its own snapshots; the last one joins late, with a snapshot of the controller.
"""

import collections
import json
import random
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness import schema, session, wire
from harness.broker import Started, free_port
from harness.cluster import PATIENCE_S, Cluster, Controller
from harness.context import Context
from harness.suite import Skip, Suite
from harness.waiting import retrying, wait_until

SUITE = Suite("metadata-image", "Apache Kafka 4.4.0")
SUITES = [SUITE]
ROUNDS, REQUESTS = 10, 400
# Offsets at which each of our brokers is compared, at most.
SAMPLES = 100
NODE = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS;User:admin",
        "delegation.token.secret.key": "secret"}
BROKER = {**NODE, "metadata.log.max.record.bytes.between.snapshots": "1", "metadata.max.retention.bytes": str(1 << 30)}
TOPIC_RESOURCE, BROKER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE = 2, 4, 16, 32
SET, DELETE = 0, 1
# Types of records that the history must have.
TYPES = """
    REGISTER_BROKER UNREGISTER_BROKER BROKER_REGISTRATION_CHANGE REGISTER_CONTROLLER TOPIC REMOVE_TOPIC PARTITION PARTITION_CHANGE CONFIG
    ACCESS_CONTROL_ENTRY REMOVE_ACCESS_CONTROL_ENTRY CLIENT_QUOTA USER_SCRAM_CREDENTIAL REMOVE_USER_SCRAM_CREDENTIAL DELEGATION_TOKEN
    REMOVE_DELEGATION_TOKEN FEATURE_LEVEL PRODUCER_IDS CLEAR_ELR
    """.split()


class History:
    """Random requests about few names, so that things are made, changed, removed and made again. The controller refuses some."""

    def __init__(self, connection: wire.Connection, theirs: Started, rng: random.Random) -> None:
        self.call, self.theirs, self.rng = connection.call, theirs, rng
        self.tokens: list[bytes] = []

    def step(self) -> None:
        weights: dict[Callable[[], None], int] = {
            self.create_topic: 4, self.delete_topic: 1, self.add_partitions: 1, self.reassign: 3, self.elect: 2, self.configure: 10,
            self.change_acl: 8, self.change_quota: 6, self.change_user: 4, self.change_token: 3, self.change_feature: 1}
        self.rng.choices(list(weights), list(weights.values()))[0]()

    def name(self, kind: str, count: int = 6) -> str:
        return f"{kind}-{self.rng.randrange(count)}"

    def topic(self) -> str:
        """Only `brief` topics are deleted, and only `lasting` ones get another min.insync.replicas: after both, a controller of 4.4.0
        can fail at each registration of a broker. `docs/apache-kafka.md` has the details."""
        return self.name(self.rng.choice(["brief", "lasting"]))

    def create_topic(self) -> None:
        self.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 30000, "topics": [{
            "name": self.topic(), "num_partitions": self.rng.randint(1, 2), "replication_factor": self.rng.randint(1, 3),
            "configs": [{"name": "min.insync.replicas", "value": self.rng.choice("123")}]}]})

    def wait_for_apache_kafka(self) -> None:
        """Until its broker has all changes so far: it shows a quota that is set after them."""
        mark = {"key": "producer_byte_rate", "value": float(self.rng.randrange(10**6, 10**9))}
        self.call(schema.ALTER_CLIENT_QUOTAS, 1, {"entries": [{"entity": [{"entity_type": "user", "entity_name": "mark"}], "ops": [mark]}]})
        with wire.Connection(self.theirs.bootstrap, PATIENCE_S) as connection:
            def shown() -> bool:
                entries = connection.call(schema.DESCRIBE_CLIENT_QUOTAS, 0, {"components": []})["entries"]
                return any(mark in entry["values"] for entry in entries)
            wait_until(shown, "change at Apache Kafka's broker", PATIENCE_S)

    def delete_topic(self) -> None:
        # Its image keeps the configs of a deleted topic if it applies their creation and the deletion in one step.
        self.wait_for_apache_kafka()
        self.call(schema.DELETE_TOPICS, 1, {"topic_names": [self.name("brief")], "timeout_ms": 30000})

    def add_partitions(self) -> None:
        self.call(schema.CREATE_PARTITIONS, 2, {"timeout_ms": 30000, "topics": [
            {"name": self.topic(), "count": self.rng.randint(2, 4), "assignments": None}]})

    def reassign(self) -> None:
        """Without replicas it cancels."""
        replicas = self.rng.sample([1, 2, 3], self.rng.randint(0, 3)) or None
        self.call(schema.ALTER_PARTITION_REASSIGNMENTS, 0, {"timeout_ms": 30000, "topics": [
            {"name": self.topic(), "partitions": [{"partition_index": self.rng.randrange(2), "replicas": replicas}]}]})

    def elect(self) -> None:
        self.call(schema.ELECT_LEADERS, 2, {"election_type": self.rng.randrange(2), "timeout_ms": 30000, "topic_partitions": [
            {"topic": self.topic(), "partitions": [0, 1]}]})

    def configure(self) -> None:
        number = str(self.rng.randrange(45_000, 60_000))
        kind, name, key, value = self.rng.choice([
            (TOPIC_RESOURCE, self.topic(), "retention.ms", number),
            (TOPIC_RESOURCE, self.topic(), "cleanup.policy", self.rng.choice(["compact", "delete", "compact,delete"])),
            (TOPIC_RESOURCE, self.name("lasting"), "min.insync.replicas", self.rng.choice("123")),
            (BROKER_RESOURCE, self.rng.choice(["", "2"]), "max.connections", number),
            (CLIENT_METRICS_RESOURCE, self.name("subscription"), "interval.ms", number),
            (GROUP_RESOURCE, self.name("group"), "consumer.session.timeout.ms", number),
        ])
        operation = self.rng.choice([SET, SET, DELETE])
        self.call(schema.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": [{"resource_type": kind, "resource_name": name, "configs": [
            {"name": key, "config_operation": operation, "value": value if operation == SET else None}]}]})

    def change_acl(self) -> None:
        """To allow or deny reading or writing of a topic or group, by name or prefix."""
        acl = {"resource_type": self.rng.choice([2, 3]), "resource_name": self.name("größe"), "pattern_type": self.rng.choice([3, 4]),
               "principal": self.name("User:user"), "host": self.rng.choice(["*", "127.0.0.1"]), "operation": self.rng.choice([3, 4]),
               "permission_type": self.rng.choice([2, 3])}
        if self.rng.random() < 0.6:
            self.call(schema.CREATE_ACLS, 2, {"creations": [acl]})
        else:
            self.call(schema.DELETE_ACLS, 2, {"filters": [{**acl, "resource_name": None, "principal": None}]})

    def change_quota(self) -> None:
        user, client = ({"entity_type": kind, "entity_name": self.rng.choice([None, self.name(kind, 3)])} for kind in ("user", "client-id"))
        address = {"entity_type": "ip", "entity_name": self.rng.choice([None, "127.0.0.2"])}
        entity = self.rng.choice([[user], [client], [user, client], [address]])
        key = "connection_creation_rate" if address in entity else self.rng.choice(["producer_byte_rate", "consumer_byte_rate"])
        self.call(schema.ALTER_CLIENT_QUOTAS, 1, {"entries": [{"entity": entity, "ops": [
            {"key": key, "value": float(self.rng.randrange(10**6, 10**9)), "remove": self.rng.random() < 0.4}]}]})

    def change_user(self) -> None:
        mechanism, size = self.rng.choice([(1, 32), (2, 64)])
        user = {"name": self.name("user"), "mechanism": mechanism}
        password = {"iterations": self.rng.randint(4096, 8192), "salt": self.rng.randbytes(16), "salted_password": self.rng.randbytes(size)}
        self.call(schema.ALTER_USER_SCRAM_CREDENTIALS, 0, self.rng.choice([
            {"deletions": [user], "upsertions": []}, {"deletions": [], "upsertions": [{**user, **password}]}]))

    def change_token(self) -> None:
        if len(self.tokens) < 5:
            renewers = [{"principal_type": "User", "principal_name": self.name("user")} for _ in range(self.rng.randrange(3))]
            self.tokens.append(self.call(schema.CREATE_DELEGATION_TOKEN, 2, {"renewers": renewers, "max_lifetime_ms": -1})["hmac"])
        elif self.rng.random() < 0.5:
            self.call(schema.RENEW_DELEGATION_TOKEN, 2, {"hmac": self.rng.choice(self.tokens), "renew_period_ms": 3_600_000})
        else:
            self.call(schema.EXPIRE_DELEGATION_TOKEN, 2, {"hmac": self.tokens.pop(0), "expiry_time_period_ms": -1})

    def change_feature(self) -> None:
        """Up, or safely down."""
        feature = self.rng.choice(["transaction.version", "group.version", "share.version", "streams.version"])
        self.call(schema.UPDATE_FEATURES, 1, {"timeout_ms": 30000, "updates": [
            {"feature": feature, "max_version_level": self.rng.randrange(3), "upgrade_type": self.rng.choice([1, 2])}]})


def files_of(node: Started, pattern: str) -> dict[str, Path]:
    """Files of its metadata log by their names, which begin with an offset."""
    return {file.name: file for file in (node.data / "__cluster_metadata-0").glob(pattern)}


def common_snapshots(*brokers: Started) -> list[str]:
    return sorted(set.intersection(*(set(files_of(broker, "0*.checkpoint")) for broker in brokers)))


def records_in(controller: Controller, files: list[Path]) -> Iterator[list[dict[str, Any]]]:
    """The metadata records of each file."""
    command = controller.java("org.apache.kafka.tools.DumpLogSegments", "--cluster-metadata-decoder", "--files", ",".join(map(str, files)))
    parts = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.split("Dumping ")[1:]
    for file, part in zip(files, parts, strict=True):
        assert part.startswith(str(file)), part[:200]
        yield [json.loads(line.partition(" payload: ")[2]) for line in part.splitlines() if " payload: " in line]


def image_of(records: list[dict[str, Any]]) -> collections.Counter[str]:
    """Without the order of records, and of the lists that Apache Kafka keeps in hash maps."""
    for record in records:
        for field in ("features", "endPoints", "entity"):
            record["data"].get(field, []).sort(key=json.dumps)
    return collections.Counter(map(json.dumps, records))


def compare(controller: Controller, ours: Started, theirs: Started) -> int:
    """Compares images from the whole history, with the last one, and returns how many."""
    names = common_snapshots(ours, theirs)
    names = names[::-(len(names) // SAMPLES + 1)][::-1]
    files = (files_of(broker, "*.checkpoint") for broker in (ours, theirs))
    images = [map(image_of, records_in(controller, [one[name] for name in names])) for one in files]
    for name, found, wanted in zip(names, *images):
        assert wanted and found == wanted, f"{name}: only ours has {list(found - wanted)[:3]}, only theirs {list(wanted - found)[:3]}"
    return len(names)


def settle(*brokers: Started) -> None:
    """Waits for a few more snapshots that all have. An idle controller writes two records a second."""
    wanted = len(common_snapshots(*brokers)) + 3
    assert any(len(common_snapshots(*brokers)) >= wanted for _ in retrying(PATIENCE_S)), "no snapshots at the same offset"


@SUITE.case
def images_are_equal(context: Context) -> None:
    """Compare the brokers' snapshots through one history. `--seed` gives another history."""
    if context.brokers.external:
        raise Skip("starts brokers of its own")
    cluster, secured = Cluster(context, 1, {**NODE, "metadata.log.max.snapshot.interval.ms": "20000"}, kind="kafka"), f"127.0.0.1:{free_port()}"
    [controller] = cluster.controllers_of_kafka()
    # Only who has logged in gets delegation tokens.
    steady = cluster.broker(2, {
        **BROKER, "listeners": f"PLAINTEXT://127.0.0.1:{free_port()},SASL_PLAINTEXT://{secured}", "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config":
            'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret";'}).start()
    theirs, troubled = cluster.apache_kafka(1, BROKER).start(), cluster.broker(3, {**BROKER, "broker.rack": "east"}).start()
    with wire.Connection(secured, PATIENCE_S) as connection:
        session.log_in(connection, "admin", "secret")
        session.init_producer_id(connection, 1)
        history = History(connection, theirs, random.Random(context.options.seed or 0))
        for number in range(ROUNDS):
            for _ in range(REQUESTS):
                history.step()
            settle(steady, theirs)
            [troubled.stop, troubled.start, troubled.kill, troubled.start][number % 4]()
        late = cluster.broker(4, BROKER).start()
        settle(steady, theirs, troubled, late)
        late.stop()
        session.ok("UnregisterBroker", connection.call(schema.UNREGISTER_BROKER, 0, {"broker_id": 4})["error_code"])
    settle(steady, theirs, troubled)
    for node in (steady, troubled, theirs, controller):
        node.kill()
    log = records_in(controller, list(files_of(controller, "*.log").values()))
    changes = collections.Counter(record["type"].removesuffix("_RECORD") for segment in log for record in segment)
    del changes["NO_OP"]
    assert changes.total() >= 3000 and changes.keys() >= set(TYPES), f"the history lacks {set(TYPES) - changes.keys()}: {changes}"
    compared = [compare(controller, ours, theirs) for ours in (steady, troubled, late)]
    print(f"{changes.total()} changes of {len(changes)} types; images compared: {compared}", flush=True)
