"""Sends the records of a seed through one path. The arguments are the path, the seed, and the setting from `suite.py`."""

import json
import struct
import subprocess
import sys
import time
import urllib.request
from dataclasses import replace
from pathlib import Path
from random import Random

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from console_form import Form
from generated_records import KINDS, MESSAGES, SCHEMA_KINDS, Generator, Header, Record, subject_prefix

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
# The last one is Sarama's, which Ottla does not know.
PARTITIONERS = ("consistent_random", "murmur2_random", "fnv1a_random")
# How the headers of a dead letter begin, and whether its partition is binary.
ORIGINS = (("kafka_dlt-original-", True), ("kafka_original-", True), ("x-original-", True),
           ("__connect.errors.", False), ("__streams.errors.", False), ("__dlq.errors.", False), ("dead-letter-", False))


def same(found: list[Record], expected: list[Record]) -> None:
    """The order counts only within a partition."""
    found, expected = (sorted(records, key=lambda it: it.partition) for records in (found, expected))
    for one, other in zip(found, expected):
        assert one == other, f"found\n{one!r:.900}\ninstead of\n{other!r:.900}"
    assert len(found) == len(expected), f"{len(found)} records instead of {len(expected)}"


class Round:
    def __init__(self, path: str, seed: int, setting: dict[str, str]) -> None:
        self.setting = setting
        self.seed = seed
        self.random = Random(f"{path} {seed}")
        self.generator = Generator(self.random, setting["registry"])
        self.partitioner = PARTITIONERS[seed % len(PARTITIONERS)]
        self.count = self.random.randint(3, 7)
        self.counts: dict[str, int] = {}
        self.ends: dict[tuple[str, int], int] = {}
        self.producers: dict[str, Producer] = {}
        self.topic = f"{path}-{seed}"
        self.create(self.topic, self.count)

    def ottla(self, *words: object, stdin: bytes = b"") -> bytes:
        variables = {"OTTLA_BOOTSTRAP_SERVER": self.setting["bootstrap"], "OTTLA_SCHEMA_REGISTRY": self.setting["registry"]}
        done = subprocess.run([self.setting["binary"], *map(str, words)], input=stdin, env=variables, capture_output=True, check=False)
        assert done.returncode == 0, f"{words}: {done.stderr.decode()}"
        return done.stdout

    def create(self, topic: str, count: int) -> str:
        self.ottla("topic", "create", topic, "--partitions", count)
        self.counts[topic] = count
        return topic

    def write(self, topic: str, record: Record, codec: str = "") -> Record:
        """The record with the place that librdkafka gives it."""
        codec = codec or self.random.choice(CODECS)
        if codec not in self.producers:
            self.producers[codec] = Producer({
                "bootstrap.servers": self.setting["bootstrap"], "partitioner": self.partitioner, "compression.type": codec,
                "compression.level": 9 if codec in CODECS[1::2] else -1, "message.max.bytes": 50_000_000, "linger.ms": 0})
        reports = []
        timestamp = int(time.time() * 1000) - self.random.randrange(10**6)
        self.producers[codec].produce(topic, record.value, record.key, headers=record.headers, timestamp=timestamp,
                                      on_delivery=lambda *report: reports.append(report))
        self.producers[codec].flush(120)
        [(error, message)] = reports
        assert not error, error
        return replace(record, partition=message.partition(), offset=message.offset(), timestamp=timestamp)

    def fill(self, topic: str, records: list[Record]) -> list[Record]:
        written = [self.write(topic, record) for record in records]
        same(self.news(topic), written)
        return written

    def news(self, topic: str) -> list[Record]:
        """What the topic has got since the last call."""
        consumer = Consumer({"bootstrap.servers": self.setting["bootstrap"], "group.id": "none", "enable.auto.commit": False,
                             "enable.partition.eof": True, "fetch.wait.max.ms": 10})
        unfinished = set(range(self.counts[topic]))
        consumer.assign([TopicPartition(topic, it, self.ends.get((topic, it), 0)) for it in unfinished])
        records = []
        while unfinished:
            message = consumer.poll(120)
            assert message is not None, f"{topic} does not end"
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
                continue
            self.ends[topic, message.partition()] = message.offset() + 1
            records.append(Record(message.key(), message.value(), message.headers() or [], message.partition(), message.timestamp()[1]))
        consumer.close()
        return records

    def is_copy(self, topic: str, records: list[Record]) -> None:
        """The topic has got exactly these records, with their timestamps."""
        found = self.news(topic)
        same(found, records)
        assert sorted(it.timestamp for it in found) == sorted(it.timestamp for it in records)

    def form(self, name: str, topic: str, record: Record | None = None) -> Form:
        place = f"&partition={record.partition}&offset={record.offset}" if record else ""
        return Form(self.setting["page"], f"/console/{name}?token={self.setting['token']}&topic={topic}{place}")

    def copy(self, source: str, target: str, *options: str) -> None:
        self.ottla("produce", target, "--json", *options, stdin=self.ottla("consume", source, "--json"))

    def restore_as(self, name: str) -> None:
        backups = Path(self.setting["temp"]) / self.topic
        backups.mkdir()
        self.ottla("backup", backups, "--override", f"log.dirs={self.setting['data']}")
        self.ottla("restore", backups, "--topic", self.topic, "--as", name)
        self.counts[name] = self.count

    def pipe(self) -> None:
        records = self.fill(self.topic, self.generator.records())
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://{self.setting['page']}/console/download?token={self.setting['token']}&topic={self.topic}"
        download = opener.open(url, timeout=120).read()
        copy = self.create(f"{self.topic}-copy", self.count)
        self.ottla("produce", copy, "--json", stdin=download)
        self.is_copy(copy, records)
        for codec in CODECS:
            self.copy(self.topic, copy, "--compression", codec)
            self.is_copy(copy, records)
        self.copy(self.topic, self.topic)
        self.is_copy(self.topic, records)

    def decoded_pipe(self) -> None:
        kinds = (MESSAGES, ("avro",))[self.seed % 2]
        records = self.fill(self.topic, self.generator.records((*kinds, "null"), (*kinds, "null")))
        prefix = subject_prefix(kinds[0])
        self.ottla("produce", self.topic, "--json", "--key-schema", f"{prefix}-key", "--value-schema", f"{prefix}-value",
                   stdin=self.ottla("consume", self.topic, "--json", "--decode"))
        self.is_copy(self.topic, records)

    def restore(self) -> None:
        random = self.random
        self.ottla("topic", "alter", self.topic, "--config", "max.message.bytes=9000000")
        large = [Record(b"random", random.randbytes(random.randrange(2_000_000)), []), Record(b"zeros", bytes(1_500_000), [])]
        records = self.fill(self.topic, self.generator.records() + large)
        configs = ["cleanup.policy=" + ("compact", "compact,delete")[self.seed % 2], f"max.message.bytes={random.choice((100, 5000, 10**6))}",
                   *random.sample(("segment.bytes=4194304", "max.decompressed.message.bytes=50", "compression.type=uncompressed",
                                   "message.timestamp.before.max.ms=1000"), 2),
                   # Compaction must not remove records before they are compared.
                   "min.compaction.lag.ms=86400000"]
        self.ottla("topic", "alter", self.topic, "--yes", *(f"--config={it}" for it in configs))
        copy = f"{self.topic}-copy"
        self.restore_as(copy)
        self.is_copy(copy, records)
        before, after = (json.loads(self.ottla("topic", "describe", it, "--json"))["configs"] for it in (self.topic, copy))
        assert before == after, (before, after)

    def send_again(self) -> None:
        records = self.fill(self.topic, self.generator.records())
        self.form("send-all", self.topic).send_after_preview(keeps_time="on")
        self.is_copy(self.topic, records)
        empty = self.create(f"{self.topic}-copy", self.count)
        for record in records:
            self.form("send-again", self.topic, record).send(keeps_time="on")
        self.is_copy(self.topic, records)
        self.form("send-all", self.topic).send_after_preview(to_topic=empty)
        same(self.news(empty), records * 3)

    def changed_value(self, form: Form, record: Record) -> tuple[str, Record]:
        """What to type for another value, and the record that this gives."""
        kind, in_header = record.kind
        if kind in SCHEMA_KINDS:
            value = self.generator.serialized(kind, in_header, "value", "new", [])
            return '{"id": "new"}', replace(record, value=value.replace(b'": "', b'":"'))
        form.fields["value-schema"] = ""
        if kind == "lines":
            return form.fields["value"].replace("line 2", "other"), replace(record, value=record.value.replace(b"line 2", b"other"))
        return "new", replace(record, value=b"new")

    def edit(self) -> None:
        records = self.fill(self.topic, self.generator.records())
        # The forms propose the schemas of the topic.
        if self.seed % 2:
            file = Path(self.setting["temp"]) / "text.avsc"
            file.write_text('"string"')
            for side in ("key", "value"):
                self.ottla("schema", "register", f"{self.topic}-{side}", file)
        expected = []
        for record in records:
            self.form("edit", self.topic, record).send()
            form = self.form("edit", self.topic, record)
            text, changed = self.changed_value(form, record)
            form.send(value=text, null="")
            form = self.form("edit", self.topic, record)
            form.send(headers=form.fields["headers"] + "new=1")
            self.form("edit", self.topic, record).send(null="on")
            expected += [record, changed, replace(record, headers=[*record.headers, ("new", b"1")]), replace(record, value=None)]
        same(self.news(self.topic), expected)

    def dead_letters(self) -> None:
        # A letter with neither key nor value has no default destination.
        records = self.fill(self.topic, self.generator.records(value_kinds=KINDS[1:]))
        queue = self.create(f"{self.topic}.DLT", 1)

        def failure(record: Record) -> list[Header]:
            prefix, is_binary = self.random.choice(ORIGINS)
            headers: list[Header] = []
            for topic, partition in ((self.topic, record.partition), (f"{self.topic}-retry", 0)):
                number = struct.pack(">i", partition) if is_binary else str(partition).encode()
                headers += [(f"{prefix}topic", topic.encode()), (f"{prefix}partition", number)]
            return headers

        letters = self.fill(queue, [replace(it, headers=it.headers + failure(it)) for it in records])
        returned = [replace(letter, partition=record.partition) for letter, record in zip(letters, records)]
        self.copy(queue, self.topic)
        same(self.news(self.topic), returned)
        self.form("send-all", queue).send_after_preview()
        same(self.news(self.topic), returned)
        for name, typed, expected in (("send-again", {}, returned), ("edit", {"keeps_failure": "on"}, returned), ("edit", {}, records)):
            for letter in letters:
                self.form(name, queue, letter).send(**typed)
            same(self.news(self.topic), expected)

    def by_key(self) -> None:
        keyed = tuple(it for it in KINDS if it not in ("null", "empty"))
        records = self.fill(self.topic, self.generator.records(keyed))
        texts = self.fill(self.topic, [Record(f"key-{self.random.random()}".encode(), b"v", []) for _ in range(8)])
        other = self.create(f"{self.topic}-other", 1)
        strays = self.fill(other, records)
        for stray in strays:
            self.form("send-again", other, stray).send(to_topic=self.topic)
        same(self.news(self.topic), records)
        for text in texts:
            self.form("write", self.topic).send(key=text.key.decode(), key_schema="", null="on")
        same(self.news(self.topic), [replace(it, value=None) for it in texts])
        if self.partitioner == "fnv1a_random":
            return
        name, wrong = ("crc32", "murmur2") if self.partitioner == "consistent_random" else ("murmur2", "crc32")
        self.form("send-all", other).send_after_preview(to_topic=self.topic)
        same(self.news(self.topic), records)
        self.copy(other, self.topic, "--partitioner", name)
        same(self.news(self.topic), records)
        # In a topic of the same size, librdkafka shows where new keys belong.
        new = self.fill(self.create(f"{self.topic}-model", self.count), [replace(it, key=it.key + b"-new") for it in texts])
        self.ottla("produce", self.topic, "-K", ":", "--partitioner", name, stdin=b"".join(it.key + b":v\n" for it in new))
        same(self.news(self.topic), new)
        for record in new:
            self.form("edit", self.topic, texts[0]).send(key=record.key.decode())
        same(self.news(self.topic), new)
        for choice in ("", name):
            for record in new:
                self.form("write", self.topic).send(key=record.key.decode(), value="v", key_schema="", value_schema="", partitioner=choice)
            same(self.news(self.topic), new)
        form = self.form("write", self.topic)
        is_sent = form.submit(key="k", value="v", key_schema="", value_schema="", partitioner=wrong)
        assert not is_sent and "Warning" in form.text() and not self.news(self.topic), form.text()
        form.send()
        assert len(self.news(self.topic)) == 1

    def added_partitions(self) -> None:
        keys = [Record(f"key-{number}".encode(), b"v", []) for number in range(6)]
        old = self.fill(self.topic, keys)
        self.counts[self.topic] += 4
        self.ottla("topic", "alter", self.topic, "--partitions", self.counts[self.topic])
        # New producers know the new partitions at once.
        self.producers.clear()
        new = self.fill(self.topic, keys)
        assert any(one.partition != other.partition for one, other in zip(old, new))
        for one, other in zip(old, new):
            values = [other] if one.partition == other.partition else sorted((one, other), key=lambda it: it.timestamp)
            while values:
                form = self.form("write", self.topic)
                is_sent = form.submit(key=one.key.decode(), key_schema="", null="on")
                assert is_sent == (len(values) == 1), form.text()
                if not is_sent:
                    form.send()
                same(self.news(self.topic), [replace(values.pop(), value=None)])

    def large_record(self) -> None:
        random = self.random
        words = ["".join(random.choices("abcdefghijklmnopqrstuvwxyz", k=7)) for _ in range(3000)]
        document = json.dumps([{"id": number, "item": random.choice(words)} for number in range(50_000)]).encode()
        record = self.write(self.topic, Record(b"document", document, [("h", None)]), CODECS[1 + self.seed % 4])
        self.news(self.topic)
        # The limit leaves no room for a weaker compression.
        stored = sum(it.stat().st_size for it in Path(self.setting["data"]).glob(f"{self.topic}-{record.partition}/*.log"))
        assert stored < 2**20 < len(document)
        self.ottla("topic", "alter", self.topic, "--config", f"max.message.bytes={stored}")
        self.restore_as(f"{self.topic}-copy")
        self.is_copy(f"{self.topic}-copy", [record])
        self.copy(self.topic, self.topic)
        self.form("send-again", self.topic, record).send()
        self.form("edit", self.topic, record).send()
        self.form("edit", self.topic, record).send(null="on")
        same(self.news(self.topic), [record, record, record, replace(record, value=None)])


if __name__ == "__main__":
    getattr(Round(sys.argv[1], int(sys.argv[2]), json.loads(sys.argv[3])), sys.argv[1])()
