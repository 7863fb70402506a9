"""Random records, with keys and values of every kind."""

import json
from dataclasses import dataclass, field
from random import Random
from typing import Any

from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, message_factory

Header = tuple[str, bytes | None]

AVRO = json.dumps({"type": "record", "name": "Item", "fields": [{"name": "id", "type": "string"}]})
JSON = json.dumps({"title": "Item", "type": "object", "properties": {"id": {"type": "string"}}})
# All have the same field, so a lost message index goes unnoticed except in the bytes.
MESSAGES = ("First", "First.Second", "Second")
SCHEMA_KINDS = ("avro", "json", *MESSAGES)
KINDS = ("null", "empty", "text", "lines", "odd text", "binary", "long", *SCHEMA_KINDS)
ODD = (" ", "\t", "\r", "\n", "\r\n", "\0", "\x1b", "\x85", "\u2028", "\ufeff", "\ufffd", "=", "{", '"', "\\", "&amp;", "</textarea>",
       "茶", "🫖", "a")


@dataclass(frozen=True)
class Record:
    key: bytes | None
    value: bytes | None
    headers: list[Header]
    partition: int = -1
    timestamp: int = field(default=0, compare=False)
    offset: int = field(default=-1, compare=False)
    # The kind of its value, and whether a header names the schema of that.
    kind: tuple[str, bool] = field(default=("", False), compare=False)


def message_classes() -> dict[str, Any]:
    file = descriptor_pb2.FileDescriptorProto(name="items.proto", syntax="proto3")
    first = file.message_type.add(name="First")
    for message in (first, first.nested_type.add(name="Second"), file.message_type.add(name="Second")):
        kinds = descriptor_pb2.FieldDescriptorProto
        message.field.add(name="id", number=1, type=kinds.TYPE_STRING, label=kinds.LABEL_OPTIONAL)
    pool = message_factory.GetMessages([file])["First"].DESCRIPTOR.file.pool
    return {name: message_factory.GetMessageClass(pool.FindMessageTypeByName(name)) for name in MESSAGES}


def subject_prefix(kind: str) -> str:
    """A subject has schemas of one format."""
    return "protobuf" if kind in MESSAGES else kind


class Generator:
    def __init__(self, random: Random, registry: str) -> None:
        self.random = random
        self.client = SchemaRegistryClient({"url": registry})
        self.messages = message_classes()

    def serialized(self, kind: str, in_header: bool, side: str, text: str, headers: list[Header]) -> bytes:
        """An item with the id `text`. The serializer may append to `headers`."""
        config = {"schema.id.serializer": header_schema_id_serializer} if in_header else {}
        context = SerializationContext(subject_prefix(kind), side, headers)
        if kind == "avro":
            return AvroSerializer(self.client, AVRO, conf=config)({"id": text}, context)
        if kind == "json":
            return JSONSerializer(JSON, self.client, conf=config)({"id": text}, context)
        return ProtobufSerializer(self.messages[kind], self.client, config)(self.messages[kind](id=text), context)

    def odd_text(self) -> str:
        return "".join(self.random.choices(ODD, k=self.random.randint(1, 4)))

    def part(self, kind: str, in_header: bool, side: str, headers: list[Header]) -> bytes | None:
        random = self.random
        name = f"item-{random.randrange(10**9)}"
        if kind in SCHEMA_KINDS:
            return self.serialized(kind, in_header, side, name + self.odd_text(), headers)
        lines = "".join(f"line {number} " + random.choice(("\n", "\r\n", "\r")) for number in range(4))
        return {
            "null": None, "empty": b"", "text": name.encode(), "lines": f"\r\n{name}{lines}".encode(),
            "odd text": (self.odd_text() + name + self.odd_text()).encode(), "binary": b"\xff" + random.randbytes(20),
            # It begins like the id of a schema.
            "long": (2**24 + random.randrange(2**24)).to_bytes(8),
        }[kind]

    def header(self) -> Header:
        random = self.random
        name = random.choice(("h", "h", "", " h", "a=b", '{"key":"h"}', "x-original-url", "line\nfeed", "茶"))
        return name, random.choice((None, b"", b"plain", b"\x80" + random.randbytes(3), self.odd_text().encode()))

    def records(self, key_kinds: tuple[str, ...] = KINDS, value_kinds: tuple[str, ...] = KINDS) -> list[Record]:
        """Each kind of key and of value occurs."""
        random = self.random
        count = 16
        keys, values = (random.sample((kinds * count)[:count], count) for kinds in (key_kinds, value_kinds))
        records = []
        for key_kind, value_kind in zip(keys, values):
            headers = [self.header() for _ in range(random.randrange(3))]
            key = self.part(key_kind, random.random() < 0.5, "key", headers)
            kind = (value_kind, random.random() < 0.5)
            value = self.part(*kind, "value", headers)
            headers += [self.header() for _ in range(random.randrange(3))]
            records.append(Record(key, value, headers, kind=kind))
        return records
