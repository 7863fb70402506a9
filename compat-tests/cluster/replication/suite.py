"""Topics with three replicas: leaders are killed with kill -9 while a producer writes with acks=all. Every record is read back
once and in order, and in the end the replicas have the same bytes."""

import base64
import json
import signal
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness import kcat, schema, session, tools, wire
from harness.broker import Ottla, Started
from harness.cluster import Cluster, Node, equal_replicas, has_full_isr, wait_for_partitions
from harness.commands import Tool
from harness.context import Context
from harness.suite import Skip, Suite
from harness.voters import Voters, three_brokers
from harness.waiting import assert_eventually, wait_until

SUITE = Suite("replication", "librdkafka, Apache Kafka 4.4.0", needs={"new-leader-is-named": "beside-apache-kafka"})
SUITES = [SUITE]
PATIENCE_S = 60
# Groups survive, too.
BROKER = {"offsets.topic.replication.factor": "3", "offsets.topic.num.partitions": "3",
          "share.coordinator.state.topic.replication.factor": "3", "share.coordinator.state.topic.num.partitions": "3",
          "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
# The coordinators of this broker give up before the controller notices that replicas are gone.
IMPATIENT, IMPATIENCE_MS = 3, 1500
NOT_LEADER_OR_FOLLOWER, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR = 6, 15, 16


def settings(node: int) -> dict[str, str]:
    """Each broker has a rack of its own."""
    timeout = {"offsets.commit.timeout.ms": str(IMPATIENCE_MS)} if node == IMPATIENT else {}
    return {**BROKER, **timeout, "broker.rack": f"zone-{node}"}


class State:
    """What the cases share: three brokers and their controllers."""

    cluster: Cluster
    brokers: dict[int, Started] = {}


def setup(context: Context) -> None:
    if context.brokers.external:
        raise Skip("starts brokers of its own")
    State.cluster, State.brokers = three_brokers(context, {node: settings(node) for node in (1, 2, 3)})


SUITE.prepare = setup


def bootstrap() -> str:
    return ",".join(broker.bootstrap for broker in State.brokers.values())


def running() -> Started:
    return next(broker for broker in State.brokers.values() if broker.process.poll() is None)


def partition(topic: str) -> dict:
    """Leader and replicas as a running broker knows them."""
    with wire.Connection(running().bootstrap) as connection:
        [found] = connection.call(schema.METADATA, 5, {"topics": [{"name": topic}]})["topics"]
        return found["partitions"][0] if found["partitions"] else {"leader_id": -1, "isr_nodes": []}


def has_other_leader(topic: str, than: int) -> bool:
    return partition(topic)["leader_id"] not in (than, -1)


def create(topic: str, replicas: list[int], min_in_sync: int = 2) -> None:
    with wire.Connection(running().bootstrap) as connection:
        answer = connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 15000, "topics": [{
            "name": topic, "num_partitions": -1, "replication_factor": -1,
            "assignments": [{"partition_index": 0, "broker_ids": replicas}],
            "configs": [{"name": "min.insync.replicas", "value": str(min_in_sync)}]}]})["topics"][0]
        session.ok(f"CreateTopics {topic}", answer["error_code"], answer["error_message"])
    all_in_sync(topic, len(replicas))


def all_in_sync(topic: str, replicas: int = 3) -> None:
    wait_until(lambda: len(partition(topic)["isr_nodes"]) == replicas, f"{topic} with {replicas} replicas in sync", PATIENCE_S)


class Producer:
    """Writes the numbers from 0 on, each as a record, with acks=all."""

    def __init__(self, topic: str) -> None:
        self.topic, self.count = topic, 0
        self.process = subprocess.Popen(
            [tools.program("kcat", "kcat"), "-b", bootstrap(), "-P", "-t", topic, "-p", "0", "-X", "enable.idempotence=true",
             "-X", "linger.ms=5", "-X", "reconnect.backoff.max.ms=500"],
            stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def write(self, seconds: float, until: Callable[[], bool] = lambda: True) -> None:
        """Some thousand records a second, at least for this time and until a condition holds."""
        started = time.monotonic()
        while time.monotonic() < started + seconds or not until():
            assert time.monotonic() < started + PATIENCE_S, f"{partition(self.topic)} after {PATIENCE_S} s"
            for _ in range(20):
                self.process.stdin.write("".join(f"{self.count + at}\n" for at in range(10)).encode())
                self.process.stdin.flush()
                self.count += 10
                time.sleep(0.002)

    def close(self) -> None:
        """Waits until all are acknowledged."""
        self.process.stdin.close()
        assert self.process.wait(PATIENCE_S) == 0, "some records were not acknowledged"


def kill_leaders(topic: str, times: int) -> None:
    """Kills one leader after the other while a producer writes, then checks what it has written."""
    producer = Producer(topic)
    try:
        for _ in range(times):
            producer.write(1)
            leader = partition(topic)["leader_id"]
            State.brokers[leader].kill()
            producer.write(1, partial(has_other_leader, topic, leader))
            State.brokers[leader].start()
            producer.write(1, lambda: len(partition(topic)["isr_nodes"]) == 3)
        producer.close()
    finally:
        if producer.process.poll() is None:
            producer.process.kill()
            producer.process.wait()
    read = kcat.kcat("-b", bootstrap(), "-C", "-t", topic, "-p", "0", "-o", "beginning", "-e", "-q", stdout=subprocess.PIPE).stdout
    values = [int(line) for line in read.split()]
    wrong = next((at for at, value in enumerate(values) if at != value), len(values))
    assert wrong == producer.count, f"{producer.count} records were acknowledged, record {wrong} is wrong: {values[wrong:wrong + 3]}"
    equal_replicas(State.brokers.values(), f"{topic}-0", PATIENCE_S)


def coordinator(group: str) -> int:
    with wire.Connection(running().bootstrap) as connection:
        session.find_coordinator(connection, group)
        return connection.call(schema.FIND_COORDINATOR, 2, {"key": group, "key_type": 0})["node_id"]


def commit(group: str, offset: int) -> int:
    """The error code for an offset that is committed at the impatient broker."""
    with wire.Connection(State.brokers[IMPATIENT].bootstrap) as connection:
        answer = connection.call(schema.OFFSET_COMMIT, 5, {
            "group_id": group, "generation_id_or_member_epoch": -1, "member_id": "", "topics": [{"name": "read", "partitions": [
                {"partition_index": 0, "committed_offset": offset, "committed_metadata": ""}]}]})
        return answer["topics"][0]["partitions"][0]["error_code"]


@SUITE.case
def transactional_commits_at_another_broker(context: Context) -> None:
    """A producer is told to look for the group's coordinator again."""
    topic = context.topic("consumed")
    create(topic, [1, 2, 3])
    for node in State.brokers.keys() - {coordinator("elsewhere")}:
        with wire.Connection(State.brokers[node].bootstrap) as connection:
            def code(connection: wire.Connection = connection) -> int:
                return connection.call(schema.TXN_OFFSET_COMMIT, 2, {
                    "transactional_id": "mover", "group_id": "elsewhere", "producer_id": 1, "producer_epoch": 0, "topics": [
                        {"name": topic, "partitions": [{"index": 0, "offset": 1, "leader_epoch": -1, "metadata": ""}]}],
                })["topics"][0]["partitions"][0]["error_code"]
            wait_for_partitions([State.brokers[node]], "__consumer_offsets", has_full_isr, "three replicas in sync")
            assert_eventually(lambda: code() == NOT_COORDINATOR, "NOT_COORDINATOR", PATIENCE_S)


def mark_offsets() -> set[int]:
    """The error codes for a transaction marker in each partition of the groups, at the impatient broker."""
    with wire.Connection(State.brokers[IMPATIENT].bootstrap) as connection:
        [marker] = connection.call(schema.WRITE_TXN_MARKERS, 1, {"markers": [{
            "producer_id": 1 << 40, "producer_epoch": 0, "transaction_result": False, "coordinator_epoch": 0,
            "topics": [{"name": "__consumer_offsets", "partition_indexes": [0, 1, 2]}]}]})["markers"]
        return {partition["error_code"] for partition in marker["topics"][0]["partitions"]}


@SUITE.case
def commits_without_replicas(context: Context) -> None:
    """While the followers hang, a commit ends in time with an error after which clients try again, and later it succeeds."""
    create("read", [1, 2, 3])
    names = (context.topic(f"group-{number}") for number in range(100))
    group = next(name for name in names if coordinator(name) == IMPATIENT)
    all_in_sync("__consumer_offsets")
    wait_until(lambda: commit(group, 1) == 0, "a commit", PATIENCE_S)
    followers = [broker.process for node, broker in State.brokers.items() if node != IMPATIENT]
    try:
        for process in followers:
            process.send_signal(signal.SIGSTOP)
        started = time.monotonic()
        with ThreadPoolExecutor() as pool:
            marked = pool.submit(mark_offsets)
            code, took = commit(group, 2), time.monotonic() - started
    finally:
        for process in followers:
            process.send_signal(signal.SIGCONT)
    assert code == COORDINATOR_NOT_AVAILABLE and took * 1000 >= IMPATIENCE_MS, f"error {code} after {took:.1f} s"
    assert marked.result() == {NOT_LEADER_OR_FOLLOWER}, f"Apache Kafka's coordinators give up after {marked.result()}"
    wait_until(lambda: commit(group, 3) == 0, "a commit", PATIENCE_S)
    all_in_sync("__consumer_offsets")


@SUITE.case
def share_groups(context: Context) -> None:
    """Other brokers than the one that leads a partition have its state in a share group, and its dead letters."""
    topic, letters, count = context.topic("shared"), "dlq." + context.topic("letters"), 50
    create_spread(topic, [[1], [2], [3]], {})
    create_spread(letters, [[2], [3], [1]], {"errors.deadletterqueue.group.enable": "true"})
    send_dead_letters(topic, letters)
    values = [b"%d" % number for number in range(count)]
    for index in range(3):
        kcat.kcat("-b", bootstrap(), "-P", "-t", topic, "-p", str(index), input=b"\n".join(values))
    done = subprocess.run(share_consumer(context, topic, topic, "--ack-pattern", "accept,reject", "--max-messages", str(3 * count)),
                          capture_output=True, text=True, check=False, timeout=PATIENCE_S)
    context.note(done.stdout[-2000:] + done.stderr[-2000:])
    events = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    consumed = [(one["partition"], offset) for event in events if event["name"] == "records_consumed"
                for one in event["partitions"] for offset in one["offsets"]]
    assert sorted(consumed) == [(index, offset) for index in range(3) for offset in range(count)], f"{len(consumed)} records"

    assert_eventually(lambda: sorted(values_of(letters)) == sorted(3 * values[1::2]), "the dead letters", PATIENCE_S)


def values_of(topic: str) -> list[bytes]:
    return kcat.kcat("-b", bootstrap(), "-C", "-t", topic, "-e", "-q", stdout=subprocess.PIPE).stdout.split()


def send_dead_letters(group: str, topic: str) -> None:
    """Has the group write copies of what it gives up to the topic."""
    with wire.Connection(running().bootstrap) as connection:
        session.finalize(connection, "share.version", 2)
    configs = Tool("org.apache.kafka.tools.ConfigCommand", running().bootstrap)
    try:
        printed, code = configs.run(["--alter", "--entity-type", "groups", "--entity-name", group, "--add-config",
                                     f"errors.deadletterqueue.topic.name={topic},errors.deadletterqueue.copy.record.enable=true"])
        assert code == 0, printed
    finally:
        configs.close()


def share_consumer(context: Context, topic: str, group: str, *more: str) -> list[str]:
    """The command line of a member of a share group."""
    return context.brokers.adopt(Node({}, [])).java(
        "org.apache.kafka.tools.VerifiableShareConsumer", "--bootstrap-server", bootstrap(), "--topic", topic, "--group-id", group,
        "--offset-reset-strategy", "earliest", "--acknowledgement-mode", "sync", *more, heap="160m")


@SUITE.case
def dead_letters_while_a_replica_hangs(context: Context) -> None:
    """Dead letters that lack a replica for a while are sent again, and are there once."""
    source, writes, hangs = 1, 2, 3
    topic, letters, values = context.topic("given-up"), "dlq." + context.topic("given-up"), [b"%d" % number for number in range(100)]
    create_spread(topic, [[source]], {})
    create_spread(letters, [[writes, hangs]], {"errors.deadletterqueue.group.enable": "true", "min.insync.replicas": "2"})
    group = next(name for name in (context.topic(f"hanging-{number}") for number in range(200))
                 if hangs not in (coordinator(name), share_coordinator(name, topic)))
    send_dead_letters(group, letters)
    kcat.kcat("-b", bootstrap(), "-P", "-t", topic, input=values[0])
    process, member = State.brokers[hangs].process, subprocess.Popen(
        share_consumer(context, topic, group, "--ack-pattern", "reject"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        assert_eventually(lambda: values_of(letters) == values[:1], "the first dead letter", PATIENCE_S)
        log = State.brokers[source].log
        before = log.stat().st_size
        process.send_signal(signal.SIGSTOP)
        kcat.kcat("-b", State.brokers[source].bootstrap, "-P", "-t", topic, input=b"\n".join(values[1:]))
        # By then the controller has noticed, and the leader knows that there are too few replicas.
        wait_until(lambda: b"cannot write dead letters" in log.read_bytes()[before:], "a failure", PATIENCE_S)
        process.send_signal(signal.SIGCONT)
        assert_eventually(lambda: len(values_of(letters)) >= len(values), "the dead letters", PATIENCE_S)
    finally:
        process.send_signal(signal.SIGCONT)
        member.kill()
        member.wait()
    assert sorted(values_of(letters)) == sorted(values), values_of(letters)


def id_of(topic: str) -> bytes:
    with wire.Connection(running().bootstrap) as connection:
        [found] = connection.call(schema.DESCRIBE_TOPIC_PARTITIONS, 0, {
            "topics": [{"name": topic}], "response_partition_limit": 1, "cursor": None})["topics"]
        return found["topic_id"]


def share_coordinator(group: str, topic: str) -> int:
    """The broker that keeps the state of partition 0 in a share group."""
    with wire.Connection(running().bootstrap) as connection:
        topic_id = base64.urlsafe_b64encode(id_of(topic)).decode().rstrip("=")
        request = {"key_type": 2, "coordinator_keys": [f"{group}:{topic_id}:0"]}
        while True:
            [answer] = connection.call(schema.FIND_COORDINATOR, 6, request)["coordinators"]
            if not answer["error_code"]:
                return answer["node_id"]
            time.sleep(0.1)


def create_spread(topic: str, replicas: list[list[int]], configs: dict[str, str]) -> None:
    """Creates a topic whose partitions have these replicas, the leader first."""
    with wire.Connection(running().bootstrap) as connection:
        answer = connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 15000, "topics": [{
            "name": topic, "num_partitions": -1, "replication_factor": -1,
            "assignments": [{"partition_index": index, "broker_ids": brokers} for index, brokers in enumerate(replicas)],
            "configs": [{"name": name, "value": value} for name, value in configs.items()]}]})["topics"][0]
        session.ok(f"CreateTopics {topic}", answer["error_code"], answer["error_message"])


@SUITE.case
def killed_leaders(context: Context) -> None:
    """Three brokers of the kind under test."""
    topic = context.topic("three")
    create(topic, [1, 2, 3])
    kill_leaders(topic, 3)


@SUITE.case
def groups_move(context: Context) -> None:
    """A group finds its offsets at the next coordinator when the first one is killed."""
    topic = context.topic("read")
    create(topic, [1, 2, 3])
    kcat.kcat("-b", bootstrap(), "-P", "-t", topic, input=b"a\nb\nc\n")

    def read() -> list[bytes]:
        return kcat.kcat("-b", bootstrap(), "-G", "readers", topic, "-e", "-q", "-X", "auto.offset.reset=earliest",
                         stdout=subprocess.PIPE).stdout.split()
    assert read() == [b"a", b"b", b"c"]
    with wire.Connection(running().bootstrap) as connection:
        coordinator = connection.call(schema.FIND_COORDINATOR, 2, {"key": "readers", "key_type": 0})["node_id"]
    # kcat does not wait until it has left the group.
    with wire.Connection(State.brokers[coordinator].bootstrap) as connection:
        wait_until(lambda: connection.call(schema.DESCRIBE_GROUPS, 1, {"groups": ["readers"]})["groups"][0]["group_state"] == "Empty",
                   "an empty group", 60)
    State.brokers[coordinator].kill()
    kcat.kcat("-b", bootstrap(), "-P", "-t", topic, input=b"d\n")
    assert read() == [b"d"]
    State.brokers[coordinator].start()
    all_in_sync(topic)


def fetch(broker: Started, topic: str, offset: int, rack: str) -> dict:
    """The partition in the response to a consumer in `rack`."""
    with wire.Connection(broker.bootstrap) as connection:
        answer = connection.call(schema.FETCH, 11, {
            "replica_id": -1, "max_wait_ms": 0, "min_bytes": 1, "max_bytes": 1 << 20, "isolation_level": 0, "session_id": 0,
            "session_epoch": -1, "forgotten_topics_data": [], "rack_id": rack, "topics": [{"topic": topic, "partitions": [
                {"partition": 0, "current_leader_epoch": -1, "fetch_offset": offset, "log_start_offset": -1,
                 "partition_max_bytes": 1 << 20}]}]})
        return answer["topics"][0]["partitions"][0]


@SUITE.case
def nearest_replica(context: Context) -> None:
    """The leader sends a consumer to the replica in its rack, which has the records."""
    topic = context.topic("near")
    create(topic, [1, 2, 3])
    kcat.kcat("-b", bootstrap(), "-P", "-t", topic, input=b"a\nb\n")
    leader = State.brokers[partition(topic)["leader_id"]]
    assert_eventually(lambda: fetch(leader, topic, 0, "zone-2")["preferred_read_replica"] == 2, "the replica in zone-2", PATIENCE_S)
    for rack in ("zone-1", "elsewhere", ""):
        found = fetch(leader, topic, 0, rack)
        assert found["preferred_read_replica"] == -1 and found["records"], (rack, found)
    assert_eventually(lambda: fetch(State.brokers[2], topic, 0, "zone-2")["high_watermark"] == 2, "its high watermark", PATIENCE_S)
    assert fetch(State.brokers[2], topic, 0, "zone-2")["records"]
    read = kcat.kcat("-b", bootstrap(), "-C", "-t", topic, "-e", "-q", "-X", "client.rack=zone-3", stdout=subprocess.PIPE).stdout
    assert read.split() == [b"a", b"b"], read


@SUITE.case
def throttled_reassignment(context: Context) -> None:
    """kafka-reassign-partitions limits the rate at which new replicas are filled, and removes the limit."""
    topic, mib, rate = context.topic("moved"), 1 << 20, 2 << 20
    create(topic, [1], min_in_sync=1)
    size = 24 * mib
    kcat.kcat("-b", bootstrap(), "-P", "-t", topic, "-p", "0", input=(b"x" * 1023 + b"\n") * (size // 1024))
    plan = State.cluster.controllers[0].directory / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": [1, 2]}]}))
    tool = Tool("org.apache.kafka.tools.reassign.ReassignPartitionsCommand", running().bootstrap)
    try:
        started = time.monotonic()
        words = ["--reassignment-json-file", str(plan)]
        printed, code = tool.run([*words, "--execute", "--throttle", str(rate)])
        assert code == 0 and "Successfully started" in printed, printed
        all_in_sync(topic, 2)
        took = time.monotonic() - started
        # The first response may have as many bytes as fit into one.
        assert took > (size - 12 * mib) / rate / 2, f"{size} bytes in {took:.1f} s"

        def verified() -> bool:
            printed, code = tool.run([*words, "--verify"])
            assert code == 0, printed
            return "is completed" in printed and "Clearing broker-level throttles" in printed
        wait_until(verified, "a complete reassignment without throttles", PATIENCE_S)
    finally:
        tool.close()


@SUITE.case
def more_and_fewer_replicas(context: Context) -> None:
    """`ottla topic alter` changes on how many brokers a topic lies, and nothing that it holds."""
    topic, lines = context.topic("resized"), [b"%d" % number for number in range(1000)]
    create(topic, [1], min_in_sync=1)
    kcat.kcat("-b", bootstrap(), "-P", "-t", topic, "-p", "0", input=b"\n".join(lines))
    first, broker = partition(topic)["leader_id"], running()
    assert isinstance(broker, Ottla)
    alter = [broker.binary, "topic", "alter", "--bootstrap-server", bootstrap(), topic, "--replication-factor"]
    for factor in (3, 2, 1):
        tools.run([*alter, str(factor)], "ottla topic alter")
        all_in_sync(topic, factor)
        assert partition(topic)["leader_id"] == first
        assert values_of(topic) == lines
    refused = subprocess.run([*alter, "4"], capture_output=True, text=True, check=False)
    assert refused.returncode != 0 and "3 brokers are running" in refused.stderr, refused
    spread = context.topic("spread")
    create_spread(spread, [[1]] * 6, {"min.insync.replicas": "1"})

    def leaders() -> list[int]:
        with wire.Connection(broker.bootstrap) as connection:
            [found] = connection.call(schema.METADATA, 5, {"topics": [{"name": spread}]})["topics"]
        return sorted(each["leader_id"] for each in found["partitions"])

    assert_eventually(lambda: leaders() == [1] * 6, f"{spread} on the first broker", PATIENCE_S)
    tools.run([*alter[:-2], spread, "--replication-factor", "3"], "ottla topic alter")
    assert_eventually(lambda: leaders() == [1, 1, 2, 2, 3, 3], f"{spread} with two leaders on each broker", PATIENCE_S)


@SUITE.case
def beside_apache_kafka(context: Context) -> None:
    """One of the three brokers is Apache Kafka's: it follows and leads like the others."""
    third = State.brokers.pop(3)
    # A voter has to stay, so that the quorum has a majority while another one is killed.
    if not isinstance(State.cluster, Voters):
        third.stop()
    State.brokers[4] = State.cluster.apache_kafka(4, settings(4)).start()
    topic = context.topic("mixed")
    create(topic, [4, 1, 2])
    kill_leaders(topic, 3)


def leaders_named(node: int, topic: str, topic_id: bytes) -> dict[str, tuple]:
    """Error, leader and endpoints in the responses of a broker to each request for records."""
    fetch_body = session.fetch_body(topic, 0, 16, max_wait_ms=0)
    fetch_body["topics"][0]["topic_id"] = topic_id
    share_body = {"group_id": topic, "member_id": f"member-{node}", "share_session_epoch": 0, "max_bytes": 1 << 20, "max_records": 1,
                  "batch_size": 1, "topics": [{"topic_id": topic_id, "partitions": [{"partition_index": 0}]}]}
    requests = [(schema.PRODUCE, 10, session.produce_body(topic, session.one_batch())), (schema.FETCH, 16, fetch_body),
                (schema.SHARE_FETCH, 1, share_body)]
    named = {}
    with wire.Connection(State.brokers[node].bootstrap) as connection:
        for api, version, body in requests:
            answer = connection.call(api, version, body)
            [[found]] = [one["partitions"] for one in answer.get("topics") or answer["responses"]]
            named[api.name] = (found["error_code"], found.get("current_leader"), answer.get("node_endpoints"))
    return named


@SUITE.case
def new_leader_is_named(context: Context) -> None:
    """A client that asks another broker than the leader learns what Apache Kafka's broker tells it."""
    topic = context.topic("elsewhere")
    create(topic, [2], min_in_sync=1)
    wait_for_partitions([State.brokers[1], State.brokers[4]], topic, lambda one: one["leader_id"] == 2, "its leader")
    ours, theirs = (leaders_named(node, topic, id_of(topic)) for node in (1, 4))
    host, port = State.brokers[2].bootstrap.rsplit(":", 1)
    endpoint = {"node_id": 2, "host": host, "port": int(port), "rack": "zone-2"}
    assert ours == dict.fromkeys(ours, (NOT_LEADER_OR_FOLLOWER, {"leader_id": 2, "leader_epoch": 0}, [endpoint])), ours
    assert ours == theirs, theirs
