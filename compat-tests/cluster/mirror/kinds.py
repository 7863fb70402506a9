"""A topic of each kind that a mirror must copy, and the move of all of them from a source of any kind."""

import subprocess

from harness import kcat
from harness.context import Context
from harness.suite import CODECS

from .side import UNCOMMITTED, Side, Transaction, eventually, node_for, now_ms, numbered

TOPICS = ("plain", "stamped", "compacted", "trimmed", "expired", "empty", "transactional")
COPIED_CONFIGS = ("cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms",
                  "max.compaction.lag.ms", "max.message.bytes", "message.timestamp.type", "compression.type")
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"}
HOUR_MS = 3_600_000
CODEC_BITS = 7


def fill_plain(source: Side) -> None:
    """A partition for each codec, with headers, a null key and a null value."""
    source.create("plain", len(CODECS))
    lines = [*(f"key-{number}:{f'value {number} ' * 30}" for number in range(50)), ":no key", "no value:"]
    for partition, codec in enumerate(CODECS):
        source.produce("plain", lines, "-p", str(partition), "-z", codec, "-K", ":", "-Z", "-H", f"codec={codec}", "-H", "null",
                       "-X", "batch.num.messages=20")
        assert partition in {one.attributes & CODEC_BITS for one in source.batches("plain", partition)}, f"no batch with {codec}"


def fill_compacted(source: Side) -> None:
    """Compaction removes the first batch, one in the middle, and the first, a middle and the last record of another."""
    source.create("compacted", 1, COMPACTED)
    for keys in ("ab", "cdefg", "ab", "abcegh"):
        source.write("compacted", keys)
    source.produce("compacted", ["h:"], "-K", ":", "-Z")
    eventually(lambda: offsets_after_a_roll(source, "compacted")[:8], [3, 5, 9, 10, 11, 12, 13, 15], "the offsets after compaction")


def offsets_after_a_roll(source: Side, topic: str) -> list[int]:
    """Writes a record with a new key, so that the segment before it can be compacted."""
    source.write(topic, [f"later-{now_ms()}"])
    return [one["offset"] for one in source.read(topic)]


def fill(source: Side) -> Transaction:
    """Makes all of `TOPICS`, and returns a transaction that is still open."""
    source.create("expired", 1, {"retention.ms": "-1"})
    source.write("expired", numbered("old", 7), timestamp=now_ms() - 2 * HOUR_MS)
    source.ottla("topic", "alter", "expired", f"--config=retention.ms={HOUR_MS}", "--yes")
    fill_plain(source)
    fill_compacted(source)
    source.create("stamped", 1, {"message.timestamp.type": "LogAppendTime", "compression.type": "gzip"})
    source.write("stamped", numbered("stamped", 5), timestamp=1)
    source.create("empty", 2)
    source.create("trimmed")
    for word in ("first", "second", "third"):
        source.write("trimmed", numbered(word, 10))
    # In the middle of a batch.
    source.trim("trimmed", 13)
    source.create("transactional")
    aborted, committed, still_open = (Transaction(source, "transactional", name).write() for name in ("aborted", "committed", "open"))
    # Both markers lie beyond the last stable offset.
    committed.end(True)
    aborted.end(False)
    eventually(lambda: source.ranges("expired"), [(7, 7)], "the range of the expired topic")
    return still_open


def check_configs(mirror: Side, source: Side, topic: str) -> None:
    def copied(side: Side) -> dict[str, str]:
        return {key: value for key, value in side.configs(topic).items() if key in COPIED_CONFIGS}
    eventually(lambda: copied(mirror), copied(source), f"the configs of {topic}")


def takes_more(side: Side) -> None:
    """Each topic continues at its end, also with a transaction."""
    for topic in TOPICS:
        end = side.offset(topic)
        assert side.write(topic, [f"more-{end}"]) == end, topic
        assert (end, f"more-{end}") in [(one["offset"], one["payload"]) for one in side.read(topic)], f"{topic} lacks its new record"
    before = side.values("transactional")
    Transaction(side, "transactional", "committed").write().end(True)
    assert side.values("transactional") == [*before, "committed"]


def move(context: Context, source: Side) -> Side:
    """Fills the source, and moves it to a new node. The node is killed once on the way."""
    still_open = fill(source)
    source.commit("readers", "trimmed", 17, "a note")
    mirror = node_for(context, source)
    plan = mirror.ottla("mirror", "plan", "old")
    assert all(topic in plan for topic in TOPICS) and "__consumer_offsets" not in plan, plan
    assert not mirror.topics(), "plan has created topics"
    # With the source's short segments, the mirror would compact by itself, and its bytes would differ.
    mirror.ottla("mirror", "start", "old", "--config", f"segment.ms={24 * HOUR_MS}")
    mirror.equals(source, *TOPICS)
    assert mirror.values("transactional") == ["committed"]
    assert mirror.values("transactional", UNCOMMITTED) == ["aborted", "committed", "open"]
    for topic in TOPICS:
        check_configs(mirror, source, topic)
    eventually(lambda: mirror.committed("readers", "trimmed"), (17, "a note", -1), "the offset of the group")

    mirror.broker.kill()
    still_open.end(True)
    source.write("plain", ["while the mirror was down"])
    mirror.broker.start()
    mirror.catches_up(source, *TOPICS)
    rows = mirror.wait_for_state("copying", *TOPICS)
    assert (rows["plain"]["source"], rows["plain"]["partitions"]) == ("old", len(CODECS)), rows["plain"]
    mirror.ottla("mirror", "verify", "old")

    source.commit("readers", "trimmed", 28)
    mirror.ottla("mirror", "promote", "old")
    assert not mirror.status(), mirror.status()
    assert not [key for topic in TOPICS for key in mirror.configs(topic) if key.startswith("ottla.mirror")]
    mirror.equals(source, *TOPICS)
    rest = kcat.kcat("-b", mirror.bootstrap, "-G", "readers", "-e", "-q", "trimmed", stdout=subprocess.PIPE).stdout
    assert rest.split() == [b"third-8", b"third-9"], f"the group goes on with {rest!r}"
    takes_more(mirror)
    return mirror
