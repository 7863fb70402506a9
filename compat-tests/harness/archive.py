"""A tiered topic that brokers of both kinds write in turn, and what must be read from it."""

import os
import subprocess
import time
from pathlib import Path

from . import kcat, schema, session, tools, wire
from .batch import batch
from .broker import Started
from .waiting import assert_eventually, wait_until

PATIENCE_S = 180
EARLIEST_LOCAL, LATEST_TIERED = -4, -5
# Only the active segment stays on the local disk.
TIERED = {"remote.storage.enable": "true", "segment.bytes": "1048576", "retention.ms": "-1", "local.retention.bytes": "1",
          "file.delete.delay.ms": "0"}
BROKER = {"ottla.remote.delete.delay.ms": "0",
          "remote.log.manager.task.interval.ms": "200", "log.retention.check.interval.ms": "200", "log.initial.task.delay.ms": "200",
          "transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1",
          "share.coordinator.state.topic.num.partitions": "1", "rlmm.config.remote.log.metadata.topic.num.partitions": "3"}
LINE_BYTES, LINES_A_MIB = 1024, 1024
TRANSACTIONAL = 16


def in_directory(root: Path, is_apache_kafka: bool, replicas: int = 1) -> dict[str, str]:
    """The properties of a broker with its tier in `root`. Ottla gets those of Aiven's plugin, Apache Kafka a plugin like it."""
    plugin = {"remote.log.storage.manager.class.name": "io.aiven.kafka.tieredstorage.RemoteStorageManager"}
    if is_apache_kafka:
        classes = tools.javac(tools.ROOT / "tools/tiered-storage/DirectoryTier.java", tools.ROOT / "apache-kafka").split(":")[-1]
        plugin = {"remote.log.storage.manager.class.name": "DirectoryTier", "remote.log.storage.manager.class.path": classes}
    return {**BROKER, **plugin, "remote.log.storage.system.enable": "true", "remote.log.metadata.manager.listener.name": "PLAINTEXT",
            "rsm.config.storage.backend.class": "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage",
            "rsm.config.storage.root": str(root), "rlmm.config.remote.log.metadata.topic.replication.factor": str(replicas),
            "rlmm.config.remote.log.metadata.topic.min.isr": "1"}


def only_with(variables: dict[str, str]) -> tuple[str, ...]:
    """What stands before a command so that it has no other environment, and never asks a cloud for keys."""
    return ("env", "-i", f"PATH={os.environ['PATH']}", "AWS_EC2_METADATA_DISABLED=true", *map("=".join, variables.items()))


def isolated(broker: Started, variables: dict[str, str] | None = None) -> Started:
    """The broker, which is not started yet, with only these variables in its environment."""
    broker.launcher = only_with(variables or {})
    return broker


class Archive:
    """Partition 0 of a topic. `bootstrap` is its leader."""

    def __init__(self, topic: str, bootstrap: str) -> None:
        self.topic, self.bootstrap = topic, bootstrap
        self.lines: list[bytes] = []
        self.aborted: set[bytes] = set()

    def write(self, mib: float) -> None:
        """Numbered lines, by an idempotent producer."""
        first = len(self.lines)
        self.lines += [(b"%d" % number).ljust(LINE_BYTES, b".") for number in range(first, first + int(mib * LINES_A_MIB))]
        kcat.kcat("-b", self.bootstrap, "-P", "-t", self.topic, "-p", "0", "-X", "enable.idempotence=true", "-X", "batch.size=100000",
                  input=b"\n".join(self.lines[first:]) + b"\n")

    def transact(self, commits: bool, mib: float) -> None:
        """A transaction of one record, which is open while others are written."""
        name, line = f"{self.topic}-{len(self.lines)}", b"transaction %d" % len(self.lines)
        with wire.Connection(self.bootstrap) as leader:
            found = until_ok(leader, schema.FIND_COORDINATOR, 2, {"key": name, "key_type": 1})
            with wire.Connection(f"{found['host']}:{found['port']}") as coordinator:
                given = until_ok(coordinator, schema.INIT_PRODUCER_ID, 2, {"transactional_id": name, "transaction_timeout_ms": 600_000})
                producer = {"transactional_id": name, "producer_id": given["producer_id"], "producer_epoch": given["producer_epoch"]}
                coordinator.call(schema.ADD_PARTITIONS_TO_TXN, 3, {**producer, "topics": [{"name": self.topic, "partitions": [0]}]})
                records = batch([line], int(time.time() * 1000), (given["producer_id"], given["producer_epoch"], 0), attributes=TRANSACTIONAL)
                answer = leader.call(schema.PRODUCE, 7, {**session.produce_body(self.topic, records), "transactional_id": name})
                session.ok("Produce", answer["topics"][0]["partitions"][0]["error_code"])
                self.lines.append(line)
                self.aborted |= set() if commits else {line}
                self.write(mib)
                end = self.offset(session.LATEST)
                until_ok(coordinator, schema.END_TXN, 3, {**producer, "committed": commits})
        # Searches by time find markers too, so later records must have later timestamps.
        assert_eventually(lambda: self.offset(session.LATEST) > end, "the marker", PATIENCE_S)
        time.sleep(0.002)

    def turn(self) -> None:
        """Some segments with an aborted and a committed transaction, which are then only in the tier."""
        self.transact(False, 2.2)
        self.transact(True, 0.1)
        end = self.offset(session.LATEST)
        self.write(1.5)
        self.wait_for_tier(end)

    def offset(self, timestamp: int) -> int:
        """What ListOffsets answers, as soon as that is no error."""
        found = []

        def has_answer() -> bool:
            try:
                with wire.Connection(self.bootstrap) as connection:
                    found.append(session.offset_for(connection, self.topic, timestamp, 9)[1])
            except session.KafkaError:
                return False
            return True
        assert_eventually(has_answer, f"an offset of {self.topic} for {timestamp}", PATIENCE_S, pause_s=0.2)
        return found[0]

    def wait_for_tier(self, offset: int) -> None:
        """Until the record at this offset has left the leader's disk."""
        wait_until(lambda: self.offset(EARLIEST_LOCAL) > offset, f"offset {offset} of {self.topic} only in the tier", PATIENCE_S, pause_s=0.2)

    def read(self, isolation: str) -> list[tuple[int, int, bytes]]:
        """Offset, timestamp and value of each record."""
        output = kcat.kcat("-b", self.bootstrap, "-C", "-t", self.topic, "-p", "0", "-o", "beginning", "-e", "-q", "-f", "%o %T %s\\n",
                           "-X", f"isolation.level={isolation}", "-X", "auto.offset.reset=error", "-X", "check.crcs=true",
                           "-X", "fetch.wait.max.ms=50", stdout=subprocess.PIPE).stdout
        return [(int(offset), int(timestamp), value) for offset, timestamp, value in (line.split(b" ", 2) for line in output.splitlines())]

    def check(self) -> None:
        """All records at both isolation levels, and searches by time."""
        # Until a leader has its metadata, it knows of no tiered offset.
        assert_eventually(lambda: self.offset(LATEST_TIERED) >= self.offset(EARLIEST_LOCAL) - 1, "the metadata of the tier", PATIENCE_S, pause_s=0.2)
        assert_eventually(lambda: self.offset(session.LATEST) >= len(self.lines), "the high watermark", PATIENCE_S, pause_s=0.2)
        assert self.offset(session.EARLIEST) == 0 < self.offset(EARLIEST_LOCAL)
        records = self.read("read_uncommitted")
        assert [value for _, _, value in records] == self.lines, f"{len(records)} records of {len(self.lines)}, or other ones"
        committed = [value for _, _, value in self.read("read_committed")]
        assert committed == [line for line in self.lines if line not in self.aborted], f"{len(committed)} committed records"
        for _, wanted, _ in records[::len(records) // 7]:
            assert self.offset(wanted) == next(offset for offset, timestamp, _ in records if timestamp >= wanted), f"a search for {wanted}"


def until_ok(connection: wire.Connection, api: schema.Api, version: int, body: dict) -> dict:
    """The first answer without an error."""
    answer: dict = {}

    def is_ok() -> bool:
        answer.update(connection.call(api, version, body))
        return answer["error_code"] == 0
    assert_eventually(is_ok, api.name, PATIENCE_S, pause_s=0.1)
    return answer
