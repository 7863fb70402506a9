"""Tiered storage with real clients: on S3, on a directory that goes to Apache Kafka and back, and in a mixed cluster."""

import json
import re
import shutil
import subprocess
import urllib.request
from pathlib import Path

from harness import archive, kcat, rclone, schema, seaweed, session, tools, wire
from harness.archive import EARLIEST_LOCAL, LATEST_TIERED, PATIENCE_S, TIERED, Archive, in_directory, isolated, only_with
from harness.broker import ApacheKafka, Ottla, Started
from harness.cluster import Cluster, wait_for_partitions, with_readiness
from harness.context import Context
from harness.heartbeats import MEMBER, join_share_group
from harness.rclone import Rclone
from harness.seaweed import BUCKET, Seaweed
from harness.suite import Skip, Suite
from harness.waiting import assert_eventually, wait_until

DIRECTORY = Suite("tiered-storage", "kcat")
S3 = Suite("tiered-storage-s3", f"SeaweedFS {seaweed.VERSION}")
RCLONE = Suite("tiered-storage-rclone", f"rclone {rclone.VERSION}")
WIDE = Suite("tiered-storage-wide", f"SeaweedFS {seaweed.VERSION}")
EXCHANGE = Suite("tiered-storage-exchange", "Apache Kafka 4.4.0")
CLUSTER = Suite("tiered-storage-cluster", "Apache Kafka 4.4.0")
SUITES = [DIRECTORY, S3, RCLONE, WIDE, EXCHANGE, CLUSTER]
URL = f"s3://{BUCKET}/kafka"
BROKER, GROUP, ACCEPT = 4, 32, 1
COPY_RATE = "remote.log.manager.copy.max.bytes.per.second"


class State:
    """What the cases of a suite share."""

    broker: Started
    store: Seaweed | Rclone
    brokers: dict[int, Started]
    root: Path


def needs_ottla(context: Context) -> None:
    if context.brokers.external or context.options.broker == "kafka":
        raise Skip("needs a broker of ours that it starts itself")


def start(context: Context, properties: dict[str, str], variables: dict[str, str] | None = None) -> Started:
    return isolated(context.brokers.adopt(context.brokers.make(properties)), variables).start()


def create(broker: Started, topic: str, configs: dict[str, str] | None = None) -> Archive:
    with wire.Connection(broker.bootstrap) as connection:
        session.create_topic(connection, topic, configs=TIERED | (configs or {}))
    return Archive(topic, broker.bootstrap)


def alter(broker: Started, kind: int, name: str, configs: dict[str, str]) -> None:
    changes = [{"name": key, "config_operation": 0, "value": value} for key, value in configs.items()]
    with wire.Connection(broker.bootstrap) as connection:
        [answer] = connection.call(schema.INCREMENTAL_ALTER_CONFIGS, 1, {
            "resources": [{"resource_type": kind, "resource_name": name, "configs": changes}]})["responses"]
    session.ok("IncrementalAlterConfigs", answer["error_code"], answer["error_message"])


def delete(broker: Started, topic: str) -> None:
    """The topic, and with it its objects."""
    assert objects(topic)
    with wire.Connection(broker.bootstrap) as connection:
        connection.call(schema.DELETE_TOPICS, 4, {"topic_names": [topic], "timeout_ms": 15000})
    assert_eventually(lambda: not objects(topic), f"no objects of {topic}", PATIENCE_S, pause_s=0.2)


def objects(topic: str) -> list[Path]:
    return sorted(State.root.glob(f"{topic}-*/*/*"))


def new_root(context: Context) -> Path:
    State.root = context.temp() / "tier"
    State.root.mkdir()
    return State.root


def with_directory(context: Context) -> None:
    if context.brokers.external:
        raise Skip("starts a broker of its own")
    properties = in_directory(new_root(context), context.options.broker == "kafka")
    State.broker = start(context, properties | {"ottla.topic.trash.retention.ms": "0"})


DIRECTORY.prepare = with_directory


@DIRECTORY.case
def transactions_and_searches(_context: Context) -> None:
    """Both isolation levels and searches by time, also after kill -9; then the topic is deleted."""
    topic = create(State.broker, "story")
    topic.turn()
    topic.check()
    State.broker.kill()
    State.broker.start()
    topic.turn()
    topic.check()
    delete(State.broker, "story")


@DIRECTORY.case
def share_group(_context: Context) -> None:
    """A member gets each record of the tier once."""
    topic = create(State.broker, "queue")
    topic.write(3.5)
    topic.wait_for_tier(2000)
    alter(State.broker, GROUP, "queue", {"share.auto.offset.reset": "earliest"})
    offsets, accepted, epochs = [], [], iter(range(1 << 20))
    with wire.Connection(State.broker.bootstrap) as connection:
        session.find_coordinator(connection, "queue")
        join_share_group(connection, "queue", "queue")
        topic_id = connection.call(schema.METADATA, 12, {"topics": [{"name": "queue"}]})["topics"][0]["topic_id"]

        def has_all() -> bool:
            answer = connection.call(schema.SHARE_FETCH, 1, {
                "group_id": "queue", "member_id": MEMBER, "share_session_epoch": next(epochs), "max_wait_ms": 500, "min_bytes": 1,
                "max_bytes": 1 << 20, "max_records": 500, "batch_size": 500,
                "topics": [{"topic_id": topic_id, "partitions": [{"partition_index": 0, "acknowledgement_batches": accepted}]}]})
            session.ok("ShareFetch", answer["error_code"], answer["error_message"])
            accepted.clear()
            for partition in (one["partitions"][0] for one in answer["responses"]):
                for acquired in partition["acquired_records"]:
                    assert topic.lines[acquired["first_offset"]] in partition["records"]
                    offsets.extend(range(acquired["first_offset"], acquired["last_offset"] + 1))
                    accepted.append({"first_offset": acquired["first_offset"], "last_offset": acquired["last_offset"], "acknowledge_types": [ACCEPT]})
            return len(offsets) >= len(topic.lines)
        assert_eventually(has_all, "all records", PATIENCE_S)
    assert offsets == list(range(len(topic.lines)))


def with_s3(context: Context, properties: dict[str, str] | None = None, server: type[Seaweed] | type[Rclone] = Seaweed) -> None:
    needs_ottla(context)
    State.store = server(context.temp() / "store")
    context.on_close(State.store.kill)
    State.store.start()
    State.broker = start(context, archive.BROKER | with_readiness() | {"ottla.remote.storage.url": URL} | (properties or {}),
                         State.store.variables())


S3.prepare = with_s3


def ottla(*arguments: str) -> str:
    """A command with the configuration of the broker."""
    assert isinstance(State.broker, Ottla)
    program, _, *settings = State.broker.command()
    done = subprocess.run([*only_with(State.store.variables()), program, *arguments, *settings], capture_output=True, text=True,
                          check=False, timeout=PATIENCE_S)
    assert done.returncode == 0, f"ottla {' '.join(arguments)}: {done.stdout}{done.stderr}"
    return done.stdout


def status_page() -> str:
    with urllib.request.urlopen(f"http://{State.broker.properties['ottla.http.listener']}/", timeout=PATIENCE_S) as answer:
        return answer.read().decode()


@S3.case
def no_threads_without_a_tier(context: Context) -> None:
    """A broker with one has some."""
    def threads(broker: Started) -> list[Path]:
        return [name for name in Path(f"/proc/{broker.process.pid}/task").glob("*/comm") if name.read_text().startswith("remote")]
    wait_until(lambda: threads(State.broker), "threads of the tier")
    assert not threads(start(context, {}))


@S3.case
def records_leave_by_sendfile(context: Context) -> None:
    """A segment of several parts is uploaded, and all its bytes are sent from the files of the cache."""
    topic = create(State.broker, "large", {"segment.bytes": str(20 << 20)})
    topic.write(21)
    topic.wait_for_tier(0)
    trace = context.temp() / "trace"
    with subprocess.Popen([tools.program("strace", "strace"), "-ff", "-y", "-e", "trace=sendfile", "-o", trace, "-p", str(State.broker.process.pid)],
                          stdin=subprocess.DEVNULL, stderr=subprocess.PIPE) as tracer:
        try:
            assert b"attached" in tracer.stderr.readline()
            records = topic.read("read_committed")
        finally:
            tracer.terminate()
            tracer.communicate()
    assert [value for _, _, value in records] == topic.lines
    calls = "".join(file.read_text() for file in context.temp().glob("trace.*"))
    sent = sum(map(int, re.findall(r"\(deleted\).* = (\d+)$", calls, re.MULTILINE)))
    assert sent >= topic.offset(EARLIEST_LOCAL) * archive.LINE_BYTES, f"{sent} bytes were sent from the cache"


@S3.case
def store_is_killed(_context: Context) -> None:
    """Meanwhile segments stay on the disk, and no offset is out of range. Afterwards all is copied and read."""
    topic = create(State.broker, "outage")
    topic.turn()
    State.store.kill()
    local = topic.offset(EARLIEST_LOCAL)
    topic.write(3)
    with wire.Connection(State.broker.bootstrap) as connection:
        answer = session.fetch(connection, "outage", 0)
    assert answer["error_code"] != 1 and not answer["records"], answer["error_code"]
    assert topic.offset(session.EARLIEST) == 0 and topic.offset(EARLIEST_LOCAL) < local + 1024
    assert_eventually(lambda: "tiered storage has a problem" in status_page(), "the problem on the status page", PATIENCE_S, pause_s=0.2)
    assert re.search(r"Remote tier.*[1-9][^>]* to upload", status_page())
    State.store.start()
    topic.wait_for_tier(len(topic.lines) - 1100)
    topic.check()


@S3.case
def node_is_lost(_context: Context) -> None:
    """It comes back from the bucket alone, as it was at the backup, and goes on after it has adopted the tier."""
    topic = create(State.broker, "lost")
    topic.turn()
    assert json.loads(ottla("backup", URL, "--json"))["uploaded_bytes"] < 8 << 20
    State.broker.kill()
    shutil.rmtree(State.broker.data)
    ottla("restore", URL)
    State.broker.start()
    topic.check()
    ottla("remote", "adopt")
    topic.turn()
    topic.check()
    report = json.loads(ottla("remote", "verify", "--json"))
    assert report["segments"] > 6 and not report["damaged"], report


@S3.case
def objects_are_deleted(_context: Context) -> None:
    """Those of expired segments, and of a backup that --keep removes."""
    topic = create(State.broker, "expiring")
    topic.turn()
    ottla("backup", URL)
    assert json.loads(ottla("backup", URL, "--keep", "1", "--json"))["removed"]
    before = json.loads(ottla("remote", "verify", "--json"))
    alter(State.broker, 2, "expiring", {"retention.ms": "1"})
    wait_until(lambda: json.loads(ottla("remote", "verify", "--json"))["segments"] < before["segments"], "fewer segments", PATIENCE_S, pause_s=0.5)
    after = json.loads(ottla("remote", "verify", "--json"))
    assert not after["damaged"] and not any("expiring" in key for key in after["orphans"]), after


@S3.case
def wrong_settings_are_named(context: Context) -> None:
    """At the start, and without the keys."""
    for url, wrong, named in [("s3://other", {}, "NoSuchBucket"), (URL, {"AWS_SECRET_ACCESS_KEY": "wrong-secret"}, "SignatureDoesNotMatch"),
                              (URL, {"AWS_ACCESS_KEY_ID": "wrong-key"}, "InvalidAccessKeyId")]:
        broker = start(context, {"ottla.remote.storage.url": url}, State.store.variables() | wrong)
        assert_eventually(lambda: named in broker.log.read_text(), named)  # noqa: B023
        broker.stop()
        printed = broker.log.read_text() + State.broker.log.read_text()
        assert not any(key in printed for key in (State.store.key, State.store.secret, *wrong.values()))


RCLONE.prepare = lambda context: with_s3(context, server=Rclone)
RCLONE.cases = S3.cases


@WIDE.case
def thousand_partitions_through_a_small_cache(context: Context) -> None:
    """One consumer reads 128 MiB from 1,000 partitions in S3 through a cache of 64 MiB."""
    with_s3(context, {"ottla.remote.cache.bytes": str(64 << 20)})
    broker = State.broker
    with wire.Connection(broker.bootstrap, PATIENCE_S) as connection:
        session.create_topic(connection, "wide", 1000, TIERED)
    lines = [(b"%d" % number).ljust(4096, b".") for number in range(32_768)]
    kcat.kcat("-b", broker.bootstrap, "-P", "-t", "wide", "-X", "sticky.partitioning.linger.ms=0", input=b"\n".join(lines))
    alter(broker, 2, "wide", {"local.retention.ms": "1"})
    wait_until(lambda: not any(broker.data.glob(f"wide-*/{0:020}.log")), "all segments in the tier", 3 * PATIENCE_S, pause_s=1)
    read = kcat.kcat("-b", broker.bootstrap, "-C", "-t", "wide", "-e", "-q", stdout=subprocess.PIPE).stdout.splitlines()
    assert sorted(read) == sorted(lines), f"{len(read)} records of {len(lines)}, or other ones"


@EXCHANGE.case
def each_reads_what_the_other_has_uploaded(context: Context) -> None:
    """The data directory goes from Apache Kafka to this broker, twice round. In the end Apache Kafka deletes all objects."""
    needs_ottla(context)
    root = new_root(context)
    java = isolated(context.brokers.adopt(ApacheKafka(in_directory(root, True))))
    ours = isolated(context.brokers.adopt(context.brokers.make(in_directory(root, False))))
    ours.data = java.data
    topic = create(java.start(), "exchange")
    topic.turn()
    for previous, broker in [(java, ours), (ours, java)] * 2:
        previous.stop()
        topic.bootstrap = broker.start().bootstrap
        topic.check()
        topic.turn()
    topic.check()
    delete(java, "exchange")


JAVA = 3


def with_cluster(context: Context) -> None:
    """Brokers 1 and 2 are of the kind under test."""
    if context.brokers.external:
        raise Skip("starts brokers of its own")
    root, cluster = new_root(context), Cluster(context, 1, {"remote.log.storage.system.enable": "true", "broker.session.timeout.ms": "18000"})
    own = in_directory(root, context.options.broker == "kafka", 3) | {"ottla.topic.trash.retention.ms": "0"}
    brokers = {1: cluster.broker(1, own), 2: cluster.broker(2, own), JAVA: cluster.apache_kafka(JAVA, in_directory(root, True, 3))}
    State.brokers = {node: isolated(broker).start() for node, broker in brokers.items()}


CLUSTER.prepare = with_cluster


def create_on(name: str, replicas: list[int]) -> Archive:
    with wire.Connection(State.brokers[1].bootstrap) as connection:
        [answer] = connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 15000, "topics": [{
            "name": name, "num_partitions": -1, "replication_factor": -1, "assignments": [{"partition_index": 0, "broker_ids": replicas}],
            "configs": [{"name": key, "value": value} for key, value in TIERED.items()]}]})["topics"]
    session.ok(f"CreateTopics {name}", answer["error_code"], answer["error_message"])
    wait_for_partitions(State.brokers.values(), name, lambda partition: partition["leader_id"] == replicas[0], "a leader")
    return Archive(name, State.brokers[replicas[0]].bootstrap)


def move(topic: Archive, replicas: list[int]) -> None:
    """To these replicas, of which the first leads."""
    with wire.Connection(State.brokers[1].bootstrap) as connection:
        connection.call(schema.ALTER_PARTITION_REASSIGNMENTS, 0, {"timeout_ms": 15000, "topics": [
            {"name": topic.topic, "partitions": [{"partition_index": 0, "replicas": replicas}]}]})
        wait_for_partitions(State.brokers.values(), topic.topic, lambda partition: partition["replica_nodes"] == replicas
                            and len(partition["isr_nodes"]) == len(replicas), f"{replicas} in sync")
        connection.call(schema.ELECT_LEADERS, 1, {"election_type": 0, "timeout_ms": 15000, "topic_partitions": [
            {"topic": topic.topic, "partitions": [0]}]})
    wait_for_partitions(State.brokers.values(), topic.topic, lambda partition: partition["leader_id"] == replicas[0], f"leader {replicas[0]}")
    topic.bootstrap = State.brokers[replicas[0]].bootstrap


@CLUSTER.case
def leadership_moves_during_uploads(_context: Context) -> None:
    """A quota keeps each leader from finishing its copies before the next one takes over, and each reads what all have copied."""
    topic = create_on("moving", [1, 2, JAVA])
    topic.turn()
    alter(State.brokers[1], BROKER, "", {COPY_RATE: str(128 << 10)})
    behind = 0
    for leader in [JAVA, 2, 1, JAVA, 1, 2]:
        topic.transact(False, 4.5)
        behind += topic.offset(LATEST_TIERED) < len(topic.lines) - 1100
        move(topic, [leader, *(node for node in State.brokers if node != leader)])
    assert behind >= 4, f"only {behind} leaders had copies to make"
    alter(State.brokers[1], BROKER, "", {COPY_RATE: str((1 << 63) - 1)})
    topic.turn()
    for leader in State.brokers:
        move(topic, [leader, *(node for node in State.brokers if node != leader)])
        topic.check()


@CLUSTER.case
def empty_followers_copy_only_the_local_tail(_context: Context) -> None:
    """Followers of both kinds, from leaders of both kinds. Each then leads alone."""
    topic = create_on("joining", [1])
    for leader, follower in [(1, 2), (2, JAVA), (JAVA, 1)]:
        topic.turn()
        local = topic.offset(EARLIEST_LOCAL)
        move(topic, [leader, follower])
        assert min(int(file.stem) for file in (State.brokers[follower].data / "joining-0").glob("*.log")) >= local
        move(topic, [follower])
        topic.check()
    delete(State.brokers[1], "joining")


@CLUSTER.case
def empty_follower_skips_all_that_is_tiered(_context: Context) -> None:
    """With follower.fetch.last.tiered.offset.enable, also what its leader still has on the disk."""
    alter(State.brokers[1], BROKER, "", {"follower.fetch.last.tiered.offset.enable": "true"})
    for leader in (1, JAVA):
        topic = create_on(f"skipping-{leader}", [leader])
        topic.turn()
        alter(State.brokers[1], 2, topic.topic, {"local.retention.bytes": "-2"})
        topic.write(3)
        wait_until(lambda: topic.offset(LATEST_TIERED) > len(topic.lines) - 1100, "all copies", PATIENCE_S, pause_s=0.2)  # noqa: B023
        tiered = topic.offset(LATEST_TIERED)
        assert topic.offset(EARLIEST_LOCAL) < tiered
        move(topic, [leader, 2])
        assert min(int(file.stem) for file in (State.brokers[2].data / f"{topic.topic}-0").glob("*.log")) == tiered + 1
        move(topic, [2])
        topic.check()
    alter(State.brokers[1], BROKER, "", {"follower.fetch.last.tiered.offset.enable": "false"})


@CLUSTER.case
def leader_is_killed(_context: Context) -> None:
    """While it is away, the local log of the new leader moves past its end. It comes back through the tier, and leads again."""
    topic = create_on("killed", [2, 1])
    topic.turn()
    topic.write(4)
    State.brokers[2].kill()
    wait_for_partitions([State.brokers[1]], "killed", lambda partition: partition["leader_id"] == 1, "a new leader")
    topic.bootstrap = State.brokers[1].bootstrap
    end = len(topic.lines)
    topic.write(3)
    topic.wait_for_tier(end + 1000)
    State.brokers[2].start()
    move(topic, [2, 1])
    topic.check()
