"""Two data directories: a partition moves from one to the other while it is written and read, also when the broker is killed.

`kafka-reassign-partitions` begins the moves, and it and `kafka-log-dirs` show them.
"""

import json
import shutil
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from harness import schema, session, tools, wire
from harness.batch import batch
from harness.broker import ApacheKafka, Ottla
from harness.suite import Suite
from harness.waiting import wait_until

SUITE = Suite("log-dirs", "kafka-reassign-partitions 4.4.0")
SUITES = [SUITE]
RATE = "replica.alter.log.dirs.io.max.bytes.per.second"


class Site:
    """A broker with two data directories, and a topic with one partition in one of them."""

    def __init__(self, context, name, megabytes, segment_mb=16):
        self.folder = Path(tempfile.mkdtemp(dir=context.temp()))
        self.dirs = dirs = [self.folder / "one", self.folder / "two"]
        self.broker = context.own_broker({"log.dirs": ",".join(map(str, dirs))})
        self.topic, self.written = context.topic(name), 0
        with wire.Connection(self.broker.bootstrap) as connection:
            session.create_topic(connection, self.topic, configs={"segment.bytes": str(segment_mb << 20)})
            for _ in range(megabytes):
                self.write(connection, 1_000_000)
        self.source = next(one for one in dirs if (one / f"{self.topic}-0").exists())
        self.target = next(one for one in dirs if one != self.source)

    def write(self, connection, size):
        """One record, which begins with its offset."""
        value = b"%020d" % self.written
        answer = session.produce(connection, self.topic, batch([value + bytes(size - len(value))]))
        session.ok("Produce", answer["error_code"])
        assert answer["base_offset"] == self.written, answer
        self.written += 1

    def wait_until_served(self) -> None:
        """A broker answers before its logs are open."""
        with wire.Connection(self.broker.bootstrap) as connection:
            wait_until(lambda: not session.not_ready(connection, self.topic, 1), "the partition is served")

    def check(self):
        """Every record is there, once and in its place."""
        self.wait_until_served()
        with wire.Connection(self.broker.bootstrap) as connection:
            for offset in range(self.written):
                records = session.fetch(connection, self.topic, offset, max_bytes=1000)["records"]
                assert b"%020d" % offset in records[:200], f"not the record of offset {offset}"

    def tool(self, name, *arguments):
        done = subprocess.run(
            [tools.java(), "-Xmx128m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
             "-cp", tools.maven(tools.ROOT / "apache-kafka"), f"org.apache.kafka.tools.{name}",
             "--bootstrap-server", self.broker.bootstrap, *arguments], capture_output=True, text=True, check=False, timeout=120)
        assert done.returncode == 0, f"{name}: {done.stdout[-500:]} {done.stderr[-500:]}"
        return done.stdout

    def begin_move(self, target, topic=None):
        with wire.Connection(self.broker.bootstrap) as connection:
            answer = connection.call(schema.ALTER_REPLICA_LOG_DIRS, 2, {"dirs": [
                {"path": str(target), "topics": [{"name": topic or self.topic, "partitions": [0]}]}]})
            session.ok("AlterReplicaLogDirs", answer["results"][0]["partitions"][0]["error_code"])

    def reassign(self, mode, *arguments):
        """kafka-reassign-partitions with the target directory."""
        plan = self.folder / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": [
            {"topic": self.topic, "partition": 0, "replicas": [1], "log_dirs": [str(self.target)]}]}))
        return self.tool("reassign.ReassignPartitionsCommand", "--reassignment-json-file", str(plan), mode, *arguments)

    def places(self):
        """By directory, whether the partition there is the copy of a move, and its size."""
        with wire.Connection(self.broker.bootstrap) as connection:
            found = connection.call(schema.DESCRIBE_LOG_DIRS, 4, {"topics": [{"topic": self.topic, "partitions": [0]}]})
        return {Path(one["log_dir"]): (partition["is_future_key"], partition["partition_size"])
                for one in found["results"] for topic in one["topics"] for partition in topic["partitions"]}

    def has_moved(self):
        return self.places().keys() == {self.target} and not self.places()[self.target][0]


@SUITE.case
def moves_while_written_and_read(context):
    """No record is lost, doubled or refused, and the tools show where the partition is."""
    site, is_done, failures = Site(context, "written", 32), threading.Event(), []

    def write():
        try:
            with wire.Connection(site.broker.bootstrap) as connection:
                # Paced, because each check fetches the records one by one.
                while not is_done.wait(0.005):
                    site.write(connection, 10_000)
        except Exception as error:  # noqa: BLE001 - shown by the case
            failures.append(error)
    writer = threading.Thread(target=write)
    writer.start()
    try:
        site.reassign("--execute")
        wait_until(site.has_moved, "the partition has moved")
        site.check()
    finally:
        is_done.set()
        writer.join()
    assert not failures, failures
    site.check()
    assert "completed" in site.reassign("--verify"), site.reassign("--verify")
    shown = json.loads(site.tool("LogDirsCommand", "--describe", "--topic-list", site.topic).splitlines()[-1])
    [where] = [one["logDir"] for one in shown["brokers"][0]["logDirs"] if one["partitions"]]
    assert where == str(site.target), shown
    site.broker.restart()
    site.check()
    assert site.has_moved()


@SUITE.case
def goes_on_after_a_kill(context):
    """A move that was begun before kill -9 ends after the next start."""
    site = Site(context, "killed", 24, segment_mb=2)
    set_limit(site, "3000000")
    site.begin_move(site.target)
    wait_until(lambda: site.places().get(site.target, (True, 0))[1] > 0, "the move has begun")
    site.broker.kill()
    interrupted = (site.source / f"{site.topic}-0").exists()
    site.broker.start()
    assert interrupted, "the kill came too late"
    wait_until(site.has_moved, "the partition has moved")
    site.check()


@SUITE.case
def loses_the_old_disk(context):
    """An empty disk takes the place of the one that a partition was leaving: what was copied is still there."""
    site = Site(context, "lost", 24, segment_mb=2)
    if site.source == site.dirs[0]:
        # It has the metadata.
        move(site)
    set_limit(site, "3000000")
    site.begin_move(site.target)
    wait_until(lambda: site.places().get(site.target, (True, 0))[1] > 6_000_000, "a part is copied")
    site.broker.kill()
    shutil.rmtree(site.source)
    site.broker.start()
    if isinstance(site.broker, Ottla):
        tools.run([site.broker.binary, "cluster", "abandon-log-dir", "1", "--execute", "-b", site.broker.bootstrap], "giving up the disk")
    site.wait_until_served()
    assert site.has_moved(), site.places()
    with wire.Connection(site.broker.bootstrap) as connection:
        _, left = session.offset_for(connection, site.topic, -1)
        assert 6 <= left < site.written, left
        site.written = left
        site.write(connection, 1000)
    site.check()


@SUITE.case
def keeps_to_the_limit(context):
    """`--replica-alter-log-dirs-throttle` limits the speed of a move, and `--verify` removes the limit."""
    site = Site(context, "limited", 6)
    began = time.monotonic()
    site.reassign("--execute", "--replica-alter-log-dirs-throttle", "1500000")
    wait_until(site.has_moved, "the partition has moved")
    assert time.monotonic() - began > 3, "6 MB at 1.5 MB per second"
    assert limit(site) == "1500000"
    assert "completed" in site.reassign("--verify")
    assert limit(site) is None


def move(site):
    """Moves the partition, so that source and target change places."""
    site.begin_move(site.target)
    wait_until(site.has_moved, "the partition has moved")
    site.source, site.target = site.target, site.source


def set_limit(site, value):
    """For all brokers."""
    with wire.Connection(site.broker.bootstrap) as connection:
        connection.call(schema.INCREMENTAL_ALTER_CONFIGS, 1, {"validate_only": False, "resources": [
            {"resource_type": 4, "resource_name": "", "configs": [{"name": RATE, "config_operation": 0, "value": value}]}]})


def limit(site):
    """The limit of the broker, if there is one."""
    with wire.Connection(site.broker.bootstrap) as connection:
        found = connection.call(schema.DESCRIBE_CONFIGS, 4, {"include_synonyms": False, "resources": [
            {"resource_type": 4, "resource_name": "1", "configuration_keys": [RATE]}]})
    return next((config["value"] for config in found["results"][0]["configs"]), None)


@SUITE.case
def apache_kafka_after_a_kill(context):
    """Apache Kafka opens the directories of a broker that was killed when a partition was on its way back: no record is lost.

    Of a partition whose move had not begun, it deletes the copy.
    """
    site = Site(context, "for-kafka", 24, segment_mb=2)
    queued = f"{site.topic}-queued"
    with wire.Connection(site.broker.bootstrap) as connection:
        session.create_topic(connection, queued)
        session.ok("Produce", session.produce(connection, queued, batch([b"stays"]))["error_code"])
    [queued_at] = [one for one in site.dirs if (one / f"{queued}-0").exists()]
    [other] = set(site.dirs) - {queued_at}
    move(site)
    set_limit(site, "3000000")
    site.begin_move(site.target)
    wait_until(lambda: site.places().get(site.target, (True, 0))[1] > 6_000_000, "a part is copied")
    site.begin_move(other, queued)
    site.broker.kill()
    assert list(other.glob(f"{queued}-0.*-future-delete")), "its move has begun"
    assert list(site.target.glob(f"{site.topic}-0.*-future")), "the kill came too late"
    ours = site.broker
    site.broker = context.brokers.adopt(ApacheKafka({"log.dirs": ",".join(map(str, site.dirs))}, site.dirs[0])).start()
    site.check()
    wait_until(site.has_moved, "the partition has moved")
    site.check()
    with wire.Connection(site.broker.bootstrap) as connection:
        assert b"stays" in session.fetch(connection, queued, 0)["records"]
    site.broker.stop()
    assert (queued_at / f"{queued}-0").exists() and not (other / f"{queued}-0").exists()
    site.broker = ours.start()
    site.check()
    assert site.has_moved()
