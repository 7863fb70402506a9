"""`ottla produce`, `consume` and `schema check` agree with the reference library of each format, on generated values.

In one direction the library writes a value and Ottla shows it. In the other, Ottla writes it from JSON.
"""

import json
import subprocess
from base64 import b64decode, b64encode
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

from harness import tools
from harness.context import Context
from harness.registry import Registry, broker_with_registry, ottla, url_of
from harness.suite import Suite
from registry.values import avro_values

HERE = Path(__file__).resolve().parent
DEFAULTS: list[Any] = [None, True, 0, 1.5, 2**40, "", "0", "A", "abc", "NaN", "\u0001", [], [1], ["a"], {}, {"f0": 1}, {"f0": "a"}]


class Topics:
    """A broker, and its commands for values with schemas."""

    def __init__(self, context: Context) -> None:
        self.broker, self.file = broker_with_registry(context), context.temp() / "schema"
        self.registry, self.subjects = Registry(self.broker), 0

    def register(self, kind: str, schema: object) -> int:
        self.subjects += 1
        return self.registry.register(f"s{self.subjects}", schema, schemaType=kind)

    def store(self, topic: str, payloads: list[tuple[int, bytes]]) -> None:
        records = ({"valueBase64": b64encode(b"\0" + id_.to_bytes(4) + payload).decode()} for id_, payload in payloads)
        ottla(self.broker, "produce", topic, "--json", stdin="\n".join(map(json.dumps, records)))

    def shown(self, topic: str) -> list[str]:
        return ottla(self.broker, "consume", topic, "--decode").split("\n")[:-1]

    def write(self, topic: str, id_: int, lines: list[str]) -> None:
        ottla(self.broker, "produce", topic, "--value-schema", id_, stdin="\n".join(lines))

    def payloads(self, topic: str) -> list[bytes]:
        records = map(json.loads, ottla(self.broker, "consume", topic, "--json").split("\n")[:-1])
        return [(b64decode(one["valueBase64"]) if "valueBase64" in one else one["value"].encode())[5:] for one in records]

    def unreadable(self, topic: str, kind: str, schema: object, start: int = 0) -> int:
        self.file.write_text(json.dumps(schema))
        words = ["schema", "check", topic, self.file, "--type", kind, "--json", "--from", str(start), "-b", self.broker.bootstrap, "-r", url_of(self.broker)]
        done = subprocess.run([self.broker.binary, *words], capture_output=True, text=True, check=False, timeout=120)
        assert done.stdout, done.stderr
        count = json.loads(done.stdout)["unreadable"]
        assert done.returncode == min(count, 1)
        return count


def java(tasks: list[list[Any]]) -> list[tuple[bytes, bool]]:
    command = tools.java_client(HERE / "AvroValues.java", tools.ROOT / "registry/avro")
    printed = subprocess.run(command, input="\n".join(map(json.dumps, tasks)).encode(), stdout=subprocess.PIPE, check=True).stdout
    return [(b64decode(payload), reads) for payload, reads in map(json.loads, printed.splitlines())]


def python(module: str, *words: object, stdin: str = "") -> list[str]:
    command = [tools.python(HERE), "-B", "-m", f"registry.values.{module}", *map(str, words)]
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, text=True, check=True, cwd=HERE.parent.parent).stdout.split("\n")[:-1]


def avro(context: Context, size: int) -> None:
    topics, generator = Topics(context), avro_values.Generator(context.options.seed or 0)
    schemas = [generator.everything(), *(generator.record([generator.schema(3) for _ in range(4)]) for _ in range(6 * size))]
    cases = []
    for index, schema in enumerate(schemas):
        id_, values = topics.register("AVRO", schema), [generator.value(schema) for _ in range(20 if index else 40 * size)]
        topics.write("written", id_, [one.given for one in values])
        cases += [(id_, schema, one) for one in values]
    answers = java([[schema, schema, one.described] for _, schema, one in cases])
    topics.store("stored", [(case[0], payload) for case, (payload, _) in zip(cases, answers, strict=True)])
    lines = topics.shown("stored")
    for (_, schema, one), (stored, reads), shown, written in zip(cases, answers, lines, topics.payloads("written"), strict=True):
        assert reads and written == stored, f"{one.given} is written as {written!r}, and by Java as {stored!r}, for {schema}"
        assert avro_values.is_shown(avro_values.parsed(shown), one.shown), f"{one.given} is shown as {shown} for {schema}"
    topics.write("copied", cases[0][0], lines[:40 * size])
    assert topics.payloads("copied") == [stored for stored, _ in answers[:40 * size]]
    print(f"{len(cases)} values of {len(schemas)} schemas")


def avro_defaults(context: Context, size: int) -> None:
    """The check passes no default on which Java throws. Java also takes some that do not fit, such as null for an array."""
    topics, generator = Topics(context), avro_values.Generator(0)
    writer = {"type": "record", "name": "R", "fields": [{"name": "id", "type": "int"}]}
    decimal = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
    fitting: list[tuple[Any, Any]] = [
        *zip(map(generator.named, avro_values.SIMPLE[:9]), [None, True, 0, 2**40, 1.5, "NaN", "abc", "", "A"], strict=True), (decimal, "\u0001"),
        (generator.named({"type": "fixed", "size": 3}), "abc"), (["null", "string"], None), (["string", "null"], None), (["null", "double"], 1.5),
        ({"type": "array", "items": "int"}, [1]), ({"type": "map", "values": "int"}, {"f0": 1}), (generator.record(["int"]), {"f0": 1})]
    pairs = [(kind, default) for kind, _ in fitting for default in DEFAULTS]
    pairs = fitting + Random(context.options.seed or 0).sample(pairs, min(len(pairs), 15 * size))
    readers = [{**writer, "fields": [{"name": "added", "type": kind, "default": default}]} for kind, default in pairs]
    answers = java([[writer, reader, {"id": 1}] for reader in readers])
    topics.store("old", [(topics.register("AVRO", writer), answers[0][0])])
    for index, (pair, reader, (_, reads)) in enumerate(zip(pairs, readers, answers, strict=True)):
        is_schema = topics.registry.call("POST", f"/subjects/new{index}/versions", {"schema": json.dumps(reader)})[0] == 0
        passes = is_schema and not topics.unreadable("old", "avro", reader)
        assert (reads and passes) if index < len(fitting) else (reads or not passes), f"{pair}: Java reads: {reads}, the check passes: {passes}"
    print(f"Java throws on {sum(not reads for _, reads in answers)} of {len(pairs)} defaults")


def protobuf(context: Context, size: int) -> None:
    topics, tasks = Topics(context), list(map(json.loads, python("protobuf_reference", "write", context.options.seed or 0, 40 * size)))
    for task in tasks:
        id_, records, name = topics.register("PROTOBUF", task["schema"]), task["records"], task["syntax"]
        topics.store(f"{name}-stored", [(id_, b"\0" + b64decode(one["stored"])) for one in records])
        lines = topics.shown(f"{name}-stored")
        topics.write(name, id_, [one["given"] for one in records] + lines)
        assert "@bytes" not in "".join(lines)
        written = [b64encode(one[1:]).decode() for one in topics.payloads(name)]
        task["records"] = [{**one, "shown": shown, "written": payload} for one, shown, payload in zip(records * 2, lines * 2, written, strict=True)]
    differences = python("protobuf_reference", "judge", stdin="\n".join(map(json.dumps, tasks)))
    assert not differences, f"{len(differences)} differences, such as {sorted(differences, key=len)[:5]}"
    print(f"{40 * size} messages of each syntax")


def json_schema(context: Context, size: int) -> None:
    topics, valid, refused = Topics(context), [], 0
    for task in map(json.loads, python("json_reference", context.options.seed or 0, 14 * size)):
        id_, schema = topics.register("JSON", task["schema"]), task["schema"]
        if task["valid"]:
            topics.write("valid", id_, task["valid"])
            assert not topics.unreadable("valid", "json", schema, len(valid)), task
        if task["invalid"]:
            topics.store("invalid", [(id_, one.encode()) for one in task["invalid"]])
            assert topics.unreadable("invalid", "json", schema, refused) == len(task["invalid"]), task
        valid, refused = valid + task["valid"], refused + len(task["invalid"])
    assert topics.payloads("valid") == [one.encode() for one in valid]
    assert list(map(avro_values.parsed, topics.shown("valid"))) == list(map(avro_values.parsed, valid))
    assert min(len(valid), refused) > 14 * size
    print(f"{len(valid)} valid and {refused} invalid values of {14 * size} schemas")


def cases(size: int) -> list[tuple[str, Callable[[Context], None]]]:
    def sized(case: Callable[[Context, int], None]) -> tuple[str, Callable[[Context], None]]:
        return case.__name__.replace("_", "-"), lambda context: case(context, size)
    return [sized(case) for case in (avro, avro_defaults, protobuf, json_schema)]


LIBRARIES = "Apache Avro 1.12.2, protobuf 7.37.1, jsonschema 4.26.0"
SUITES = [Suite("schema-values", LIBRARIES, cases=cases(1)), Suite("schema-values-long", LIBRARIES, cases=cases(25))]
