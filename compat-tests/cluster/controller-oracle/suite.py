"""Scripted brokers send the same generated history to a controller of Apache Kafka and to ours. After each request the responses and
the new records must be the same, apart from ids and offsets. `--seed` gives other histories.

No broker runs, and no session expires: brokers are fenced because they ask for it. Replicas are assigned by hand. The history avoids
what differs on purpose:

- Ours lets the next process of a broker register as soon as the controlled shutdown is granted, and refuses to unregister a broker that
  is not fenced.
- If one request has two effects on a partition, Apache Kafka decides on both from the state before it. Ours decides one after the other.
- A second reassignment inherits from the first in Apache Kafka. Ours replaces only its target.
- Apache Kafka clears the ELR and the last known leader when `min.insync.replicas` changes. Ours derives them again, and gives
  a partition a new epoch when its minimum rises. Such a topic is deleted.
- Ours takes removed replicas out of the ELR, keeps the minimum ISR during a reassignment, and does not complete one that would stop
  writes. It empties the ELR only when there is a leader, and elects a replica that is being added only on request.
  `differs_on_purpose` finds these, and the topic is deleted.
- If a reassignment removes the last known leader of a partition without one, Apache Kafka's controller fails at the next election.
  Such a topic is deleted. It also fails when a directory does that had a deleted partition with an empty ISR.
- For the size of an ELR, Apache Kafka limits `min.insync.replicas` to the replicas of partition 0, and ours to those of the partition,
  as its leader does.
- When the last directory of a broker fails, ours does not change its registration: Apache Kafka's record would have an empty list,
  which means "no change" when it is replayed.
"""

import collections
import itertools
import random
from collections.abc import Callable
from typing import Any

from harness import schema, wire
from harness.batch import read_batches
from harness.broker import Started
from harness.cluster import CLUSTER_ID, PATIENCE_S, Cluster
from harness.context import Context
from harness.schema import Api, Tagged
from harness.suite import Skip, Suite
from harness.waiting import wait_until

SUITE = Suite("controller-oracle", "a controller of Apache Kafka 4.4.0")
SUITES = [SUITE]
ROUNDS, STEPS = 3, 800
BROKERS, TOPICS = (1, 2, 3, 4), 12
SETTINGS = {"broker.session.timeout.ms": "3600000", "metadata.max.idle.interval.ms": "0", "auto.leader.rebalance.enable": "false",
            "controller.quorum.append.linger.ms": "0"}
FEATURES = ["metadata.version", "kraft.version", "transaction.version", "group.version", "eligible.leader.replicas.version",
            "share.version", "streams.version"]
METADATA_TOPIC_ID, LOST = (1).to_bytes(16), (2).to_bytes(16)
TOPIC_RESOURCE, BROKER_RESOURCE = 2, 4
FENCE, UNFENCE, NO_LEADER = 1, -1, -1
NOT_CONTROLLER, REGISTER_CONTROLLER = 41, 27

_ANSWER = [("throttle_time_ms", "int32"), ("error_code", "int16")]
_BROKER = [("broker_id", "int32"), ("broker_epoch", "int64")]
_LISTENERS = ("listeners", [("name", "string"), ("host", "string"), ("port", "uint16"), ("security_protocol", "int16")])
_FEATURES = ("features", [("name", "string"), ("min", "int16"), ("max", "int16")])
REGISTRATION = Api("BrokerRegistration", 62, 0, [
    ("broker_id", "int32"), ("cluster_id", "string"), ("incarnation_id", "uuid"), _LISTENERS, _FEATURES, ("rack", "nullable_string"),
    ("is_migrating", "bool"), ("log_dirs", "uuid_array"), ("previous_broker_epoch", "int64")], [*_ANSWER, ("broker_epoch", "int64")])
HEARTBEAT = Api("BrokerHeartbeat", 63, 0, [
    *_BROKER, ("offset", "int64"), ("want_fence", "bool"), ("want_shut_down", "bool"),
    ("offline", Tagged(0, "uuid_array")), ("cordoned", Tagged(1, "uuid_array")),
], [*_ANSWER, ("is_caught_up", "bool"), ("is_fenced", "bool"), ("should_shut_down", "bool")])
ALTER_PARTITION = Api("AlterPartition", 56, 0, [*_BROKER, ("topics", [("topic_id", "uuid"), ("partitions", [
    ("index", "int32"), ("leader_epoch", "int32"), ("isr", _BROKER), ("recovery_state", "int8"), ("partition_epoch", "int32")])]),
], [*_ANSWER, ("topics", [("topic_id", "uuid"), ("partitions", [
    ("index", "int32"), ("error_code", "int16"), ("leader", "int32"), ("leader_epoch", "int32"), ("isr", "int32_array"),
    ("recovery_state", "int8"), ("partition_epoch", "int32")])])])
ASSIGN = Api("AssignReplicasToDirs", 73, 0, [
    *_BROKER, ("directories", [("id", "uuid"), ("topics", [("topic_id", "uuid"), ("partitions", [("index", "int32")])])]),
], [*_ANSWER, ("directories", [("id", "uuid"), ("topics", [
    ("topic_id", "uuid"), ("partitions", [("index", "int32"), ("error_code", "int16")])])])])
ALLOCATE = Api("AllocateProducerIds", 67, 0, _BROKER, [*_ANSWER, ("start", "int64"), ("length", "int32")])

_LISTS = ("isr", None, "replicas", "removing", "adding", None, "elr", "last_known_elr")
# The records that the history makes, by their type, in their latest versions.
RECORDS: dict[int, tuple[str, list]] = {
    0: ("RegisterBroker", [("broker_id", "int32"), ("is_migrating", "bool"), ("incarnation_id", "uuid"), ("broker_epoch", "int64"),
                           _LISTENERS, _FEATURES, ("rack", "nullable_string"), ("fenced", "bool"), ("in_controlled_shutdown", "bool"),
                           ("log_dirs", Tagged(0, "uuid_array"))]),
    1: ("UnregisterBroker", _BROKER),
    2: ("Topic", [("name", "string"), ("topic_id", "uuid")]),
    3: ("Partition", [("index", "int32"), ("topic_id", "uuid"), *((name, "int32_array") for name in ("replicas", "isr", "removing", "adding")),
                      ("leader", "int32"), ("leader_epoch", "int32"), ("partition_epoch", "int32"), ("directories", "uuid_array")]),
    4: ("Config", [("resource_type", "int8"), ("resource_name", "string"), ("name", "string"), ("value", "nullable_string")]),
    5: ("PartitionChange", [("index", "int32"), ("topic_id", "uuid"), ("leader", Tagged(1, "int32")), ("recovery_state", Tagged(5, "int8")),
                            *((name, Tagged(tag, "int32_array")) for tag, name in enumerate(_LISTS) if name),
                            ("directories", Tagged(8, "uuid_array"))]),
    9: ("RemoveTopic", [("topic_id", "uuid")]),
    12: ("FeatureLevel", [("name", "string"), ("level", "int16")]),
    15: ("ProducerIds", [*_BROKER, ("next", "int64")]),
    17: ("BrokerRegistrationChange", [*_BROKER, ("fenced", Tagged(0, "int8")), ("in_controlled_shutdown", Tagged(1, "int8")),
                                      ("log_dirs", Tagged(2, "uuid_array")), ("cordoned", Tagged(3, "uuid_array"))]),
    28: ("ClearElr", [("topic", "string")]),
}
Record = dict[str, Any]


def directory(broker: int, index: int) -> bytes:
    return (1000 + 10 * broker + index).to_bytes(16)


class Side:
    """One controller, with the ids and epochs that it has chosen, and how far its log has been read."""

    def __init__(self, node: Started) -> None:
        self.node = node
        self.topic_ids: dict[str, bytes] = {}
        self.epochs: dict[int, int] = collections.defaultdict(lambda: -1)
        self.connect()

    def connect(self) -> None:
        """Waits until it is active, and skips the records of its start."""
        self.connection = wire.Connection(self.node.bootstrap, PATIENCE_S)
        asked = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}

        def is_active() -> bool:
            answer = self.connection.call(schema.UNREGISTER_BROKER, 0, {"broker_id": 99})
            return answer["error_code"] != NOT_CONTROLLER
        wait_until(is_active, "an active controller", PATIENCE_S)
        # This one is answered when the records of the activation are committed.
        self.connection.call(schema.ELECT_LEADERS, 2, {"timeout_ms": 30000, "topic_partitions": [{"topic": "none", "partitions": [0]}]})
        quorum = self.connection.call(schema.DESCRIBE_QUORUM, 0, asked)["topics"][0]["partitions"][0]
        self.epoch, self.end = quorum["leader_epoch"], quorum["high_watermark"]

    def restart(self) -> None:
        self.connection.socket.close()
        self.node.restart()
        self.connect()

    def new_records(self) -> list[Record]:
        """The records since the last call, in an order that does not depend on that of the partitions."""
        partition = {"current_leader_epoch": self.epoch, "fetch_offset": self.end, "last_fetched_epoch": self.epoch}
        answer = self.connection.call(schema.FETCH, 13, {
            "replica_id": -1, "max_bytes": 1 << 20, "topics": [{"topic_id": METADATA_TOPIC_ID, "partitions": [partition]}]})
        fetched = answer["topics"][0]["partitions"][0]
        assert fetched["error_code"] == 0, f"{fetched}\n{self.node.log.read_text()[-6000:]}"
        records = []
        for offset, _, key, value in read_batches(fetched["records"]):
            self.end = offset + 1
            # A controller registers itself whenever it likes.
            if key is None and value[1] != REGISTER_CONTROLLER:
                name, layout = RECORDS[value[1]]
                records.append(self.note({"type": name, "version": value[2], **wire.Reader(value[3:], 0, True).structure(layout)}))
        runs = itertools.groupby(records, lambda record: record["type"] == "PartitionChange")
        return [record for is_change, run in runs for record in (sorted(run, key=lambda one: one["topic_id"]) if is_change else run)]

    def note(self, record: Record) -> Record:
        if record["type"] == "Topic":
            self.topic_ids[record["name"]] = record["topic_id"]
        if record["type"] == "RegisterBroker":
            self.epochs[record["broker_id"]] = record["broker_epoch"]
        if "broker_epoch" in record:
            assert record["broker_epoch"] == self.epochs[record["broker_id"]], record
        return self.normal(record)

    def normal(self, value: Any) -> Any:
        """With the names of topics for their ids, and without broker epochs, messages, and the order of sets."""
        if isinstance(value, list):
            return [self.normal(item) for item in value]
        if not isinstance(value, dict):
            return value
        found = {key: self.normal(item) for key, item in value.items() if key not in ("broker_epoch", "error_message", "configs")}
        if "topic_id" in found:
            found["topic_id"] = next((name for name, known in self.topic_ids.items() if known == found["topic_id"]), None)
        return found | {key: sorted(found[key]) for key in ("elr", "log_dirs", "cordoned") if key in found}


class History:
    """Random requests. What it knows of brokers and partitions is from the records."""

    def __init__(self, theirs: Side, ours: Side, rng: random.Random) -> None:
        self.sides, self.rng = (theirs, ours), rng
        self.brokers: dict[int, Record] = {}
        # By topic: each has one partition.
        self.partitions: dict[str, Record] = {}
        self.diverged: set[str] = set()
        self.has_elr = True
        self.min_isr: dict[str, int] = {}
        self.never_fail: set[bytes] = set()
        self.counts: collections.Counter[str] = collections.Counter()

    def call(self, api: Api, version: int, body: Callable[[Side], dict]) -> Any:
        results = []
        for side in self.sides:
            answer = side.connection.call(api, version, body(side))
            records = [record for record in side.new_records() if not self.is_without_effect(record)]
            results.append((side.normal(answer), records))
        # Such a record has only its type, its version and the partition.
        self.diverged |= {record["topic_id"] for record in results[1][1] if record["type"] == "PartitionChange" and len(record) == 4}
        differing = {record.get("topic_id") for one, other in (results, results[::-1]) for record in one[1] if record not in other[1]}
        excused = {name for name in differing if name in self.diverged or self.differs_on_purpose(name, results[0][1])}
        self.diverged |= excused
        if results[0] != results[1] and (not excused or excused != differing):
            before = [partition for name, partition in self.partitions.items() if name in differing]
            raise AssertionError(f"{api.name} {self.sides[0].normal(body(self.sides[0]))} after {self.counts.total()} requests and records"
                                 f"\n theirs {results[0]}\n ours {results[1]}\n brokers {self.brokers}\n partitions {before}")
        self.counts[api.name] += 1
        for record in results[0][1]:
            self.apply(record)
        return results[0][0]

    def differs_on_purpose(self, name: str, records: list[Record]) -> bool:
        """Whether these records of Apache Kafka meet a partition for which our rules are others."""
        if not (before := self.partitions.get(name)):
            return False
        after = before.copy()
        for record in records:
            if record.get("topic_id") == name:
                after.update(record)
        minimum = self.min_isr[name]
        has_former_replicas = not set(after["elr"] + after["last_known_elr"]) <= set(after["replicas"])
        is_moving = any(state["adding"] + state["removing"] for state in (before, after)) or before["replicas"] != after["replicas"]
        is_small = len(after["isr"]) < minimum or before["leader"] == NO_LEADER or after["leader"] not in before["isr"]
        if self.has_elr:
            keeps_elr = after["leader"] == NO_LEADER and len(after["isr"]) >= min(minimum, len(after["replicas"]))
        else:
            keeps_elr = bool(before["elr"] + before["last_known_elr"])
        return has_former_replicas or is_moving and is_small or keeps_elr

    def is_without_effect(self, record: Record) -> bool:
        """Apache Kafka fences a fenced broker again when it shuts down. The history has it clear only ELRs that are empty."""
        if record["type"] == "ClearElr":
            return True
        is_fencing = record["type"] == "BrokerRegistrationChange" and record.get("fenced") == FENCE
        return is_fencing and self.brokers[record["broker_id"]]["fenced"]

    def apply(self, record: Record) -> None:
        kind = record["type"]
        self.counts[f"{kind} record"] += 1
        if kind == "RegisterBroker":
            self.brokers[record["broker_id"]] = {key: record[key] for key in ("fenced", "in_controlled_shutdown", "log_dirs")}
        elif kind == "UnregisterBroker":
            del self.brokers[record["broker_id"]]
        elif kind == "BrokerRegistrationChange":
            broker = self.brokers[record["broker_id"]]
            broker["fenced"] = {FENCE: True, UNFENCE: False}.get(record.get("fenced", 0), broker["fenced"])
            broker.update({key: record[key] for key in ("in_controlled_shutdown", "log_dirs", "cordoned") if key in record})
        elif kind == "Partition":
            self.partitions[record["topic_id"]] = {"elr": [], "last_known_elr": [], **record}
        elif kind == "RemoveTopic":
            deleted = self.partitions.pop(record["topic_id"])
            self.never_fail.update(() if deleted["isr"] else deleted["directories"])
        elif kind == "PartitionChange":
            partition = self.partitions[record["topic_id"]]
            partition.update(record, leader_epoch=partition["leader_epoch"] + ("leader" in record),
                             partition_epoch=partition["partition_epoch"] + 1)
            self.counts.update(f"change of {key}" for key in record.keys() & {"leader", "elr", "last_known_elr", "recovery_state", "adding"})
        elif kind == "Config" and record["name"] == "min.insync.replicas" and record["resource_type"] == TOPIC_RESOURCE:
            self.min_isr[record["resource_name"]] = int(record["value"])

    def step(self) -> None:
        weights: dict[Callable[[], None], int] = {
            self.run: 30, self.fence: 5, self.shut_down: 3, self.replace: 4, self.fail_directory: 1, self.cordon: 2, self.create_topic: 3,
            self.alter_partition: 40, self.assign: 8, self.elect: 6, self.reassign: 6, self.configure: 4, self.allocate: 1,
            lambda: self.delete_topic(self.topic()): 1}
        self.rng.choices(list(weights), list(weights.values()))[0]()
        for name, partition in list(self.partitions.items()):
            if name in self.diverged or not set(partition["last_known_elr"]) <= set(partition["replicas"]):
                self.delete_topic(name)
        self.diverged.clear()

    def broker(self) -> int:
        return self.rng.choice(BROKERS)

    def topic(self) -> str:
        return f"topic-{self.rng.randrange(TOPICS)}"

    def replicas(self) -> list[int]:
        return self.rng.sample(BROKERS, self.rng.choice([1, 2, 3, 3]))

    def register(self, broker: int, is_clean: bool = False) -> None:
        incarnation = self.rng.randbytes(16)
        self.call(REGISTRATION, 4, lambda side: {
            "broker_id": broker, "cluster_id": CLUSTER_ID, "incarnation_id": incarnation,
            "listeners": [{"name": "PLAINTEXT", "host": "127.0.0.1", "port": broker}],
            "features": [{"name": name, "max": 99} for name in FEATURES], "log_dirs": [directory(broker, 0), directory(broker, 1)],
            "previous_broker_epoch": side.epochs[broker] if is_clean else -1})

    def heartbeat(self, broker: int, **more: Any) -> dict:
        """Of a broker that has applied all records."""
        return self.call(HEARTBEAT, 2, lambda side: {"broker_id": broker, "broker_epoch": side.epochs[broker], "offset": side.end - 1, **more})

    def is_active(self, broker: int) -> bool:
        return broker in self.brokers and not self.brokers[broker]["fenced"] and not self.brokers[broker]["in_controlled_shutdown"]

    def run(self) -> None:
        broker = self.broker()
        if broker not in self.brokers:
            self.register(broker)
        elif self.brokers[broker]["in_controlled_shutdown"]:
            self.complete_shutdown(broker)
        else:
            self.heartbeat(broker, **self.rng.choice([{}, {}, {}, {"offset": 0}]))

    def fence(self) -> None:
        if self.is_active(broker := self.broker()):
            self.heartbeat(broker, want_fence=True)

    def shut_down(self) -> None:
        if self.is_active(broker := self.broker()):
            for _ in range(2):
                self.heartbeat(broker, want_shut_down=True)

    def complete_shutdown(self, broker: int) -> None:
        for other in filter(self.is_active, BROKERS):
            self.heartbeat(other)
        if self.brokers[broker]["fenced"]:
            self.unregister(broker)
        else:
            assert self.heartbeat(broker, want_shut_down=True)["should_shut_down"]

    def unregister(self, broker: int) -> None:
        self.call(schema.UNREGISTER_BROKER, 0, lambda _: {"broker_id": broker})

    def replace(self) -> None:
        """A second process of a broker that runs is refused. The id of a fenced one is given up, and may return."""
        if self.is_active(broker := self.broker()):
            self.register(broker)
        elif self.brokers.get(broker, {"fenced": True})["fenced"]:
            self.unregister(broker)

    def fail_directory(self) -> None:
        if self.is_active(broker := self.broker()) and len(self.brokers[broker]["log_dirs"]) > 1:
            self.heartbeat(broker, offline=list({directory(broker, self.rng.randrange(2))} - self.never_fail))

    def cordon(self) -> None:
        if self.is_active(broker := self.broker()):
            self.heartbeat(broker, cordoned=self.brokers[broker]["log_dirs"][:self.rng.choice([0, 0, 0, 1, 2])])

    def is_cordoned(self, broker: int) -> bool:
        known = self.brokers.get(broker, {})
        return bool(known.get("cordoned")) and set(known["log_dirs"]) <= set(known["cordoned"])

    def create_topic(self) -> None:
        topic = {"name": self.topic(), "num_partitions": -1, "replication_factor": -1, "assignments": [{"broker_ids": self.replicas()}],
                 "configs": [{"name": "min.insync.replicas", "value": self.rng.choice("123")}]}
        self.call(schema.CREATE_TOPICS, 5, lambda _: {"timeout_ms": 30000, "topics": [topic]})

    def delete_topic(self, name: str) -> None:
        self.call(schema.DELETE_TOPICS, 4, lambda _: {"timeout_ms": 30000, "topic_names": [name]})

    def alter_partition(self) -> None:
        """Mostly with the brokers that run; sometimes with another one, or with an old epoch."""
        partition = self.partitions.get(topic := self.topic())
        if not partition or (leader := partition["leader"]) == NO_LEADER:
            return
        isr = [one for one in partition["replicas"] if one == leader or self.rng.random() < (0.85 if self.is_active(one) else 0.05)]
        epochs = {key: partition[key] - (self.rng.random() < 0.03) for key in ("leader_epoch", "partition_epoch")}
        self.call(ALTER_PARTITION, 3, lambda side: {"broker_id": leader, "broker_epoch": side.epochs[leader], "topics": [{
            "topic_id": side.topic_ids[topic],
            "partitions": [{**epochs, "isr": [{"broker_id": one, "broker_epoch": side.epochs[one]} for one in isr]}]}]})

    def assign(self) -> None:
        partition = self.partitions.get(topic := self.topic())
        if not partition or (broker := self.rng.choice(partition["replicas"])) not in self.brokers:
            return
        # The report would have a second effect: an election, the end of a reassignment, or the end of an ELR of former replicas.
        former = [one for one in partition["elr"] if one not in partition["replicas"]]
        has_one_effect = partition["leader"] != NO_LEADER and not partition["adding"] + partition["removing"] + former
        place = self.rng.choice(self.brokers[broker]["log_dirs"] * 2 + [LOST] * has_one_effect)
        self.call(ASSIGN, 0, lambda side: {"broker_id": broker, "broker_epoch": side.epochs[broker], "directories": [
            {"id": place, "topics": [{"topic_id": side.topic_ids[topic], "partitions": [{"index": 0}]}]}]})

    def elect(self) -> None:
        body = {"election_type": self.rng.randrange(2), "timeout_ms": 30000, "topic_partitions": [{"topic": self.topic(), "partitions": [0]}]}
        self.call(schema.ELECT_LEADERS, 2, lambda _: body)

    def reassign(self) -> None:
        """Without replicas it cancels."""
        name, replicas = self.topic(), self.rng.choice([self.replicas(), self.replicas(), None])
        known = self.partitions.get(name)
        if known and known["adding"] + known["removing"]:
            replicas = None
            # Ours never cancels by an unclean election, and does cancel while only original replicas are eligible.
            if set(known["isr"]) <= set(known["adding"]):
                return
        # Only Ottla lets a cordoned broker keep its replica.
        if known and replicas and any(self.is_cordoned(one) for one in replicas if one in known["replicas"]):
            return
        topic = {"name": name, "partitions": [{"replicas": replicas}]}
        self.call(schema.ALTER_PARTITION_REASSIGNMENTS, 0, lambda _: {"timeout_ms": 30000, "topics": [topic]})

    def configure(self) -> None:
        kind, name, key, value = self.rng.choice([
            (TOPIC_RESOURCE, self.topic(), "min.insync.replicas", self.rng.choice("123")),
            (TOPIC_RESOURCE, self.topic(), "unclean.leader.election.enable", self.rng.choice(["true", "false", "false"])),
            (BROKER_RESOURCE, self.rng.choice(["", "1"]), "min.insync.replicas", self.rng.choice("12")),
            (BROKER_RESOURCE, str(self.broker()), "max.connections", "1000"),
        ])
        affected = [partition for topic, partition in self.partitions.items() if kind == BROKER_RESOURCE or topic == name]
        if key == "min.insync.replicas" and any(one["elr"] + one["last_known_elr"] + one["adding"] + one["removing"] for one in affected):
            return
        resource = {"resource_type": kind, "resource_name": name, "configs": [{"name": key, "value": value}]}
        self.call(schema.INCREMENTAL_ALTER_CONFIGS, 1, lambda _: {"resources": [resource]})

    def allocate(self) -> None:
        broker = self.broker()
        self.call(ALLOCATE, 0, lambda side: {"broker_id": broker, "broker_epoch": side.epochs[broker]})

    def restart_all(self) -> None:
        """The controllers restart, which ends the sessions of fenced brokers: these come back, after a clean stop or a crash."""
        for broker in list(self.brokers):
            if self.is_active(broker):
                self.heartbeat(broker, want_fence=True)
        for broker, known in list(self.brokers.items()):
            if not known["fenced"]:
                self.complete_shutdown(broker)
        for side in self.sides:
            side.restart()
        for broker in BROKERS:
            self.register(broker, is_clean=self.rng.random() < 0.5)

    def set_eligible_leader_replicas(self, level: int) -> None:
        update = {"feature": "eligible.leader.replicas.version", "max_version_level": level, "upgrade_type": 2 - level}
        assert self.call(schema.UPDATE_FEATURES, 2, lambda _: {"timeout_ms": 30000, "updates": [update]})["error_code"] == 0
        self.has_elr = level > 0


@SUITE.case
def decisions_are_equal(context: Context) -> None:
    """The last round is without eligible leader replicas."""
    if context.brokers.external or context.options.broker == "kafka":
        raise Skip("compares Ottla with Apache Kafka")
    sides = []
    for kind in ("kafka", "ottla"):
        cluster = Cluster(context, 1, SETTINGS, kind=kind)
        cluster.controllers[0].bootstrap = cluster.addresses
        sides.append(Side(cluster.controllers[0]))
    history = History(sides[0], sides[1], random.Random(context.options.seed or 0))
    for number in range(ROUNDS):
        if number:
            history.restart_all()
        if number == ROUNDS - 1:
            history.set_eligible_leader_replicas(0)
        for _ in range(STEPS):
            history.step()
    wanted = {f"{name} record" for name, _ in RECORDS.values() if name != "ClearElr"} | {f"change of {key}" for key in ("elr", "last_known_elr", "recovery_state")}
    assert history.counts.keys() >= wanted, f"the history lacks {wanted - history.counts.keys()}"
    print(", ".join(f"{count} {what}" for what, count in sorted(history.counts.items())), flush=True)
