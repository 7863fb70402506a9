"""Messages of the formats v0 and v1, made by Apache Kafka's classes, in the logs of a broker that was killed.

What Apache Kafka's DumpLogSegments reads from them, and what the filter of its cleaner leaves of them, is the measure.
"""

import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import kcat, schema, session, tools, wire
from harness.context import Context
from harness.heartbeats import MEMBER, join_share_group
from harness.suite import IN_ORDER, Suite
from harness.traffic import committed
from harness.waiting import assert_eventually, wait_until

SUITE = Suite("old-formats", "Apache Kafka 4.4.0 MemoryRecords and DumpLogSegments", needs=IN_ORDER)
SUITES = [SUITE]
SEGMENT = f"{0:020}.log"
MAX_TIMESTAMP = -3
STATE: dict[str, Any] = {}


@dataclass(frozen=True)
class Record:
    """A line of DumpLogSegments."""

    offset: int
    timestamp: int
    key: str
    value: str


def records_in(dump: str) -> list[Record]:
    found = re.findall(r"^\| offset: (\d+) \w+: (-?\d+) .* key: (\w+)(?: payload: (\w+))?$", dump, re.MULTILINE)
    return [Record(int(offset), int(timestamp), key, value) for offset, timestamp, key, value in found]


def setup(context: Context) -> None:
    """A broker whose logs were exchanged for the old ones, and which has recovered them twice."""
    command = tools.java_client(Path(__file__).with_name("OldMessages.java"), tools.ROOT / "apache-kafka")
    printed = subprocess.run([*command, context.temp(), "offsets"], capture_output=True, text=True, check=True, timeout=120).stdout
    _, mixed, compacted = re.split(r"^Dumping .*\n", printed, flags=re.MULTILINE)
    records = records_in(mixed)
    assert len(records) > 100, mixed[:500]
    broker = context.own_broker({"offsets.topic.num.partitions": "1", "log.cleaner.backoff.ms": "100"})
    STATE.update(broker=broker, mixed=mixed, compacted=compacted, records=records)
    with wire.Connection(broker.bootstrap) as connection:
        session.create_topic(connection, "mixed", configs={"retention.ms": "-1"})
        session.create_topic(connection, "compacted", configs={"cleanup.policy": "compact"})
        session.create_topic(connection, "offsets", partitions=4)
        session.find_coordinator(connection, "old")
        assert_eventually(lambda: committed(connection, "old", "offsets", [0]), "the offsets are loaded")
    broker.kill()
    for topic, source in [("mixed", "mixed"), ("compacted", "mixed"), ("__consumer_offsets", "offsets")]:
        folder = broker.data / f"{topic}-0"
        shutil.copy(context.temp() / source / SEGMENT, folder)
        (folder / "leader-epoch-checkpoint").unlink(missing_ok=True)
    (broker.data / "compacted-0" / f"{records[-1].offset + 1:020}.log").touch()
    broker.start().kill()
    broker.start()
    with wire.Connection(broker.bootstrap) as connection:
        wait_until(lambda: not session.not_ready(connection, "mixed", 1), "the log is served")


SUITE.prepare = setup


def ottla(*arguments: str | Path) -> str:
    done = subprocess.run([STATE["broker"].binary, *arguments], capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 0, done.stdout[-500:] + done.stderr[-500:]
    return done.stdout


def dump_of(topic: str) -> str:
    return ottla("log", "dump", "--print-data-log", STATE["broker"].data / f"{topic}-0" / SEGMENT).split("\n", 1)[1]


def assert_same_lines(ours: str, kafka: str) -> None:
    for own, expected in zip(ours.splitlines(), kafka.splitlines(), strict=True):
        assert own == expected, f"{own} where Kafka's is {expected}"


@SUITE.case
def dump_and_verify(_context: Context) -> None:
    """Recovery has changed nothing; `ottla log dump` prints what Apache Kafka's tool prints, and `verify` finds no error."""
    assert_same_lines(dump_of("mixed"), STATE["mixed"])
    ottla("log", "verify", STATE["broker"].data / "mixed-0")


@SUITE.case
def consumers(_context: Context) -> None:
    """kcat, with fetches of a few messages, and `ottla consume` read every record, also from within a wrapper."""
    bootstrap = STATE["broker"].bootstrap
    for first in (0, 14):
        records = STATE["records"][first:]
        start, expected = str(records[0].offset), [f"{one.offset} {one.key} {one.value}" for one in records]
        read = kcat.kcat("-b", bootstrap, "-C", "-t", "mixed", "-o", start, "-e", "-q", "-f", "%o %k %s\n", "-X", "check.crcs=true",
                         "-X", "fetch.message.max.bytes=600", "-X", "fetch.wait.max.ms=10", stdout=subprocess.PIPE)
        assert read.stdout.decode().splitlines() == expected
        assert ottla("consume", "mixed", "-b", bootstrap, "--from", start, "--format", "%o %k %s\n").splitlines() == expected


@SUITE.case
def offsets_by_time(_context: Context) -> None:
    """The first record at or after each timestamp, and the one with the largest."""
    records: list[Record] = STATE["records"]
    with wire.Connection(STATE["broker"].bootstrap) as connection:
        for at in sorted({max(one.timestamp, 0) for one in records}):
            first = next(one for one in records if one.timestamp >= at)
            assert session.offset_for(connection, "mixed", at) == (first.timestamp, first.offset), at
        latest = max(records, key=lambda one: one.timestamp)
        assert session.offset_for(connection, "mixed", MAX_TIMESTAMP, version=7) == (latest.timestamp, latest.offset)


@SUITE.case
def share_group(_context: Context) -> None:
    """A member that asks for few records at a time acquires each of them once."""
    with wire.Connection(STATE["broker"].bootstrap) as connection:
        connection.call(schema.INCREMENTAL_ALTER_CONFIGS, 1, {"validate_only": False, "resources": [
            {"resource_type": 32, "resource_name": "shared", "configs": [
                {"name": "share.auto.offset.reset", "config_operation": 0, "value": "earliest"}]}]})
        session.find_coordinator(connection, "shared")
        join_share_group(connection, "shared", "mixed")
        topic_id = connection.call(schema.METADATA, 12, {"topics": [{"name": "mixed"}]})["topics"][0]["topic_id"]
        acquired: list[int] = []
        epochs = iter(range(1 << 30))

        def has_all() -> bool:
            answer = connection.call(schema.SHARE_FETCH, 1, {
                "group_id": "shared", "member_id": MEMBER, "share_session_epoch": next(epochs), "max_wait_ms": 100, "min_bytes": 1,
                "max_bytes": 1 << 20, "max_records": 3, "batch_size": 3, "topics": [{"topic_id": topic_id, "partitions": [{"partition_index": 0}]}]})
            session.ok("ShareFetch", answer["error_code"])
            for one in (one for topic in answer["responses"] for one in topic["partitions"][0]["acquired_records"]):
                acquired.extend(range(one["first_offset"], one["last_offset"] + 1))
            return STATE["records"][-1].offset in acquired
        assert_eventually(has_all, "the last record is acquired")
    assert len(set(acquired)) == len(acquired) and {one.offset for one in STATE["records"]} <= set(acquired), acquired


@SUITE.case
def compaction(_context: Context) -> None:
    """The batches are those of Apache Kafka's cleaner, but for the bytes of the codecs and the time of the run."""
    checkpoint = STATE["broker"].data / "cleaner-offset-checkpoint"
    wait_until(lambda: checkpoint.exists() and "compacted 0 " in checkpoint.read_text(), "the log is compacted")
    incidental = re.compile(r" (position|size|crc): \d+|(?<=OptionalLong)\[\d+\]")
    assert_same_lines(incidental.sub("", dump_of("compacted")), incidental.sub("", STATE["compacted"]))


@SUITE.case
def committed_offsets(_context: Context) -> None:
    """Offsets and a group in old messages, with the oldest versions of their keys and values, are loaded."""
    with wire.Connection(STATE["broker"].bootstrap) as connection:
        assert_eventually(lambda: committed(connection, "old", "offsets", [0]), "the offsets are loaded")
        assert committed(connection, "old", "offsets", range(4)) == {0: 10, 1: 11, 2: 12, 3: -1}
    assert dump_of("__consumer_offsets").count('"group":"old"') == 6
